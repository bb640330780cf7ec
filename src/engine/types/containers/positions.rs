//! The hash index of a large collection: it maps the hashes of elements to their positions.
//!
//! The low bits of a hash select a segment by linear hashing, so the index grows and shrinks by
//! splitting or merging one segment at a time. Hashes are secret, which keeps the segments even.
//! Slots hold whole hashes, so resizing never reads an element.
//!
//! A segment uses linear probing, and keeps its slots in ascending order. A search for a missing
//! hash therefore ends as early as any other, and resizing is a sequential copy.

use std::mem;

use super::capacity::Lean;
use super::chunk::{Chunk, Sharing};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::sys::prefetch;

/// The average heap bytes per element, with segments between 55 and 85 % full.
pub(crate) const POSITION_BYTES: usize = 12;

/// A segment is added when the average one has more elements than this, and removed at half of it.
const SEGMENT_LEN: usize = 512;

/// Sorts after every used slot, which has the hash in its upper half and the position in the lower.
const EMPTY: u64 = u64::MAX;

#[derive(Clone, Debug, Default)]
pub(crate) struct Positions {
    segments: Vec<Chunk<Segment>>,
}

/// Invariant: each used slot is at or after its home, with no empty slot in between. The last slot
/// is empty.
#[derive(Clone, Debug, Default)]
struct Segment {
    slots: Box<[u64]>,
    len: u32,
    /// The number of slots in which a search can start. The others take the overflow.
    homes: u32,
}

/// The slots of a segment, from the home of a hash onwards.
#[derive(Default)]
pub(crate) struct Bucket<'a>(&'a [u64]);

impl Bucket<'_> {
    /// The first position with that hash.
    #[inline]
    pub(crate) fn position(&self, hash: u32) -> Option<usize> {
        let lowest = slot_of(hash, 0);
        let position = self.0.iter().find(|slot| **slot >= lowest)? ^ lowest;
        (position < u32::MAX.into()).then_some(position as usize)
    }
}

/// Where a new element belongs, until the index changes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Vacancy {
    segment: usize,
    index: usize,
}

#[inline]
fn slot_of(hash: u32, position: usize) -> u64 {
    u64::from(hash) << 32 | position as u64
}

#[inline]
fn home_of(slot: u64, homes: u32) -> usize {
    (((slot >> 32) * u64::from(homes)) >> 32) as usize
}

/// The number of slots, a whole size class, that `len` elements fill to at most 70 %.
fn capacity_for(len: usize) -> usize {
    allocated((len * 10 / 7 + 1) * size_of::<u64>()) / size_of::<u64>()
}

/// Like `retain`, but without a branch to mispredict.
fn filtered(mut slots: Vec<u64>, keep: impl Fn(u64) -> bool) -> Vec<u64> {
    let mut len = 0;
    for index in 0..slots.len() {
        let slot = slots[index];
        slots[len] = slot;
        len += usize::from(keep(slot));
    }
    slots.truncate(len);
    slots
}

impl Segment {
    /// Precondition: `used` is sorted.
    fn new(used: &[u64]) -> Self {
        let capacity = capacity_for(used.len());
        let homes = (capacity - (capacity / 8 + 1).min(16)) as u32;
        Self::with_homes(used, capacity, homes)
    }

    fn with_homes(used: &[u64], capacity: usize, homes: u32) -> Self {
        let (mut slots, mut next) = (vec![EMPTY; capacity], 0);
        let usable = &mut slots[..capacity - 1];
        for &slot in used {
            next = next.max(home_of(slot, homes));
            let Some(target) = usable.get_mut(next) else {
                return Self::with_homes(used, capacity, homes - homes.div_ceil(32));
            };
            (*target, next) = (slot, next + 1);
        }
        Self { slots: slots.into(), len: used.len() as u32, homes }
    }

    /// The used slots in order.
    fn into_used(self) -> Vec<u64> {
        filtered(self.slots.into_vec(), |slot| slot != EMPTY)
    }

    #[cold]
    fn rebuild(&mut self) {
        *self = Self::new(&mem::take(self).into_used());
    }

    /// Where `slot` is or belongs.
    #[inline(always)]
    fn seek(&self, slot: u64) -> usize {
        let mut index = home_of(slot, self.homes);
        while self.slots[index] < slot {
            index += 1;
        }
        index
    }

    #[inline(always)]
    fn insert(&mut self, index: usize, mut slot: u64) {
        for next in &mut self.slots[index..] {
            mem::swap(&mut slot, next);
            if slot == EMPTY {
                break;
            }
        }
        self.len += 1;
        if self.slots.last() != Some(&EMPTY) || self.len as usize * 20 > self.slots.len() * 17 {
            self.rebuild();
        }
    }

    #[inline]
    fn remove(&mut self, slot: u64) {
        let mut index = self.seek(slot);
        assert!(self.slots[index] == slot, "invariant: each element is in the index");
        while let next = self.slots[index + 1]
            && next != EMPTY
            && home_of(next, self.homes) <= index
        {
            self.slots[index] = next;
            index += 1;
        }
        self.slots[index] = EMPTY;
        self.len -= 1;
        let (len, capacity) = (self.len as usize, self.slots.len());
        if len * 20 < capacity * 11 && capacity_for(len) < capacity {
            self.rebuild();
        }
    }

    /// Precondition: both slots have the same hash.
    #[inline]
    fn replace(&mut self, old: u64, new: u64) {
        let first = self.seek(old >> 32 << 32);
        if self.slots[first + 1] >> 32 == old >> 32 {
            self.remove(old);
            self.insert(self.seek(new), new);
        } else {
            self.slots[first] = new;
        }
    }
}

