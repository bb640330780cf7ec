//! The entries of a flushed table, which are freed, or handed to a snapshot, a segment at a time.

use super::Table;
use super::segment::{Segment, Slot};
use super::slabs::Slabs;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::keyspace::Entry;

#[derive(Debug)]
pub(in crate::engine::keyspace) struct Detached {
    segments: Vec<Segment>,
    slabs: Slabs,
}

impl From<Table> for Detached {
    fn from(Table { segments, slabs, .. }: Table) -> Self {
        Self { segments, slabs }
    }
}

impl Detached {
    /// The number of keys that are left.
    pub(crate) fn len(&self) -> usize {
        self.segments.iter().map(Segment::len).sum()
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Removes the entries of one segment.
    pub(crate) fn pop_entries(&mut self) -> Option<impl Iterator<Item = Entry>> {
        let slots = self.segments.pop()?.into_slots();
        Some(slots.map(|(Slot { stamp, record, shape, .. }, deadline)| {
            let key = SmallBytes::new(self.slabs.record(shape, record).0);
            Entry { key, value: self.slabs.take_value(shape, record), deadline, stamp }
        }))
    }

    /// Frees one segment and its share of the slabs, after which no entry can be read. Returns
    /// whether anything is left.
    pub(crate) fn free_some(&mut self) -> bool {
        self.slabs.free_part(self.segments.len().max(1));
        self.segments.pop();
        !self.segments.is_empty()
    }
}
