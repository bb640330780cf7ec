//! A segment of a table: the slots of the keys in one range of hashes, and their deadlines.
//!
//! All segments of a table fill at about the same rate, between half and completely full, so spare
//! capacity in a segment is wasted across the whole table. The hash index therefore holds only slot
//! numbers, and the slots are stored densely in small chunks. The pointers to those are inline,
//! which saves a lookup one cache miss.

use std::cell::Cell;
use std::{array, mem};

use smallvec::SmallVec;

use super::index::{Home, Index};
use super::slabs::Shape;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::skew::Skew;
use crate::engine::keyspace::entry::Stamp;
use crate::numbers::Millis;
use crate::sys::prefetch;

const CHUNK_SLOTS: usize = 64;

const INLINE_CHUNKS: usize = super::SEGMENT_ENTRIES_MAX / CHUNK_SLOTS;

const _: () = assert!(size_of::<Slot>() == 16 && size_of::<Segment>() == 192);

/// The part of an entry that has a fixed size. The key and the value are in the slabs.
#[derive(Debug, Default)]
pub(super) struct Slot {
    pub(crate) stamp: Stamp,
    pub(crate) record: u32,
    pub(crate) shape: Shape,
    pub(crate) home: Home,
}

type Chunk = [Slot; CHUNK_SLOTS];

fn empty_chunk() -> Chunk {
    array::from_fn(|_| Slot::default())
}

/// The deadlines of one chunk.
#[derive(Debug, Default)]
struct Deadlines {
    /// Present only while one of the slots has a deadline. The others have none.
    all: Option<Box<[StoredDeadline; CHUNK_SLOTS]>>,
    /// The earliest of them, or 0.
    first: Millis,
}

/// The earliest of some deadlines, where 0 stands for none.
#[inline]
fn earliest(deadlines: impl IntoIterator<Item = Millis>) -> Millis {
    let before = deadlines.into_iter().map(|deadline_ms| deadline_ms.wrapping_sub(1)).min();
    before.map_or(0, |before| before.wrapping_add(1))
}

/// Methods that take the number of a slot require that it exists.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Segment {
    pub(crate) index: Index,
    /// Invariant: there are just enough for the numbers in `index`, which are consecutive from 0.
    chunks: SmallVec<[Box<Chunk>; INLINE_CHUNKS]>,
    /// Indexed like `chunks`, but may be shorter or longer. Empty while no slot has a deadline.
    deadlines: Vec<Deadlines>,
    /// The lowest hash of the range.
    pub(crate) start: u64,
    /// The number of top bits shared by all hashes in the range.
    depth: u8,
    /// No key has been added since [`Orders`](super::Orders) last sorted the segment.
    pub(crate) has_current_order: Cell<bool>,
    /// The number of slots with a deadline, and the earliest of them or 0.
    volatile: u32,
    first_deadline: Millis,
}

impl Segment {
    pub(crate) fn new(start: u64, depth: u32, capacity: usize) -> Self {
        Self { index: Index::with_capacity(capacity), start, depth: depth as u8, ..Self::default() }
    }

    pub(crate) fn depth(&self) -> u32 {
        self.depth.into()
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.index.len()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.chunks.len() * CHUNK_SLOTS
    }

    pub(crate) fn volatile_len(&self) -> usize {
        self.volatile as usize
    }

    #[inline]
    pub(crate) fn first_deadline(&self) -> Millis {
        self.first_deadline
    }

    /// The first hash after the range.
    pub(crate) fn end(&self) -> Option<u64> {
        (self.start | u64::MAX >> self.depth).checked_add(1)
    }

    #[inline(always)]
    pub(crate) fn slot(&self, number: u32) -> &Slot {
        debug_assert!((number as usize) < self.len());
        &self.chunks[number as usize / CHUNK_SLOTS][number as usize % CHUNK_SLOTS]
    }

    #[inline(always)]
    pub(crate) fn slot_mut(&mut self, number: u32) -> &mut Slot {
        &mut self.chunks[number as usize / CHUNK_SLOTS][number as usize % CHUNK_SLOTS]
    }

    /// Prefetches a slot, which may be the next free one, and what leads to its deadline.
    #[inline(always)]
    pub(crate) fn prefetch_slot(&self, number: u32) {
        if let Some(chunk) = self.chunks.get(number as usize / CHUNK_SLOTS) {
            prefetch(&chunk[number as usize % CHUNK_SLOTS]);
        }
        if let Some(deadlines) = self.deadlines.get(number as usize / CHUNK_SLOTS) {
            prefetch(deadlines);
        }
    }

    #[inline(always)]
    pub(crate) fn prefetch_deadline(&self, number: u32) {
        if let Some(deadline) = self.deadline_cell(number) {
            prefetch(deadline);
        }
    }

    #[inline(always)]
    fn deadline_cell(&self, number: u32) -> Option<&StoredDeadline> {
        let all = self.deadlines.get(number as usize / CHUNK_SLOTS)?.all.as_ref()?;
        Some(&all[number as usize % CHUNK_SLOTS])
    }

    #[inline(always)]
    pub(crate) fn deadline(&self, number: u32) -> Millis {
        self.stored_deadline(number).ms()
    }

    #[inline(always)]
    pub(crate) fn stored_deadline(&self, number: u32) -> StoredDeadline {
        self.deadline_cell(number).copied().unwrap_or_default()
    }

