//! Dead members: when their node names can be reused, and when the leader removes them. A member is
//! dead if its process has exited, or if it is a voter that has been unresponsive for too long.
//!
//! A process announces its shutdown through a channel that the caller provides
//! ([`Raft::note_ending`]). It counts as exited once its connection has also closed. Its node name
//! can then be reused, or a new node with a different name can replace it. Both are ordinary
//! membership changes, so safety does not depend on the announcement being true.
//!
//! Dead voters still count toward the quorum size. They are removed only when that lets the cluster
//! tolerate one more failure ([`removable_count`]). One dead voter out of three is kept: two
//! voters tolerate no more failures than three with one dead, and the third may come back.
//!
//! A member that is removed only for its silence may be alive behind a partition. The log records
//! it, so that any member can later tell it from one that an operator removed.

use std::sync::Arc;

use super::progress::Progress;
use super::quorum::is_quorum;
use super::role::Role;
use super::slow::Slowness;
use super::types::{Configuration, EntryBody, MemberId, Millis, Payload, Seq, Stream};
use super::{MEMBERS_MAX, Raft};

/// How many removals for silence are remembered. A member that is forgotten stays out.
const SILENT_REMOVALS_MAX: u64 = MEMBERS_MAX as u64;

/// A member that has announced its shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ShutdownNotice {
    id: MemberId,
    /// Whether its connection has closed since the announcement.
    is_gone: bool,
}

impl Raft {
    /// Records that `id` is about to shut down. Call this on every member, because the next leader
    /// also needs to know.
    pub fn note_ending(&mut self, id: MemberId) {
        let is_known = self.shutdown_notices.iter().any(|notice| notice.id == id);
        if !is_known && self.configuration().member(id).is_some() {
            self.shutdown_notices.push(ShutdownNotice { id, is_gone: false });
        }
    }

    /// Treats voters that are unresponsive for `silence_ms` as dead. With `None`, only voters that
    /// announced their shutdown can count as dead.
    pub fn drop_silent_after(&mut self, silence_ms: Option<Millis>) {
        self.drop_silent_after_ms = silence_ms;
    }

    /// Starts to record removals for silence. The announcement channel `counter` counts them, and
    /// the [`SILENT_REMOVALS_MAX`] channels after it are a ring of member ids.
    pub(crate) fn record_silent_removals(&mut self, counter: Stream) {
        self.silent_removals = Some(counter);
    }

    /// The members whose removal for silence is in the log, committed or not.
    pub(crate) fn removed_for_silence(&self) -> impl Iterator<Item = MemberId> {
        self.silent_removals.into_iter().flat_map(move |counter| {
            let count = self.announced(counter).0.min(SILENT_REMOVALS_MAX) as Stream;
            (1..=count).map(move |offset| MemberId(self.announced(counter + offset).0))
        })
    }

    /// Appends a configuration that no operator has asked for, and records the members that it
    /// removes, except those that are shutting down or have a successor with the same name.
    ///
    /// The record comes second: if a leader change loses it, the member merely stays out.
    pub(super) fn append_automatic_change(&mut self, next: Configuration) {
        let stays = |id| next.voters.contains(&id) || next.learners.contains(&id);
        let is_taken = |name: &str| next.members.iter().any(|it| it.slot == name && stays(it.id));
        let removed = self.configuration().members.iter().filter(|it| !is_taken(&it.slot));
        let silent: Vec<_> = removed.map(|it| it.id).filter(|id| !self.is_ending(*id)).collect();
        self.append(EntryBody::Configuration(Arc::new(next)));
        let Some(counter) = self.silent_removals else { return };
        for id in silent {
            let count = self.announced(counter).0;
            let position = counter + 1 + (count % SILENT_REMOVALS_MAX) as Stream;
            for (stream, seq) in [(position, Seq(id.0)), (counter, Seq(count + 1))] {
                let (origin, payload) = (MemberId::NONE, Payload::empty());
                self.append(EntryBody::Batch { origin, stream, seq, payload });
            }
        }
    }

    /// Whether the cluster stays available if `id` exits: the voters that have responded since
    /// `since_ms` form a quorum without `id` and without any other member that is shutting down.
    /// Precondition: this member is the leader.
    ///
    /// Voters that are far behind do not count, and neither do learners.
    pub fn is_dispensable(&self, id: MemberId, since_ms: Millis) -> bool {
        let stays = |other| other != id && self.is_dependable(other, since_ms);
        !self.configuration().is_voter(id) || is_quorum(self.configuration(), stays)
    }

    /// Whether the responsive voters form a quorum. A new leader assumes so until they have had
    /// time to respond. Precondition: this member is the leader.
    pub fn has_answering_quorum(&self) -> bool {
        self.leader_for_ms() < self.config.election_timeout_ms
            || is_quorum(self.configuration(), |id| self.answers(id))
    }

    /// Whether a leader can still be elected, that is, a quorum of voters has not announced a
    /// shutdown.
    pub fn may_have_quorum_again(&self) -> bool {
        is_quorum(self.configuration(), |id| !self.is_ending(id))
    }

    /// How long this member has been the leader, or 0 if it is not.
    fn leader_for_ms(&self) -> Millis {
        let Role::Leader(leader) = &self.role else { return 0 };
        self.now.monotonic_ms - leader.elected_ms
    }

    /// The voters that have not responded since `since_ms`, are far behind, or have announced their
    /// shutdown. Precondition: this member is the leader.
    pub fn missing_voters(&self, since_ms: Millis) -> Vec<MemberId> {
        let voters = self.configuration().voters.iter().copied();
        voters.filter(|id| !self.is_dependable(*id, since_ms)).collect()
    }

