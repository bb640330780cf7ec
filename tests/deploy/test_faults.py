"""Nodes that crash or hang and zones that are parted, while clients write."""

import signal

import redis
from control_plane import ZONE
from release import Release


class Faults(Release):
    def test_one_leader_crashes_and_the_next_hangs_until_the_grace_period_ends(self):
        self.install(terminationGracePeriodSeconds=14)
        crashed = self.leader()
        crashed.container.kill()
        self.wait_until("the container is back", lambda: crashed.restarts and crashed.is_ready())
        self.ask("RAFT.WAIT_READY", 10_000, pod=crashed)
        hung = self.leader()
        hung.container.signal(signal.SIGSTOP)
        self.wait_until("the probe fails", lambda: not hung.answers("livenessProbe"))
        hung.delete()
        self.await_writes()
        self.check_nothing_is_lost()
        self.assertTrue(hung.outlived_grace)

    def test_two_zones_are_parted_and_then_one_from_both_others(self):
        self.install()
        lonely = self.leader()
        zone = lonely.machine[ZONE]
        paths = [(zone, other) for other in "abc" if other != zone]
        self.kube.network.part(paths[0])
        for pod in list(self.pods.values()):
            self.assertEqual(self.ask("DEL", "nothing", pod=pod), 0)
        self.kube.network.part(*paths)
        with self.connect(lonely) as client, self.assertRaises(redis.ResponseError):
            client.get("key:0")
        self.wait_until("the pod leaves the Service", lambda: not lonely.is_ready())
        self.wait_until("the pod counts as alive", lambda: lonely.answers("livenessProbe"))
        self.await_writes()
        self.assertFalse(any(self.kube.evict(it) for it in self.pods.values() if it is not lonely))
        self.kube.network.part()
        self.check_nothing_is_lost()
        self.assertEqual(lonely.restarts, 0)
