//! The rows of a large hash in iteration order, packed into [`Block`]s.
//!
//! Up to 512 short rows, which Redis keeps in a listpack, form one block that is searched by its
//! tags. Beyond that, each block has [`BLOCK_LEN`] rows, and an index finds their positions.

use std::mem;
use std::ops::Range;

use super::block::{
    BLOCK_LEN, Block, BlockDraft, DRAFT_LEN_MAX, HUGE_BYTES_MIN, INLINE_BYTES_MAX,
    RECORD_OVERHEAD_MAX, Row, long_footprint,
};
use super::table::PAIR_OVERHEAD_BYTES;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::COMPACT_STRING_BYTES_MAX;
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::column::{Column, chunk_bytes};
use crate::engine::types::containers::lookup::{Item, MemberIndex, hash_of};
use crate::engine::types::containers::positions::{Bucket, POSITION_BYTES, Positions, Vacancy};
use crate::numbers::Millis;
use crate::sys::prefetch_start;

/// A row weighs at least as much as its record, so the weight bounds both the length and the size
/// of a single block. Rows that are too wide for a listpack can afford an index, and weigh much
/// more.
const NARROW_WEIGHT_MIN: usize = 120;
const WIDE_WEIGHT: usize = 1024;
/// Rows up to this weight are always in one block.
const FLAT_WEIGHT: usize = 512 * NARROW_WEIGHT_MIN;
/// Heavier rows never are. The margin keeps a hash from being converted on every write.
const FLAT_WEIGHT_MAX: usize = 64_000;

/// The number of blocks that a snapshot shares as one chunk.
const CHUNK_LEN: usize = 8;

/// A block's place in its chunk, and its share of the directory.
const BLOCK_BYTES: usize = 52;
const _: () = assert!(size_of::<Block>() <= BLOCK_BYTES);

/// From this many blocks, a new one is allocated at its likely size instead of growing in steps.
const PREALLOCATED_BLOCKS_MIN: usize = 32;

/// A snapshot shares huge pairs one by one, and copies the rest of their chunk, if that is less
/// than the chunk's size divided by this.
const COPIED_SHARE: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Rows {
    store: Store,
    totals: Totals,
}

#[derive(Clone, Debug)]
enum Store {
    Flat(Block),
    Indexed(Column<Block, CHUNK_LEN>, Positions),
}

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    len: u32,
    huge_pairs: u32,
    weight: usize,
    /// The lengths of the pairs.
    payload: usize,
    /// The same, each rounded to its size class.
    rounded_payload: usize,
    /// The heap bytes that the blocks own.
    heap: usize,
}

/// Where a row is, until the next change.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(crate) position: usize,
    offset: usize,
}

impl Default for Store {
    fn default() -> Self {
        Self::Flat(Block::default())
    }
}

impl Totals {
    /// Adds a pair with `sign` 1, and subtracts it with -1.
    #[inline(always)]
    fn count(&mut self, sign: i32, field_len: usize, value_len: usize) {
        let add = |total: &mut usize, bytes: usize| {
            *total = total.wrapping_add_signed(sign as isize * bytes.cast_signed());
        };
        let len = field_len + value_len;
        self.len = self.len.wrapping_add_signed(sign);
        add(&mut self.payload, len);
        add(&mut self.rounded_payload, allocated(len));
        if field_len.max(value_len) <= COMPACT_STRING_BYTES_MAX {
            add(&mut self.weight, NARROW_WEIGHT_MIN.max(len + RECORD_OVERHEAD_MAX));
        } else {
            add(&mut self.weight, WIDE_WEIGHT);
            add(&mut self.heap, long_footprint(field_len, len));
            let huge = if len < HUGE_BYTES_MIN { 0 } else { sign };
            self.huge_pairs = self.huge_pairs.wrapping_add_signed(huge);
        }
    }
}

