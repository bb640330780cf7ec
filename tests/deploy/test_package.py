"""The Debian package: its manual, its completions, and its life under systemd."""

import os
import re
import shutil
import tempfile
import unittest
from pathlib import Path

from guest import boot
from host import MAYFLY, TOP, run, skip, wait_until

CLIENT = "redis-cli -p 5001"


class Package(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if not shutil.which("dpkg"):
            skip("the Debian package: this system has no dpkg")
        folder = Path(tempfile.mkdtemp(prefix="mayfly-package-"))
        cls.addClassCleanup(shutil.rmtree, folder)
        build = TOP / "tuning/debian/build"
        cls.package = run(build, "--programs", MAYFLY.parent, "--out", folder).strip()
        run("dpkg-deb", "--extract", cls.package, folder)
        cls.programs, cls.share = folder / "usr/bin", folder / "usr/share"

    def completed_by_bash(self, *words):
        script = """source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
            [[ $(complete -p "$1") =~ -F\\ ([^ ]+) ]]
            "${BASH_REMATCH[1]}" "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
            echo "${COMPREPLY[@]}" """
        file = self.share / "bash-completion/completions" / words[0]
        return run("bash", "-c", script, file, *words).split()

    def test_pages_and_completions_have_every_option_of_the_help(self):
        names = re.findall(r"^  (\w+)  ", run(MAYFLY, "--help"), re.MULTILINE)
        self.assertIn("node", names)
        names.remove("help")
        commands = [["mayfly"], ["mayfly-loadgen"]]
        commands += [["mayfly-loadgen", mode] for mode in ("failover", "compare")]
        for program, *words in commands + [["mayfly", name] for name in names]:
            told = run(self.programs / program, *words, "--help")
            options = re.findall(r"^  (?:-\w,|   ) (--\w[\w.-]*\w)", told, re.MULTILINE)
            self.assertIn("--help", options)
            page = run("zcat", self.share / f"man/man1/{'-'.join([program, *words])}.1.gz")
            bash = self.completed_by_bash(program, *words, "--")
            zsh = (self.share / f"zsh/vendor-completions/_{program}").read_text()
            fish = (self.share / f"fish/vendor_completions.d/{program}.fish").read_text()
            for place in (page.replace("\\-", "-"), bash, zsh, fish.replace(" -l ", " --")):
                self.assertEqual([it for it in options if it not in place], [], [program, *words])

    def test_the_package_is_installed_upgraded_stopped_and_removed(self):
        with boot() as self.guest:
            shutil.copy(self.package, self.guest.path("/tmp/mayfly.deb"))
            try:
                self.install()
                self.upgrade()
                self.crash()
                self.notify()
                self.back_up()
                self.stop_and_start()
                self.remove()
            except Exception:
                print(self.guest.run("journalctl --lines 50"))
                raise
        self.assertFalse(os.path.exists("/etc/mayfly"), "the real machine has changed")

    def unit(self, name):
        return self.guest.run(f"systemctl show mayfly --value --property {name}")

    def await_service(self):
        wait_until("the node serves", lambda: self.guest.succeeds(f"{CLIENT} -e SET k v"))

    def install(self):
        self.guest.run("dpkg --install /tmp/mayfly.deb")
        self.await_service()
        self.assertEqual(self.unit("UnitFileState"), "enabled")
        self.assertEqual(self.unit("ActiveState"), "active")
        self.assertEqual(self.guest.run("dpkg --verify mayfly"), "")
        self.assertEqual(self.guest.run(f"stat -c %U /proc/{self.unit('MainPID')}"), "mayfly")
        self.assertEqual(self.guest.run("stat -c '%a %U' /etc/mayfly"), "2750 mayfly")
        for listener in self.guest.run("ss -Hltn").splitlines():
            self.assertIn("127.0.0.1:", listener)

    def upgrade(self):
        self.guest.run(f"{CLIENT} -e CONFIG SET timeout 77; {CLIENT} -e CONFIG REWRITE")
        self.assertIn("one node at a time", self.guest.run("dpkg --install /tmp/mayfly.deb"))
        self.guest.run("systemctl reload mayfly")
        self.assertEqual(self.guest.run(f"{CLIENT} GET k"), "v")

    def crash(self):
        self.guest.run("systemctl kill --signal KILL mayfly")
        wait_until("systemd restarts the node", lambda: self.unit("NRestarts") == "1")
        self.await_service()
        self.assertEqual(self.guest.run(f"{CLIENT} CONFIG GET timeout"), "timeout\n77")

    def notify(self):
        self.guest.run("""echo supervised systemd >>/etc/mayfly/mayfly.conf
            cd /etc/systemd/system; mkdir mayfly.service.d
            printf '[Service]\nType=notify\n' >mayfly.service.d/notify.conf
            systemctl daemon-reload; systemctl restart mayfly""")
        self.assertEqual((self.unit("Type"), self.guest.run(f"{CLIENT} PING")), ("notify", "PONG"))
        self.guest.run("systemctl revert mayfly")

    def back_up(self):
        self.guest.run(f"""{CLIENT} -e SET saved yes
            echo load /var/lib/mayfly >>/etc/mayfly/mayfly.conf
            systemctl enable --now mayfly-backup""")
        wait_until("a backup", lambda: self.guest.succeeds("ls /var/lib/mayfly/*.rdb"))
        self.guest.run(f"{CLIENT} -e SET late yes; systemctl restart mayfly")
        self.await_service()
        self.assertEqual(self.guest.run(f"{CLIENT} MGET saved late"), "yes\nyes")

    def stop_and_start(self):
        self.guest.run("systemctl stop mayfly")
        self.assertEqual((self.unit("Result"), self.unit("ExecMainStatus")), ("success", "0"))
        self.assertEqual(self.guest.run("ss -Hltn"), "")
        # The first node of a cluster is started while the others are still missing.
        self.guest.run("echo peers 127.0.0.1:5001,127.0.0.1:5002 >>/etc/mayfly/mayfly.conf")
        self.guest.run("systemctl start mayfly")
        waits = f"{CLIENT} INFO raft | grep raft_waiting_for:.*5002"
        wait_until("the node waits for its peer", lambda: self.guest.succeeds(waits))

    def remove(self):
        files = [it for it in self.guest.run("dpkg --listfiles mayfly").split() if "mayfly" in it]
        self.guest.run("dpkg --remove mayfly")
        self.assertEqual(self.guest.run("ss -Hltn"), "")
        self.assertIn("timeout 77", self.guest.path("/etc/mayfly/mayfly.conf").read_text())
        self.guest.run("dpkg --purge mayfly")
        owners = self.guest.run("stat -c '%a %U' /var/lib/mayfly/*.rdb")
        self.assertEqual(set(owners.splitlines()), {"600 mayfly"})
        self.assertEqual([file for file in files if self.guest.path(file).exists()], [])
        self.assertEqual(self.guest.run("find /etc/systemd /var/lib/systemd -name 'mayfly*'"), "")
