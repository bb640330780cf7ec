//! Joining, merging views, and leaving.

use super::map::Claim;
use super::request::{Enrollment, Refusal};
use super::slots::SlotSet;
use super::view::{Details, Record, View, is_valid_name, raised};
use super::{Phase, Shard, SlotMap};
use crate::base::limits::SHARDS_MAX;

/// The progress of a shard that is joining. A round lasts for as long as the roster in its view
/// stays the same, and is complete when every other shard has sent a view with that roster.
#[derive(
    rkyv::Archive, rkyv::Serialize, rkyv::Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash,
)]
pub struct Joining {
    expected: Vec<String>,
    pub(super) has_seeds: bool,
    /// The shards that have answered in this round. Sorted.
    confirmed: Vec<String>,
    /// The slot map with which each round begins: what the cluster knew as a member, if it was one.
    inherited: SlotMap,
}

impl Joining {
    pub(super) fn is_valid(&self) -> bool {
        let are_names = |names: &[String]| {
            names.len() <= SHARDS_MAX && names.iter().all(|name| is_valid_name(name))
        };
        are_names(&self.expected) && are_names(&self.confirmed) && self.inherited.is_valid()
    }
}

impl Shard {
    pub(super) fn enroll(previous: Option<&Self>, how: &Enrollment) -> Result<Self, Refusal> {
        let record = Record {
            name: how.name.clone(),
            incarnation: how.incarnation,
            is_removed: false,
            version: 0,
            initial_slots: how.initial_slots.clone(),
            details: Details::default(),
        };
        let (expected, has_seeds) = (how.expected.clone(), how.has_seeds);
        let joining = Joining { expected, has_seeds, ..Joining::default() };
        if !record.is_valid() || !joining.is_valid() {
            return Err(Refusal::Malformed);
        }
        let mut shard = match previous {
            None => Self::new(record, joining),
            Some(previous) => previous.reincarnate(record, joining)?,
        };
        shard.settle();
        Ok(shard)
    }

    fn new(record: Record, joining: Joining) -> Self {
        let (name, map) = (record.name.clone(), SlotMap::default());
        Self {
            view: View { name, has_joined: false, shards: vec![record], map, sealed: None },
            phase: Phase::Joining(joining),
            unreachable: Vec::new(),
            outgoing: Vec::new(),
            incoming: None,
            garbage: SlotSet::default(),
            history: Vec::new(),
            statuses: Vec::new(),
        }
    }

    /// A forced recovery may have lost entries, such as a handover, so the shard joins again.
    fn reincarnate(&self, mut record: Record, joining: Joining) -> Result<Self, Refusal> {
        let old = self.view.own();
        let has_left = old.is_removed || self.phase == Phase::Superseded;
        let is_same_cluster = old.incarnation.cluster == record.incarnation.cluster;
        if has_left || is_same_cluster || old.name != record.name {
            return Err(Refusal::AlreadySharded(old.name.clone()));
        }
        let number = record.incarnation.number;
        record.incarnation.number = number.max(raised(old.incarnation.number, 1));
        let mut shard = self.clone();
        *shard.view.own_mut() = record;
        shard.rejoin(joining);
        Ok(shard)
    }

    /// Joins as a new incarnation. A shard that was still joining waits for the same shards.
    fn rejoin(&mut self, joining: Joining) {
        if self.view.has_joined {
            let inherited = self.view.map.clone();
            self.set_phase(Phase::Joining(Joining { inherited, ..joining }));
            self.forget_migrations();
        }
        self.begin_round();
    }

    /// Forgets what the last round brought: it may come from an incarnation that is now fenced.
    pub(super) fn begin_round(&mut self) {
        let Phase::Joining(joining) = &mut self.phase else { return };
        joining.confirmed.clear();
        self.view.map = joining.inherited.clone();
    }

    pub(super) fn describe(&mut self, details: &Details) -> Result<(), Refusal> {
        if !details.is_valid() {
            return Err(Refusal::Malformed);
        }
        let own = self.view.own_mut();
        if own.details != *details {
            own.details = details.clone();
            own.version = raised(own.version, 1);
        }
        Ok(())
    }

    pub(super) fn check_delivery(&self, view: &View, to: Option<u128>) -> Result<(), Refusal> {
        if !view.is_valid() {
            return Err(Refusal::Malformed);
        }
        if to.is_some_and(|cluster| cluster != self.view.own().incarnation.cluster) {
            return Err(Refusal::WrongCluster);
        }
        Ok(())
    }

