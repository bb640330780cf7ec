//! The hash table of one database, using extendible hashing. The top bits of a key's hash index a
//! directory that points to segments of bounded size. A full segment splits in two on the next bit.
//! An insertion therefore touches at most one segment, however large the table is.
//!
//! A segment holds a contiguous range of hashes. Segments never merge, but one that loses entries
//! shrinks.
//!
//! A lookup reads a word of the segment's [`index`], then a 16-byte slot of the [`segment`], and
//! then the key and the value, which are next to each other in the [`slabs`].
//!
//! An allocation per key would waste up to a fifth of the memory in rounding, and would fragment.
//! Slabs compact themselves. Collections and long strings are ordinary allocations, which the apply
//! role relocates when their pages become sparse.

mod deadlines;
mod detached;
mod dictionaries;
mod index;
mod orders;
mod probe;
mod segment;
mod slabs;
mod slot_counts;
#[cfg(test)]
mod tests;

use std::cell::Cell;

use rapidhash::v3::{RapidSecrets, rapidhash_v3_micro_inline};

use super::entry::{Entry, EntryRef, Stamp};
use crate::engine::base::bytes::are_same;
use crate::engine::base::defrag::Defrag;
use crate::engine::types::modules::Module;
use crate::engine::types::string::Digits;
use crate::engine::types::value::{Value, ValueRef};
use crate::numbers::Millis;
use deadlines::Schedule;
pub(super) use detached::Detached;
pub(super) use dictionaries::Dictionaries;
pub(crate) use dictionaries::{ADOPTED_MAX, CompressionStats};
use index::{Home, Index};
pub(super) use orders::Orders;
pub(super) use probe::Probe;
use segment::{Segment, Slot};
pub(super) use slabs::{OBJECTS_PER_PAGE, PAGE_BYTES, RECORD_BYTES_MAX};
use slabs::{Shape, Slabs};
pub(crate) use slot_counts::KeyCounts;
use slot_counts::SlotCounts;

/// A split hashes all keys of a segment, which takes about 30 µs.
const SEGMENT_ENTRIES_MAX: usize = 896;

/// A key of this length takes as long to hash as a whole segment of typical keys.
const LONG_KEY_BYTES: usize = 16 << 10;

/// How many bits deeper than average a segment may be. Hashes that share a longer prefix are no
/// coincidence, so their segment grows instead of doubling the directory.
const EXCESS_DEPTH_MAX: u32 = 8;

/// An entry's slot, with its average share of the index and of its segment's spare capacity.
const SLOT_FOOTPRINT: usize = 24;

/// The memory that an entry without a deadline takes in a table.
#[inline(always)]
pub(super) fn footprint(key: &[u8], value: ValueRef<'_>) -> usize {
    SLOT_FOOTPRINT + slabs::footprint(key, value)
}

/// The key hasher, rapidhash v3. Unlike ahash and foldhash, its output is specified and independent
/// of platform, build and crate version. This matters because SCAN cursors are positions in hash
/// order and must be valid on every node.
#[derive(Clone, Debug)]
pub(super) struct Hasher(RapidSecrets);

impl Default for Hasher {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Hasher {
    pub(crate) fn new(seed: u64) -> Self {
        Self(RapidSecrets::seed(seed))
    }

    #[inline(always)]
    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        rapidhash_v3_micro_inline::<true, true>(key, &self.0)
    }
}

/// The location of an entry, valid until an entry is inserted or removed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    segment: u32,
    number: u32,
}

/// A value to be stored in a table.
pub(super) enum Content<'a> {
    String(&'a [u8]),
    Value(Value),
}

