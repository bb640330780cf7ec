//! The snapshot sections with [receipts](crate::engine::state::sessions::receipts), so that a new
//! member can take over the sessions whose replies are still in flight.
//!
//! Spilled receipts follow the keys. By then most are acknowledged and need not be sent, and the
//! receiver knows how much memory its data leaves for them.

use std::sync::{Arc, Weak};

use rkyv::{Archive, Serialize};

use super::format::CHUNK_BYTES;
use crate::engine::state::sessions::receipts::{Receipts, Spill, Spilled};

/// The names of sessions, with the records that are not spilled.
#[derive(Archive, Serialize)]
pub(super) struct ReceiptsSection(Vec<(u64, Vec<u8>)>);

pub(super) fn sections(receipts: &Receipts) -> impl Iterator<Item = ReceiptsSection> {
    let mut all = receipts.all().filter(|(_, records, _)| !records.is_empty());
    std::iter::from_fn(move || {
        let (mut sessions, mut bytes) = (Vec::new(), 0);
        while bytes < CHUNK_BYTES
            && let Some((name, records, _)) = all.next()
        {
            bytes += size_of::<(u64, Vec<u8>)>() + records.len();
            sessions.push((name, records.to_vec()));
        }
        (bytes > 0).then_some(ReceiptsSection(sessions))
    })
}

impl ArchivedReceiptsSection {
    pub(super) fn restore(&self, receipts: &mut Receipts) {
        self.0.iter().for_each(|it| receipts.restore(it.0.to_native(), &it.1));
    }
}

/// A part of some spilled records. Those of a session are sent from the newest to the oldest.
#[derive(Archive, Serialize)]
pub(super) struct SpilledSection {
    name: u64,
    /// The size of the whole, in its first part.
    len: Option<u32>,
    bytes: Vec<u8>,
}

impl ArchivedSpilledSection {
    pub(super) fn restore(&self, receipts: &mut Receipts, spill: Spill) {
        let len = self.len.as_ref().map(|len| len.to_native() as usize);
        receipts.restore_spilled(self.name.to_native(), len, &self.bytes, spill);
    }
}

/// The spilled records that are still to be written. The node may free them meanwhile.
#[derive(Default)]
pub(super) struct Unwritten {
    /// With their session's name and their size. The last is next.
    handles: Vec<(u64, u32, Weak<dyn Spilled>)>,
    /// How much of the last is written.
    offset: usize,
    /// The sum of their sizes.
    bytes: usize,
}

impl Unwritten {
    pub(super) fn of(receipts: &Receipts) -> Self {
        let mut handles = Vec::new();
        for (name, _, spilled) in receipts.all() {
            let weak = |it: &Arc<dyn Spilled>| {
                Some((name, it.get()?.len().try_into().ok()?, Arc::downgrade(it)))
            };
            handles.extend(spilled.iter().rev().map_while(weak));
        }
        handles.reverse();
        Self { bytes: handles.iter().map(|it| it.1 as usize).sum(), handles, offset: 0 }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes - self.offset
    }

    fn pop_of(&mut self, name: u64) -> Option<()> {
        let (_, len, _) = self.handles.pop_if(|it| it.0 == name)?;
        (self.bytes, self.offset) = (self.bytes - len as usize, 0);
        Some(())
    }
}

impl Iterator for Unwritten {
    type Item = SpilledSection;

    fn next(&mut self) -> Option<SpilledSection> {
        loop {
            let &(name, len, ref handle) = self.handles.last()?;
            let Some(records) = handle.upgrade().and_then(|it| it.get()) else {
                // It may have replaced any of the session's earlier records.
                while self.pop_of(name).is_some() {}
                continue;
            };
            let (start, end) = (self.offset, records.len().min(self.offset + CHUNK_BYTES));
            self.offset = end;
            if end == records.len() {
                self.pop_of(name);
            }
            let (len, bytes) = ((start == 0).then_some(len), records[start..end].to_vec());
            return Some(SpilledSection { name, len, bytes });
        }
    }
}
