//! A stream's entries, in id order. They are appended at the end and mostly trimmed from the front.
//!
//! Entries are packed into blocks of about [`BLOCK_BYTES`]. Each block lists its entries' offsets,
//! so a lookup is two binary searches. Ids are stored as deltas from the block's first entry, and
//! entries with the same fields as that entry store only their values. Block boundaries depend on
//! the history of deletions and differ between nodes, but nothing else does.
//!
//! Invariants: every block has a live entry; ids are strictly ascending, and none exceeds
//! `last_id`.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;
use std::hash::{Hash, Hasher};

use super::StreamId;
use crate::engine::types::undo_log::UndoLog;

/// A block is full at this size: one page, like Redis's `stream-node-max-bytes`.
const BLOCK_BYTES: usize = 4096;

/// The entry limit per block, like Redis's `stream-node-max-entries`. It matters for tiny entries.
const BLOCK_ENTRIES: usize = 100;

/// The accounted size of an empty stream, which is the same in all releases.
const EMPTY_BYTES: usize = 88;

/// Accounted overhead of an entry, in addition to its fields.
const ENTRY_OVERHEAD_BYTES: usize = 20;

/// The maximum entry size, as in Redis, which also uses 32-bit offsets within a block.
pub const ENTRY_BYTES_MAX: usize = 1 << 30;

#[derive(Clone, Default)]
pub struct StreamLog {
    blocks: VecDeque<Block>,
    len: usize,
    /// The accounted size of all entries' fields. See [`size_of_fields`].
    entry_bytes: usize,
    last_id: StreamId,
    entries_added: u64,
    max_deleted_id: StreamId,
    pub(super) undo_log: UndoLog<Self>,
}

/// An entry starts with the two parts of its id as deltas from `base`, except that the sequence
/// number is absolute if the first delta is not 0. If its fields are the common ones, a 0 and the
/// values follow. Otherwise the number of fields and values plus one follows, and then the
/// alternating fields and values.
///
/// Invariant: `starts` has more entries than `head`.
#[derive(Clone, Debug)]
struct Block {
    base: StreamId,
    last_id: StreamId,
    /// The first entry's fields, preceded by the number of its fields and values.
    common: Box<[u8]>,
    starts: Vec<u32>,
    bytes: Vec<u8>,
    /// The accounted size of the live entries' fields.
    live_bytes: usize,
    /// The number of entries trimmed from the front. Trimming advances this instead of moving
    /// bytes.
    head: usize,
}

/// One entry of a stream.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    pub id: StreamId,
    /// The total number of fields and values.
    count: usize,
    /// The block's common fields, if this entry stores only its values.
    common: Option<&'a [u8]>,
    packed: &'a [u8],
}

impl StreamLog {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The accounted size, which is the same on every node.
    pub fn bytes(&self) -> usize {
        EMPTY_BYTES + self.entry_bytes + self.len * ENTRY_OVERHEAD_BYTES
    }

    /// The greatest id ever added, unless overridden by [`StreamLog::set_counters`].
    pub fn last_id(&self) -> StreamId {
        self.last_id
    }

    /// The id of the first live entry.
    pub fn first_id(&self) -> Option<StreamId> {
        self.blocks.front().map(Block::first_id)
    }

    /// The id of the last live entry.
    pub fn last_entry_id(&self) -> Option<StreamId> {
        self.blocks.back().map(|block| block.last_id)
    }

