//! Elections: pre-vote, voting, randomized timeouts and check-quorum.
//!
//! When the leader's connection breaks, all followers notice at the same moment and tend to split
//! the vote. A campaign that started that way is therefore retried quickly, rather than after a
//! full election timeout, which would be the longest pause that clients see.

use thiserror::Error;

use super::message::Body;
use super::quorum::{VoteResult, is_quorum};
use super::role::Role;
use super::slow::Slowness;
use super::types::{Index, MemberId, Term};
use super::{NUMBER_MAX, Raft};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum CampaignError {
    #[error("this member is already the leader")]
    AlreadyLeader,
    #[error("this member is not a voter")]
    NotVoter,
}

/// What triggered an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Campaign {
    Timeout,
    Transfer,
}

/// How many times in a row a member campaigns without waiting for the election timeout after losing
/// its connection to the leader. A split vote needs two survivors to campaign within one round trip
/// of each other, so four in a row are very rare. If the election fails for any other reason,
/// retrying quickly does not help.
const FAST_RETRIES_MAX: u32 = 4;

/// Failover state: the connection to the leader was lost, and there is no new leader yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Failover {
    /// The previous leader. It is presumed dead, so elections do not wait for its vote.
    lost_id: MemberId,
    campaigns_left: u32,
}

impl Raft {
    /// Starts an election immediately, without a pre-vote and even if there is a live leader.
    pub fn campaign_now(&mut self) -> Result<(), CampaignError> {
        if self.is_leader() {
            return Err(CampaignError::AlreadyLeader);
        }
        if !self.may_campaign() {
            return Err(CampaignError::NotVoter);
        }
        self.campaign(Campaign::Transfer);
        Ok(())
    }

    /// Whether this member is a voter in the latest configuration in its log. A learner must not
    /// count itself, and a new process must not act on an outdated configuration.
    ///
    /// Dissertation 4.2.2: a removed voter still campaigns until its removal is committed, because
    /// it may have the only log that can win. It does not count its own vote.
    fn may_campaign(&self) -> bool {
        if !self.has_state() {
            return false;
        }
        self.possible_configurations().any(|configuration| configuration.is_voter(self.id))
    }

    pub(super) fn reset_election_deadline(&mut self) {
        let timeout = self.config.election_timeout_ms;
        // Raft 5.2: re-randomized each time, so that split votes are rare and resolve quickly.
        self.election_deadline_ms =
            self.now.monotonic_ms + timeout + self.rng.below_u64(timeout.max(1));
    }

    pub(super) fn on_election_timeout(&mut self) {
        if self.may_campaign() {
            self.pre_campaign();
        } else {
            self.become_follower(self.term, None);
        }
    }

    /// Handles a lost connection to the leader. The leader is most likely dead, so waiting for the
    /// election timeout would only delay failover. Jitter keeps the survivors from splitting the
    /// vote.
    pub(super) fn on_leader_lost(&mut self, lost_id: MemberId) {
        self.become_follower(self.term, None);
        if self.may_campaign() {
            let jitter = self.rng.below_u64(self.config.election_timeout_ms / 10 + 1);
            self.election_deadline_ms = self.now.monotonic_ms + jitter;
            self.failover = Some(Failover { lost_id, campaigns_left: FAST_RETRIES_MAX });
        }
    }

    /// Handles a new connection to `id`, which may have been presumed dead.
    pub(super) fn on_reconnected(&mut self, id: MemberId) {
        self.failover = self.failover.filter(|failover| failover.lost_id != id);
    }

    /// Schedules an early retry if this election was triggered by losing the connection to the
    /// leader. All followers notice that at about the same time, so they tend to campaign
    /// simultaneously, or before the others have noticed. A member that lost retries after a random
    /// delay, so that one of them goes first. The retry starts with a pre-vote, which changes no
    /// term and is ignored by members that still hear from a leader.
    fn schedule_fast_retry(&mut self) {
        if self.failover.is_some() {
            let interval = self.config.heartbeat_interval_ms;
            let pause = interval / 2 + self.rng.below_u64(interval);
            self.election_deadline_ms = self.now.monotonic_ms + pause;
        }
    }

    fn count_campaign(&mut self) {
        self.failover = self.failover.and_then(|failover| {
            let campaigns_left = failover.campaigns_left.checked_sub(1)?;
            Some(Failover { campaigns_left, ..failover })
        });
    }

    /// Handles a (pre-)vote that can no longer be won.
    fn on_campaign_lost(&mut self) {
        self.become_follower(self.term, None);
        self.schedule_fast_retry();
    }

