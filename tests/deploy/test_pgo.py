"""The training load of the profile-guided build. The build itself takes too long for a test."""

import unittest

from host import MAYFLY, TOP, need_namespaces, run


class Training(unittest.TestCase):
    def test_every_workload_runs_and_the_nodes_end(self):
        need_namespaces("the training load, which has fixed ports")
        script = 'ip link set lo up && "$@" && ss --no-header --listening --tcp'
        train = [TOP / "tuning/pgo/train", MAYFLY.parent, 21001, 1000]
        namespaces = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
        self.assertEqual(run(*namespaces, "sh", "-c", script, "sh", *train), "")
