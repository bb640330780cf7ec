//! Finds the keys of a table that expire first, without an index item per key. Each chunk and each
//! segment knows its earliest deadline, and only the segments are kept in order.
//!
//! Keys expire in order of deadline and then hash. Segments are ranges of hashes, so that order
//! does not depend on how the table has split.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use super::segment::Segment;
use super::{Hasher, Position, Table};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::skew::Skew;
use crate::engine::keyspace::EntryRef;
use crate::numbers::Millis;

/// [`Table::next_deadline_after`] searches this many segments with expired keys. If there are more,
/// it returns a time at most `RECHECK_MS` ahead.
const OVERDUE_SEGMENTS_MAX: usize = 4;
const RECHECK_MS: Millis = 10;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The earliest deadline and the lowest hash of each segment that has deadlines.
    segments: BTreeSet<(Millis, u64)>,
    /// The number of deadlines, and their sum.
    len: usize,
    sum_ms: u128,
}

impl Schedule {
    /// Records that a key's deadline has changed. 0 stands for none.
    #[inline]
    pub(crate) fn count(&mut self, old: Millis, new: Millis) {
        self.len = self.len + usize::from(new != 0) - usize::from(old != 0);
        self.sum_ms = self.sum_ms + u128::from(new) - u128::from(old);
    }

    /// Moves a segment whose earliest deadline was `old`.
    #[inline]
    pub(crate) fn update(&mut self, segment: &Segment, old: Millis) {
        let new = segment.first_deadline();
        if old != new {
            self.segments.remove(&(old, segment.start));
            if new != 0 {
                self.segments.insert((new, segment.start));
            }
        }
    }
}

impl Table {
    /// The number of keys with a deadline.
    pub(crate) fn volatile_len(&self) -> usize {
        self.schedule.len
    }

    pub(crate) fn mean_deadline(&self) -> Option<Millis> {
        self.schedule.sum_ms.checked_div(self.schedule.len as u128).map(|mean| mean as Millis)
    }

    #[inline]
    pub(crate) fn first_deadline(&self) -> Option<Millis> {
        self.schedule.segments.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    #[inline(always)]
    pub(crate) fn deadline(&self, position: Position) -> Millis {
        self.segments[position.segment as usize].deadline(position.number)
    }

    /// Sets or clears an entry's deadline.
    #[inline]
    pub(crate) fn set_deadline(&mut self, position: Position, deadline: StoredDeadline) {
        let segment = &mut self.segments[position.segment as usize];
        if segment.stored_deadline(position.number) != deadline {
            let (first, new) = (segment.first_deadline(), deadline.ms());
            let old = segment.set_deadline(position.number, deadline);
            self.schedule.count(old, new);
            self.schedule.update(segment, first);
            if self.slot_counts.is_some() && (old == 0 || new == 0) {
                self.count_in_slot(position, 0, if old == 0 { 1 } else { -1 });
            }
        }
    }

    /// Moves the deadlines along with a step of the clock. Returns whether any has moved.
    pub(crate) fn follow_step(&mut self, step: Skew) -> bool {
        let mut has_moved = false;
        for segment in &mut self.segments {
            let first = segment.first_deadline();
            segment.follow_step(step, |old, new| {
                self.schedule.count(old, new);
                has_moved = true;
            });
            self.schedule.update(segment, first);
        }
        has_moved
    }

    /// The hashes of the keys with a TTL in the segment of `hash`, and the start of the next one.
    pub(crate) fn ttls_of_segment(&self, hasher: &Hasher, hash: u64) -> (Vec<u64>, Option<u64>) {
        let segment = &self.segments[self.segment_of(hash) as usize];
        let numbers = segment.deadlines_until(Millis::MAX).map(|(_, number)| number);
        let of_ttls = numbers.filter(|number| !segment.stored_deadline(*number).is_absolute());
        (of_ttls.map(|number| hasher.hash(self.key_in(segment, number))).collect(), segment.end())
    }

    /// Replaces `hashes` with those of the next keys to expire, in order. They all have the first
    /// deadline, but more keys may have it.
    pub(crate) fn first_to_expire(&self, hasher: &Hasher, hashes: &mut Vec<u64>) {
        hashes.clear();
        let Some((deadline_ms, start)) = self.schedule.segments.first() else { return };
        let segment = &self.segments[self.segment_of(*start) as usize];
        let due = segment.deadlines_until(*deadline_ms);
        hashes.extend(due.map(|(_, number)| hasher.hash(self.key_in(segment, number))));
        hashes.sort_unstable();
        hashes.dedup();
    }

    /// A time after `now_ms` that is no later than the first deadline after it.
    pub(crate) fn next_deadline_after(&self, now_ms: Millis) -> Option<Millis> {
        let mut next = None;
        for (seen, (first_ms, start)) in self.schedule.segments.iter().enumerate() {
            if *first_ms > now_ms || seen == OVERDUE_SEGMENTS_MAX {
                let bound = if *first_ms > now_ms { *first_ms } else { now_ms + RECHECK_MS };
                return next.into_iter().chain([bound]).min();
            }
            let all = self.segments[self.segment_of(*start) as usize].deadlines_until(Millis::MAX);
            next = all.map(|(at_ms, _)| at_ms).filter(|at_ms| *at_ms > now_ms).chain(next).min();
        }
        next
    }

    /// The entries that have a deadline, earliest first.
    pub(crate) fn by_deadline(&self) -> impl Iterator<Item = EntryRef<'_>> {
        let mut unseen = self.schedule.segments.iter().peekable();
        // The next entry of each segment that has been reached.
        let mut heads = BinaryHeap::<Reverse<((Millis, u32), u32)>>::new();
        std::iter::from_fn(move || {
            let head_ms = heads.peek().map_or(Millis::MAX, |Reverse(((at_ms, _), _))| *at_ms);
            if let Some((first_ms, start)) = unseen.next_if(|(first_ms, _)| *first_ms <= head_ms) {
                let segment = self.segment_of(*start);
                let first = self.segments[segment as usize].deadlines_until(*first_ms).next()?;
                heads.push(Reverse((first, segment)));
            }
            let Reverse((item, segment)) = heads.pop()?;
            let all = self.segments[segment as usize].deadlines_until(Millis::MAX);
            heads.extend(all.filter(|it| *it > item).min().map(|next| Reverse((next, segment))));
            Some(self.at(Position { segment, number: item.1 }))
        })
    }
}
