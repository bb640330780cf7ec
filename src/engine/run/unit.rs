//! Runs import units: numbered groups of commands from a Redis source, each applied exactly once.

use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::command::batch::Command;
use crate::engine::command::{spec, traits};
use crate::engine::handlers::Context;
use crate::engine::state::import::{UNIT, Unit};
use crate::engine::types::json::dialect::Dialect;

/// Whether the command starts an import unit. A client's EXEC has no arguments.
#[inline]
pub(super) fn is_unit(command: &Command<'_>) -> bool {
    command.group.is_some() && command.arguments.first() == Some(&UNIT)
}

impl Context<'_> {
    /// Runs an import unit if it is the next in sequence. Its commands bypass the read-only and
    /// memory checks, and their replies are only inspected for errors.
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
        let mut count = 0;
        for command in commands {
            count += 1;
            self.run_queued(&command);
            if self.reply.buffer.get(start) == Some(&b'-') {
                self.note_import_error(&command, start);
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

    fn note_import_error(&mut self, command: &Command<'_>, start: usize) {
        let key = command.arguments.first().copied().unwrap_or_default();
        let key = String::from_utf8_lossy(&key[..key.len().min(128)]);
        let text = String::from_utf8_lossy(&self.reply.buffer[start + 1..]);
        let name = spec(command.id).name;
        let text = format!("{name} '{key}' in database {}: {}", command.database, text.trim_end());
        self.replicated.import.note_error(text.as_bytes());
    }
}
