//! The rules. Each checks one file and adds its violations.

use std::fmt;

use crate::source::Source;

const FILE_LINES_MAX: usize = 800;
const COLUMNS_MAX: usize = 100;

/// Folders and files without I/O, clocks, ambient randomness and runtimes.
pub const PURE: [&str; 18] = [
    "src/base/address.rs",
    "src/backup/cold_start/",
    "src/raft/",
    "src/cli/shard/plan/",
    "src/shard/",
    "src/engine/",
    "src/snapshot/",
    "src/node/roles/apply/state_machine.rs",
    "src/node/memory/rule/",
    "src/net/resp/",
    "src/net/frame/",
    "src/numbers.rs",
    "src/base/random.rs",
    "src/base/resp.rs",
    "src/base/attachment.rs",
    "src/base/shared_bytes.rs",
    "src/level/",
    "src/base/limits.rs",
];

/// Modules of `std` that pure modules must not use, in any form of import.
const IMPURE_STD: [&str; 10] =
    ["env", "fs", "future", "io", "net", "os", "process", "sync::mpsc", "task", "thread"];

/// Names that pure modules must not use, wherever they come from.
const IMPURE: [&str; 26] = [
    "glommio",
    "flume",
    "libc",
    "socket2",
    "io_uring",
    "rustix",
    "signal_hook",
    "mimalloc",
    "async",
    "await",
    "Future",
    // Time. A `Duration` is a number.
    "Instant",
    "SystemTime",
    "UNIX_EPOCH",
    "sleep",
    // Randomness, including maps whose order differs between processes.
    "rand",
    "fastrand",
    "getrandom",
    "RandomState",
    "DefaultHasher",
    "HashMap",
    "HashSet",
    // State outside the value.
    "static mut",
    "thread_local!",
    "Mutex",
    "RwLock",
];

/// Exceptions for the tests of pure modules, since no result depends on the order of these.
const PURE_ENOUGH_FOR_TESTS: [&str; 4] = ["RandomState", "DefaultHasher", "HashMap", "HashSet"];

/// Locks that only one engine takes, so they are never contended. Each stands in for a `RefCell`,
/// whose content could not move between threads.
const PURE_LOCKS: [(&str, &str); 2] = [
    ("src/engine/types/containers/chunk.rs", "Mutex"),
    ("src/engine/keyspace/operations/flushed.rs", "Mutex"),
];

/// The places that may have `unsafe` code.
pub const UNSAFE_ALLOWED: [&str; 5] = [
    "src/net/ring/",
    "src/sys/",
    "src/build/lua.rs",
    // These call functions of `sys` that have preconditions about threads.
    "src/config/secrets.rs",
    "src/node/roles/apply/dry_run.rs",
];

/// It expands the list of data types, and must not need a change for a new one.
const GLOB_ALLOWED: &str = "src/engine/types/value.rs";

/// The places in `src` that may start a thread other than with `sys::spawn`.
const STARTS_THREADS: [&str; 2] = ["src/sys", "src/node/roles/cores/mod.rs"];

/// The only test file that may wait for a fixed time.
pub const SLEEPS: [&str; 1] = ["tests/support/wait.rs"];

/// The file with the one test that runs only on request.
const RUNS_ON_REQUEST: (&str, &str) = ("tests/cluster/scenarios/mod.rs", "#[ignore");

pub struct File<'a> {
    path: &'a str,
    text: &'a str,
    /// `None` unless it is a Rust file.
    source: Option<Source>,
}

#[derive(Debug, PartialEq)]
pub struct Violation {
    pub path: String,
    pub line: usize,
    pub rule: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.rule)
    }
}

impl<'a> File<'a> {
    pub fn new(path: &'a str, text: &'a str) -> Self {
        let source = path.ends_with(".rs").then(|| Source::new(text));
        Self { path, text, source }
    }

    fn is_under(&self, places: &[&str]) -> bool {
        places.iter().any(|place| self.path.starts_with(place))
    }

    /// Whether line `number` (from 0) is test code: in a file of tests, or under `#[cfg(test)]`.
    fn is_test(&self, number: usize) -> bool {
        let file_of_tests = self.path.starts_with("tests/")
            || self.path.ends_with("/tests.rs")
            || self.path.contains("/tests/");
        file_of_tests || self.source.as_ref().is_some_and(|source| source.is_test[number])
    }
}

