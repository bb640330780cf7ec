"""redis-py and RQ over TLS with a client certificate. Usage: redis_py.py FOLDER FIRST_PORT, for
three nodes on consecutive ports, followed by their ports for clients of Sentinel."""

import os
import sys

import redis
import rq

folder, first = sys.argv[1], int(sys.argv[2])
tls = {
    "ssl": True,
    "ssl_ca_certs": f"{folder}/ca.crt",
    "ssl_certfile": f"{folder}/client.crt",
    "ssl_keyfile": f"{folder}/client.key",
    "ssl_check_hostname": True,
    "socket_timeout": 60,
}
nodes = [redis.Redis("127.0.0.1", first + position, **tls) for position in range(3)]

value = os.urandom(5_000_000)
nodes[0].set("long", value)
assert all(node.get("long") == value for node in nodes)
assert nodes[1].pipeline().incr("n").incr("n").execute() == [1, 2]

subscriber = nodes[1].pubsub()
subscriber.subscribe("news")
assert subscriber.get_message(timeout=60)["type"] == "subscribe"
nodes[2].publish("news", "sealed")
assert subscriber.get_message(timeout=60)["data"] == b"sealed"

assert redis.RedisCluster("127.0.0.1", first, **tls).incr("n") == 3
sentinels = [("127.0.0.1", first + position) for position in range(3, 6)]
sentinel = redis.Sentinel(sentinels, sentinel_kwargs=tls, **tls)
(name,) = sentinel.sentinels[0].sentinel_masters()
assert sentinel.master_for(name).incr("n") == 4

job = rq.Queue(connection=nodes[0]).enqueue("math.factorial", 5)
rq.SimpleWorker(["default"], connection=nodes[2]).work(burst=True)
assert job.return_value() == 120
