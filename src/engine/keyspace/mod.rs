//! The databases: keys, values and expiry times. This module knows nothing about commands or RESP.
//!
//! A key, field or member is live until the clock reaches its deadline. The clock moves only when a
//! log entry is applied ([`Keyspace::begin`]). Reads never modify anything; a write that finds an
//! expired key removes it first. Keys are ordered by their hash alone, so the order is the same on
//! all nodes regardless of how their tables grew.

mod adaptive;
mod databases;
mod defrag;
pub(crate) mod effects;
mod encoding;
mod entry;
mod events;
mod eviction;
mod expiry;
mod fields;
mod hash_order;
mod import;
mod interest;
mod journal;
mod memory;
mod migration;
mod parts;
mod prefetch;
mod recovery;
mod removed_value;
mod reseed;
mod scan;
mod sharing;
mod slots;
mod snapshot_iter;
mod stats;
mod strings;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod top_keys;
mod undo;
mod usage;
mod watch;

use std::cell::Cell;
use std::collections::BTreeSet;

use crate::engine::base::bytes::are_same;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::types::encoding_limits::EncodingLimits;
use crate::engine::types::value::{Kind, Readable, Value, ValueRef};
use crate::numbers::Millis;
use crate::shared_bytes::SharedBytes;
pub use defrag::DefragCursor;
pub use entry::{Entry, EntryRef};
use entry::{Size, Stamp};
pub use events::Changed;
use events::Events;
use interest::Interest;
pub use interest::{Place, SessionId, WatchError, Watching};
pub(super) use journal::{Change, Journal, Note, Removed};
use memory::{Account, Scope};
pub use parts::Part;
pub(super) use prefetch::Hint;
pub use prefetch::WARM_RUN;
use removed_value::RemovedValue;
pub(crate) use scan::digest_of;
use sharing::Sharing;
pub use sharing::UsageReport;
use slots::Hidden;
use snapshot_iter::{LazyFreeQueue, SnapshotIter};
pub use snapshot_iter::{Visit, WalkProgress};
use stats::Counting;
pub use stats::KeyspaceStats;
pub use table::KeyCounts;
use table::{Content, Hasher, Position, Table};
use undo::{Sealed, Undo};
pub(crate) use usage::USAGE_BITS;
use usage::Usage;

pub use databases::{DATABASE_COUNT, DATABASES_DEFAULT, DATABASES_MAX, database_among};
pub use eviction::{Victim, Victims};

pub struct Keyspace {
    databases: Vec<Database>,
    hasher: Hasher,
    hash_seed: u64,
    /// The seed that the cluster started with, if it has been replaced.
    pub(crate) initial_hash_seed: Option<u64>,
    clock_ms: Millis,
    version: u64,
    /// The active snapshot iterator. Code that modifies or removes an entry must first check
    /// whether the iterator still needs it.
    snapshot_iter: Option<Box<SnapshotIter>>,
    lazy_free: LazyFreeQueue,
    /// Clients that watch, track or are blocked on keys, to be notified when an entry changes or is
    /// removed.
    interest: Interest,
    events: Events,
    hidden: Hidden,
    journal: Option<Box<Journal>>,
    undo: Undo,
    sealed: Sealed,
    account: Account,
    encoding_limits: EncodingLimits,
    usage: Usage,
    sharing: Sharing,
    counting: Counting,
    hint: Cell<Hint>,
    hits: Cell<u64>,
    misses: Cell<u64>,
    expired: u64,
    expired_fields: u64,
    evicted: u64,
    /// The earliest deadline of any hash field or set member.
    fields_due_ms: Millis,
    /// Expired keys are hidden from reads, but removed only when a write finds them.
    keeps_expired: bool,
    /// An import is active, and its source decides when keys expire.
    imports: bool,
    incoming: Option<Box<migration::Incoming>>,
    /// Until when a handover pauses expiry, or 0.
    handover_until_ms: Millis,
    /// The buffers that hold the current commands' arguments, if long values may share them.
    sources: Vec<SharedBytes>,
    /// While set, collects every key that is looked up.
    #[cfg(test)]
    pub looked_up: std::cell::RefCell<Option<BTreeSet<Place>>>,
}

