//! Consecutive rows of a hash, packed into one buffer. A row is a field, its value and its
//! deadline.
//!
//! The buffer has three parts. The first two have room for a multiple of [`BLOCK_LEN`] rows.
//!
//! 1. **Marks:** the offset of every [`MARK_STEP`]th record from the first, in two bytes.
//! 2. **Tags:** one byte of each field's hash, so that a block can be searched without an index.
//! 3. **Records:** the record's size, the field's length with the flag [`EXPIRES`], the field, the
//!    value, and the deadline if there is one.
//!
//! That makes 3.5 bytes per row, where a listpack in Redis takes 4. A long pair has an allocation
//! of its own, so that writes to its neighbors do not move it. Its record has [`LONG`] as the
//! length, followed by the number of that allocation and the field's real length.

use std::mem;
use std::ops::Range;

use crate::engine::base::bytes::are_same;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::draft::Draft;
use crate::engine::types::containers::lookup::hash_of;
use crate::numbers::Millis;
use crate::sys::{prefetch, prefetch_start};

/// The number of rows in each block of an indexed hash.
pub(super) const BLOCK_LEN: usize = 32;
const MARK_STEP: usize = 4;

/// The most rows in a [`BlockDraft`].
pub(super) const DRAFT_LEN_MAX: usize = 512;

const EXPIRES: u8 = 0x80;
const LONG: u8 = 0x7f;

const HEAD_BYTES: usize = 2;
const LONG_BODY_BYTES: usize = 5;
const DEADLINE_BYTES: usize = 6;

/// The box of a huge pair.
const CHUNK_BYTES: usize = 32;

/// The longest pair that is stored in its record.
pub(super) const INLINE_BYTES_MAX: usize = 128;
/// The most that a record adds to such a pair.
pub(super) const RECORD_OVERHEAD_MAX: usize = HEAD_BYTES + DEADLINE_BYTES;
/// From this length, a pair is a chunk that a snapshot can share without its neighbors.
pub(super) const HUGE_BYTES_MIN: usize = 4096;

/// Invariant: the records take less than 64 KiB, and at most 256 of them are long.
#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    bytes: Vec<u8>,
    long: Box<[Long]>,
    len: u16,
    /// Where the records start.
    start: u16,
}

/// A field followed by its value.
#[derive(Clone, Debug)]
enum Long {
    Owned(Box<[u8]>),
    Huge(Box<Chunk<Box<[u8]>>>),
}

/// A row outside a block.
pub(super) struct Row<'a> {
    pair: Pair<'a>,
    tag: u8,
    /// 0 for none.
    pub(crate) deadline_ms: Millis,
}

enum Pair<'a> {
    Inline(&'a [u8], &'a [u8]),
    Long(Long, u32),
}

#[inline]
fn is_inline(field_len: usize, len: usize) -> bool {
    len <= INLINE_BYTES_MAX && field_len < usize::from(LONG)
}

/// The heap bytes that a pair of `len` bytes takes outside the buffer.
#[inline]
pub(super) fn long_footprint(field_len: usize, len: usize) -> usize {
    const SLOT_BYTES: usize = 17;
    const { assert!(size_of::<Long>() <= SLOT_BYTES) };
    match len {
        _ if is_inline(field_len, len) => 0,
        ..HUGE_BYTES_MIN => SLOT_BYTES + allocated(len),
        _ => SLOT_BYTES + CHUNK_BYTES + allocated(len),
    }
}

/// The size of the marks for `len` rows. Their tags take twice as much.
#[inline]
fn marks_size(len: usize) -> usize {
    ((len + BLOCK_LEN - 1) & !(BLOCK_LEN - 1)) / MARK_STEP * 2
}

impl<'a> Row<'a> {
    #[inline]
    pub(crate) fn new(field: &'a [u8], value: &'a [u8], hash: u32, deadline_ms: Millis) -> Self {
        let pair = if is_inline(field.len(), field.len() + value.len()) {
            Pair::Inline(field, value)
        } else {
            let field_len = u32::try_from(field.len()).expect("invariant: strings are below 4 GiB");
            Pair::Long(Long::new([field, value].concat().into()), field_len)
        };
        Self { pair, tag: hash as u8, deadline_ms }
    }