    /// Dissertation 9.6: checks whether an election could be won before disrupting the cluster.
    fn pre_campaign(&mut self) {
        self.become_pre_candidate();
        self.count_campaign();
        self.schedule_fast_retry();
        self.on_pre_vote_response(self.id, self.term.next(), true);
        if matches!(self.role, Role::PreCandidate(_)) {
            let (last_index, last_term) = (self.log.last_index(), self.log.last_term());
            let term = self.term.next();
            self.send_to_voters(term, Body::PreVoteRequest { last_index, last_term });
        }
    }

    fn campaign(&mut self, campaign: Campaign) {
        if self.term.0 + 1 >= NUMBER_MAX {
            return;
        }
        self.become_candidate();
        self.on_vote_response(self.id, true);
        if matches!(self.role, Role::Candidate(_)) {
            let (last_index, last_term) = (self.log.last_index(), self.log.last_term());
            let transfer = campaign == Campaign::Transfer;
            self.send_to_voters(self.term, Body::VoteRequest { last_index, last_term, transfer });
        }
    }

    fn send_to_voters(&mut self, term: Term, body: Body) {
        let configuration = self.configuration().clone();
        let outgoing = configuration.voters_outgoing.iter();
        let only_outgoing = outgoing.filter(|id| !configuration.voters.contains(id));
        for to in configuration.voters.iter().chain(only_outgoing) {
            if *to != self.id {
                let message = super::Message { from: self.id, to: *to, term, body: body.clone() };
                self.out.messages.push(message);
            }
        }
    }

    /// Handles a message with a higher term. Returns whether to continue processing it as a message
    /// of the current term.
    pub(super) fn on_higher_term(&mut self, from: MemberId, term: Term, body: &Body) -> bool {
        match body {
            // A pre-vote never changes a term.
            Body::PreVoteRequest { last_index, last_term } => {
                self.on_pre_vote_request(from, term, *last_index, *last_term);
                false
            }
            Body::PreVoteResponse { granted: true } => {
                self.on_pre_vote_response(from, term, true);
                false
            }
            // Only a keepalive from the leader carries information about its term.
            Body::Busy { leads: false, .. } => false,
            // Dissertation 4.2.3: ignore candidates while the leader is alive, so that a
            // partitioned or removed member cannot depose it. Leadership transfers (3.10) are
            // exempt.
            Body::VoteRequest { transfer: false, .. } if self.is_leader_live() => false,
            // The target of an aborted transfer probably loses, and nobody else would campaign for
            // a whole election timeout.
            Body::VoteRequest { last_index, last_term, .. }
                if self.is_leader() && !self.is_up_to_date(*last_index, *last_term) =>
            {
                self.become_follower(term, None);
                let retry_ms = self.now.monotonic_ms + self.config.heartbeat_interval_ms;
                self.election_deadline_ms = retry_ms;
                true
            }
            Body::AppendRequest { .. }
            | Body::SnapshotOffer { .. }
            | Body::Busy { leads: true, .. } => {
                self.become_follower(term, Some(from));
                true
            }
            _ => {
                self.become_follower(term, None);
                true
            }
        }
    }

    /// Handles a message with a stale term, informing the sender of the current term where needed.
    pub(super) fn on_lower_term(&mut self, from: MemberId, body: Body) {
        match body {
            // This response deposes the stale leader. Otherwise a member with a higher term could
            // neither follow that leader nor win an election, since no one votes while the leader
            // is alive.
            Body::AppendRequest { prev_index, round, .. } => {
                let (hint_index, hint_term) = (Index::ZERO, Term(0));
                self.send(from, Body::AppendRejected { prev_index, hint_index, hint_term, round });
            }
            Body::PreVoteRequest { .. } => {
                self.send(from, Body::PreVoteResponse { granted: false });
            }
            _ => {}
        }
    }

    fn is_leader_live(&self) -> bool {
        match self.role {
            Role::Leader(_) => true,
            Role::Follower { leader_id: Some(_) } => {
                self.now.monotonic_ms < self.leader_contact_ms + self.config.election_timeout_ms
            }
            _ => false,
        }
    }

    /// Raft 5.4.1: the voter's log must not be more up-to-date than the candidate's.
    fn is_up_to_date(&self, last_index: Index, last_term: Term) -> bool {
        (last_term, last_index) >= (self.log.last_term(), self.log.last_index())
    }

    pub(super) fn on_pre_vote_request(
        &mut self,
        from: MemberId,
        term: Term,
        last_index: Index,
        last_term: Term,
    ) {
        if term > self.term && self.is_leader_live() || self.configuration().is_observer(self.id) {
            return;
        }
        let granted = term > self.term && self.is_up_to_date(last_index, last_term);
        let answer_term = if granted { term } else { self.term };
        let body = Body::PreVoteResponse { granted };
        let message = super::Message { from: self.id, to: from, term: answer_term, body };
        self.out.messages.push(message);
    }

