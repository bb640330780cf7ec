//! A backup of the data as it was just before a flush, made from the tables that a node has kept.
//! Users, settings and functions are the current ones, since a flush does not touch them.

use super::backup::{Manifest, Mark, saved_slots};
use super::facts::Database;
use crate::engine::keyspace::FlushedReader;
use crate::engine::state::replicated::Replicated;
use crate::shard::SlotSet;

/// The tables that one log entry has flushed.
pub(crate) struct SavedFlush {
    pub(crate) tables: Vec<FlushedReader>,
    /// Those of the shard at the flush.
    pub(crate) slots: Option<SlotSet>,
    /// The file also gets the current keys of the other databases, so that a cluster can start
    /// from it.
    pub(crate) includes_others: bool,
}

impl SavedFlush {
    /// Whether the file gets the current keys of this database.
    pub(super) fn includes_current(&self, database: u8) -> bool {
        self.includes_others && self.tables.iter().all(|it| it.facts.database != database)
    }

    /// A file has one set of slots, so current keys cannot be added once slots have moved.
    pub(crate) fn is_consistent_with(&self, state: &Replicated) -> bool {
        !self.includes_others || self.slots == saved_slots(state)
    }

    pub(super) fn manifest(&self, state: &Replicated) -> Manifest {
        let (keyspace, rules) = (&state.keyspace, &state.settings.database_rules);
        let mut manifest = Manifest::of(state, Mark::Snapshot);
        manifest.databases.retain(|it| self.includes_current(it.number));
        let current_keys = |slot| {
            let keys = manifest.databases.iter().map(|it| keyspace.slot_len_in(it.number, slot));
            keys.sum::<usize>() as u64
        };
        let slots = self.slots.clone().unwrap_or_default();
        manifest.slot_keys = slots.iter().map(current_keys).collect();
        for table @ FlushedReader { facts, .. } in &self.tables {
            table.add_slot_keys(&slots, rules.layout(), &mut manifest.slot_keys);
            manifest.time_ms = state.history.backup_time(facts.clock_ms);
            manifest.databases.push(Database {
                number: facts.database,
                keys: facts.counts.keys as u64,
                volatile: facts.counts.volatile as u64,
                bytes: facts.bytes as u64,
                is_cache: facts.is_evictable && !rules.protected().is_empty(),
                slot: rules.layout().whole_slot(facts.database),
            });
        }
        manifest.databases.sort_unstable_by_key(|it| it.number);
        manifest.keys = manifest.databases.iter().map(|it| it.keys).sum();
        manifest.bytes = manifest.databases.iter().map(|it| it.bytes).sum();
        manifest.slots = self.slots.clone().unwrap_or_else(SlotSet::all);
        manifest
    }
}