    #[inline]
    fn record_size(&self) -> usize {
        let body = match self.pair {
            Pair::Inline(field, value) => field.len() + value.len(),
            Pair::Long(..) => LONG_BODY_BYTES,
        };
        HEAD_BYTES + body + if self.deadline_ms == 0 { 0 } else { DEADLINE_BYTES }
    }
}

impl Long {
    fn new(bytes: Box<[u8]>) -> Self {
        match bytes.len() {
            ..HUGE_BYTES_MIN => Self::Owned(bytes),
            _ => Self::Huge(Box::new(Chunk::new(bytes))),
        }
    }

    #[inline]
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Owned(bytes) => bytes,
            Self::Huge(chunk) => chunk,
        }
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Owned(bytes) => bytes,
            Self::Huge(chunk) => chunk.make_mut(),
        }
    }
}

/// A record is addressed by its `offset` in the buffer, which is valid until the next change.
impl Block {
    /// An empty block with room for as many bytes as this one has.
    pub(crate) fn successor(&self) -> Self {
        Self { bytes: Vec::with_capacity(self.footprint()), ..Self::default() }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len.into()
    }

    /// The heap bytes of the buffer.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        allocated(self.bytes.len())
    }

    /// The total footprint that the rows would have in blocks of [`BLOCK_LEN`].
    pub(crate) fn split_footprint(&self) -> usize {
        let offset = |row| if row < self.len() { self.offset(row) } else { self.bytes.len() };
        let size = |row| 3 * marks_size(BLOCK_LEN) + offset(row + BLOCK_LEN) - offset(row);
        (0..self.len()).step_by(BLOCK_LEN).map(size).map(allocated).sum()
    }

    /// Precondition: `row < len`.
    #[inline(always)]
    pub(crate) fn offset(&self, row: usize) -> usize {
        let mark = u16::from_le_bytes(self.bytes.as_chunks().0[row / MARK_STEP]);
        let first = usize::from(self.start) + usize::from(mark);
        (0..row % MARK_STEP).fold(first, |offset, _| self.end_of(offset))
    }

    #[inline(always)]
    fn end_of(&self, offset: usize) -> usize {
        offset + usize::from(self.bytes[offset])
    }

    /// The offset of the next record, unless this is the last.
    #[inline]
    pub(crate) fn after(&self, offset: usize) -> Option<usize> {
        Some(self.end_of(offset)).filter(|next| *next < self.bytes.len())
    }

    #[inline(always)]
    pub(crate) fn pair(&self, offset: usize) -> (&[u8], &[u8]) {
        let body = &self.bytes[offset + HEAD_BYTES..self.end_of(offset)];
        match self.bytes[offset + 1] {
            field_len @ ..LONG => body.split_at(field_len.into()),
            flags => self.flagged_pair(body, flags),
        }
    }

    #[inline]
    fn flagged_pair<'a>(&'a self, body: &'a [u8], flags: u8) -> (&'a [u8], &'a [u8]) {
        match (flags & !EXPIRES, body) {
            (LONG, &[number, a, b, c, d, ..]) => {
                let field_len = u32::from_le_bytes([a, b, c, d]) as usize;
                self.long[usize::from(number)].bytes().split_at(field_len)
            }
            (field_len, _) => body[..body.len() - DEADLINE_BYTES].split_at(field_len.into()),
        }
    }

    /// The deadline, or 0 if there is none.
    #[inline]
    pub(crate) fn deadline(&self, offset: usize) -> Millis {
        match self.bytes[offset..self.end_of(offset)] {
            [_, EXPIRES..=u8::MAX, .., a, b, c, d, e, f] => {
                Millis::from_le_bytes([a, b, c, d, e, f, 0, 0])
            }
            _ => 0,
        }
    }

    /// The number of the pair's allocation, if it is long.
    #[inline]
    fn long_number(&self, offset: usize) -> Option<usize> {
        (self.bytes[offset + 1] & !EXPIRES == LONG).then(|| self.bytes[offset + HEAD_BYTES].into())
    }

    /// The row's offset and value, if it has this field.
    #[inline(always)]
    pub(crate) fn matching(&self, row: usize, field: &[u8]) -> Option<(usize, &[u8])> {
        let offset = self.offset(row);
        let (other, value) = self.pair(offset);
        are_same(other, field).then_some((offset, value))
    }

    /// The field's row, offset and value, by a search of the tags.
    #[inline(never)]
    pub(crate) fn find(&self, field: &[u8], hash: u32) -> Option<(usize, usize, &[u8])> {
        let tags = &self.bytes[marks_size(self.len())..][..self.len()];
        for row in memchr::memchr_iter(hash as u8, tags) {
            if let Some((offset, value)) = self.matching(row, field) {
                return Some((row, offset, value));
            }
        }
        None
    }

    /// Prefetches the marks, and the row's record if all records have about the same size.
    #[inline]
    pub(crate) fn prefetch(&self, row: usize) {
        let start = usize::from(self.start);
        let offset = |row| start + (self.bytes.len() - start) * row / BLOCK_LEN;
        for offset in [0, offset(row - row % MARK_STEP), offset(row + 1)] {
            prefetch(self.bytes.as_ptr().wrapping_add(offset));
        }
        if let Some(long) = self.long.get(row) {
            prefetch(long);
        }
    }

    pub(crate) fn prefetch_tags(&self) {
        prefetch_start(&self.bytes[marks_size(self.len())..]);
    }

    pub(crate) fn prefetch_long_pairs(&self) {
        self.long.iter().for_each(|long| prefetch(long.bytes().as_ptr()));
    }

    /// Precondition: the value is as long as the old one.
    #[inline]
    pub(crate) fn overwrite(&mut self, offset: usize, field_len: usize, value: &[u8]) {
        let pair = match self.long_number(offset) {
            Some(number) => self.long[number].bytes_mut(),
            None => &mut self.bytes[offset + HEAD_BYTES..],
        };
        pair[field_len..][..value.len()].copy_from_slice(value);
    }

    #[inline]
    pub(crate) fn push(&mut self, new: Row<'_>) {
        let row = self.len();
        if row.is_multiple_of(BLOCK_LEN) {
            self.resize_header(row, row + 1);
        }
        self.len += 1;
        let offset = self.bytes.len();
        if row.is_multiple_of(MARK_STEP) {
            let mark = u16::try_from(offset - usize::from(self.start));
            self.bytes.as_chunks_mut().0[row / MARK_STEP] =
                mark.expect("invariant: a block is small").to_le_bytes();
        }
        self.grow_to(offset + new.record_size());
        self.write(row, offset, new);
    }

    /// Drops the last row. Precondition: there is one.
    pub(crate) fn pop(&mut self) {
        let row = self.len() - 1;
        let offset = self.offset(row);
        self.take_long(offset);
        self.bytes.truncate(offset);
        self.len -= 1;
        if row.is_multiple_of(BLOCK_LEN) {
            self.resize_header(row + 1, row);
        }
        self.fit();
    }

    /// Moves a row out, and leaves a meaningless one in its place.
    pub(crate) fn take<'a>(
        &mut self,
        row: usize,
        buffer: &'a mut [u8; INLINE_BYTES_MAX],
    ) -> Row<'a> {
        let offset = self.offset(row);
        let (tag, deadline_ms) = (self.bytes[marks_size(self.len()) + row], self.deadline(offset));
        let (field, value) = self.pair(offset);
        let (field_len, len) = (field.len(), field.len() + value.len());
        let pair = if let Some(long) = self.take_long(offset) {
            Pair::Long(long, field_len as u32)
        } else {
            buffer[..len].copy_from_slice(&self.bytes[offset + HEAD_BYTES..][..len]);
            Pair::Inline(&buffer[..field_len], &buffer[field_len..len])
        };
        Row { pair, tag, deadline_ms }
    }

    pub(crate) fn replace(&mut self, row: usize, new: Row<'_>) {
        let offset = self.offset(row);
        let (old, size) = (offset..self.end_of(offset), new.record_size());
        if matches!(new.pair, Pair::Inline(..)) {
            self.take_long(offset);
        }
        if size != old.len() {
            let growth = size.wrapping_sub(old.len()) as u16;
            let later = row / MARK_STEP + 1..self.len().div_ceil(MARK_STEP);
            for mark in &mut self.bytes.as_chunks_mut().0[later] {
                *mark = u16::from_le_bytes(*mark).wrapping_add(growth).to_le_bytes();
            }
            self.resize(old, size);
            self.fit();
        }
        self.write(row, offset, new);
    }

    /// Precondition: the space at `offset` has the record's size. It is zeroed, or starts like the
    /// record that is replaced.
    #[inline(always)]
    fn write(&mut self, row: usize, offset: usize, new: Row<'_>) {
        let (size, tags) = (new.record_size(), marks_size(self.len()));
        self.bytes[tags + row] = new.tag;
        let mut flags = match new.pair {
            Pair::Inline(field, value) => {
                let (target, rest) = self.bytes[offset + HEAD_BYTES..].split_at_mut(field.len());
                target.copy_from_slice(field);
                rest[..value.len()].copy_from_slice(value);
                field.len() as u8
            }
            Pair::Long(long, field_len) => {
                self.write_long(offset, long, field_len);
                LONG
            }
        };
        if new.deadline_ms != 0 {
            flags |= EXPIRES;
            self.bytes[offset + size - DEADLINE_BYTES..offset + size]
                .copy_from_slice(&new.deadline_ms.to_le_bytes()[..DEADLINE_BYTES]);
        }
        self.bytes[offset..][..HEAD_BYTES].copy_from_slice(&[size as u8, flags]);
    }

    fn write_long(&mut self, offset: usize, long: Long, field_len: u32) {
        if let Some(number) = self.long_number(offset) {
            self.long[number] = long;
        } else {
            let mut all = mem::take(&mut self.long).into_vec();
            self.bytes[offset + HEAD_BYTES] =
                u8::try_from(all.len()).expect("invariant: a block has few long pairs");
            all.reserve_exact(1);
            all.push(long);
            self.long = all.into();
        }
        self.bytes[offset + HEAD_BYTES..][1..LONG_BODY_BYTES]
            .copy_from_slice(&field_len.to_le_bytes());
    }

    /// Detaches the record from its allocation, if it has one.
    #[inline(always)]
    fn take_long(&mut self, offset: usize) -> Option<Long> {
        self.long_number(offset).map(|number| self.detach(offset, number))
    }

    fn detach(&mut self, offset: usize, number: usize) -> Long {
        self.bytes[offset + 1] = 0;
        let mut all = mem::take(&mut self.long).into_vec();
        let long = all.swap_remove(number);
        if number < all.len() {
            let mut moved = self.start.into();
            while self.long_number(moved) != Some(all.len()) {
                moved = self.end_of(moved);
            }
            self.bytes[moved + HEAD_BYTES] = number as u8;
        }
        self.long = all.into();
        long
    }

    #[cold]
    fn resize_header(&mut self, old_len: usize, len: usize) {
        let (old, new) = (marks_size(old_len), marks_size(len));
        self.resize(old..3 * old, 2 * new);
        self.resize(0..old, new);
        self.start = (3 * new) as u16;
    }

    /// Extends or cuts a part of the buffer at its end.
    fn resize(&mut self, part: Range<usize>, size: usize) {
        let old_len = self.bytes.len();
        let len = old_len - part.len() + size;
        self.grow_to(len.max(old_len));
        self.bytes.copy_within(part.end..old_len, part.start + size);
        self.bytes.truncate(len);
    }

    #[inline]
    fn grow_to(&mut self, len: usize) {
        if len > self.bytes.capacity() {
            self.bytes.reserve_exact(allocated(len) - self.bytes.len());
        }
        self.bytes.resize(len, 0);
    }

    /// Shrinks the buffer to the size class of its content.
    #[inline]
    pub(crate) fn fit(&mut self) {
        self.bytes.shrink_to(self.footprint());
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.vec(&mut self.bytes);
        defrag.slice(&mut self.long);
        for long in &mut self.long {
            match long {
                Long::Owned(bytes) => defrag.slice(bytes),
                Long::Huge(chunk) => {
                    defrag.boxed(chunk);
                    if let Some(bytes) = chunk.get_mut() {
                        defrag.slice(bytes);
                    }
                }
            }
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let huge = self.long.iter().filter(|long| matches!(long, Long::Huge(_)));
        self.copied_bytes() + huge.map(|long| allocated(long.bytes().len())).sum::<usize>()
    }

    /// The part of the heap bytes that [`Block::share`] copies.
    pub(crate) fn copied_bytes(&self) -> usize {
        let pairs = self.long.iter().map(|long| match long {
            Long::Owned(bytes) => allocated(bytes.len()),
            Long::Huge(_) => CHUNK_BYTES,
        });
        allocated(self.bytes.capacity())
            + allocated(size_of_val(&*self.long))
            + pairs.sum::<usize>()
    }

    /// A snapshot's copy, which shares only the huge pairs.
    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        sharing.copied(self.copied_bytes());
        let long = self.long.iter_mut().map(|long| match long {
            Long::Owned(bytes) => Long::Owned(bytes.clone()),
            Long::Huge(chunk) => Long::Huge(chunk.share(sharing, |it| allocated(it.len())).into()),
        });
        Self { bytes: self.bytes.clone(), long: long.collect(), ..*self }
    }
}

