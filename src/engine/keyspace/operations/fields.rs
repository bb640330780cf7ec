//! Expiry of hash fields and set members, which are both called fields here. Each hash or set is
//! indexed by its earliest field deadline. Fields expire like keys: a few per log entry, in
//! deadline order. Expired fields that are still present are hidden from reads, and a write to the
//! key removes them first.

use super::memory::Scope;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::keyspace::databases::NEVER;
use crate::engine::keyspace::table::Position;
use crate::engine::keyspace::{Change, Keyspace, Notify};
use crate::engine::types::expiring::Expiring;
use crate::engine::types::hash::Hash;
use crate::engine::types::value::{Value, ValueRef};
use crate::numbers::Millis;

/// The event for expired fields of this value.
pub(super) fn expiry_event(value: ValueRef<'_>) -> (EventClasses, &'static str) {
    match value {
        ValueRef::Set(_) => (EventClasses::SET, "sexpired"),
        _ => (EventClasses::HASH, "hexpired"),
    }
}

impl Keyspace {
    /// [`Keyspace::change_expiring`] for a hash.
    #[inline]
    pub(crate) fn change_hash<T>(
        &mut self,
        database: u8,
        key: &[u8],
        change: impl FnOnce(&mut Hash) -> T,
    ) -> Result<Option<T>, CommandError> {
        self.change_expiring(database, key, change)
    }

    /// [`Keyspace::change_or_create_expiring`] for a hash.
    #[inline]
    pub(crate) fn change_or_create_hash<T>(
        &mut self,
        database: u8,
        key: &[u8],
        change: impl FnOnce(&mut Hash) -> T,
    ) -> Result<T, CommandError> {
        self.change_or_create_expiring(database, key, change)
    }

    /// Modifies a hash or set. All such writes go through here, to keep the field expiry index
    /// current. A value that ends up empty is removed. Returns `Ok(None)` for a missing key.
    #[inline]
    pub(crate) fn change_expiring<K: Expiring, T>(
        &mut self,
        database: u8,
        key: &[u8],
        change: impl FnOnce(&mut K) -> T,
    ) -> Result<Option<T>, CommandError> {
        let hash = self.hash(key);
        match self.live_position(database, hash, key) {
            Some(position) => self.change_expiring_at(database, hash, position, change).map(Some),
            None => Ok(None),
        }
    }

    /// Like [`Keyspace::change_expiring`], but creates the value if the key does not exist.
    #[inline]
    pub(crate) fn change_or_create_expiring<K: Expiring, T>(
        &mut self,
        database: u8,
        key: &[u8],
        change: impl FnOnce(&mut K) -> T,
    ) -> Result<T, CommandError> {
        let (hash, position) = self.find_or_create::<K>(database, key);
        self.change_expiring_at(database, hash, position, change)
    }

    #[inline]
    fn change_expiring_at<K: Expiring, T>(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        change: impl FnOnce(&mut K) -> T,
    ) -> Result<T, CommandError> {
        let is_used = self.databases[database].table.dictionaries().are_used();
        let compressed = if is_used { self.compressed_hash(database, position) } else { None };
        let value = self.change_at::<K>(database, hash, position, Notify::Yes)?;
        let old = value.first_deadline();
        let changed = change(value);
        let (new, is_empty) = (value.first_deadline(), value.is_empty());
        self.move_field_deadline(database, hash, old, new);
        if is_empty {
            self.remove_at(database, hash, position);
        } else if let Some(compressed) = compressed {
            self.patch_hash(database, position, compressed);
        }
        Ok(changed)
    }

    /// Whether any hash field or set member has a deadline.
    pub(crate) fn has_field_deadlines(&self) -> bool {
        self.databases.fields_due_ms != NEVER
    }

    /// Whether any expired field has not been removed yet.
    #[inline]
    pub(super) fn fields_are_due(&self) -> bool {
        self.databases.fields_due_ms <= self.clock_ms
    }

    /// Updates the index after a value's earliest deadline has changed. The value must already have
    /// the new deadline, or have been removed from its table.
    #[inline]
    pub(super) fn move_field_deadline(
        &mut self,
        database: u8,
        hash: u64,
        old: Millis,
        new: Millis,
    ) {
        if old != new {
            self.databases.relist_fields(&self.hasher, database, hash, old, new);
        }
    }

    /// Removes up to `limit` expired fields, in order of each key's earliest deadline. Returns the
    /// number removed.
    pub(super) fn expire_fields_due(&mut self, limit: usize) -> usize {
        let mut removed = 0;
        while removed < limit && self.fields_are_due() {
            let (at_ms, database, hash) =
                self.databases.earliest_fields().expect("invariant: some field is due");
            removed += self.expire_field_item(database, at_ms, hash, limit - removed);
        }
        removed
    }

    /// Removes expired fields from the keys of one index item. There is only one, unless key
    /// hashes collide.
    fn expire_field_item(&mut self, database: u8, at_ms: Millis, hash: u64, limit: usize) -> usize {
        let table = &self.databases[database].table;
        let mut keys: Vec<SmallBytes> = table
            .with_hash(hash)
            .filter(|entry| entry.value.field_deadline() == at_ms && self.hash(entry.key) == hash)
            .map(|entry| entry.key.into())
            .collect();
        assert!(!keys.is_empty(), "a deadline without its hash");
        keys.sort_unstable();
        let mut removed = 0;
        for key in keys {
            if removed == limit {
                break;
            }
            let table = &self.databases[database].table;
            let position = table.position(hash, &key).expect("invariant: found just before");
            removed += self.remove_due_fields(database, hash, position, limit - removed);
        }
        removed
    }

    /// Removes expired fields from one key, and the key itself if it becomes empty. Returns the
    /// number of fields removed. Ignores values of other types.
    #[cold]
    pub(super) fn remove_due_fields(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        limit: usize,
    ) -> usize {
        let clock_ms = self.clock_ms;
        let entry = self.databases[database].table.at(position);
        let old = entry.value.field_deadline();
        if old == 0 || old > clock_ms {
            return 0;
        }
        self.before_unversioned_change(database, hash);
        self.note_due_fields(database, position, limit);
        self.open(database, position, Change::Deadline, Scope::Entry);
        let table = &mut self.databases[database].table;
        let entry = table.at(position);
        let (class, event) = expiry_event(entry.value);
        let all = entry.value.expiring_fields().into_iter().flat_map(|it| it.expiring_fields());
        let due = all.take_while(|(_, at_ms)| *at_ms <= clock_ms).take(limit);
        let subkeys = self.events.subkeys(class, entry.key, due.map(|(field, _)| field));
        let fields = table.object_mut(position).and_then(Value::expiring_fields_mut);
        let Some(fields) = fields else { return 0 };
        let removed = fields.remove_due(clock_ms, limit);
        let (new, is_empty) = (fields.first_deadline(), fields.is_empty());
        self.events.add_with((class, event), (database, table.key(position)), subkeys);
        if is_empty {
            self.events.add(EventClasses::GENERIC, "del", database, table.key(position));
        }
        self.touch_at(database, hash, position);
        self.counters.expired_fields += removed as u64;
        self.move_field_deadline(database, hash, old, new);
        if is_empty {
            self.remove_at(database, hash, position);
        }
        removed
    }
}
