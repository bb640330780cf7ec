//! Catches a panic in a command, which would otherwise crash every node that applies the entry.
//!
//! The client gets an error. A script or transaction with a checkpoint is rolled back. Otherwise
//! the key that the command had opened for writing is removed: its value may be inconsistent, and
//! could cause a later panic outside of any command.
//!
//! A panic may hit only some nodes. So the replicated state counts panics in writes, every
//! consistency check covers that count, and a node whose count differs replaces itself.

use std::any::Any;

use super::Incident;
use crate::engine::base::error::CommandError;
use crate::engine::command::batch::Command;
use crate::engine::command::spec;
use crate::engine::handlers::Context;
use crate::engine::handlers::context::rollback::Failure;

/// How many panics are kept until the node logs them. Further ones are only counted.
const UNLOGGED_MAX: usize = 16;

/// Keys and messages are truncated to this length in the log.
const SHOWN_BYTES_MAX: usize = 200;

/// The panics that this node has caught.
#[derive(Debug, Default)]
pub(crate) struct Panics {
    /// In any command, since this node started.
    pub(crate) on_this_node: u64,
    unlogged: Vec<String>,
}

impl Panics {
    #[inline]
    pub(crate) fn has_unlogged(&self) -> bool {
        !self.unlogged.is_empty()
    }

    /// One line for each panic since the last call.
    pub(crate) fn take_unlogged(&mut self) -> Vec<String> {
        std::mem::take(&mut self.unlogged)
    }
}

impl Context<'_> {
    /// Cleans up after a panic in `command`, which began with `depth` open checkpoints. Returns the
    /// error for its client.
    #[cold]
    pub(in crate::engine) fn recover_from_panic(
        &mut self,
        command: &Command<'_>,
        depth: usize,
        panic: Box<dyn Any + Send>,
    ) -> CommandError {
        let spec = spec(command.id);
        let args: Vec<&[u8]> =
            [spec.name.as_bytes()].into_iter().chain(command.arguments.iter().copied()).collect();
        self.keyspace.relist_open_key();
        let outcome = match self.entry.checkpoints.depth() {
            0 => match self.keyspace.remove_open_key() {
                Some(key) => format!("removed key '{}'", shown(&key)),
                None => "no key was being changed".to_owned(),
            },
            _ => "its changes are rolled back".to_owned(),
        };
        while self.entry.checkpoints.depth() > depth {
            self.roll_back();
        }
        self.entry.granted_bytes = 0;
        if spec.changes(&args) && !self.keyspace.are_reads_local() {
            self.entry.checkpoints.fail(Failure::Panic);
            self.count_panic_in_write();
        }
        if spec.runs_script() {
            self.local.runtime.end_script();
        }
        self.entry.incident = Some(Incident::Panic);
        self.local.panics.on_this_node += 1;
        if self.local.panics.unlogged.len() < UNLOGGED_MAX {
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message = message.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            self.local.panics.unlogged.push(format!(
                "caught a panic in {} '{}' at index {}: {}; {outcome}",
                spec.name.to_uppercase(),
                // Other arguments may be secrets.
                shown(args.get(1).copied().unwrap_or_default()),
                self.keyspace.entry_index(),
                shown(message.as_bytes()),
            ));
        }
        CommandError::Panic
    }

    pub(in crate::engine) fn count_panic_in_write(&mut self) {
        *self.replicated.write_panics += 1;
    }
}

fn shown(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(SHOWN_BYTES_MAX)].escape_ascii().to_string()
}

#[cfg(test)]
mod tests;
