//! A stream's entries, in id order. They are appended at the end and mostly trimmed from the front.
//!
//! Entries are packed into blocks of up to [`BLOCK_BYTES`]. Each block lists its entries' offsets,
//! so a lookup is two binary searches. Ids are stored as deltas from the block's first entry, and
//! entries with the same fields as that entry store only their values. Block boundaries depend on
//! the history of deletions and differ between nodes, but nothing else does. To keep the memory in
//! use close to the footprint, blocks are merged after deletions, and the first block is compacted
//! when its trimmed entries amount to a noticeable part of the stream.
//!
//! Invariants: every block has a live entry; ids are strictly ascending, and none exceeds
//! `last_id`.

mod builder;
mod runs;
#[cfg(test)]
mod tests;
mod varint;

use std::collections::VecDeque;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{AddAssign, Range, SubAssign};

pub(in crate::engine) use self::builder::Builder;
pub(in crate::engine) use self::runs::Run;
use self::varint::{number_size, push_number, push_string, string_size, take_number, take_string};
use super::StreamId;
use crate::engine::base::bytes::are_same;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::capacity::{Lean, buffer_footprint};
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::undo_log::UndoLog;

/// A block takes no entry that would make it larger than this, unless it is empty. It is one page,
/// like Redis's `stream-node-max-bytes`.
const BLOCK_BYTES: usize = 4096;

/// The entry limit per block, like Redis's `stream-node-max-entries`. It matters for tiny entries.
const BLOCK_ENTRIES: usize = 100;

/// The accounted size of an empty stream, which is the same in all releases.
const EMPTY_BYTES: usize = 88;

/// Accounted overhead of an entry, in addition to its fields.
const ENTRY_OVERHEAD_BYTES: usize = 20;

/// What an entry typically takes besides its strings: its offset, its id and its mark.
const ENTRY_FOOTPRINT: usize = 8;

/// Trimmed entries and preallocated room may each take this fraction of a stream's size.
const SPARE_SHARE: usize = 16;

/// The maximum entry size, as in Redis, which also uses 32-bit offsets within a block.
pub(crate) const ENTRY_BYTES_MAX: usize = 1 << 30;

#[derive(Clone, Default)]
pub struct StreamLog {
    blocks: VecDeque<Chunk<Block>>,
    len: usize,
    sizes: Sizes,
    last_id: StreamId,
    entries_added: u64,
    max_deleted_id: StreamId,
    pub(super) undo_log: UndoLog<Self>,
}

/// The sizes of a run of entries, which depend only on their content.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Sizes {
    /// The sum of [`size_of_fields`].
    fields: usize,
    /// The part of that in field names that repeat those of the previous entry in the run. Blocks
    /// store few of these.
    repeated: usize,
}

