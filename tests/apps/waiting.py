"""Workers of several queues wait at a node that is killed, as leader and as follower in turn.

Jobs are pushed through another node right across each kill. Then the node is replaced, and its
workers come back by themselves. Each kind of queue is a program with a database of its own. It
pushes a job for each number that it reads, and reports by a pipe, which no kill disturbs:

    acknowledged N   the push has returned
    received N       a worker has popped the job, and needs its node again before it runs it
    done N           a worker has run the job
    kept N           in answer to `look`: the framework has it in its list of jobs in progress or
                     of failed ones, from where it can be run again; -1 ends the answer

How many jobs die in the node's last moments depends on the machine, so that is only counted. What
must hold on any machine: no job is lost that was pushed once the leader knew of the death, and no
element is popped twice.
"""

import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter

import redis
from common import FOLDER, PORTS, Threads, expect, say, wait_until

KILLS = int(os.environ.get("MAYFLY_WAITING_KILLS", 2))
WORKERS = int(os.environ.get("MAYFLY_WAITING_WORKERS", 10))

# Leaves out the frameworks, whose workers keep a small machine busy.
IS_PLAIN = "MAYFLY_WAITING_PLAIN" in os.environ

# Of each kind. The pushes come at random times, so that the kill falls at any point between two.
PUSHES = 50
SECONDS_BEFORE, SECONDS_AFTER = 0.25, 0.75

PYTHON = [sys.executable, "-B", "waiting_workers.py"]
PROGRAMS = {
    "BLPOP": [*PYTHON, "plain"],
    "Celery": [*PYTHON, "celery"],
    "RQ, one queue": [*PYTHON, "rq", "jobs"],
    "RQ, two queues": [*PYTHON, "rq", "jobs", "other"],
    "Sidekiq": ["/usr/bin/sidekiq", "-c", str(WORKERS), "-r", "./waiting_sidekiq.rb"],
    "BullMQ": ["node", "waiting_bullmq.mjs"],
}

# These give a job out again if its worker could not report on it.
AT_LEAST_ONCE = {"Celery", "BullMQ"}

nodes = [redis.Redis("127.0.0.1", port, socket_timeout=60) for port in PORTS]


class Kind:
    def __init__(self, database, name):
        self.database, self.name = database, name
        self.heard = {word: [] for word in ("acknowledged", "received", "done", "kept")}
        # The number of the kill, for each job.
        self.pushed = []
        # Jobs that were pushed when the leader knew of the death.
        self.late = set()
        environment = dict(os.environ, MAYFLY_WAITING_WORKERS=str(WORKERS),
                           MAYFLY_WORK_AT=f"redis://127.0.0.1:{PORTS[0]}/{database}",
                           MAYFLY_PUSH_AT=f"redis://127.0.0.1:{PORTS[1]}/{database}")
        self.process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "--", *PROGRAMS[name]], env=environment,
            cwd=FOLDER, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            word, _, number = line.partition(" ")
            if word in self.heard:
                self.heard[word].append(int(number))

    def push(self, kill, is_late):
        if is_late:
            self.late.add(len(self.pushed))
        print(len(self.pushed), file=self.process.stdin, flush=True)
        self.pushed.append(kill)

    def look(self):
        print("look", file=self.process.stdin, flush=True)
        wait_until(f"what {self.name} keeps", lambda: -1 in self.heard["kept"])

    def is_idle(self):
        assert self.process.poll() is None, f"{self.name} has ended"
        if len(self.heard["acknowledged"]) < len(self.pushed):
            return False
        waiting = [client for client in nodes[0].execute_command("CLIENT LIST", "SCOPE", "NODE")
                   if "b" in client["flags"] and int(client["db"]) == self.database]
        return len(waiting) >= WORKERS

    def undone(self):
        return set(self.heard["acknowledged"]) - set(self.heard["done"])

    def kept(self):
        return self.undone() & set(self.heard["kept"])

    def dropped(self):
        """Jobs that reached a worker, which gave them up with its connection."""
        return (self.undone() - self.kept()) & set(self.heard["received"])

    def lost(self):
        return self.undone() - self.kept() - self.dropped()

    def twice(self):
        return [number for number, runs in Counter(self.heard["done"]).items() if runs > 1]

    def report(self):
        lost = self.lost()
        with_leaders = sum(self.pushed[number] % 2 == 0 for number in lost)
        say(f"{self.name}: {len(self.heard['acknowledged'])} acknowledged, "
            f"{len(set(self.heard['done']))} done, {len(self.twice())} twice, "
            f"{len(self.kept())} kept, {len(self.dropped())} dropped by workers, "
            f"{len(lost)} lost ({with_leaders} with leaders), "
            f"{len(lost) / KILLS:.2f} lost per kill")


