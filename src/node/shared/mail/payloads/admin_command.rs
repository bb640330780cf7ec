//! The administrators' commands that the raft role carries out.

use crate::level::Level;
use crate::node::shared::mail::payloads::membership::Ready;
use crate::numbers::{Boot, ClusterId, MemberId, Millis};
use crate::raft::LogId;
use crate::raft::types::Applicant;

/// Administrators' commands, named as in RedisRaft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminCommand {
    /// RAFT.CLUSTER INIT `[id]` `[NOW]`. NOW bootstraps even if a running cluster still expects a
    /// member at this address.
    Init { cluster: Option<ClusterId>, at_once: bool },
    /// RAFT.CLUSTER JOIN address...
    Join { addresses: Vec<String> },
    /// RAFT.CLUSTER STATE, with which the nodes listed in `--peers` poll each other.
    State,
    /// RAFT.CLUSTER FORCE-RECOVER cluster last-log-id ACCEPT-DATA-LOSS
    ForceRecover { cluster: ClusterId, last: LogId },
    /// RAFT.CLUSTER MAKE-WAY cluster id last-log-id, sent by a survivor that wants to recover the
    /// cluster.
    MakeWay { cluster: ClusterId, id: MemberId, last: LogId },
    /// RAFT.NODE ENDS id boot `[ASK]`, sent by a node that is shutting down.
    Ends { id: MemberId, boot: Boot, asks: bool },
    /// RAFT.NODE ADD, sent by a process that wants to join, with the highest level that it
    /// supports.
    Admit(Applicant, Level),
    /// RAFT.NODE REMOVE id
    Remove { id: MemberId },
    /// RAFT.TRANSFER_LEADER `[id]`
    Transfer { target: Option<MemberId> },
    /// FAILOVER
    Failover { target: Option<FailoverTarget>, timeout_ms: Option<Millis> },
    /// FAILOVER ABORT
    AbortFailover,
    /// CLUSTER FAILOVER `[FORCE|TAKEOVER]`
    TakeOver { force: bool },
    /// SENTINEL FAILOVER: a leader transfers leadership, and a follower takes it over.
    HandOver,
    /// CLUSTER FORGET id, in lower case
    Forget { node: String },
    /// RAFT.DEBUG EXEC command
    Execute { database: u8, words: Vec<Vec<u8>> },
    /// RAFT.TIMEOUT_NOW
    TimeoutNow,
    /// RAFT.DEBUG COMPACT
    Compact,
    /// CONFIG RESETSTAT
    ResetStats,
    /// RAFT.WAIT_READY timeout `[SERVES|ROLL]`
    WaitReady { timeout_ms: Millis, goal: Ready },
    /// WAIT replicas timeout; a `timeout_ms` of 0 waits forever.
    AwaitReplicas { wanted: usize, timeout_ms: Millis },
    /// RAFT.DEBUG DIGEST
    Digest,
    /// RAFT.SHARDGROUP LINK address
    LinkShard { address: String },
}

/// The client address of the member that FAILOVER should make the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailoverTarget {
    pub(crate) host: String,
    pub(crate) port: i64,
}
