"""Finds the changes between two versions of a crate that can stop a program from compiling."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

from rustdoc import Crate, Json, Signature

# The item that breaks, and a description of the change.
Break = tuple[str, str]


class Comparison:
    """Pairs items by public path, so they may move or be renamed behind a re-export.

    A type without a public path is paired by its position in a signature. `names` maps ids in `new`
    to the paths to report. Comparisons that share it call an item by the same path.
    """

    def __init__(self, old: Crate, new: Crate, names: dict[int, str]):
        self.old, self.new, self.names = old, new, names
        self.counterparts: dict[int, int] = {}
        self.pending: deque[tuple[str, Json, Json]] = deque()
        # The new items, once `breaks` has run. Variants cannot be private, so they do not count.
        self.added: set[str] = set()

    def breaks(self) -> Iterator[Break]:
        self.pair_modules(self.old.root["name"], self.old.root, self.new.root)
        nameable = set(self.counterparts) | {old["id"] for _, old, _ in self.pending}
        while self.pending:
            path, old, new = self.pending.popleft()
            # These mirror the type that rkyv derives them from.
            if not (old["docs"] or "").startswith(("An archived [", "The resolver for an")):
                yield from self.changed_members(path, old, new)
                yield from self.lost_traits(path, old, new)
                if old["id"] in nameable:
                    yield from self.additions(path, old, new)
                    self.note_added(path, old, new)

    def note_added(self, path: str, old: Json, new: Json) -> None:
        members = self.new.members(new)
        names = members.keys() - self.old.members(old).keys()
        self.added |= {f"{path}::{it}" for it in names if "variant" not in members[it]["inner"]}

    def pair_modules(self, path: str, old: Json, new: Json) -> None:
        self.pending.append((path, old, new))
        exports = self.new.exports(new)
        for name, item in sorted(self.old.exports(old).items()):
            if name not in exports:
                continue
            if "module" in item["inner"] and "module" in exports[name]["inner"]:
                self.pair_modules(f"{path}::{name}", item, exports[name])
            else:
                before, after = self.old.unaliased(item), self.new.unaliased(exports[name])
                self.pair(f"{path}::{name}", before["id"], after["id"])

    def pair(self, path: str, old: int, new: int) -> bool:
        """Returns false if `old` already has another counterpart."""
        if old not in self.counterparts and old in self.old.items and new in self.new.items:
            path = self.names.setdefault(new, path)
            self.pending.append((path, self.old.items[old], self.new.items[new]))
        return self.counterparts.setdefault(old, new) == new

    def matches(self, old: Signature, new: Signature) -> bool:
        def path(id: int) -> str:
            return "::".join(self.old.paths.get(id, {}).get("path", []))

        pairs = zip(old.types, new.types)
        return old.text == new.text and all(self.pair(path(it), it, other) for it, other in pairs)

    def changed_members(self, path: str, old: Json, new: Json) -> Iterator[Break]:
        members = self.new.dereferenced(new) | self.new.members(new)
        for name, before in self.old.members(old).items():
            member, was = f"{path}::{name}", self.old.signature(old, before)
            after = members.get(name)
            if not after:
                yield member, f"removed: {was}"
                continue
            if "type_alias" not in before["inner"]:
                after = self.new.unaliased(after)
            now = self.new.signature(new, after)
            if not self.matches(was, now):
                yield member, f"was {was}\n    is  {now}"
            elif is_const(before) and not is_const(after):
                yield member, "no longer const"
            elif "variant" in before["inner"]:
                fields = [*self.changed_members(name, before, after)]
                fields += self.additions(name, before, after)
                yield from ((member, f"{field}: {change}") for field, change in fields)

    def additions(self, path: str, old: Json, new: Json) -> Iterator[Break]:
        """New parts that a literal, a full match or an implementation of a trait would lack."""
        (before, was_closed), (after, is_closed) = self.old.parts(old), self.new.parts(new)
        if "trait" in old["inner"]:
            before = list(filter(is_required, self.old.members(old).values()))
            after = list(filter(is_required, self.new.members(new).values()))
        elif not was_closed:
            return
        elif not is_closed:
            yield f"{path}::+..", "has private fields, or is non-exhaustive"
            return
        for name in sorted({it["name"] for it in after} - {it["name"] for it in before}):
            yield f"{path}::+{name}", "added"

    def lost_traits(self, path: str, old: Json, new: Json) -> Iterator[Break]:
        traits = self.new.traits(new)
        for name, was in self.old.traits(old):
            # `matches` pairs unknown types, so it must see the likeliest candidate first.
            candidates = sorted((str(now) != str(was), at) for at, (_, now) in enumerate(traits))
            if not any(self.matches(was, traits[at][1]) for _, at in candidates):
                yield f"{path}::<{name}>", f"no longer implemented: {was}"


def is_const(item: Json) -> bool:
    return bool(item["inner"].get("function", {}).get("header", {}).get("is_const"))


def is_required(item: Json) -> bool:
    """Whether an item of a trait has no default."""
    (inner,) = item["inner"].values()
    return not inner.get("has_body", inner.get("value", inner.get("type")))
