//! The stream type: entries in id order, and the consumer groups that read them.
//!
//! It knows nothing about keys or RESP. The two parts are independent: [`StreamLog`] knows nothing
//! about groups, and a [`Group`] refers to entries by id. An entry can be deleted while it is still
//! pending. Invariant: the state depends only on the operations and their timestamps.

pub(crate) mod commands;
mod data_type;
mod group;
mod groups;
mod log;
pub(in crate::engine) mod part;
mod producers;
pub(in crate::engine) mod rdb;
pub(super) mod records;
#[cfg(test)]
mod tests;

use std::fmt;
use std::hash::{Hash, Hasher};

pub(crate) use group::{Consumer, DELIVERIES_MAX, Delivery, Group, Name, PENDING_BYTES};
pub(crate) use groups::Groups;
pub(crate) use log::{ENTRY_BYTES_MAX, Entry, StreamLog};
pub(crate) use producers::{Counts, Limits, Producers};

use super::containers::undo_log::UndoLog;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::heap::allocated;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    pub ms: u64,
    pub seq: u64,
}

impl StreamId {
    pub(crate) const MIN: Self = Self { ms: 0, seq: 0 };
    pub const MAX: Self = Self { ms: u64::MAX, seq: u64::MAX };

    /// The immediate successor of this id.
    pub fn next(self) -> Option<Self> {
        match self.seq.checked_add(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => self.ms.checked_add(1).map(|ms| Self { ms, seq: 0 }),
        }
    }

    /// The immediate predecessor of this id.
    pub fn previous(self) -> Option<Self> {
        match self.seq.checked_sub(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => self.ms.checked_sub(1).map(|ms| Self { ms, seq: u64::MAX }),
        }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms, self.seq)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Stream {
    pub log: StreamLog,
    pub(crate) groups: Groups,
    /// `None` until an idempotent producer is used.
    pub(crate) producers: Option<Box<Producers>>,
    /// Undoes the creation of `producers`. Each part has its own undo log.
    undo_log: UndoLog<Self>,
}

/// A stream without producers must hash as it does on first-release nodes.
impl Hash for Stream {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.log.hash(state);
        self.groups.hash(state);
        if let Some(producers) = &self.producers {
            producers.hash(state);
        }
    }
}

impl Stream {
    /// The accounted size, which is the same on every node.
    #[inline(never)]
    pub fn bytes(&self) -> usize {
        let producers = self.producers.as_ref().map_or(0, |producers| producers.bytes());
        self.log.bytes() + self.groups.bytes() + producers
    }

    /// The heap bytes, including the box that holds the stream. They depend only on the content.
    #[inline(never)]
    pub(in crate::engine) fn footprint(&self) -> usize {
        let producers = self.producers.as_ref().map_or(0, |producers| producers.footprint());
        allocated(size_of::<Self>()) + self.log.footprint() + self.groups.footprint() + producers
    }

    pub(crate) fn producers_mut(&mut self) -> &mut Producers {
        if self.producers.is_none() {
            self.undo_log.note(0, |stream| stream.producers = None);
        }
        self.producers.get_or_insert_default()
    }

    /// Whether any group has not yet read or acknowledged the entry.
    pub(crate) fn is_needed(&self, id: StreamId) -> bool {
        self.groups.values().any(|group| group.last_id() < id || group.delivery(id).is_some())
    }

    /// Removes the entry from the pending lists of all groups.
    pub(crate) fn forget_references(&mut self, id: StreamId) {
        let pending = self.groups.iter().filter(|(_, group)| group.delivery(id).is_some());
        let names: Vec<SmallBytes> = pending.map(|(name, _)| name.clone()).collect();
        for name in names {
            self.groups.get_mut(&name).expect("invariant: found above").acknowledge(id);
        }
    }
}
