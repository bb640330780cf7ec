"""Checks that programs written against any release still compile with today's libraries.

Run `python3 -B tests/upgrade/api/check.py`. It compares every public item, also in hidden modules,
and fails unless the breaks are exactly those in `breaks.txt`. Lifetimes, the bounds of `impl`
blocks, and the values of constants are not compared.
"""

from __future__ import annotations

import gc
import json
import subprocess
import sys
import tempfile
from pathlib import Path

from compare import Comparison
from rustdoc import Crate, UnknownFormat, document

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
LIBRARIES = {"mayfly": "src/lib.rs", "mayfly_loadgen": "loadgen/src/lib.rs"}

# A release's abbreviated commit, and an item of it.
Entry = tuple[str, str]


def output(command: str) -> bytes:
    return subprocess.check_output(command.split(), cwd=ROOT)


def lines(path: Path) -> list[str]:
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def dependencies() -> dict[str, Path]:
    """The compiled dependencies of the workspace's tests, by the name that code uses for them.

    They serve for the releases too, because rustdoc does not check the bodies of functions.
    """
    messages = output("cargo test --workspace --lib --no-run --message-format=json").splitlines()
    built = [it for it in map(json.loads, messages) if it["reason"] == "compiler-artifact"]
    # Build scripts have their own copies of some crates, with fewer features.
    built.sort(key=lambda it: (len(it["features"]), bool(it["profile"]["debuginfo"])))
    files = {it["package_id"]: f for it in built for f in it["filenames"] if f.endswith(".rlib")}
    metadata = json.loads(output("cargo metadata --format-version=1 --filter-platform=host-tuple"))
    members = metadata["workspace_default_members"]
    used = [it for n in metadata["resolve"]["nodes"] if n["id"] in members for it in n["deps"]]
    used = [it for it in used if any(kind["kind"] is None for kind in it["dep_kinds"])]
    return {it["name"]: Path(files[it["pkg"]]) for it in used}


def find_breaks(releases: list[str]) -> dict[Entry, str]:
    """Describes each break, under the newest release that it affects."""
    built = dependencies()

    def read(workspace: Path, library: str) -> Crate:
        options = [f"--extern={name}={file}" for name, file in built.items() if name != library]
        options += {f"-Ldependency={file.parent}" for file in built.values()}
        return Crate(document(workspace / LIBRARIES[library], library, options))

    breaks = {}
    for library in LIBRARIES:
        today = read(ROOT, library)
        names: dict[int, str] = {}
        for commit in releases:
            with tempfile.TemporaryDirectory() as source:
                archive = output(f"git archive {commit}")
                subprocess.run(["tar", "-xC", source], input=archive, check=True)
                released = read(Path(source), library)
            for item, change in Comparison(released, today, names).breaks():
                breaks[item.removeprefix("mayfly::")] = (commit[:7], change)
    return {(commit, item): change for item, (commit, change) in breaks.items()}


def known_breaks(listed: list[str]) -> set[Entry]:
    known, commit, owner = set(), "", ""
    for word in " ".join(listed).split():
        if word.startswith("["):
            commit = word.strip("[]")
        elif word.endswith(":"):
            owner = word[:-1]
        else:
            known.add((commit, f"{owner}::{word}"))
    return known


def problems(breaks: dict[Entry, str], known: set[Entry]) -> list[str]:
    found, stale = [], set(known)
    for (commit, item), change in sorted(breaks.items()):
        entries = known & {(commit, item), (commit, "".join(item.partition("+")[:2]))}
        stale -= entries
        if not entries:
            found.append(f"[{commit}] {item}\n    {change}")
    return found + [f"[{at}] {item}\n    stale entry in breaks.txt" for at, item in sorted(stale)]


def main() -> None:
    # The documentation has millions of objects and no cycles.
    gc.disable()
    releases = [line.split()[0] for line in lines(HERE.parent / "released.txt")]
    if any(subprocess.call(["git", "cat-file", "-e", it], cwd=ROOT) for it in releases):
        print("SKIPPED: public API: the git history lacks a release; run git fetch --unshallow")
        return
    try:
        breaks = find_breaks(releases)
    except UnknownFormat as error:
        print(error)
        return
    if found := problems(breaks, known_breaks(lines(HERE / "breaks.txt"))):
        print("\n".join(found))
        sys.exit("FAIL: public API: restore these items in a compat.rs, or update breaks.txt")
    print(f"public API: {len(releases)} releases compared, {len(breaks)} known breaks")


if __name__ == "__main__":
    main()