/// Adds every violation of every rule in `file`.
pub fn check(file: &File<'_>, violations: &mut Vec<Violation>) {
    let mut add = |line: usize, rule: String| {
        violations.push(Violation { path: file.path.to_owned(), line: line + 1, rule });
    };
    check_text(file, &mut add);
    let Some(source) = &file.source else { return };
    check_shape(file, source, &mut add);
    check_comments(source, &mut add);
    check_words(file, source, &mut add);
    check_purity(file, source, &mut add);
}

/// The rules that also apply to scripts and documents.
fn check_text(file: &File<'_>, add: &mut impl FnMut(usize, String)) {
    let ends = [".rs", ".py", ".mjs", ".php", ".rb", "/run"];
    let is_source = ends.iter().any(|end| file.path.ends_with(end));
    let mut in_table = false;
    for (number, line) in file.text.lines().enumerate() {
        // A manually formatted table has one row per line, of any length.
        in_table = match line {
            "#[rustfmt::skip]" => true,
            _ => in_table && !line.starts_with([']', '}']),
        };
        let columns = line.chars().count();
        // A long URL cannot be split.
        if is_source && columns > COLUMNS_MAX && !in_table && !line.contains("://") {
            add(number, format!("{columns} columns, at most {COLUMNS_MAX}"));
        }
        if line.ends_with([' ', '\t', '\r']) && is_source {
            add(number, "white space at the end of the line".into());
        }
        if line.contains(concat!("/wo", "rk/")) {
            add(number, "a path of somebody's machine".into());
        }
    }
}

fn check_shape(file: &File<'_>, source: &Source, add: &mut impl FnMut(usize, String)) {
    let lines = source.code.len();
    if lines > FILE_LINES_MAX {
        add(FILE_LINES_MAX, format!("{lines} lines in a file, at most {FILE_LINES_MAX}"));
    }
    // The parent module explains a file of unit tests.
    let is_explained = ["/tests.rs", "/tests/mod.rs"].iter().any(|end| file.path.ends_with(end));
    if !file.text.starts_with("//!") && !is_explained {
        add(0, "a file opens with //!: what it owns, what it must not know".into());
    }
}

fn check_comments(source: &Source, add: &mut impl FnMut(usize, String)) {
    for (number, comment) in source.comments.iter().enumerate() {
        for word in comment.split(|c| !is_word(c)) {
            if ["TODO", "FIXME", "XXX", "HACK"].contains(&word) {
                add(number, format!("{word}: do it, or leave it out"));
            }
        }
        let inside = comment.trim().trim_start_matches(['/', '!', ' ']);
        if inside.len() >= 4 && inside.chars().all(|c| "-=*#~_".contains(c)) {
            add(number, "a banner".into());
        }
        if ["let ", "fn ", "use ", "if ", "self.", "return "]
            .iter()
            .any(|start| inside.starts_with(start))
            && inside.ends_with([';', '{'])
            && source.code[number].trim().is_empty()
        {
            add(number, "code that is commented out".into());
        }
    }
}

fn check_words(file: &File<'_>, source: &Source, add: &mut impl FnMut(usize, String)) {
    for (number, line) in source.code.iter().enumerate() {
        let is_test = file.is_test(number);
        if has_word(line, "unsafe") && !file.is_under(&UNSAFE_ALLOWED) {
            add(number, "unsafe outside of the ring and sys".into());
        }
        if has_word(line, "anyhow") {
            add(number, "anyhow: errors are one enum per module".into());
        }
        if ["Box<dyn Error", "Box<dyn std::error::Error", "Box<dyn error::Error"]
            .iter()
            .any(|boxed| line.contains(boxed))
        {
            add(number, "a boxed error: errors are one enum per module".into());
        }
        for attribute in ["#[ignore", "#[should_panic"] {
            if line.contains(attribute) && (file.path, attribute) != RUNS_ON_REQUEST {
                add(number, format!("{attribute}]: a test runs, and fails by an assertion"));
            }
        }
        if is_test && !file.is_under(&SLEEPS) && has_word(line, "thread::sleep") {
            add(number, "a test waits for a condition, not for the clock".into());
        }
        if ["thread::spawn", "thread::Builder", "thread::scope"].iter().any(|it| has_word(line, it))
            && !is_test
            && file.is_under(&["src/"])
            && !file.is_under(&STARTS_THREADS)
            && !file.is_under(&PURE)
        {
            add(number, "use sys::spawn: a thread inherits the CPU of a pinned core".into());
        }
        let import = line.trim();
        let is_glob = import.starts_with("use ") && import.ends_with("::*;");
        if is_glob && !is_test && file.path != GLOB_ALLOWED {
            add(number, "a glob import".into());
        }
    }
}