    fn is_dependable(&self, id: MemberId, since_ms: Millis) -> bool {
        !self.is_ending(id)
            && self.answers_since(id, since_ms)
            && self.slowness(id) < Slowness::Behind
    }

    /// Whether `id` has announced its shutdown.
    pub fn is_ending(&self, id: MemberId) -> bool {
        self.shutdown_notices.iter().any(|notice| notice.id == id)
    }

    /// Whether `id` has announced its shutdown and disconnected. Precondition: this member is the
    /// leader.
    pub(super) fn has_exited(&self, id: MemberId) -> bool {
        let notice = self.shutdown_notices.iter().find(|notice| notice.id == id);
        notice.is_some_and(|notice| notice.is_gone || !self.answers(id))
    }

    /// Records that the connection to `id` was lost or re-established.
    pub(super) fn note_connection(&mut self, id: MemberId, is_gone: bool) {
        for notice in self.shutdown_notices.iter_mut().filter(|notice| notice.id == id) {
            notice.is_gone = is_gone;
        }
    }

    /// Discards the shutdown announcements of nodes that are no longer members.
    pub(super) fn prune_shutdown_notices(&mut self) {
        if !self.shutdown_notices.is_empty() {
            let configuration = Arc::clone(self.configuration());
            self.shutdown_notices.retain(|notice| configuration.member(notice.id).is_some());
        }
    }

    /// Whether `id` responded within the election timeout and is still connected. Precondition:
    /// this member is the leader.
    pub(crate) fn answers(&self, id: MemberId) -> bool {
        self.answers_since(id, 0)
    }

    /// Whether `id` is responsive and has responded since `since_ms`.
    fn answers_since(&self, id: MemberId, since_ms: Millis) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let (now, timeout) = (self.now.monotonic_ms, self.config.election_timeout_ms);
        let is_heard = |ms| ms >= since_ms && now.saturating_sub(ms) < timeout;
        let answers = |peer: &Progress| {
            peer.id == id && !peer.is_cut_off && peer.last_heard_ms.is_some_and(is_heard)
        };
        id == self.id || leader.peers.iter().any(answers)
    }

    /// Whether `id` counts as dead: it has exited, or it has been unresponsive for the configured
    /// time, all of it during this leader's term.
    pub(super) fn is_dead(&self, id: MemberId) -> bool {
        let Role::Leader(leader) = &self.role else { return self.has_exited(id) };
        // A peer that has never responded counts as unresponsive since its admission.
        let peer = leader.peers.iter().find(|peer| peer.id == id);
        let alive_ms = peer.map_or(0, Progress::last_seen_ms).max(leader.elected_ms);
        let silence_ms = self.now.monotonic_ms.saturating_sub(alive_ms);
        let is_silent = self.drop_silent_after_ms.is_some_and(|longest| silence_ms >= longest);
        self.has_exited(id) || id != self.id && is_silent
    }

    /// The dead voters, starting with those that announced their shutdown.
    fn dead_voters(&self) -> Vec<MemberId> {
        let voters = self.configuration().voters.iter().copied();
        let mut dead: Vec<MemberId> = voters.filter(|id| self.is_dead(*id)).collect();
        dead.sort_by_key(|id| !self.has_exited(*id));
        dead
    }

    /// The voter that learner `id` replaces once it has caught up: the voter with the same node
    /// name, or else a dead voter. If that dead voter's node later restarts, it joins as an
    /// additional voter.
    pub(super) fn predecessor(&self, id: MemberId) -> Option<MemberId> {
        let active = self.configuration();
        let slot = &active.member(id)?.slot;
        let slot_of = |voter: &MemberId| active.member(*voter).map(|member| &member.slot);
        let own = active.voters.iter().find(|voter| slot_of(voter) == Some(slot)).copied();
        own.or_else(|| self.dead_voters().first().copied())
    }

    /// Removes dead voters if that improves fault tolerance, learners that have exited, and joining
    /// nodes that died before their promotion.
    pub(super) fn remove_dead_members(&mut self) {
        if (self.shutdown_notices.is_empty() && self.drop_silent_after_ms.is_none())
            || self.check_change().is_err()
        {
            return;
        }
        let active = self.configuration();
        let mut dead = self.dead_voters();
        let answering = active.voters.iter().filter(|id| self.answers(**id) && !dead.contains(id));
        dead.truncate(removable_count(active.voters.len(), answering.count(), dead.len()));
        let mut next = Configuration::clone(active);
        if dead.is_empty() {
            // An unresponsive observer is kept: it never votes, and it may return after a long
            // absence.
            let is_gone = |id| self.has_exited(id) || !active.is_observer(id) && self.is_dead(id);
            next.learners.retain(|id| !is_gone(*id));
            let (voters, learners) = (&next.voters, &next.learners);
            next.members.retain(|it| voters.contains(&it.id) || learners.contains(&it.id));
            if next.learners.len() == active.learners.len() {
                return;
            }
        } else {
            next.voters.retain(|id| !dead.contains(id));
            next.voters_outgoing = active.voters.clone();
        }
        self.append_automatic_change(next);
    }
}

/// How many of the `dead` voters to remove: the fewest that maximize the number of further failures
/// the cluster tolerates. Returns 0 if removal does not help.
///
/// The responsive voters must be a majority both before and after. The result is an odd number of
/// voters, and at least three: fewer than half of the voters can be dead, and removing one of three
/// gains nothing.
fn removable_count(voters: usize, answering: usize, dead: usize) -> usize {
    let spare = |dropped: usize| answering.checked_sub((voters - dropped) / 2 + 1);
    if spare(0).is_none() {
        return 0;
    }
    // On a tie, remove the fewest voters.
    (0..=dead).rev().max_by_key(|dropped| spare(*dropped)).unwrap_or(0)
}

#[cfg(test)]
mod tests;
