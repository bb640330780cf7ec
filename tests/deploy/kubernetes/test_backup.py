"""A release with scheduled backups loses all its pods."""

from host import wait_until
from release import PODS, QUICK, Release


class Backup(Release):
    def test_a_release_comes_back_with_its_keys_and_users(self):
        folder = self.create_claim("ReadWriteMany")
        claim = "--set backup.volume.persistentVolumeClaim.claimName=backups"
        self.install(f"{QUICK} {claim} --set backup.every=2s")
        self.writers.stop()
        self.ask("ACL", "SETUSER", "reader", "on", ">secret", "+get")
        before = set(folder.glob("mayfly/*.rdb"))
        # The first new file may have been started earlier.
        wait_until("two backups", lambda: len(set(folder.glob("mayfly/*.rdb")) - before) > 1, 120)

        # Even --now leaves a pod 2 s, which is enough to hand the data to the first replacement.
        for pod in self.pods().values():
            self.signal(pod, "STOP")
        # kubectl can wait forever for a pod that is replaced at once under the same name.
        lost = self.incarnations()
        self.shell(f"kubectl delete pods {PODS} --now --wait=false")
        wait_until("the pods are gone", lambda: lost.isdisjoint(self.incarnations()), 120)
        self.settle()
        self.assertNotEqual(self.ask("INFO", "raft")["raft_dbid"], self.cluster_id)
        self.assertIn("reader", str(self.ask("ACL", "USERS")))
        self.check_nothing_is_lost()