    /// The live entry with this id.
    pub fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        let (index, entry) = self.seek(|other| other < id);
        let block = self.blocks.get(index)?;
        Some(block.entry(entry)).filter(|entry| entry.id == id)
    }

    /// How many blocks of `BLOCK_ENTRIES` the entries would fill. The actual number depends on past
    /// deletions and differs between nodes.
    pub fn full_blocks(&self) -> usize {
        self.len.div_ceil(BLOCK_ENTRIES)
    }

    /// How many entries were ever added.
    pub fn entries_added(&self) -> u64 {
        self.entries_added
    }

    /// The greatest id that was deleted individually. Trimming does not count.
    pub fn max_deleted_id(&self) -> StreamId {
        self.max_deleted_id
    }

    /// Sets the counters that cannot be derived from the entries. Does nothing and returns false if
    /// they are inconsistent: no entry may come after `last_id`.
    #[must_use]
    pub fn set_counters(
        &mut self,
        last_id: StreamId,
        entries_added: u64,
        max_deleted_id: StreamId,
    ) -> bool {
        if self.last_entry_id().is_some_and(|last| last > last_id) {
            return false;
        }
        self.note(0, |_| {});
        (self.last_id, self.entries_added) = (last_id, entries_added);
        self.max_deleted_id = max_deleted_id;
        true
    }

    /// Records an undo step for the blocks that also restores all counters to their current values.
    #[inline]
    fn note(&mut self, bytes: usize, step: impl FnOnce(&mut Self) + Send + Sync + 'static) {
        let Self { len, entry_bytes, last_id, entries_added, max_deleted_id, .. } = *self;
        self.undo_log.note(bytes, move |log| {
            step(log);
            (log.len, log.entry_bytes, log.entries_added) = (len, entry_bytes, entries_added);
            (log.last_id, log.max_deleted_id) = (last_id, max_deleted_id);
        });
    }

    /// Preconditions: `id` is greater than `last_id`, and the fields total at most
    /// [`ENTRY_BYTES_MAX`].
    pub fn append(&mut self, id: StreamId, fields: &[&[u8]]) {
        assert!(id > self.last_id);
        self.note(0, move |log| _ = log.remove(id));
        match self.blocks.back() {
            None => self.blocks.push_back(Block::new(id, fields)),
            Some(last) if last.is_full() => {
                let block = Block::new(id, fields).with_room_of(last);
                self.blocks.push_back(block);
            }
            Some(_) => {}
        }
        let block = self.blocks.back_mut().expect("invariant: pushed above");
        self.entry_bytes += block.append(id, fields);
        self.len += 1;
        self.last_id = id;
        self.entries_added = self.entries_added.wrapping_add(1);
    }

    /// The entries in the inclusive range from `min` to `max`.
    pub fn range(&self, min: StreamId, max: StreamId) -> Entries<'_> {
        let front = self.seek(|id| id < min);
        let back = self.seek(|id| id <= max);
        // Reversed bounds give an empty range.
        Entries { blocks: &self.blocks, front: front.min(back), back }
    }

    /// Deletes an entry. Returns whether it was there.
    pub fn remove(&mut self, id: StreamId) -> bool {
        let (index, entry) = self.seek(|other| other < id);
        let Some(block) = self.blocks.get_mut(index) else {
            return false;
        };
        if block.entry(entry).id != id {
            return false;
        }
        if self.undo_log.is_on() {
            let copy = block.clone();
            self.note(copy.bytes.len(), move |log| match copy.live() {
                1 => log.blocks.insert(index, copy),
                _ => log.blocks[index] = copy,
            });
        }
        let block = &mut self.blocks[index];
        self.entry_bytes -= block.remove(entry);
        if block.live() == 0 {
            self.blocks.remove(index);
        }
        self.len -= 1;
        self.max_deleted_id = self.max_deleted_id.max(id);
        true
    }

    /// Trims up to `limit` entries from the front, until `len` are left. Returns the number
    /// removed.
    pub fn trim_to_len(&mut self, len: usize, limit: usize) -> usize {
        let count = self.len.saturating_sub(len).min(limit);
        self.trim(count);
        count
    }

    /// Trims up to `limit` entries that precede `id`. Returns the number removed.
    pub fn trim_before(&mut self, id: StreamId, limit: usize) -> usize {
        let (index, entry) = self.seek(|other| other < id);
        // No block is empty, so `limit` blocks are enough to reach the limit.
        let mut count: usize = self.blocks.iter().take(index.min(limit)).map(Block::live).sum();
        if let Some(block) = self.blocks.get(index) {
            count += entry - block.head;
        }
        let count = count.min(limit);
        self.trim(count);
        count
    }

    /// Precondition: `count` is at most the length.
    fn trim(&mut self, count: usize) {
        let mut rest = count;
        while rest > 0 {
            let block = self.blocks.front_mut().expect("invariant: the length counts live entries");
            let (live, head, live_bytes) = (block.live(), block.head, block.live_bytes);
            if live <= rest {
                let block = self.blocks.pop_front().expect("invariant: found above");
                self.note(block.bytes.len(), |log| log.blocks.push_front(block));
                self.entry_bytes -= live_bytes;
                rest -= live;
            } else {
                let trimmed = block.trim(rest);
                self.note(0, move |log| {
                    let block = &mut log.blocks[0];
                    (block.head, block.live_bytes) = (head, live_bytes);
                });
                self.entry_bytes -= trimmed;
                rest = 0;
            }
        }
        self.len -= count;
    }

    /// The block and entry index of the first id for which `before` is false.
    fn seek(&self, before: impl Fn(StreamId) -> bool) -> (usize, usize) {
        let index = self.blocks.partition_point(|block| before(block.last_id));
        let entry = self.blocks.get(index).map_or(0, |block| block.seek(before));
        (index, entry)
    }
}