/// An entry starts with the two parts of its id as deltas from `base`, except that the sequence
/// number is absolute if the first delta is not 0. If its fields are the common ones, a 0 and the
/// values follow. Otherwise the number of fields and values plus one follows, and then the
/// alternating fields and values.
///
/// Invariant: `starts` has more entries than `head`.
#[derive(Clone, Debug, Default)]
struct Block {
    base: StreamId,
    last_id: StreamId,
    /// The first entry's fields, preceded by the number of its fields and values.
    common: Box<[u8]>,
    starts: Vec<u32>,
    bytes: Vec<u8>,
    /// The sizes of the live entries.
    sizes: Sizes,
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

/// An entry that is about to be added to a block.
#[derive(Clone, Copy)]
struct NewEntry<'a> {
    id: StreamId,
    fields: &'a [&'a [u8]],
    sizes: Sizes,
    /// Whether its fields are the block's common ones.
    has_common: bool,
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
        EMPTY_BYTES + self.sizes.fields + self.len * ENTRY_OVERHEAD_BYTES
    }

    /// The heap bytes, for blocks as entries of the average size would fill them.
    pub(super) fn footprint(&self) -> usize {
        let Some(repeats) = self.len.checked_sub(1) else { return 0 };
        let stored = self.stored_bytes();
        let names = self.sizes.repeated / repeats.max(1);
        let offsets = self.len * size_of::<u32>();
        let per_block = (BLOCK_BYTES * self.len / (stored - offsets)).clamp(1, BLOCK_ENTRIES);
        let blocks = self.len.div_ceil(per_block);
        // The first entry's names are among the common ones, and size classes add about an eighth.
        let buffers = stored.saturating_sub(names) * 28 / 25;
        buffers + blocks * allocated(1 + names) + buffer_footprint(blocks * size_of::<Block>())
    }

    /// Estimates the size of the live entries in their blocks.
    fn stored_bytes(&self) -> usize {
        // The accounted size includes a count of fields, in place of which a block stores a mark.
        self.sizes.fields - self.sizes.repeated + self.len * (ENTRY_FOOTPRINT - 1)
    }

    pub(super) fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            defrag.deque(&mut self.blocks);
        }
        defrag.walk(cursor, self.blocks.len(), |defrag, index| {
            let Some(block) = self.blocks[index].get_mut() else { return };
            defrag.slice(&mut block.common);
            defrag.vec(&mut block.starts);
            defrag.vec(&mut block.bytes);
        })
    }

    /// An upper bound of what [`StreamLog::share`] allocates.
    pub(super) fn shared_bytes(&self) -> usize {
        3 * self.blocks.len() * size_of::<Block>()
    }

    pub(super) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        let blocks = sharing.chunks(&mut self.blocks, |block: &Block| {
            block.common.len() + block.starts.capacity() * size_of::<u32>() + block.bytes.capacity()
        });
        Self { blocks, undo_log: UndoLog::default(), ..*self }
    }

    /// Drops the blocks of a snapshot's stream that precede `id`. The first one stays, because an
    /// RDB file has the first id after the entries.
    pub(in crate::engine) fn release_before(&mut self, id: StreamId) {
        let end = self.blocks.partition_point(|block| block.last_id < id);
        self.blocks.drain(end.min(1)..end);
    }

    /// The greatest id ever added, unless overridden by [`StreamLog::set_counters`].
    pub(crate) fn last_id(&self) -> StreamId {
        self.last_id
    }

    /// The id of the first live entry.
    pub(crate) fn first_id(&self) -> Option<StreamId> {
        self.blocks.front().map(|block| block.first().id)
    }

    /// The id of the last live entry.
    pub(crate) fn last_entry_id(&self) -> Option<StreamId> {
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
    pub(crate) fn full_blocks(&self) -> usize {
        self.len.div_ceil(BLOCK_ENTRIES)
    }

    /// How many entries were ever added.
    pub(crate) fn entries_added(&self) -> u64 {
        self.entries_added
    }

    /// The greatest id that was deleted individually. Trimming does not count.
    pub(crate) fn max_deleted_id(&self) -> StreamId {
        self.max_deleted_id
    }

    /// Sets the counters that cannot be derived from the entries. Does nothing and returns false if
    /// they are inconsistent: no entry may come after `last_id`.
    #[must_use]
    pub(crate) fn set_counters(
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
        let Self { len, sizes, last_id, entries_added, max_deleted_id, .. } = *self;
        self.undo_log.note(bytes, move |log| {
            step(log);
            (log.len, log.sizes, log.entries_added) = (len, sizes, entries_added);
            (log.last_id, log.max_deleted_id) = (last_id, max_deleted_id);
        });
    }

    /// Preconditions: `id` is greater than `last_id`, and the fields total at most
    /// [`ENTRY_BYTES_MAX`].
    pub fn append(&mut self, id: StreamId, fields: &[&[u8]]) {
        assert!(id > self.last_id);
        self.note(0, move |log| _ = log.delete(id));
        let (has_common, repeated) = self.blocks.back().map_or((false, 0), |it| it.compare(fields));
        let sizes = Sizes { fields: size_of_fields(fields.iter().copied()), repeated };
        let new = NewEntry { id, fields, sizes, has_common };
        let last = self.blocks.back_mut().filter(|last| last.bytes.len() < BLOCK_BYTES);
        if !last.is_some_and(|last| last.make_mut().append(new)) {
            self.add_block(id, fields, Sizes { repeated: 0, ..sizes });
        }
        self.count_appended(id, sizes);
    }

    #[inline(always)]
    fn count_appended(&mut self, id: StreamId, sizes: Sizes) {
        self.sizes += sizes;
        self.len += 1;
        self.last_id = id;
        self.entries_added = self.entries_added.wrapping_add(1);
    }

    /// Starts a block with this entry.
    fn add_block(&mut self, id: StreamId, fields: &[&[u8]], sizes: Sizes) {
        let (mut block, spare) = (Block::new(id, fields), self.stored_bytes() / SPARE_SHARE);
        if let Some(last) = self.blocks.back_mut().and_then(Chunk::get_mut) {
            last.fit();
            // The blocks of a stream are similar in size.
            if last.bytes.len() <= spare.min(BLOCK_BYTES) {
                block.starts.make_room(last.starts.len());
                block.bytes.make_room(last.bytes.len());
            }
        }
        block.append(NewEntry { id, fields, sizes, has_common: true });
        self.blocks.make_room(1);
        self.blocks.push_back(Chunk::new(block));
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
        let Some(index) = self.delete(id) else { return false };
        self.merge_with_next(index);
        index.checked_sub(1).into_iter().for_each(|index| self.merge_with_next(index));
        self.release_spare();
        true
    }

    /// Deletes an entry and returns the index of its block. Leaves all other entries where they
    /// are, as the undo steps that precede an append expect.
    fn delete(&mut self, id: StreamId) -> Option<usize> {
        let (index, at) = self.seek(|other| other < id);
        let block = self.blocks.get(index)?;
        let entry = Some(block.entry(at)).filter(|entry| entry.id == id)?;
        let inside =
            [(at > block.head).then(|| at - 1), (at + 1 < block.starts.len()).then_some(at + 1)]
                .map(|at| at.map(|at| block.entry(at)));
        let neighbours = [
            inside[0].or_else(|| Some(self.blocks[index.checked_sub(1)?].last())),
            inside[1].or_else(|| self.blocks.get(index + 1).map(|next| next.first())),
        ];
        let (of_block, of_log) = (entry.sizes_between(inside), entry.sizes_between(neighbours));
        self.note_block(index);
        let block = self.blocks[index].make_mut();
        block.sizes -= of_block;
        block.remove(at, index == 0);
        if block.live() == 0 {
            self.remove_block(index);
        }
        self.sizes -= of_log;
        self.len -= 1;
        self.max_deleted_id = self.max_deleted_id.max(id);
        Some(index)
    }

    /// Records an undo step with a copy of a block that is about to change.
    fn note_block(&mut self, index: usize) {
        if self.undo_log.is_on() {
            let copy = self.blocks[index].clone();
            self.note(copy.bytes.len() + copy.common.len(), move |log| log.blocks[index] = copy);
        }
    }

    fn remove_block(&mut self, index: usize) {
        let block = self.blocks.remove(index).expect("invariant: the block exists");
        self.note(block.bytes.len(), move |log| log.blocks.insert(index, block));
    }

    /// Moves the entries of the next block into the one at `index`, if they are likely to fit.
    fn merge_with_next(&mut self, index: usize) {
        let Some((block, next)) = self.blocks.get(index).zip(self.blocks.get(index + 1)) else {
            return;
        };
        let fits = |size: usize| block.bytes.len() + size + next.live() <= BLOCK_BYTES;
        // A merge copies the block, so huge field names would make a small deletion slow.
        if block.starts.len() + next.live() > BLOCK_ENTRIES
            || block.common.len() > BLOCK_BYTES
            || !(fits(next.sizes.fields) || fits(next.bytes.len()) && block.common == next.common)
        {
            return;
        }
        let mut merged = Block::clone(block);
        for entry in (next.head..next.starts.len()).map(|at| next.entry(at)) {
            let fields: Vec<&[u8]> = entry.fields().collect();
            let sizes = entry.sizes_between([Some(merged.last()), None]);
            let has_common = merged.has_common(&fields);
            merged.push(NewEntry { id: entry.id, fields: &fields, sizes, has_common }, usize::MAX);
        }
        self.note_block(index);
        self.blocks[index] = Chunk::new(merged);
        self.remove_block(index + 1);
    }

    /// Frees the memory of removed entries, unless it is small compared with the stream.
    fn release_spare(&mut self) {
        self.blocks.release_spare();
        let spare = self.stored_bytes() / SPARE_SHARE;
        if self.blocks.front().is_some_and(|first| first.trimmed_bytes() > spare) {
            self.note_block(0);
            self.blocks[0].make_mut().compact();
        }
        if let Some(last) = self.blocks.back_mut().and_then(Chunk::get_mut)
            && last.bytes.capacity() - last.bytes.len() > spare
        {
            last.starts.release_spare();
            last.bytes.release_spare();
        }
    }

    /// Trims up to `limit` entries from the front, until `len` are left. Returns the number
    /// removed.
    pub(crate) fn trim_to_len(&mut self, len: usize, limit: usize) -> usize {
        let count = self.len.saturating_sub(len).min(limit);
        self.trim(count);
        count
    }

    /// Trims up to `limit` entries that precede `id`. Returns the number removed.
    pub(crate) fn trim_before(&mut self, id: StreamId, limit: usize) -> usize {
        let (index, entry) = self.seek(|other| other < id);
        // No block is empty, so `limit` blocks are enough to reach the limit.
        let mut count: usize = self.blocks.iter().take(index.min(limit)).map(|it| it.live()).sum();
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
            let block = self.blocks.front().expect("invariant: the length counts live entries");
            let (live, head, mut sizes) = (block.live(), block.head, block.sizes);
            if live <= rest {
                let next = self.blocks.get(1).map(|next| next.first());
                sizes.repeated += next.map_or(0, |next| block.last().repeated_in(&next));
                self.remove_block(0);
                self.sizes -= sizes;
                rest -= live;
            } else {
                self.note(0, move |log| {
                    let block = log.blocks[0].make_mut();
                    (block.head, block.sizes) = (head, sizes);
                });
                self.sizes -= self.blocks[0].make_mut().trim(rest);
                rest = 0;
            }
        }
        self.len -= count;
        if count > 0 {
            self.release_spare();
        }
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
            sizes: Sizes::default(),
            head: 0,
        }
    }

    fn live(&self) -> usize {
        self.starts.len() - self.head
    }

    fn first(&self) -> Entry<'_> {
        self.entry(self.head)
    }

    #[inline(always)]
    fn last(&self) -> Entry<'_> {
        self.entry(self.starts.len() - 1)
    }

    fn trimmed_bytes(&self) -> usize {
        self.starts[self.head] as usize + self.head * size_of::<u32>()
    }

    #[inline(always)]
    fn deltas(&self, id: StreamId) -> (u64, u64) {
        let ms = id.ms - self.base.ms;
        (ms, if ms == 0 { id.seq - self.base.seq } else { id.seq })
    }

    /// Decodes the id at the start of `rest` and advances past it.
    #[inline(always)]
    fn take_id(&self, rest: &mut &[u8]) -> StreamId {
        let (ms, seq) = (take_number(rest), take_number(rest));
        let seq = if ms == 0 { self.base.seq + seq } else { seq };
        StreamId { ms: self.base.ms + ms, seq }
    }

    #[inline(always)]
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

    #[inline(always)]
    fn has_common(&self, fields: &[&[u8]]) -> bool {
        let mut common = &*self.common;
        let (mut is_same, mut at) = (take_number(&mut common) == fields.len() as u64, 0);
        while is_same && at < fields.len() {
            (is_same, at) = (are_same(take_string(&mut common), fields[at]), at + 2);
        }
        is_same
    }

    /// Whether the fields are the common ones, and the size of names that repeat the last entry.
    #[inline(always)]
    fn compare(&self, fields: &[&[u8]]) -> (bool, usize) {
        let (has_common, last) = (self.has_common(fields), self.last());
        let names = last.common.filter(|_| has_common);
        (has_common, names.map_or_else(|| last.repeated_by(fields), <[u8]>::len))
    }

    /// Does nothing and returns false if the block is full.
    #[inline(always)]
    fn append(&mut self, new: NewEntry<'_>) -> bool {
        let bytes_max = if self.starts.is_empty() { usize::MAX } else { BLOCK_BYTES };
        self.starts.len() < BLOCK_ENTRIES && self.push(new, bytes_max)
    }

    /// Appends an entry, unless the block would then exceed `bytes_max`.
    #[inline(always)]
    fn push(&mut self, new: NewEntry<'_>, bytes_max: usize) -> bool {
        let NewEntry { id, fields, sizes, has_common } = new;
        let ((ms, seq), count) = (self.deltas(id), fields.len() as u64);
        let (mark, omitted) =
            if has_common { (0, self.common.len()) } else { (count + 1, number_size(count)) };
        let size = number_size(ms) + number_size(seq) + number_size(mark) + sizes.fields - omitted;
        if self.bytes.len() + size > bytes_max {
            return false;
        }
        let start = u32::try_from(self.bytes.len()).expect("invariant: entries are below 1 GiB");
        self.starts.make_room(1);
        self.starts.push(start);
        self.bytes.make_room(size);
        [ms, seq, mark].iter().for_each(|number| push_number(&mut self.bytes, *number));
        match has_common {
            true => fields.chunks_exact(2).for_each(|pair| push_string(&mut self.bytes, pair[1])),
            false => fields.iter().for_each(|string| push_string(&mut self.bytes, string)),
        }
        debug_assert_eq!(self.bytes.len(), start as usize + size);
        self.last_id = id;
        self.sizes += sizes;
        true
    }

    /// Removes a live entry, without updating `sizes`. Only the first block of a stream keeps
    /// trimmed entries.
    fn remove(&mut self, entry: usize, is_first: bool) {
        if entry == self.head && is_first {
            self.head += 1;
            return;
        }
        self.cut(entry..entry + 1);
        if self.live() > 0 {
            self.last_id = self.last().id;
        }
    }

    /// Frees the trimmed entries.
    fn compact(&mut self) {
        let head = std::mem::take(&mut self.head);
        self.cut(0..head);
    }

    fn cut(&mut self, entries: Range<usize>) {
        let start = self.starts[entries.start] as usize;
        let end = self.starts.get(entries.end).map_or(self.bytes.len(), |next| *next as usize);
        self.bytes.drain(start..end);
        self.starts.drain(entries.clone());
        for later in &mut self.starts[entries.start..] {
            *later -= (end - start) as u32;
        }
        self.fit();
    }

    fn fit(&mut self) {
        self.starts.fit();
        self.bytes.fit();
    }

    /// Drops live entries from the front and returns their sizes. Precondition: more than `count`
    /// are live.
    fn trim(&mut self, count: usize) -> Sizes {
        let (mut dropped, mut entry) = (Sizes::default(), self.first());
        for next in (1..=count).map(|step| self.entry(self.head + step)) {
            dropped += entry.sizes_between([None, Some(next)]);
            entry = next;
        }
        self.head += count;
        self.sizes -= dropped;
        dropped
    }
}