#[derive(Default)]
struct Database {
    table: Table,
    /// The earliest field or member deadline of each hash or set that has any, with its key hash.
    field_deadlines: BTreeSet<(Millis, u64)>,
    /// The size of all entries except the open one.
    size: Size,
}

/// What a write does to a key's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    Clear,
    Keep,
    At(Millis),
}

/// Whether clients interested in a key are notified of a change immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Notify {
    Yes,
    No,
}

impl Default for Keyspace {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Keyspace {
    pub fn new(hash_seed: u64) -> Self {
        Self {
            databases: (0..DATABASES_DEFAULT).map(|_| Database::default()).collect(),
            hasher: Hasher::new(hash_seed),
            hash_seed,
            initial_hash_seed: None,
            clock_ms: 0,
            version: 0,
            snapshot_iter: None,
            lazy_free: LazyFreeQueue::default(),
            interest: Interest::default(),
            events: Events::default(),
            hidden: Hidden::default(),
            journal: None,
            undo: Undo::default(),
            sealed: Sealed::default(),
            account: Account::default(),
            encoding_limits: EncodingLimits::default(),
            usage: Usage::default(),
            sharing: Sharing::default(),
            counting: Counting::default(),
            hint: Cell::default(),
            hits: Cell::new(0),
            misses: Cell::new(0),
            expired: 0,
            expired_fields: 0,
            evicted: 0,
            fields_due_ms: fields::NEVER,
            keeps_expired: false,
            imports: false,
            incoming: None,
            handover_until_ms: 0,
            sources: Vec::new(),
            #[cfg(test)]
            looked_up: None.into(),
        }
    }

    /// The seed determines SCAN order, so it is the same on all nodes.
    pub fn hash_seed(&self) -> u64 {
        self.hash_seed
    }

    /// Starts applying log entry `index`, whose timestamp is `at_ms`.
    pub fn begin(&mut self, index: u64, at_ms: Millis) {
        self.version = index;
        self.begin_usage(index, at_ms);
        self.clock_ms = self.clock_ms.max(at_ms);
        self.free_some();
    }

    /// Index of the log entry being applied.
    pub fn entry_index(&self) -> u64 {
        self.version
    }

    /// The log clock, which determines expiry and advances with each applied entry.
    pub fn clock_ms(&self) -> Millis {
        self.clock_ms
    }

    /// The number of keys in a database, including expired keys that have not been removed yet.
    pub fn len(&self, database: u8) -> usize {
        self.databases[usize::from(database)].table.len()
    }

    pub fn is_empty(&self, database: u8) -> bool {
        self.len(database) == 0
    }

    /// The number of keys with a TTL in a database.
    pub fn volatile_len(&self, database: u8) -> usize {
        self.databases[usize::from(database)].table.volatile_len()
    }

    /// The mean remaining TTL of a database's volatile keys, or 0 if there are none.
    pub fn mean_ttl_ms(&self, database: u8) -> Millis {
        let mean = self.databases[usize::from(database)].table.mean_deadline();
        mean.map_or(0, |deadline_ms| deadline_ms.saturating_sub(self.clock_ms()))
    }

    /// The number of hashes and sets with field or member TTLs in a database.
    pub fn expiring_hash_len(&self, database: u8) -> usize {
        self.databases[usize::from(database)].field_deadlines.len()
    }

    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(key)
    }

    #[inline]
    fn is_live(&self, entry: EntryRef<'_>) -> bool {
        let is_over = || entry.value.expiring_fields().is_some_and(|it| it.is_over(self.clock_ms));
        (entry.deadline_ms == 0 || entry.deadline_ms > self.clock_ms)
            && !(self.fields_are_due() && is_over())
    }

