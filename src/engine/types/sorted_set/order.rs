//! The rank index of a large sorted set: (score, member) pairs in sorted chunks.
//!
//! A chunk holds up to [`CHUNK_LEN_MAX`] items in two columns, scores and members. A member is
//! represented by its position in the map that owns the names. `fences` duplicates the first item
//! of every chunk, so finding a chunk reads one small array. A Fenwick tree counts the items per
//! chunk, so a rank lookup takes logarithmic time. A million members need about 6000 chunks. The
//! per-chunk arrays then fit in the L2 cache, and shifting them on a split is amortized over the
//! 128 insertions that filled the chunk.
//!
//! Names are compared only when scores are equal. Invariants: no chunk is empty; `fences[i]` is the
//! first item of `chunks[i]`; items are strictly ascending by (score, member).

use std::hint::select_unpredictable;
use std::ops::Range;

use super::ordered::Names;
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::capacity::{Lean, buffer_footprint};
use crate::sys::prefetch_all;

const CHUNK_LEN_MAX: usize = 256;

/// Adjacent chunks with at most this many items in total are merged. This is well below the
/// maximum, so that a merge is not immediately followed by a split.
const MERGED_LEN_MAX: usize = 160;

/// How many items with equal scores are scanned by member number before comparing names. They fill
/// four cache lines.
const EQUALS_PASSED_MAX: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Fence {
    score: f64,
    member: u32,
}

#[derive(Clone, Debug, Default)]
struct Chunk {
    scores: Vec<f64>,
    members: Vec<u32>,
}

/// The position of an item. A position between two chunks is represented as the start of the
/// second, and one after the last item as the end of the last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    chunk: usize,
    offset: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    chunks: Vec<Chunk>,
    fences: Vec<Fence>,
    counts: Counts,
}

impl Chunk {
    fn len(&self) -> usize {
        self.scores.len()
    }

    fn fence(&self) -> Fence {
        Fence { score: self.scores[0], member: self.members[0] }
    }

    fn make_room(&mut self, count: usize) {
        self.scores.make_room(count);
        self.members.make_room(count);
    }

    fn release_spare(&mut self) {
        self.scores.release_spare();
        self.members.release_spare();
    }
}

impl Order {
    /// Builds the index from sorted items.
    pub(crate) fn from_sorted(items: impl Iterator<Item = (f64, u32)>) -> Self {
        let mut order = Self::default();
        for (score, member) in items {
            if order.chunks.last().is_none_or(|chunk| chunk.len() == CHUNK_LEN_MAX) {
                order.chunks.make_room(1);
                order.chunks.push(Chunk::default());
            }
            let chunk = order.chunks.last_mut().expect("invariant: pushed above");
            chunk.make_room(1);
            chunk.scores.push(score);
            chunk.members.push(member);
        }
        order.index_chunks();
        order
    }

    /// The heap bytes for `len` items, in chunks that are three quarters full.
    #[inline]
    pub(crate) fn footprint(len: usize) -> usize {
        const CHUNK_BYTES: usize = 72;
        let chunks = len.div_ceil(CHUNK_LEN_MAX / 4 * 3);
        let columns = match chunks {
            0 | 1 => buffer_footprint(len * 8) + buffer_footprint(len * 4),
            _ => len * 12 + len * 12 / 8,
        };
        columns + chunks * CHUNK_BYTES
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Frees the chunks beyond the first `len` items. Afterwards the index can only be freed.
    pub(crate) fn free_beyond(&mut self, len: usize) {
        self.chunks.truncate(self.counts.locate(len).0);
    }

    /// Relocates the per-chunk arrays.
    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.vec(&mut self.chunks);
        defrag.vec(&mut self.fences);
        defrag.vec(&mut self.counts.tree);
    }

    pub(crate) fn defragment_chunk(&mut self, index: usize, defrag: &mut Defrag<'_>) {
        defrag.vec(&mut self.chunks[index].scores);
        defrag.vec(&mut self.chunks[index].members);
    }

    /// The position of the first item for which `before` is false. Precondition: `before`
    /// partitions the items.
    pub(crate) fn seek(&self, before: impl Fn(f64, u32) -> bool) -> Position {
        let position = self.seek_in_chunk(before);
        match self.chunks.get(position.chunk) {
            Some(chunk) if position.offset == chunk.len() => self.after(position.chunk),
            _ => position,
        }
    }