impl Block {
    /// An empty block whose first entry will have this id and these fields.
    fn new(base: StreamId, fields: &[&[u8]]) -> Self {
        let names = || fields.iter().step_by(2);
        let count = fields.len() as u64;
        let size = number_size(count) + names().map(|name| string_size(name)).sum::<usize>();
        let mut common = Vec::with_capacity(size);
        push_number(&mut common, count);
        names().for_each(|name| push_string(&mut common, name));
        Self {
            base,
            last_id: base,
            common: common.into_boxed_slice(),
            starts: Vec::new(),
            bytes: Vec::new(),
            live_bytes: 0,
            head: 0,
        }
    }

    /// Preallocates like `other`, since a stream's blocks are similar in size unless an entry was
    /// large.
    fn with_room_of(mut self, other: &Self) -> Self {
        self.starts.reserve_exact(other.starts.len());
        self.bytes.reserve_exact(other.bytes.len().min(BLOCK_BYTES * 2));
        self
    }

    fn live(&self) -> usize {
        self.starts.len() - self.head
    }

    fn first_id(&self) -> StreamId {
        self.entry(self.head).id
    }

    fn is_full(&self) -> bool {
        self.starts.len() >= BLOCK_ENTRIES || self.bytes.len() >= BLOCK_BYTES
    }

    /// Decodes the id at the start of `rest` and advances past it.
    #[inline]
    fn take_id(&self, rest: &mut &[u8]) -> StreamId {
        let (ms, seq) = (take_number(rest), take_number(rest));
        let seq = if ms == 0 { self.base.seq + seq } else { seq };
        StreamId { ms: self.base.ms + ms, seq }
    }

    fn entry(&self, entry: usize) -> Entry<'_> {
        let mut packed = &self.bytes[self.starts[entry] as usize..];
        let id = self.take_id(&mut packed);
        match take_number(&mut packed) {
            0 => {
                let mut common = &*self.common;
                let count = take_number(&mut common) as usize;
                Entry { id, count, common: Some(common), packed }
            }
            above => Entry { id, count: above as usize - 1, common: None, packed },
        }
    }

    /// The first live entry for whose id `before` is false. Precondition: there is one.
    fn seek(&self, before: impl Fn(StreamId) -> bool) -> usize {
        let is_before = |start: &u32| before(self.take_id(&mut &self.bytes[*start as usize..]));
        let live = &self.starts[self.head..];
        if !is_before(&live[0]) {
            return self.head;
        }
        self.head + live.partition_point(is_before)
    }

    fn has_common(&self, fields: &[&[u8]]) -> bool {
        let mut common = &*self.common;
        take_number(&mut common) == fields.len() as u64
            && fields.iter().step_by(2).all(|field| take_string(&mut common) == *field)
    }

    /// Appends an entry and returns the accounted size of its fields.
    fn append(&mut self, id: StreamId, fields: &[&[u8]]) -> usize {
        let ms = id.ms - self.base.ms;
        let seq = if ms == 0 { id.seq - self.base.seq } else { id.seq };
        let (mark, first, step) =
            if self.has_common(fields) { (0, 1, 2) } else { (fields.len() as u64 + 1, 0, 1) };
        let strings = || fields.iter().skip(first).step_by(step);
        let numbers = [ms, seq, mark];
        let size = numbers.map(number_size).iter().sum::<usize>()
            + strings().map(|string| string_size(string)).sum::<usize>();
        let start = u32::try_from(self.bytes.len()).expect("invariant: entries are below 1 GiB");
        make_room(&mut self.starts, 1);
        self.starts.push(start);
        make_room(&mut self.bytes, size);
        numbers.iter().for_each(|number| push_number(&mut self.bytes, *number));
        strings().for_each(|string| push_string(&mut self.bytes, string));
        self.last_id = id;
        let counts = size_of_fields(fields.iter().copied());
        self.live_bytes += counts;
        counts
    }

    /// Removes an entry and returns the accounted size of its fields.
    fn remove(&mut self, entry: usize) -> usize {
        let counts = size_of_fields(self.entry(entry).fields());
        self.live_bytes -= counts;
        if entry == self.head {
            self.head += 1;
            return counts;
        }
        let start = self.starts.remove(entry) as usize;
        let end = self.starts.get(entry).map_or(self.bytes.len(), |next| *next as usize);
        self.bytes.drain(start..end);
        for later in &mut self.starts[entry..] {
            *later -= (end - start) as u32;
        }
        // The removed entry was not at the head, so at least one remains.
        self.last_id = self.entry(self.starts.len() - 1).id;
        counts
    }

    /// Drops live entries from the front and returns the accounted size of their fields.
    /// Precondition: more than `count` are live.
    fn trim(&mut self, count: usize) -> usize {
        let dropped = self.head..self.head + count;
        let counts = dropped.map(|entry| size_of_fields(self.entry(entry).fields())).sum();
        self.head += count;
        self.live_bytes -= counts;
        counts
    }
}

