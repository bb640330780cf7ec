"""Django's cache and Celery's producer for growing.rs. Usage: growing.py PORT PORT PORT"""

import os
import threading
import time
import traceback
from collections.abc import Iterator
from importlib import import_module

import redis

# These modules have no type annotations.
common = import_module("common")
tasks = import_module("celery_app")
backend = import_module("django.core.cache.backends.redis")

ROUNDS_MAX = 3000

control = redis.Redis("127.0.0.1", common.PORTS[0], decode_responses=True, socket_timeout=60)


def rounds(name: str) -> Iterator[int]:
    for number in range(ROUNDS_MAX):
        if control.get("phase") == "done":
            return
        yield number
        control.incr(f"rounds:{name}")
        time.sleep(0.1)
    raise TimeoutError(name)


def use_cache() -> None:
    """Writes through the first node, and reads through the others."""
    urls = [common.url(node, database=1) for node in range(3)]
    cache = backend.RedisCache(urls, {"OPTIONS": {"socket_timeout": 60}})
    hits = 0
    for number in rounds("django"):
        pages = {f"page:{page}:{number}": f"{page:5}{number:5}" * 4000 for page in range(10)}
        try:
            cache.set_many(pages, 600)
            found = cache.get_many(pages)
            assert found.items() <= pages.items()
            hits += len(found)
        except redis.ResponseError as error:
            if control.get("phase") == "growing" or "TIMEOUT" not in str(error):
                raise
    assert hits > 0
    cache.clear()
    common.expect(cache.get_many(pages), {})


def use_celery() -> None:
    """Half of the tasks wait in a queue that has no worker until the end."""
    waiting = {}
    for number in rounds("celery"):
        # On any server, Celery loses a task whose BRPOP reply dies with its node.
        if control.get("phase") != "killing":
            waiting[number] = tasks.double.apply_async([number], queue="later")
            common.expect(tasks.double.delay(number).get(timeout=60), 2 * number)
    tasks.app.control.add_consumer("later")
    for number, task in waiting.items():
        common.expect(task.get(timeout=60), 2 * number)


def fail(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = fail
threads = [threading.Thread(target=work) for work in (use_cache, use_celery)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
common.say("all passed")
