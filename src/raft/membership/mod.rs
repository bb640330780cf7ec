//! Membership changes: admission, promotion, replacement and removal (dissertation 4).
//!
//! Only one change runs at a time, and it takes effect as soon as its entry is appended. Voters
//! change only through joint consensus, and whichever member is leader completes the change.

use std::sync::Arc;

use thiserror::Error;

use super::message::Body;
use super::progress::{CatchUp, Progress, ProgressState};
use super::quorum::is_majority;
use super::role::{Leader, Role};
use super::types::{Applicant, Configuration, EntryBody, Index, Member, MemberId, Millis};
use super::{MEMBERS_MAX, Raft};

// The leader tracks its peers, including departing ones, in a 64-bit mask.
const _: () = assert!(MEMBERS_MAX <= u64::BITS as usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum MembershipError {
    #[error("not the leader")]
    NotLeader { leader: Option<MemberId> },
    #[error("a configuration change is in progress")]
    ChangeInProgress,
    #[error("leadership is being transferred")]
    TransferInProgress,
    #[error("the leader has not yet committed an entry of its term")]
    NoEntryOfOwnTerm,
    #[error("no such member")]
    UnknownMember,
    /// The member that has this node name counts as alive for another `free_in_ms`, or longer if it
    /// responds again.
    #[error("member {member} of this slot is alive")]
    SlotAlive { member: MemberId, free_in_ms: Millis },
    #[error("this node name is an observer's: remove member {member} first")]
    ObserverSlot { member: MemberId },
    #[error("this node name is a voter's: remove member {member} first")]
    VoterSlot { member: MemberId },
    #[error("the last voter cannot be removed")]
    LastVoter,
    #[error("a majority of the remaining voters is not responding")]
    QuorumUnreachable,
    #[error("the cluster already has the maximum number of members")]
    Full,
}

impl Raft {
    /// Adds a process as a learner. The returned index becomes its member id once the entry is
    /// committed. Until then, the id may still go to another process.
    ///
    /// Idempotent: a repeated request with the same incarnation id gets the same answer.
    pub fn admit(&mut self, applicant: Applicant) -> Result<Index, MembershipError> {
        if !self.is_leader() {
            return Err(MembershipError::NotLeader { leader: self.leader_id() });
        }
        if let Some(known) = self.configuration().members.iter().find(|m| m.boot == applicant.boot)
        {
            return Ok(Index(known.id.0));
        }
        self.check_change()?;
        let active = self.configuration();
        for member in active.members.iter().filter(|m| m.slot == applicant.slot) {
            if let Some(free_in_ms) = self.alive_for_ms(member.id) {
                return Err(MembershipError::SlotAlive { member: member.id, free_in_ms });
            }
            // Operators rely on each node name keeping its role. Switching a name between voter and
            // observer requires an explicit removal.
            let member_id = member.id;
            match (member.observer, applicant.observer) {
                (true, false) => return Err(MembershipError::ObserverSlot { member: member_id }),
                (false, true) => return Err(MembershipError::VoterSlot { member: member_id }),
                _ => {}
            }
        }
        let mut next = Configuration::clone(active);
        // An earlier incarnation that is still a learner never counted toward a quorum, so it is
        // removed here. One that is a voter is removed by the joint change that promotes its
        // replacement. If the configuration is full, dead learners are removed too.
        let is_full = next.members.len() >= MEMBERS_MAX;
        let is_stale = |m: &&Member| {
            next.is_learner(m.id) && (m.slot == applicant.slot || is_full && self.is_dead(m.id))
        };
        let stale: Vec<MemberId> = next.members.iter().filter(is_stale).map(|m| m.id).collect();
        next.learners.retain(|id| !stale.contains(id));
        next.members.retain(|m| !stale.contains(&m.id));
        if next.members.len() >= MEMBERS_MAX {
            return Err(MembershipError::Full);
        }
        let id = MemberId(self.log.last_index().0 + 1);
        next.learners.push(id);
        // Ids increase, so the members stay sorted.
        next.members.push(applicant.admitted(id));
        Ok(self.append(EntryBody::Configuration(Arc::new(next))))
    }

    /// Removes a voter or a learner. Returns the index of the entry that starts the change.
    pub fn remove(&mut self, id: MemberId) -> Result<Index, MembershipError> {
        if !self.is_leader() {
            return Err(MembershipError::NotLeader { leader: self.leader_id() });
        }
        self.check_change()?;
        let active = self.configuration();
        if active.member(id).is_none() {
            return Err(MembershipError::UnknownMember);
        }
        let mut next = Configuration::clone(active);
        if active.is_learner(id) {
            next.learners.retain(|learner| *learner != id);
            next.members.retain(|member| member.id != id);
        } else {
            if active.voters.len() == 1 {
                return Err(MembershipError::LastVoter);
            }
            next.voters.retain(|voter| *voter != id);
            if !self.is_reachable(&next.voters) {
                // Also remove voters that have exited, so that they do not block the rest.
                next.voters.retain(|voter| !self.has_exited(*voter));
            }
            if !self.is_reachable(&next.voters) {
                return Err(MembershipError::QuorumUnreachable);
            }
            next.voters_outgoing = active.voters.clone();
        }
        Ok(self.append(EntryBody::Configuration(Arc::new(next))))
    }

    /// Checks whether a membership change may start. Precondition: this member is the leader.
    pub(super) fn check_change(&self) -> Result<(), MembershipError> {
        if self.transfer.is_some() {
            return Err(MembershipError::TransferInProgress);
        }
        // Otherwise a change from an earlier term could still commit alongside this one (Ongaro
        // 2015).
        if !self.has_committed_own_term() {
            return Err(MembershipError::NoEntryOfOwnTerm);
        }
        // Replacing the nodes killed by a fatal entry would keep the cluster in a crash loop.
        if self.rear_guard.is_on && self.is_on_probation() {
            return Err(MembershipError::NoEntryOfOwnTerm);
        }
        if !self.is_configuration_committed() || self.configuration().is_joint() {
            return Err(MembershipError::ChangeInProgress);
        }
        Ok(())
    }

    pub(crate) fn has_committed_own_term(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.noop_index <= self.commit_index)
    }

    /// How much longer `id` counts as alive. It does if it responded within twice the maximum
    /// election timeout, or if this leader was elected too recently to know. `None` if it does not
    /// count as alive, or has announced its shutdown and disconnected.
    fn alive_for_ms(&self, id: MemberId) -> Option<Millis> {
        if self.has_exited(id) {
            return None;
        }
        let Role::Leader(leader) = &self.role else { return None };
        let now = self.now.monotonic_ms;
        let timeout = self.config.election_timeout_ms;
        let longest = 2 * timeout;
        if id == self.id {
            return Some(2 * longest);
        }
        let peer = leader.peers.iter().find(|peer| peer.id == id)?;
        let until = match peer.alive_ms {
            Some(alive_ms) => alive_ms + 2 * longest,
            None => leader.elected_ms + timeout,
        };
        let until = match self.is_ending(id) {
            true => until.min(now + self.config.heartbeat_interval_ms),
            false => until,
        };
        until.checked_sub(now).filter(|left| *left > 0)
    }

    /// Whether a majority of `voters` responded within the election timeout and has not exited.
    fn is_reachable(&self, voters: &[MemberId]) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let now = self.now.monotonic_ms;
        let timeout = self.config.election_timeout_ms;
        is_majority(voters, |id| {
            let heard = |p: &Progress| p.last_heard_ms.is_some_and(|ms| now < ms + timeout);
            let answers = leader.peers.iter().any(|p| p.id == id && heard(p));
            id == self.id || answers && !self.has_exited(id)
        })
    }

    /// Updates the leader's peer list to match the active configuration.
    pub(super) fn sync_peers(&mut self) {
        let (now, next_index) = (self.now.monotonic_ms, self.log.last_index().next());
        let (_, configuration) =
            self.configurations.last().expect("invariant: there is always a configuration");
        let Role::Leader(leader) = &mut self.role else { return };
        for peer in &mut leader.peers {
            peer.leaving = configuration.member(peer.id).is_none();
        }
        for member in &configuration.members {
            if member.id == self.id || leader.peers.iter().any(|p| p.id == member.id) {
                continue;
            }
            let learner = configuration.is_learner(member.id);
            let held_until = if learner { Index(member.id.0) } else { Index::ZERO };
            leader.peers.push(Progress::new(member.id, next_index, held_until, now));
        }
    }

    /// Handles an acknowledgement from a peer, whether or not it is new.
    pub(super) fn on_peer_advanced(&mut self, id: MemberId) {
        if self.transfer.is_some() {
            self.send_timeout_now();
        } else if self.configuration().is_learner(id) && !self.configuration().is_observer(id) {
            self.consider_promotion(id);
        }
    }

    /// Dissertation 4.2.1: each catch-up round replicates what was committed when the round began.
    /// A learner has caught up when a round takes less than an election timeout, because it then
    /// cannot delay commits for longer than an election would.
    fn consider_promotion(&mut self, id: MemberId) {
        let now = self.now.monotonic_ms;
        let timeout = self.config.election_timeout_ms;
        let goal = self.commit_index;
        let Some(peer) = self.peer_mut(id) else { return };
        let begin = CatchUp { goal, started_ms: now, slow_rounds: 0 };
        let round = *peer.catch_up.get_or_insert(begin);
        if peer.match_index < round.goal {
            return;
        }
        let is_slow = now - round.started_ms >= timeout;
        let slow_rounds = round.slow_rounds + u64::from(is_slow);
        peer.catch_up = Some(CatchUp { slow_rounds, ..begin });
        if !is_slow {
            self.promote(id);
        }
    }

    /// Promotes a learner and removes the voter it replaces in a single change, so that the cluster
    /// never has both or neither.
    fn promote(&mut self, id: MemberId) {
        if self.check_change().is_err() {
            return;
        }
        let active = self.configuration();
        let predecessor = self.predecessor(id);
        let mut next = Configuration::clone(active);
        next.voters_outgoing = active.voters.clone();
        next.voters.retain(|voter| Some(*voter) != predecessor);
        next.voters.push(id);
        next.learners.retain(|learner| *learner != id);
        if self.is_reachable(&next.voters) {
            self.append_automatic_change(next);
        }
    }

    /// Leaves the joint configuration once it is committed (dissertation 4.3).
    pub(super) fn advance_membership(&mut self) {
        if !self.accepts_proposals()
            || !self.has_committed_own_term()
            || !self.is_configuration_committed()
            || !self.configuration().is_joint()
        {
            return;
        }
        let mut next = Configuration::clone(self.configuration());
        next.voters_outgoing.clear();
        let (voters, learners) = (&next.voters, &next.learners);
        next.members.retain(|member| voters.contains(&member.id) || learners.contains(&member.id));
        self.append(EntryBody::Configuration(Arc::new(next)));
    }

    /// Once a configuration is committed, notifies the removed members and stops tracking them. A
    /// leader that is not in the configuration steps down (dissertation 4.2.2).
    pub(super) fn notify_removed_members(&mut self) {
        let configuration_index = self.configuration_index();
        if configuration_index > self.released_index() {
            return;
        }
        let retire = !self.configuration().is_voter(self.id);
        let Role::Leader(leader) = &mut self.role else { return };
        let Leader { peers, departed, .. } = &mut **leader;
        peers.retain(|peer| {
            let told =
                peer.state != ProgressState::Replicate || peer.commit_sent >= configuration_index;
            let departs = peer.leaving && told;
            if departs {
                departed.push((peer.id, peer.commit_notified));
            }
            !departs
        });
        let surplus = departed.len().saturating_sub(MEMBERS_MAX);
        departed.drain(..surplus);
        if retire {
            if let Some(successor) = self.best_successor() {
                self.send(successor, Body::TimeoutNow);
            }
            self.become_follower(self.term, None);
        }
    }
}

#[cfg(test)]
mod tests;
