"""The kinds of waiting.py that are in Python. Usage: waiting_workers.py plain|celery|rq [QUEUE..]

Each kind starts its workers, and returns two functions: to push a job, and to list the kept ones.
"""

import base64
import ctypes
import gc
import json
import logging
import os
import signal
import sys
import threading
import time

import redis

WORKERS = int(os.environ["MAYFLY_WAITING_WORKERS"])
WORK_AT, PUSH_AT = os.environ["MAYFLY_WORK_AT"], os.environ["MAYFLY_PUSH_AT"]
PR_SET_PDEATHSIG = 1
RESTART_SECONDS = 0.5

client = redis.Redis.from_url(PUSH_AT, socket_timeout=60)


def report(word, number):
    """One write, so that the lines of several workers do not mix."""
    os.write(1, f"{word} {number}\n".encode())


def fork(function):
    """Runs a function in a process that ends with this one, and has its imports."""
    parent = os.getpid()
    if os.fork() == 0:
        try:
            ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
            if os.getppid() == parent:
                function()
        except Exception as error:
            print(f"a worker ends: {error!r}", file=sys.__stderr__, flush=True)
        finally:
            os._exit(0)


def keep_running(work):
    """Starts the workers, and like a service manager another for each that ends."""
    def later():
        time.sleep(RESTART_SECONDS)
        work()

    def supervise():
        for _ in range(WORKERS):
            fork(work)
        while True:
            os.wait()
            fork(later)

    gc.freeze()
    fork(supervise)


def watch_pops(number_of):
    """Reports what reaches a worker, to tell the framework's losses from those of the cluster."""
    parse = redis.Redis.parse_response

    def watched(self, connection, command, **options):
        reply = parse(self, connection, command, **options)
        if reply and command in ("BLPOP", "BRPOP"):
            report("received", number_of(reply[1]))
        return reply

    redis.Redis.parse_response = watched


def plain():
    def work():
        own = redis.Redis.from_url(WORK_AT, socket_timeout=None)
        while True:
            try:
                report("done", int(own.blpop("jobs")[1]))
            except redis.ConnectionError:
                time.sleep(RESTART_SECONDS)

    for _ in range(WORKERS):
        threading.Thread(target=work, daemon=True).start()
    return lambda number: client.rpush("jobs", number), list


def celery():
    """A worker waits with one connection, whatever the size of its pool."""
    from celery import Celery

    def number_of(message):
        return json.loads(base64.b64decode(message["body"]))[0][1]

    watch_pops(lambda text: number_of(json.loads(text)))
    app = Celery("waiting")
    app.conf.update(broker_read_url=WORK_AT, broker_write_url=PUSH_AT,
                    worker_enable_remote_control=False)
    task = app.task(report, name="report")
    worker = app.Worker
    keep_running(lambda: worker(
        hostname=f"{os.getpid()}@localhost", pool="solo", concurrency=1, quiet=True,
        without_mingle=True, without_gossip=True, without_heartbeat=True).start())

    def kept():
        return [number_of(json.loads(text)[0]) for text in client.hvals("unacked")]

    return lambda number: task.delay("done", number), kept


def rq(*names):
    """A worker waits for one queue with BLMOVE, and for several with BLPOP."""
    from rq import Queue, SimpleWorker

    # An idle worker doubles its pause at each kill, up to a minute.
    SimpleWorker.max_connection_wait_time = 1
    watch_pops(int)
    keep_running(lambda: SimpleWorker(names, connection=redis.Redis.from_url(WORK_AT)).work())
    queue = Queue(names[0], connection=client)

    def push(number):
        queue.enqueue("__main__.report", "done", number, job_id=str(number), result_ttl=0)

    def kept():
        return [*queue.intermediate_queue.get_job_ids(),
                *queue.started_job_registry.get_job_ids(cleanup=False),
                *queue.failed_job_registry.get_job_ids()]

    return push, kept


def main():
    # Each worker would log a long trace at each kill.
    logging.disable(logging.ERROR)
    push, kept = {"plain": plain, "celery": celery, "rq": rq}[sys.argv[1]](*sys.argv[2:])
    for line in sys.stdin:
        if line == "look\n":
            for number in [*kept(), -1]:
                report("kept", number)
        else:
            push(int(line))
            report("acknowledged", int(line))


main()
