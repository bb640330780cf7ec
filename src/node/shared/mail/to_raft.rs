//! Messages to the raft role, by subject.

use crate::base::attachment::Attachment;
use crate::engine::base::reply::Protocol;
use crate::net::frame::{Finding, UsageBatch};
use crate::node::shared::mail::ClientHandle;
use crate::node::shared::mail::payloads::admin_command::AdminCommand;
use crate::node::shared::mail::payloads::bootstrap::{Admission, JoinError, Listed};
use crate::node::shared::mail::payloads::membership::{ProbeNews, Standing};
use crate::node::shared::mail::payloads::snapshot::{MakingNews, SnapshotProgress};
use crate::node::shared::mail::queued::Queued;
use crate::numbers::{ClusterId, Index, MemberId, Stream, Ticket};
use crate::raft::FreshNode;
use crate::raft::types::Payload;
use crate::snapshot::SnapshotError;

/// Messages to the raft role.
pub(crate) enum ToRaft {
    /// The writes of a pass, to be committed.
    Submit {
        stream: Stream,
        ticket: Ticket,
        payload: Payload,
    },
    /// A pass that has only reads needs a read lease or a read index.
    Read {
        stream: Stream,
        ticket: Ticket,
    },
    /// The reads of this pass conflict with pending writes, so a lease does not cover them.
    ReadIndex {
        stream: Stream,
        ticket: Ticket,
    },
    /// The wake-up that the raft role has asked for: the apply role has survived more entries.
    Survived,
    Request(RaftRequest),
    Bootstrap(BootstrapNews),
    Snapshot(SnapshotNews),
    Blocked(BlockedNews),
    Peers(ForPeers),
    Recovery(RecoveryNews),
    Shutdown(ShutdownStep),
}

subjects! {
    ToRaft:
    Request(RaftRequest),
    Bootstrap(BootstrapNews),
    Snapshot(SnapshotNews),
    Blocked(BlockedNews),
    Peers(ForPeers),
    Recovery(RecoveryNews),
    Shutdown(ShutdownStep),
}

/// A client's command that the raft role carries out or forwards.
pub(crate) enum RaftRequest {
    /// An administrator's command; answered by [`Completion::Answer`](super::Completion::Answer).
    Admin { client: ClientHandle, protocol: Protocol, command: AdminCommand },
    /// A client needs a report on the node, as for INFO. The raft role adds its part and forwards
    /// the request to the apply role, which answers.
    Report(ReportRequest),
    /// HOTKEYS GET. The raft role adds the members, and forwards it to the apply role.
    Hotkeys(ClientHandle, Protocol),
}

/// Progress in finding or joining a cluster.
pub(crate) enum BootstrapNews {
    /// The results of polling the nodes listed in `--peers`.
    Polled(Listed),
    /// The listed nodes have agreed to bootstrap this cluster.
    Found {
        cluster: ClusterId,
        founders: Vec<FreshNode>,
        /// How far the time of most listed nodes is ahead of this machine's.
        clock_correction_ms: i64,
    },
    /// The result of an attempt to join a cluster.
    Joined(Result<Admission, JoinError>),
}

/// The apply role's progress with a snapshot.
pub(crate) enum SnapshotNews {
    /// The apply role's progress in building a snapshot.
    Making { number: u64, news: MakingNews },
    /// The apply role has read a snapshot chunk, or found it corrupt.
    Read { transfer: u64, result: Result<SnapshotProgress, SnapshotError> },
}

/// What the apply role knows about the blocked clients of all members.
pub(crate) enum BlockedNews {
    /// These unreachable members have blocked clients to skip, or undelivered elements to put back.
    PassOver(Vec<MemberId>),
    /// The members whose clients are blocked or have just been unblocked; sent when that set
    /// changes.
    Waiting(Vec<MemberId>),
    /// A committed entry has unblocked a client of this member.
    Served(MemberId),
}

/// Data to be sent to the other members, outside the log.
pub(crate) enum ForPeers {
    /// Pre-replicate these attachments to the other members before their batch is submitted;
    /// answered by [`Completion::HandedOut`](super::Completion::HandedOut).
    HandOut { client: ClientHandle, attachments: Vec<Attachment> },
    /// The apply role's digest for a consistency check, which all members compute at the same
    /// entry.
    Finding(Finding),
    /// Reports of this node's reads for the other members, and how many earlier ones were dropped.
    Usage { batch: Queued<UsageBatch>, dropped: u64 },
}

/// The results of the checks that precede a recovery from a lost majority.
pub(crate) enum RecoveryNews {
    /// Progress of the liveness probe that precedes an automatic recovery.
    Witnesses(ProbeNews),
    /// The answer to [`ClusterNews::DryRun`](super::ClusterNews::DryRun).
    DryRun(DryRun),
}

/// What the main thread asks of the raft role while the node stops.
pub(crate) enum ShutdownStep {
    /// During shutdown, the main thread asks for this node's view of the cluster.
    Standing(flume::Sender<Standing>),
    /// Shut down gracefully: transfer leadership, then stop.
    Stop,
}

/// The outcome of applying the rest of the log in a forked copy of this process.
pub(crate) enum DryRun {
    Survived,
    /// The copy crashed at this entry, and in this request if it was running one.
    Crashed(Index, Option<crate::engine::state::quarantine::Request>),
    /// The copy ran out of memory through no fault of a request. These entries remain to be tried.
    Interrupted(Vec<crate::raft::types::Entry>),
    /// Forking or waiting for the copy has failed.
    Failed(std::io::Error),
}

/// A client that waits for a report on the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportRequest {
    pub(crate) client: ClientHandle,
}