    /// Looks up a live entry without counting a hit or miss.
    #[inline]
    pub fn peek(&self, database: u8, key: &[u8]) -> Option<EntryRef<'_>> {
        #[cfg(test)]
        self.trace_lookup(database, key);
        let table = &self.databases[usize::from(database)].table;
        let mut entry = table.at(self.candidate(table, || self.hash(key))?);
        if !are_same(entry.key, key) {
            entry = table.at(self.search(table, key)?);
        }
        self.is_live(entry).then_some(entry)
    }

    #[cfg(test)]
    fn trace_lookup(&self, database: u8, key: &[u8]) {
        if let Some(places) = &mut *self.looked_up.borrow_mut() {
            places.insert((database, key.into()));
        }
    }

    /// Like [`Keyspace::peek`], but counts a hit or miss and raises a key-miss event.
    #[inline]
    pub fn peek_or_miss(&self, database: u8, key: &[u8]) -> Option<EntryRef<'_>> {
        let entry = self.peek(database, key);
        self.count_lookup(entry.is_some());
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

    /// Looks up a live value for writing, and bumps its version.
    #[inline]
    pub fn get_mut(&mut self, database: u8, key: &[u8]) -> Option<&mut Value> {
        let hash = self.hash(key);
        let position = self.live_position(database, hash, key)?;
        self.begin_change(database, hash, position, Notify::Yes, Scope::Entry);
        Some(self.databases[usize::from(database)].table.value_mut(&self.hasher, position))
    }

    /// The index of the log entry that last modified the key, or 0 if the key does not exist.
    #[cfg(test)]
    pub fn version(&self, database: u8, key: &[u8]) -> u64 {
        self.peek(database, key).map_or(0, |entry| entry.version())
    }

    /// Sets the key's value and clears its TTL.
    pub fn insert(&mut self, database: u8, key: &[u8], value: Value) {
        self.store(database, key, value, Deadline::Clear);
    }

    /// Sets the key's value, replacing any existing one.
    pub fn store(&mut self, database: u8, key: &[u8], value: Value, deadline: Deadline) {
        let hash = self.hash(key);
        let content = Content::Value(value);
        match self.live_position(database, hash, key) {
            Some(position) => self.replace(database, (hash, key), position, content, deadline),
            None => self.insert_new(database, (hash, key), content, deadline),
        }
    }

    fn replace(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        position: Position,
        content: Content<'_>,
        deadline: Deadline,
    ) {
        let old_type = self.overwritten_type(database, key);
        self.open(database, position, Change::Whole, Scope::Entry);
        let table = &mut self.databases[usize::from(database)].table;
        let old = table.at(position);
        let (old_ms, fields) =
            (old.deadline_ms, (old.value.field_deadline(), content.field_deadline()));
        if let Some(snapshot_iter) = &mut self.snapshot_iter
            && snapshot_iter.needs(database, hash, old.stamp)
        {
            snapshot_iter.keep(database, table.take_entry(position));
        }
        table.set(&self.hasher, position, key, content);
        self.mark_written(database, position);
        let deadline = self.deadline_of_written(old_ms, deadline);
        self.touch(database, hash, key);
        self.move_field_deadline(database, hash, fields.0, fields.1);
        self.move_deadline(database, position, deadline);
        self.notify_overwritten(database, key, old_type);
    }

    /// Gives an entry the current version, and counts the write as an access.
    #[inline(always)]
    fn mark_written(&self, database: u8, position: Position) {
        let stamp = self.databases[usize::from(database)].table.stamp(position);
        stamp.set_version(self.version);
        self.usage.note_write(stamp);
    }

    /// Restores an entry from a snapshot, with its deadline and version. Does nothing and returns
    /// false if the key already exists.
    #[must_use]
    pub fn restore(&mut self, database: u8, entry: Entry) -> bool {
        self.restore_used(database, entry, None)
    }

    /// Like [`Keyspace::restore`], with the entry's usage bits if they are known.
    #[must_use]
    pub(crate) fn restore_used(&mut self, database: u8, entry: Entry, usage: Option<u64>) -> bool {
        let Entry { key, value, deadline_ms, stamp } = entry;
        let hash = self.hash(&key);
        if self.databases[usize::from(database)].table.position(hash, &key).is_some() {
            return false;
        }
        let fields = value.view().field_deadline();
        stamp.set_usage(usage.unwrap_or_else(|| self.usage.of_new()));
        self.settle();
        let table = &mut self.databases[usize::from(database)].table;
        let position = table.insert(&self.hasher, (hash, &key), Content::Value(value), stamp);
        table.set_deadline(position, deadline_ms);
        self.open_new(database, position);
        self.move_field_deadline(database, hash, 0, fields);
        self.settle();
        true
    }

    /// Takes over from `previous`: inherits its statistics and frees it lazily.
    pub fn succeed(&mut self, mut previous: Self) {
        self.hits = previous.hits.clone();
        self.misses = previous.misses.clone();
        self.expired = previous.expired;
        self.expired_fields = previous.expired_fields;
        self.evicted = previous.evicted;
        self.usage.move_to(previous.usage.now_ms());
        self.set_event_classes(previous.event_classes());
        previous.end_walk();
        previous.interest = Interest::default();
        previous.flush_all();
        self.lazy_free.append(previous.lazy_free);
    }

    /// Removes a live key. Returns false when there is no such key.
    pub fn remove(&mut self, database: u8, key: &[u8]) -> bool {
        let hash = self.hash(key);
        let position = self.live_position(database, hash, key);
        if let Some(position) = position {
            self.remove_at(database, hash, position);
        }
        position.is_some()
    }

    /// Sets or clears the deadline of a live key. Returns false if the key does not exist.
    pub fn set_deadline(&mut self, database: u8, key: &[u8], deadline: Deadline) -> bool {
        let hash = self.hash(key);
        let Some(position) = self.live_position(database, hash, key) else { return false };
        self.before_change(database, hash, position);
        self.touch(database, hash, key);
        self.open(database, position, Change::Deadline, Scope::Entry);
        match self.usage.is_lrm {
            true => self.mark_written(database, position),
            false => self.databases[usize::from(database)]
                .table
                .stamp(position)
                .set_version(self.version),
        }
        let deadline = self.deadline_of_explicit(deadline);
        self.move_deadline(database, position, deadline);
        true
    }

    /// Moves a value and its TTL to another key, overwriting that key. Returns false if `from` does
    /// not exist.
    pub fn rename(&mut self, database: u8, from: &[u8], to: &[u8]) -> bool {
        self.relocate(database, from, database, to)
    }

    /// Like [`Keyspace::rename`], but the target may be in another database.
    pub fn relocate(&mut self, database: u8, from: &[u8], target: u8, to: &[u8]) -> bool {
        let hash = self.hash(from);
        let Some(position) = self.live_position(database, hash, from) else { return false };
        self.before_change(database, hash, position);
        self.end_undo_log();
        // Replicas move the value themselves, so the steps below must not be journaled.
        let mut journal = self.journal.take();
        let entry = self.take_at(database, hash, position);
        if let Some(journal) = journal.as_mut().filter(|_| !self.is_hidden(to)) {
            journal.note_move(database, entry.view(), target, to);
        }
        let deadline = match entry.deadline_ms {
            0 => Deadline::Clear,
            at_ms => Deadline::At(at_ms),
        };
        self.remove(target, to);
        let is_saving = self.undo.is_on;
        self.undo.is_on = is_saving && !self.save_move(database, entry.view(), (target, to));
        self.store(target, to, entry.value, deadline);
        if !self.usage.is_lrm {
            let moved = self.held(target, to).expect("invariant: just stored");
            moved.stamp.set_usage(entry.stamp.usage());
        }
        self.undo.is_on = is_saving;
        self.journal = journal;
        true
    }

    /// The value as `K`; `Ok(None)` when there is no such key.
    #[inline]
    pub fn read<K: Readable>(
        &self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<K::Ref<'_>>, CommandError> {
        self.get(database, key).map(K::read).transpose()
    }

    /// The value as `K`, for writing; `Ok(None)` when there is no such key.
    #[inline]
    pub fn change<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<&mut K>, CommandError> {
        self.change_if_there(database, key, Notify::Yes)
    }

    /// Like [`Keyspace::change`], but does not notify watching or blocked clients. The caller must
    /// call [`Keyspace::tell`] if it modifies the value.
    #[inline]
    pub fn change_quietly<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<&mut K>, CommandError> {
        self.change_if_there(database, key, Notify::No)
    }

    #[inline]
    fn change_if_there<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
        notify: Notify,
    ) -> Result<Option<&mut K>, CommandError> {
        let hash = self.hash(key);
        match self.live_position(database, hash, key) {
            Some(position) => self.change_at(database, hash, position, notify).map(Some),
            None => Ok(None),
        }
    }

    /// The value as `K`, for writing. Creates an empty value if the key does not exist.
    #[inline]
    pub fn change_or_create<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<&mut K, CommandError> {
        let (hash, position) = self.find_or_create::<K>(database, key);
        self.change_at(database, hash, position, Notify::Yes)
    }

    /// Like [`Keyspace::change_quietly`], but creates the key if it does not exist.
    #[inline]
    pub fn change_or_create_quietly<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<&mut K, CommandError> {
        let (hash, position) = self.find_or_create::<K>(database, key);
        self.change_at(database, hash, position, Notify::No)
    }

    #[inline]
    fn find_or_create<K: Kind>(&mut self, database: u8, key: &[u8]) -> (u64, Position) {
        let hash = self.hash(key);
        let position = match self.live_position(database, hash, key) {
            Some(position) => position,
            None => {
                let position = self.insert_at(database, (hash, key), Content::Value(K::empty()));
                if self.bounds_deadlines() {
                    let deadline = self.deadline_of_written(0, Deadline::Clear);
                    self.move_deadline(database, position, deadline);
                }
                position
            }
        };
        (hash, position)
    }

    /// Signals a change to the clients blocked on the key, but not to watchers.
    pub fn tell_waiters(&mut self, database: u8, key: &[u8]) {
        self.interest.touch_waiters(database, self.hasher.hash(key), key);
    }

    /// Signals a change to the clients that watch the key or are blocked on it.
    #[inline]
    pub fn tell(&mut self, database: u8, key: &[u8]) {
        if !self.interest.is_empty() {
            self.touch(database, self.hash(key), key);
        }
    }

    /// Removes the key if its collection has become empty, as Redis does. Returns whether it did.
    pub fn remove_if_empty<K>(&mut self, database: u8, key: &[u8]) -> bool
    where
        K: Kind + for<'a> Readable<Ref<'a> = &'a K> + 'static,
    {
        let is_empty = |entry: EntryRef<'_>| K::read(entry.value).is_ok_and(K::is_empty);
        self.peek(database, key).is_some_and(is_empty) && self.remove(database, key)
    }

    /// The position of a live key. Removes the key or its fields if they have expired, so only
    /// writes may call this.
    #[inline(always)]
    fn live_position(&mut self, database: u8, hash: u64, key: &[u8]) -> Option<Position> {
        #[cfg(test)]
        self.trace_lookup(database, key);
        let table = &self.databases[usize::from(database)].table;
        let mut position = self.candidate(table, || hash)?;
        if !are_same(table.key(position), key) {
            position = self.search(table, key)?;
        }
        self.keep_live(database, hash, position, key)
    }

    /// Removes whatever has expired of an entry. Returns its position if it remains.
    #[inline(always)]
    fn keep_live(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        key: &[u8],
    ) -> Option<Position> {
        let table = &self.databases[usize::from(database)].table;
        let is_due = (1..=self.clock_ms).contains(&table.deadline(position));
        match is_due || self.fields_are_due() {
            true => self.remove_due(database, hash, position, key),
            false => Some(position),
        }
    }

    #[cold]
    fn remove_due(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        key: &[u8],
    ) -> Option<Position> {
        let entry = self.databases[usize::from(database)].table.at(position);
        if self.is_live(entry) {
            if self.fields_are_due() {
                self.remove_due_fields(database, hash, position, usize::MAX);
            }
            return Some(position);
        }
        match entry.value.expiring_fields() {
            Some(fields) if entry.deadline_ms == 0 || entry.deadline_ms > self.clock_ms => {
                let names = fields.expiring_fields().map(|(name, _)| name);
                self.expired_fields += fields.len() as u64;
                self.notify_fields(fields::expiry_event(entry.value), (database, key), names);
                self.notify(EventClasses::GENERIC, "del", database, key);
            }
            _ => {
                self.expired += 1;
                self.notify(EventClasses::EXPIRED, "expired", database, key);
            }
        }
        self.remove_at(database, hash, position);
        None
    }

    #[inline(always)]
    fn change_at<K: Kind>(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        notify: Notify,
    ) -> Result<&mut K, CommandError> {
        let value = self.databases[usize::from(database)].table.value(position);
        K::read(value)?;
        self.begin_change(database, hash, position, notify, Scope::of(value));
        K::of_mut(self.databases[usize::from(database)].table.value_mut(&self.hasher, position))
    }

    /// Prepares an entry for a change of its value in place.
    #[inline(always)]
    fn begin_change(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        notify: Notify,
        scope: Scope,
    ) {
        self.before_change(database, hash, position);
        self.open(database, position, Change::InPlace, scope);
        self.mark_written(database, position);
        if notify == Notify::Yes {
            self.touch_at(database, hash, position);
        }
    }

    #[inline]
    fn insert_at(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        content: Content<'_>,
    ) -> Position {
        let stamp = Stamp::new(self.version, self.usage_of_inserted(database, hash));
        self.notify(EventClasses::NEW, "new", database, key);
        self.settle();
        let table = &mut self.databases[usize::from(database)].table;
        let position = table.insert(&self.hasher, (hash, key), content, stamp);
        self.open_new(database, position);
        position
    }

    #[inline]
    fn insert_new(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        content: Content<'_>,
        deadline: Deadline,
    ) {
        let fields = content.field_deadline();
        let position = self.insert_at(database, (hash, key), content);
        let deadline = self.deadline_of_written(0, deadline);
        self.touch(database, hash, key);
        self.move_field_deadline(database, hash, 0, fields);
        self.move_deadline(database, position, deadline);
    }

    /// Signals a change to all clients interested in the key.
    #[inline]
    fn touch(&mut self, database: u8, hash: u64, key: &[u8]) {
        if !self.interest.is_empty() {
            self.notify_interested(database, hash, key);
        }
    }

    /// Like [`Keyspace::touch`], for the key at a position.
    #[inline(always)]
    fn touch_at(&mut self, database: u8, hash: u64, position: Position) {
        if !self.interest.is_empty() {
            let key = self.databases[usize::from(database)].table.key(position);
            self.interest.touch(database, hash, key, |key| self.hasher.hash(key));
            self.events.note();
        }
    }

    #[inline(always)]
    fn snapshot_needs(&self, database: u8, hash: u64, position: Position) -> bool {
        self.snapshot_iter.as_ref().is_some_and(|snapshot_iter| {
            let stamp = self.databases[usize::from(database)].table.stamp(position);
            snapshot_iter.needs(database, hash, stamp)
        })
    }

    /// Lets the snapshot iterator preserve an entry that is about to be modified or removed.
    #[inline(always)]
    fn before_change(&mut self, database: u8, hash: u64, position: Position) {
        if self.snapshot_needs(database, hash, position)
            && let Some(snapshot_iter) = &mut self.snapshot_iter
        {
            let table = &mut self.databases[usize::from(database)].table;
            snapshot_iter.keep_copy(database, hash, table, position);
        }
    }

    fn remove_at(&mut self, database: u8, hash: u64, position: Position) {
        if self.undo.is_on {
            self.remove_and_save(database, hash, position);
        } else if self.snapshot_needs(database, hash, position) {
            let entry = self.take_at(database, hash, position);
            if let Some(snapshot_iter) = &mut self.snapshot_iter {
                snapshot_iter.keep(database, entry);
            }
        } else if let Some(value) = self.unlink(database, hash, position, RemovedValue::take_large)
        {
            self.free_value_lazily(value);
        }
    }

    fn take_at(&mut self, database: u8, hash: u64, position: Position) -> Entry {
        self.unlink(database, hash, position, Table::take_entry)
    }

    /// Removes an entry, after `take` has moved out what the caller wants to keep.
    #[inline]
    fn unlink<T>(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        take: impl FnOnce(&mut Table, Position) -> T,
    ) -> T {
        self.note(database, position, Change::Whole);
        self.settle();
        self.touch_at(database, hash, position);
        let home = &mut self.databases[usize::from(database)];
        let entry = home.table.at(position);
        let (size, fields) = (entry.size(), entry.value.field_deadline());
        self.usage.note_removal(database, hash, entry.usage());
        home.size -= size;
        self.account.forget(size);
        let taken = take(&mut home.table, position);
        home.table.remove(&self.hasher, position);
        self.move_field_deadline(database, hash, fields, 0);
        taken
    }

    #[inline]
    fn move_deadline(&mut self, database: u8, position: Position, deadline: Deadline) {
        let deadline_ms = match deadline {
            Deadline::Clear => 0,
            Deadline::Keep => return,
            Deadline::At(at_ms) => at_ms.max(1),
        };
        self.databases[usize::from(database)].table.set_deadline(position, deadline_ms);
    }
}
