//! Writes strings without building a [`Value`] first, where the table can copy them into place.

use super::memory::Scope;
use super::{Content, Deadline, Keyspace, Notify, Position};
use crate::engine::base::error::CommandError;
use crate::engine::types::string::StringValue;
use crate::engine::types::value::{Readable, Value};
use crate::shared_bytes::{SHARED_LEN_MIN, SharedBytes};

impl Keyspace {
    /// Like [`Keyspace::store`], for a string.
    #[inline]
    pub fn store_string(&mut self, database: u8, key: &[u8], bytes: &[u8], deadline: Deadline) {
        if bytes.len() >= SHARED_LEN_MIN {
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
            | self.tells_overwrites()
        {
            return false;
        }
        let table = &mut self.databases[usize::from(database)].table;
        let keeps_size = match deadline {
            Deadline::Keep => true,
            Deadline::Clear => table.deadline(position) == 0,
            Deadline::At(_) => table.deadline(position) != 0,
        };
        if !keeps_size {
            return false;
        }
        let Some(stamp) = table.overwrite(position, key, bytes) else { return false };
        stamp.set_version(self.version);
        self.usage.note_write(stamp);
        self.touch(database, hash, key);
        if let Deadline::At(_) = deadline {
            self.move_deadline(database, position, deadline);
        }
        true
    }

    /// Adds to the integer in a string, and returns the sum; `Ok(None)` when there is no such key.
    #[inline]
    pub fn add_integer(
        &mut self,
        database: u8,
        key: &[u8],
        delta: i64,
    ) -> Result<Option<i64>, CommandError> {
        let hash = self.hash(key);
        let Some(position) = self.live_position(database, hash, key) else { return Ok(None) };
        let value = self.databases[usize::from(database)].table.value(position);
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
            let table = &mut self.databases[usize::from(database)].table;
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
    pub fn string_of(&self, bytes: &[u8]) -> StringValue {
        let is_long = bytes.len() >= SHARED_LEN_MIN;
        let sources = if is_long { &self.sources[..] } else { &[] };
        let shared = sources.iter().find_map(|source| source.find(bytes));
        shared.map_or_else(|| StringValue::from_bytes(bytes), StringValue::from_shared)
    }

    /// Sets the buffers that hold the arguments of subsequent commands. Long values may share these
    /// buffers instead of copying from them.
    pub fn set_sources(&mut self, sources: Vec<SharedBytes>) {
        self.sources = sources;
    }
}
