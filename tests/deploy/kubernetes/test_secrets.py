"""A release switches to and from `auth.existingSecret`."""

from release import QUICK, Release

USERS = """user default on >{} ~* &* +@all
user nodes on >of-nodes ~* &* +@all
masteruser nodes
masterauth of-nodes
"""


class ExistingSecret(Release):
    def test_a_release_switches_to_and_from_the_users_secret(self):
        self.install(QUICK)
        generated = self.secret("mayfly")
        with self.step("taking over the chart's Secret", replaces=0):
            self.upgrade("--set auth.existingSecret=mayfly,auth.password=,auth.clusterSecret=")
        self.assertEqual(self.secret("mayfly"), generated)

        files = {"users.conf": USERS.format(generated["password"]), "http-password": "p" * 32}
        switch = "--set auth.existingSecret=users"
        self.check_refused(switch, "/etc/mayfly/auth/users.conf")
        self.apply("Secret", "users", stringData=files)
        self.check_refused(switch, "add the key cluster-secret")
        files["cluster-secret"] = generated["cluster-secret"]
        self.apply("Secret", "users", stringData=files)
        self.check_refused(switch, "ACL SETUSER nodes >NEW")
        self.ask("ACL", "SETUSER", "nodes", "on", ">of-nodes", "~*", "&*", "+@all")
        with self.step("switching to another Secret", replaces=3):
            self.upgrade(switch)

        self.check_refused("--set auth.existingSecret=", "set auth.password")
        self.shell("kubectl delete secret mayfly")
        # The chart's Secret lacks this user, and a restart would not remove it.
        self.ask("ACL", "DELUSER", "nodes")
        with self.step("switching back", replaces=3):
            self.upgrade('--set auth.existingSecret=,auth.password="$REDISCLI_AUTH"')
        self.assertEqual(self.secret("mayfly"), {**generated, "http-password": "p" * 32})
        self.check_nothing_is_lost()

        self.upgrade("--set auth.existingSecret=mayfly,auth.password=")
        self.shell("helm uninstall mayfly")
        self.assertEqual(self.secret("mayfly")["password"], generated["password"])
