//! The hash slots that a shard hides.
//!
//! A hidden key can be accessed by name, but is not listed or counted, and its changes cause no
//! events, invalidations or effects.

use super::table::Table;
use crate::engine::base::slot::{SlotBits, key_slot};
use crate::shard::SlotSet;

#[derive(Default)]
pub(super) struct Hidden {
    slots: SlotSet,
    /// `None` if `slots` is empty.
    bits: Option<Box<SlotBits>>,
    /// See [`super::Keyspace::visibility_changes`].
    pub changes: u64,
}

impl Hidden {
    #[inline]
    pub fn is_any(&self) -> bool {
        self.bits.is_some()
    }

    #[inline]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.bits.as_ref().is_some_and(|bits| bits.contains(key_slot(key)))
    }

    pub fn slots(&self) -> &SlotSet {
        &self.slots
    }

    pub fn set(&mut self, slots: &SlotSet, table: &Table) {
        let old = std::mem::replace(&mut self.slots, slots.clone());
        let toggled = old.without(slots).union(&slots.without(&old));
        self.changes += u64::from(toggled.iter().any(|slot| table.slot_counts(slot).keys > 0));
        self.bits = (!slots.is_empty()).then(|| Box::new(SlotBits::of(slots)));
    }
}
