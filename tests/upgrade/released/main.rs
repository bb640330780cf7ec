//! Checks compatibility with the first release: its tests pass against the current binary, which
//! still accepts its settings and options.
//!
//! Run with `cargo test --test released`. The binary under test is `MAYFLY_BIN`, with the load
//! generator next to it, or else the one that cargo built.
//!
//! Most released tests are still in the current suite verbatim, and run there. The others run here,
//! so that editing a test cannot hide a breaking change. Tests of internals (of the engine and the
//! load generator) are excluded.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod changed;
mod choice;
mod options;
#[allow(dead_code, reason = "the test of upgrades uses the rest of it")]
#[path = "../releases.rs"]
mod released;
mod suite;

use std::collections::HashSet;
use std::path::Path;

use suite::Suite;
use support::mutants::patch::read_sources;
use support::permit;
use support::process::binary;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The items of all current end-to-end test files.
fn today() -> HashSet<String> {
    let places = ["tests/cluster", "tests/support", "loadgen/tests/failover.rs"];
    read_sources(root(), &places).unwrap().values().flat_map(|text| choice::items(text)).collect()
}

#[test]
fn released_tests_pass_or_have_changed_with_a_reason() {
    let Some(commit) = released::first() else { return };
    let _permit = permit::heavy();
    let (suite, today) = (Suite::of(commit), today());
    let run = |target, mut tests: Vec<String>| {
        let mut outcomes = changed::take_endless(&mut tests);
        if !tests.is_empty() {
            outcomes.extend(suite.run(target, &tests, &binary()));
        }
        outcomes
    };
    let mut of_clusters = Vec::new();
    for module in suite.modules() {
        let text = suite.read(&format!("tests/cluster/{module}.rs"));
        let lacking = choice::lacking(&text, &today).into_iter();
        of_clusters.extend(lacking.map(|test| format!("{module}::{test}")));
    }
    let mut outcomes = run("cluster", of_clusters);
    for (target, path) in [("cli", "tests/cli.rs"), ("failover", "loadgen/tests/failover.rs")] {
        outcomes.extend(run(target, choice::lacking(&suite.read(path), &today)));
    }
    changed::check(&outcomes);
}
