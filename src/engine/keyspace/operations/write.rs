//! Inserts, modifies and removes keys.

use super::fields;
use super::memory::Scope;
use crate::base::shared_bytes::{STORED_IN_PLACE_LEN_MIN, SharedBytes};
use crate::engine::base::bytes::are_same;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::settings::Settings;
use crate::engine::keyspace::entry::Stamp;
use crate::engine::keyspace::removed_value::RemovedValue;
use crate::engine::keyspace::table::{Content, Position, Table};
use crate::engine::keyspace::{Change, Deadline, Entry, EntryRef, Keyspace, Notify};
use crate::engine::types::encoding_limits::EncodingLimits;
use crate::engine::types::string::StringValue;
use crate::engine::types::value::{Kind, Readable, Value};

impl Keyspace {
    /// Looks up a live value for writing, and bumps its version.
    #[inline]
    pub fn get_mut(&mut self, database: u8, key: &[u8]) -> Option<&mut Value> {
        let hash = self.hash(key);
        let position = self.live_position(database, hash, key)?;
        self.begin_change(database, hash, position, Notify::Yes, Scope::Entry);
        Some(self.databases[database].table.value_mut(&self.hasher, position))
    }

    /// The index of the log entry that last modified the key, or 0 if the key does not exist.
    #[cfg(test)]
    pub(crate) fn version(&self, database: u8, key: &[u8]) -> u64 {
        self.peek(database, key).map_or(0, |entry| entry.version())
    }

    /// Sets the key's value and clears its TTL.
    pub fn insert(&mut self, database: u8, key: &[u8], value: Value) {
        self.store(database, key, value, Deadline::Clear);
    }

    /// Sets the key's value, replacing any existing one.
    pub(crate) fn store(&mut self, database: u8, key: &[u8], value: Value, deadline: Deadline) {
        let hash = self.hash(key);
        let content = Content::Value(value);
        match self.live_position(database, hash, key) {
            Some(position) => self.replace(database, (hash, key), position, content, deadline),
            None => self.insert_new(database, (hash, key), content, deadline),
        }
    }

    pub(super) fn replace(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        position: Position,
        content: Content<'_>,
        deadline: Deadline,
    ) {
        let old_type = self.overwritten_type(database, key);
        self.open(database, position, Change::Whole, Scope::Entry);
        let table = &mut self.databases[database].table;
        let old = table.at(position);
        let (old_ms, fields) =
            (old.deadline_ms, (old.value.field_deadline(), content.field_deadline()));
        if self.undo.is_on {
            self.save_replaced(database, (hash, key), position);
        } else if let Some(snapshot_iter) = &mut self.snapshot_iter
            && snapshot_iter.needs(database, hash, old.stamp)
        {
            snapshot_iter.keep(database, table.take_entry(position));
        }
        self.databases[database].table.set(&self.hasher, position, key, content);
        self.mark_written(database, position);
        let deadline = self.deadline_of_written(old_ms, deadline);
        self.touch(database, hash, key);
        self.move_field_deadline(database, hash, fields.0, fields.1);
        self.move_deadline(database, position, deadline);
        self.notify_overwritten(database, key, old_type);
    }

    /// Gives an entry the current version, and counts the write as an access.
    #[inline(always)]
    pub(super) fn mark_written(&self, database: u8, position: Position) {
        let stamp = self.databases[database].table.stamp(position);
        stamp.set_version(self.version);
        self.usage.note_write(stamp);
    }

    /// Restores an entry from a snapshot, with its deadline and version. Does nothing and returns
    /// false if the key already exists.
    #[must_use]
    pub fn restore(&mut self, database: u8, entry: Entry) -> bool {
        self.restore_with_usage(database, entry, None)
    }

