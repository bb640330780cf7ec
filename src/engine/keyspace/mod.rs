//! The databases: keys, values, deadlines. Knows neither commands nor RESP.
//!
//! A key exists iff its deadline is after the clock, and so does a field of a hash. The clock moves
//! only with the log entries that are applied: [`Keyspace::begin`]. Reads never change anything; a
//! write that meets an expired key removes it first. The order of keys is given by the hash of
//! their bytes alone, so it is the same on all nodes whatever the history of their tables.

mod databases;
mod encoding;
mod events;
mod eviction;
mod expiry;
mod fields;
mod import;
mod interest;
mod journal;
mod memory;
mod numbers;
mod parts;
mod prefetch;
mod recovery;
mod scan;
mod segment;
mod snapshot_iter;
mod stats;
#[cfg(test)]
mod tests;
mod undo;
mod usage;
mod watch;

use std::cell::Cell;

use super::bytes::SmallBytes;
use super::error::CommandError;
use super::notifications::EventClasses;
use super::types::string::StringValue;
use super::value::{Kind, Value};
use crate::numbers::Millis;
use crate::shared_bytes::{SHARED_LEN_MIN, SharedBytes};
use encoding::EncodingLimits;
pub use events::Changed;
use events::Events;
use expiry::Deadlines;
use interest::Interest;
pub use interest::{Place, SessionId, WatchError, Watching};
pub(super) use journal::{Change, Journal, Note, Removed};
use memory::Account;
pub use parts::Part;
pub use prefetch::WARM_RUN;
pub(super) use scan::digest_of;
pub use segment::Entry;
use segment::{Hasher, Position, Segment, Table};
use snapshot_iter::{LazyFreeQueue, SnapshotIter};
pub use snapshot_iter::{Visit, WalkProgress};
pub use stats::KeyspaceStats;
use undo::{Sealed, Undo};
use usage::Usage;

pub use databases::{DATABASE_COUNT, DATABASES_DEFAULT, DATABASES_MAX, database_among};
pub use eviction::{Victim, Victims};

pub struct Keyspace {
    databases: Vec<Database>,
    hasher: Hasher,
    hash_seed: u64,
    clock_ms: Millis,
    version: u64,
    /// The walk over a former state, while there is one. Code that changes or removes an entry
    /// first asks whether the walk still needs it.
    snapshot_iter: Option<Box<SnapshotIter>>,
    lazy_free: LazyFreeQueue,
    /// Clients that watch, wait for or track keys: they are told when an entry changes or goes.
    interest: Interest,
    events: Events,
    journal: Option<Box<Journal>>,
    undo: Undo,
    sealed: Sealed,
    account: Account,
    encoding_limits: EncodingLimits,
    usage: Usage,
    hits: Cell<u64>,
    misses: Cell<u64>,
    expired: u64,
    expired_fields: u64,
    evicted: u64,
    /// When the next field of all hashes is due.
    fields_due_ms: Millis,
    /// Due keys stay, unseen by reads, until a write meets them.
    keeps_expired: bool,
    /// The source of an import decides when keys go.
    imports: bool,
    /// The buffers with the arguments of the commands that run, if long values may keep them.
    sources: Vec<SharedBytes>,
}

#[derive(Default)]
struct Database {
    table: Table,
    deadlines: Deadlines,
    /// The first deadline of each hash with fields that expire.
    field_deadlines: Deadlines,
    /// How many keys have a deadline.
    volatile: usize,
    /// The account of all its entries but the open one.
    bytes: usize,
}

/// The change to the deadline of a key that is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    Clear,
    Keep,
    At(Millis),
}

