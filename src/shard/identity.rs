//! The id of a sharded cluster.
//!
//! A view holds it as the record of a removed shard with a reserved name. Shards store and
//! forward such a record and never wait for it, so the id spreads with every view.

use super::{Details, Incarnation, Record, Refusal, Shard, SlotSet, View};
use crate::base::limits::SHARDS_MAX;

pub(crate) const ID_RECORD: &str = "_sharded-cluster-id_";

impl Record {
    pub(crate) fn is_id(&self) -> bool {
        self.is_removed && self.name == ID_RECORD
    }
}

impl View {
    /// `None` until the shard has created the id or learned it.
    pub fn cluster_id(&self) -> Option<u128> {
        self.shard(ID_RECORD).filter(|it| it.is_id()).map(|it| it.incarnation.cluster)
    }

    /// Related views can have two ids after RAFT.SHARDGROUP LINK, or if the first was all but lost
    /// with its creator. Merging them keeps the higher one.
    pub(super) fn has_other_id(&self, other: &Self) -> bool {
        let ids = self.cluster_id().zip(other.cluster_id());
        ids.is_some_and(|(ours, theirs)| ours != theirs) && !self.is_related(other)
    }

    /// The view with which an operator links two clusters on purpose.
    pub(crate) fn without_id(mut self) -> Self {
        self.shards.retain(|it| !it.is_id());
        self
    }
}

impl Shard {
    /// Whether the cluster needs an id, and this shard owns the lowest claimed slot.
    pub fn must_create_id(&self) -> bool {
        let view = &self.view;
        let lowest = view.map.claims().iter().min_by_key(|claim| claim.slots.iter().next());
        view.has_joined
            && view.shard(ID_RECORD).is_none()
            && view.shards.len() < SHARDS_MAX
            && lowest.is_some_and(|claim| claim.owner == view.name)
    }

    pub(super) fn create_id(&mut self, id: u128) {
        if self.must_create_id() {
            self.view.merge_record(&Record {
                name: ID_RECORD.to_owned(),
                incarnation: Incarnation { number: 0, cluster: id },
                is_removed: true,
                version: 0,
                initial_slots: SlotSet::default(),
                details: Details::default(),
            });
        }
    }

    /// Checks a view that is about to be merged.
    pub(super) fn check_id(&self, view: &View, to: Option<u128>) -> Result<(), Refusal> {
        self.check_delivery(view, to)?;
        match self.view.has_other_id(view) {
            true => Err(Refusal::Foreign(view.name.clone())),
            false => Ok(()),
        }
    }
}
