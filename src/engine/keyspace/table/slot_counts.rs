//! The number of keys in each hash slot. Only the spread databases of a shard keep them.

use super::Table;
use crate::engine::base::slot::{SLOT_COUNT, key_slot};
use crate::shard::SlotSet;

/// Pages are allocated on first use, so that a flush, which makes a new table, stays cheap.
const PAGE_SLOTS: usize = 128;
const PAGES: usize = SLOT_COUNT as usize / PAGE_SLOTS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyCounts {
    pub(crate) keys: usize,
    /// The keys with a TTL.
    pub(crate) volatile: usize,
}

#[derive(Debug)]
pub(super) struct SlotCounts([Option<Box<[KeyCounts; PAGE_SLOTS]>>; PAGES]);

impl SlotCounts {
    #[inline(never)]
    pub(crate) fn add(&mut self, key: &[u8], keys: isize, volatile: isize) {
        let slot = usize::from(key_slot(key));
        let new_page = || Box::new([KeyCounts::default(); PAGE_SLOTS]);
        let counts = &mut self.0[slot / PAGE_SLOTS].get_or_insert_with(new_page)[slot % PAGE_SLOTS];
        counts.keys = counts.keys.wrapping_add_signed(keys);
        counts.volatile = counts.volatile.wrapping_add_signed(volatile);
    }
}

impl Table {
    /// Starts counting. This reads every key.
    pub(crate) fn count_slots(&mut self) {
        let mut counts = Box::new(SlotCounts([const { None }; PAGES]));
        self.iter().for_each(|entry| counts.add(entry.key, 1, (entry.deadline_ms != 0).into()));
        self.slot_counts = Some(counts);
    }

    pub(crate) fn stop_counting_slots(&mut self) {
        self.slot_counts = None;
    }

    /// The keys in these slots. `whole` is the slot of all keys, if the database is whole.
    pub(crate) fn counts_in(&self, slots: &SlotSet, whole: Option<u16>) -> KeyCounts {
        match whole {
            Some(slot) if slots.contains(slot) => {
                KeyCounts { keys: self.len(), volatile: self.volatile_len() }
            }
            None if self.len() > 0 => slots.iter().map(|slot| self.slot_counts(slot)).fold(
                KeyCounts::default(),
                |a, b| KeyCounts { keys: a.keys + b.keys, volatile: a.volatile + b.volatile },
            ),
            _ => KeyCounts::default(),
        }
    }

    pub(crate) fn counts_slots(&self) -> bool {
        self.slot_counts.is_some()
    }

    /// Zero unless [`Table::count_slots`] has been called.
    pub(crate) fn slot_counts(&self, slot: u16) -> KeyCounts {
        let slot = usize::from(slot);
        let page = self.slot_counts.as_ref().and_then(|it| it.0.get(slot / PAGE_SLOTS)?.as_ref());
        page.map_or_else(KeyCounts::default, |page| page[slot % PAGE_SLOTS])
    }

    /// Updates the counts for the key at a position. Precondition: slots are counted.
    #[inline(never)]
    pub(super) fn count_in_slot(
        &mut self,
        position: super::Position,
        keys: isize,
        volatile: isize,
    ) {
        let slot = self.slot(position);
        let key = self.slabs.record(slot.shape, slot.record).0;
        if let Some(counts) = &mut self.slot_counts {
            counts.add(key, keys, volatile);
        }
    }
}
