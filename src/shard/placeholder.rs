//! Giving up a lost shard. A *placeholder* is its next incarnation: a state without nodes or keys,
//! which joins, hands over the slots and removes itself, all by the ordinary rules.

use super::view::raised;
use super::{Enrollment, Incarnation, Record, SlotSet, View};

/// How far a placeholder outranks the lost incarnation at least. Each forced recovery of that one
/// takes the next number, and must stay lower, or it would keep its old map.
const LEAD: u64 = 64;

impl Enrollment {
    /// `lost` is the shard's newest record, and `now` the Unix time.
    pub fn placeholder(lost: &Record, cluster: u128, now: u64) -> Self {
        let number = now.max(raised(lost.incarnation.number, LEAD));
        let slots = lost.initial_slots.clone();
        Self::unknown_placeholder(&lost.name, Incarnation { number, cluster }, slots)
    }

    /// The placeholder of a shard that the others expect, but have never heard from.
    pub(crate) fn unknown_placeholder(
        name: &str,
        incarnation: Incarnation,
        initial_slots: SlotSet,
    ) -> Self {
        let name = name.to_owned();
        Self { name, incarnation, initial_slots, expected: Vec::new(), has_seeds: true }
    }
}

impl View {
    /// Whether `other` shows that this shard was given up. It may be unrelated by now, if all other
    /// shards have been restarted since.
    pub(crate) fn is_abandoned_in(&self, other: &Self) -> bool {
        let has_same_id = self.cluster_id().is_some_and(|id| other.cluster_id() == Some(id));
        let is_successor = |it: &Record| it.is_removed && it.incarnation > self.own().incarnation;
        (has_same_id || self.is_related(other)) && other.shard(&self.name).is_some_and(is_successor)
    }
}
