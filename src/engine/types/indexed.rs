//! A vector of named items with a hash index of their positions: the table of large hashes and
//! sorted sets.
//!
//! Both parts shrink when items are removed.

use std::ops::Deref;

use hashbrown::HashTable;

use super::capacity::{Lean, buffer_footprint};
use super::lookup::MemberIndex;
use crate::engine::defrag::Defrag;
use crate::engine::heap::allocated;
use crate::sys::{prefetch, prefetch_start};

pub(super) trait Named {
    /// Whether the item has this name, whose hash is `hash`.
    fn is(&self, name: &[u8], hash: u32) -> bool;
    /// The hash of the item's name.
    fn hash(&self) -> u32;
    /// The bytes that a lookup reads.
    fn content(&self) -> &[u8];
}

/// Invariant: `places` holds each item's position once.
#[derive(Clone, Debug)]
pub(super) struct Indexed<T> {
    items: Vec<T>,
    places: HashTable<u32>,
    /// Every write to the collection reads this twice.
    footprint: usize,
}

/// The index takes the bucket from the low bits and the tag from the high bits.
#[inline]
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

/// The size of the smallest index for `len` items.
#[inline]
fn index_footprint(len: usize) -> usize {
    let buckets = (len * 8).div_ceil(7).next_power_of_two().max(4);
    allocated(buckets * (size_of::<u32>() + 1) + 16)
}

/// Near a power of two, the index can have either of two sizes, so their mean is counted.
fn footprint_of<T>(len: usize) -> usize {
    buffer_footprint(len * size_of::<T>())
        + (index_footprint(len) + index_footprint(len + len / 6)) / 2
}

impl<T: Named> Indexed<T> {
    /// The heap bytes, excluding what the items own.
    #[inline]
    pub fn footprint(&self) -> usize {
        debug_assert_eq!(self.footprint, footprint_of::<T>(self.items.len()));
        self.footprint
    }

    /// The position of the item with this name and hash.
    #[inline]
    pub fn find(&self, name: &[u8], hash: u32) -> Option<usize> {
        let is_it = |place: &u32| self.items[*place as usize].is(name, hash);
        self.places.find(spread(hash), is_it).map(|place| *place as usize)
    }

    /// Precondition: the caller does not change the item's name.
    #[inline]
    pub fn at_mut(&mut self, index: usize) -> &mut T {
        &mut self.items[index]
    }

    /// Precondition: no item has the same name.
    pub fn push(&mut self, item: T) {
        assert!(self.items.len() < u32::MAX as usize, "invariant: memory ends before");
        self.items.make_room(1);
        self.items.push(item);
        self.footprint = footprint_of::<T>(self.items.len());
        if self.places.len() == self.places.capacity() {
            self.reindex();
        } else {
            self.list(self.items.len() - 1);
        }
    }

    /// Removes an item and moves the last one into its place.
    pub fn swap_remove(&mut self, index: usize) -> T {
        self.unlist(index);
        let removed = self.items.swap_remove(index);
        self.footprint = footprint_of::<T>(self.items.len());
        if let Some(moved) = self.items.get(index) {
            let old = self.items.len() as u32;
            let found = self.places.find_mut(spread(moved.hash()), |other| *other == old);
            *found.expect("invariant: each item has its place") = index as u32;
        }
        self.items.release_spare();
        if self.items.len() * 8 <= self.places.num_buckets() * 3 && self.places.num_buckets() > 4 {
            self.reindex();
        }
        removed
    }

    pub fn swap(&mut self, first: usize, second: usize) {
        if first != second {
            let [of_first, of_second] = [first, second].map(|index| {
                let hash = spread(self.items[index].hash());
                let found = self.places.find_bucket_index(hash, |other| *other as usize == index);
                found.expect("invariant: each item has its place")
            });
            for (bucket, index) in [(of_first, second), (of_second, first)] {
                *self.places.get_bucket_mut(bucket).expect("invariant: found above") = index as u32;
            }
            self.items.swap(first, second);
        }
    }

    /// Keeps the items for which `keep` returns true. It is called with each in order.
    pub fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        self.items.retain(keep);
        self.footprint = footprint_of::<T>(self.items.len());
        self.items.release_spare();
        self.reindex();
    }

    /// Relocates the vector and the index, but not what the items own.
    pub fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.vec(&mut self.items);
        if let Some(place) = self.places.iter().next()
            && defrag.should_move(place, self.places.allocation_size())
        {
            self.places = self.places.clone();
        }
    }

    /// Precondition: the index has room.
    #[inline]
    fn list(&mut self, index: usize) {
        let hash_at = |place: &u32| spread(self.items[*place as usize].hash());
        let place = index as u32;
        self.places.insert_unique(hash_at(&place), place, hash_at);
    }

    #[inline]
    fn unlist(&mut self, index: usize) {
        let hash = spread(self.items[index].hash());
        let found = self.places.find_entry(hash, |other| *other as usize == index);
        found.expect("invariant: each item has its place").remove();
    }

    /// Builds an index with room for a seventh more items. Left to itself, the hash table would
    /// double whenever tombstones fill it, even at a constant length.
    #[cold]
    fn reindex(&mut self) {
        let len = self.items.len();
        // The items hold all that is needed, so the old index is freed first.
        self.places = HashTable::new();
        self.places = HashTable::with_capacity(len + len / 7);
        (0..len).for_each(|index| self.list(index));
    }
}

impl<T: Named> MemberIndex for Indexed<T> {
    fn prefetch_bucket(&self, hash: u32) -> Option<usize> {
        // The control bytes are private, so they are read without a prefetch.
        let bucket = self.places.find_bucket_index(spread(hash), |_| true)?;
        prefetch(self.places.get_bucket(bucket)?);
        Some(bucket)
    }

    fn prefetch_item(&self, bucket: usize) -> Option<usize> {
        let position = *self.places.get_bucket(bucket)? as usize;
        prefetch_start(self.items.get(position)?);
        Some(position)
    }

    fn prefetch_target(&self, position: usize, _: u32) {
        prefetch_start(self.items[position].content());
    }
}

impl<T> Default for Indexed<T> {
    fn default() -> Self {
        Self { items: Vec::new(), places: HashTable::new(), footprint: footprint_of::<T>(0) }
    }
}

impl<T> Deref for Indexed<T> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        &self.items
    }
}