impl Content<'_> {
    #[inline]
    pub(crate) fn field_deadline(&self) -> Millis {
        match self {
            Self::String(_) => 0,
            Self::Value(value) => value.view().field_deadline(),
        }
    }

    /// Returns whether the content is compressed. If it needs another table's dictionary, it is
    /// made plain instead.
    #[inline(always)]
    fn adapt(&mut self, dictionaries: &Dictionaries) -> bool {
        let Self::Value(value) = self else { return false };
        let Some(compressed) = value.view().compressed() else { return false };
        let is_own = dictionaries.own(compressed);
        if !is_own {
            value.decompress();
        }
        is_own
    }

    /// Splits the content into the string of its record, or else its object.
    #[inline(always)]
    fn place<T>(self, key: &[u8], store: impl FnOnce(Shape, &[u8], Option<Value>) -> T) -> T {
        let mut digits = Digits::default();
        let string = match &self {
            Self::String(string) => Some(*string),
            Self::Value(Value::String(string)) if !string.is_growing() => {
                let stored = string.view().compressed().map(|it| it.stored);
                Some(stored.unwrap_or_else(|| string.as_bytes(&mut digits)))
            }
            Self::Value(Value::CompressedHash(hash)) => Some(hash.0.view().stored),
            Self::Value(_) => None,
        };
        let in_record = string.and_then(|string| Some((Shape::of_string(key, string)?, string)));
        match in_record {
            Some((shape, string)) => store(shape, string, None),
            None => match self {
                Self::String(string) => {
                    store(Shape::of_object(key), &[], Some(Value::string(string)))
                }
                Self::Value(value) => store(Shape::of_object(key), &[], Some(value)),
            },
        }
    }
}

/// The entries of one segment.
#[derive(Clone, Copy)]
pub(super) struct Entries<'a> {
    table: &'a Table,
    segment: u32,
}

impl<'a> Entries<'a> {
    fn segment(self) -> &'a Segment {
        &self.table.segments[self.segment as usize]
    }

    pub(crate) fn len(self) -> usize {
        self.segment().len()
    }

    pub(crate) fn volatile_len(self) -> usize {
        self.segment().volatile_len()
    }

    pub(crate) fn capacity(self) -> usize {
        self.segment().capacity()
    }

    /// The positions of the entries, in no particular order. Reading only their stamps and
    /// deadlines is cheap, since those are contiguous.
    pub(crate) fn positions(self) -> impl ExactSizeIterator<Item = Position> + use<> {
        let segment = self.segment;
        (0..self.len() as u32).map(move |number| Position { segment, number })
    }

    pub(crate) fn get(self, number: u32) -> Option<EntryRef<'a>> {
        let position = Position { segment: self.segment, number };
        self.table.has(position).then(|| self.table.at(position))
    }

    /// The positions of the entries that have a deadline. Chunks without one are not read.
    pub(crate) fn volatile_positions(self) -> impl Iterator<Item = Position> {
        let (segment, deadlines) = (self.segment, self.segment().deadlines_until(Millis::MAX));
        deadlines.map(move |(_, number)| Position { segment, number })
    }

    /// Records are scattered over the slabs, so reading each would be a cache miss.
    pub(crate) fn prefetch_records(self) {
        self.positions().for_each(|position| self.table.prefetch_record(position));
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = EntryRef<'a>> {
        self.prefetch_records();
        // Inlined, it reads only what the caller uses of an entry.
        self.positions().map(
            #[inline(always)]
            move |position| self.table.at(position),
        )
    }
}

/// Methods that take a [`Position`] require that it is valid.
#[derive(Debug)]
pub(super) struct Table {
    /// Invariant: `directory.len() == 1 << depth`, and each segment occupies `1 << (depth - its
    /// depth)` consecutive places.
    directory: Vec<u32>,
    segments: Vec<Segment>,
    slabs: Slabs,
    schedule: Schedule,
    depth: u32,
    len: usize,
    /// The total length of the keys shorter than [`LONG_KEY_BYTES`], and of the longer ones.
    key_bytes: [usize; 2],
    slot_counts: Option<Box<SlotCounts>>,
    /// Identifies the table in [`Orders`], even if databases are swapped. 0 until it is needed.
    id: Cell<u64>,
}

