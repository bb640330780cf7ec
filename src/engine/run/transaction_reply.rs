//! Holds the reply of a transaction that writes to its budget, so that MULTI, LRANGE, DEL, EXEC
//! either delivers the list or keeps it.
//!
//! Normally only the client's node builds a reply. If the keys are large enough for it to exceed
//! the budget, all nodes do, as they would for a script, and so agree on whether to roll back.

use crate::base::shared_bytes::SHARED_LEN_MIN;
use crate::engine::base::reply::{Protocol, Reply, ReplyBound};
use crate::engine::command::batch::Command;
use crate::engine::command::{KeyAccess, reach, spec};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::Incident;
use crate::engine::types::value::ValueRef;
use crate::level::Feature;

/// How much larger a compact collection can be as a reply.
const EXPANSION: usize = 8;

/// An upper estimate of the memory for sending all keys of a command.
#[derive(Default)]
struct Estimate {
    /// A long string counts only up to the size from which it is sent without a copy.
    string_bytes: usize,
    other_bytes: usize,
}

impl Context<'_> {
    pub(super) fn may_reply_too_much<'b>(
        &self,
        commands: impl Iterator<Item = Command<'b>> + Clone,
    ) -> bool {
        let writes = |it: Command<'_>| spec(it.id).writes(it.arguments.first());
        let applies =
            commands.clone().any(|it| self.returns_values(&it)) && commands.clone().any(writes);
        // All keys count, since a command may read what an earlier one has renamed or stored.
        let sizes = commands.map(|it| self.estimate(&it));
        let sizes = sizes.map(|it| it.string_bytes.saturating_add(it.other_bytes));
        applies
            && self.taken_bytes_max().is_some_and(|max| sizes.fold(0, usize::saturating_add) > max)
    }

    /// Like [`Context::run_queued`], but charges the reply. Precondition: a checkpoint is open.
    pub(super) fn run_measured(&mut self, command: &Command<'_>, protocol: Protocol) {
        if !self.returns_values(command) {
            return self.run_queued(command);
        }
        // Measuring would copy the long strings that these can lend.
        let is_lent = returns_whole_strings(command) || !self.level.has(Feature::ExactCharges);
        if is_lent && let Estimate { string_bytes, other_bytes: 0 } = self.estimate(command) {
            self.charge_result(string_bytes);
            return self.run_queued(command);
        }
        let (mut own, room) = (Reply::new(protocol), self.result_room());
        own.set_bound(ReplyBound::Bytes(room));
        own.before_growth = self.local.memory.hooks.before_allocation;
        self.entry.incident = None;
        std::mem::swap(self.reply, &mut own);
        self.run_queued(command);
        std::mem::swap(self.reply, &mut own);
        let is_cut = self.entry.incident.take() == Some(Incident::ReplyTooLarge);
        if self.charge_result(if is_cut { room } else { own.buffer.len() }) {
            self.reply.put(&own.buffer);
            if self.reply.has_overflowed() {
                self.replace_reply(command, self.reply.buffer.len());
            }
        }
    }

    /// Whether the reply grows with the data. Scripts can call all such commands, so it is the same
    /// on all nodes. A script charges its own result.
    fn returns_values(&self, command: &Command<'_>) -> bool {
        let spec = spec(command.id);
        let is_get = |option: &&[u8]| option.eq_ignore_ascii_case(b"GET");
        match spec.name {
            "keys" => true,
            "set" => command.arguments.iter().skip(2).any(is_get),
            _ => {
                spec.gives_data()
                    && spec.is_scriptable()
                    && !spec.for_each_key_spec(|it| !it.access.is_some_and(KeyAccess::reads))
            }
        }
    }

    fn estimate(&self, command: &Command<'_>) -> Estimate {
        let mut estimate = Estimate::default();
        if !self.keyspace.has_database(command.database) {
            return estimate;
        }
        let name = spec(command.id).name;
        let is_range =
            matches!(name, "getrange" | "substr") && self.level.has(Feature::ExactCharges);
        reach(command, |key| match self.keyspace.peek(command.database, key) {
            // It is copied, however long it is.
            Some(entry)
                if is_range
                    || matches!(entry.value, ValueRef::String(it) if it.is_compressed()) =>
            {
                estimate.string_bytes += entry.bytes();
            }
            Some(entry) if matches!(entry.value, ValueRef::String(_)) => {
                estimate.string_bytes += entry.bytes().min(SHARED_LEN_MIN);
            }
            Some(entry) => estimate.other_bytes += EXPANSION * entry.bytes(),
            None => {}
        });
        // These repeat elements, read other keys, or copy a string.
        if matches!(
            name,
            "srandmember" | "hrandfield" | "zrandmember" | "keys" | "sort" | "sort_ro" | "dump"
        ) {
            estimate.other_bytes = usize::MAX;
        }
        estimate
    }
}

fn returns_whole_strings(command: &Command<'_>) -> bool {
    matches!(spec(command.id).name, "get" | "getdel" | "getex" | "getset" | "mget" | "set")
}
