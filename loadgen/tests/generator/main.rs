//! Tests the generator and its output files against servers that the tests start.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod cache;
mod formats;
mod imitation;
mod operations;
mod program;
mod redis;
mod replay;
mod routing;
mod server;
mod stall;
mod tls;
