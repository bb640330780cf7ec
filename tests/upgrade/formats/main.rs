//! Golden tests for the formats that different releases must agree on: for the same input, this
//! build must produce the same bytes as the released one.
//!
//! `frames.txt` has a sample of every peer message. `entries.txt`, `calls.txt`, `limits.txt` and
//! `raised.txt` have log entries with their outcomes. The release of level [`RECORDED`] generated
//! them by running this code, except for the sections of later levels. They never change.
//!
//! A cluster is upgraded node by node, so nodes of two releases talk to each other and apply the
//! same log. After a change that fails this test, they would diverge silently or refuse each other.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod entries;
mod frames;
mod log;
mod shards;

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use mayfly::engine::Engine;
use mayfly::level::Level;
use support::lines;

/// The level of all samples that name no other.
const RECORDED: u32 = 8;

/// Advice for the failure message.
const WHAT_TO_DO: &str = "Nodes of the last release read or do this otherwise, and a cluster is \
    upgraded node by node. If the change was not meant, take it back. If it was, keep the former \
    form, and give the new one a level of its own: it is used once all members can do it. What \
    was released stays in the file as it is; the new form gets a section for its level.";

fn level(number: u32) -> Level {
    Level::from_hello(number)
}

fn engine_at(number: u32, hash_seed: u64) -> Engine {
    let mut engine = Engine::new(hash_seed);
    engine.set_level(level(number));
    engine
}

/// A file of this folder.
fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/upgrade/formats").join(file)
}

fn read(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Compares the first word of each line with the result of `run`, which gets the heading of the
/// section, that word and the rest of the line.
fn compare(file: &str, mut run: impl FnMut(&str, &str, &str) -> String) {
    let (released, mut made, mut heading, mut changed) = (read(file), String::new(), "", vec![]);
    for line in released.lines() {
        if line.is_empty() || line.starts_with(['#', '=']) {
            heading = line.strip_prefix("== ").unwrap_or(heading);
            writeln!(made, "{line}").unwrap();
            continue;
        }
        let (expected, step) = line.split_once(' ').unwrap();
        let outcome = run(heading, expected, step);
        writeln!(made, "{outcome} {step}").unwrap();
        if outcome != expected {
            changed.push(step);
        }
    }
    if !changed.is_empty() {
        let (count, first) = (changed.len(), changed[..changed.len().min(5)].join("\n"));
        differ(&format!("{count} lines of {file} have another outcome:\n{first}"), file, &made);
    }
}

/// Writes the actual output to the build folder, and fails the test.
fn differ(what: &str, file: &str, made: &str) -> ! {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(file);
    fs::write(&path, made).unwrap();
    panic!("{what}\n\n{WHAT_TO_DO}\n\nWhat this program makes is in {}.", path.display());
}