impl Default for Table {
    fn default() -> Self {
        let (slabs, schedule, key_bytes, slot_counts, id) = Default::default();
        let (directory, segments) = (vec![0], vec![Segment::default()]);
        Self { directory, segments, slabs, schedule, depth: 0, len: 0, key_bytes, slot_counts, id }
    }
}

/// The place in the directory of a table of this depth.
#[inline]
fn place_of(hash: u64, depth: u32) -> usize {
    // Two shifts, because at depth 0 a single shift by 64 would overflow.
    ((hash >> 1) >> (63 - depth)) as usize
}

impl Table {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn key_bytes(&self) -> usize {
        self.key_bytes.iter().sum()
    }

    /// The key count and key bytes of a full segment, derived from the content rather than the
    /// layout. Assumes that any one segment may hold all long keys.
    pub(crate) fn segment_load(&self) -> (usize, usize) {
        let (keys, [short, long]) = (self.len.min(SEGMENT_ENTRIES_MAX), self.key_bytes);
        (keys, short / self.len.max(1) * keys + long)
    }

    #[inline(always)]
    fn segment_of(&self, hash: u64) -> u32 {
        self.directory[place_of(hash, self.depth)]
    }

    #[inline(always)]
    fn slot(&self, position: Position) -> &Slot {
        self.segments[position.segment as usize].slot(position.number)
    }

    #[inline(always)]
    fn key_in(&self, segment: &Segment, number: u32) -> &[u8] {
        let slot = segment.slot(number);
        self.slabs.record(slot.shape, slot.record).0
    }

    #[inline(always)]
    pub(crate) fn key(&self, position: Position) -> &[u8] {
        self.key_in(&self.segments[position.segment as usize], position.number)
    }

    #[inline(always)]
    pub(crate) fn stamp(&self, position: Position) -> &Stamp {
        &self.slot(position).stamp
    }

