//! A column of named items with a hash index of their positions: the table of a large sorted set.
//!
//! Both parts grow and shrink one chunk at a time.

use std::mem;
use std::ops::Deref;

use super::chunk::Sharing;
use super::column::{Column, chunk_bytes};
use super::lookup::{Item, MemberIndex};
use super::positions::{Bucket, POSITION_BYTES, Positions};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::level_four;
use crate::sys::prefetch_start;

const CHUNK_LEN: usize = 256;

/// The smallest directories of the items and the index.
const DIRECTORY_BYTES: usize = 64;

pub(crate) trait Named: Clone {
    /// Whether the item has this name, whose hash is `hash`.
    fn is(&self, name: &[u8], hash: u32) -> bool;
    /// The hash of the item's name.
    fn hash(&self) -> u32;
    /// The bytes that a lookup reads.
    fn content(&self) -> &[u8];
    /// The heap bytes that the item owns.
    fn footprint(&self) -> usize;
}

/// Invariant: `positions` holds each item's position once.
#[derive(Clone, Debug)]
pub(crate) struct Indexed<T> {
    items: Column<T, CHUNK_LEN>,
    positions: Positions,
    /// The cap on the footprint, which every write to the collection reads.
    footprint_max: usize,
}

impl<T: Named> Indexed<T> {
    /// The heap bytes, excluding what the items own.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        let len = self.items.len();
        let in_last = len % CHUNK_LEN * size_of::<T>();
        let spare = allocated(in_last) - in_last;
        let real = DIRECTORY_BYTES + len * (size_of::<T>() + POSITION_BYTES) + spare;
        real.min(self.footprint_max)
    }

    /// The position of the item with this name and hash.
    #[inline]
    pub(crate) fn find(&self, name: &[u8], hash: u32) -> Option<usize> {
        self.positions.search(hash).find(|index| self.items[*index].is(name, hash))
    }

    /// Precondition: the caller does not change the item's name.
    #[inline]
    pub(crate) fn at_mut(&mut self, index: usize) -> &mut T {
        self.items.at_mut(index)
    }

    /// Precondition: no item has the same name.
    pub(crate) fn push(&mut self, item: T) {
        let hash = item.hash();
        self.positions.push(self.positions.search(hash).vacancy(), hash, self.items.len());
        self.items.push(item);
        self.footprint_max = level_four::table(self.items.len(), size_of::<T>());
    }

    /// Removes an item and moves the last one into its place.
    pub(crate) fn swap_remove(&mut self, index: usize) -> T {
        let (mut item, len) = (self.items.pop(), self.items.len());
        if index != len {
            self.positions.renumber(item.hash(), len, index);
            mem::swap(&mut item, self.items.at_mut(index));
        }
        self.positions.remove(item.hash(), index, len);
        self.footprint_max = level_four::table(len, size_of::<T>());
        item
    }

    pub(crate) fn swap(&mut self, first: usize, second: usize) {
        self.positions.renumber(self.items[first].hash(), first, second);
        self.positions.renumber(self.items[second].hash(), second, first);
        let item = self.items[first].clone();
        *self.items.at_mut(first) = mem::replace(self.items.at_mut(second), item);
    }

    /// Keeps the items for which `keep` returns true. It is called with each in order.
    pub(crate) fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        let items = mem::take(self).items;
        items.into_items().filter(keep).for_each(|item| self.push(item));
    }

    /// The number of chunks of the items and of the index.
    pub(crate) fn chunk_count(&self) -> usize {
        self.items.chunk_count() + self.positions.chunk_count()
    }

    /// Relocates a chunk. Returns its items, so that the caller can relocate what they own.
    pub(crate) fn defragment(&mut self, chunk: usize, defrag: &mut Defrag<'_>) -> &mut [T] {
        let Some(segment) = chunk.checked_sub(self.items.chunk_count()) else {
            return self.items.defragment(chunk, defrag);
        };
        self.positions.defragment(segment, defrag);
        &mut []
    }

    /// A snapshot's copy, which has no index and therefore finds nothing.
    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        let items = self.items.share(sharing, |chunk, sharing| {
            chunk.share(sharing, |items| chunk_bytes(items, T::footprint))
        });
        Self { items, positions: Positions::default(), footprint_max: self.footprint_max }
    }

    /// See [`Column::release_before`].
    pub(crate) fn release_before(&mut self, index: usize) {
        self.items.release_before(index);
    }
}

impl<T: Named> MemberIndex for Indexed<T> {
    fn prefetch_bucket(&self, hash: u32) -> Bucket<'_> {
        self.positions.prefetch(hash)
    }

    fn prefetch_item(&self, position: usize) -> Option<&dyn Item> {
        let item = &self.items[position];
        prefetch_start(item);
        Some(item)
    }
}

impl<T: Named> Item for T {
    fn prefetch_member(&self, _: usize) {
        prefetch_start(self.content());
    }
}

impl<T> Default for Indexed<T> {
    fn default() -> Self {
        let footprint_max = level_four::table(0, size_of::<T>());
        Self { items: Column::default(), positions: Positions::default(), footprint_max }
    }
}

impl<T> Deref for Indexed<T> {
    type Target = Column<T, CHUNK_LEN>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.items
    }
}
