//! A net role's copy of the slot map, indexed for routing.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::engine::base::slot::Layout;
use crate::engine::keyspace::digest_of;
use crate::shard::{Epoch, Incarnation, Record, SLOT_COUNT, Shard, SlotSet};

use super::queue::Target;

/// An index into the names that this role has seen, which stays valid when shards come and go.
pub(crate) type ShardId = u16;

pub(crate) struct Topology {
    pub(crate) shard: Arc<Shard>,
    pub(crate) layout: Layout,
    pub(crate) own: ShardId,
    /// The shards that have not left, by name.
    pub(crate) members: Vec<ShardId>,
    /// Counts the changes of any shard's slots, and of those of this node's shard.
    pub(crate) version: u64,
    pub(crate) own_version: u64,
    /// The scripts that have been copied, each with the members that did not confirm that in time.
    pub(crate) scripts: BTreeMap<Vec<u8>, Vec<ShardId>>,
    names: Vec<String>,
    fingerprints: Vec<u64>,
    ownerships: Vec<Arc<Ownership>>,
    /// The first slot and the owner of each range. A table by slot would miss the CPU cache.
    owners: Vec<(u16, Option<ShardId>)>,
}

/// A shard's part of one slot map.
pub(crate) struct Ownership {
    pub(crate) shard: ShardId,
    /// `None` if the shard has left.
    pub(crate) incarnation: Option<Incarnation>,
    pub(crate) fingerprint: u64,
    pub(crate) claims: BTreeMap<Epoch, SlotSet>,
    /// Of the claims. Unlike the fingerprint, it differs after a slot has left and returned.
    pub(crate) digest: u64,
}

impl Ownership {
    pub(crate) fn slots(&self) -> SlotSet {
        self.claims.values().flat_map(SlotSet::ranges).collect()
    }

    /// The slots that no migration has touched, since each raises their epoch.
    pub(crate) fn unchanged_since(&self, earlier: &Self) -> SlotSet {
        let kept = |(epoch, slots)| Some(earlier.claims.get(epoch)?.intersection(slots));
        let parts = Vec::from_iter(self.claims.iter().filter_map(kept));
        parts.iter().flat_map(SlotSet::ranges).collect()
    }
}

impl Topology {
    pub(crate) fn new(shard: &Arc<Shard>) -> Self {
        Self {
            shard: Arc::clone(shard),
            layout: shard.layout(),
            own: 0,
            members: Vec::new(),
            version: 0,
            own_version: 0,
            scripts: BTreeMap::new(),
            names: Vec::new(),
            fingerprints: Vec::new(),
            ownerships: Vec::new(),
            owners: vec![(0, None)],
        }
    }

    pub(crate) fn update(&mut self, shard: &Arc<Shard>) {
        let view = shard.view();
        let life = |record: &Record| record.incarnation;
        if view.members().map(life).ne(self.shard.view().members().map(life)) {
            self.scripts.clear();
        }
        self.own = self.id_of(shard.name());
        self.members = view.members().map(|record| self.id_of(&record.name)).collect();
        self.owners = (0..SLOT_COUNT).map(|slot| (slot, None)).collect();
        for claim in view.map.claims() {
            let owner = Some(self.id_of(&claim.owner));
            claim.slots.iter().for_each(|slot| self.owners[usize::from(slot)].1 = owner);
        }
        self.owners.dedup_by_key(|(_, owner)| *owner);
        let layout = shard.layout();
        let new =
            Vec::from_iter(self.names.iter().map(|it| fingerprint(&view.map.slots_of(it), layout)));
        let own = usize::from(self.own);
        self.version += u64::from(new != self.fingerprints);
        self.own_version += u64::from(new.get(own) != self.fingerprints.get(own));
        (self.shard, self.layout, self.fingerprints) = (Arc::clone(shard), layout, new);
        let all = 0..self.names.len() as ShardId;
        self.ownerships = all.map(|shard| Arc::new(self.build_ownership(shard))).collect();
    }

    fn id_of(&mut self, name: &str) -> ShardId {
        self.names.iter().position(|it| it == name).unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        }) as ShardId
    }

    #[inline]
    pub(crate) fn resolve(&self, target: Target) -> Option<ShardId> {
        match target {
            Target::Slot(slot) => self.owners[self.owners.partition_point(|it| it.0 <= slot) - 1].1,
            Target::Shard(shard) => Some(shard),
        }
    }

    pub(crate) fn has_script(&self, sha: &[u8], target: Target) -> bool {
        let shard = self.resolve(target);
        self.scripts.get(sha).is_some_and(|missed| missed.iter().all(|it| Some(*it) != shard))
    }

    pub(crate) fn name(&self, shard: ShardId) -> &str {
        &self.names[usize::from(shard)]
    }

    /// `None` if the shard has left.
    pub(crate) fn record(&self, shard: ShardId) -> Option<&Record> {
        self.shard.view().shard(self.name(shard)).filter(|record| !record.is_removed)
    }

    /// Two nodes agree on the layout and a shard's slots if they agree on this. No slots give 0.
    pub(crate) fn fingerprint(&self, shard: ShardId) -> u64 {
        self.fingerprints[usize::from(shard)]
    }

    pub(crate) fn ownership(&self, shard: ShardId) -> Arc<Ownership> {
        Arc::clone(&self.ownerships[usize::from(shard)])
    }

    fn build_ownership(&self, shard: ShardId) -> Ownership {
        let all = self.shard.view().map.claims().iter();
        let own = all.filter(|claim| claim.owner == self.name(shard));
        let claims = BTreeMap::from_iter(own.map(|claim| (claim.epoch, claim.slots.clone())));
        Ownership {
            shard,
            incarnation: self.record(shard).map(|record| record.incarnation),
            fingerprint: self.fingerprint(shard),
            digest: digest_of(&claims) as u64,
            claims,
        }
    }

    /// The members that have slots.
    pub(crate) fn owners(&self) -> Vec<ShardId> {
        self.members.iter().copied().filter(|shard| self.fingerprint(*shard) != 0).collect()
    }

    /// The shard that orders changes to users, functions and settings.
    pub(crate) fn ordering_shard(&self) -> ShardId {
        let name = self.shard.view().ordering_shard().map(|record| record.name.as_str());
        self.members.iter().copied().find(|it| Some(self.name(*it)) == name).unwrap_or(self.own)
    }

    /// All members, starting with this node's shard.
    pub(crate) fn own_first(&self) -> Vec<ShardId> {
        let others = self.members.iter().copied().filter(|shard| *shard != self.own);
        std::iter::once(self.own).chain(others).collect()
    }
}

fn fingerprint(slots: &SlotSet, layout: Layout) -> u64 {
    let ends = slots.ranges().flat_map(|range| [*range.start(), *range.end()]);
    let bytes: Vec<u8> = ends.flat_map(u16::to_le_bytes).chain(layout.spread().iter()).collect();
    if slots.is_empty() { 0 } else { xxh3_64(&bytes) }
}
