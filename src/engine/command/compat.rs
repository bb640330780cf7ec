//! Functions of the first release, each of which returns one fact of a row.

use super::table::named;
use super::{CommandSpec, KeySpec, Superseded};

/// The successor of the command of this full name.
pub fn superseded(name: &str) -> Option<Superseded> {
    named(name)?.superseded
}

/// Whether the command of this name is for Redis itself and its tests.
pub fn is_of_system(name: &str) -> bool {
    named(name).is_some_and(|spec| spec.is_of_system)
}

/// The specifications of a command, or of a subcommand of the container.
pub fn key_specs(spec: &CommandSpec, _container: Option<&CommandSpec>) -> Vec<KeySpec> {
    spec.key_specs()
}
