"""A release of the last released chart is upgraded, backed up, stopped and restored."""

import re
import shutil
import time

from host import HERE, TOP, CommandError, run, skip
from release import QUICK, REPOSITORY, Release, manual

COMMIT = re.findall("^[0-9a-f]{40}", (TOP / "tests/upgrade/released.txt").read_text(), re.M)[-1]


class Restore(Release):
    def test_the_data_outlives_an_upgrade_and_a_full_stop(self):
        self.install_released()
        with self.step("upgrade of the chart alone"):
            self.upgrade("")
        with self.step("upgrade of the image", replaces=3):
            self.upgrade("--set image.tag=")
        self.check_nothing_is_lost()

        stop, restore = manual("Stop and restore")
        *uninstall, delete = stop.splitlines()
        self.shell("\n".join(uninstall))
        copy = shutil.copytree(self.folder / "dump", self.create_claim("ReadOnlyMany") / "dump")
        run("chmod", "-R", "a+rX", copy)
        with self.assertRaisesRegex(CommandError, "of the previous cluster is still there"):
            self.shell(restore)
        began = time.monotonic()
        self.shell(delete)
        print(f"full stop: {time.monotonic() - began:.0f} s")
        self.assertLess(time.monotonic() - began, 60, "the pods waited for replacements")
        self.shell(restore)
        self.find_service()
        self.settle()
        self.assertNotEqual(self.ask("INFO", "raft")["raft_dbid"], self.cluster_id)
        self.assertNotIn("backups", str(self.pods()))
        self.check_nothing_is_lost()

    def install_released(self):
        program = TOP / "target/released" / COMMIT / "mayfly"
        if not program.exists():
            skip("the released chart: run cargo test --test upgrade first, to build its binary")
        self.shell(f"mkdir released; git -C '{TOP}' archive {COMMIT} tuning | tar -xC released")
        version = run(program, "--version").split()[1]
        run(HERE / "kubernetes/import-image", f"{REPOSITORY}:{version}", program)
        self.install(f"{QUICK} --set image.tag={version}", chart="released/tuning/kubernetes")