    #[inline(always)]
    pub(crate) fn at(&self, position: Position) -> EntryRef<'_> {
        let (segment, number) = (&self.segments[position.segment as usize], position.number);
        let Slot { stamp, record, shape, .. } = segment.slot(number);
        let (key, value) = self.slabs.get(*shape, *record);
        EntryRef::new(key, value, segment.stored_deadline(number), stamp)
    }

    /// About the memory of an entry, without reading its record.
    #[inline]
    pub(crate) fn approximate_bytes(&self, position: Position) -> usize {
        let &Slot { record, shape, .. } = self.slot(position);
        let object = self.slabs.object(shape, record);
        shape.footprint() + object.map_or(0, |it| size_of::<Value>() + it.view().footprint())
    }

    /// The size of a collection, or 0 for a value inside its record, which is not read.
    #[inline]
    pub(crate) fn element_count(&self, position: Position) -> usize {
        let &Slot { record, shape, .. } = self.slot(position);
        self.slabs.object(shape, record).map_or(0, |it| it.view().element_count())
    }

    /// Like `at(position).value`, but does not read the record of an object.
    #[inline(always)]
    pub(crate) fn value(&self, position: Position) -> ValueRef<'_> {
        let &Slot { record, shape, .. } = self.slot(position);
        self.slabs
            .object(shape, record)
            .map_or_else(|| self.slabs.get(shape, record).1, Value::view)
    }

    /// Whether a position, which may be outdated or of another table, is that of any entry.
    #[inline(always)]
    pub(crate) fn has(&self, position: Position) -> bool {
        let segment = self.segments.get(position.segment as usize);
        segment.is_some_and(|segment| (position.number as usize) < segment.len())
    }

    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<EntryRef<'_>> {
        self.position(hash, key).map(|position| self.at(position))
    }

    pub(crate) fn position(&self, hash: u64, key: &[u8]) -> Option<Position> {
        let segment = self.segment_of(hash);
        let within = &self.segments[segment as usize];
        let number =
            within.index.find(hash, |number| are_same(self.key_in(within, number), key))?;
        Some(Position { segment, number })
    }

    /// The first position that may have this hash, which is almost always the only one.
    #[inline(always)]
    pub(crate) fn likely_position(&self, hash: u64) -> Option<Position> {
        let segment = self.segment_of(hash);
        Some(Position { segment, number: self.segments[segment as usize].index.first(hash)? })
    }

    /// The positions of all entries with this hash, and rarely of others. Reads no entry.
    #[inline]
    pub(crate) fn positions_of(&self, hash: u64) -> impl Iterator<Item = Position> {
        let segment = self.segment_of(hash);
        let numbers = self.segments[segment as usize].index.with_hash(hash);
        numbers.map(move |number| Position { segment, number })
    }

    /// All entries with this hash, and rarely others.
    pub(crate) fn with_hash(&self, hash: u64) -> impl Iterator<Item = EntryRef<'_>> {
        self.positions_of(hash).map(|position| self.at(position))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = EntryRef<'_>> {
        self.segments().flat_map(Entries::iter)
    }

    /// The entries of each segment, in no particular order.
    pub(crate) fn segments(&self) -> impl ExactSizeIterator<Item = Entries<'_>> {
        (0..self.segments.len() as u32).map(|segment| Entries { table: self, segment })
    }

    pub(crate) fn segment(&self, number: usize) -> Option<Entries<'_>> {
        (number < self.segments.len()).then_some(Entries { table: self, segment: number as u32 })
    }

    /// The entries of the segment whose range holds `hash`, and the first hash after its range.
    pub(crate) fn range_of(&self, hash: u64) -> (Entries<'_>, Option<u64>) {
        let entries = Entries { table: self, segment: self.segment_of(hash) };
        (entries, entries.segment().end())
    }

    #[inline(always)]
    pub(crate) fn prefetch_record(&self, position: Position) {
        let slot = self.slot(position);
        self.slabs.prefetch(slot.shape, slot.record);
    }

    /// Adds an entry without a deadline. Precondition: no entry has this key.
    #[inline]
    pub(crate) fn insert(
        &mut self,
        hasher: &Hasher,
        (hash, key): (u64, &[u8]),
        mut content: Content<'_>,
        stamp: Stamp,
    ) -> Position {
        let mut segment = self.segment_of(hash);
        while self.segments[segment as usize].len() >= SEGMENT_ENTRIES_MAX
            && self.may_split(segment)
        {
            self.split(hasher, segment);
            segment = self.segment_of(hash);
        }
        let is_compressed = content.adapt(&self.slabs.dictionaries);
        let slot = content.place(key, |shape, string, object| {
            let record = self.slabs.insert(shape, key, string);
            self.complete(shape, record, object, is_compressed);
            Slot { stamp, record, shape, home: Home::of(hash) }
        });
        if let Some(counts) = &mut self.slot_counts {
            counts.add(key, 1, 0);
        }
        self.len += 1;
        self.key_bytes[usize::from(key.len() >= LONG_KEY_BYTES)] += key.len();
        Position { segment, number: self.segments[segment as usize].push(hash, slot) }
    }

    /// Gives a record that has just been written its object or its flag.
    #[inline(always)]
    fn complete(&mut self, shape: Shape, record: u32, object: Option<Value>, is_compressed: bool) {
        if let Some(object) = object {
            self.slabs.replace_object(shape, record, object);
        } else if is_compressed {
            self.slabs.flag(shape, record);
        }
    }

    pub(crate) fn dictionaries(&self) -> &Dictionaries {
        &self.slabs.dictionaries
    }

    pub(crate) fn dictionaries_mut(&mut self) -> &mut Dictionaries {
        &mut self.slabs.dictionaries
    }

    /// Whether any key has the type of this module.
    pub(crate) fn has_values_of(&self, module: Module) -> bool {
        self.slabs.has_objects_of(module)
    }

    /// Replaces an entry's value with a string only if that changes nothing but its bytes. If so,
    /// returns its stamp. Precondition: `key` is the entry's key.
    #[inline(always)]
    pub(crate) fn overwrite(
        &mut self,
        position: Position,
        key: &[u8],
        string: &[u8],
    ) -> Option<&Stamp> {
        let slot = self.segments[position.segment as usize].slot(position.number);
        if slot.shape.holds(key, string) && !self.slabs.is_flagged(slot.shape, slot.record) {
            self.slabs.set_string(slot.shape, slot.record, string);
            return Some(&slot.stamp);
        }
        let Value::String(old) = self.slabs.object_mut(slot.shape, slot.record)? else {
            return None;
        };
        (old.len() == string.len() && old.overwrite(string)).then_some(&slot.stamp)
    }

    /// Replaces an entry's value. Precondition: `key` is the entry's key.
    #[inline]
    pub(crate) fn set(
        &mut self,
        hasher: &Hasher,
        position: Position,
        key: &[u8],
        mut content: Content<'_>,
    ) {
        let is_compressed = content.adapt(&self.slabs.dictionaries);
        content.place(key, |shape, string, object| {
            self.reshape(hasher, position, shape, (key, string));
            self.complete(shape, self.slot(position).record, object, is_compressed);
        });
    }

    /// Gives an entry a record of this shape, reusing the old one if it is of the same class.
    #[inline]
    fn reshape(
        &mut self,
        hasher: &Hasher,
        position: Position,
        shape: Shape,
        (key, string): (&[u8], &[u8]),
    ) {
        let slot = self.segments[position.segment as usize].slot_mut(position.number);
        let (old_shape, old_record) = (slot.shape, slot.record);
        if shape.class() == old_shape.class() {
            slot.shape = shape;
            self.slabs.unflag(old_shape, old_record);
            return self.slabs.set_string(shape, old_record, string);
        }
        (slot.record, slot.shape) = (self.slabs.insert(shape, key, string), shape);
        self.free_record(hasher, old_shape, old_record);
    }

    /// A copy of an entry into which its value has been moved. The entry must be removed or given a
    /// new value next.
    pub(crate) fn take_entry(&mut self, position: Position) -> Entry {
        let slot = self.slot(position);
        let value = self.slabs.take_value(slot.shape, slot.record);
        self.at(position).with_value(value)
    }

    /// An entry's value, unless it is inside its record.
    #[inline(always)]
    pub(crate) fn object_mut(&mut self, position: Position) -> Option<&mut Value> {
        let slot = self.slot(position);
        self.slabs.object_mut(slot.shape, slot.record)
    }

    /// An entry's value. It is first made plain, and moved out of its record.
    #[inline(always)]
    pub(crate) fn value_mut(&mut self, hasher: &Hasher, position: Position) -> &mut Value {
        if !self.slot(position).shape.has_object()
            || self.slabs.dictionaries.are_used() && self.value(position).compressed().is_some()
        {
            self.make_object(hasher, position);
        }
        self.object_mut(position).expect("invariant: it has just become an object")
    }

    #[cold]
    fn make_object(&mut self, hasher: &Hasher, position: Position) {
        let Entry { key, mut value, .. } = self.take_entry(position);
        if let Value::String(string) = &mut value {
            string.decompress_for_change();
        }
        value.decompress();
        let shape = Shape::of_object(&key);
        self.reshape(hasher, position, shape, (&key, &[]));
        self.slabs.replace_object(shape, self.slot(position).record, value);
    }

    pub(crate) fn remove(&mut self, hasher: &Hasher, position: Position) {
        if self.slot_counts.is_some() {
            self.count_in_slot(position, -1, -isize::from(self.deadline(position) != 0));
        }
        let key_len = self.key(position).len();
        self.len -= 1;
        self.key_bytes[usize::from(key_len >= LONG_KEY_BYTES)] -= key_len;
        let segment = &mut self.segments[position.segment as usize];
        let first = segment.first_deadline();
        self.schedule.count(segment.deadline(position.number), 0);
        let slot = segment.swap_remove(position.number);
        self.schedule.update(segment, first);
        self.free_record(hasher, slot.shape, slot.record);
    }

    /// Precondition: no slot refers to the record.
    #[inline]
    fn free_record(&mut self, hasher: &Hasher, shape: Shape, record: u32) {
        self.slabs.remove(shape, record, |key, from, to| {
            let hash = hasher.hash(key);
            let segment = &mut self.segments[self.directory[place_of(hash, self.depth)] as usize];
            let number = segment.index.find(hash, |number| {
                let slot = segment.slot(number);
                slot.record == from && slot.shape.class() == shape.class()
            });
            segment.slot_mut(number.expect("invariant: every record has its slot")).record = to;
        });
    }

    fn may_split(&self, segment: u32) -> bool {
        let segment = &self.segments[segment as usize];
        let is_huge = segment.len() as u32 >= Index::MAX / 2;
        segment.depth() < self.segments.len().ilog2() + EXCESS_DEPTH_MAX
            || is_huge && segment.depth() < u64::BITS - 1
    }

    #[cold]
    fn split(&mut self, hasher: &Hasher, low: u32) {
        let segment = &self.segments[low as usize];
        let (start, depth) = (segment.start, segment.depth());
        if depth == self.depth {
            self.directory = self.directory.iter().flat_map(|segment| [*segment; 2]).collect();
            self.depth += 1;
        }
        let high = u32::try_from(self.segments.len()).expect("invariant: memory ends before");
        Entries { table: self, segment: low }.prefetch_records();
        let whole = std::mem::take(&mut self.segments[low as usize]);
        let (first, middle) = (whole.first_deadline(), start | 1 << (63 - depth));
        let mut halves = [start, middle].map(|at| Segment::new(at, depth + 1, whole.len() / 2));
        for (slot, deadline) in whole.into_slots() {
            let hash = hasher.hash(self.slabs.record(slot.shape, slot.record).0);
            let half = &mut halves[usize::from(hash >= middle)];
            let number = half.push(hash, slot);
            half.set_deadline(number, deadline);
        }
        let [low_half, high_half] = halves;
        self.schedule.update(&low_half, first);
        self.schedule.update(&high_half, 0);
        self.segments[low as usize] = low_half;
        self.segments.push(high_half);
        let places = 1 << (self.depth - depth - 1);
        self.directory[place_of(middle, self.depth)..][..places].fill(high);
    }

    /// Relocates heap blocks until the budget is spent. Returns true at the end of the table.
    pub(crate) fn defragment(
        &mut self,
        cursor: &mut DefragCursor,
        defrag: &mut Defrag<'_>,
    ) -> bool {
        let has_objects = self.slabs.has_objects();
        while let Some(segment) = self.segments.get_mut(cursor.segment) {
            while has_objects && (cursor.number as usize) < segment.len() {
                let slot = segment.slot(cursor.number);
                if let Some(value) = self.slabs.object_mut(slot.shape, slot.record) {
                    if !defrag.key(|defrag| value.defragment(&mut cursor.in_value, defrag)) {
                        return false;
                    }
                    defrag.spend(1);
                }
                (cursor.number, cursor.in_value) = (cursor.number + 1, 0);
                if defrag.is_spent() {
                    return false;
                }
            }
            segment.defragment(defrag);
            defrag.spend(segment.len() / 16);
            (cursor.segment, cursor.number) = (cursor.segment + 1, 0);
            if defrag.is_spent() {
                return false;
            }
        }
        self.slabs.defragment(&mut cursor.in_slabs, defrag)
    }
}

/// How far [`Table::defragment`] has come.
#[derive(Debug, Default)]
pub(super) struct DefragCursor {
    segment: usize,
    number: u32,
    in_value: usize,
    in_slabs: (usize, usize),
}
