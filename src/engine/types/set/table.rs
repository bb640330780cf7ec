//! The table encoding of sets: the members in order, chained into hash buckets by position.
//!
//! The members are stored in small chunks and the buckets take only 4 bytes each, so the memory in
//! use stays within about a tenth of [`Table::footprint`], however the set has grown and shrunk. A
//! vector that doubles and an open-addressing index would each vary by a factor of two or more.

use std::ops::Range;

use crate::engine::bytes::{SmallBytes, are_same};
use crate::engine::defrag::Defrag;
use crate::engine::heap::allocated;
use crate::engine::types::lookup::{Lookahead, MemberIndex, hash_of};
use crate::sys::{prefetch, prefetch_start};

/// The accounted size of a member, excluding its heap allocation.
const MEMBER_OVERHEAD_BYTES: usize = 40;

const CHUNK_LEN: usize = 64;

/// Up to this length, the last chunk grows by size classes. Beyond it, spare slots matter little.
const LEAN_LEN_MAX: usize = 8 * CHUNK_LEN;

/// The end of a chain.
const NONE: u32 = u32::MAX;

const _: () = assert!(size_of::<Slot>() == 32);

/// Invariant: all chunks but the last are full, and none is empty. There is a power of two of
/// buckets, between one and three per member, and each member is in the chain of its bucket.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    chunks: Vec<Vec<Slot>>,
    /// The position of the first member of each bucket.
    buckets: Box<[u32]>,
    len: usize,
    /// The total length of the members that are on the heap.
    payload: usize,
    /// The same, rounded to size classes.
    payload_footprint: usize,
}

#[derive(Clone, Debug)]
struct Slot {
    member: SmallBytes,
    hash: u32,
    /// The position of the next member of the same bucket.
    next: u32,
}

/// The number of slots that a table of `len` members has.
#[inline]
fn slots_for(len: usize) -> usize {
    if len > LEAN_LEN_MAX {
        return len.next_multiple_of(CHUNK_LEN);
    }
    let in_last = len % CHUNK_LEN;
    len - in_last + allocated(in_last * size_of::<Slot>()) / size_of::<Slot>()
}

fn set_capacity<T>(vec: &mut Vec<T>, capacity: usize) {
    let mut moved = Vec::with_capacity(capacity);
    moved.append(vec);
    *vec = moved;
}

