//! Requests that have crashed nodes. Because applications retry, these requests are rejected until
//! an operator clears them. The list is replicated state.

use std::fmt::Write;

use xxhash_rust::xxh3::Xxh3;

use crate::base::limits::QUARANTINED_MAX;
use crate::engine::base::error::CommandError;
use crate::engine::command::batch::{Command, Commands};
use crate::engine::command::{Handler, resolve, spec};

/// An id holds a hash of the request in this many low bits and the command id above them, so other
/// commands can be admitted without hashing.
const HASH_BITS: u32 = 48;

/// Limits on a summary: bytes shown per argument, and commands shown per transaction.
const SHOWN_BYTES_MAX: usize = 64;
const SHOWN_COMMANDS_MAX: usize = 8;

const PAUSED: &str = "NOREPLICAS Writes are paused after a crash until a second voter has joined. \
                      Restart the other nodes, or run RAFT.QUARANTINE RESUME.";

/// A single command or a whole transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    pub id: u64,
    /// Printable ASCII. Values are omitted, because INFO and the log are less protected than the
    /// data.
    pub summary: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Quarantine {
    /// Oldest first, at most [`QUARANTINED_MAX`].
    pub requests: Vec<Request>,
    /// Set while a crash survivor is the only voter. A second fatal request would destroy all data,
    /// and an application that sent one is likely to send more.
    pub pauses_writes: bool,
}

impl Request {
    /// `rest` holds the commands after `command`, starting with its transaction if it has one.
    pub fn of(command: &Command<'_>, rest: &Commands<'_>) -> Self {
        let mut summary = summary_of(command);
        for (position, queued) in queued(command, rest).take(SHOWN_COMMANDS_MAX).enumerate() {
            summary += if position == 0 { " of " } else { "; " };
            summary += &summary_of(&queued);
        }
        Self { id: id_of(command, rest), summary }
    }
}

impl Quarantine {
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.pauses_writes | !self.requests.is_empty()
    }

    pub fn add(&mut self, request: Request) {
        self.requests.retain(|known| known.id != request.id);
        if self.requests.len() >= QUARANTINED_MAX {
            self.requests.remove(0);
        }
        self.requests.push(request);
        self.pauses_writes = true;
    }

    /// The error to return if the request must not run. See [`Request::of`] for `rest`.
    pub(in crate::engine) fn refusal(
        &self,
        command: &Command<'_>,
        rest: &Commands<'_>,
    ) -> Option<CommandError> {
        if self.requests.iter().any(|known| known.id >> HASH_BITS == u64::from(command.id.0)) {
            let id = id_of(command, rest);
            if self.requests.iter().any(|known| known.id == id) {
                let text = format!(
                    "QUARANTINED This request has crashed nodes of the cluster. To allow it \
                     again, run RAFT.QUARANTINE CLEAR {id:016x}"
                );
                return Some(CommandError::Text(text.into()));
            }
        }
        let is_paused = self.pauses_writes
            && match command.group {
                None => is_write_of_client(command),
                // A group with arguments is an import unit, and those are never paused.
                Some(_) if !command.arguments.is_empty() => false,
                Some(_) => queued(command, rest).any(|queued| is_write_of_client(&queued)),
            };
        is_paused.then(|| CommandError::text(PAUSED))
    }
}

/// Excludes the internal commands that maintain sessions and the cluster, which must keep running.
fn is_write_of_client(command: &Command<'_>) -> bool {
    let outer = spec(command.id);
    let is_of_engine = resolve(outer, &command.arguments)
        .is_ok_and(|(resolved, _)| matches!(resolved.handler, Handler::Engine(_)));
    let is_maintenance = outer.name.starts_with("raft.") && !outer.writes_by_pattern;
    is_of_engine && outer.writes(command.arguments.first()) && !is_maintenance
}

fn queued<'a>(command: &Command<'_>, rest: &Commands<'a>) -> std::iter::Take<Commands<'a>> {
    rest.clone().take(command.group.unwrap_or(0) as usize)
}

/// Hashes only what a retry shares with the original request, so neither session nor user.
fn id_of(command: &Command<'_>, rest: &Commands<'_>) -> u64 {
    let mut hash = Xxh3::new();
    let mut add = |command: &Command<'_>| {
        hash.update(&command.id.0.to_le_bytes());
        hash.update(&[command.database]);
        hash.update(&(command.arguments.len() as u64).to_le_bytes());
        for argument in &command.arguments {
            hash.update(&(argument.len() as u64).to_le_bytes());
            hash.update(argument);
        }
    };
    add(command);
    queued(command, rest).for_each(|queued| add(&queued));
    u64::from(command.id.0) << HASH_BITS | hash.digest() >> (u64::BITS - HASH_BITS)
}

/// The command name, the subcommand if any, and the first argument (usually the key or script).
fn summary_of(command: &Command<'_>) -> String {
    let spec = spec(command.id);
    let shown = 1 + usize::from(!spec.subcommands.is_empty());
    let mut summary = spec.name.to_ascii_uppercase();
    for argument in command.arguments.iter().take(shown) {
        let start = &argument[..argument.len().min(SHOWN_BYTES_MAX)];
        // Writing to a string cannot fail.
        let _ = write!(summary, " {}", start.escape_ascii());
    }
    let is_cut = command.arguments.len() > shown
        || command.arguments.iter().any(|argument| argument.len() > SHOWN_BYTES_MAX);
    if is_cut { summary + " ..." } else { summary }
}

#[cfg(test)]
mod tests;