    pub(super) fn on_pre_vote_response(&mut self, from: MemberId, term: Term, granted: bool) {
        if granted && term != self.term.next() {
            return;
        }
        let configuration = self.configuration().clone();
        let Role::PreCandidate(votes) = &mut self.role else { return };
        votes.record(from, granted);
        match votes.result(&configuration) {
            VoteResult::Won => self.campaign(Campaign::Timeout),
            VoteResult::Lost => self.on_campaign_lost(),
            VoteResult::Pending => {}
        }
    }

    pub(super) fn on_vote_request(&mut self, from: MemberId, last_index: Index, last_term: Term) {
        // Observers never count toward a quorum, so this request is a mistake.
        if self.configuration().is_observer(self.id) {
            return;
        }
        // Raft 5.2: one vote per term, first come, first served. A repeated request gets the same
        // answer.
        let free = match self.voted_for {
            Some(id) => id == from,
            None => self.leader_id().is_none(),
        };
        let granted = free && self.is_up_to_date(last_index, last_term);
        if granted {
            self.voted_for = Some(from);
            self.reset_election_deadline();
        }
        self.send(from, Body::VoteResponse { granted });
    }

    pub(super) fn on_vote_response(&mut self, from: MemberId, granted: bool) {
        let configuration = self.configuration().clone();
        let Role::Candidate(votes) = &mut self.role else { return };
        votes.record(from, granted);
        let mut result = votes.result(&configuration);
        // With one of three voters dead, the two survivors may reject each other. Waiting for the
        // dead voter would cost a full election timeout.
        if let Some(Failover { lost_id, .. }) = self.failover
            && result == VoteResult::Pending
        {
            let mut without_lost = votes.clone();
            without_lost.record(lost_id, false);
            result = without_lost.result(&configuration);
        }
        match result {
            VoteResult::Won => self.become_leader(),
            VoteResult::Lost => self.on_campaign_lost(),
            VoteResult::Pending => {}
        }
    }

    /// Records a message that only the current term's leader may send. Returns whether `from` can
    /// be that leader.
    pub(super) fn on_leader_contact(&mut self, from: MemberId) -> bool {
        match &mut self.role {
            // Raft 5.2: there is at most one leader per term.
            Role::Leader(_) => false,
            Role::Follower { leader_id: Some(leader_id) } => {
                if *leader_id != from {
                    return false;
                }
                self.note_leader_contact();
                self.reset_election_deadline();
                true
            }
            _ => {
                self.become_follower(self.term, Some(from));
                true
            }
        }
    }

    /// Records that a message from the leader arrived.
    pub(super) fn note_leader_contact(&mut self) {
        if self.is_leader_overdue() {
            self.contact_regained_ms = Some(self.now.monotonic_ms);
        }
        self.leader_contact_ms = self.now.monotonic_ms;
        self.leader_busy_since_ms = None;
    }

    /// Whether a message from the leader is overdue, because this member was suspended or
    /// partitioned.
    fn is_leader_overdue(&self) -> bool {
        self.now.monotonic_ms > self.leader_contact_ms + self.transfer_margin_ms()
    }

    /// Handles `TimeoutNow`, which the leader resends on every response until the transfer ends.
    /// After a gap in contact, the message may belong to a transfer that has since been aborted,
    /// and an election would depose a healthy leader. So it is honored only once a heartbeat
    /// interval has passed since the gap, by which time all delayed messages have been processed.
    /// A slow leader is exempt: its messages always follow a gap, and deposing it is no loss.
    pub(super) fn on_timeout_now(&mut self, from: MemberId) {
        let is_leader = matches!(self.role, Role::Follower { leader_id: Some(id) } if id == from);
        let interval = self.config.heartbeat_interval_ms;
        let is_hearing_old = self.is_leader_overdue()
            || self.contact_regained_ms.is_some_and(|ms| self.now.monotonic_ms < ms + interval);
        let is_slow = self.slowness(from) > Slowness::None;
        if is_leader && (!is_hearing_old || is_slow) && self.may_campaign() {
            self.campaign(Campaign::Transfer);
        }
    }

    /// Dissertation 6.2: a leader steps down if it has not heard from a quorum for an election
    /// timeout, so that its clients do not wait on a node that cannot serve them.
    pub(super) fn check_quorum(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let now = self.now.monotonic_ms;
        let timeout = self.config.election_timeout_ms;
        let active = is_quorum(self.configuration(), |id| {
            id == self.id
                || leader.peers.iter().any(|p| p.id == id && now < p.last_seen_ms() + timeout)
        });
        if !active && now >= leader.elected_ms + timeout {
            self.become_follower(self.term, None);
        }
    }
}

#[cfg(test)]
mod tests;
