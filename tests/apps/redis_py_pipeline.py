"""Large pipelines with the default settings of redis-py, which sends everything before it reads."""

import redis
from common import PORTS, expect, kill_the_leader, say

PAGE = b"v" * 10_000
PAGES = 5_000
READS = 200_000

client = redis.Redis("127.0.0.1", PORTS[1])
client.set("k" * 100, PAGE[:200])

pipeline = client.pipeline(transaction=False)
pipeline.incr("runs")
for _ in range(PAGES):
    pipeline.set("page", PAGE).get("page")
for _ in range(READS):
    pipeline.get("k" * 100)
wait_for_the_kill = kill_the_leader()
assert pipeline.execute() == [1] + [True, PAGE] * PAGES + [PAGE[:200]] * READS
wait_for_the_kill()
expect(client.get("runs"), b"1")
say("all passed")
