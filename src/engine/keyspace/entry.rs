//! A key with its value, deadline and version: borrowed from a table, or owned.

use std::cell::Cell;
use std::hash::{Hash, Hasher};

use super::table;
use super::usage::{USAGE_BITS, USAGE_MASK};
use crate::engine::base::bytes::{INLINE_MAX, SmallBytes};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::types::value::{Value, ValueRef};
use crate::numbers::Millis;

/// The logical size of an entry, including up to [`INLINE_MAX`] bytes each of key and string.
const ENTRY_LOGICAL_BYTES: usize = 64;

const DEADLINE_LOGICAL_BYTES: usize = 24;

/// An item in the index of field deadlines, whose B-tree nodes are a little over half full.
const FIELD_DEADLINE_BYTES: usize = 28;

/// An entry's version and its node-local usage data. The version is the index of the log entry that
/// last modified the key. It has 44 bits, enough for 11 years at 50,000 entries per second.
#[derive(Clone, Debug, Default)]
pub(super) struct Stamp(Cell<u64>);

impl Stamp {
    #[inline]
    pub(crate) fn new(version: u64, usage: u64) -> Self {
        Self(Cell::new(version << USAGE_BITS | usage))
    }

    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.0.get() >> USAGE_BITS
    }

    #[inline]
    pub(crate) fn set_version(&self, version: u64) {
        self.0.set(version << USAGE_BITS | self.usage());
    }

    #[inline]
    pub(crate) fn usage(&self) -> u64 {
        self.0.get() & USAGE_MASK
    }

    #[inline]
    pub(crate) fn set_usage(&self, usage: u64) {
        self.0.set(self.0.get() & !USAGE_MASK | usage);
    }
}

/// The part of an entry's footprint that depends on the elements of its collection.
#[inline(always)]
pub(super) fn elements_footprint(value: ValueRef<'_>) -> usize {
    value.footprint() + field_deadline_bytes(value)
}

#[inline(always)]
fn field_deadline_bytes(value: ValueRef<'_>) -> usize {
    if value.field_deadline() != 0 { FIELD_DEADLINE_BYTES } else { 0 }
}

/// A view of an entry.
#[derive(Clone, Copy, Debug)]
pub struct EntryRef<'a> {
    pub key: &'a [u8],
    pub value: ValueRef<'a>,
    /// When the key expires, or 0 for never.
    pub deadline_ms: Millis,
    pub(super) is_absolute: bool,
    pub(super) stamp: &'a Stamp,
}

impl<'a> EntryRef<'a> {
    #[inline(always)]
    pub(super) fn new(
        key: &'a [u8],
        value: ValueRef<'a>,
        deadline: StoredDeadline,
        stamp: &'a Stamp,
    ) -> Self {
        Self { key, value, deadline_ms: deadline.ms(), is_absolute: deadline.is_absolute(), stamp }
    }

    #[inline]
    pub fn deadline(&self) -> StoredDeadline {
        StoredDeadline::new(self.deadline_ms, self.is_absolute)
    }

    /// Index of the log entry that last changed the key.
    #[inline]
    pub fn version(&self) -> u64 {
        self.stamp.version()
    }

    /// The node-local usage data. See [`super::usage`].
    #[inline]
    pub(crate) fn usage(&self) -> u64 {
        self.stamp.usage()
    }

    /// The logical size, on which work costs are based.
    #[inline(always)]
    pub fn bytes(&self) -> usize {
        let of_deadline = if self.deadline_ms != 0 { DEADLINE_LOGICAL_BYTES } else { 0 };
        ENTRY_LOGICAL_BYTES + self.long_key_bytes() + self.value.logical_bytes() + of_deadline
    }

    /// Like [`EntryRef::bytes`], with the value as DUMP writes it.
    pub(in crate::engine) fn dump_bytes(&self) -> usize {
        self.bytes() - self.value.logical_bytes() + self.value.rdb_bytes()
    }

    /// The memory that the entry takes in a table. It depends only on the content, so it is the
    /// same on every node.
    #[inline(always)]
    pub(crate) fn footprint(&self) -> usize {
        footprint_of(self.key, self.value, self.deadline_ms != 0)
    }

    /// The length of the key if a [`SmallBytes`] would have to allocate for it, and otherwise 0.
    #[inline]
    pub(super) fn long_key_bytes(&self) -> usize {
        if self.key.len() > INLINE_MAX { self.key.len() } else { 0 }
    }

    /// A copy of the entry.
    pub(crate) fn to_entry(self) -> Entry {
        self.with_value(self.value.to_value())
    }

    /// A copy of the entry, with another value.
    pub(super) fn with_value(&self, value: Value) -> Entry {
        let (key, stamp) = (SmallBytes::new(self.key), self.stamp.clone());
        Entry { key, value, deadline: self.deadline(), stamp }
    }
}

/// See [`EntryRef::footprint`].
#[inline(always)]
pub(crate) fn footprint_of(key: &[u8], value: ValueRef<'_>, has_deadline: bool) -> usize {
    let of_deadline = if has_deadline { size_of::<Millis>() } else { 0 };
    table::footprint(key, value) + of_deadline + field_deadline_bytes(value)
}

/// What a digest covers of an entry's deadlines, in addition to its value.
pub(super) struct Deadlines<'a>(pub(crate) EntryRef<'a>);

impl Hash for Deadlines<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.deadline().hash(state);
        if let Some(fields) = self.0.value.expiring_fields().filter(|it| it.first_deadline() != 0) {
            fields.absolute_positions().for_each(|index| (index as u64).hash(state));
        }
    }
}

/// An entry outside a table: loaded from a snapshot, or preserved for an undo log or a snapshot.
#[derive(Debug)]
pub struct Entry {
    pub key: SmallBytes,
    pub value: Value,
    pub deadline: StoredDeadline,
    pub(super) stamp: Stamp,
}

impl Entry {
    pub fn new(key: SmallBytes, value: Value, deadline: StoredDeadline, version: u64) -> Self {
        Self { key, value, deadline, stamp: Stamp::new(version, 0) }
    }

    #[inline]
    pub fn view(&self) -> EntryRef<'_> {
        let Self { key, value, deadline, stamp } = self;
        EntryRef::new(key, value.view(), *deadline, stamp)
    }

    /// See [`EntryRef::version`].
    pub fn version(&self) -> u64 {
        self.stamp.version()
    }

    /// See [`EntryRef::bytes`].
    pub fn bytes(&self) -> usize {
        self.view().bytes()
    }
}
