"""Runs the example in the manual's recipes with many clients while the leader is killed."""

import contextlib
import os
import re
import threading

import redis
from common import FOLDER, PORTS, Threads, expect, kill_the_leader, say, wait_until

PAGE = os.path.join(FOLDER, "../../src/manual/recipes.md")
TURNS = 20
JOBS = 100


def example():
    """The names that the example defines, with the ports of this cluster."""
    with open(PAGE, encoding="utf-8") as page:
        [code] = re.findall(r"^```python\n(.*?)^```$", page.read(), re.MULTILINE | re.DOTALL)
    ports = "PORTS = [5001, 5002, 5003]"
    assert ports in code
    names = {}
    exec(compile(code.replace(ports, f"PORTS = {PORTS}"), PAGE, "exec"), names)
    return names


def stampede(cached):
    """Many clients miss the same key. The first to compute it fails, and the second succeeds."""
    callers, calls, values = 8, [], []
    together = threading.Barrier(callers)

    def compute():
        calls.append(None)
        wait_until("all callers", lambda: blocked_clients() == callers - len(calls))
        if len(calls) == 1:
            raise TimeoutError
        return "fresh"

    def call(_):
        together.wait()
        with contextlib.suppress(TimeoutError):
            values.append(cached("page", compute))

    Threads(call, range(callers)).join()
    expect((len(calls), values), (2, ["fresh"] * (callers - 1)))


def blocked_clients():
    return sum(redis.Redis("127.0.0.1", port).info("clients")["blocked_clients"] for port in PORTS)


def main():
    uses = example()
    locked, save = uses["locked"], uses["save"]
    inside, tokens = threading.Lock(), []

    def take_turns(owner):
        for turn in range(TURNS):
            with locked("lock:file") as token:
                assert inside.acquire(blocking=False), "two owners at once"
                assert save("file", f"{owner}:{turn}", token), "a token that is lower"
                tokens.append(token)
                inside.release()

    done = set()

    def work(worker):
        while len(done) < JOBS:
            uses["do_next_job"](f"worker-{worker}", done.add, idle_ms=2000)

    for session in range(50):
        uses["log_in"](session, f"user-{session}")
    expect([uses["allowed"]("ann", 5, 3600) for _ in range(7)], [True] * 5 + [False] * 2)
    stampede(uses["cached"])
    uses["open_queue"]()
    uses["open_queue"]()
    owners, workers = Threads(take_turns, range(4)), Threads(work, range(3))
    for job in range(JOBS):
        if job == JOBS // 2:
            wait_until("some turns", lambda: owners.errors or len(tokens) > TURNS)
            kill_the_leader()
        uses["add_job"](str(job))
    owners.join()
    workers.join()
    expect(len(tokens), 4 * TURNS)
    expect(tokens, sorted(set(tokens)))
    assert not save("file", "late", tokens[0]), "an owner that is late must not write"
    expect(done, {str(job) for job in range(JOBS)})
    expect([uses["user_of"](session) for session in range(50)],
           [f"user-{session}" for session in range(50)])
    expect(uses["allowed"]("ann", 5, 3600), False)
    say("all passed")


main()