    /// Precondition: the item is absent.
    pub(crate) fn insert(&mut self, names: &Names, score: f64, name: &[u8], member: u32) {
        let mut at = self.seek_in_chunk(|s, m| names.precedes(s, m, score, name));
        if self.chunks.is_empty() {
            self.chunks = vec![Chunk { scores: vec![score], members: vec![member] }];
            self.index_chunks();
            return;
        }
        if self.chunks[at.chunk].len() == CHUNK_LEN_MAX {
            at = self.split(at);
        }
        let chunk = &mut self.chunks[at.chunk];
        chunk.make_room(1);
        chunk.scores.insert(at.offset, score);
        chunk.members.insert(at.offset, member);
        if at.offset == 0 {
            self.fences[at.chunk] = Fence { score, member };
        }
        self.counts.add(at.chunk, 1);
    }

    /// The position of an item, which must be present.
    pub(crate) fn find(&self, names: &Names, score: f64, name: &[u8], member: u32) -> Position {
        let first = self.seek(|other, _| other < score);
        let equals = &self.chunks[first.chunk].members[first.offset..];
        // Most scores are shared by few members, and scanning those is cheaper than reading one
        // name.
        let near = equals.iter().take(EQUALS_PASSED_MAX).position(|&other| other == member);
        match near {
            Some(distance) => Position { offset: first.offset + distance, ..first },
            None => self.seek(|s, m| names.precedes(s, m, score, name)),
        }
    }

    /// Renumbers every item's member.
    pub(crate) fn renumber_all(&mut self, renumbered: impl Fn(u32) -> u32) {
        for member in self.chunks.iter_mut().flat_map(|chunk| &mut chunk.members) {
            *member = renumbered(*member);
        }
        self.index_chunks();
    }

    /// Changes the score of the item at `at` in place, if it still sorts between its neighbours in
    /// the chunk.
    pub(crate) fn try_rescore(
        &mut self,
        names: &Names,
        at: Position,
        score: f64,
        name: &[u8],
    ) -> bool {
        let chunk = &mut self.chunks[at.chunk];
        if at.offset == 0 || at.offset + 1 == chunk.len() {
            return false;
        }
        let before = |at: usize| names.precedes(chunk.scores[at], chunk.members[at], score, name);
        let stays = before(at.offset - 1) & !before(at.offset + 1);
        if stays {
            chunk.scores[at.offset] = score;
        }
        stays
    }

    /// Records that the member of the item at `at` has moved to map position `member`.
    pub(crate) fn renumber(&mut self, at: Position, member: u32) {
        self.chunks[at.chunk].members[at.offset] = member;
        if at.offset == 0 {
            self.fences[at.chunk].member = member;
        }
    }

    pub(crate) fn remove(&mut self, at: Position) {
        let chunk = &mut self.chunks[at.chunk];
        chunk.scores.remove(at.offset);
        chunk.members.remove(at.offset);
        chunk.release_spare();
        self.settle(at);
    }

