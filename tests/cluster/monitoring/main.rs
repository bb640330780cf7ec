//! Tests the HTTP port, `mayfly status` and the files in `tuning/monitoring` against real clusters,
//! a real Prometheus and a real browser. The server under test is `MAYFLY_BIN`, or by default the
//! one that cargo built. `mayfly-loadgen` must be in the same directory.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod browser;
mod capacity;
mod conditions;
mod fixtures;
mod http;
mod interaction;
mod metrics;
mod page;
mod port;
mod prefixes;
mod prometheus;
mod recovery;
mod rules;
mod shards;
mod status;