/// Precondition of all methods: positions are below `len`.
impl Rows {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.totals.len as usize
    }

    /// The sum of the pairs' lengths.
    #[inline]
    pub(crate) fn payload(&self) -> usize {
        self.totals.payload
    }

    /// What the pairs would take in one allocation each.
    #[inline]
    pub(crate) fn rounded_payload(&self) -> usize {
        self.totals.rounded_payload
    }

    /// The heap bytes. They must not depend on the history, so rows that can have either form are
    /// counted in the larger one.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        let Totals { heap, weight, .. } = self.totals;
        let heap = match &self.store {
            Store::Flat(_) if weight <= FLAT_WEIGHT => return heap,
            Store::Flat(block) => heap - block.footprint() + block.split_footprint(),
            Store::Indexed(..) => heap,
        };
        heap + (self.len() / BLOCK_LEN + 2) * BLOCK_BYTES + self.len() * POSITION_BYTES
    }

    #[inline(always)]
    pub(crate) fn find(&self, field: &[u8], hash: u32) -> Result<(Place, &[u8]), Vacancy> {
        let (blocks, mut search) = match &self.store {
            Store::Flat(block) => {
                let (position, offset, value) = block.find(field, hash).ok_or(Vacancy::default())?;
                return Ok((Place { position, offset }, value));
            }
            Store::Indexed(blocks, positions) => (blocks, positions.search(hash)),
        };
        for position in &mut search {
            let block = &blocks[position / BLOCK_LEN];
            if let Some((offset, value)) = block.matching(position % BLOCK_LEN, field) {
                return Ok((Place { position, offset }, value));
            }
        }
        Err(search.vacancy())
    }

    /// A row's block and the offset of its record.
    #[inline]
    fn locate(&self, position: usize) -> (&Block, usize) {
        let (block, row) = match &self.store {
            Store::Flat(block) => (block, position),
            Store::Indexed(blocks, _) => (&blocks[position / BLOCK_LEN], position % BLOCK_LEN),
        };
        (block, block.offset(row))
    }

    #[inline]
    pub(crate) fn pair(&self, position: usize) -> (&[u8], &[u8]) {
        let (block, offset) = self.locate(position);
        block.pair(offset)
    }

    /// The deadline (0 for none) and the field, which is the order in which rows expire.
    #[inline]
    pub(crate) fn expiry(&self, position: usize) -> (Millis, &[u8]) {
        let (block, offset) = self.locate(position);
        (block.deadline(offset), block.pair(offset).0)
    }

    pub(crate) fn range(&self, range: Range<usize>) -> Iter<'_> {
        Iter { rows: self, range, next: None }
    }

    #[inline(always)]
    fn block_mut(&mut self, position: usize) -> (&mut Block, usize) {
        match &mut self.store {
            Store::Flat(block) => (block, position),
            Store::Indexed(blocks, _) => {
                (blocks.at_mut(position / BLOCK_LEN), position % BLOCK_LEN)
            }
        }
    }

    /// Changes the size of a row, given its block and its number there.
    #[inline(always)]
    fn edit(&mut self, position: usize, change: impl FnOnce(&mut Block, usize)) {
        let (block, row) = self.block_mut(position);
        let old = block.footprint();
        change(block, row);
        self.totals.heap = block.footprint() + self.totals.heap - old;
    }

    /// See [`Block::take`].
    fn take<'a>(&mut self, position: usize, buffer: &'a mut [u8; INLINE_BYTES_MAX]) -> Row<'a> {
        let (block, row) = self.block_mut(position);
        block.take(row, buffer)
    }

    fn put(&mut self, position: usize, new: Row<'_>) {
        self.edit(position, |block, row| block.replace(row, new));
    }

    /// Precondition: the value is as long as the old one.
    #[inline]
    pub(crate) fn overwrite(&mut self, place: Place, field_len: usize, value: &[u8]) {
        self.block_mut(place.position).0.overwrite(place.offset, field_len, value);
    }

    /// Replaces the value of a row, which has this field, and keeps its deadline.
    pub(crate) fn set_value(&mut self, place: Place, field: &[u8], value: &[u8], hash: u32) {
        let (Place { position, offset }, mut old_len) = (place, 0);
        self.edit(position, |block, row| {
            old_len = block.pair(offset).1.len();
            block.replace(row, Row::new(field, value, hash, block.deadline(offset)));
        });
        self.totals.count(-1, field.len(), old_len);
        self.totals.count(1, field.len(), value.len());
        self.settle();
    }

    /// 0 clears the deadline.
    pub(crate) fn set_deadline(&mut self, position: usize, at_ms: Millis) {
        let mut buffer = [0; _];
        let mut row = self.take(position, &mut buffer);
        row.deadline_ms = at_ms;
        self.put(position, row);
    }

    /// Appends a field that was not found.
    #[inline]
    pub(crate) fn push(&mut self, vacancy: Vacancy, field: &[u8], value: &[u8], hash: u32) {
        self.append(vacancy, self.len(), Row::new(field, value, hash, 0), hash);
        self.totals.count(1, field.len(), value.len());
        self.settle();
    }

    #[inline(always)]
    fn append(&mut self, vacancy: Vacancy, position: usize, row: Row<'_>, hash: u32) {
        if let Store::Indexed(blocks, positions) = &mut self.store {
            positions.push(vacancy, hash, position);
            if position.is_multiple_of(BLOCK_LEN) {
                let mut block = Block::default();
                if blocks.len() >= PREALLOCATED_BLOCKS_MIN {
                    let full = blocks.at_mut(blocks.len() - 1);
                    full.fit();
                    block = full.successor();
                }
                blocks.push(block);
            }
        }
        self.edit(position, |block, _| block.push(row));
    }

    /// Removes a row and moves the last one into its place.
    pub(crate) fn swap_remove(&mut self, position: usize) {
        let (field, value) = self.pair(position);
        let hash = hash_of(field);
        self.totals.count(-1, field.len(), value.len());
        let last = self.len();
        if position != last {
            self.renumber(last, position);
            let mut buffer = [0; _];
            let row = self.take(last, &mut buffer);
            self.put(position, row);
        }
        self.edit(last, |block, _| block.pop());
        if let Store::Indexed(blocks, positions) = &mut self.store {
            positions.remove(hash, position, last);
            if last.is_multiple_of(BLOCK_LEN) {
                blocks.pop();
            }
        }
        self.settle();
    }

    /// Precondition: the positions differ.
    pub(crate) fn swap(&mut self, first: usize, second: usize) {
        self.renumber(first, second);
        self.renumber(second, first);
        let [one, other] = &mut [[0; _]; 2];
        let (one, other) = (self.take(first, one), self.take(second, other));
        self.put(first, other);
        self.put(second, one);
    }

    /// Updates the index for a row that is about to move.
    fn renumber(&mut self, old: usize, new: usize) {
        let hash = hash_of(self.pair(old).0);
        if let Store::Indexed(_, positions) = &mut self.store {
            positions.renumber(hash, old, new);
        }
    }

    #[inline]
    fn settle(&mut self) {
        match self.store {
            Store::Flat(_) if self.totals.weight > FLAT_WEIGHT_MAX => {
                self.convert(Store::Indexed(Column::default(), Positions::default()));
            }
            Store::Indexed(..) if self.totals.weight <= FLAT_WEIGHT => {
                self.convert(Store::default())
            }
            _ => {}
        }
    }

    #[cold]
    fn convert(&mut self, empty: Store) {
        let mut old = Self { store: mem::replace(&mut self.store, empty), totals: self.totals };
        self.totals.heap -= match &old.store {
            Store::Flat(block) => block.footprint(),
            Store::Indexed(blocks, _) => blocks.iter().map(Block::footprint).sum(),
        };
        let mut buffer = [0; _];
        for position in 0..old.len() {
            let hash = hash_of(old.pair(position).0);
            let vacancy = match &self.store {
                Store::Flat(_) => Vacancy::default(),
                Store::Indexed(_, positions) => positions.search(hash).vacancy(),
            };
            self.append(vacancy, position, old.take(position, &mut buffer), hash);
        }
    }

    /// The number of chunks of the rows and of the index.
    pub(crate) fn chunk_count(&self) -> usize {
        match &self.store {
            Store::Flat(_) => 1,
            Store::Indexed(blocks, positions) => blocks.chunk_count() + positions.chunk_count(),
        }
    }

    pub(crate) fn defragment(&mut self, chunk: usize, defrag: &mut Defrag<'_>) {
        match &mut self.store {
            Store::Flat(block) => block.defragment(defrag),
            Store::Indexed(blocks, _) if chunk < blocks.chunk_count() => {
                blocks.defragment(chunk, defrag).iter_mut().for_each(|it| it.defragment(defrag));
            }
            Store::Indexed(blocks, positions) => {
                positions.defragment(chunk - blocks.chunk_count(), defrag);
            }
        }
    }

    /// A snapshot's copy, which may find nothing unless it `has_index`.
    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>, has_index: bool) -> Self {
        let has_huge = self.totals.huge_pairs > 0;
        let store = match &mut self.store {
            Store::Flat(block) => Store::Flat(block.share(sharing)),
            Store::Indexed(blocks, positions) => Store::Indexed(
                blocks.share(sharing, |chunk, sharing| share_chunk(chunk, sharing, has_huge)),
                if has_index { positions.share(sharing) } else { Positions::default() },
            ),
        };
        Self { store, totals: self.totals }
    }

    /// See [`Column::release_before`].
    pub(crate) fn release_before(&mut self, position: usize) {
        if let Store::Indexed(blocks, _) = &mut self.store {
            blocks.release_before(position / BLOCK_LEN);
        }
    }
}

