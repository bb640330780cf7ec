//! Slot ownership and migration: the replicated state machine of one shard.
//!
//! A shard is a Raft cluster that owns some of the hash slots. Its own log is the authority for
//! them, and there is no coordinator. Shards exchange [`View`]s, in which the claim with the
//! highest epoch wins. The outcome of a migration is such a claim, so it needs no other message:
//!
//! ```text
//! source   Migrate  Start ........... Freeze ........ Learn: hand over ...... Learn: delete keys
//!                     \      \   \        \          /               \       /
//! target             Accept   units ...  last unit, Seal              Learn: serve
//! ```
//!
//! This module holds no keys. The engine enforces [`Shard::served`] and [`Shard::hidden`]. The
//! [`specification`] has the rules, their assumptions, and the argument for their correctness.
//!
//! PURE.

mod agreement;
mod codec;
mod discovery;
mod dispute;
mod hosts;
mod identity;
mod layout;
mod map;
mod membership;
mod migration;
mod placeholder;
mod request;
pub(crate) mod revision;
mod slots;
pub mod specification;
mod status;
#[cfg(test)]
mod tests;
mod view;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::limits::SHARD_EPOCH_MAX;

pub(crate) use agreement::{LAYOUT_RECORD, LayoutError, apply_with_keys};
pub use codec::{decode, encode};
pub(crate) use dispute::Dispute;
pub(crate) use identity::ID_RECORD;
pub(crate) use layout::{ByteSet, Layout};
pub(crate) use map::{Claim, Epoch, SlotMap};
pub(crate) use membership::Joining;
pub(crate) use migration::{Finished, Incoming, Outgoing};
pub use migration::{Outcome, Stage};
pub use request::{Enrollment, Refusal, Request};
pub(crate) use revision::Revision;
pub(crate) use slots::InvalidSlots;
pub use slots::{SLOT_COUNT, SlotSet};
pub(crate) use status::JobStatus;
pub use status::Progress;
pub(crate) use view::is_valid_name;
pub use view::{Details, Health, Incarnation, JobId, Node, Record, View};

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// The shard serves nothing until every other shard has answered.
    Joining(Joining),
    Member,
    /// A newer incarnation has taken the shard's name. It serves nothing, and deletes nothing.
    Superseded,
    /// A member, some of whose slots other shards claim too.
    Disputed(Vec<Dispute>),
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shard {
    view: View,
    phase: Phase,
    /// The shards that the leader cannot reach.
    unreachable: Vec<String>,
    outgoing: Vec<Outgoing>,
    incoming: Option<Incoming>,
    /// The slots whose keys are to be deleted.
    garbage: SlotSet,
    /// The latest migrations, oldest first.
    history: Vec<Finished>,
    statuses: Vec<JobStatus>,
}

/// Applies a request to a cluster's sharding state, which is `None` while it is not sharded. A
/// refused request may still have changed the state, for example by merging its view.
pub fn apply(state: &mut Option<Shard>, request: &Request) -> Result<(), Refusal> {
    apply_with_keys(state, request, ByteSet::default()).map_err(|error| match error {
        LayoutError::Refused(refusal) => refusal,
        other => unreachable!("a shard without keys accepts any layout: {other}"),
    })
}

/// Like [`apply`], but without regard to the layout of the databases.
pub(crate) fn apply_ignoring_layout(
    state: &mut Option<Shard>,
    request: &Request,
) -> Result<(), Refusal> {
    match (&state, request) {
        (Some(shard), Request::Learn { view, to }) => shard.check_id(view, *to)?,
        (Some(shard), Request::Accept { view, to, .. }) => shard.check_id(view, Some(*to))?,
        _ => {}
    }
    if let Request::Enroll(enrollment) = request {
        *state = Some(Shard::enroll(state.as_ref(), enrollment)?);
        return Ok(());
    }
    let shard = state.as_mut().ok_or(Refusal::NotSharded)?;
    let result = shard.apply(request);
    shard.settle();
    result
}

impl Shard {
    fn apply(&mut self, request: &Request) -> Result<(), Refusal> {
        let found = |is_found: bool| if is_found { Ok(()) } else { Err(Refusal::NoSuchMigration) };
        match request {
            Request::Enroll(_) => Err(Refusal::AlreadySharded(self.view.name.clone())),
            Request::Describe(details) => self.describe(details),
            Request::Learn { view, to } => self.learn(view, *to),
            Request::Reach { name, is_reachable } => self.reach(name, *is_reachable),
            Request::Remove { name } => self.remove(name),
            Request::Migrate { id, target, slots } => self.queue(*id, target, slots),
            Request::Start { id } => self.start(*id),
            Request::Freeze { id } => self.freeze(*id),
            Request::Abort { id, reason } => {
                found(self.abort(|job| job.id == *id, &Outcome::failed(reason)))
            }
            Request::Cancel => found(self.abort(|_| true, &Outcome::Cancelled)),
            Request::Accept { id, slots, epoch, view, to } => {
                self.learn(view, Some(*to))?;
                self.settle();
                let (source, incarnation) = (view.name.clone(), view.own().incarnation);
                let (id, slots, epoch) = (*id, slots.clone(), *epoch);
                self.accept(Incoming { id, source, incarnation, slots, epoch, units: 0 }, view)
            }
            Request::Seal { id, units } => self.seal(*id, *units),
            Request::Discard { id, reason } => self.discard(*id, reason),
            Request::Identify { id } => {
                self.create_id(*id);
                Ok(())
            }
            Request::Contest { view, yielded, to } => self.contest(view, yielded, *to),
        }
    }

