"""Pods are replaced, added and removed, with the chart's default timeouts."""

import http.client
import json
from contextlib import closing

from host import CommandError, wait_until
from release import PODS, Release


class Lifecycle(Release):
    def test_no_write_is_lost_or_delayed(self):
        self.install("--set config.maxmemory=512mb")
        self.check_first_pod()
        with self.step("rollout", replaces=3):
            self.upgrade("--set config.slowlog-max-len=1000")
        told = self.ask("CONFIG GET", "slowlog-max-len")
        self.assertEqual(told, {"slowlog-max-len": "1000"})
        # The DNS cache still has the addresses from before the first rollout.
        with self.step("another rollout at once", replaces=3):
            self.shell("kubectl rollout restart statefulset/mayfly")
        with self.step("deletion of all pods", replaces=3):
            self.shell(f"kubectl delete pods {PODS}")
        with self.step("two evictions at once", replaces=1):
            wait_until("the budget is current", lambda: self.evict("mayfly-0"))
            self.assertFalse(self.evict("mayfly-1"))
        with self.step("scaling to 5", replaces=0):
            self.upgrade("--set replicas=5")
            self.await_voters(5)
        with self.step("scaling to 3", replaces=2):
            self.upgrade("--set replicas=3")
        with self.step("removal of the former members", replaces=0):
            # The default would take a minute.
            for pod in self.pods().values():
                self.ask("CONFIG SET", "silent-voter-timeout", 5000, pod=pod)
            self.await_voters(3)
        with self.step("a crash", replaces=0, may_pause=True):
            self.crash("mayfly-0")
        self.check_nothing_is_lost()

    def check_first_pod(self):
        pod, secret = self.pods()["mayfly-0"], self.secret("mayfly")
        self.assertEqual(self.ask("INFO", "memory", pod=pod)["mem_limit"], 1 << 30)
        log = self.shell("kubectl logs mayfly-0")
        # The manual's advice on maxmemory causes no warning, and neither does glommio.
        for text in ["but it has only", "registering buffers", *secret.values()]:
            self.assertNotIn(text, log + json.dumps(pod))
        for token, status in [("wrong", 401), (secret["http-password"], 200)]:
            with closing(http.client.HTTPConnection(pod["status"]["podIP"], 9121, 30)) as client:
                client.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
                self.assertEqual(client.getresponse().status, status)

    def evict(self, name):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        path = f"/api/v1/namespaces/{self.namespace}/pods/{name}/eviction"
        try:
            self.shell(f"kubectl create --raw {path} -f -", input=json.dumps(eviction))
        except CommandError as error:
            self.assertIn("disruption budget", str(error))
            return False
        return True

    def crash(self, name):
        def status():
            return self.pods()[name]["status"]["containerStatuses"][0]

        self.signal(self.pods()[name], "KILL")
        wait_until("the container is back", lambda: status()["restartCount"] == 1)
