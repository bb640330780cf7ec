//! Changes the state of a shard, and brings the rest of the engine in line with it.

use crate::engine::base::error::CommandError;
use crate::engine::command::batch::Arguments;
use crate::engine::command::stat_slot;
use crate::engine::handlers::Context;
use crate::engine::keyspace::{SessionId, Watching};
use crate::engine::state::blocked::Waiter;
use crate::engine::state::sharding::Slots;
use crate::engine::state::sharding::routing::{Route, route_in};
use crate::shard::{ByteSet, Shard, SlotSet};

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
        let layout = self.replicated.sharding.layout;
        let old_layout = old.map(Shard::layout).filter(|old| *old != layout);
        if old.is_none() || old_layout.is_some() || *old_slots != self.replicated.sharding.slots {
            let changed = old_layout.map(|old| old.differences(layout)).unwrap_or_default();
            self.follow_slots(old_slots, changed, old.is_none());
        }
        if self.settings.database_rules.layout() != layout {
            let mut settings = self.settings.clone();
            settings.database_rules.set_layout(layout);
            self.put_settings(settings);
        }
        self.keyspace.protect_incoming(self.replicated.sharding.shard.as_deref());
        self.local.changed.shard = true;
        self.replicated.directory.prune_copies(self.replicated.sharding.shard.as_deref());
    }

    /// Clients of a frozen slot are left alone until the handover, since the job may be aborted.
    /// The `changed` databases have a new kind, which moves their keys to other slots.
    fn follow_slots(&mut self, old_slots: &Slots, changed: ByteSet, is_enrollment: bool) {
        let (slots, layout) = (&self.replicated.sharding.slots, self.replicated.sharding.layout);
        self.keyspace.hide_slots(&slots.hidden, layout);
        let (old, new) = (old_slots.owned(), slots.owned());
        let lost = old.without(&new);
        let moved = lost.union(&new.without(&old));
        let moved = moved.union(&slots.held.without(&old_slots.held).without(&new));
        for database in self.keyspace.numbers() {
            if !layout.has(database) {
                if is_enrollment || changed.contains(database) {
                    self.replicated.waiting.handovers.forget_database(database);
                }
            } else if layout.overlaps(database, &moved) {
                // A running DELMATCH may miss the keys that have moved.
                self.replicated.swaps.insert(database, self.keyspace.entry_index());
            }
        }
        let has_lost_keys = !lost.is_empty() || !changed.is_empty();
        if has_lost_keys {
            self.fail_watches(&lost, changed);
            // Nobody will report the changes to these keys to this node's clients.
            self.local.tracking.drop_all();
        }
        if is_enrollment || has_lost_keys {
            self.redirect_blocked_clients(&new);
        }
    }

    fn fail_watches(&mut self, lost: &SlotSet, changed: ByteSet) {
        let layout = self.replicated.sharding.layout;
        let is_affected = |(_, watching): &(&SessionId, &Watching)| {
            watching.keys.iter().any(|(database, key)| {
                changed.contains(*database) || lost.contains(layout.slot(*database, key))
            })
        };
        let affected = self.keyspace.watching().iter().filter(is_affected);
        let sessions: Vec<SessionId> = affected.map(|(session, _)| *session).collect();
        sessions.into_iter().for_each(|session| self.keyspace.fail_watches(session));
    }

    /// Clients that blocked before the enrollment may also use several slots or another database.
    fn redirect_blocked_clients(&mut self, owned: &SlotSet) {
        let sharding = &*self.replicated.sharding;
        let refusal = |(number, waiter): (&u64, &Waiter)| {
            let arguments: Arguments<'_> =
                waiter.end_and_arguments().1.iter().map(|it| &**it).collect();
            match route_in(sharding.layout, waiter.database, waiter.command, &arguments) {
                Route::Slot(slot)
                    if owned.contains(slot) && sharding.open.contains(waiter.database) =>
                {
                    None
                }
                route => Some((*number, sharding.refusal(route, waiter.database)?)),
            }
        };
        let refused: Vec<_> =
            self.replicated.waiting.waiters().iter().filter_map(refusal).collect();
        refused
            .into_iter()
            .for_each(|(number, error)| self.redirect_blocked_client(number, &error));
    }

    pub(in crate::engine) fn redirect_blocked_client(&mut self, number: u64, error: &CommandError) {
        if self.replicated.sharding.layout.is_plain() {
            // It may have blocked before its node began to forward, and must not see MOVED.
            if let Some(waiter) = self.replicated.waiting.remove(self.keyspace, number) {
                self.replicated.waiting.let_wait_again(&waiter);
            }
            return;
        }
        let text = error.to_string();
        if let Some(command) = self.replicated.waiting.fail(self.keyspace, number, &text) {
            self.local.stats.commands[usize::from(stat_slot(command, None))].rejected += 1;
            self.local.stats.count_error(&text);
        }
    }
}
