//! A member's roles and the transitions between them. Each role holds only its own state. State
//! that outlives a role (term, vote, log) is stored in the member.

use super::Raft;
use super::lease::Grantor;
use super::progress::Progress;
use super::quorum::Votes;
use super::read::Rounds;
use super::types::{EntryBody, Index, MemberId, Millis, Term};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// Learners are followers too; only the configuration distinguishes them.
    Follower {
        leader_id: Option<MemberId>,
    },
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(Box<Leader>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    /// All other members of the configuration, plus those that are leaving it.
    pub(crate) peers: Vec<Progress>,
    /// Removed members, each with the last commit index sent to it.
    pub(crate) departed: Vec<(MemberId, Index)>,
    pub(crate) rounds: Rounds,
    pub(crate) grantor: Grantor,
    /// The index of this term's no-op. Reads, and commits of entries from earlier terms, wait for
    /// it.
    pub(crate) noop_index: Index,
    pub(crate) elected_ms: Millis,
    pub(crate) heartbeat_ms: Millis,
}

/// A role without its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleKind {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

impl Role {
    pub(crate) fn kind(&self) -> RoleKind {
        match self {
            Self::Follower { .. } => RoleKind::Follower,
            Self::PreCandidate(_) => RoleKind::PreCandidate,
            Self::Candidate(_) => RoleKind::Candidate,
            Self::Leader(_) => RoleKind::Leader,
        }
    }
}

impl Raft {
    /// Becomes a follower in `term`, of `leader_id` if known. Precondition: `term` is not lower
    /// than the current term.
    pub(super) fn become_follower(&mut self, term: Term, leader_id: Option<MemberId>) {
        assert!(term >= self.term, "the term never goes back");
        let before = (self.term, self.leader_id());
        if term > self.term {
            self.term = term;
            self.voted_for = None;
            self.unacknowledged = None;
            self.verified_index = Index::ZERO;
            // No message of a new term can be stale.
            self.leader_contact_ms = self.now.monotonic_ms;
            self.contact_regained_ms = None;
        }
        if leader_id.is_some() {
            self.note_leader_contact();
        }
        self.role = Role::Follower { leader_id };
        self.reset_election_deadline();
        self.on_role_changed(before);
    }

    pub(super) fn become_pre_candidate(&mut self) {
        let before = (self.term, self.leader_id());
        self.role = Role::PreCandidate(Votes::default());
        self.reset_election_deadline();
        self.on_role_changed(before);
    }

    /// Raft 5.2: increments the term and votes for itself.
    pub(super) fn become_candidate(&mut self) {
        let before = (self.term, self.leader_id());
        self.term = self.term.next();
        self.voted_for = Some(self.id);
        self.unacknowledged = None;
        self.verified_index = Index::ZERO;
        // No message of a new term can be stale.
        self.leader_contact_ms = self.now.monotonic_ms;
        self.contact_regained_ms = None;
        self.role = Role::Candidate(Votes::default());
        self.reset_election_deadline();
        self.on_role_changed(before);
    }

    pub(super) fn become_leader(&mut self) {
        let before = (self.term, self.leader_id());
        assert_ne!(self.role.kind(), RoleKind::Leader, "elected once per term");
        self.role = Role::Leader(Box::new(Leader {
            peers: Vec::new(),
            departed: Vec::new(),
            rounds: Rounds::default(),
            grantor: Grantor::new(self.announced_lease_ms()),
            noop_index: self.log.last_index().next(),
            elected_ms: self.now.monotonic_ms,
            heartbeat_ms: self.now.monotonic_ms,
        }));
        self.sync_peers();
        // Raft 5.4.2 and 8: entries from earlier terms commit along with the first entry of this
        // term.
        self.append(EntryBody::Noop);
        self.on_role_changed(before);
    }

    fn on_role_changed(&mut self, before: (Term, Option<MemberId>)) {
        self.dirty = true;
        let leader_id = self.leader_id();
        if before == (self.term, leader_id) {
            return;
        }
        self.leader_busy_since_ms = None;
        self.expected_owed.clear();
        self.flow.forget_held();
        // Batches sent to the previous leader may be lost, so resend them. Duplicates are filtered
        // out by sequence number.
        self.origin.rewind();
        if self.commits_early() && before.0 != self.term {
            self.own_reads.forget_indexes();
        }
        self.own_reads.ask_again();
        self.forget_lease();
        match leader_id {
            Some(leader_id) => {
                self.leaderless_ms = None;
                self.failover = None;
                self.heard_leaderless.clear();
                self.yielded_to.clear();
                self.on_leader_known(leader_id);
            }
            None => {
                self.leaderless_ms.get_or_insert(self.now.monotonic_ms);
            }
        }
    }
}
