//! A double-ended sequence of byte strings in one allocation.
//!
//! A long list is a deque of such sequences. Each entry is stored as its length, its bytes, and its
//! length again, so that it can be traversed in both directions. A length below `WIDE` takes one
//! byte. Pushes leave a little room for further ones. An edit in the middle takes linear time
//! anyway, so it leaves the buffer in the size class of its content.
//!
//! Invariant: `start <= end <= buffer.len()`, and `buffer[start..end]` is `count` whole entries.

use std::ops::Range;

use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;

/// The tag for a two-byte length. Smaller tags are the length itself.
const WIDE: u8 = 254;
/// The tag for a four-byte length.
const WIDEST: u8 = 255;
/// Buffers below this size are not shrunk by [`Packed::discard`].
const SHRINK_BYTES_MIN: usize = 256;
/// When entries are moved to make room, at least this fraction of their size is left spare.
const SPARE_SHARE: usize = 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct Packed {
    buffer: Box<[u8]>,
    start: u32,
    end: u32,
    count: u32,
}

/// The two ends of a sequence, named as in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Left,
    Right,
}

#[inline]
fn length_size(len: usize) -> usize {
    match len {
        _ if len < usize::from(WIDE) => 1,
        _ if len <= usize::from(u16::MAX) => 3,
        _ => 5,
    }
}

/// The encoded size of an entry of `len` bytes.
#[inline]
pub(crate) fn entry_size(len: usize) -> usize {
    len + 2 * length_size(len)
}

/// Encodes an entry into `target`, which must be exactly the right size.
#[inline(always)]
fn write_entry(target: &mut [u8], bytes: &[u8]) {
    match target {
        [first, body @ .., last] if body.len() == bytes.len() => {
            (*first, *last) = (bytes.len() as u8, bytes.len() as u8);
            body.copy_from_slice(bytes);
        }
        _ => write_wide_entry(target, bytes),
    }
}

fn write_wide_entry(target: &mut [u8], bytes: &[u8]) {
    let [a, b, c, d] = (bytes.len() as u32).to_le_bytes();
    let (head, rest) = target.split_at_mut(length_size(bytes.len()));
    let (body, tail) = rest.split_at_mut(bytes.len());
    body.copy_from_slice(bytes);
    if head.len() == 3 {
        head.copy_from_slice(&[WIDE, a, b]);
        tail.copy_from_slice(&[a, b, WIDE]);
    } else {
        head.copy_from_slice(&[WIDEST, a, b, c, d]);
        tail.copy_from_slice(&[a, b, c, d, WIDEST]);
    }
}

fn wide_length(coded: &[u8]) -> usize {
    coded.iter().rev().fold(0, |length, &byte| length << 8 | usize::from(byte))
}

impl Packed {
    /// An empty sequence with room for `bytes` of entries pushed at `end`.
    pub(crate) fn with_room(bytes: usize, end: End) -> Self {
        let bytes = allocated(bytes);
        let at = match end {
            End::Left => bytes as u32,
            End::Right => 0,
        };
        Self { buffer: vec![0; bytes].into_boxed_slice(), start: at, end: at, count: 0 }
    }

