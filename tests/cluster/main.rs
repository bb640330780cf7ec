//! End-to-end tests: clusters of real processes on loopback, observed as a client sees them.
//!
//! The server under test is `MAYFLY_BIN`, or else the binary that cargo built for this test.
//! `MAYFLY_IO=epoll` selects the I/O interface of all nodes.
//!
//! Tests run in parallel as far as [`permit`] allows. Most of them wait, so pass more threads than
//! there are cores: `cargo test --test cluster -- --test-threads 64`. Tests wait for conditions
//! with a deadline, never for a fixed time.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod clock;
mod commands;
mod connections;
mod data;
mod everyday;
mod faults;
mod history;
mod lifecycle;
mod memory;
mod overload;
mod pages;
mod raft_info;
mod random;
mod saturation;
mod scenarios;
mod shards;

use support::{client, cluster, namespaces, permit, process, skip, wait, writers};
