"""Tests the API check on small crates."""

import tempfile
import unittest
from pathlib import Path

from check import known_breaks, problems
from compare import Comparison
from rustdoc import Crate, UnknownFormat, document

# A module before, the same module after, and the items that break. `^` stands for `pub`.
CASES = [
    ("^fn f() {}", "fn f() {}", "f()"),
    ("^mod m {}", "mod m { ^struct S; } ^use m::S;", "m"),
    ("^fn f(_: &u8) {}", "^fn f(_: &mut u8) {}", "f()"),
    ("^fn f(_: &u8) {}", "^fn f(_: &'static u8) {}", "f()"),
    ("^fn f(_: impl Clone) {}", "^fn f(_: impl Copy) {}", "f()"),
    ("^fn f() {} ^const fn g() {}", "^unsafe fn f() {} ^fn g() {}", "f() g()"),
    ("^fn f(a: &u8) {}", "^const fn f<'a>(b: &'a u8) {} ^fn g() {}", ""),
    ("^const C: [u8; 1] = [0];", "^const C: [u8; 2] = [0; 2];", "C"),
    ("^struct A; ^fn f(_: A) {}", "^struct A; ^struct B; ^fn f(_: B) {}", "f()"),
    ("^struct A; ^fn f(_: A) {}", "mod m { ^struct B; ^fn f(_: B) {} } ^use m::{B as A, *};", ""),
    ("^struct A; ^fn f(_: A) {}", "^struct B; ^type A = B; ^fn f(_: A) {}", ""),
    ("^fn f(_: Vec<u8>) {}", "^type V<T> = Vec<T>; ^fn f(_: V<u8>) {}", ""),
    ("^struct S { ^a: u8 }", "^struct S { ^a: u16, ^b: u8 }", "S::a S::+b"),
    ("^struct S { ^a: u8 }", "^struct S { ^a: u8, b: u8 }", "S::+.."),
    ("^struct S { a: u8 }", "^struct S { ^b: u8 }", ""),
    ("^enum E { A(u8), B }", "^enum E { A(u8, u8), C }", "E::A E::B E::+C"),
    ("#[non_exhaustive] ^enum E { A }", "#[non_exhaustive] ^enum E { A, B }", ""),
    ("#[derive(Clone)] ^struct S(u8);", "^struct S(std::cell::Cell<u8>);", "S::<Clone> S::<Sync>"),
    ("^trait T { fn a() {} }", "^trait T { fn a(); fn b(); fn c() {} }", "T::+a T::+b"),
    (
        "mod m { ^struct S { ^a: u8 } } ^fn f(_: m::S) {}",
        "mod n { ^struct R { ^b: u8 } } ^fn f(_: n::R) {}",
        "m::S::a",
    ),
    (
        "^struct S { ^a: u8, b: u8 } impl S { ^fn get(&self) {} ^fn new() {} }",
        "^struct R { ^a: u8 } impl R { ^fn get(&self) {} ^fn new() {} } ^struct S(R);"
        "impl std::ops::Deref for S { type Target = R; fn deref(&self) -> &R { &self.0 } }",
        "S::new()",
    ),
]

# What the contributor's recipes add: a type, a setting or node command, and a node's setting.
RECIPES = [
    (
        "#[non_exhaustive] ^enum Value { A }",
        "pub(crate) mod m { ^struct S; } #[non_exhaustive] ^enum Value { A, S(m::S) }"
        "impl From<m::S> for Value { fn from(it: m::S) -> Self { Self::S(it) } }",
        "",
    ),
    ("pub(crate) enum Key { A }", "pub(crate) enum Key { A, B }", ""),
    ("^struct T { pub(crate) a: u8 }", "^struct T { pub(crate) a: u8, pub(crate) b: u8 }", ""),
]


def crate(column: int, cases: list[tuple[str, str, str]] = CASES) -> Crate:
    modules = [f"#[doc(hidden)] ^mod m{at} {{ {case[column]} }}" for at, case in enumerate(cases)]
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "lib.rs")
        source.write_text("\n".join(modules).replace("^", "pub "))
        return Crate(document(source, "it", ["--cap-lints=allow"]))


class CheckTest(unittest.TestCase):
    def test_only_breaking_changes_are_reported(self) -> None:
        try:
            found = {item for item, _ in Comparison(crate(0), crate(1), {}).breaks()}
        except UnknownFormat as error:
            self.skipTest(str(error))
        expected = {f"it::m{at}::{it}" for at, case in enumerate(CASES) for it in case[2].split()}
        self.assertEqual(found, expected)

    def test_new_public_items_are_found(self) -> None:
        try:
            comparison = Comparison(crate(0), crate(1), {})
        except UnknownFormat as error:
            self.skipTest(str(error))
        list(comparison.breaks())
        added = {it.split("::", 2)[2] for it in comparison.added}
        self.assertLessEqual({"g()", "B", "S::b", "T::c()"}, added)
        self.assertFalse({"f()", "E::B"} & added)

    def test_the_recipes_of_the_manual_pass(self) -> None:
        try:
            comparison = Comparison(crate(0, RECIPES), crate(1, RECIPES), {})
        except UnknownFormat as error:
            self.skipTest(str(error))
        self.assertEqual(list(comparison.breaks()), [])
        self.assertEqual(comparison.added, set())

    def test_unlisted_breaks_and_stale_entries_fail(self) -> None:
        old, new = "f69f498", "5d02f99"
        known = known_breaks([f"[{old}] m::E: + f()", f"[{new}] m::E: +B"])
        breaks = [(old, "m::E::+A"), (new, "m::E::+B"), (new, "m::E::+C")]
        self.assertEqual(
            problems(dict.fromkeys(breaks, "added"), known),
            [f"[{new}] m::E::+C\n    added", f"[{old}] m::E::f()\n    stale entry in breaks.txt"],
        )

    def test_a_break_of_a_later_release_cannot_be_listed(self) -> None:
        found = problems({("c0ed2ff", "m::f()"): "removed"}, known_breaks(["[c0ed2ff] m: f()"]))
        self.assertEqual(found, ["[c0ed2ff] m::f()\n    removed"])
