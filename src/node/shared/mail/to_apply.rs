//! Messages to the apply role, by subject.

use std::ops::Range;

use crate::engine::base::reply::Protocol;
use crate::engine::state::pubsub::{Change, Question};
use crate::engine::state::tracking::{self};
use crate::level::Level;
use crate::net::frame::UsageBatch;
use crate::node::shared::mail::ClientHandle;
use crate::node::shared::mail::pass::{Pending, Run};
use crate::node::shared::mail::payloads::migration::Order;
use crate::node::shared::mail::payloads::snapshot::MakingOrder;
use crate::node::shared::mail::payloads::transfer::FromReplica;
use crate::node::shared::mail::queued::Queued;
use crate::node::shared::mail::to_raft::ReportRequest;
use crate::node::shared::stats::report::RaftReport;
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::Lease;
use crate::raft::types::{Entry, Payload};

/// Messages to the apply role.
pub(crate) enum ToApply {
    /// One pass of a net role, in ticket order. It always arrives before the raft role's decision
    /// on that ticket.
    Pending(Box<Pending>),
    /// The decisions of consensus in one pass.
    Run(Box<Run>),
    /// The read lease was renewed, or covers more uncommitted entries. `pending` has those that no
    /// earlier message of this term listed. `valid_ms` is on the lease clock, and starts when the
    /// log clock was estimated.
    Lease {
        lease: Lease,
        valid_ms: Range<Millis>,
        pending: Vec<Entry>,
        is_new_term: bool,
    },
    /// Reads need a read index again.
    LeaseEnded,
    Snapshot(SnapshotOrder),
    Cluster(ClusterNews),
    Request(ApplyRequest),
    Clients(ClientChange),
    Background(BackgroundNews),
}

subjects! {
    ToApply:
    Snapshot(SnapshotOrder),
    Cluster(ClusterNews),
    Request(ApplyRequest),
    Clients(ClientChange),
    Background(BackgroundNews),
}

/// The steps of building a snapshot, or of replacing the state with one.
pub(crate) enum SnapshotOrder {
    /// An instruction for building a snapshot for other members.
    Make { number: u64, order: MakingOrder },
    /// A snapshot from another member starts. It replaces any that is partly read.
    Begin { transfer: u64 },
    /// The next chunk of that snapshot.
    Read { transfer: u64, payload: Payload },
    /// Consensus has accepted the snapshot, so the engine must install it too.
    Install { transfer: u64, level: Level },
    /// The snapshot being received is dropped.
    Drop,
    /// Free all keys, and serve no reads until a snapshot is installed.
    DiscardState,
}

/// What the raft role knows about the cluster, apart from the log.
pub(crate) enum ClusterNews {
    /// This node is the only voter after a forced recovery. The new cluster starts with the entry
    /// at `index`.
    Recovered { index: Index },
    /// Test in a forked copy whether these entries, which follow the last run, can be applied
    /// without a crash.
    DryRun(Vec<Entry>),
    /// This node has been removed, and may never receive the entry that removes it.
    Removed,
    /// On the leader: the members that are unreachable or have left, each with the highest commit
    /// index that it can have learned.
    Silent(Vec<(MemberId, Index)>),
    /// Reports of another member's reads.
    Usage(Queued<UsageBatch>),
}

/// A client's command that needs the engine, but no entry.
pub(crate) enum ApplyRequest {
    /// Reset the statistics of commands and keys.
    ResetStats,
    /// A client wants the digest of the state.
    Digest { client: ClientHandle, protocol: Protocol },
    /// Run a read on the local state, bypassing consensus, and answer the client.
    Execute { client: ClientHandle, protocol: Protocol, database: u8, words: Vec<Vec<u8>> },
    /// A client asks about the subscriptions of this node (PUBSUB).
    Pubsub { client: ClientHandle, protocol: Protocol, question: Question },
    /// HOTKEYS GET, which waits for the counts of these members.
    Hotkeys(ClientHandle, Protocol, Vec<MemberId>),
    /// A client's request for a report on the node, with the raft role's part.
    Report(ReportRequest, Box<RaftReport>),
}

/// A change in what the engine must send to clients of this node.
pub(crate) enum ClientChange {
    /// Clients of a net role have changed their subscriptions.
    Subscriptions(Vec<Change>),
    /// An event on a Redis replica's connection.
    Replica(ClientHandle, FromReplica),
    /// A client has turned tracking on or off.
    Tracking(tracking::Change),
    /// The maximum number of keys that are remembered for tracking clients; 0 is no limit.
    TrackedKeysMax(usize),
}

/// News from the threads and tasks that work for the apply role.
pub(crate) enum BackgroundNews {
    /// The compression worker has finished its job.
    Compressed,
    /// From the task that sends a slot migration.
    Migration(Order),
}