    /// Like [`Keyspace::restore`], with the entry's usage bits if they are known.
    #[must_use]
    pub(crate) fn restore_with_usage(
        &mut self,
        database: u8,
        entry: Entry,
        usage: Option<u64>,
    ) -> bool {
        let Entry { key, value, deadline, stamp } = entry;
        let hash = self.hash(&key);
        if self.databases[database].table.position(hash, &key).is_some() {
            return false;
        }
        let fields = value.view().field_deadline();
        stamp.set_usage(usage.unwrap_or_else(|| self.usage.of_new()));
        self.settle();
        let table = &mut self.databases[database].table;
        let position = table.insert(&self.hasher, (hash, &key), Content::Value(value), stamp);
        table.set_deadline(position, deadline);
        self.open_new(database, position);
        self.move_field_deadline(database, hash, 0, fields);
        self.settle();
        true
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
    pub(crate) fn set_deadline(&mut self, database: u8, key: &[u8], deadline: Deadline) -> bool {
        let hash = self.hash(key);
        let Some(position) = self.live_position(database, hash, key) else { return false };
        self.before_change(database, hash, position);
        self.touch(database, hash, key);
        self.open(database, position, Change::Deadline, Scope::Entry);
        match self.usage.is_lrm {
            true => self.mark_written(database, position),
            false => self.databases[database].table.stamp(position).set_version(self.version),
        }
        let deadline = self.deadline_of_explicit(deadline);
        self.move_deadline(database, position, deadline);
        true
    }

    /// Moves a value and its TTL to another key, overwriting that key. Returns false if `from` does
    /// not exist.
    pub(crate) fn rename(&mut self, database: u8, from: &[u8], to: &[u8]) -> bool {
        self.relocate(database, from, database, to)
    }

    /// Like [`Keyspace::rename`], but the target may be in another database.
    pub(crate) fn relocate(&mut self, database: u8, from: &[u8], target: u8, to: &[u8]) -> bool {
        let hash = self.hash(from);
        let Some(position) = self.live_position(database, hash, from) else { return false };
        self.before_change(database, hash, position);
        self.end_undo_log();
        // Replicas move the value themselves, so the steps below must not be journaled.
        let mut journal = self.journal.take();
        let entry = self.take_at(database, hash, position);
        if let Some(journal) = journal.as_mut().filter(|_| !self.is_hidden(target, to)) {
            journal.note_move(database, entry.view(), target, to);
        }
        let deadline = entry.deadline.into();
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

    /// The value as `K`, for writing; `Ok(None)` when there is no such key.
    #[inline]
    pub(crate) fn change<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<&mut K>, CommandError> {
        self.change_if_there(database, key, Notify::Yes)
    }

    /// Like [`Keyspace::change`], but does not notify watching or blocked clients. The caller must
    /// call [`Keyspace::tell`] if it modifies the value.
    #[inline]
    pub(crate) fn change_quietly<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<Option<&mut K>, CommandError> {
        self.change_if_there(database, key, Notify::No)
    }

    #[inline]
    pub(super) fn change_if_there<K: Kind>(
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
    pub(crate) fn change_or_create<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<&mut K, CommandError> {
        let (hash, position) = self.find_or_create::<K>(database, key);
        self.change_at(database, hash, position, Notify::Yes)
    }

    /// Like [`Keyspace::change_quietly`], but creates the key if it does not exist.
    #[inline]
    pub(crate) fn change_or_create_quietly<K: Kind>(
        &mut self,
        database: u8,
        key: &[u8],
    ) -> Result<&mut K, CommandError> {
        let (hash, position) = self.find_or_create::<K>(database, key);
        self.change_at(database, hash, position, Notify::No)
    }

    #[inline]
    pub(super) fn find_or_create<K: Kind>(&mut self, database: u8, key: &[u8]) -> (u64, Position) {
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

    /// Removes the key if its collection has become empty, as Redis does. Returns whether it did.
    pub(crate) fn remove_if_empty<K>(&mut self, database: u8, key: &[u8]) -> bool
    where
        K: Kind + for<'a> Readable<Ref<'a> = &'a K> + 'static,
    {
        let is_empty = |entry: EntryRef<'_>| K::read(entry.value).is_ok_and(K::is_empty);
        self.peek(database, key).is_some_and(is_empty) && self.remove(database, key)
    }

    /// The position of a live key. Removes the key or its fields if they have expired, so only
    /// writes may call this.
    #[inline(always)]
    pub(super) fn live_position(
        &mut self,
        database: u8,
        hash: u64,
        key: &[u8],
    ) -> Option<Position> {
        #[cfg(test)]
        self.trace_lookup(database, key);
        let table = &self.databases[database].table;
        let mut position = self.candidate(table, || hash)?;
        if !are_same(table.key(position), key) {
            position = self.search(table, key)?;
        }
        self.keep_live(database, hash, position, key)
    }

    /// Removes whatever has expired of an entry. Returns its position if it remains.
    #[inline(always)]
    pub(super) fn keep_live(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        key: &[u8],
    ) -> Option<Position> {
        let table = &self.databases[database].table;
        let is_due = (1..=self.clock_ms).contains(&table.deadline(position));
        match is_due || self.fields_are_due() {
            true => self.remove_due(database, hash, position, key),
            false => Some(position),
        }
    }

    #[cold]
    pub(super) fn remove_due(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        key: &[u8],
    ) -> Option<Position> {
        let entry = self.databases[database].table.at(position);
        if self.is_live(entry) {
            if self.fields_are_due() {
                self.remove_due_fields(database, hash, position, usize::MAX);
            }
            return Some(position);
        }
        match entry.value.expiring_fields() {
            Some(fields) if entry.deadline_ms == 0 || entry.deadline_ms > self.clock_ms => {
                let names = fields.expiring_fields().map(|(name, _)| name);
                self.counters.expired_fields += fields.len() as u64;
                self.notify_fields(fields::expiry_event(entry.value), (database, key), names);
                self.notify(EventClasses::GENERIC, "del", database, key);
            }
            _ => {
                self.counters.expired += 1;
                self.notify(EventClasses::EXPIRED, "expired", database, key);
            }
        }
        self.remove_at(database, hash, position);
        None
    }

    #[inline(always)]
    pub(super) fn change_at<K: Kind>(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        notify: Notify,
    ) -> Result<&mut K, CommandError> {
        let value = self.databases[database].table.value(position);
        if K::read(value).is_err() && !K::is_type_of(value) {
            return Err(CommandError::WrongType);
        }
        self.begin_change(database, hash, position, notify, Scope::of(value));
        K::of_mut(self.databases[database].table.value_mut(&self.hasher, position))
    }

    /// Prepares an entry for a change of its value in place.
    #[inline(always)]
    pub(super) fn begin_change(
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
    pub(super) fn insert_at(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        content: Content<'_>,
    ) -> Position {
        let stamp = Stamp::new(self.version, self.usage_of_inserted(database, hash));
        self.notify(EventClasses::NEW, "new", database, key);
        self.settle();
        let table = &mut self.databases[database].table;
        let position = table.insert(&self.hasher, (hash, key), content, stamp);
        self.open_new(database, position);
        position
    }

    #[inline]
    pub(super) fn insert_new(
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
    pub(super) fn touch(&mut self, database: u8, hash: u64, key: &[u8]) {
        if !self.interest.is_empty() {
            self.notify_interested(database, hash, key);
        }
    }

    /// Like [`Keyspace::touch`], for the key at a position.
    #[inline(always)]
    pub(super) fn touch_at(&mut self, database: u8, hash: u64, position: Position) {
        if !self.interest.is_empty() {
            let key = self.databases[database].table.key(position);
            self.interest.touch(database, hash, key, &self.hidden, |key| self.hasher.hash(key));
            self.events.note();
        }
    }

    #[inline(always)]
    pub(super) fn snapshot_needs(&self, database: u8, hash: u64, position: Position) -> bool {
        self.snapshot_iter.as_ref().is_some_and(|snapshot_iter| {
            let stamp = self.databases[database].table.stamp(position);
            snapshot_iter.needs(database, hash, stamp)
        })
    }

    /// Lets the snapshot iterator preserve an entry that is about to be modified or removed.
    #[inline(always)]
    pub(super) fn before_change(&mut self, database: u8, hash: u64, position: Position) {
        if self.snapshot_needs(database, hash, position)
            && let Some(snapshot_iter) = &mut self.snapshot_iter
        {
            let table = &mut self.databases[database].table;
            snapshot_iter.keep_copy(database, hash, table, position);
        }
    }

    pub(super) fn remove_at(&mut self, database: u8, hash: u64, position: Position) {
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

    pub(super) fn take_at(&mut self, database: u8, hash: u64, position: Position) -> Entry {
        self.unlink(database, hash, position, Table::take_entry)
    }

    /// Removes an entry, after `take` has moved out what the caller wants to keep.
    #[inline]
    pub(super) fn unlink<T>(
        &mut self,
        database: u8,
        hash: u64,
        position: Position,
        take: impl FnOnce(&mut Table, Position) -> T,
    ) -> T {
        self.note(database, position, Change::Whole);
        self.settle();
        self.touch_at(database, hash, position);
        let home = &mut self.databases[database];
        let entry = home.table.at(position);
        let (size, fields) = (entry.footprint(), entry.value.field_deadline());
        self.usage.note_removal(database, hash, entry.usage());
        home.size -= size;
        self.account.forget(size);
        let taken = take(&mut home.table, position);
        home.table.remove(&self.hasher, position);
        self.move_field_deadline(database, hash, fields, 0);
        taken
    }

    #[inline]
    pub(super) fn move_deadline(&mut self, database: u8, position: Position, deadline: Deadline) {
        let deadline = match deadline {
            Deadline::Clear => StoredDeadline::NONE,
            Deadline::Keep => return,
            Deadline::At(at_ms) => StoredDeadline::new(at_ms.max(1), false),
            Deadline::Absolute(at_ms) => StoredDeadline::new(at_ms.max(1), true),
        };
        self.databases[database].table.set_deadline(position, deadline);
    }

    /// Like [`Keyspace::store`], for a string.
    #[inline]
    pub fn store_string(&mut self, database: u8, key: &[u8], bytes: &[u8], deadline: Deadline) {
        if bytes.len() >= STORED_IN_PLACE_LEN_MIN {
            return self.store_long(database, key, bytes, deadline);
        }
        let hash = self.hash(key);
        let Some(position) = self.live_position(database, hash, key) else {
            return self.insert_new(database, (hash, key), Content::String(bytes), deadline);
        };
        if !self.overwrite(database, (hash, key), position, bytes, deadline) {
            self.replace(database, (hash, key), position, Content::String(bytes), deadline);
        }
    }

    /// The fast path for a typical SET or INCR: the old string is not needed, and the entry's size
    /// does not change. In any other case, does nothing and returns false.
    #[inline(always)]
    fn overwrite(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        position: Position,
        bytes: &[u8],
        deadline: Deadline,
    ) -> bool {
        if self.snapshot_iter.is_some()
            | self.journal.is_some()
            | self.undo.is_on
            | self.bounds_deadlines()
            | self.publishes_overwrites()
        {
            return false;
        }
        let table = &mut self.databases[database].table;
        let keeps_size = match deadline {
            Deadline::Keep => true,
            Deadline::Clear => table.deadline(position) == 0,
            Deadline::At(_) | Deadline::Absolute(_) => table.deadline(position) != 0,
        };
        if !keeps_size {
            return false;
        }
        let Some(stamp) = table.overwrite(position, key, bytes) else { return false };
        stamp.set_version(self.version);
        self.usage.note_write(stamp);
        self.touch(database, hash, key);
        if deadline.time().is_some() {
            self.move_deadline(database, position, deadline);
        }
        true
    }

    /// Adds to the integer in a string, and returns the sum; `Ok(None)` when there is no such key.
    #[inline]
    pub(crate) fn add_integer(
        &mut self,
        database: u8,
        key: &[u8],
        delta: i64,
    ) -> Result<Option<i64>, CommandError> {
        let hash = self.hash(key);
        let Some(position) = self.live_position(database, hash, key) else { return Ok(None) };
        let value = self.databases[database].table.value(position);
        let old = StringValue::read(value)?.integer();
        let Some(sum) = old.and_then(|old| old.checked_add(delta)) else {
            // A failed increment changes the version too, which digests cover.
            self.begin_change(database, hash, position, Notify::No, Scope::Entry);
            return Err(old.map_or(CommandError::NotInteger, |_| CommandError::Overflow));
        };
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(sum).as_bytes();
        if !self.overwrite(database, (hash, key), position, digits, Deadline::Keep) {
            self.begin_change(database, hash, position, Notify::No, Scope::Entry);
            let table = &mut self.databases[database].table;
            table.set(&self.hasher, position, key, Content::String(digits));
            self.touch(database, hash, key);
        }
        Ok(Some(sum))
    }

    #[cold]
    fn store_long(&mut self, database: u8, key: &[u8], bytes: &[u8], deadline: Deadline) {
        let string = self.string_of(bytes);
        self.store(database, key, Value::String(string), deadline);
    }

    /// Creates a string value, without copying if the bytes are long and inside one of the source
    /// buffers.
    pub(crate) fn string_of(&self, bytes: &[u8]) -> StringValue {
        let is_long = bytes.len() >= STORED_IN_PLACE_LEN_MIN;
        let sources = if is_long { &self.sources[..] } else { &[] };
        let shared = sources.iter().find_map(|source| source.find(bytes));
        shared.map_or_else(|| StringValue::from_bytes(bytes), StringValue::from_shared)
    }

    /// Sets the buffers that hold the arguments of subsequent commands. Long values may share these
    /// buffers instead of copying from them.
    pub(crate) fn set_sources(&mut self, sources: Vec<SharedBytes>) {
        self.sources = sources;
    }

    /// Sets the limits for values modified from now on.
    pub(super) fn configure_encodings(&mut self, settings: &Settings) {
        self.settle();
        self.encoding_limits = EncodingLimits::of(settings);
        self.events.set_encoding_checks(self.encoding_limits.is_tight);
    }

    /// Converts the last modified value from its compact encoding if it exceeds a limit. Must be
    /// called after each command for which [`Keyspace::has_news`] is true.
    ///
    /// The entry is still open, so the snapshot iterator cannot have seen it in between. While
    /// limits below the built-in ones are configured, nothing else may leave an entry open.
    /// Otherwise a read, which runs on one node only, would convert the value on that node alone.
    pub(crate) fn keep_forms(&mut self) {
        if self.encoding_limits.is_tight {
            let encoding_limits = self.encoding_limits;
            if let Some(value) = self.open_value() {
                value.limit_encoding(&encoding_limits);
            }
            self.settle();
        }
    }
}
