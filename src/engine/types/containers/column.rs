//! A vector that is stored in chunks, so that it never moves or copies more than one at a time.

use std::ops::Index;

use super::capacity::Lean;
use super::chunk::{Chunk, Sharing};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;

/// Up to this many chunks, the last one grows by size classes. Beyond it, spare room matters
/// little.
const LEAN_CHUNKS_MAX: usize = 16;

/// Invariant: all chunks but the last have `N` items, and none is empty.
#[derive(Clone, Debug)]
pub(crate) struct Column<T, const N: usize> {
    chunks: Vec<Chunk<Vec<T>>>,
    len: usize,
}

impl<T: Clone, const N: usize> Column<T, N> {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// Frees each chunk after its last item.
    pub(crate) fn into_items(self) -> impl Iterator<Item = T> {
        self.chunks.into_iter().flat_map(Chunk::into_inner)
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, index: usize) -> &mut T {
        &mut self.chunks[index / N].make_mut()[index % N]
    }

    #[inline]
    pub(crate) fn push(&mut self, item: T) {
        if self.len.is_multiple_of(N) {
            let capacity = if self.chunks.len() < LEAN_CHUNKS_MAX { 0 } else { N };
            self.chunks.make_room(1);
            self.chunks.push(Chunk::new(Vec::with_capacity(capacity)));
        }
        let last = self.chunks[self.len / N].make_mut();
        last.make_room(1);
        last.push(item);
        self.len += 1;
    }

    /// Precondition: there is an item.
    #[inline]
    pub(crate) fn pop(&mut self) -> T {
        self.len -= 1;
        let last = self.chunks[self.len / N].make_mut();
        let item = last.pop().expect("invariant: no chunk is empty");
        if last.is_empty() {
            self.chunks.pop();
            self.chunks.release_spare();
        } else if self.len / N < LEAN_CHUNKS_MAX {
            last.fit();
        }
        item
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Relocates a chunk, and the directory with the first one. Returns its items, or none if it is
    /// shared.
    pub(crate) fn defragment(&mut self, chunk: usize, defrag: &mut Defrag<'_>) -> &mut [T] {
        if chunk == 0 {
            defrag.vec(&mut self.chunks);
        }
        let Some(items) = self.chunks[chunk].get_mut() else { return &mut [] };
        defrag.vec(items);
        items
    }

    /// A snapshot's column, of the chunks that `share` returns.
    pub(crate) fn share(
        &mut self,
        sharing: &mut Sharing<'_>,
        share: impl Fn(&mut Chunk<Vec<T>>, &mut Sharing<'_>) -> Chunk<Vec<T>>,
    ) -> Self {
        sharing.copied(allocated(size_of_val(&self.chunks[..])));
        let chunks = self.chunks.iter_mut().map(|chunk| share(chunk, sharing)).collect();
        Self { chunks, len: self.len }
    }

    /// Drops the chunks of a snapshot's column that end before `index`. Only later items can then
    /// be read.
    pub(crate) fn release_before(&mut self, index: usize) {
        let earlier = self.chunks.iter_mut().take(index / N).rev();
        earlier.take_while(|chunk| !chunk.is_empty()).for_each(|chunk| *chunk = Chunk::default());
    }
}

/// The heap bytes of a chunk, given those that each item owns.
pub(crate) fn chunk_bytes<T>(items: &Vec<T>, of_item: impl Fn(&T) -> usize) -> usize {
    allocated(items.capacity() * size_of::<T>()) + items.iter().map(of_item).sum::<usize>()
}

impl<T, const N: usize> Default for Column<T, N> {
    fn default() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }
}

impl<T, const N: usize> Index<usize> for Column<T, N> {
    type Output = T;

    #[inline(always)]
    fn index(&self, index: usize) -> &T {
        &self.chunks[index / N][index % N]
    }
}