    /// An empty iterator.
    pub(crate) fn empty() -> Iter<'static> {
        Iter { rest: &[] }
    }

    pub(crate) fn len(&self) -> usize {
        self.count as usize
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The total encoded size of the entries.
    pub(crate) fn size(&self) -> usize {
        (self.end - self.start) as usize
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.buffer.len()
    }

    fn content(&self) -> &[u8] {
        &self.buffer[self.start as usize..self.end as usize]
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        Iter { rest: self.content() }
    }

    /// Iterates from the entry at `offset`. Precondition: `offset` is the start of an entry or the
    /// end of the sequence.
    pub(crate) fn iter_from(&self, offset: usize) -> Iter<'_> {
        Iter { rest: &self.content()[offset..] }
    }

    /// The offset of the entry that `iter` yields next. Precondition: `iter` belongs to this
    /// sequence and has only been advanced from the front.
    pub(crate) fn offset(&self, iter: &Iter<'_>) -> usize {
        self.size() - iter.rest.len()
    }

    /// The offset of the entry at `index`. Precondition: `index <= len`.
    pub(crate) fn offset_of(&self, index: usize) -> usize {
        debug_assert!(index <= self.len());
        let mut iter = self.iter();
        if index <= self.len() / 2 {
            iter.skip_front(index);
            self.offset(&iter)
        } else {
            iter.skip_back(self.len() - index);
            iter.rest.len()
        }
    }

    #[cfg(test)]
    pub(crate) fn get(&self, index: usize) -> Option<&[u8]> {
        if index >= self.len() {
            return None;
        }
        self.iter_from(self.offset_of(index)).next()
    }

    /// The offset of the first entry equal to `bytes`.
    pub(crate) fn find(&self, bytes: &[u8]) -> Option<usize> {
        let mut iter = self.iter();
        loop {
            let offset = self.offset(&iter);
            if iter.next()? == bytes {
                return Some(offset);
            }
        }
    }

    /// The offset of the last entry equal to `bytes`.
    pub(crate) fn rfind(&self, bytes: &[u8]) -> Option<usize> {
        let mut iter = self.iter();
        iter.rfind(|entry| *entry == bytes).map(|_| iter.rest.len())
    }

    /// Makes room for entries of `size` bytes at the back.
    #[inline]
    pub(crate) fn reserve(&mut self, size: usize) {
        if self.buffer.len() - (self.end as usize) < size {
            self.make_room(size, End::Right);
        }
    }

    #[inline(always)]
    pub(crate) fn push_back(&mut self, bytes: &[u8]) {
        let size = entry_size(bytes.len());
        self.reserve(size);
        let end = self.end as usize;
        write_entry(&mut self.buffer[end..end + size], bytes);
        self.end += size as u32;
        self.count += 1;
    }

    pub(crate) fn push_front(&mut self, bytes: &[u8]) {
        let size = entry_size(bytes.len());
        if (self.start as usize) < size {
            self.make_room(size, End::Left);
        }
        let start = self.start as usize;
        write_entry(&mut self.buffer[start - size..start], bytes);
        self.start -= size as u32;
        self.count += 1;
    }

    /// Inserts before the entry at `offset`.
    pub(crate) fn insert(&mut self, offset: usize, bytes: &[u8]) {
        let size = entry_size(bytes.len());
        let at = self.resize_gap(offset..offset, size);
        write_entry(&mut self.buffer[at..at + size], bytes);
        self.count += 1;
    }

    /// Replaces the entry at `offset`.
    pub(crate) fn replace(&mut self, offset: usize, bytes: &[u8]) {
        let size = entry_size(bytes.len());
        let at = self.resize_gap(self.extent(offset, 1), size);
        write_entry(&mut self.buffer[at..at + size], bytes);
        self.fit();
    }

    /// Removes the entry at `offset`.
    pub(crate) fn remove(&mut self, offset: usize) {
        self.resize_gap(self.extent(offset, 1), 0);
        self.count -= 1;
        self.fit();
    }

    /// Drops `count` entries from one end. Precondition: `count <= len`.
    pub(crate) fn discard(&mut self, count: usize, end: End) {
        debug_assert!(count <= self.len());
        match end {
            End::Left => self.start += self.offset_of(count) as u32,
            End::Right => self.end = self.start + self.offset_of(self.len() - count) as u32,
        }
        self.count -= count as u32;
        self.limit_spare(SHRINK_BYTES_MIN.max(3 * self.size()));
    }

    /// Keeps the entries for which `keep` returns true. It is called with each in order.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&[u8]) -> bool) {
        let (mut read, mut write) = (self.start as usize, self.start as usize);
        let end = self.end as usize;
        while read < end {
            let mut iter = Iter { rest: &self.buffer[read..end] };
            let kept = keep(iter.next().expect("invariant: the content is whole entries"));
            let next = end - iter.rest.len();
            if kept {
                self.buffer.copy_within(read..next, write);
                write += next - read;
            } else {
                self.count -= 1;
            }
            read = next;
        }
        self.end = write as u32;
        self.fit();
    }

    /// Takes the entries from `index` on. Precondition: `index <= len`.
    pub(crate) fn split_off(&mut self, index: usize) -> Self {
        let offset = self.offset_of(index);
        let tail = &self.content()[offset..];
        let mut split = Self::with_room(tail.len(), End::Right);
        split.buffer[..tail.len()].copy_from_slice(tail);
        (split.end, split.count) = (tail.len() as u32, self.count - index as u32);
        (self.end, self.count) = (self.start + offset as u32, index as u32);
        self.fit();
        split
    }

    pub(crate) fn append(&mut self, other: &Self) {
        let size = other.size();
        self.reserve(size);
        let end = self.end as usize;
        self.buffer[end..end + size].copy_from_slice(other.content());
        self.end += size as u32;
        self.count += other.count;
    }

    /// The byte range of `entries` entries starting at `offset`, relative to the content.
    fn extent(&self, offset: usize, entries: usize) -> Range<usize> {
        let mut iter = self.iter_from(offset);
        iter.skip_front(entries);
        offset..self.offset(&iter)
    }

    /// Resizes the content range `gap` to `size` bytes, for the caller to fill. Returns its start
    /// in the buffer.
    fn resize_gap(&mut self, gap: Range<usize>, size: usize) -> usize {
        if gap.len() == size {
            return self.start as usize + gap.start;
        }
        let grown = size.saturating_sub(gap.len());
        if self.buffer.len() - (self.end as usize) < grown {
            self.move_to(allocated(self.size() + grown), 0);
        }
        let at = self.start as usize + gap.start;
        let tail = self.start as usize + gap.end;
        self.buffer.copy_within(tail..self.end as usize, at + size);
        self.end = (self.end as usize - gap.len() + size) as u32;
        at
    }

    /// Makes room for `size` bytes at one end. Entries are moved only after a constant fraction of
    /// their size has been pushed since the last move, so pushes are amortized O(1), even when they
    /// alternate between ends.
    fn make_room(&mut self, size: usize, end: End) {
        let used = self.size();
        let wanted = used + size + used / SPARE_SHARE;
        let capacity =
            if wanted <= self.buffer.len() { self.buffer.len() } else { allocated(wanted) };
        let room = capacity - used;
        // Keep spare room at the other end only if it has been used.
        let start = match end {
            End::Left if self.end as usize == self.buffer.len() => room,
            End::Left => (room - room / 4).max(size),
            End::Right if self.start == 0 => 0,
            End::Right => (room / 4).min(room - size),
        };
        self.move_to(capacity, start);
    }

    /// Moves the entries to `start` in a buffer of `capacity` bytes.
    fn move_to(&mut self, capacity: usize, start: usize) {
        assert!(u32::try_from(capacity).is_ok(), "a packed sequence is less than 4 GiB");
        let (old, end) = (self.start as usize..self.end as usize, start + self.size());
        if capacity == self.buffer.len() {
            self.buffer.copy_within(old, start);
        } else {
            let mut buffer = Vec::with_capacity(capacity);
            buffer.resize(start, 0);
            buffer.extend_from_slice(&self.buffer[old]);
            buffer.resize(capacity, 0);
            self.buffer = buffer.into();
        }
        (self.start, self.end) = (start as u32, end as u32);
    }

    /// Shrinks the buffer to the size class of the entries.
    pub(crate) fn fit(&mut self) {
        let capacity = allocated(self.size());
        if capacity < self.buffer.len() {
            self.move_to(capacity, 0);
        }
    }

    /// Shrinks the buffer if it has more than `bytes` unused, and more than a third of the entries'
    /// size.
    #[inline]
    pub(crate) fn limit_spare(&mut self, bytes: usize) {
        let used = self.size();
        if self.buffer.len() - used > bytes.max(used / 3) {
            let capacity = allocated(used + used / SPARE_SHARE);
            if capacity < self.buffer.len() {
                self.move_to(capacity, (capacity - used) / 2);
            }
        }
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.buffer);
    }
}

