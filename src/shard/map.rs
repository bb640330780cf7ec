//! The slot map: for each hash slot, the claim with the highest epoch that a shard knows of.

use rkyv::{Archive, Deserialize, Serialize};

use super::slots::{SLOT_COUNT, SlotSet};
use super::view::is_valid_name;
use crate::base::limits::SHARD_EPOCH_MAX;

/// Orders the claims on a slot. Only the slot's owner raises it.
pub(crate) type Epoch = u64;

/// Says that `owner` owns `slots` as of `epoch`.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    pub epoch: Epoch,
    pub owner: String,
    pub slots: SlotSet,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SlotMap {
    /// Sorted by descending epoch and owner. They are disjoint, and none is empty.
    claims: Vec<Claim>,
}

impl SlotMap {
    pub fn claims(&self) -> &[Claim] {
        &self.claims
    }

    pub fn claim_on(&self, slot: u16) -> Option<&Claim> {
        self.claims.iter().find(|claim| claim.slots.contains(slot))
    }

    /// The slots whose claims meet a condition.
    pub(crate) fn select(&self, condition: impl Fn(&Claim) -> bool) -> SlotSet {
        self.claims.iter().filter(|it| condition(it)).flat_map(|it| it.slots.ranges()).collect()
    }

    pub fn slots_of(&self, owner: &str) -> SlotSet {
        self.select(|claim| claim.owner == owner)
    }

    pub fn unclaimed(&self) -> SlotSet {
        self.select(|_| true).complement()
    }

    /// 0 for an empty map.
    pub fn highest_epoch(&self) -> Epoch {
        self.claims.first().map_or(0, |claim| claim.epoch)
    }

    /// Adds claims. For each slot the highest epoch wins, so the order of calls does not matter.
    /// Precondition: their slots are valid.
    pub(crate) fn merge(&mut self, claims: impl IntoIterator<Item = Claim>) {
        let mut all = std::mem::take(&mut self.claims);
        all.extend(claims);
        all.sort_by(|a, b| (b.epoch, &b.owner).cmp(&(a.epoch, &a.owner)));
        all.dedup_by(|next, kept| {
            let is_same = (next.epoch, &next.owner) == (kept.epoch, &kept.owner);
            if is_same {
                kept.slots = kept.slots.union(&next.slots);
            }
            is_same
        });
        // Set operations would be quadratic, since every slot can have a claim of its own.
        let mut is_taken = vec![false; usize::from(SLOT_COUNT)];
        let mut take = |slot: &u16| !std::mem::replace(&mut is_taken[usize::from(*slot)], true);
        all.retain_mut(|claim| {
            claim.slots = claim.slots.iter().filter(&mut take).collect();
            !claim.slots.is_empty()
        });
        self.claims = all;
    }

    /// Whether a map that was received from elsewhere can be merged.
    pub fn is_valid(&self) -> bool {
        let is_valid = |claim: &Claim| {
            (1..=SHARD_EPOCH_MAX).contains(&claim.epoch)
                && is_valid_name(&claim.owner)
                && claim.slots.is_valid()
                && !claim.slots.is_empty()
        };
        let claimed: usize = self.claims.iter().map(|claim| claim.slots.len()).sum();
        claimed <= usize::from(SLOT_COUNT)
            && self.claims.iter().all(is_valid)
            && self.claims.is_sorted_by(|a, b| (a.epoch, &a.owner) > (b.epoch, &b.owner))
            && claimed == self.select(|_| true).len()
    }
}
