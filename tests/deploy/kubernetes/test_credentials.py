"""The chart's own Secret, and changes that would keep the next pod from joining."""

import json

import redis
from release import QUICK, Release, manual


class Credentials(Release):
    def test_changes_are_applied_safely_or_refused(self):
        self.install(f"{QUICK} --set auth.password=first")
        with self.step("refused changes", replaces=0):
            for options, reason in [
                ("--set auth.password=second", "ACL SETUSER default >NEW"),
                ("--set auth.clusterSecret=no-node-knows-this-secret", "'OLD NEW'"),
                ("--set config.maxmemroy=1mb", "maxmemroy"),
                ("--set tls.existingSecret=missing", "/etc/mayfly/tls/tls.crt"),
                ("--set fullnameOverride=other", "would replace the cluster with an empty one"),
                ("--set clusterDomain=other.test", "names in another domain"),
                ("--set restore.file=a,restore.volume.emptyDir.medium=", "only a new cluster"),
                ("--set image.tag=0.7.0", "commit 5a253945"),
            ]:
                self.check_refused(options, reason)
        self.change_password()
        old = self.secret("mayfly")["cluster-secret"]
        with self.step("rotation of the cluster secret", replaces=3):
            self.shell(*manual("Rotate the cluster secret"))
        new = self.secret("mayfly")["cluster-secret"]
        self.assertRegex(new, "^[0-9a-f]{64}$")
        self.check_refused(f"--set auth.clusterSecret={old}", "peer authentication")
        self.check_nothing_is_lost()

    def change_password(self):
        add, remove = manual("Change the password")
        self.variables["NEW"] = new = "a \"b\", \\n $(c) 'é' #"
        with self.step("password change", replaces=1):
            self.shell(add)
            self.login["password"] = new
            # This pod starts with the new password while the cluster's requirepass is the old one.
            self.shell("kubectl delete pod mayfly-1")
            self.settle()
            self.shell(remove)
        self.use_password(new)
        self.assertEqual(self.secret("mayfly")["password"], new)
        with self.connect(password="first") as client:
            self.assertRaises(redis.AuthenticationError, client.ping)
        self.check_refused("", "rejects its user or password", command="rollback mayfly 1")
        history = json.loads(self.shell("helm history mayfly -o json"))
        [deployed] = [it["revision"] for it in history if it["status"] == "deployed"]
        self.shell(f"helm rollback mayfly {deployed}")
