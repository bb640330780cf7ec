"""portalocker, redis-py's client-side cache and valkey-glide through a round-robin load balancer,
with default server settings, before and after the leader dies."""

import os

import portalocker
import redis
from common import PORTS, expect, kill_the_leader, say, wait_until
from glide_sync import GlideClient, GlideClientConfiguration, NodeAddress, NodeDiscoveryMode
from redis.backoff import ConstantBackoff
from redis.cache import CacheConfig
from redis.retry import Retry

BALANCER = int(os.environ["MAYFLY_BALANCER"])


def connect(**options):
    retry = Retry(ConstantBackoff(0.1), 600)
    return redis.Redis("127.0.0.1", BALANCER, decode_responses=True, retry=retry, **options)


def glide(ports, **options):
    addresses = [NodeAddress("127.0.0.1", port) for port in ports]
    return GlideClient.create(GlideClientConfiguration(addresses, request_timeout=30000, **options))


def check_caches(readers, value):
    """A write through any node invalidates the caches of the clients of all nodes."""
    connect().set("cached", value)
    for reader in readers:
        wait_until("the invalidation", lambda reader=reader: reader.get("cached") == value)
        expect([entry.cache_value for entry in reader.get_cache().collection.values()], [value])


def check_glide(clients, key):
    for number, client in enumerate(clients):
        expect(client.incr(key), number + 1)
    for client in clients:
        expect(client.get(key), str(len(clients)).encode())
        client.close()


def check_lock(name):
    """portalocker grants its lock to a client that PUBSUB NUMSUB shows as the only subscriber."""
    locks = [portalocker.RedisLock(name, connection=connect(), fail_when_locked=True)
             for _ in range(2 * len(PORTS))]
    with locks[0]:
        for rival in locks[1:]:
            try:
                rival.acquire()
            except portalocker.AlreadyLocked:
                continue
            raise AssertionError(f"{name} has two holders")
    locks[-1].acquire(timeout=60, fail_when_locked=False)
    locks[-1].release()


def main():
    readers = [connect(cache_config=CacheConfig()) for _ in PORTS]
    expect(len({reader.info("server")["tcp_port"] for reader in readers}), 3)
    for value in "abc":
        check_caches(readers, value)
    # Every node is a primary, which glide accepts from several addresses only if it does not ask.
    of_all_nodes = glide(PORTS, node_discovery_mode=NodeDiscoveryMode.STATIC)
    check_glide([of_all_nodes] + [glide([BALANCER]) for _ in PORTS], "before")
    check_lock("first")
    kill_the_leader()()
    check_lock("second")
    for value in "def":
        check_caches(readers, value)
    check_glide([glide([BALANCER]) for _ in PORTS], "after")
    say("all passed")


main()