/// A double-ended iterator over a [`Packed`].
#[derive(Clone, Debug)]
pub(crate) struct Iter<'a> {
    rest: &'a [u8],
}

impl<'a> Iter<'a> {
    pub(crate) fn skip_front(&mut self, count: usize) {
        for _ in 0..count {
            self.next();
        }
    }

    pub(crate) fn skip_back(&mut self, count: usize) {
        for _ in 0..count {
            self.next_back();
        }
    }

    #[cold]
    fn next_wide(&mut self) -> &'a [u8] {
        let width = if self.rest[0] == WIDE { 2 } else { 4 };
        let len = wide_length(&self.rest[1..=width]);
        let (entry, rest) = self.rest.split_at(len + 2 * (width + 1));
        self.rest = rest;
        &entry[width + 1..width + 1 + len]
    }

    #[cold]
    fn next_back_wide(&mut self) -> &'a [u8] {
        let last = self.rest.len() - 1;
        let width = if self.rest[last] == WIDE { 2 } else { 4 };
        let len = wide_length(&self.rest[last - width..last]);
        let (rest, entry) = self.rest.split_at(self.rest.len() - len - 2 * (width + 1));
        self.rest = rest;
        &entry[width + 1..width + 1 + len]
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let &tag = self.rest.first()?;
        if tag >= WIDE {
            return Some(self.next_wide());
        }
        let len = usize::from(tag);
        let (entry, rest) = self.rest.split_at(len + 2);
        self.rest = rest;
        Some(&entry[1..=len])
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let &tag = self.rest.last()?;
        if tag >= WIDE {
            return Some(self.next_back_wide());
        }
        let len = usize::from(tag);
        let (rest, entry) = self.rest.split_at(self.rest.len() - len - 2);
        self.rest = rest;
        Some(&entry[1..=len])
    }
}

#[cfg(test)]
mod tests;
