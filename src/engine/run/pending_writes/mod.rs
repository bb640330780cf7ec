//! What the log entries that a node has received but not applied can change.
//!
//! A node with a read lease may answer a read before it applies those entries, provided that they
//! cannot change the result. Any doubt counts as a conflict, which costs the read a round trip.

use std::collections::VecDeque;

use hashbrown::HashTable;

use crate::engine::Engine;
use crate::engine::command::batch::{Command, Commands};
use crate::engine::command::{Flags, Reach, reach, spec};
use crate::engine::handlers::compress::may_expand;
use crate::engine::keyspace::Keyspace;
use crate::engine::types::string::compression::LENGTHS;
use crate::numbers::{Index, Millis};

/// How much a write that does not [amplify](crate::engine::command::CommandSpec::may_amplify) is
/// assumed to add to the data: this multiple of its arguments, plus a constant for a change of
/// encoding.
const GROWTH_FACTOR: usize = 8;
const GROWTH_BYTES: usize = 1024;

/// Applied keys are removed once the table has doubled, but not below this size.
const PRUNED_KEYS_MIN: usize = 1024;

/// Each index is that of the last entry with some effect. It is pending until it is applied. The
/// caller bounds the size of the entries that it adds.
#[derive(Default)]
pub(crate) struct PendingWrites {
    /// The hashes of written keys, whatever their database.
    keys: HashTable<(u64, Index)>,
    prune_at_len: usize,
    changes_something: Index,
    changes_anything: Index,
    compresses: Index,
    /// After this entry, more clients may be blocked than are now.
    may_block: Index,
    /// The timestamp of the last entry, by which keys expire.
    clock_ms: Millis,
    /// How many bytes each pending entry may add to the data.
    growth: VecDeque<(Index, usize)>,
}

impl PendingWrites {
    /// Adds an entry that has no effect except for its timestamp.
    pub(crate) fn add_tick(&mut self, at_ms: Millis) {
        self.clock_ms = self.clock_ms.max(at_ms);
    }

    /// Adds an entry that may change any key.
    pub(crate) fn add_unknown(&mut self, index: Index) {
        (self.changes_something, self.changes_anything, self.may_block) = (index, index, index);
    }

    /// Adds the commands of an entry. Precondition: entries are added in log order.
    pub(crate) fn add_batch(&mut self, engine: &Engine, index: Index, commands: Commands<'_>) {
        let (keyspace, applied) = (&engine.keyspace, Index(engine.keyspace.entry_index()));
        self.forget_applied(applied);
        self.changes_something = index;
        let mut growth = 0usize;
        for command in commands {
            // An unblocked client may write other keys, as BLMOVE does.
            let mut may_unblock = self.may_block > applied;
            if keyspace.may_use_compression() {
                growth = growth.saturating_add(self.expansion_of(keyspace, index, &command));
            }
            let reach = reach(&command, |key| {
                let hash = keyspace.hash(key);
                self.keys.entry(hash, |it| it.0 == hash, |it| it.0).insert((hash, index));
                may_unblock |= keyspace.has_blocked_clients(hash);
            });
            if reach == Reach::Unknown {
                return self.add_unknown(index);
            }
            if may_unblock {
                self.changes_anything = index;
            }
            if command.caller.is_some() && spec(command.id).flags.contains(Flags::BLOCKING) {
                self.may_block = index;
            }
            growth = growth.saturating_add(growth_of(&command));
        }
        self.growth.push_back((index, growth));
    }

    /// How much the command may add by expanding compressed values.
    #[cold]
    fn expansion_of(&mut self, keyspace: &Keyspace, index: Index, command: &Command<'_>) -> usize {
        let (spec, applied) = (spec(command.id), Index(keyspace.entry_index()));
        if spec.name == "raft.compress" {
            self.compresses = index;
        }
        let mut bytes = 0;
        if may_expand(keyspace, spec) && keyspace.has_database(command.database) {
            reach(command, |key| {
                let hash = keyspace.hash(key);
                let may_be_compressed = self.compresses > applied
                    && self.keys.find(hash, |it| it.0 == hash && it.1 > applied).is_some();
                let held = keyspace.held_value(command.database, key);
                bytes += match held.filter(|it| it.compressed().is_some()) {
                    _ if may_be_compressed => *LENGTHS.end(),
                    value => value.map_or(0, |it| it.logical_bytes()),
                };
            });
        }
        2 * bytes
    }

    /// Whether the pending entries may change the result of any of these reads.
    pub(crate) fn conflicts_with(&mut self, engine: &Engine, mut reads: Commands<'_>) -> bool {
        let (keyspace, applied) = (&engine.keyspace, Index(engine.keyspace.entry_index()));
        self.forget_applied(applied);
        let clock_ms = keyspace.steps.cluster_time(self.clock_ms);
        let is_due = |deadline_ms: Option<Millis>| deadline_ms.is_some_and(|ms| ms <= clock_ms);
        // XREADGROUP with CLAIM takes entries when they have been idle for long enough.
        let may_claim =
            engine.waiting.has_group_readers() && is_due(engine.waiting.next_deadline());
        let may_unlock = is_due(engine.sharding.sessions.next_deadline());
        if self.changes_anything > applied || may_claim || may_unlock || self.may_evict(engine) {
            return true;
        }
        let may_expire = is_due(keyspace.next_deadline()) || keyspace.has_field_deadlines();
        let may_change = self.changes_something > applied || may_expire;
        // A tracking client must get the invalidations for all earlier writes before any reply.
        let is_tracked = engine.tracking.is_active();
        may_change
            && reads.any(|read| {
                let mut conflicts = false;
                let reach = reach(&read, |key| {
                    let hash = keyspace.hash(key);
                    conflicts |=
                        self.keys.find(hash, |it| it.0 == hash && it.1 > applied).is_some()
                            || may_expire && keyspace.expires_by(read.database, key, clock_ms);
                });
                conflicts || reach == Reach::Unknown || is_tracked
            })
    }

    /// Whether the entries may take a cache beyond its hard bound, where they evict other keys.
    fn may_evict(&self, engine: &Engine) -> bool {
        let sizes = self.growth.iter().map(|(_, bytes)| *bytes);
        !self.growth.is_empty()
            && sizes.fold(engine.keyspace.memory(), usize::saturating_add)
                > engine.keyspace.hard_bound()
    }

    fn forget_applied(&mut self, applied: Index) {
        while self.growth.pop_front_if(|(index, _)| *index <= applied).is_some() {}
        if self.keys.len() > self.prune_at_len.max(PRUNED_KEYS_MIN) {
            self.keys.retain(|(_, index)| *index > applied);
            self.prune_at_len = 2 * self.keys.len();
            self.keys.shrink_to(2 * self.prune_at_len.max(PRUNED_KEYS_MIN), |it| it.0);
        }
    }
}

fn growth_of(command: &Command<'_>) -> usize {
    let bytes: usize = command.arguments.iter().map(|argument| argument.len() + 8).sum();
    match spec(command.id).may_amplify() {
        true => usize::MAX,
        false => GROWTH_FACTOR * bytes + GROWTH_BYTES,
    }
}

#[cfg(test)]
mod tests;