    pub(super) fn learn(&mut self, view: &View, to: Option<u128>) -> Result<(), Refusal> {
        self.check_delivery(view, to)?;
        // A shard's earlier incarnations are ignored. The reply tells them why.
        let known = self.view.shard(&view.name).map(|record| record.incarnation);
        let is_outdated = known > Some(view.own().incarnation);
        if is_outdated || view.name == self.view.name || self.phase == Phase::Superseded {
            return Ok(());
        }
        let unknown = view.shards.iter().filter(|it| self.view.shard(&it.name).is_none());
        if self.view.shards.len() + unknown.count() > SHARDS_MAX {
            return Err(Refusal::TooManyShards);
        }
        if let Some(record) = view.shard(&self.view.name) {
            self.learn_about_self(record);
        }
        match self.phase {
            Phase::Joining(_) => self.learn_while_joining(view),
            Phase::Member | Phase::Disputed(_) => self.learn_as_member(view),
            Phase::Superseded => Ok(()),
        }
    }

    /// Handles what another shard knows about this one's name.
    fn learn_about_self(&mut self, record: &Record) {
        let own = self.view.own().incarnation;
        let outranking = raised(record.incarnation.number, 1);
        if record.incarnation > own {
            if let Phase::Joining(joining) = &mut self.phase {
                // That incarnation has joined, if at all, without this one's map.
                joining.inherited = SlotMap::default();
                self.view.own_mut().incarnation.number = outranking;
                self.begin_round();
            } else {
                self.set_phase(Phase::Superseded);
                self.forget_migrations();
            }
        } else if record.incarnation == own && record.is_removed && !self.view.own().is_removed {
            if self.view.has_joined && self.is_empty(&self.view.name) {
                self.view.own_mut().is_removed = true;
            } else {
                // The shard was taken for stopped and empty, and is neither.
                self.view.own_mut().incarnation.number = outranking;
                self.rejoin(Joining::default());
            }
        }
    }

    fn learn_as_member(&mut self, view: &View) -> Result<(), Refusal> {
        // A joining shard's map may come from an incarnation that has since been fenced.
        if view.has_joined && !self.is_fenced(view) {
            self.view.map = self.merged_map(view)?;
        }
        self.merge_records(view);
        self.follow_target(view);
        Ok(())
    }

    fn learn_while_joining(&mut self, view: &View) -> Result<(), Refusal> {
        if self.merge_records(view) {
            self.begin_round();
        }
        let is_answer = self.view.has_same_roster(view) && !self.is_fenced(view);
        if is_answer && let Phase::Joining(Joining { confirmed, .. }) = &mut self.phase {
            self.view.map.merge(view.map.claims().iter().cloned());
            if let Err(at) = confirmed.binary_search(&view.name) {
                confirmed.insert(at, view.name.clone());
            }
        }
        if self.is_round_complete() { self.check_initial_slots() } else { Ok(()) }
    }

    /// Whether the view comes from an incarnation that has been replaced or removed. Joining shards
    /// do not wait for those, so nothing that they say about slots may count.
    pub(super) fn is_fenced(&self, view: &View) -> bool {
        let sender = (view.own().incarnation, false);
        self.view.shard(&view.name).is_some_and(|it| (it.incarnation, it.is_removed) > sender)
    }

    /// Both maps together, unless they contradict each other, as those of unrelated clusters do.
    fn merged_map(&self, view: &View) -> Result<SlotMap, Refusal> {
        let (name, map) = (&self.view.name, &self.view.map);
        if self.view.shard(&view.name).is_none() {
            // It has joined without asking this shard.
            let taken = view.map.slots_of(&view.name).without(&map.unclaimed());
            check_rivals(map, &taken, &view.name)?;
        }
        let mut merged = map.clone();
        merged.merge(view.map.claims().iter().cloned());
        check_rivals(&merged, &map.slots_of(name).without(&merged.slots_of(name)), name)?;
        Ok(merged)
    }

    /// The initial slots that nobody has ever claimed.
    fn wanted(&self) -> SlotSet {
        self.view.own().initial_slots.intersection(&self.view.map.unclaimed())
    }

