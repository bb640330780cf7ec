//! A lookup that only prefetches, split into stages. Each stage reads what the one before it has
//! prefetched, so a caller runs one stage for many keys before it starts the next.

use super::segment::Segment;
use super::slabs::Slabs;
use super::{Position, Table};
use crate::engine::types::value::Value;
use crate::sys::prefetch_all;

#[derive(Clone, Copy)]
pub(in crate::engine::keyspace) struct Probe<'a> {
    slabs: &'a Slabs,
    segment: &'a Segment,
    segment_number: u32,
    hash: u64,
    /// The first slot that may have the hash.
    number: Option<u32>,
}

impl Table {
    /// The first stage, which prefetches the segment.
    #[inline(always)]
    pub(crate) fn probe(&self, hash: u64) -> Probe<'_> {
        let segment_number = self.segment_of(hash);
        let segment = &self.segments[segment_number as usize];
        prefetch_all(segment);
        Probe { slabs: &self.slabs, segment, segment_number, hash, number: None }
    }
}

impl<'a> Probe<'a> {
    #[inline(always)]
    pub(crate) fn prefetch_index(&self) {
        self.segment.index.prefetch(self.hash);
    }

    /// If the key is missing, prefetches the slot that it would get.
    #[inline(always)]
    pub(crate) fn prefetch_slot(&mut self) {
        self.number = self.segment.index.first(self.hash);
        self.segment.prefetch_slot(self.number.unwrap_or(self.segment.len() as u32));
    }

    /// The result of [`Probe::prefetch_slot`].
    #[inline(always)]
    pub(crate) fn position(&self) -> Option<Position> {
        self.number.map(|number| Position { segment: self.segment_number, number })
    }

    /// Returns the entry's object, if it has one. Keys are not compared, so on rare occasions it is
    /// that of another key.
    #[inline(always)]
    pub(crate) fn prefetch_record(&self) -> Option<&'a Value> {
        let number = self.number?;
        self.segment.prefetch_deadline(number);
        let slot = self.segment.slot(number);
        self.slabs.prefetch(slot.shape, slot.record)
    }
}
