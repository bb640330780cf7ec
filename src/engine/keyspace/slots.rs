//! The hash slots that a shard hides.
//!
//! A hidden key can be accessed by name, but is not listed or counted, and its changes cause no
//! events, invalidations or effects.

use crate::engine::base::slot::{Layout, SlotFilter};
use crate::shard::SlotSet;

#[derive(Default)]
pub(super) struct Hidden {
    slots: SlotSet,
    /// `None` if `slots` is empty.
    filter: Option<Box<SlotFilter>>,
    /// See [`super::Keyspace::visibility_changes`].
    pub(crate) changes: u64,
}

impl Hidden {
    #[inline]
    pub(crate) fn is_any(&self) -> bool {
        self.filter.is_some()
    }

    #[inline]
    pub(crate) fn covers(&self, database: u8, key: &[u8]) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.covers(database, key))
    }

    pub(crate) fn slots(&self) -> &SlotSet {
        &self.slots
    }

    /// Returns the slots that have become hidden or visible.
    pub(crate) fn set(&mut self, slots: &SlotSet, layout: Layout) -> SlotSet {
        let old = std::mem::replace(&mut self.slots, slots.clone());
        self.filter = (!slots.is_empty()).then(|| SlotFilter::new(slots, layout));
        old.without(slots).union(&slots.without(&old))
    }
}
