//! Tests for machines that users have and CI does not. `tests/run long` emulates them.
//!
//! `guest` runs this program under another kernel, and `build-arm64` builds the server for another
//! processor. Emulation shows behaviour, but not speed.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod arm64;
mod cgroup_v2;
mod eight_cpus;