/// Whether the clients that are interested in a key are told of a change at once.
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
            clock_ms: 0,
            version: 0,
            snapshot_iter: None,
            lazy_free: LazyFreeQueue::default(),
            interest: Interest::default(),
            events: Events::default(),
            journal: None,
            undo: Undo::default(),
            sealed: Sealed::default(),
            account: Account::default(),
            encoding_limits: EncodingLimits::default(),
            usage: Usage::default(),
            hits: Cell::new(0),
            misses: Cell::new(0),
            expired: 0,
            expired_fields: 0,
            evicted: 0,
            fields_due_ms: fields::NEVER,
            keeps_expired: false,
            imports: false,
            sources: Vec::new(),
        }
    }

    /// The seed is equal on all nodes of a cluster, since it decides the order of SCAN.
    pub fn hash_seed(&self) -> u64 {
        self.hash_seed
    }

    /// Begins log entry `index`, whose time is `at_ms`: all that follows is its work.
    pub fn begin(&mut self, index: u64, at_ms: Millis) {
        self.version = index;
        self.clock_ms = self.clock_ms.max(at_ms);
        self.usage.move_to(at_ms);
        self.lazy_free.free_some();
    }

    /// Index of the log entry being applied.
    pub fn entry_index(&self) -> u64 {
        self.version
    }

    /// The clock that decides expiry, moved by each entry that is applied.
    pub fn clock_ms(&self) -> Millis {
        self.clock_ms
    }

    /// How many keys a database holds, with those that are due but not yet removed.
    pub fn len(&self, database: u8) -> usize {
        self.databases[usize::from(database)].table.len()
    }

    pub fn is_empty(&self, database: u8) -> bool {
        self.len(database) == 0
    }

    /// How many keys of a database have a deadline.
    pub fn volatile_len(&self, database: u8) -> usize {
        self.databases[usize::from(database)].volatile
    }

    /// The mean time that is left to the keys of a database that have a deadline; 0 without any.
    pub fn mean_ttl_ms(&self, database: u8) -> Millis {
        let mean = self.databases[usize::from(database)].deadlines.mean();
        mean.map_or(0, |deadline_ms| deadline_ms.saturating_sub(self.clock_ms()))
    }

    /// How many hashes of a database have fields with a deadline.
    pub fn expiring_hash_len(&self, database: u8) -> usize {
        self.databases[usize::from(database)].field_deadlines.len()
    }

    #[inline]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(key)
    }

    #[inline]
    fn is_live(&self, entry: &Entry) -> bool {
        let is_over = || match &entry.value {
            Value::Hash(hash) => hash.is_over(self.clock_ms),
            _ => false,
        };
        (entry.deadline_ms == 0 || entry.deadline_ms > self.clock_ms)
            && !(self.fields_are_due() && is_over())
    }

    /// A live entry, without counting as a hit or miss.
    #[inline]
    pub fn peek(&self, database: u8, key: &[u8]) -> Option<&Entry> {
        let entry = self.databases[usize::from(database)].table.find(self.hash(key), key)?;
        self.is_live(entry).then_some(entry)
    }

    /// [`Keyspace::peek`] that reports a miss as an event.
    pub fn peek_or_miss(&self, database: u8, key: &[u8]) -> Option<&Entry> {
        let entry = self.peek(database, key);
        if entry.is_none() {
            self.notify(EventClasses::MISS, "keymiss", database, key);
        }
        entry
    }

    /// A live entry, counted as a hit or miss.
    #[inline]
    pub fn entry(&self, database: u8, key: &[u8]) -> Option<&Entry> {
        let entry = self.peek_or_miss(database, key);
        let counter = if let Some(entry) = entry {
            self.usage.note(entry);
            &self.hits
        } else {
            &self.misses
        };
        counter.set(counter.get() + 1);
        entry
    }

    /// A live value, not to be changed.
    #[inline]
    pub fn get(&self, database: u8, key: &[u8]) -> Option<&Value> {
        self.entry(database, key).map(|entry| &entry.value)
    }

    /// A live value, to be changed: its version moves on.
    #[inline]
    pub fn get_mut(&mut self, database: u8, key: &[u8]) -> Option<&mut Value> {
        let hash = self.hash(key);
        let position = self.live_position(database, hash, key)?;
        self.before_change(database, hash, position);
        self.touch(database, hash, key);
        self.open(database, position, Change::InPlace);
        let entry = self.databases[usize::from(database)].table.at_mut(position);
        entry.set_version(self.version);
        self.usage.note(entry);
        Some(&mut entry.value)
    }

    /// The index of the entry that last changed the key; 0 when there is no such key.
    #[cfg(test)]
    pub fn version(&self, database: u8, key: &[u8]) -> u64 {
        self.peek(database, key).map_or(0, Entry::version)
    }

    /// Replaces the value of the key, if any, without a deadline.
    pub fn insert(&mut self, database: u8, key: &[u8], value: Value) {
        self.store(database, key, value, Deadline::Clear);
    }

    /// Replaces the value of the key, if any.
    pub fn store(&mut self, database: u8, key: &[u8], value: Value, deadline: Deadline) {
        let hash = self.hash(key);
        match self.live_position(database, hash, key) {
            Some(position) => {
                self.open(database, position, Change::Whole);
                let entry = self.databases[usize::from(database)].table.at_mut(position);
                let fields = (entry.value.field_deadline(), value.field_deadline());
                match &mut self.snapshot_iter {
                    Some(snapshot_iter) if snapshot_iter.needs(database, hash, entry) => {
                        snapshot_iter.exchange(database, entry, value);
                    }
                    _ => entry.value = value,
                }
                entry.set_version(self.version);
                self.usage.note(entry);
                let old_ms = entry.deadline_ms;
                let deadline = self.deadline_of_written(old_ms, deadline);
                self.touch(database, hash, key);
                self.move_field_deadline(database, hash, fields.0, fields.1);
                self.move_deadline(database, hash, position, deadline);
            }
            None => self.insert_new(database, hash, key, value, deadline),
        }
    }

    /// [`Keyspace::store`] for a string, which takes the place of a string of the same length
    /// without an allocation.
    #[inline]
    pub fn store_string(&mut self, database: u8, key: &[u8], bytes: &[u8], deadline: Deadline) {
        if bytes.len() >= SHARED_LEN_MIN {
            return self.store_long(database, key, bytes, deadline);
        }
        let hash = self.hash(key);
        match self.live_position(database, hash, key) {
            Some(at) if deadline == Deadline::Clear && self.overwrite(database, at, bytes) => {
                self.touch(database, hash, key);
            }
            Some(position) => {
                self.open(database, position, Change::Whole);
                let entry = self.databases[usize::from(database)].table.at_mut(position);
                let fields = entry.value.field_deadline();
                match &mut self.snapshot_iter {
                    Some(snapshot_iter) if snapshot_iter.needs(database, hash, entry) => {
                        snapshot_iter.exchange(database, entry, Value::string(bytes));
                    }
                    _ => match &mut entry.value {
                        Value::String(string) => string.set(bytes),
                        value => *value = Value::string(bytes),
                    },
                }
                entry.set_version(self.version);
                self.usage.note(entry);
                let old_ms = entry.deadline_ms;
                let deadline = self.deadline_of_written(old_ms, deadline);
                self.touch(database, hash, key);
                self.move_field_deadline(database, hash, fields, 0);
                self.move_deadline(database, hash, position, deadline);
            }
            None => self.insert_new(database, hash, key, Value::string(bytes), deadline),
        }
    }

    /// The short way for the usual SET: nobody needs the former string, and neither the size of the
    /// entry nor a deadline changes. Returns false, and changes nothing, in any other case.
    #[inline(always)]
    fn overwrite(&mut self, database: u8, position: Position, bytes: &[u8]) -> bool {
        if self.snapshot_iter.is_some()
            | self.journal.is_some()
            | self.undo.is_on
            | self.bounds_deadlines()
        {
            return false;
        }
        let entry = self.databases[usize::from(database)].table.at_mut(position);
        let Value::String(string) = &mut entry.value else { return false };
        let is_done = entry.deadline_ms == 0 && string.overwrite(bytes);
        if is_done {
            entry.set_version(self.version);
            self.usage.note(entry);
        }
        is_done
    }

    #[cold]
    fn store_long(&mut self, database: u8, key: &[u8], bytes: &[u8], deadline: Deadline) {
        let string = self.string_of(bytes);
        self.store(database, key, Value::String(string), deadline);
    }

    /// A string of these bytes, without a copy if they are long and lie in one of the sources.
    pub fn string_of(&self, bytes: &[u8]) -> StringValue {
        let is_long = bytes.len() >= SHARED_LEN_MIN;
        let sources = if is_long { &self.sources[..] } else { &[] };
        let shared = sources.iter().find_map(|source| source.find(bytes));
        shared.map_or_else(|| StringValue::from_bytes(bytes), StringValue::from_shared)
    }

    /// The commands that run next have their arguments in `sources`, until this is called again.
    /// Long values may then keep these in place of a copy.
    pub fn set_sources(&mut self, sources: Vec<SharedBytes>) {
        self.sources = sources;
    }

    /// Puts an entry back as another node has it, with its deadline and version. Returns false, and
    /// changes nothing, when the key is there already.
    #[must_use]
    pub fn restore(&mut self, database: u8, entry: Entry) -> bool {
        let hash = self.hash(&entry.key);
        let home = &mut self.databases[usize::from(database)];
        if home.table.find(hash, &entry.key).is_some() {
            return false;
        }
        if entry.deadline_ms != 0 {
            home.deadlines.insert(entry.deadline_ms, hash);
            home.volatile += 1;
        }
        let fields = entry.value.field_deadline();
        entry.set_usage(self.usage.of_new());
        self.settle();
        let table = &mut self.databases[usize::from(database)].table;
        let position = table.insert(&self.hasher, hash, entry);
        self.open_new(database, position);
        self.move_field_deadline(database, hash, 0, fields);
        self.settle();
        true
    }

    /// Takes the place of `previous`: continues its counts, and frees it bit by bit.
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

    /// Gives a live key a deadline, or none. Returns false when there is no such key.
    pub fn set_deadline(&mut self, database: u8, key: &[u8], deadline: Deadline) -> bool {
        let hash = self.hash(key);
        let Some(position) = self.live_position(database, hash, key) else { return false };
        self.before_change(database, hash, position);
        self.touch(database, hash, key);
        self.open(database, position, Change::Deadline);
        self.databases[usize::from(database)].table.at_mut(position).set_version(self.version);
        let deadline = self.deadline_of_told(deadline);
        self.move_deadline(database, hash, position, deadline);
        true
    }

    /// Moves value and deadline from one key to another, over whatever that held. Returns false
    /// when there is nothing to move.
    pub fn rename(&mut self, database: u8, from: &[u8], to: &[u8]) -> bool {
        self.relocate(database, from, database, to)
    }

    /// [`Keyspace::rename`] where the other key may be in another database.
    pub fn relocate(&mut self, database: u8, from: &[u8], target: u8, to: &[u8]) -> bool {
        let hash = self.hash(from);
        let Some(position) = self.live_position(database, hash, from) else { return false };
        self.before_change(database, hash, position);
        self.end_undo_log();
        // Replicas move the value themselves, so the steps below leave no notes.
        let mut journal = self.journal.take();
        let entry = self.take_at(database, hash, position);
        if let Some(journal) = &mut journal {
            journal.note_move(database, &entry, target, to);
        }
        let deadline = match entry.deadline_ms {
            0 => Deadline::Clear,
            at_ms => Deadline::At(at_ms),
        };
        self.remove(target, to);
        let is_saving = self.undo.is_on;
        self.undo.is_on = is_saving && !self.save_move(database, &entry, (target, to));
        self.store(target, to, entry.value, deadline);
        self.undo.is_on = is_saving;
        self.journal = journal;
        true
    }

    /// The value as `K`; `Ok(None)` when there is no such key.
    #[inline]
    pub fn read<K: Kind>(&self, database: u8, key: &[u8]) -> Result<Option<&K>, CommandError> {
        self.get(database, key).map(K::of).transpose()
    }

    /// The value as `K`, to be changed; `Ok(None)` when there is no such key.
    #[inline]
    pub fn change<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<&mut K>, CommandError> {
        self.change_if_there(database, key, Notify::Yes)
    }

    /// [`Keyspace::change`] that does not tell the clients that watch the key or wait for it: the
    /// caller does so by [`Keyspace::tell`] if there was a change.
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

    /// The value as `K`, made empty when there is no such key.
    #[inline]
    pub fn change_or_create<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<&mut K, CommandError> {
        let (hash, position) = self.find_or_create::<K>(database, key);
        self.change_at(database, hash, position, Notify::Yes)
    }

    /// [`Keyspace::change_quietly`] of a key that is made when it is not there.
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
                let position = self.insert_at(database, hash, key, K::empty());
                if self.bounds_deadlines() {
                    let deadline = self.deadline_of_written(0, Deadline::Clear);
                    self.move_deadline(database, hash, position, deadline);
                }
                position
            }
        };
        (hash, position)
    }

    /// Tells only the clients that wait for the key of a change.
    pub fn tell_waiters(&mut self, database: u8, key: &[u8]) {
        self.interest.touch_waiters(database, self.hasher.hash(key), key);
    }

    /// Tells the clients that watch the key or wait for it of a change.
    #[inline]
    pub fn tell(&mut self, database: u8, key: &[u8]) {
        if !self.interest.is_empty() {
            self.touch(database, self.hash(key), key);
        }
    }

    /// Removes the key if its collection has become empty, as Redis does. Returns whether it did.
    pub fn remove_if_empty<K: Kind>(&mut self, database: u8, key: &[u8]) -> bool {
        let is_empty = |entry: &Entry| matches!(K::of(&entry.value), Ok(value) if value.is_empty());
        self.peek(database, key).is_some_and(is_empty) && self.remove(database, key)
    }

    /// The position of a live key. Removes its fields that are due, and the key itself if it has
    /// expired, so only writes may call this.
    #[inline]
    fn live_position(&mut self, database: u8, hash: u64, key: &[u8]) -> Option<Position> {
        let table = &self.databases[usize::from(database)].table;
        let position = table.position(hash, key)?;
        let is_due = (1..=self.clock_ms).contains(&table.at(position).deadline_ms);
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
        match &entry.value {
            Value::Hash(fields) if entry.deadline_ms == 0 || entry.deadline_ms > self.clock_ms => {
                self.expired_fields += fields.len() as u64;
                self.notify(EventClasses::HASH, "hexpired", database, key);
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

    #[inline]
    fn change_at<K: Kind>(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        notify: Notify,
    ) -> Result<&mut K, CommandError> {
        let entry = self.databases[usize::from(database)].table.at_mut(position);
        if let Some(snapshot_iter) = &mut self.snapshot_iter
            && snapshot_iter.needs(database, hash, entry)
        {
            // A value of another type stays as it is.
            K::of(&entry.value)?;
            snapshot_iter.keep_copy(database, entry);
        }
        K::of(&entry.value)?;
        self.open(database, position, Change::InPlace);
        let entry = self.databases[usize::from(database)].table.at_mut(position);
        entry.set_version(self.version);
        self.usage.note(entry);
        let value = K::of_mut(&mut entry.value)?;
        if notify == Notify::Yes && !self.interest.is_empty() {
            self.interest.touch(database, hash, &entry.key, |key| self.hasher.hash(key));
            self.events.note();
        }
        Ok(value)
    }

    #[inline]
    fn insert_at(&mut self, database: u8, hash: u64, key: &[u8], value: Value) -> Position {
        let entry = Entry::new(SmallBytes::new(key), value, 0, self.version);
        entry.set_usage(self.usage.of_new());
        self.notify(EventClasses::NEW, "new", database, key);
        self.settle();
        let table = &mut self.databases[usize::from(database)].table;
        let position = table.insert(&self.hasher, hash, entry);
        self.open_new(database, position);
        position
    }

    #[inline]
    fn insert_new(
        &mut self,
        database: u8,
        hash: u64,
        key: &[u8],
        value: Value,
        deadline: Deadline,
    ) {
        let fields = value.field_deadline();
        let position = self.insert_at(database, hash, key, value);
        let deadline = self.deadline_of_written(0, deadline);
        self.touch(database, hash, key);
        self.move_field_deadline(database, hash, 0, fields);
        self.move_deadline(database, hash, position, deadline);
    }

    /// Tells all clients that are interested in the key of a change.
    #[inline]
    fn touch(&mut self, database: u8, hash: u64, key: &[u8]) {
        if !self.interest.is_empty() {
            self.notify_interested(database, hash, key);
        }
    }

    /// Lets the walk keep the entry, which is about to change or to be removed.
    #[inline]
    fn before_change(&mut self, database: u8, hash: u64, position: Position) {
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            let entry = self.databases[usize::from(database)].table.at(position);
            if snapshot_iter.needs(database, hash, entry) {
                snapshot_iter.keep_copy(database, entry);
            }
        }
    }

    fn remove_at(&mut self, database: u8, hash: u64, position: Position) {
        if self.undo.is_on {
            return self.remove_and_save(database, hash, position);
        }
        let entry = self.take_at(database, hash, position);
        if let Some(snapshot_iter) = &mut self.snapshot_iter
            && snapshot_iter.needs(database, hash, &entry)
        {
            snapshot_iter.keep(database, entry);
        }
    }

    fn take_at(&mut self, database: u8, hash: u64, position: Position) -> Entry {
        self.note(database, position, Change::Whole);
        self.settle();
        let home = &mut self.databases[usize::from(database)];
        let entry = home.table.remove(&self.hasher, position);
        home.bytes -= entry.bytes();
        self.account.forget(entry.bytes());
        if entry.deadline_ms != 0 {
            home.unlist(&self.hasher, entry.deadline_ms, hash);
        }
        self.touch(database, hash, &entry.key);
        self.move_field_deadline(database, hash, entry.value.field_deadline(), 0);
        entry
    }

    #[inline]
    fn move_deadline(&mut self, database: u8, hash: u64, position: Position, deadline: Deadline) {
        let home = &mut self.databases[usize::from(database)];
        let entry = home.table.at_mut(position);
        let new = match deadline {
            Deadline::Clear => 0,
            Deadline::Keep => return,
            Deadline::At(at_ms) => at_ms.max(1),
        };
        let old = std::mem::replace(&mut entry.deadline_ms, new);
        if old == new {
            return;
        }
        if old != 0 {
            home.unlist(&self.hasher, old, hash);
        }
        if new != 0 {
            home.deadlines.insert(new, hash);
            home.volatile += 1;
        }
    }
}

impl Database {
    /// Notes that an entry has lost its deadline, unless another one with the same hash shares it.
    fn unlist(&mut self, hasher: &Hasher, deadline_ms: Millis, hash: u64) {
        self.volatile -= 1;
        let shares =
            |entry: &Entry| entry.deadline_ms == deadline_ms && hasher.hash(&entry.key) == hash;
        if !self.table.with_hash(hash).any(shares) {
            self.deadlines.remove(deadline_ms, hash);
        }
    }
}
