"""redis-py's JSON calls in both protocols, a redis-om model, and changes while the leader dies."""

import os

import redis
from common import PORTS, Threads, expect, kill_the_leader, say, url, wait_until

# redis-om reads this when it is imported. Its default is not a server of this test.
os.environ["REDIS_OM_URL"] = url(1)

from redis_om import EmbeddedJsonModel, JsonModel, NotFoundError  # noqa: E402

CHANGES = 100


def connect(position, **options):
    return redis.Redis("127.0.0.1", PORTS[position], decode_responses=True, **options)


def tour(protocol):
    one, other = (connect(position, protocol=protocol).json() for position in (1, 2))
    key, second = f"cart:{protocol}", f"second:{protocol}"
    cart = {"user": "Zoë", "paid": False, "items": [{"sku": "tea", "qty": 1}], "tags": ["a"]}
    assert one.set(key, "$", cart)
    expect([other.get(key), one.set(key, "$", {}, nx=True)], [cart, None])
    expect(one.arrappend(key, "$.items", {"sku": "cup", "qty": 2.5}), [2])
    expect(one.numincrby(key, "$..qty", 2), [3, 4.5])
    expect(other.get(key, "$.items[?(@.qty>3)].sku"), ["cup"])
    expect(other.get(key, "$.paid", "$.none"), {"$.paid": [False], "$.none": []})
    expect([one.arrinsert(key, ".tags", 0, "b", "c"), one.arrindex(key, ".tags", "a")], [3, 2])
    expect([one.arrpop(key, ".tags"), one.arrtrim(key, ".tags", 1, 1)], ["a", 1])
    expect([one.arrlen(key, "$.*"), one.objlen(key)], [[None, None, 2, 1], 4])
    expect([one.strappend(key, "!", ".user"), one.strlen(key, ".user")], [5, 5])
    expect([one.toggle(key, ".paid"), one.clear(key, "$.items")], [True, 1])
    assert one.merge(key, "$", {"tags": None, "note": {"a": 1}})
    assert one.mset([(key, "$.note.a", 2), (second, "$", {"note": {"a": 3}})])
    expect(other.mget([key, second, "none"], "$.note.a"), [[2], [3], None])
    expect(other.objkeys(key), ["user", "paid", "items", "note"])
    assert other.type(key) in ("object", ["object"]) and other.debug("MEMORY", key) > 0
    expect(one.pipeline().delete(key, "$.note").get(key).execute(),
           [1, {"user": "Zoë!", "paid": True, "items": []}])
    expect([one.delete(key), other.get(key)], [1, None])


class Address(EmbeddedJsonModel):
    city: str


class Customer(JsonModel, index=True):
    name: str
    balance: float
    tags: list[str]
    address: Address


def save_and_load():
    """Returns a saved model."""
    ann = Customer(name="Ann", balance=0.1, tags=["new"], address=Address(city="Graz")).save()
    bob = Customer(name="Bob", balance=2, tags=[], address=Address(city="Oslo")).save()
    ann.update(balance=7.5)
    expect(Customer.get(ann.pk), ann)
    expect(set(Customer.all_pks()), {ann.pk, bob.pk})
    Customer.delete(bob.pk)
    try:
        Customer.get(bob.pk)
    except NotFoundError:
        return ann
    raise AssertionError("the model is still there")


def main():
    tour(2)
    tour(3)
    ann = save_and_load()
    assert connect(0).json().set("shared", "$", {"count": 0, "seen": []})
    counts = []

    def change(position):
        documents = connect(position, socket_timeout=60).json()
        for _ in range(CHANGES):
            [count] = documents.numincrby("shared", "$.count", 1)
            documents.arrappend("shared", "$.seen", count)
            counts.append(count)

    workers = Threads(change, [1, 2, 1, 2])
    wait_until("some changes", lambda: workers.errors or len(counts) > CHANGES // 4)
    kill_the_leader()
    workers.join()
    expect(sorted(connect(2).json().get("shared", ".seen")), list(range(1, 4 * CHANGES + 1)))
    expect(Customer.get(ann.pk), ann)
    say("all passed")


main()