    /// Takes the steps that follow from what the shard knows.
    fn settle(&mut self) {
        self.finish_joining();
        self.end_disputes();
        self.drop_lost_targets();
        self.resolve_incoming();
    }

    /// Whether a state from a snapshot meets the invariants on which the methods rely.
    pub fn is_valid(&self) -> bool {
        let sent = self.outgoing.iter().map(|job| (&job.slots, job.epoch));
        let mut jobs = sent.chain(self.incoming().map(|job| (&job.slots, job.epoch)));
        let is_valid =
            |(slots, epoch): (&SlotSet, Epoch)| slots.is_valid() && epoch < SHARD_EPOCH_MAX;
        self.view.is_valid()
            && self.view.has_joined == matches!(self.phase, Phase::Member | Phase::Disputed(_))
            && self.disputes().iter().all(Dispute::is_valid)
            && !matches!(&self.phase, Phase::Joining(joining) if !joining.is_valid())
            && self.garbage.is_valid()
            && jobs.all(is_valid)
            && self.history.iter().all(|job| job.slots.is_valid())
    }

    pub fn view(&self) -> &View {
        &self.view
    }

    pub fn name(&self) -> &str {
        &self.view.name
    }

    pub fn phase(&self) -> &Phase {
        &self.phase
    }

    /// Whether the shard has been removed or replaced, so that the others send it nothing.
    pub(crate) fn has_left(&self) -> bool {
        self.view.own().is_removed || self.phase == Phase::Superseded
    }

    pub fn is_reachable(&self, name: &str) -> bool {
        !self.unreachable.iter().any(|it| it == name)
    }

    /// Whether this shard waits for the view of another, even if that has the same shards and map.
    pub fn needs_view_of(&self, name: &str) -> bool {
        let is_waiting = |job: &Outgoing| matches!(job.stage, Stage::Frozen | Stage::HandedOver);
        self.outgoing.iter().any(|job| job.target == name && is_waiting(job))
            || self.awaited().contains(&name)
            || self.awaits_layout_of(name)
    }

    pub fn outgoing(&self) -> &[Outgoing] {
        &self.outgoing
    }

    /// The job that is copying or frozen. There is at most one.
    pub fn sending(&self) -> Option<&Outgoing> {
        self.outgoing.iter().find(|job| matches!(job.stage, Stage::Copying | Stage::Frozen))
    }

    pub fn incoming(&self) -> Option<&Incoming> {
        self.incoming.as_ref()
    }

    pub fn history(&self) -> &[Finished] {
        &self.history
    }

    /// The slots for which this shard runs commands.
    pub fn served(&self) -> SlotSet {
        if !self.view.has_joined {
            return SlotSet::default();
        }
        let undisputed = self.view.map.slots_of(&self.view.name).without(&self.yielded());
        undisputed.without(&self.hidden().union(&self.held()))
    }

    /// The slots that are about to change owners. Commands for them should wait.
    pub fn held(&self) -> SlotSet {
        let frozen = self.sending().filter(|job| job.stage == Stage::Frozen).map(|job| &job.slots);
        let is_sealed = self.view.has_joined && self.view.sealed.is_some();
        let sealed = self.incoming().filter(|_| is_sealed).map(|job| &job.slots);
        frozen.into_iter().chain(sealed).flat_map(SlotSet::ranges).collect()
    }

    /// The slots whose keys may be stored here although they are not this shard's data.
    pub fn hidden(&self) -> SlotSet {
        let gone = self.outgoing.iter().filter(|job| job.stage == Stage::HandedOver);
        let sets = gone.map(|job| &job.slots).chain(self.incoming().map(|job| &job.slots));
        sets.chain([&self.garbage]).flat_map(SlotSet::ranges).collect()
    }

    /// The slots whose keys must be deleted. Call [`Shard::note_deleted`] afterwards.
    pub fn garbage(&self) -> &SlotSet {
        &self.garbage
    }

    /// Notes that no key of these slots is left.
    pub fn note_deleted(&mut self, slots: &SlotSet) {
        self.garbage = self.garbage.without(slots);
    }
}
