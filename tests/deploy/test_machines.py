"""Machines that are drained or lost, while clients write."""

from control_plane import MACHINES
from release import Release


class Machines(Release):
    def test_all_machines_are_drained_at_once_and_the_budget_lets_one_pod_go_at_a_time(self):
        self.install()
        first = list(self.pods.values())
        self.kube.cordoned = [pod.machine for pod in first]
        self.wait_until("a pod is evicted", lambda: self.kube.evict(first[0]))
        self.assertFalse(self.kube.evict(first[1]))
        self.wait_until("all are evicted", lambda: all([self.kube.evict(pod) for pod in first]))
        self.check_nothing_is_lost()
        self.check_stops_were_orderly()

    def test_a_roll_that_begins_while_a_machine_is_lost_waits_for_its_pod(self):
        self.install()
        self.kube.cordoned = MACHINES
        self.pods[0].destroy()
        self.await_writes()
        needed = self.pods[2]
        self.kube.restart()
        self.wait_until("the node stays", lambda: "delaying shutdown" in needed.log.read_text())
        self.await_writes()
        self.assertFalse(needed.is_gone())
        self.kube.cordoned = []
        self.check_nothing_is_lost()
        self.assertEqual(needed.container.status(), 0)
