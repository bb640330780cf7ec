//! The stages of a migration, at its source and at its target.

use rkyv::{Archive, Deserialize, Serialize};

use super::Shard;
use super::map::{Claim, Epoch};
use super::request::Refusal;
use super::slots::SlotSet;
use super::view::{Incarnation, JobId, View};
use crate::base::limits::{
    SHARD_EPOCH_MAX, SHARD_HISTORY_MAX, SHARD_QUEUE_MAX, SHARD_TEXT_BYTES_MAX,
};

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    Queued,
    /// The source serves the slots, and sends their keys and changes.
    Copying,
    /// Nobody serves the slots. The source can still abort.
    Frozen,
    /// The target owns the slots, but may not know it yet.
    HandedOver,
}

/// A migration at its source.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Outgoing {
    pub id: JobId,
    pub target: String,
    pub incarnation: Incarnation,
    pub slots: SlotSet,
    /// The epoch with which the target gets the slots. It is 0 while the job is queued.
    pub epoch: Epoch,
    pub stage: Stage,
}

/// A migration at its target.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Incoming {
    pub id: JobId,
    pub source: String,
    pub incarnation: Incarnation,
    pub slots: SlotSet,
    pub epoch: Epoch,
    /// How many units of data have been applied.
    pub units: u64,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    Succeeded,
    Cancelled,
    Failed(String),
}

/// A migration that is over.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Finished {
    pub id: JobId,
    pub source: String,
    pub target: String,
    pub slots: SlotSet,
    pub outcome: Outcome,
}

impl Outcome {
    pub(super) fn failed(reason: &str) -> Self {
        Self::Failed(reason[..reason.floor_char_boundary(SHARD_TEXT_BYTES_MAX)].to_owned())
    }
}

/// The source's side.
impl Shard {
    pub(super) fn queue(
        &mut self,
        id: JobId,
        target: &str,
        slots: &SlotSet,
    ) -> Result<(), Refusal> {
        self.check_member()?;
        if !slots.is_valid() || slots.is_empty() || self.knows_job(id) {
            return Err(Refusal::Malformed);
        }
        let record = self.view.others().find(|record| record.name == target);
        let record = record.ok_or_else(|| Refusal::unknown_shard(target))?;
        if self.outgoing.iter().any(|job| job.slots.overlaps(slots)) {
            return Err(Refusal::AlreadyMigrating);
        }
        if !slots.without(&self.served()).is_empty() {
            return Err(Refusal::NotOwner);
        }
        if self.outgoing.len() >= SHARD_QUEUE_MAX {
            return Err(Refusal::TooManyMigrations);
        }
        let (target, incarnation, slots) = (target.to_owned(), record.incarnation, slots.clone());
        let stage = Stage::Queued;
        self.outgoing.push(Outgoing { id, target, incarnation, slots, epoch: 0, stage });
        Ok(())
    }

    pub(super) fn start(&mut self, id: JobId) -> Result<(), Refusal> {
        if self.sending().is_some() {
            return Err(Refusal::Busy);
        }
        let epoch = self.view.map.highest_epoch() + 1;
        let job = self.outgoing_at(id, Stage::Queued)?;
        // An abort needs the epoch after the job's.
        if epoch >= SHARD_EPOCH_MAX {
            self.abort(|job| job.id == id, &Outcome::failed("the epochs are exhausted"));
            return Err(Refusal::NoSuchMigration);
        }
        (job.stage, job.epoch) = (Stage::Copying, epoch);
        Ok(())
    }

    pub(super) fn freeze(&mut self, id: JobId) -> Result<(), Refusal> {
        self.outgoing_at(id, Stage::Copying)?.stage = Stage::Frozen;
        Ok(())
    }

