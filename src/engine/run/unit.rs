//! Runs import units: numbered groups of commands from a Redis source, each applied exactly once.

use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::command::batch::Command;
use crate::engine::command::{spec, traits};
use crate::engine::handlers::Context;
use crate::engine::state::import::{Phase, UNIT, Unit};
use crate::engine::types::json::dialect::Dialect;

/// Writes that a source replicates only if they have changed something, and whose reply shows
/// that. Others can be redundant: a source sends DEL, HDEL and SREM for what has expired, and
/// Mayfly sends SADD, ZREM and PERSIST to state a result.
const EFFECTIVE_WRITES: [&str; 18] = [
    "hsetnx",
    "linsert",
    "lmove",
    "lpop",
    "lpushx",
    "lrem",
    "msetnx",
    "renamenx",
    "rpop",
    "rpoplpush",
    "rpushx",
    "setnx",
    "smove",
    "zpopmax",
    "zpopmin",
    "zremrangebylex",
    "zremrangebyrank",
    "zremrangebyscore",
];

/// Whether a replicated write has done less here than at its source.
fn lacks_effect(command: &Command<'_>, reply: &[u8]) -> bool {
    matches!(reply, b":0\r\n" | b":-1\r\n" | b"$-1\r\n" | b"*-1\r\n" | b"*0\r\n" | b"_\r\n")
        && EFFECTIVE_WRITES.contains(&spec(command.id).name)
}

/// Whether the command starts an import unit. A client's EXEC has no arguments.
#[inline]
pub(super) fn is_unit(command: &Command<'_>) -> bool {
    command.group.is_some() && command.arguments.first() == Some(&UNIT)
}

impl Context<'_> {
    /// Runs an import unit if it is the next in sequence. Its commands bypass the read-only and
    /// memory checks, and their replies are only inspected for divergence.
    #[cold]
    pub(super) fn run_unit<'b>(
        &mut self,
        command: &Command<'_>,
        commands: impl Iterator<Item = Command<'b>>,
    ) {
        self.count(command, traits(command.id));
        let unit =
            Unit::parse(&command.arguments).filter(|unit| self.replicated.import.admits(unit));
        let Some(unit) = unit else {
            commands.for_each(drop);
            return self.reply.unbounded(Reply::null);
        };
        let for_clients = self.keyspace.begin_unit();
        self.request.is_imported = true;
        self.request.json_dialect = Some(Dialect::ASSUMED);
        // Errors go into the replicated state, so every node needs the replies.
        let bound = self.reply.set_bound(ReplyBound::None);
        let start = self.reply.buffer.len();
        let checks_effects = unit.reached.phase == Phase::Following;
        let mut count = 0;
        for command in commands {
            count += 1;
            self.run_queued(&command);
            let error = match &self.reply.buffer[start..] {
                [b'-', text @ ..] => Some(String::from_utf8_lossy(text)),
                reply => (checks_effects && lacks_effect(&command, reply))
                    .then_some("ERR the write has no effect here, so the data differs".into()),
            };
            if let Some(error) = error {
                self.replicated.import.note_error(describe(&command, &error).as_bytes());
            }
            self.reply.truncate(start);
        }
        self.request.is_imported = false;
        self.request.json_dialect = None;
        self.request.may_create_json_paths = false;
        self.reply.set_bound(bound);
        self.keyspace.end_unit(for_clients);
        self.replicated.import.advance(unit, count, self.now_ms);
        self.follow_import();
        self.reply.ok();
    }
}

fn describe(command: &Command<'_>, error: &str) -> String {
    let key = command.arguments.first().copied().unwrap_or_default();
    let key = String::from_utf8_lossy(&key[..key.len().min(128)]);
    let name = spec(command.id).name;
    format!("{name} '{key}' in database {}: {}", command.database, error.trim_end())
}
