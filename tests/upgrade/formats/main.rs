//! Golden tests for the formats that different releases must agree on: for the same input, this
//! build must produce the same bytes as the released one.
//!
//! `frames.txt` has a sample of every peer message. `entries.txt` has log entries of one command
//! each, with the state digest after each. The first release of each level generated its part of
//! both files, and that part never changes.
//!
//! A cluster is upgraded node by node, so nodes of two releases talk to each other and apply the
//! same log. After a change that fails this test, they would diverge silently or refuse each other.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod entries;
mod frames;
mod shards;

use std::fs;
use std::path::Path;

use support::lines;

/// Advice for the failure message.
const WHAT_TO_DO: &str = "Nodes of the last release read or do this otherwise, and a cluster is \
    upgraded node by node. If the change was not meant, take it back. If it was, keep the former \
    form, and give the new one a level of its own: it is used once all members can do it. What \
    was released stays in the file as it is; the new form gets a section for its level.";

/// Reads a file of this folder.
fn read(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/upgrade/formats").join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Writes the actual output to the build folder, and fails the test.
fn differ(what: &str, file: &str, made: &str) -> ! {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(file);
    fs::write(&path, made).unwrap();
    panic!("{what}\n\n{WHAT_TO_DO}\n\nWhat this program makes is in {}.", path.display());
}
