//! Which shard gets which slots in a cold start.
//!
//! The slot maps of the newest backups decide, by their epochs, if the same shards are starting
//! again. Otherwise the options do, so a backup still fits any number of shards.

use std::cmp::Reverse;

use super::File;
use crate::base::limits::SHARD_INITIAL_RANGES_MAX;
use crate::engine::export::rdb::facts::ShardMap;
use crate::numbers::Millis;
use crate::shard::{Claim, SlotSet};

/// What some backups say about the slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    /// The time of the newest backup, and the id of its sharded cluster. Epochs start over with
    /// each such id.
    pub(crate) time_ms: Millis,
    pub(crate) cluster: u128,
    pub(crate) map: ShardMap,
    /// The shard that has saved the newest copy of each slot, with that copy's time as the epoch.
    pub(crate) saved: Vec<Claim>,
}

/// The options of a starting shard.
#[derive(Clone, Copy)]
pub(crate) struct Starter<'a> {
    pub(crate) name: &'a str,
    pub(crate) initial_shards: &'a [String],
    pub(crate) initial_slots: &'a SlotSet,
}

impl Placement {
    /// Corrupt files count too, because nodes differ in which ones they have verified.
    pub(crate) fn of<'a>(files: impl Iterator<Item = &'a File>) -> Self {
        let of_file = |it: &File| Self {
            time_ms: it.time_ms,
            cluster: it.sharded_cluster,
            map: it.map.clone(),
            saved: vec![Claim {
                epoch: it.time_ms,
                owner: it.shard.clone(),
                slots: it.slots.clone(),
            }],
        };
        Self::merged(&Vec::from_iter(files.filter(|it| it.time_ms > 0).map(of_file)))
    }

    /// The result does not depend on the order.
    pub(crate) fn merged<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|&it| Reverse((it.time_ms, it.cluster, &it.map.shards)));
        let Some(&&Self { time_ms, cluster, .. }) = all.first() else { return Self::default() };
        let saved = highest(all.iter().flat_map(|it| &it.saved));
        all.retain(|it| it.time_ms == time_ms || cluster != 0 && it.cluster == cluster);
        let shards = all.iter().map(|it| &it.map.shards).find(|it| !it.is_empty());
        let claims = highest(all.iter().flat_map(|it| &it.map.claims));
        let map = ShardMap { shards: shards.cloned().unwrap_or_default(), claims };
        Self { time_ms, cluster, map, saved }
    }

    /// Combines the backups of several nodes, each given with the name of its shard.
    ///
    /// If shards have separate folders, the owner of a slot that has just moved has no copy of it.
    /// The slot then returns to the shard that has. Those slots are the second result.
    pub(crate) fn agreed(nodes: &[(String, Self)]) -> (Self, SlotSet) {
        let mut all = Self::merged(nodes.iter().map(|it| &it.1));
        let mut returns = Vec::new();
        for copy in &all.saved {
            let held_by = |shard: &str| {
                let saved = nodes.iter().filter(|it| it.0 == shard).flat_map(|it| &it.1.saved);
                slots(saved.filter(|it| it.epoch >= copy.epoch))
            };
            let moved = all.map.claims.iter().filter(|claim| {
                claim.owner != copy.owner
                    && claim.slots.overlaps(&copy.slots)
                    && nodes.iter().any(|it| it.0 == claim.owner)
            });
            for claim in moved {
                let stranded = held_by(&copy.owner).without(&held_by(&claim.owner));
                let slots = stranded.intersection(&claim.slots).intersection(&copy.slots);
                returns.push(Claim { epoch: u64::MAX, owner: copy.owner.clone(), slots });
            }
        }
        all.map.claims = highest(all.map.claims.iter().chain(&returns));
        (all, slots(returns.iter()))
    }

    /// `None` if the options decide. That is the same for all shards with the same list.
    pub(crate) fn slots_for(&self, starter: Starter<'_>) -> Option<SlotSet> {
        let (ShardMap { shards, claims }, listed) = (&self.map, starter.initial_shards);
        let slots_of = |name: &str| slots(claims.iter().filter(|it| it.owner == name));
        let can_enroll = |name: &str| slots_of(name).ranges().count() <= SHARD_INITIAL_RANGES_MAX;
        let applies = !claims.is_empty()
            && claims.iter().all(|it| listed.contains(&it.owner))
            && listed.iter().all(|it| shards.contains(it) && can_enroll(it));
        let unclaimed = starter.initial_slots.without(&slots(claims.iter()));
        applies.then(|| slots_of(starter.name).union(&unclaimed))
    }
}

pub(super) fn slots<'a>(claims: impl Iterator<Item = &'a Claim>) -> SlotSet {
    claims.flat_map(|it| it.slots.ranges()).collect()
}

/// The highest claim on each slot. Unlike a slot map's merge, it does not visit every slot of every
/// file, which would be slow for a large folder.
fn highest<'a>(claims: impl Iterator<Item = &'a Claim>) -> Vec<Claim> {
    let (mut all, mut taken) = (Vec::from_iter(claims), SlotSet::default());
    all.sort_by_key(|&it| Reverse((it.epoch, &it.owner)));
    all.dedup();
    let take = |claim: &Claim| {
        let slots = Some(claim.slots.without(&taken)).filter(|it| !it.is_empty())?;
        taken = taken.union(&slots);
        Some(Claim { epoch: claim.epoch, owner: claim.owner.clone(), slots })
    };
    all.into_iter().filter_map(take).collect()
}
