//! Checks `src/shard/SPECIFICATION.md` on a model of several shards around the real state machine:
//! exhaustively within small bounds, and with seeded random runs beyond them.
//!
//! ```text
//! cargo test --test shard_model -- --nocapture
//! MAYFLY_SIM_SEEDS=100000 cargo test --profile quick --test shard_model
//! MAYFLY_SIM_SEED=7 cargo test --test shard_model shards_are_lost
//! ```
//!
//! An optimised build also exhausts larger scenarios. A failure prints each action, and the states
//! that it changed.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod actions;
mod discovery;
#[cfg(not(core_only))]
mod exhaustive;
mod liveness;
mod machine;
mod safety;
mod scenarios;
mod simulation;
mod split;
mod world;
