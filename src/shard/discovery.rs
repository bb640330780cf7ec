//! Which shards belong together. A leader follows these rules before it lets two views meet, since
//! the state machine cannot tell a shard's successor from an unrelated shard of the same name.

use super::{Enrollment, Incarnation, Phase, Record, Shard, View};

impl Shard {
    /// The enrollment after a forced recovery. The shard does not join before its discovery has
    /// ended: the survivor may never have heard of some shards.
    pub fn recovery(&self, cluster: u128) -> Enrollment {
        Enrollment {
            name: self.view.name.clone(),
            incarnation: Incarnation { number: 0, cluster },
            initial_slots: self.view.own().initial_slots.clone(),
            expected: Vec::new(),
            has_seeds: self.view.has_map(),
        }
    }

    /// Whether the shard is still learning what its seeds know. Nobody exchanges views with it
    /// until it ends that by describing itself.
    pub fn is_discovering(&self) -> bool {
        matches!(self.phase, Phase::Joining(_)) && self.view.own().version == 0
    }

    /// Whether a shard that has this one as a seed learns its view. A joining shard counts too,
    /// because it may be the only one that knows who owns a slot.
    pub fn is_informative(&self) -> bool {
        self.phase != Phase::Superseded && !self.is_discovering()
    }

    /// Whether the shard has seeds but has met none, so nothing shows yet where it belongs.
    pub(crate) fn is_unattached(&self) -> bool {
        matches!(&self.phase, Phase::Joining(joining) if joining.has_seeds)
            && !self.view.knows_others()
            && self.view.cluster_id().is_none()
    }
}

impl View {
    pub(crate) fn has_map(&self) -> bool {
        !self.map.claims().is_empty()
    }

    /// The records of the names that both views have.
    fn namesakes<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = [&'a Record; 2]> {
        self.real_shards().filter_map(|ours| Some([ours, other.shard(&ours.name)?]))
    }

    /// Whether both views list the same Raft cluster. Those ids are random, so the views then
    /// belong to one sharded cluster.
    pub(crate) fn is_related(&self, other: &Self) -> bool {
        self.namesakes(other).any(|[a, b]| a.incarnation.cluster == b.incarnation.cluster)
    }

    /// Whether the views must never be merged. Without ids, two clusters show in that both shards
    /// have joined, each with a namesake of the other, and have nothing else in common.
    pub fn is_foreign(&self, other: &Self) -> bool {
        let has_namesake = |a: &Self, b: &Self| a.has_joined && a.shard(&b.name).is_some();
        has_namesake(self, other) && has_namesake(other, self) && !self.is_related(other)
            || self.has_other_id(other)
            || self.has_split_from(other)
    }

    /// Whether one shard has overlooked the other, and their maps disagree about an owner.
    fn has_split_from(&self, other: &Self) -> bool {
        let unclaimed = other.map.unclaimed();
        let differs = |Record { name, .. }: &Record| {
            !self.map.slots_of(name).without(&other.map.slots_of(name).union(&unclaimed)).is_empty()
        };
        (self.has_overlooked(other) || other.has_overlooked(self))
            && self.shards.iter().any(differs)
    }

    /// Whether this shard has joined without asking the other, a member that knows its name.
    pub(super) fn has_overlooked(&self, other: &Self) -> bool {
        let lists = |a: &Self, b: &Self| a.members().any(|it| it.name == b.name);
        self.has_joined && other.has_joined && lists(other, self) && !lists(self, other)
    }

    /// Whether a slot means the same keys to both shards: they stem from one cluster, or the other
    /// has started in the place of shards that this one has lost.
    pub fn shares_slots_with(&self, other: &Self, is_gone: impl Fn(&Record) -> bool) -> bool {
        let has_same_id = self.cluster_id().is_some_and(|id| other.cluster_id() == Some(id));
        has_same_id
            || self.is_related(other)
            || other.has_overlooked(self) && self.namesakes(other).all(|[ours, _]| is_gone(ours))
    }

    /// The incarnations that must have stopped before the two views are merged.
    pub fn displaced<'a>(&'a self, other: &'a Self) -> Vec<&'a Record> {
        let is_related = self.is_related(other);
        let loser = |[ours, theirs]: [&'a Record; 2]| match () {
            () if ours.incarnation.cluster == theirs.incarnation.cluster => None,
            () if ours.name == self.name => Some(theirs),
            () if ours.name == other.name => Some(ours),
            // That replacement has been checked by the shard that made it.
            () if is_related => None,
            () => Some(std::cmp::min_by_key(ours, theirs, |it| it.incarnation)),
        };
        self.namesakes(other).filter_map(loser).collect()
    }
}