    /// Aborts the matching jobs that have not been handed over. Returns whether there were any.
    pub(super) fn abort(&mut self, matches: impl Fn(&Outgoing) -> bool, outcome: &Outcome) -> bool {
        let is_aborted = |job: &mut Outgoing| job.stage != Stage::HandedOver && matches(job);
        let aborted: Vec<_> = self.outgoing.extract_if(.., is_aborted).collect();
        for job in &aborted {
            if job.stage != Stage::Queued {
                // This claim outranks the job's epoch, which tells the target to discard its copy.
                let (owner, slots) = (self.view.name.clone(), job.slots.clone());
                self.view.map.merge([Claim { epoch: job.epoch + 1, owner, slots }]);
            }
            self.record_outgoing(job, outcome.clone());
        }
        !aborted.is_empty()
    }

    /// Hands over when the target has sealed its copy, and finishes when it knows the outcome.
    pub(super) fn follow_target(&mut self, view: &View) {
        let is_target =
            |job: &Outgoing| job.target == view.name && job.incarnation == view.own().incarnation;
        for job in self.outgoing.iter_mut().filter(|job| is_target(job)) {
            if job.stage == Stage::Frozen && view.sealed == Some(job.id) {
                job.stage = Stage::HandedOver;
                let (owner, slots) = (job.target.clone(), job.slots.clone());
                self.view.map.merge([Claim { epoch: job.epoch, owner, slots }]);
            }
        }
        let is_owned = |job: &Outgoing| view.decided(&job.slots, job.epoch) == job.slots;
        self.finish(|job| is_target(job) && is_owned(job), &Outcome::Succeeded);
    }

    /// Ends the jobs whose target has been lost or removed.
    pub(super) fn drop_lost_targets(&mut self) {
        let is_present = |job: &&Outgoing| {
            let mut others = self.view.others();
            others.any(|it| it.name == job.target && it.incarnation == job.incarnation)
        };
        let lost: Vec<_> =
            self.outgoing.iter().filter(|it| !is_present(it)).map(|it| it.id).collect();
        let outcome = Outcome::failed("the target shard was lost or removed");
        self.abort(|job| lost.contains(&job.id), &outcome);
        self.finish(|job| lost.contains(&job.id), &outcome);
    }

    /// Ends the matching jobs that have been handed over, so that their keys are deleted.
    fn finish(&mut self, matches: impl Fn(&Outgoing) -> bool, outcome: &Outcome) {
        let is_over = |job: &mut Outgoing| job.stage == Stage::HandedOver && matches(job);
        for job in self.outgoing.extract_if(.., is_over).collect::<Vec<_>>() {
            self.garbage = self.garbage.union(&job.slots);
            self.record_outgoing(&job, outcome.clone());
        }
    }

    fn outgoing_at(&mut self, id: JobId, stage: Stage) -> Result<&mut Outgoing, Refusal> {
        let job = self.outgoing.iter_mut().find(|job| job.id == id && job.stage == stage);
        job.ok_or(Refusal::NoSuchMigration)
    }

    fn record_outgoing(&mut self, job: &Outgoing, outcome: Outcome) {
        let (source, target) = (self.view.name.clone(), job.target.clone());
        self.record(Finished { id: job.id, source, target, slots: job.slots.clone(), outcome });
    }
}

/// The target's side.
impl Shard {
    pub(super) fn accept(&mut self, job: Incoming, view: &View) -> Result<(), Refusal> {
        self.check_member()?;
        let is_source = view.has_joined && view.name != self.view.name;
        let is_reserved = job.epoch <= view.map.highest_epoch() + 1 && job.epoch < SHARD_EPOCH_MAX;
        if !is_source || !is_reserved || !job.slots.is_valid() || job.slots.is_empty() {
            return Err(Refusal::Malformed);
        }
        if self.incoming.as_ref().is_some_and(|known| known.id == job.id) {
            return Ok(());
        }
        // The request may have been delayed until after the job was aborted.
        let is_stale = self.is_fenced(view) || !self.view.decided(&job.slots, job.epoch).is_empty();
        if is_stale || self.knows_job(job.id) {
            return Err(Refusal::NoSuchMigration);
        }
        if !job.slots.without(&self.view.map.slots_of(&job.source)).is_empty() {
            return Err(Refusal::NotOwner);
        }
        if self.incoming.is_some() || self.hidden().overlaps(&job.slots) {
            return Err(Refusal::Busy);
        }
        self.incoming = Some(job);
        Ok(())
    }

