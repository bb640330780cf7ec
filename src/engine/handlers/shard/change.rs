//! Changes the state of a shard, and brings the rest of the engine in line with it.

use crate::engine::base::error::CommandError;
use crate::engine::base::slot::key_slot;
use crate::engine::command::batch::Arguments;
use crate::engine::command::stat_slot;
use crate::engine::handlers::Context;
use crate::engine::keyspace::{SessionId, Watching};
use crate::engine::state::blocked::Waiter;
use crate::engine::state::sharding::Slots;
use crate::engine::state::sharding::routing::{Route, route};
use crate::level::Feature;
use crate::shard::{Shard, SlotSet};

impl Context<'_> {
    /// Runs `change` on a copy of the state, so that a panic leaves the original intact.
    pub(in crate::engine) fn change_shard<T>(
        &mut self,
        change: impl FnOnce(&mut Option<Shard>) -> T,
    ) -> T {
        let old = self.replicated.sharding.shard.clone();
        let mut new = old.as_deref().cloned();
        let result = change(&mut new);
        if let Some(mut new) = new.filter(|new| old.as_deref() != Some(new)) {
            new.note_time(old.as_deref(), self.now_ms);
            let old_slots = self.replicated.sharding.replace(new);
            self.follow_shard(old.as_deref(), &old_slots);
        }
        result
    }

    /// Runs after every change of the state. The new one is in `self.replicated.sharding`.
    fn follow_shard(&mut self, old: Option<&Shard>, old_slots: &Slots) {
        if old.is_none() || *old_slots != self.replicated.sharding.slots {
            self.follow_slots(old_slots, old.is_none());
        }
        self.keyspace.protect_incoming(self.replicated.sharding.shard.as_deref());
        self.local.changed.shard = true;
    }

    /// Clients of a frozen slot are left alone until the handover, since the job may be aborted.
    fn follow_slots(&mut self, old_slots: &Slots, is_enrollment: bool) {
        self.keyspace.hide_slots(&self.replicated.sharding.slots.hidden);
        let (old, new) = (old_slots.owned(), self.replicated.sharding.slots.owned());
        let has_sealed =
            !self.replicated.sharding.slots.held.without(&old_slots.held).without(&new).is_empty();
        if old != new || has_sealed && self.level.has(Feature::MovingDeletes) {
            // A running DELMATCH may miss the keys that have moved.
            self.replicated.swaps.insert(0, self.keyspace.entry_index());
        }
        let lost = old.without(&new);
        if !lost.is_empty() {
            self.fail_watches(&lost);
            // Nobody will report the changes to these keys to this node's clients.
            self.local.tracking.drop_all();
        }
        if is_enrollment {
            self.keyspace
                .numbers()
                .skip(1)
                .for_each(|it| self.replicated.waiting.handovers.forget_database(it));
        }
        if is_enrollment || !lost.is_empty() {
            self.redirect_blocked_clients(&new);
        }
    }

    fn fail_watches(&mut self, lost: &SlotSet) {
        let is_affected = |(_, watching): &(&SessionId, &Watching)| {
            watching.keys.iter().any(|(_, key)| lost.contains(key_slot(key)))
        };
        let affected = self.keyspace.watching().iter().filter(is_affected);
        let sessions: Vec<SessionId> = affected.map(|(session, _)| *session).collect();
        sessions.into_iter().for_each(|session| self.keyspace.fail_watches(session));
    }

    /// Clients that blocked before the enrollment may also use several slots or another database.
    fn redirect_blocked_clients(&mut self, owned: &SlotSet) {
        let refusal = |(number, waiter): (&u64, &Waiter)| {
            let arguments: Arguments<'_> =
                waiter.end_and_arguments().1.iter().map(|it| &**it).collect();
            match route(waiter.command, &arguments) {
                Route::Slot(slot) if owned.contains(slot) && waiter.database == 0 => None,
                route => Some((*number, self.replicated.sharding.refusal(route, waiter.database)?)),
            }
        };
        let refused: Vec<_> =
            self.replicated.waiting.waiters().iter().filter_map(refusal).collect();
        refused.into_iter().for_each(|(number, error)| self.fail_blocked_client(number, &error));
    }

    pub(in crate::engine) fn fail_blocked_client(&mut self, number: u64, error: &CommandError) {
        let text = error.to_string();
        if let Some(command) = self.replicated.waiting.fail(self.keyspace, number, &text) {
            self.local.stats.commands[usize::from(stat_slot(command, None))].rejected += 1;
            self.local.stats.count_error(&text);
        }
    }
}
