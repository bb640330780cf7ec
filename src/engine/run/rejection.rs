//! Rejects commands before they run: those for other shards, quarantined requests, writes while
//! the cluster is read-only, and commands that may allocate while memory is low.

use super::is_unit;
use crate::engine::base::error::CommandError;
use crate::engine::command::batch::{Command, Commands};
use crate::engine::command::{Flags, resolve, spec};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::database_limit;
use crate::engine::handlers::context::dispatch::slot_of;

impl Context<'_> {
    /// Replies with an error and returns true if the command, or any command of its transaction,
    /// must be rejected. Import units are rejected only if they are quarantined.
    #[inline(always)]
    pub(super) fn rejects(&mut self, command: &Command<'_>, rest: &mut Commands<'_>) -> bool {
        if self.replicated.sharding.shard().is_some()
            && !self.replicated.sharding.serves_single_key(command)
            && self.rejects_for_slots(command, rest)
        {
            return true;
        }
        (self.keyspace.refuses_some() | self.replicated.quarantine.is_active())
            && self.rejects_for_safety(command, rest)
    }

    #[inline(never)]
    fn rejects_for_slots(&mut self, command: &Command<'_>, rest: &mut Commands<'_>) -> bool {
        // A unit has the keys of many slots, which the import has chosen.
        if is_unit(command) && self.replicated.import.is_active() {
            return false;
        }
        let (route, database) = self.replicated.sharding.route_of_request(command, rest);
        let Some(error) = self.replicated.sharding.refusal(route, database) else { return false };
        let only_reads = self.keyspace.are_reads_local()
            || command.group.is_none() && spec(command.id).only_reads(command.arguments.first());
        if self.replicated.sharding.open.contains(database)
            && (self.replicated.sharding.tolerates(route)
                || self.admit_late_request(route, only_reads))
        {
            return false;
        }
        self.reject(command, rest, &error);
        true
    }

    #[cold]
    fn rejects_for_safety(&mut self, command: &Command<'_>, rest: &mut Commands<'_>) -> bool {
        if let Some(error) = self.replicated.quarantine.refusal(command, rest) {
            self.reject(command, rest, &error);
            return true;
        }
        if is_unit(command) {
            return false;
        }
        let queued = rest.clone().take(command.group.unwrap_or(0) as usize);
        let growth_refusal =
            self.keyspace.growth_refusal().filter(|_| !self.may_drain(queued.clone()));
        let reason_of = |command: &Command<'_>| {
            // An arity error takes precedence.
            let (spec, arguments) = resolve(spec(command.id), &command.arguments).ok()?;
            let is_write = spec.flags.contains(Flags::WRITE);
            let grows = spec.flags.contains(Flags::DENYOOM);
            match () {
                () if is_write && self.keyspace.is_read_only() => Some(CommandError::ReadOnly),
                () if grows && growth_refusal.is_some() => growth_refusal.clone(),
                () => {
                    database_limit::check(self.keyspace, (spec, command.database, arguments)).err()
                }
            }
        };
        let error = match command.group {
            None => reason_of(command),
            Some(_) => queued.clone().find_map(|it| reason_of(&it)).map(|it| it.aborting_exec()),
        };
        let Some(error) = error else { return false };
        self.reject(command, rest, &error);
        true
    }

    #[cold]
    fn reject(&mut self, command: &Command<'_>, rest: &mut Commands<'_>, error: &CommandError) {
        if let Some(count) = command.group {
            rest.take(count as usize).for_each(drop);
            self.session_of(command).map(|session| self.keyspace.unwatch(session));
        }
        self.local.stats.commands[slot_of(command)].rejected += 1;
        self.reply_error(error);
    }
}
