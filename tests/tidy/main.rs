//! Project rules that the compiler, rustfmt and clippy do not check. Runs in `cargo test`.
//!
//! [`rules`] has the rules for one file, [`layers`] those for all modules together. [`source`]
//! splits a Rust file into code and comments. [`samples`] shows that each rule can fail.
//! [`mutants`] checks the patches of the mutants, since changes of the sources can break them.
//! [`links`] and [`specification`] check documents, and [`builds`] the manifests. [`permits`] tests
//! how suites share the machine, and [`refusals`] and [`summary`] the start and end of `tests/run`.
//!
//! A violation is printed as `file:line: rule`.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod builds;
mod layers;
mod links;
mod mutants;
mod permits;
mod refusals;
mod rules;
mod samples;
mod source;
mod specification;
mod summary;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use rules::{File, Violation};

/// The files and folders at the top of the repository, apart from those whose name starts with a
/// dot.
const TOP_LEVEL: [&str; 9] = [
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "bench",
    "loadgen",
    "src",
    "tests",
    "tuning",
];

fn root() -> PathBuf {
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo test sets it");
    Path::new(&manifest).ancestors().nth(2).unwrap().to_owned()
}

/// Paths of all files of the repository, relative to its root. Without git, all files of the
/// folders that may have sources.
fn tracked(root: &Path) -> Vec<String> {
    let listed = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(root)
        .output();
    match listed {
        Ok(output) if output.status.success() => {
            let text = String::from_utf8(output.stdout).unwrap();
            // git still lists a deleted file until the deletion is committed.
            text.lines().filter(|path| root.join(path).exists()).map(str::to_owned).collect()
        }
        _ => {
            let mut found = Vec::new();
            for top in TOP_LEVEL {
                walk(root, Path::new(top), &mut found);
            }
            found
        }
    }
}

fn walk(root: &Path, path: &Path, found: &mut Vec<String>) {
    let full = root.join(path);
    if full.is_file() {
        found.push(path.to_str().unwrap().to_owned());
    } else if full.is_dir() {
        for entry in std::fs::read_dir(&full).unwrap() {
            walk(root, &path.join(entry.unwrap().file_name()), found);
        }
    }
}

fn report(violations: &[Violation]) {
    let text: Vec<String> = violations.iter().map(ToString::to_string).collect();
    assert!(violations.is_empty(), "house rules broken:\n{}\n", text.join("\n"));
}

#[test]
fn every_source_file_keeps_the_house_rules() {
    let root = root();
    let mut violations = Vec::new();
    let mut checked = 0;
    for path in tracked(&root) {
        let Ok(text) = std::fs::read_to_string(root.join(&path)) else { continue };
        rules::check(&File::new(&path, &text), &mut violations);
        checked += 1;
    }
    assert!(checked > 10, "only {checked} files found: the rules were not applied");
    report(&violations);
}

#[test]
fn a_module_with_a_folder_uses_mod_rs() {
    let paths = tracked(&root());
    let folders = paths.iter().flat_map(|path| Path::new(path).ancestors().skip(1));
    let siblings: BTreeSet<_> = folders.map(|folder| format!("{}.rs", folder.display())).collect();
    let found: Vec<_> = paths.iter().filter(|path| siblings.contains(*path)).collect();
    assert!(found.is_empty(), "move these into their folders, as mod.rs: {found:?}");
}

/// A stale exception would silently apply to whatever is later created at that path.
#[test]
fn the_rules_name_places_that_exist() {
    let paths = tracked(&root());
    for place in [&rules::PURE[..], &rules::UNSAFE_ALLOWED, &rules::SLEEPS].concat() {
        assert!(paths.iter().any(|path| path.starts_with(place)), "nothing is at {place}");
    }
}

#[test]
fn the_top_level_holds_what_it_should_and_nothing_else() {
    let mut outsiders: Vec<String> = tracked(&root())
        .iter()
        .map(|path| path.split('/').next().unwrap().to_owned())
        .filter(|name| !name.starts_with('.'))
        .filter(|name| !TOP_LEVEL.contains(&name.as_str()))
        .collect();
    outsiders.dedup();
    assert!(outsiders.is_empty(), "not part of the top level: {outsiders:?}");
}

#[test]
fn the_consensus_core_forbids_unsafe_code() {
    let path = root().join("src/raft/mod.rs");
    let text = std::fs::read_to_string(path).unwrap();
    assert!(
        text.lines().any(|line| line == "#![forbid(unsafe_code)]"),
        "src/raft/mod.rs lacks #![forbid(unsafe_code)]"
    );
}

/// The table of failure classes may name only tests that exist.
#[test]
fn every_test_that_the_table_of_failure_classes_names_exists() {
    let root = root();
    let table = std::fs::read_to_string(root.join("tests/consensus/jepsen.md")).unwrap();
    let quoted = table.split('`').skip(1).step_by(2);
    let is_name = |text: &&str| {
        text.contains('_')
            && text.chars().all(|c| c.is_ascii_lowercase() || "_0123456789".contains(c))
    };
    let named: Vec<&str> = quoted.filter(is_name).collect();
    assert!(named.len() > 50, "only {} tests are named: the table was not read", named.len());
    let rows = table.lines().filter(|line| line.starts_with("| #")).count();
    assert!(rows >= 21, "only {rows} classes");
    for row in table.lines().filter(|line| line.starts_with("| #")) {
        assert!(row.split('`').skip(1).step_by(2).any(|text| is_name(&text)), "no test: {row}");
    }
    let sources: Vec<String> = tracked(&root)
        .iter()
        .filter(|path| path.ends_with(".rs"))
        .filter_map(|path| std::fs::read_to_string(root.join(path)).ok())
        .collect();
    for name in named {
        let function = format!("fn {name}(");
        let exists = sources.iter().any(|source| source.contains(&function));
        assert!(exists, "there is no test {name}");
    }
}

/// Native code can break with a new C library, and its build script may need git or make. Before
/// adding to this list, build on a current distribution that has only Rust and a C compiler.
/// aws-lc-sys depends on the `cmake` crate, but runs CMake only for FIPS builds. ring is not
/// built: the lock file has it because of a feature of rustls-webpki that is off.
#[test]
fn only_known_packages_build_native_code() {
    let tools = ["cc", "cmake", "bindgen", "pkg-config"].map(|name| format!("\n \"{name}\","));
    let packages = include_str!("../../Cargo.lock").split("[[package]]");
    let native = packages.filter(|package| tools.iter().any(|tool| package.contains(tool)));
    let names: Vec<_> = native.filter_map(|package| package.split('"').nth(1)).collect();
    assert_eq!(
        names,
        [
            "aws-lc-sys",
            "cmake",
            "libdeflate-sys",
            "libmimalloc-sys",
            "lua-src",
            "mayfly",
            "mlua-sys",
            "ring",
            "zstd-sys"
        ]
    );
    let packages = include_str!("../../Cargo.lock").split("[[package]]");
    let users = packages.filter(|package| package.contains("\n \"ring\","));
    assert_eq!(Vec::from_iter(users.filter_map(|it| it.split('"').nth(1))), ["rustls-webpki"]);
}
