"""A sliding-window rate limiter admits exactly its limit, also across a failover.

It records each request under the reply of TIME, so requests with equal times would count as one.
"""

import redis
from common import PORTS, Threads, expect, kill_the_leader, say

LIMIT = 500
WINDOW_SECONDS = 3600
CLIENTS = 6
PIPELINE = 50

SCRIPT = """
local seconds, micros = unpack(redis.call('TIME'))
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, seconds - ARGV[2])
if redis.call('ZCARD', KEYS[1]) < tonumber(ARGV[1]) then
    redis.call('ZADD', KEYS[1], seconds, seconds .. '.' .. micros)
    return 1
end
return 0
"""


def burst():
    """Sends concurrent pipelines to the two initial followers, and counts the admitted requests."""
    replies = []

    def send(number):
        client = redis.Redis("127.0.0.1", PORTS[1 + number % 2], socket_timeout=60)
        admit = client.register_script(SCRIPT)
        pipeline = client.pipeline(transaction=False)
        for _ in range(PIPELINE):
            admit(["window"], [LIMIT, WINDOW_SECONDS], pipeline)
        replies.extend(pipeline.execute())

    Threads(send, range(CLIENTS)).join()
    return sum(replies)


def main():
    expect(burst(), CLIENTS * PIPELINE)
    wait_for_its_death = kill_the_leader()
    wait_for_its_death()
    expect(burst(), LIMIT - CLIENTS * PIPELINE)
    expect(burst(), 0)
    say("all passed")


main()
