"""redis-py's Bloom filter calls in both protocols, and deduplication while the leader dies."""

import redis
from common import PORTS, Threads, expect, kill_the_leader, say, wait_until
from redis.exceptions import ResponseError

ITEMS = 400


def error_of(call):
    try:
        call()
    except ResponseError as error:
        return str(error)
    raise AssertionError("no error")


def tour(protocol):
    client, other = (redis.Redis("127.0.0.1", PORTS[at], protocol=protocol) for at in (1, 2))
    key, copy = f"filter:{protocol}", f"copy:{protocol}"
    assert client.bf().create(key, 0.001, 2, expansion=4)
    expect([client.bf().add(key, "a"), other.bf().add(key, "a")], [1, 0])
    expect(client.bf().madd(key, "a", "b", "c"), [0, 1, 1])
    expect(other.bf().insert(key, ["c", "d"], noCreate=True), [0, 1])
    expect([other.bf().exists(key, "d"), other.bf().mexists(key, "a", "z")], [1, [1, 0]])
    expect(client.bf().card(key), 4)
    info = client.bf().info(key)
    if protocol == 2:
        expect([info.capacity, info.filterNum, info.insertedNum, info.expansionRate], [10, 2, 4, 4])
    else:
        expect([info[b"Capacity"], info[b"Number of filters"]], [10, 2])
    cursor, data = client.bf().scandump(key, 0)
    while cursor:
        other.bf().loadchunk(copy, cursor, data)
        cursor, data = client.bf().scandump(key, cursor)
    expect(client.dump(copy), client.dump(key))
    expect(error_of(lambda: client.bf().create(key, 0.1, 9)), "item exists")
    assert b"bf" in [module[b"name"] for module in client.module_list()]
    assert "bf" in [module["name"] for module in client.info("modules")["modules"]]
    assert error_of(lambda: client.cf().add("k", "a")).endswith("does not support Cuckoo filters")
    assert error_of(lambda: client.ft("index").info()).endswith("does not support search")


def main():
    tour(2)
    tour(3)
    assert redis.Redis("127.0.0.1", PORTS[0]).bf().create("seen", 1e-9, 50)
    new = []

    def deduplicate(position):
        seen = redis.Redis("127.0.0.1", PORTS[position], socket_timeout=60).bf()
        for item in range(ITEMS):
            if seen.add("seen", item):
                new.append(item)

    workers = Threads(deduplicate, [1, 2, 1, 2])
    wait_until("some items", lambda: workers.errors or len(new) > ITEMS // 10)
    kill_the_leader()
    workers.join()
    expect(sorted(new), list(range(ITEMS)))
    say("all passed")


main()
