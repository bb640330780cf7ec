//! The HTTP port, `mayfly status` and the files of `tuning/monitoring`, with real clusters, a real
//! Prometheus and a real browser. The server under test is `MAYFLY_BIN`, else the one that cargo
//! built; `mayfly-loadgen` must lie beside it.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod browser;
mod http;
mod metrics;
mod page;
mod port;
mod prometheus;
mod rules;
mod stage;
mod status;