    /// Counts a unit of data, which the caller must then apply. Units are numbered from 0, and each
    /// is admitted once, in order.
    pub fn admit_unit(&mut self, id: JobId, number: u64) -> Result<(), Refusal> {
        self.receiving(id)
            .filter(|job| job.units == number)
            .ok_or(Refusal::NoSuchMigration)?
            .units += 1;
        Ok(())
    }

    pub(super) fn seal(&mut self, id: JobId, units: u64) -> Result<(), Refusal> {
        if self.view.sealed != Some(id) {
            self.receiving(id).filter(|job| job.units == units).ok_or(Refusal::NoSuchMigration)?;
            self.view.sealed = Some(id);
        }
        Ok(())
    }

    pub(super) fn discard(&mut self, id: JobId, reason: &str) -> Result<(), Refusal> {
        self.receiving(id).ok_or(Refusal::NoSuchMigration)?;
        self.end_incoming(&SlotSet::default(), Outcome::failed(reason));
        Ok(())
    }

    /// Ends the incoming job if the slot map shows its outcome.
    pub(super) fn resolve_incoming(&mut self) {
        let Some(job) = self.incoming.as_ref().filter(|_| self.view.has_joined) else { return };
        let decided = self.view.decided(&job.slots, job.epoch);
        if decided.is_empty() {
            return;
        }
        let kept = self.view.map.slots_of(&self.view.name).intersection(&decided);
        match self.view.sealed.is_some() && !kept.is_empty() {
            true => self.end_incoming(&kept, Outcome::Succeeded),
            false => self.end_incoming(&SlotSet::default(), Outcome::failed("the source aborted")),
        }
    }

    fn end_incoming(&mut self, kept: &SlotSet, outcome: Outcome) {
        let Some(Incoming { id, source, slots, .. }) = self.incoming.take() else { return };
        self.view.sealed = None;
        self.garbage = self.garbage.union(&slots.without(kept));
        self.record(Finished { id, source, target: self.view.name.clone(), slots, outcome });
    }

    /// The incoming job, if it has this id and has not been sealed.
    fn receiving(&mut self, id: JobId) -> Option<&mut Incoming> {
        self.incoming.as_mut().filter(|job| job.id == id && self.view.sealed.is_none())
    }
}

/// Both sides.
impl Shard {
    /// Ends all jobs of an incarnation that is over, except for a sealed copy. The slot map decides
    /// what becomes of that.
    pub(super) fn forget_migrations(&mut self) {
        const REASON: &str = "the shard was recovered or replaced";
        self.finish(|_| true, &Outcome::Succeeded);
        for job in std::mem::take(&mut self.outgoing) {
            self.record_outgoing(&job, Outcome::failed(REASON));
        }
        self.discard_unsealed(REASON);
    }

    pub(super) fn discard_unsealed(&mut self, reason: &str) {
        if self.view.sealed.is_none() {
            self.end_incoming(&SlotSet::default(), Outcome::failed(reason));
        }
    }

    pub(super) fn check_member(&self) -> Result<(), Refusal> {
        let is_member = self.view.has_joined && !self.view.own().is_removed;
        if is_member { Ok(()) } else { Err(Refusal::NotMember) }
    }

    fn knows_job(&self, id: JobId) -> bool {
        self.outgoing.iter().any(|job| job.id == id) || self.history.iter().any(|job| job.id == id)
    }

    fn record(&mut self, job: Finished) {
        if self.history.len() >= SHARD_HISTORY_MAX {
            self.history.remove(0);
        }
        self.history.push(job);
    }
}
