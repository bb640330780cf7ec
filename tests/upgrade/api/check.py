"""Checks that programs written against any release still compile with today's libraries.

Run `python3 -B tests/upgrade/api/check.py`. It compares every public item, also in hidden modules,
and fails on any break, except those that earlier releases made and `breaks.txt` records. It also
fails on a new public item outside the documented API, since that could never be changed again.
Lifetimes, the bounds of `impl` blocks, and the values of constants are not compared.

Any warning of rustdoc about today's libraries, such as a broken link, also fails the check.

It compares with the last release, which was compared with its predecessors. `--all` repeats that.
"""

from __future__ import annotations

import argparse
import gc
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from compare import Comparison
from rustdoc import FORMAT, Crate, Json, UnknownFormat, document

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
LIBRARIES = {"mayfly": "src/lib.rs", "mayfly_loadgen": "loadgen/src/lib.rs"}
CACHE = ROOT / f"target/released/api-{FORMAT}"
DOCUMENTED = re.compile(
    r"mayfly::(main\b|(client|manual|numbers|raft(?!::slow))::)|mayfly_loadgen::(main|command)\b"
)

# Only these releases may have entries in breaks.txt.
BROKEN_RELEASES = {"31b838e", "a35579b", "f69f498", "5d02f99"}

# A release's abbreviated commit, and an item of it.
Entry = tuple[str, str]


def output(command: str) -> bytes:
    return subprocess.check_output(command.split(), cwd=ROOT)


def lines(path: Path) -> list[str]:
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def dependencies() -> dict[str, Path]:
    """The compiled dependencies of the workspace, by the name that code uses for them.

    They serve for the releases too, because rustdoc does not check the bodies of functions.
    """
    # --examples selects the features of the tests, so that their build serves.
    messages = output("cargo build --workspace --lib --examples --message-format=json").splitlines()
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

    def read(workspace: Path, library: str) -> Json:
        options = [f"--extern={name}={file}" for name, file in built.items() if name != library]
        options += {f"-Ldependency={file.parent}" for file in built.values()}
        options.append("-Dwarnings" if workspace == ROOT else "--cap-lints=allow")
        return document(workspace / LIBRARIES[library], library, options)

    def released(commit: str, library: str) -> Crate:
        cached = CACHE / f"{commit}-{library}.json"
        if not cached.exists():
            CACHE.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory() as source:
                archive = output(f"git archive {commit}")
                subprocess.run(["tar", "-xC", source], input=archive, check=True)
                part = cached.with_suffix(".part")
                part.write_text(json.dumps(read(Path(source), library)))
                part.rename(cached)
        return Crate(json.loads(cached.read_bytes()))

    breaks = {}
    for library in LIBRARIES:
        today = Crate(read(ROOT, library))
        names: dict[int, str] = {}
        for commit in releases:
            comparison = Comparison(released(commit, library), today, names)
            changes = dict(comparison.breaks())
            if commit == releases[-1]:
                hidden = [it for it in comparison.added if not DOCUMENTED.match(it)]
                changes = dict.fromkeys(hidden, "new; make it pub(crate)") | changes
            for item, change in changes.items():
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
        if not entries or commit not in BROKEN_RELEASES:
            found.append(f"[{commit}] {item}\n    {change}")
    return found + [f"[{at}] {item}\n    stale entry in breaks.txt" for at, item in sorted(stale)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--all", action="store_true", help="compare with every release")
    # The documentation has millions of objects and no cycles.
    gc.disable()
    releases = [line.split()[0] for line in lines(HERE.parent / "released.txt")]
    known = known_breaks(lines(HERE / "breaks.txt"))
    if not parser.parse_args().all:
        releases = releases[-1:]
        known = {it for it in known if it[0] not in BROKEN_RELEASES}
    if any(subprocess.call(["git", "cat-file", "-e", it], cwd=ROOT) for it in releases):
        print("SKIPPED: public API: the git history lacks a release; run git fetch --unshallow")
        return
    try:
        breaks = find_breaks(releases)
    except UnknownFormat as error:
        print(error)
        return
    if found := problems(breaks, known):
        print("\n".join(found))
        sys.exit("FAIL: public API: keep released items in a compat.rs, and new ones private")
    print(f"public API: {len(releases)} releases compared, {len(breaks)} known breaks")


if __name__ == "__main__":
    main()