fn check_purity(file: &File<'_>, source: &Source, add: &mut impl FnMut(usize, String)) {
    let is_pure = file.is_under(&PURE);
    if is_pure {
        for (number, path) in paths_of("std", source) {
            let is_in = |module: &&&str| {
                path.strip_prefix(**module).is_some_and(|rest| !rest.starts_with(is_word))
            };
            if let Some(module) = IMPURE_STD.iter().find(is_in) {
                add(number, format!("std::{module} in a pure module"));
            }
            if path.starts_with(" as ") {
                add(number, "std under another name in a pure module".into());
            }
        }
    }
    for (number, line) in source.code.iter().enumerate() {
        if is_pure {
            let is_test = file.is_test(number);
            let is_allowed = |name: &str| {
                is_test && PURE_ENOUGH_FOR_TESTS.contains(&name)
                    || PURE_LOCKS.contains(&(file.path, name))
            };
            for name in IMPURE.iter().filter(|name| !is_allowed(name)) {
                if has_word(line, name) {
                    add(number, format!("{name} in a pure module"));
                }
            }
        } else if file.path.starts_with("src/")
            && !file.is_under(&["src/net/", "src/node/"])
            && has_word(line, "glommio")
        {
            add(number, "glommio outside of net and node".into());
        }
    }
}

/// The paths used from the crate `name`, without that prefix, each with its line. Grouped imports
/// are expanded.
pub fn paths_of(name: &str, source: &Source) -> Vec<(usize, String)> {
    let text = source.code.join("\n");
    let mut paths = Vec::new();
    for (start, _) in text.match_indices(name) {
        let is_name = !text[..start].ends_with(is_word) && !text[..start].ends_with("super::");
        let rest = &text[start + name.len()..];
        if let Some(path) = rest.strip_prefix("::").filter(|_| is_name) {
            let number = text[..start].matches('\n').count();
            flatten(path, number, "", &mut paths);
        } else if is_name && rest.starts_with(" as ") {
            paths.push((text[..start].matches('\n').count(), " as ".to_owned()));
        }
    }
    paths
}

/// Adds the paths at the start of `text`, each after `before`. Returns the text after them.
fn flatten<'a>(
    text: &'a str,
    mut number: usize,
    before: &str,
    paths: &mut Vec<(usize, String)>,
) -> &'a str {
    let len = text.find(|c| !is_word(c) && c != ':').unwrap_or(text.len());
    let path = format!("{before}{}", &text[..len]);
    let mut rest = &text[len..];
    if !rest.starts_with('{') {
        paths.push((number, path));
        return rest;
    }
    loop {
        // After a brace or a comma.
        let inside = rest[1..].trim_start();
        number += rest[..rest.len() - inside.len()].matches('\n').count();
        rest = flatten(inside, number, &path, paths);
        let Some(next) = rest.find([',', '}']) else { return "" };
        number += rest[..next].matches('\n').count();
        rest = &rest[next..];
        if let Some(behind) = rest.strip_prefix('}') {
            return behind;
        }
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Whether `wanted`, which may be a path, occurs in `line` other than within a longer name.
fn has_word(line: &str, wanted: &str) -> bool {
    line.match_indices(wanted).any(|(position, _)| {
        let before = line[..position].chars().next_back();
        let after = line[position + wanted.len()..].chars().next();
        !before.is_some_and(is_word) && (wanted.ends_with('!') || !after.is_some_and(is_word))
    })
}
