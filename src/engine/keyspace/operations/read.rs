//! Looks up keys without modifying them.

use crate::engine::base::bytes::are_same;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::keyspace::stats::{Counters, KeyspaceStats};
use crate::engine::keyspace::{EntryRef, Keyspace};
use crate::engine::types::hash::{Hash, View};
use crate::engine::types::modules::{Module, Modules};
use crate::engine::types::set::{self, Set};
use crate::engine::types::value::{Readable, ValueRef};
use crate::numbers::Millis;

impl Keyspace {
    /// The number of keys in a database, including expired keys that have not been removed yet.
    pub fn len(&self, database: u8) -> usize {
        self.databases[database].table.len()
    }

    pub fn is_empty(&self, database: u8) -> bool {
        self.len(database) == 0
    }

    /// The number of keys with a TTL in a database.
    pub(crate) fn volatile_len(&self, database: u8) -> usize {
        self.databases[database].table.volatile_len()
    }

    /// The mean remaining TTL of a database's volatile keys, or 0 if there are none.
    pub(crate) fn mean_ttl_ms(&self, database: u8) -> Millis {
        let mean = self.databases[database].table.mean_deadline();
        mean.map_or(0, |deadline_ms| deadline_ms.saturating_sub(self.clock_ms()))
    }

    /// The number of hashes and sets with field or member TTLs in a database.
    pub(crate) fn expiring_hash_len(&self, database: u8) -> usize {
        self.databases[database].field_deadlines.len()
    }

    /// The modules that a Redis server needs to load all keys.
    pub(crate) fn modules(&self) -> Modules {
        let is_used =
            |module: &Module| self.databases.iter().any(|it| it.table.has_values_of(*module));
        Module::ALL.into_iter().filter(is_used).collect()
    }

    #[inline]
    pub(in crate::engine) fn is_live(&self, entry: EntryRef<'_>) -> bool {
        let is_over = || entry.value.expiring_fields().is_some_and(|it| it.is_over(self.clock_ms));
        (entry.deadline_ms == 0 || entry.deadline_ms > self.clock_ms)
            && !(self.fields_are_due() && is_over())
    }

    /// Looks up a live entry without counting a hit or miss.
    #[inline]
    pub(crate) fn peek(&self, database: u8, key: &[u8]) -> Option<EntryRef<'_>> {
        #[cfg(test)]
        self.trace_lookup(database, key);
        let table = &self.databases[database].table;
        let mut entry = table.at(self.candidate(table, || self.hash(key))?);
        if !are_same(entry.key, key) {
            entry = table.at(self.search(table, key)?);
        }
        self.is_live(entry).then_some(entry)
    }

    #[cfg(test)]
    pub(super) fn trace_lookup(&self, database: u8, key: &[u8]) {
        if let Some(places) = &mut *self.looked_up.borrow_mut() {
            places.insert((database, key.into()));
        }
    }

    /// Like [`Keyspace::peek`], but counts a hit or miss and raises a key-miss event.
    #[inline]
    pub(crate) fn peek_or_miss(&self, database: u8, key: &[u8]) -> Option<EntryRef<'_>> {
        let entry = self.peek(database, key);
        self.counters.count_lookup(database, entry.is_some());
        if entry.is_none() {
            self.notify(EventClasses::MISS, "keymiss", database, key);
        }
        entry
    }

    /// Like [`Keyspace::peek_or_miss`], and records the access for eviction.
    #[inline]
    pub fn entry(&self, database: u8, key: &[u8]) -> Option<EntryRef<'_>> {
        let entry = self.peek_or_miss(database, key);
        if let Some(entry) = entry {
            let old = entry.usage();
            if self.usage.note_read(entry.stamp) {
                self.report_usage(database, key, (old, entry.usage()));
            }
        }
        entry
    }

    /// Looks up a live value for reading.
    #[inline]
    pub fn get(&self, database: u8, key: &[u8]) -> Option<ValueRef<'_>> {
        self.entry(database, key).map(|entry| entry.value)
    }

    /// The value as `K`; `Ok(None)` when there is no such key.
    #[inline]
    pub fn read<K: Readable>(
        &self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<K::Ref<'_>>, CommandError> {
        let read = |value| K::read(value).or_else(|_| self.read_decoded::<K>(value));
        self.get(database, key).map(read).transpose()
    }

    /// Sets whether lookups count as hits and misses. Returns the previous setting. A command that
    /// runs on every node counts only on its client's node, so that the nodes' counters add up.
    #[inline]
    pub(crate) fn count_lookups(&mut self, counts: bool) -> bool {
        !std::mem::replace(&mut self.counters.is_for_other_node, !counts)
    }

    /// Sets whether the current command looks up keys only to write them. As in Redis, that is
    /// neither a hit nor a miss.
    #[inline]
    pub(crate) fn set_write_lookups(&mut self, is_for_write: bool) {
        self.counters.is_for_write = is_for_write;
    }

    pub fn stats(&self) -> KeyspaceStats {
        self.counters.stats()
    }

    pub(crate) fn reset_stats(&mut self) {
        self.counters.set(Counters::default());
    }

    /// The live fields of a hash; `Ok(None)` when there is no such key.
    #[inline]
    pub(crate) fn read_hash(
        &self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<View<'_>>, CommandError> {
        let hash = self.read::<Hash>(database, key)?;
        Ok(hash.map(|hash| hash.at_time(self.clock_ms)))
    }

    /// The live members of a set; `Ok(None)` when there is no such key.
    #[inline]
    pub(crate) fn read_set(
        &self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<set::View<'_>>, CommandError> {
        Ok(self.read::<Set>(database, key)?.map(|set| set.at_time(self.clock_ms)))
    }
}
