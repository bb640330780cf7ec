"""The example with pinned roles."""

import os

from release import QUICK, Release


class Pinned(Release):
    def test_the_roles_of_a_pod_run_on_their_cpus(self):
        # This machine has no exclusive CPUs to hand out, so the roles are told to share two.
        first, *_, last = sorted(os.sched_getaffinity(0)) * 2
        cores = f"config.raft-core={first},config.apply-core={last},config.net-cores={first}"
        example = "--values tuning/kubernetes/values-pinned.yaml"
        self.install(f"{QUICK} {example} --set resources.limits.memory=1Gi")
        layout = str(self.ask("INFO", "everything")["layout"])
        self.assertRegex(layout, ": raft.*: apply.*: net0")
        with self.step("naming the CPUs", replaces=3, may_pause=True):
            self.upgrade(f"--set config.layout=auto,{cores}")
        self.assertRegex(str(self.ask("INFO", "everything")["layout"]), f"cpu {last}: .*apply")
