//! The deterministic state machine: runs commands against the keyspace and writes their replies.
//!
//! It does no I/O and knows nothing of Raft. Time and randomness come from the log entry.
//! [`Replicated`] is the state on which all nodes agree, and [`Engine`] adds the node-local state.
//!
//! The folders are layers, lowest first: `base`, `types`, `keyspace`, `command`, `state`, `export`,
//! `handlers` with `script` and the commands of each type, and `run`.

pub mod base;
pub mod command;
pub mod export;
pub(crate) mod handlers;
pub mod keyspace;
pub(crate) mod run;
pub mod script;
pub mod state;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod types;

pub(crate) use run::Quota;
pub(crate) use run::SharedReplies;
pub use run::{Engine, Ran};
pub(crate) use state::replicated::Replicated;
pub(crate) use state::stats::{CommandStats, count_error};
