//! Released public items that have since been moved or replaced.

pub use crate::engine::handlers::{debug::Crash, delmatch, migrate, shard::view_digest};

use super::table::named;
use super::{CommandSpec, KeySpec, Superseded};

/// The replacement for the deprecated command with this full name.
pub fn superseded(name: &str) -> Option<Superseded> {
    named(name)?.superseded
}

/// Whether the named command is internal to Redis and its tests.
pub fn is_of_system(name: &str) -> bool {
    named(name).is_some_and(|spec| spec.is_of_system)
}

/// The key specifications of a command or subcommand.
pub fn key_specs(spec: &CommandSpec, _container: Option<&CommandSpec>) -> Vec<KeySpec> {
    spec.key_specs()
}