    /// The deadlines up to `last_ms`, with the numbers of their slots.
    pub(crate) fn deadlines_until(&self, last_ms: Millis) -> impl Iterator<Item = (Millis, u32)> {
        let is_due = move |deadline_ms| (1..=last_ms).contains(&deadline_ms);
        let chunks = self.deadlines.iter().zip((0..).step_by(CHUNK_SLOTS));
        chunks
            .filter(move |(chunk, _)| is_due(chunk.first))
            .filter_map(|(chunk, first)| {
                Some(chunk.all.as_ref()?.iter().map(|it| it.ms()).zip(first..))
            })
            .flatten()
            .filter(move |(deadline_ms, _)| is_due(*deadline_ms))
    }

    /// Sets or clears a slot's deadline. Returns the time of the old one.
    #[inline]
    pub(crate) fn set_deadline(&mut self, number: u32, new: StoredDeadline) -> Millis {
        let old = self.stored_deadline(number);
        if old != new {
            self.change_deadline(number as usize, old.ms(), new);
        }
        old.ms()
    }

    /// Moves the TTLs along with a step of the clock. Calls `moved` with each old and new time.
    pub(crate) fn follow_step(&mut self, step: Skew, mut moved: impl FnMut(Millis, Millis)) {
        for Deadlines { all, first } in &mut self.deadlines {
            let Some(all) = all else { continue };
            for deadline in all.iter_mut().filter(|it| it.after(step) != **it) {
                moved(deadline.ms(), deadline.after(step).ms());
                *deadline = deadline.after(step);
            }
            *first = earliest(all.iter().map(|it| it.ms()));
        }
        self.first_deadline = earliest(self.deadlines.iter().map(|chunk| chunk.first));
    }

    fn change_deadline(&mut self, number: usize, old: Millis, stored: StoredDeadline) {
        let new = stored.ms();
        if self.deadlines.len() <= number / CHUNK_SLOTS {
            self.deadlines.resize_with(number / CHUNK_SLOTS + 1, Deadlines::default);
        }
        let chunk = &mut self.deadlines[number / CHUNK_SLOTS];
        let all = chunk.all.get_or_insert_with(|| Box::new([StoredDeadline::NONE; CHUNK_SLOTS]));
        all[number % CHUNK_SLOTS] = stored;
        // Keys that were written in one batch are often neighbors, and have the same deadline.
        let is_shared = || all[(number + 1) % CHUNK_SLOTS].ms() == old;
        chunk.first = match old != 0 && old == chunk.first && !is_shared() {
            true => earliest(all.iter().map(|it| it.ms())),
            false => earliest([chunk.first, new]),
        };
        if chunk.first == 0 {
            chunk.all = None;
        }
        self.first_deadline = match old != 0 && old == self.first_deadline && old != chunk.first {
            true => earliest(self.deadlines.iter().map(|chunk| chunk.first)),
            false => earliest([self.first_deadline, new]),
        };
        self.volatile = self.volatile + u32::from(new != 0) - u32::from(old != 0);
        if self.volatile == 0 {
            self.deadlines = Vec::new();
        }
    }

    /// Adds a slot without a deadline, and returns its number.
    #[inline]
    pub(crate) fn push(&mut self, hash: u64, slot: Slot) -> u32 {
        // A segment half as large splits regardless of its depth.
        let number = u32::try_from(self.len()).ok().filter(|number| *number < Index::MAX);
        let number = number.expect("invariant: so many hashes never agree");
        if (number as usize).is_multiple_of(CHUNK_SLOTS) {
            self.chunks.push(Box::new(empty_chunk()));
        }
        *self.slot_mut(number) = slot;
        self.index.insert(hash, number);
        self.has_current_order.set(false);
        number
    }

    /// Removes a slot with its deadline, and gives its number to the last slot.
    pub(crate) fn swap_remove(&mut self, number: u32) -> Slot {
        let last = self.len() as u32 - 1;
        let (home, home_of_last) = (self.slot(number).home, self.slot(last).home);
        self.index.remove(home, number);
        if number != last {
            self.index.renumber(home_of_last, last, number);
            self.set_deadline(number, self.stored_deadline(last));
        }
        self.set_deadline(last, StoredDeadline::NONE);
        let moved = mem::take(self.slot_mut(last));
        if (last as usize).is_multiple_of(CHUNK_SLOTS) {
            self.chunks.pop();
        }
        if number == last { moved } else { mem::replace(self.slot_mut(number), moved) }
    }

    /// The slots with their deadlines, in order of their numbers.
    pub(crate) fn into_slots(mut self) -> impl Iterator<Item = (Slot, StoredDeadline)> {
        let numbers = 0..self.len() as u32;
        numbers.map(move |number| (mem::take(self.slot_mut(number)), self.stored_deadline(number)))
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        self.index.defragment(defrag);
        self.chunks.iter_mut().for_each(|chunk| defrag.boxed_with(chunk, empty_chunk));
        defrag.vec(&mut self.deadlines);
        for all in self.deadlines.iter_mut().filter_map(|chunk| chunk.all.as_mut()) {
            defrag.boxed_with(all, || [StoredDeadline::NONE; CHUNK_SLOTS]);
        }
    }

    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let of_deadlines = |chunk: &Deadlines| chunk.all.as_deref().map_or(0, size_of_val);
        self.index.heap_bytes()
            + self.chunks.len() * size_of::<Chunk>()
            + self.deadlines.capacity() * size_of::<Deadlines>()
            + self.deadlines.iter().map(of_deadlines).sum::<usize>()
    }
}