impl Table {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// The accounted size, which depends only on the content.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.payload + self.len * MEMBER_OVERHEAD_BYTES
    }

    /// The heap bytes, with the average of two buckets per member.
    #[inline]
    pub fn footprint(&self) -> usize {
        allocated(self.chunks.len() * size_of::<Vec<Slot>>())
            + slots_for(self.len) * size_of::<Slot>()
            + self.len * 2 * size_of::<u32>()
            + self.payload_footprint
    }

    /// The heap bytes that are really in use.
    #[cfg(test)]
    pub fn measure(&self) -> usize {
        let of_chunk = |chunk: &Vec<Slot>| allocated(chunk.capacity() * size_of::<Slot>());
        let of_slot = |slot: &Slot| allocated(slot.member.heap_bytes());
        allocated(self.chunks.capacity() * size_of::<Vec<Slot>>())
            + allocated(size_of_val(&*self.buckets))
            + self.chunks.iter().map(of_chunk).sum::<usize>()
            + self.chunks.iter().flatten().map(of_slot).sum::<usize>()
    }

    pub fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            defrag.vec(&mut self.chunks);
            defrag.slice(&mut self.buckets);
        }
        defrag.walk(cursor, self.chunks.len(), |defrag, index| {
            let chunk = &mut self.chunks[index];
            defrag.vec(chunk);
            if self.payload > 0 {
                chunk.iter_mut().for_each(|slot| defrag.bytes(&mut slot.member));
            }
        })
    }

    #[inline]
    fn slot(&self, index: usize) -> &Slot {
        &self.chunks[index / CHUNK_LEN][index % CHUNK_LEN]
    }

    #[inline]
    fn slot_mut(&mut self, index: usize) -> &mut Slot {
        &mut self.chunks[index / CHUNK_LEN][index % CHUNK_LEN]
    }

    #[inline]
    fn bucket(&self, hash: u32) -> usize {
        hash as usize & self.buckets.len().wrapping_sub(1)
    }

    #[inline]
    fn find(&self, member: &[u8], hash: u32) -> Option<usize> {
        let mut at = *self.buckets.get(self.bucket(hash))?;
        while at != NONE {
            let slot = self.slot(at as usize);
            if slot.hash == hash && are_same(&slot.member, member) {
                return Some(at as usize);
            }
            at = slot.next;
        }
        None
    }

    /// The member's position in iteration order.
    #[inline]
    pub fn index(&self, member: &[u8]) -> Option<usize> {
        self.find(member, hash_of(member))
    }

    pub fn at(&self, index: usize) -> Option<&[u8]> {
        (index < self.len).then(|| &*self.slot(index).member)
    }

    /// The members at these positions. Precondition: the range is within the table.
    pub fn range(&self, range: Range<usize>) -> Iter<'_> {
        Iter { table: self, range, ahead: Lookahead::default() }
    }

    /// Appends the member if it is new, and returns whether it is.
    pub fn add(&mut self, member: &[u8]) -> bool {
        let hash = hash_of(member);
        if self.find(member, hash).is_some() {
            return false;
        }
        assert!(self.len < NONE as usize, "invariant: memory ends before");
        let member = SmallBytes::new(member);
        self.payload += member.heap_bytes();
        self.payload_footprint += allocated(member.heap_bytes());
        self.push(Slot { member, hash, next: NONE });
        if self.len > self.buckets.len() {
            self.rehash(self.len.next_power_of_two());
        } else {
            self.link(self.len - 1);
        }
        true
    }

    /// Removes the member at `index` and moves the last one into its place. Precondition:
    /// `index < len`.
    pub fn swap_remove(&mut self, index: usize) -> SmallBytes {
        let last = self.len - 1;
        self.unlink(last);
        let mut slot = self.pop();
        if index != last {
            self.unlink(index);
            std::mem::swap(&mut slot, self.slot_mut(index));
            self.link(index);
        }
        self.payload -= slot.member.heap_bytes();
        self.payload_footprint -= allocated(slot.member.heap_bytes());
        if self.len * 3 < self.buckets.len() {
            self.rehash(self.len.next_power_of_two());
        }
        slot.member
    }

    /// Undoes [`Table::swap_remove`].
    pub fn put_back(&mut self, index: usize, member: &[u8]) {
        self.add(member);
        if index < self.len - 1 {
            // This puts the member at `index`, and takes out the one that had been moved there.
            let moved = self.swap_remove(index);
            self.add(&moved);
        }
    }

    fn push(&mut self, slot: Slot) {
        if self.len.is_multiple_of(CHUNK_LEN) {
            if self.chunks.len() == self.chunks.capacity() {
                self.fit_chunks();
            }
            self.chunks.push(Vec::new());
        }
        self.len += 1;
        self.fit_last_chunk().push(slot);
    }

    fn pop(&mut self) -> Slot {
        let slot = self.chunks.last_mut().and_then(Vec::pop).expect("invariant: not empty");
        self.len -= 1;
        if !self.len.is_multiple_of(CHUNK_LEN) {
            self.fit_last_chunk();
        } else {
            self.chunks.pop();
            if self.chunks.capacity() > self.chunks.len() + self.chunks.len() / 2 {
                self.fit_chunks();
            }
        }
        slot
    }

    #[inline]
    fn fit_last_chunk(&mut self) -> &mut Vec<Slot> {
        let last = self.chunks.len() - 1;
        let (chunk, capacity) = (&mut self.chunks[last], slots_for(self.len) - last * CHUNK_LEN);
        if chunk.capacity() != capacity {
            set_capacity(chunk, capacity);
        }
        chunk
    }

    /// Leaves room for a quarter more chunks, and at least one.
    fn fit_chunks(&mut self) {
        let len = self.chunks.len();
        set_capacity(&mut self.chunks, len + len / 4 + 1);
    }

    fn rehash(&mut self, buckets: usize) {
        // The slots hold all that is needed, so the old buckets are freed first.
        self.buckets = Box::default();
        self.buckets = vec![NONE; buckets].into_boxed_slice();
        (0..self.len).for_each(|index| self.link(index));
    }

    #[inline]
    fn link(&mut self, index: usize) {
        let bucket = self.bucket(self.slot(index).hash);
        self.slot_mut(index).next = std::mem::replace(&mut self.buckets[bucket], index as u32);
    }

    fn unlink(&mut self, index: usize) {
        let Slot { hash, next, .. } = *self.slot(index);
        let bucket = self.bucket(hash);
        let mut at = self.buckets[bucket] as usize;
        if at == index {
            self.buckets[bucket] = next;
            return;
        }
        while self.slot(at).next as usize != index {
            at = self.slot(at).next as usize;
        }
        self.slot_mut(at).next = next;
    }
}

impl MemberIndex for Table {
    fn prefetch_bucket(&self, hash: u32) -> Option<usize> {
        let bucket = self.bucket(hash);
        prefetch(self.buckets.get(bucket)?);
        Some(bucket)
    }

    fn prefetch_item(&self, bucket: usize) -> Option<usize> {
        let first = Some(self.buckets[bucket]).filter(|first| *first != NONE)? as usize;
        prefetch(self.slot(first));
        Some(first)
    }

    fn prefetch_target(&self, position: usize, hash: u32) {
        let slot = self.slot(position);
        if slot.hash == hash {
            prefetch_start(&*slot.member);
        } else if slot.next != NONE {
            prefetch(self.slot(slot.next as usize));
        }
    }
}

/// Members in order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    table: &'a Table,
    range: Range<usize>,
    ahead: Lookahead,
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        if self.table.payload > 0 {
            self.ahead.step(|| self.range.clone().map(|at| self.table.slot(at).member.as_ptr()));
        }
        self.range.next().map(|index| &*self.table.slot(index).member)
    }
}