/// Rows that are being built, as long as they are narrow and form one block.
pub(in crate::engine::types) struct RowsDraft {
    block: BlockDraft,
    totals: Totals,
}

impl RowsDraft {
    pub(crate) fn new() -> Box<Self> {
        Box::new(Self { block: BlockDraft::new(), totals: Totals::default() })
    }

    /// The accounted size of the hash.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        self.totals.payload + self.totals.len as usize * PAIR_OVERHEAD_BYTES
    }

    /// Returns whether the field is new, or `None` if it might not fit. An old one keeps its value.
    #[inline(always)]
    pub(crate) fn try_push(&mut self, field: &[u8], value: &[u8]) -> Option<bool> {
        const { assert!(FLAT_WEIGHT <= DRAFT_LEN_MAX * NARROW_WEIGHT_MIN) };
        if self.totals.weight >= FLAT_WEIGHT
            || field.len().max(value.len()) > COMPACT_STRING_BYTES_MAX
        {
            return None;
        }
        let is_new = self.block.push(field, value);
        if is_new {
            self.totals.count(1, field.len(), value.len());
        }
        Some(is_new)
    }

    pub(super) fn finish(&self) -> Rows {
        let block = self.block.finish();
        Rows {
            totals: Totals { heap: block.footprint(), ..self.totals },
            store: Store::Flat(block),
        }
    }
}

