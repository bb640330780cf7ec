//! A member's status, used by INFO and when admitting new members.

use std::sync::Arc;

use super::Raft;
use super::progress::{Progress, ProgressState};
use super::role::{Role, RoleKind};
use super::types::{Configuration, Index, MemberId, Millis, Term};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Status {
    pub id: MemberId,
    pub role: RoleKind,
    pub term: Term,
    pub leader_id: Option<MemberId>,
    pub voted_for: Option<MemberId>,
    pub commit_index: Index,
    /// The last entry delivered to the caller as committed.
    pub handed_out_index: Index,
    pub first_index: Index,
    pub last_index: Index,
    pub log_bytes: usize,
    pub configuration: Arc<Configuration>,
    pub configuration_index: Index,
    /// Empty unless this member is the leader.
    pub peers: Vec<PeerStatus>,
    pub transfer_target: Option<MemberId>,
    /// This node's reads that are waiting for a read index.
    pub pending_reads: usize,
    /// Read index requests that this leader has yet to confirm, including its own. Each member
    /// counts once per round.
    pub unconfirmed_requests: usize,
    /// This node's batches that are waiting to be committed.
    pub outstanding_batches: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PeerStatus {
    pub id: MemberId,
    pub state: ProgressState,
    pub match_index: Index,
    pub next_index: Index,
    /// Monotonic time of the peer's last response, or `None` if it has not responded in this term.
    pub last_heard_ms: Option<Millis>,
    pub inflight_messages: usize,
    pub inflight_bytes: usize,
    /// How many of a learner's catch-up rounds were too slow for a promotion.
    pub slow_rounds: u64,
}

impl Raft {
    pub fn status(&self) -> Status {
        self.status_in(Vec::new())
    }

    /// Like [`Self::status`], but reuses `room` for the peers to avoid an allocation.
    pub(crate) fn status_in(&self, mut room: Vec<PeerStatus>) -> Status {
        let (peers, unconfirmed_requests) = match &self.role {
            Role::Leader(leader) => (leader.peers.as_slice(), leader.rounds.unconfirmed()),
            _ => (&[][..], 0),
        };
        room.clear();
        room.extend(peers.iter().map(PeerStatus::of));
        Status {
            id: self.id,
            role: self.role.kind(),
            term: self.term,
            leader_id: self.leader_id(),
            voted_for: self.voted_for,
            commit_index: self.commit_index,
            handed_out_index: self.handed_out_index,
            first_index: self.log.first_index(),
            last_index: self.log.last_index(),
            log_bytes: self.log.bytes(),
            configuration: Arc::clone(self.configuration()),
            configuration_index: self.configuration_index(),
            peers: room,
            transfer_target: self.transfer.map(|transfer| transfer.target),
            pending_reads: self.own_reads.pending(),
            unconfirmed_requests,
            outstanding_batches: self.origin.outstanding(),
        }
    }
}

impl PeerStatus {
    fn of(peer: &Progress) -> Self {
        Self {
            id: peer.id,
            state: peer.state,
            match_index: peer.match_index,
            next_index: peer.next_index,
            last_heard_ms: peer.last_heard_ms,
            inflight_messages: peer.inflight_messages(),
            inflight_bytes: peer.inflight_bytes(),
            slow_rounds: peer.catch_up.map_or(0, |round| round.slow_rounds),
        }
    }
}

impl RoleKind {
    /// The value of `raft_role` in INFO, using RedisRaft's names.
    pub fn name(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

impl Raft {
    pub fn role_kind(&self) -> RoleKind {
        self.role.kind()
    }

    /// The member that this one voted for in the current term.
    pub fn voted_for(&self) -> Option<MemberId> {
        self.voted_for
    }

    /// The last entry that was delivered as committed or is covered by an installed snapshot.
    pub fn handed_out_index(&self) -> Index {
        self.handed_out_index
    }

    /// The total size of the entries in the log.
    pub fn log_bytes(&self) -> usize {
        self.log.bytes()
    }

    /// The timestamp of the last entry, for [`super::LogClock`].
    pub fn last_at_ms(&self) -> Millis {
        self.log.last_at_ms()
    }

    /// The number of entries in the log.
    pub fn log_entries(&self) -> u64 {
        self.log.last_index().0 - self.log.snapshot_index().0
    }

    /// The index of the first entry in the log, or the next index if the log is empty.
    pub fn first_index(&self) -> Index {
        self.log.first_index()
    }

    /// The lowest index such that the entries after it total at most `bytes`. Linear in the number
    /// of those entries.
    pub fn index_before_tail(&self, bytes: usize) -> Index {
        self.log.index_before_tail(bytes)
    }

    /// The leader's view of one peer. `None` unless this member is the leader.
    pub fn peer_status(&self, id: MemberId) -> Option<PeerStatus> {
        match &self.role {
            Role::Leader(leader) => leader.peers.iter().find(|p| p.id == id).map(PeerStatus::of),
            _ => None,
        }
    }

    /// Whether there is no other voter to transfer leadership to.
    pub fn is_only_voter(&self) -> bool {
        let configuration = self.configuration();
        !configuration.is_joint() && configuration.voters == [self.id]
    }
}
