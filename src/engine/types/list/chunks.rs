//! The in-memory form of a long list: a deque of packed chunks. Pushes and pops take constant time
//! at both ends, and ranges are read from contiguous memory.
//!
//! Only the two outer chunks have room beyond their size class, and only in proportion to the list.
//! Invariants: no chunk is empty; `len` and `size` are the sums over the chunks.

use std::collections::{VecDeque, vec_deque};
use std::mem;
use std::ops::Range;

use super::List;
use super::compact::Compact;
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::capacity::Lean;
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::packed::{self, End, Packed, entry_size};
use crate::engine::types::containers::undo_log::UndoLog;

/// Adding an element never grows a chunk beyond this. An edit in the middle moves half of it, in
/// about 100 ns, and a million short elements need fewer than a thousand chunks.
pub(super) const CHUNK_BYTES_MAX: usize = 8192;

/// An outer chunk may have this fraction of the list's size as spare room.
const SPARE_SHARE: usize = 16;

#[derive(Clone, Default)]
pub(super) struct Chunks {
    pub(crate) chunks: VecDeque<Chunk<Packed>>,
    len: usize,
    size: usize,
    /// Leading elements that a snapshot's list has dropped. They still count in `len` and `size`.
    released: usize,
    pub(crate) undo_log: UndoLog<List>,
}

impl Chunks {
    #[cold]
    pub(crate) fn of(compact: &Compact) -> Box<Self> {
        let (len, size) = (compact.len(), compact.logical_bytes());
        let mut chunk = Packed::with_room(size, End::Right);
        compact.iter().for_each(|element| chunk.push_back(element));
        let chunks = if len == 0 { VecDeque::new() } else { VecDeque::from([Chunk::new(chunk)]) };
        Box::new(Self { chunks, len, size, ..Self::default() })
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The accounted size, which depends only on the elements and not on their chunking.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        self.size
    }