fn share_chunk(
    chunk: &mut Chunk<Vec<Block>>,
    sharing: &mut Sharing<'_>,
    has_huge: bool,
) -> Chunk<Vec<Block>> {
    let heap_bytes = |blocks: &Vec<Block>| chunk_bytes(blocks, Block::heap_bytes);
    if has_huge
        && let Some(blocks) = chunk.get_mut()
        && chunk_bytes(blocks, Block::copied_bytes) < heap_bytes(blocks) / COPIED_SHARE
    {
        sharing.copied(chunk_bytes(blocks, |_| 0));
        return Chunk::new(blocks.iter_mut().map(|block| block.share(sharing)).collect());
    }
    chunk.share(sharing, heap_bytes)
}

impl MemberIndex for Rows {
    fn prefetch_bucket(&self, hash: u32) -> Bucket<'_> {
        match &self.store {
            Store::Flat(block) => {
                block.prefetch_tags();
                Bucket::default()
            }
            Store::Indexed(_, positions) => positions.prefetch(hash),
        }
    }

    fn prefetch_item(&self, position: usize) -> Option<&dyn Item> {
        let Store::Indexed(blocks, _) = &self.store else { return None };
        let block = &blocks[position / BLOCK_LEN];
        prefetch_start(block);
        Some(block)
    }
}

impl Item for Block {
    fn prefetch_member(&self, position: usize) {
        self.prefetch(position % BLOCK_LEN);
    }
}

/// Fields with their values, in order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    rows: &'a Rows,
    range: Range<usize>,
    /// The next record, unless it is in another block.
    next: Option<(&'a Block, usize)>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let position = self.range.next()?;
        let (block, offset) = self.next.unwrap_or_else(|| {
            let first = self.rows.locate(position);
            first.0.prefetch_long_pairs();
            first
        });
        self.next = block.after(offset).map(|next| (block, next));
        Some(block.pair(offset))
    }
}