impl AddAssign for Sizes {
    fn add_assign(&mut self, other: Self) {
        self.fields += other.fields;
        self.repeated = self.repeated.wrapping_add(other.repeated);
    }
}

impl SubAssign for Sizes {
    fn sub_assign(&mut self, other: Self) {
        self.fields -= other.fields;
        self.repeated = self.repeated.wrapping_sub(other.repeated);
    }
}

impl<'a> Entry<'a> {
    /// The total number of fields and values.
    pub(crate) fn field_count(&self) -> usize {
        self.count
    }

    /// Alternating fields and values.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let (mut common, mut packed) = (self.common, self.packed);
        (0..self.count).map(
            #[inline(always)]
            move |index| match &mut common {
                Some(fields) if index % 2 == 0 => take_string(fields),
                _ => take_string(&mut packed),
            },
        )
    }

    fn names(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let (mut names, has_values) = (self.common.unwrap_or(self.packed), self.common.is_none());
        (0..self.count).step_by(2).map(move |index| {
            if has_values && index > 0 {
                take_string(&mut names);
            }
            take_string(&mut names)
        })
    }

    /// The size of the entry's field names if an entry with `fields` repeats them, otherwise 0.
    fn repeated_by(&self, fields: &[&[u8]]) -> usize {
        if self.count.div_ceil(2) != fields.len().div_ceil(2) {
            return 0;
        }
        let size = |(name, pair): (_, &[&[u8]])| are_same(name, pair[0]).then(|| string_size(name));
        self.names().zip(fields.chunks(2)).map(size).sum::<Option<usize>>().unwrap_or(0)
    }

    /// The size of the entry's field names if `other` has the same, otherwise 0.
    fn repeated_in(&self, other: &Entry<'_>) -> usize {
        match self.common.zip(other.common) {
            Some((names, others)) if std::ptr::eq(names, others) => names.len(),
            _ if self.names().eq(other.names()) => self.names().map(string_size).sum(),
            _ => 0,
        }
    }

    /// What the entry adds to the sizes of a run in which it has these neighbours. It can separate
    /// two entries with the same names, so `repeated` wraps around to stand for a negative number.
    fn sizes_between(&self, [before, after]: [Option<Entry<'_>>; 2]) -> Sizes {
        let with = |other: Option<Entry<'_>>| other.map_or(0, |other| self.repeated_in(&other));
        let without = before.zip(after).map_or(0, |(before, after)| before.repeated_in(&after));
        let repeated = (with(before) + with(after)).wrapping_sub(without);
        Sizes { fields: size_of_fields(self.fields()), repeated }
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

/// A double-ended iterator over the entries in an id range.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    blocks: &'a VecDeque<Chunk<Block>>,
    /// The block and entry index of the next entry. An index past the end of a block means the
    /// first live entry of the next block.
    front: (usize, usize),
    /// The block and entry index of the exclusive end of the range.
    back: (usize, usize),
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        let block: &Block = &self.blocks[self.front.0];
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