    /// The heap bytes, including the box that holds the deque. Size classes add up to a quarter,
    /// and the spare room of the outer chunks matters only in a list of few chunks.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        const FIXED_BYTES: usize = 96;
        FIXED_BYTES + self.size + self.size / 12 + self.size.min(CHUNK_BYTES_MAX) / 18
    }

    pub(crate) fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            defrag.deque(&mut self.chunks);
        }
        defrag.walk(cursor, self.chunks.len(), |defrag, at| {
            self.chunks[at].get_mut().into_iter().for_each(|chunk| chunk.defragment(defrag));
        })
    }

    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        let chunks = sharing.chunks(&mut self.chunks, Packed::heap_bytes);
        Self { chunks, len: self.len, size: self.size, ..Self::default() }
    }

    pub(crate) fn release_before(&mut self, index: usize) {
        while let Some(chunk) = self.chunks.pop_front_if(|it| self.released + it.len() <= index) {
            self.released += chunk.len();
        }
    }

    #[inline]
    fn outer(&mut self, end: End) -> Option<&mut Chunk<Packed>> {
        match end {
            End::Left => self.chunks.front_mut(),
            End::Right => self.chunks.back_mut(),
        }
    }

    pub(crate) fn push(&mut self, end: End, element: &[u8]) {
        let size = entry_size(element.len());
        let chunk = match self.outer(end) {
            Some(chunk) if chunk.size() + size <= CHUNK_BYTES_MAX => chunk.make_mut(),
            _ => self.add_chunk(end, size),
        };
        match end {
            End::Left => chunk.push_front(element),
            End::Right => chunk.push_back(element),
        }
        self.len += 1;
        self.size += size;
    }

    fn add_chunk(&mut self, end: End, size: usize) -> &mut Packed {
        let room = match size > CHUNK_BYTES_MAX / 2 {
            true => size,
            false => (self.size / SPARE_SHARE).clamp(size, CHUNK_BYTES_MAX),
        };
        self.attach(end, Chunk::new(Packed::with_room(room, end)));
        self.outer(end).expect("invariant: pushed above").make_mut()
    }

    pub(crate) fn attach(&mut self, end: End, chunk: Chunk<Packed>) {
        self.outer(end).and_then(Chunk::get_mut).into_iter().for_each(Packed::fit);
        self.len += chunk.len();
        self.size += chunk.size();
        self.chunks.make_room(1);
        match end {
            End::Left => self.chunks.push_front(chunk),
            End::Right => self.chunks.push_back(chunk),
        }
    }

    /// Takes the chunk at one end, if it has at most `len_max` elements.
    #[inline]
    pub(crate) fn detach(&mut self, end: End, len_max: usize) -> Option<Chunk<Packed>> {
        let chunk = match end {
            End::Left => self.chunks.pop_front_if(|chunk| chunk.len() <= len_max),
            End::Right => self.chunks.pop_back_if(|chunk| chunk.len() <= len_max),
        }?;
        self.chunks.release_spare();
        self.len -= chunk.len();
        self.size -= chunk.size();
        Some(chunk)
    }

    /// The element at one end.
    pub(crate) fn peek(&self, end: End) -> Option<&[u8]> {
        match end {
            End::Left => self.chunks.front()?.iter().next(),
            End::Right => self.chunks.back()?.iter().next_back(),
        }
    }

    /// Drops `count` elements from one end. Precondition: `count <= len`.
    pub(crate) fn discard(&mut self, mut count: usize, end: End) {
        while let Some(chunk) = self.detach(end, count) {
            count -= chunk.len();
        }
        if count > 0 {
            let chunk =
                self.outer(end).expect("invariant: the length counts the elements").make_mut();
            let size = chunk.size();
            chunk.discard(count, end);
            self.size -= size - chunk.size();
            self.len -= count;
        }
        self.limit_spare();
    }

    #[inline]
    fn limit_spare(&mut self) {
        let spare = self.size / SPARE_SHARE;
        if spare < CHUNK_BYTES_MAX {
            for end in [End::Left, End::Right] {
                if let Some(chunk) = self.outer(end).and_then(Chunk::get_mut) {
                    chunk.limit_spare(spare);
                }
            }
        }
    }

    /// Precondition: `index < len`.
    pub(crate) fn remove(&mut self, index: usize) {
        let (at, local) = self.locate(index);
        let chunk = self.chunks[at].make_mut();
        self.size -= chunk.size();
        chunk.remove(chunk.offset_of(local));
        self.size += chunk.size();
        self.len -= 1;
        if chunk.is_empty() {
            self.chunks.remove(at);
        }
    }

    /// All elements in order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &[u8]> + Clone {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// The elements from `index` to the end of its chunk, and the later chunks. Precondition:
    /// `index < len`.
    pub(crate) fn seek(
        &self,
        index: usize,
    ) -> (packed::Iter<'_>, vec_deque::Iter<'_, Chunk<Packed>>) {
        let (at, local) = self.locate(index);
        let chunk = &self.chunks[at];
        (chunk.iter_from(chunk.offset_of(local)), self.chunks.range(at + 1..))
    }

    /// Replaces the element at `index`. Precondition: `index < len`.
    pub(crate) fn set(&mut self, index: usize, element: &[u8]) {
        let (chunk_index, local) = self.locate(index);
        let chunk = self.chunks[chunk_index].make_mut();
        let offset = chunk.offset_of(local);
        let old_size = entry_size(chunk.iter_from(offset).next().map_or(0, <[u8]>::len));
        let size = entry_size(element.len());
        if chunk.len() == 1 || chunk.size() - old_size + size <= CHUNK_BYTES_MAX {
            chunk.replace(offset, element);
            self.size = self.size - old_size + size;
        } else {
            chunk.remove(offset);
            self.size -= old_size;
            self.len -= 1;
            self.insert(index, element);
        }
    }

    /// Inserts `element` at `index`. Precondition: `index <= len`.
    pub(crate) fn insert(&mut self, index: usize, element: &[u8]) {
        if index == 0 {
            return self.push(End::Left, element);
        }
        if index == self.len {
            return self.push(End::Right, element);
        }
        let size = entry_size(element.len());
        let (at, local) = self.locate(index);
        self.len += 1;
        self.size += size;
        let fits = |chunk: &Packed| chunk.size() + size <= CHUNK_BYTES_MAX;
        let chunk = &mut self.chunks[at];
        if fits(chunk) {
            let chunk = chunk.make_mut();
            return chunk.insert(chunk.offset_of(local), element);
        }
        // Insert at a chunk boundary, splitting the chunk if necessary.
        let at = if local == 0 {
            at
        } else {
            let tail = Chunk::new(chunk.make_mut().split_off(local));
            self.chunks.make_room(1);
            self.chunks.insert(at + 1, tail);
            at + 1
        };
        if fits(&self.chunks[at - 1]) {
            let before = self.chunks[at - 1].make_mut();
            before.insert(before.size(), element);
        } else if fits(&self.chunks[at]) {
            self.chunks[at].make_mut().insert(0, element);
        } else {
            let mut chunk = Packed::default();
            chunk.push_back(element);
            self.chunks.make_room(1);
            self.chunks.insert(at, Chunk::new(chunk));
        }
    }

    /// Removes up to `limit` elements equal to `element`, starting from one end. Returns the number
    /// removed.
    pub(crate) fn remove_equal(&mut self, element: &[u8], limit: usize, from: End) -> usize {
        let (mut left, mut first, mut last) = (limit, usize::MAX, 0);
        for step in 0..self.chunks.len() {
            if left == 0 {
                break;
            }
            let index = match from {
                End::Left => step,
                End::Right => self.chunks.len() - 1 - step,
            };
            let removed = remove_from_chunk(&mut self.chunks[index], element, left, from);
            if removed == 0 {
                continue;
            }
            left -= removed;
            (first, last) = (first.min(index), last.max(index));
        }
        let removed = limit - left;
        if removed > 0 {
            self.len -= removed;
            self.size -= removed * entry_size(element.len());
            self.join_small_chunks(first..self.chunks.len().min(last + 2));
        }
        removed
    }

    /// Drops empty chunks, and merges neighbours that together fill at most half a chunk.
    fn join_small_chunks(&mut self, range: Range<usize>) {
        let mut kept = range.start;
        for index in range.clone() {
            let chunk = mem::take(&mut self.chunks[index]);
            match kept.checked_sub(1).map(|last| &mut self.chunks[last]) {
                _ if chunk.is_empty() => {}
                Some(last) if last.size() + chunk.size() <= CHUNK_BYTES_MAX / 2 => {
                    let last = last.make_mut();
                    last.append(&chunk);
                    last.fit();
                }
                _ => {
                    self.chunks[kept] = chunk;
                    kept += 1;
                }
            }
        }
        self.chunks.drain(kept..range.end);
        self.chunks.release_spare();
        self.limit_spare();
    }

    /// Finds the chunk and offset of the element at `index`, searching from the nearer end.
    /// Precondition: `index < len`.
    fn locate(&self, index: usize) -> (usize, usize) {
        let mut local = index - self.released;
        if local <= self.len - index {
            for (at, chunk) in self.chunks.iter().enumerate() {
                if local < chunk.len() {
                    return (at, local);
                }
                local -= chunk.len();
            }
        } else {
            let mut after = self.len - index;
            for (at, chunk) in self.chunks.iter().enumerate().rev() {
                if after <= chunk.len() {
                    return (at, chunk.len() - after);
                }
                after -= chunk.len();
            }
        }
        unreachable!("an index below the length lies in a chunk")
    }
}

/// Like [`Chunks::remove_equal`]. A shared chunk is copied only if it changes.
fn remove_from_chunk(chunk: &mut Chunk<Packed>, element: &[u8], limit: usize, from: End) -> usize {
    // Queues acknowledge a job in this way, and it is usually near the end.
    if limit == 1 {
        let offset = if from == End::Left { chunk.find(element) } else { chunk.rfind(element) };
        return offset.map(|offset| chunk.make_mut().remove(offset)).is_some().into();
    }
    let matches = chunk.iter().filter(|&other| other == element).count();
    if matches == 0 {
        return 0;
    }
    let removed = matches.min(limit);
    let spared = if from == End::Left { 0 } else { matches - removed };
    let mut seen = 0;
    chunk.make_mut().retain(|other| {
        if other != element {
            return true;
        }
        seen += 1;
        seen <= spared || seen > spared + removed
    });
    removed
}