    /// Removes the items of a range of ranks, and calls `removed` with their members.
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>, mut removed: impl FnMut(u32)) {
        if ranks.is_empty() {
            return;
        }
        let start = self.locate(ranks.start);
        let (mut at, mut left) = (start, ranks.len());
        while left > 0 {
            let chunk = &mut self.chunks[at.chunk];
            let take = left.min(chunk.len() - at.offset);
            let part = at.offset..at.offset + take;
            chunk.scores.drain(part.clone());
            chunk.members.drain(part).for_each(&mut removed);
            left -= take;
            chunk.release_spare();
            at = Position { chunk: at.chunk + 1, offset: 0 };
        }
        if at.chunk == start.chunk + 1 {
            self.counts.subtract(start.chunk, ranks.len() - 1);
            self.settle(start);
        } else {
            self.chunks.retain(|chunk| chunk.len() > 0);
            self.index_chunks();
        }
    }

    pub(crate) fn rank(&self, at: Position) -> usize {
        self.counts.before(at.chunk) + at.offset
    }

    /// Precondition: `rank` is at most the number of items.
    fn locate(&self, rank: usize) -> Position {
        let (chunk, offset) = self.counts.locate(rank);
        if chunk == self.chunks.len() { self.end() } else { Position { chunk, offset } }
    }

    /// Precondition: `rank` is below the number of items.
    pub(crate) fn at(&self, rank: usize) -> (f64, u32) {
        let at = self.locate(rank);
        let chunk = &self.chunks[at.chunk];
        (chunk.scores[at.offset], chunk.members[at.offset])
    }

    /// The items of a range of ranks, as (score, member).
    pub(crate) fn range(&self, ranks: Range<usize>) -> Items<'_> {
        let front = self.locate(ranks.start);
        let back = self.locate(ranks.end);
        Items { chunks: &self.chunks, front, back, remaining: ranks.len() }
    }

    fn end(&self) -> Position {
        match self.chunks.last() {
            Some(last) => Position { chunk: self.chunks.len() - 1, offset: last.len() },
            None => Position { chunk: 0, offset: 0 },
        }
    }

    fn after(&self, chunk: usize) -> Position {
        if chunk + 1 == self.chunks.len() {
            self.end()
        } else {
            Position { chunk: chunk + 1, offset: 0 }
        }
    }

    /// Like [`Order::seek`], but prefers the end of a chunk to the start of the next, since
    /// inserting there leaves the fences unchanged.
    fn seek_in_chunk(&self, before: impl Fn(f64, u32) -> bool) -> Position {
        let following = self.fences.partition_point(|fence| before(fence.score, fence.member));
        let Some(index) = following.checked_sub(1) else {
            return Position { chunk: 0, offset: 0 };
        };
        let chunk = &self.chunks[index];
        // Each step of the search, and then the caller, would wait for another cache line.
        prefetch_all(&chunk.scores[..]);
        prefetch_all(&chunk.members[..]);
        let (mut last_before, mut len) = (0, chunk.len());
        while len > 1 {
            let middle = last_before + len / 2;
            let is_before = before(chunk.scores[middle], chunk.members[middle]);
            last_before = select_unpredictable(is_before, middle, last_before);
            len -= len / 2;
        }
        Position { chunk: index, offset: last_before + 1 }
    }

    /// Splits a full chunk and returns the new position of `at`.
    fn split(&mut self, at: Position) -> Position {
        let appends = at.chunk + 1 == self.chunks.len() && at.offset == CHUNK_LEN_MAX;
        // Ascending scores (timestamps, counters) should leave full chunks rather than half-full
        // ones.
        let keep = if appends { CHUNK_LEN_MAX - 1 } else { CHUNK_LEN_MAX / 2 };
        let chunk = &mut self.chunks[at.chunk];
        let right =
            Chunk { scores: chunk.scores.split_off(keep), members: chunk.members.split_off(keep) };
        chunk.release_spare();
        self.fences.make_room(1);
        self.chunks.make_room(1);
        self.fences.insert(at.chunk + 1, right.fence());
        self.chunks.insert(at.chunk + 1, right);
        self.count_chunks();
        if at.offset <= keep {
            at
        } else {
            Position { chunk: at.chunk + 1, offset: at.offset - keep }
        }
    }

    /// Updates the per-chunk arrays after one item has been removed from the chunk at `at`.
    fn settle(&mut self, at: Position) {
        let len = self.chunks[at.chunk].len();
        if len == 0 {
            self.chunks.remove(at.chunk);
            self.fences.remove(at.chunk);
            self.count_chunks();
            return;
        }
        if at.offset == 0 {
            self.fences[at.chunk] = self.chunks[at.chunk].fence();
        }
        match self.chunks.get(at.chunk + 1) {
            Some(next) if len < CHUNK_LEN_MAX / 4 && len + next.len() <= MERGED_LEN_MAX => {
                let mut next = self.chunks.remove(at.chunk + 1);
                self.fences.remove(at.chunk + 1);
                let chunk = &mut self.chunks[at.chunk];
                chunk.make_room(next.len());
                chunk.scores.append(&mut next.scores);
                chunk.members.append(&mut next.members);
                self.count_chunks();
            }
            _ => self.counts.subtract(at.chunk, 1),
        }
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(Chunk::len).sum()
    }

    #[cfg(test)]
    pub(crate) fn assert_invariants(&self, names: &Names) {
        assert_eq!(self.fences.len(), self.chunks.len());
        let mut before = 0;
        for (index, (chunk, fence)) in self.chunks.iter().zip(&self.fences).enumerate() {
            assert!((1..=CHUNK_LEN_MAX).contains(&chunk.len()));
            assert_eq!(chunk.scores.len(), chunk.members.len());
            assert_eq!((fence.score, fence.member), (chunk.scores[0], chunk.members[0]));
            assert_eq!(self.counts.before(index), before);
            before += chunk.len();
        }
        let items: Vec<_> = self.range(0..before).collect();
        for pair in items.windows(2) {
            let [(left_score, left), (right_score, right)] = [pair[0], pair[1]];
            assert!(super::precedes(left_score, names.name(left), right_score, names.name(right)));
        }
        for (score, member) in items {
            assert_eq!(names.score(member), score);
        }
    }

    fn index_chunks(&mut self) {
        self.fences.clear();
        self.fences.make_room(self.chunks.len());
        self.fences.extend(self.chunks.iter().map(Chunk::fence));
        self.count_chunks();
    }

    fn count_chunks(&mut self) {
        self.chunks.release_spare();
        self.fences.release_spare();
        self.counts.rebuild(self.chunks.iter().map(Chunk::len));
    }
}