    fn check_initial_slots(&self) -> Result<(), Refusal> {
        let wanted = self.wanted();
        let is_wanted = |record: &&Record| record.initial_slots.overlaps(&wanted);
        let Some(rival) = self.view.others().find(is_wanted) else { return Ok(()) };
        let slots = rival.initial_slots.intersection(&wanted);
        Err(Refusal::Conflict(self.view.name.clone(), rival.name.clone(), slots))
    }

    /// Returns whether the roster has changed.
    fn merge_records(&mut self, view: &View) -> bool {
        let mut has_changed = false;
        for record in &view.shards {
            if record.name != self.view.name {
                has_changed |= self.view.merge_record(record);
            }
        }
        has_changed
    }

    /// The shards that must still answer before this one has joined.
    pub fn awaited(&self) -> Vec<&str> {
        let Phase::Joining(joining) = &self.phase else { return Vec::new() };
        let unknown = joining.expected.iter().filter(|name| self.view.shard(name).is_none());
        let known = self.view.others().map(|record| &record.name);
        let unconfirmed = known.filter(|name| !joining.confirmed.contains(name));
        unknown.chain(unconfirmed).map(String::as_str).collect()
    }

    fn is_round_complete(&self) -> bool {
        let Phase::Joining(joining) = &self.phase else { return false };
        if joining.has_seeds && !joining.inherited.claims().is_empty() {
            // A recovered shard needs no answer if its seeds know no other shard either.
            return !self.is_discovering() && self.awaited().is_empty();
        }
        // Shards that have all just started may answer each other before any has found the members.
        let knows_slots = !self.view.map.claims().is_empty() || !self.wanted().is_empty();
        let has_found_others = !joining.confirmed.is_empty() && knows_slots;
        (has_found_others || !joining.has_seeds) && self.awaited().is_empty()
    }

    /// Claims the shard's slots once every other shard has answered.
    pub(super) fn finish_joining(&mut self) {
        if !self.is_round_complete() || self.check_initial_slots().is_err() {
            return;
        }
        self.set_phase(Phase::Member);
        self.resolve_incoming();
        let (name, map) = (&self.view.name, &self.view.map);
        let slots = map.slots_of(name).union(&self.wanted());
        // The keys of other slots come from a backup, or from before a forced recovery.
        let kept = self.incoming.as_ref().map_or(slots.clone(), |job| slots.union(&job.slots));
        self.garbage = self.garbage.union(&kept.complement());
        // A migration of the previous incarnation may have reserved the next epoch.
        let claim = Claim { epoch: raised(map.highest_epoch(), 2), owner: name.clone(), slots };
        self.view.map.merge([claim]);
    }

    pub(super) fn reach(&mut self, name: &str, is_reachable: bool) -> Result<(), Refusal> {
        self.view.shard(name).ok_or_else(|| Refusal::unknown_shard(name))?;
        self.unreachable.retain(|it| it != name);
        if !is_reachable {
            self.unreachable.push(name.to_owned());
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> Result<(), Refusal> {
        // A joining shard may only give up on one that does not answer.
        if !self.view.has_joined && !self.awaited().contains(&name) {
            return Err(Refusal::NotMember);
        }
        if !self.is_empty(name) {
            return Err(Refusal::NotEmpty(name.to_owned()));
        }
        self.view.shard_mut(name).ok_or_else(|| Refusal::unknown_shard(name))?.is_removed = true;
        self.begin_round();
        Ok(())
    }

    /// Whether a shard has no slots and no migrations, as far as this one knows.
    fn is_empty(&self, name: &str) -> bool {
        let is_own = name == self.view.name;
        let is_migrating = self.outgoing.iter().any(|job| is_own || job.target == name)
            || self.incoming.as_ref().is_some_and(|job| is_own || job.source == name);
        !is_migrating && self.view.map.slots_of(name).is_empty()
    }

    fn set_phase(&mut self, phase: Phase) {
        self.view.has_joined = phase == Phase::Member;
        self.phase = phase;
    }
}

/// Refuses `slots`, which `claimant` claims as well, if there are any.
fn check_rivals(map: &SlotMap, slots: &SlotSet, claimant: &str) -> Result<(), Refusal> {
    let Some(rival) = slots.iter().next().and_then(|slot| map.claim_on(slot)) else {
        return Ok(());
    };
    let slots = slots.intersection(&map.slots_of(&rival.owner));
    Err(Refusal::Conflict(claimant.to_owned(), rival.owner.clone(), slots))
}
