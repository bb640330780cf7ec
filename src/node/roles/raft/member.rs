//! The state that a node has only while it is in a cluster: consensus, the links to its peers, and
//! its snapshot transfers.

pub(crate) use super::compaction::LogBudget;
use super::compaction::{self, Compactor};
use super::kept_snapshot::KeptSender;
use super::slow_receivers::SlowReceivers;
use crate::level::{LEASES, SILENT_REMOVALS};
use crate::net::peer::Links;
use crate::net::ring::Ring;
use crate::node::cluster::snapshots::incoming::IncomingSnapshot;
use crate::node::cluster::snapshots::outgoing::OutgoingSnapshots;
use crate::node::shared::mail::{Mailbox, SnapshotOrder, ToApply};
use crate::numbers::{ClusterId, Index, MemberId, Millis, Term};
use crate::raft::message::{Body, Message};
use crate::raft::slow::Monitor;
use crate::raft::{LogClock, Raft, RoleKind, VoterClocks};

pub(crate) struct MemberState {
    pub(crate) raft: Raft,
    pub(crate) links: Links,
    pub(crate) clock: LogClock,
    pub(super) voter_clocks: VoterClocks,
    /// The log clock's time when this node, as leader, last appended a tick entry.
    pub(crate) tick_asked_at_ms: Millis,
    /// The role, term and leader that the raft role last acted on.
    pub(crate) role: RoleKind,
    pub(crate) term: Term,
    pub(crate) leader: Option<MemberId>,
    pub(crate) outgoing: OutgoingSnapshots,
    pub(super) kept: KeptSender,
    pub(crate) incoming: IncomingSnapshot,
    /// The last index and term of the newest snapshot that was built or received.
    pub(crate) snapshot_end: (Index, Term),
    /// The highest commit index that a leader has reported. This node's log may not reach it yet.
    pub(crate) told_commit_index: Index,
    pub(super) monitor: Monitor,
    pub(super) slow_receivers: SlowReceivers,
    /// The leader has sent a keepalive since the last tick.
    pub(super) is_leader_busy: bool,
    compactor: Compactor,
}

impl MemberState {
    pub(crate) fn new(mut raft: Raft, links: Links) -> Self {
        raft.allow_leases(LEASES);
        raft.set_rear_guard(true);
        raft.commit_early(true);
        raft.withhold_commits(true);
        raft.count_readers(true);
        raft.record_silent_removals(SILENT_REMOVALS);
        Self {
            raft,
            links,
            clock: LogClock::default(),
            voter_clocks: VoterClocks::default(),
            tick_asked_at_ms: 0,
            role: RoleKind::Follower,
            term: Term(0),
            leader: None,
            outgoing: OutgoingSnapshots::default(),
            kept: KeptSender::default(),
            incoming: IncomingSnapshot::default(),
            snapshot_end: (Index::ZERO, Term(0)),
            told_commit_index: Index::ZERO,
            monitor: Monitor::default(),
            slow_receivers: SlowReceivers::default(),
            is_leader_busy: false,
            compactor: Compactor::new(),
        }
    }

    pub(super) fn cluster(&self) -> ClusterId {
        self.links.identity().cluster
    }

    /// Passes a peer's message to consensus.
    pub(crate) fn hear(&mut self, message: Message) {
        if let Body::AppendRequest { commit_index, .. } | Body::Busy { leads: true, commit_index } =
            &message.body
        {
            self.told_commit_index = self.told_commit_index.max(*commit_index);
        }
        if let Body::Busy { leads, .. } = message.body {
            self.is_leader_busy |= leads;
            self.monitor.on_keepalive(message.from);
        }
        self.raft.step(message);
    }

    /// Takes the progress of a long frame for a keepalive, since heartbeats and their responses
    /// wait behind that frame. A new leader would only have to send it again.
    pub(super) fn hear_long_frames(&mut self, ring: &mut Ring) {
        for peer in self.links.senders_of_long_frames() {
            let (own, term, leads) =
                (self.raft.id(), self.raft.term(), self.raft.leader_id() == Some(peer));
            let busy = |leads| Body::Busy { leads, commit_index: Index::ZERO };
            // Unlike `hear`, this does not lead to BUSY errors.
            self.monitor.on_keepalive(peer);
            self.raft.step(Message { from: peer, to: own, term, body: busy(leads) });
            if leads {
                self.links.send(ring, Message { from: own, to: peer, term, body: busy(false) });
            }
        }
    }

    /// Keeps the applied part of the log within `budget`, and short while all members keep up.
    pub(crate) fn compact(&mut self, budget: LogBudget, applied: Index) {
        self.compactor.keep_short(&mut self.raft, &self.outgoing, applied);
        self.compactor.enforce_budget(&mut self.raft, &self.outgoing, budget, applied);
    }

    /// Keeps the log of an idle node no larger than the data.
    pub(crate) fn compact_at_rest(&mut self, budget: LogBudget, data_bytes: usize, applied: Index) {
        self.compactor.trim_idle(&mut self.raft, &self.outgoing, budget, data_bytes, applied);
    }

    /// Drops the entries up to `applied` that no follower needs.
    pub(crate) fn compact_through(&mut self, applied: Index) {
        compaction::drop_through(&mut self.raft, &self.outgoing, applied);
    }

    /// Makes the next [`Self::compact`] reconsider the entries that were kept for a snapshot.
    pub(crate) fn look_at_log_again(&mut self) {
        self.compactor.reset_threshold(&self.outgoing);
    }

    /// Disconnects from all peers, aborts all snapshot transfers and becomes a member of `cluster`.
    /// The new configuration comes with the next output of consensus.
    pub(crate) fn leave_peers(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        cluster: ClusterId,
    ) {
        self.links.change_cluster(ring, cluster);
        // The old cluster's entries beyond this log will never arrive.
        self.told_commit_index = Index::ZERO;
        self.monitor = Monitor::default();
        self.outgoing.forget_all();
        if self.incoming.is_busy() {
            self.incoming.abandon();
            apply.send(SnapshotOrder::Drop);
        }
    }
}
