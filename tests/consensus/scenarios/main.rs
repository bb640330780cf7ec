//! The standard scenarios that a Raft implementation must handle, named as in etcd and raft-rs.
//! `names.tsv` maps those names to our tests.
//!
//! Each scenario drives a few members on an in-memory [`network`]. A message is lost, delayed or
//! reordered only if the scenario arranges it. The scenarios use only the core's public API, so
//! internal changes do not affect them.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod commit;
mod disruption;
mod election;
#[path = "../fixtures.rs"]
mod fixtures;
mod flow;
mod identity;
mod members;
mod membership;
mod messages;
mod names;
mod network;
mod quorums;
mod reads;
mod replication;
mod snapshots;
mod succession;
mod transfer;
mod value;