/// A Fenwick tree of the number of items per chunk: `tree[i]` sums the `lowest set bit of i + 1`
/// chunks that end with chunk `i`. Source: Fenwick, "A new data structure for cumulative frequency
/// tables" (1994).
#[derive(Clone, Debug, Default)]
struct Counts {
    tree: Vec<u32>,
}

impl Counts {
    fn rebuild(&mut self, counts: impl ExactSizeIterator<Item = usize>) {
        self.tree.clear();
        self.tree.make_room(counts.len());
        self.tree.extend(counts.map(|count| count as u32));
        self.tree.release_spare();
        for node in 1..=self.tree.len() {
            let parent = node + lowest_bit(node);
            if parent <= self.tree.len() {
                self.tree[parent - 1] += self.tree[node - 1];
            }
        }
    }

    fn add(&mut self, chunk: usize, count: usize) {
        let mut node = chunk + 1;
        while node <= self.tree.len() {
            self.tree[node - 1] += count as u32;
            node += lowest_bit(node);
        }
    }

    fn subtract(&mut self, chunk: usize, count: usize) {
        let mut node = chunk + 1;
        while node <= self.tree.len() {
            self.tree[node - 1] -= count as u32;
            node += lowest_bit(node);
        }
    }

    /// The number of items in the chunks before `chunk`.
    fn before(&self, chunk: usize) -> usize {
        let mut node = chunk;
        let mut sum = 0;
        while node > 0 {
            sum += self.tree[node - 1] as usize;
            node -= lowest_bit(node);
        }
        sum
    }

    /// The chunk that holds the item of rank `rank`, and how many items of the chunk precede it.
    fn locate(&self, rank: usize) -> (usize, usize) {
        let mut node = 0;
        let mut rest = rank;
        let mut step = self.tree.len().checked_ilog2().map_or(0, |bits| 1 << bits);
        while step > 0 {
            let next = node + step;
            if next <= self.tree.len() && self.tree[next - 1] as usize <= rest {
                rest -= self.tree[next - 1] as usize;
                node = next;
            }
            step /= 2;
        }
        (node, rest)
    }
}

fn lowest_bit(number: usize) -> usize {
    number & number.wrapping_neg()
}

/// A double-ended iterator over the items in a range of ranks.
#[derive(Clone, Debug)]
pub(crate) struct Items<'a> {
    chunks: &'a [Chunk],
    front: Position,
    back: Position,
    remaining: usize,
}

impl Iterator for Items<'_> {
    type Item = (f64, u32);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        if self.front.offset == self.chunks[self.front.chunk].len() {
            self.front = Position { chunk: self.front.chunk + 1, offset: 0 };
        }
        let chunk = &self.chunks[self.front.chunk];
        let item = (chunk.scores[self.front.offset], chunk.members[self.front.offset]);
        self.front.offset += 1;
        Some(item)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl DoubleEndedIterator for Items<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        if self.back.offset == 0 {
            let chunk = self.back.chunk - 1;
            self.back = Position { chunk, offset: self.chunks[chunk].len() };
        }
        self.back.offset -= 1;
        let chunk = &self.chunks[self.back.chunk];
        Some((chunk.scores[self.back.offset], chunk.members[self.back.offset]))
    }
}