impl<'a> Entry<'a> {
    /// The total number of fields and values.
    pub fn field_count(&self) -> usize {
        self.count
    }

    /// Alternating fields and values.
    pub fn fields(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let (mut common, mut packed) = (self.common, self.packed);
        (0..self.count).map(move |index| match &mut common {
            Some(fields) if index % 2 == 0 => take_string(fields),
            _ => take_string(&mut packed),
        })
    }
}

/// Entries are equal if they look the same to a client.
impl PartialEq for Entry<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.fields().eq(other.fields())
    }
}

/// Shows what a client can read.
impl fmt::Debug for Entry<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = self.fields().map(|field| field.escape_ascii().to_string());
        formatter.debug_tuple("Entry").field(&self.id).field(&fields.collect::<Vec<_>>()).finish()
    }
}

/// The accounted size of fields and values, which is independent of their layout in a block.
fn size_of_fields<'a>(fields: impl Iterator<Item = &'a [u8]>) -> usize {
    let (count, size) =
        fields.fold((0, 0), |(count, size), field| (count + 1, size + string_size(field)));
    number_size(count) + size
}

/// Grows by only a quarter, since there may be millions of short streams.
fn make_room<T>(items: &mut Vec<T>, count: usize) {
    if items.capacity() - items.len() < count {
        items.reserve_exact(count.max(items.len() / 4));
    }
}

fn push_string(bytes: &mut Vec<u8>, string: &[u8]) {
    push_number(bytes, string.len() as u64);
    bytes.extend_from_slice(string);
}

fn string_size(string: &[u8]) -> usize {
    number_size(string.len() as u64) + string.len()
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let len = take_number(bytes) as usize;
    let (string, rest) = bytes.split_at(len);
    *bytes = rest;
    string
}

/// Appends a varint: seven bits per byte, least significant first, with the high bit as
/// continuation flag.
fn push_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn number_size(number: u64) -> usize {
    (u64::BITS - (number | 1).leading_zeros()).div_ceil(7) as usize
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> u64 {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let (&byte, rest) = bytes.split_first().expect("invariant: entries are whole");
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return number;
        }
        shift += 7;
    }
}

/// A double-ended iterator over the entries in an id range.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    blocks: &'a VecDeque<Block>,
    /// The block and entry index of the next entry. An index past the end of a block means the
    /// first live entry of the next block.
    front: (usize, usize),
    /// The block and entry index of the exclusive end of the range.
    back: (usize, usize),
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        let block = &self.blocks[self.front.0];
        let entry = block.entry(self.front.1);
        self.front.1 += 1;
        if self.front.1 == block.starts.len() {
            let head = self.blocks.get(self.front.0 + 1).map_or(0, |next| next.head);
            self.front = (self.front.0 + 1, head);
        }
        Some(entry)
    }
}

impl DoubleEndedIterator for Entries<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        let at_start = self.blocks.get(self.back.0).is_none_or(|block| self.back.1 == block.head);
        if at_start {
            self.back = (self.back.0 - 1, self.blocks[self.back.0 - 1].starts.len());
        }
        self.back.1 -= 1;
        Some(self.blocks[self.back.0].entry(self.back.1))
    }
}

/// Shows the content that a client can read, not the memory layout.
impl fmt::Debug for StreamLog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("StreamLog")
            .field("last_id", &self.last_id)
            .field("entries_added", &self.entries_added)
            .field("max_deleted_id", &self.max_deleted_id)
            .field("entries", &self.range(StreamId::MIN, StreamId::MAX).collect::<Vec<_>>())
            .finish()
    }
}

/// Depends on the content that a client can read, not on the memory layout.
impl Hash for StreamLog {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.len, self.last_id, self.entries_added, self.max_deleted_id).hash(state);
        for entry in self.range(StreamId::MIN, StreamId::MAX) {
            (entry.id, entry.field_count()).hash(state);
            entry.fields().for_each(|field| field.hash(state));
        }
    }
}