/// A block that is being built, of inline pairs without deadlines.
pub(super) struct BlockDraft {
    /// They follow one unused byte.
    records: Draft<{ 4 * DRAFT_LEN_MAX }>,
    marks: [[u8; 2]; DRAFT_LEN_MAX / MARK_STEP],
    tags: [u8; DRAFT_LEN_MAX],
}

impl BlockDraft {
    #[inline]
    pub(crate) fn new() -> Self {
        Self { records: Draft::new(1), marks: [[0; 2]; _], tags: [0; _] }
    }

    /// Returns false if the field exists. Precondition: the pair is inline, and fits.
    #[inline(always)]
    pub(crate) fn push(&mut self, field: &[u8], value: &[u8]) -> bool {
        let (records, hash) = (&mut self.records, hash_of(field));
        let row = records.len();
        if !records
            .admit_hashed(field, hash, |all, at| &all[at + HEAD_BYTES..][..all[at + 1].into()])
        {
            return false;
        }
        self.tags[row] = hash as u8;
        if row.is_multiple_of(MARK_STEP) {
            self.marks[row / MARK_STEP] = (records.bytes.len() as u16 - 1).to_le_bytes();
        }
        let size = HEAD_BYTES + field.len() + value.len();
        records.bytes.extend_from_slice(&[size as u8, field.len() as u8]);
        records.bytes.extend_from_slice(field);
        records.bytes.extend_from_slice(value);
        true
    }

    pub(crate) fn finish(&self) -> Block {
        let (len, records) = (self.records.len(), &self.records.bytes[1..]);
        let marks = marks_size(len);
        let mut bytes = Vec::with_capacity(allocated(3 * marks + records.len()));
        bytes.extend_from_slice(&self.marks.as_flattened()[..marks]);
        bytes.extend_from_slice(&self.tags[..2 * marks]);
        bytes.extend_from_slice(records);
        Block { bytes, long: Box::default(), len: len as u16, start: 3 * marks as u16 }
    }
}
