//! What the engine needs from a data type. `src/manual/contributing.md` shows how to add one.

use std::hash::Hasher;

use super::containers::chunk::Sharing;
use super::containers::lookup::MemberIndex;
use super::containers::undo_log::UndoLog;
use super::encoding_limits::EncodingLimits;
use super::modules::Module;
use super::resume::Position;
use super::value::{Kind, TYPES, Value};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::{self, Input, Writer};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words};
use crate::engine::base::settings::Settings;
use crate::numbers::Millis;

/// A type that a key can hold. The provided methods suit a value that is cheap to copy.
///
/// `Self::Ref` is `&Self`, except for strings, which the key table stores without a [`Value`].
/// Sizes, digests and records are replicated state: they must depend only on the content, and a
/// value that is read back from its records must have the same ones.
pub(in crate::engine) trait DataType: Kind + Clone + Default + 'static {
    /// What TYPE returns. For a module type, this is also the name in its RDB id.
    const NAME: &'static str;
    /// Identifies the type in records.
    const CODE: u8;
    /// The RDB types that [`Self::read_rdb`] accepts. A module type is found by its name instead.
    const RDB_TYPES: &'static [u8] = &[];
    /// The module that a Redis server needs for the type.
    const MODULE: Option<Module> = Module::of_type(Self::NAME);

    /// The number of elements, or of bytes in a string.
    fn length(value: Self::Ref<'_>) -> usize;

    /// The memory of the value's heap allocations. Called for each write, so it must be O(1).
    fn footprint(value: Self::Ref<'_>) -> usize;

    /// Hashes everything a client can observe, including order and encoding, and nothing else.
    fn digest(value: Self::Ref<'_>, state: &mut impl Hasher);

    /// Writes the items from `next` on, and advances it. Returns as soon as `out` breaks.
    fn write_records(value: Self::Ref<'_>, out: &mut impl ItemSink, next: &mut Position) -> Flow;

    /// Adds the items of one record, which is untrusted.
    fn read_records(
        &mut self,
        encoding: u8,
        items: u32,
        words: &mut Words<'_>,
    ) -> Result<(), Malformed>;

    /// Writes the RDB type, and what precedes the items.
    fn write_rdb_head(value: Self::Ref<'_>, out: &mut Writer);

    /// Writes at least one item starting at `next`, and may stop once `out` has `goal` bytes.
    /// Returns whether the value is complete.
    fn write_rdb_items(
        value: Self::Ref<'_>,
        out: &mut Writer,
        next: &mut Position,
        goal: usize,
    ) -> bool;

    /// Reads what follows the RDB type `kind`, which is untrusted, within the input's memory limit.
    fn read_rdb(kind: u8, input: &mut Input<'_>) -> rdb::Result<Self>;

    /// What OBJECT ENCODING returns.
    fn encoding_name(_: Self::Ref<'_>, _: &Settings) -> &'static str {
        "raw"
    }

    /// Leaves a compact encoding that exceeds the configured limits.
    fn limit_encoding(&mut self, _: &EncodingLimits) {}

    /// Whether a key can hold the value. Empty collections in records and payloads are rejected.
    fn is_storable(&self) -> bool {
        !self.is_empty()
    }

    /// The size for work costs.
    #[inline]
    fn logical_bytes(value: Self::Ref<'_>) -> usize {
        Self::footprint(value)
    }

    /// About the size of the value in RDB, for the checks that precede a DUMP. It may take O(N).
    fn rdb_bytes(value: Self::Ref<'_>) -> usize {
        Self::logical_bytes(value)
    }

    /// The number of items that [`Self::digest`] visits.
    fn digest_items(value: Self::Ref<'_>) -> usize {
        Self::length(value)
    }

    /// The encoding in the head of the value's records.
    fn record_encoding(_: Self::Ref<'_>) -> u8 {
        0
    }

    /// Numbers that precede the items in records. Every value of the type must have equally many.
    fn record_header(_: Self::Ref<'_>) -> Vec<u64> {
        Vec::new()
    }

    /// An empty value to read records into, or `None` if the encoding is unknown.
    fn begin_records(encoding: u8) -> Option<Self> {
        (encoding == 0).then(Self::default)
    }

    /// Returns whether the records so far make a valid value. A slot migration also stores
    /// incomplete values, and adds the next record later.
    fn end_records(&mut self, _encoding: u8, _header: &[u64], _is_complete: bool) -> bool {
        self.is_storable()
    }

    /// The DUMP payload of a value that needs a newer RDB version than that of Redis 7.0.
    fn newer_dump(_: Self::Ref<'_>) -> Option<Vec<u8>> {
        None
    }

    /// Appends the elements of a collection that is imported in parts. Returns false for a type
    /// that uses [`Self::read_continuation`] instead.
    fn append_part(&mut self, _part: &Self) -> bool {
        false
    }

    /// Like [`Self::read_rdb`] followed by [`Self::append_part`], without the copy in between.
    fn read_elements(&mut self, _kind: u8, _: &mut Input<'_>) -> rdb::Result<()> {
        Err(rdb::RdbError::Format)
    }

    /// Adds the next piece of a value that cannot be split into values of its own type. The input
    /// is untrusted, and the value must stay valid even if this fails.
    fn read_continuation(&mut self, _: &mut Input<'_>) -> rdb::Result<()> {
        Err(rdb::RdbError::Format)
    }

    /// Writes the commands that create the value on a Redis replica.
    fn write_commands(value: Self::Ref<'_>, out: &mut impl CommandSink) {
        out.restore(Self::rdb_bytes(value));
    }

    /// Starts recording undo steps for all changes. If it returns false, the value is copied.
    fn begin_undo_log(&mut self) -> bool {
        false
    }

    /// Stops recording and returns the steps. Precondition: recording has begun.
    fn end_undo_log(&mut self) -> UndoLog<Self> {
        UndoLog::default()
    }

    /// A read-only value for a snapshot, which shares this one's chunks. Returns `None` if it has
    /// to be copied instead. See [`Sharing`].
    fn share(&mut self, _: &mut Sharing<'_>) -> Option<Self> {
        None
    }

    /// Drops chunks that a snapshot has written, so that the live value need not copy them. Only
    /// later items can then be read. Precondition: the value does not belong to a live key.
    fn release_before(&mut self, _next: Position) {}

    /// One step of relocating the heap blocks. See [`crate::engine::base::defrag`].
    fn defragment(&mut self, _cursor: &mut usize, _: &mut Defrag<'_>) -> bool {
        true
    }

    /// Prefetches the block that the value points to.
    #[inline]
    fn prefetch(&self) {}

    /// The hash table of a large collection, for prefetching its members.
    #[inline]
    fn member_index(&self) -> Option<&dyn MemberIndex> {
        None
    }
}

/// Receives the commands that create one key on a Redis replica.
pub(in crate::engine) trait CommandSink {
    /// Writes `name key arguments...`, split over several commands if necessary.
    fn add_all(&mut self, name: &str, arguments: impl Iterator<Item: AsRef<[u8]>>);
    fn expire_field(&mut self, field: &[u8], at_ms: Millis);
    fn expire_member(&mut self, member: &[u8], at_ms: Millis);
    /// Writes RESTORE with the value's DUMP payload, which has about `bytes` bytes.
    fn restore(&mut self, bytes: usize);
}

/// The parts of a [`DataType`] that are needed before there is a value.
pub(in crate::engine) struct TypeInfo {
    pub(crate) name: &'static str,
    pub(crate) code: u8,
    pub(crate) rdb_types: &'static [u8],
    pub(crate) begin_records: fn(u8) -> Option<Value>,
    pub(crate) read_rdb: fn(u8, &mut Input<'_>) -> rdb::Result<Value>,
}

impl TypeInfo {
    pub(crate) const fn of<T: DataType + Into<Value>>() -> Self {
        Self {
            name: T::NAME,
            code: T::CODE,
            rdb_types: T::RDB_TYPES,
            begin_records: |encoding| T::begin_records(encoding).map(T::into),
            read_rdb: |kind, input| {
                let value = T::read_rdb(kind, input)?;
                if value.is_storable() { Ok(value.into()) } else { Err(rdb::RdbError::Format) }
            },
        }
    }

    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        TYPES.iter().find(|it| it.name == name)
    }
}

#[test]
fn no_two_types_share_a_name_or_number() {
    for (index, a) in TYPES.iter().enumerate() {
        for b in &TYPES[..index] {
            assert!(a.name != b.name && a.code != b.code, "{} and {}", a.name, b.name);
            assert!(!a.rdb_types.iter().any(|kind| b.rdb_types.contains(kind)), "{}", a.name);
        }
    }
}
