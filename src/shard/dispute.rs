//! What happens when two shards find that both serve a slot: one stops, and both report it.
//!
//! Both may have acknowledged writes, so neither deletes a key. The operator chooses which to keep.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Outcome, Phase, Refusal, Request, Shard, SlotSet, View, is_valid_name};
use crate::base::limits::{SHARD_TEXT_BYTES_MAX, SHARDS_MAX};

/// Slots of this shard that another one claims too.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Dispute {
    pub rival: String,
    /// One of its nodes.
    pub(crate) address: String,
    /// Its Raft cluster.
    cluster: u128,
    /// The Raft cluster that this shard's roster listed under that name.
    listed: Option<u128>,
    /// The slots that this shard has stopped serving.
    pub(crate) yielded: SlotSet,
    /// The slots that the rival has stopped serving.
    pub kept: SlotSet,
}

impl Dispute {
    pub(super) fn is_valid(&self) -> bool {
        is_valid_name(&self.rival)
            && self.address.len() <= SHARD_TEXT_BYTES_MAX
            && self.yielded.is_valid()
            && self.kept.is_valid()
    }
}

impl Shard {
    pub fn disputes(&self) -> &[Dispute] {
        match &self.phase {
            Phase::Disputed(disputes) => disputes,
            _ => &[],
        }
    }

    /// The slots that the map gives to this shard, but that it leaves to its rivals.
    pub(crate) fn yielded(&self) -> SlotSet {
        self.disputes().iter().flat_map(|it| it.yielded.ranges()).collect()
    }

    /// The slots whose keys are all in a backup of this shard.
    pub(crate) fn saved_slots(&self) -> SlotSet {
        self.served().union(&self.held()).without(&self.hidden()).union(&self.yielded())
    }

    /// The request that confronts `rival` with this shard's claims.
    pub fn challenge(&self, rival: &View) -> Request {
        let to = rival.own().incarnation.cluster;
        let dispute = self.disputes().iter().find(|it| it.cluster == to);
        let yielded = dispute.map(|it| it.yielded.clone()).unwrap_or_default();
        Request::Contest { view: self.view.clone(), yielded, to }
    }

    /// This shard's slots on which the view's shard has the better claim. In a healthy cluster
    /// there are none, however old the view is.
    pub fn outranked_by(&self, view: &View) -> SlotSet {
        let ours = &self.view;
        let is_rival = ours.has_joined && view.has_joined && ours.name != view.name;
        let both = ours.map.slots_of(&ours.name).intersection(&view.map.slots_of(&view.name));
        // A shard that has joined without asking the owner has made up its epochs.
        if !is_rival || both.is_empty() || self.is_fenced(view) || view.has_overlooked(ours) {
            return SlotSet::default();
        }
        if ours.has_overlooked(view) {
            return both;
        }
        let mut highest = ours.map.clone();
        highest.merge(view.map.claims().iter().cloned());
        both.without(&highest.slots_of(&ours.name))
    }

    /// `conceded` is what the view's shard has yielded to this one. A lower claim alone proves
    /// nothing, since the view may predate a handover.
    pub(super) fn contest(
        &mut self,
        view: &View,
        conceded: &SlotSet,
        to: u128,
    ) -> Result<(), Refusal> {
        self.check_delivery(view, Some(to))?;
        if !conceded.is_valid() {
            return Err(Refusal::Malformed);
        }
        // Each slot is listed once, which bounds the size of the state.
        let noted: SlotSet = self.disputes().iter().flat_map(|it| it.kept.ranges()).collect();
        let kept = conceded.intersection(&self.served()).without(&noted);
        let lost = self.outranked_by(view).without(conceded).without(&self.yielded());
        if kept.is_empty() && lost.is_empty() {
            return Ok(());
        }
        let mut disputes = self.disputes().to_vec();
        let old = disputes.extract_if(.., |it| it.rival == view.name).next().unwrap_or_default();
        if disputes.len() >= SHARDS_MAX {
            return Err(Refusal::TooManyShards);
        }
        let rival = view.own();
        disputes.push(Dispute {
            rival: rival.name.clone(),
            address: rival.details.nodes.first().map(|it| it.address.clone()).unwrap_or_default(),
            cluster: rival.incarnation.cluster,
            listed: self.view.shard(&rival.name).map(|it| it.incarnation.cluster),
            yielded: old.yielded.union(&lost),
            kept: old.kept.union(&kept),
        });
        self.phase = Phase::Disputed(disputes);
        let outcome = Outcome::failed("another shard claims the slots");
        self.abort(|job| job.slots.overlaps(&lost), &outcome);
        Ok(())
    }

    /// Ends the disputes whose rival has been started again as a shard of this cluster.
    pub(super) fn end_disputes(&mut self) {
        let Phase::Disputed(disputes) = &mut self.phase else { return };
        disputes.retain(|dispute| {
            let listed = self.view.shard(&dispute.rival).map(|it| it.incarnation.cluster);
            listed == dispute.listed || listed == Some(dispute.cluster)
        });
        if disputes.is_empty() {
            self.phase = Phase::Member;
        }
    }
}