/// The positions that have one hash.
pub(crate) struct Search<'a> {
    slots: &'a [u64],
    lowest: u64,
    next: Vacancy,
}

impl Search<'_> {
    #[inline(always)]
    pub(crate) fn vacancy(mut self) -> Vacancy {
        while self.next().is_some() {}
        self.next
    }
}

impl Iterator for Search<'_> {
    type Item = usize;

    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        let position = self.slots[self.next.index] ^ self.lowest;
        if position >= u32::MAX.into() {
            return None;
        }
        self.next.index += 1;
        Some(position as usize)
    }
}

impl Positions {
    #[inline(always)]
    fn number(&self, hash: u32) -> usize {
        let count = self.segments.len();
        let mask = usize::MAX >> (count | 1).leading_zeros();
        let number = hash as usize & mask;
        if number < count { number } else { number & mask >> 1 }
    }

    /// The positions that have this hash.
    #[inline(always)]
    pub(crate) fn search(&self, hash: u32) -> Search<'_> {
        let (segment, lowest) = (self.number(hash), slot_of(hash, 0));
        let (slots, index) = match self.segments.get(segment) {
            Some(segment) => (&*segment.slots, segment.seek(lowest)),
            None => (&[EMPTY][..], 0),
        };
        Search { slots, lowest, next: Vacancy { segment, index } }
    }

    #[inline]
    pub(crate) fn prefetch(&self, hash: u32) -> Bucket<'_> {
        let Some(segment) = self.segments.get(self.number(hash)) else { return Bucket::default() };
        let Segment { slots, homes, .. } = &**segment;
        let slots = &slots[home_of(slot_of(hash, 0), *homes)..];
        prefetch(slots.as_ptr());
        prefetch(slots.as_ptr().wrapping_add(4));
        Bucket(slots)
    }

    /// Adds the position after all others.
    #[inline(always)]
    pub(crate) fn push(&mut self, vacancy: Vacancy, hash: u32, position: usize) {
        assert!(position < u32::MAX as usize, "invariant: memory ends before");
        if self.segments.is_empty() {
            self.split();
        }
        self.segments[vacancy.segment].make_mut().insert(vacancy.index, slot_of(hash, position));
        if position >= self.segments.len() * SEGMENT_LEN {
            self.split();
        }
    }

    /// Removes a position, which leaves `len` others.
    #[inline]
    pub(crate) fn remove(&mut self, hash: u32, position: usize, len: usize) {
        self.segment_mut(hash).remove(slot_of(hash, position));
        if len < (self.segments.len() - 1) * SEGMENT_LEN / 2 {
            self.merge();
        }
    }

    #[inline]
    pub(crate) fn renumber(&mut self, hash: u32, old: usize, new: usize) {
        self.segment_mut(hash).replace(slot_of(hash, old), slot_of(hash, new));
    }

    #[inline]
    fn segment_mut(&mut self, hash: u32) -> &mut Segment {
        let number = self.number(hash);
        self.segments[number].make_mut()
    }

    #[cold]
    fn split(&mut self) {
        let (count, mut moved) = (self.segments.len(), Vec::new());
        if let Some(bit) = count.checked_ilog2() {
            let source = self.segments[count - (1 << bit)].make_mut();
            let used = mem::take(source).into_used();
            let moves = |slot: u64| slot >> 32 & 1 << bit != 0;
            moved = filtered(used.clone(), moves);
            *source = Segment::new(&filtered(used, |slot| !moves(slot)));
        }
        self.segments.make_room(1);
        self.segments.push(Chunk::new(Segment::new(&moved)));
    }

    #[cold]
    fn merge(&mut self) {
        let last = self.segments.len() - 1;
        let mut used = self.segments.remove(last).into_inner().into_used();
        self.segments.release_spare();
        let target = self.segments[last - (1 << last.ilog2())].make_mut();
        used.extend(mem::take(target).into_used());
        // The stable sort merges the two runs in linear time.
        used.sort();
        *target = Segment::new(&used);
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.segments.len()
    }

    /// Relocates a segment, and the directory with the first one.
    pub(crate) fn defragment(&mut self, segment: usize, defrag: &mut Defrag<'_>) {
        if segment == 0 {
            defrag.vec(&mut self.segments);
        }
        if let Some(segment) = self.segments[segment].get_mut() {
            defrag.slice(&mut segment.slots);
        }
    }

    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        Self { segments: sharing.chunks(&mut self.segments, |it| size_of_val(&*it.slots)) }
    }
}

#[test]
fn equal_and_extreme_hashes_are_found_as_the_index_grows_and_shrinks() {
    let mut random = crate::base::random::Random::new(1);
    let (mut positions, mut hashes) = (Positions::default(), Vec::new());
    for step in 0..16_000 {
        if step < 8000 {
            let extreme = [0, 1 << 31, u32::MAX - 1, u32::MAX].get(random.below(300));
            hashes.push(extreme.copied().unwrap_or(random.below(1 << 32) as u32));
            positions.push(positions.search(hashes[step]).vacancy(), hashes[step], step);
        } else {
            let position = random.below(hashes.len());
            positions.remove(hashes.swap_remove(position), position, hashes.len());
            if let Some(moved) = hashes.get(position) {
                positions.renumber(*moved, hashes.len(), position);
            }
        }
        for (position, &hash) in hashes.iter().enumerate().take_while(|_| step % 500 == 3) {
            assert!(positions.search(hash).any(|found| found == position));
            assert!(positions.search(hash).all(|found| hashes[found] == hash));
            assert_eq!(positions.prefetch(hash).position(hash), positions.search(hash).next());
        }
    }
    assert_eq!((positions.chunk_count(), positions.search(u32::MAX).next()), (1, None));
}