def wait_for_workers(kinds):
    for kind in kinds:
        # Long lists of clients are dear, so they are not asked for often.
        wait_until(f"idle workers of {kind.name}", lambda it=kind: it.is_idle() or time.sleep(0.2))


def give_lead_to(position):
    member = nodes[position].info("raft")["raft_node_id"]

    def leads():
        for node in nodes:
            if node.info("raft")["raft_role"] != "leader":
                continue
            if node is nodes[position]:
                return True
            try:
                node.execute_command("RAFT.TRANSFER_LEADER", member)
            except redis.ResponseError:
                pass  # Refused while another transfer is under way, for example.
        return False

    wait_until("the wanted leader", leads)


def term_without(member):
    """The term of a leader that has no connection to this member, if there is one."""
    for node in nodes[1:]:
        info = node.info("raft")
        peers = [(it.get("id"), it.get("state")) for it in info.values() if isinstance(it, dict)]
        if info["raft_role"] == "leader" and (member, "connected") not in peers:
            return info["raft_current_term"]
    return None


def push_across_a_kill(kinds, kill):
    """Returns the term in which the death was noticed."""
    member = nodes[0].info("raft")["raft_node_id"]
    noticed = threading.Event()
    start = time.monotonic()

    def push(kind):
        seconds = SECONDS_BEFORE + SECONDS_AFTER
        for due in sorted(random.uniform(0, seconds) for _ in range(PUSHES - 1)):
            time.sleep(max(0, start + due - time.monotonic()))
            kind.push(kill, noticed.is_set())
        noticed.wait()
        kind.push(kill, True)

    pushing = Threads(push, kinds)
    time.sleep(SECONDS_BEFORE)
    say("kill the first node")
    term = wait_until("the leader notices", lambda: term_without(member))
    noticed.set()
    pushing.join()
    return term


def replace(kinds, kill, term):
    say("replace the first node")
    wait_until("a new node", lambda: nodes[1].delete("replaced"))
    nodes[0].connection_pool.disconnect()

    def have_returned():
        # A busy machine may cause a further election. Its winner cannot know what the dead node
        # was told. What is lost by that is counted, and is no failure.
        if nodes[1].info("raft")["raft_current_term"] != term:
            say(f"a further election after kill {kill}")
            for kind in kinds:
                kind.late = {number for number in kind.late if kind.pushed[number] != kill}
        return not kinds[0].late & kinds[0].undone()

    wait_until("elements that return", have_returned)
    wait_for_workers(kinds)


def main():
    names = ["BLPOP"] if IS_PLAIN else PROGRAMS
    kinds = [Kind(database, name) for database, name in enumerate(names)]
    for kill in range(KILLS):
        # When a follower dies, the pushes go through the leader and the other follower in turn.
        give_lead_to([0, 1, 0, 2][kill % 4])
        wait_for_workers(kinds)
        replace(kinds, kill, push_across_a_kill(kinds, kill))
    say(f"{KILLS} kills, {WORKERS} waiting workers of each kind")
    for kind in kinds:
        kind.look()
        kind.report()
    for kind in kinds:
        wait_until(f"the late jobs of {kind.name}", lambda it=kind: not it.late & it.lost(), 30)
        if kind.name not in AT_LEAST_ONCE:
            expect(kind.twice(), [])
        kind.process.kill()
        kind.process.wait()
    say("all passed")


main()
