//! Payloads of the messages about finding and joining a cluster.

use std::sync::Arc;

use crate::backup::cold_start::Inventory;
use crate::net::peer::ClusterKey;
use crate::numbers::{ClusterId, MemberId};
use crate::raft::FreshNode;

/// The results so far of polling the nodes listed in `--peers`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed {
    /// The nodes without a cluster, this one included.
    pub(crate) seen: Vec<FreshNode>,
    /// A listed node belongs to a cluster, or a cluster member has connected to this node.
    pub(crate) sees_cluster: bool,
    /// This node wants to join a cluster, because of its options or because a member has connected
    /// to it.
    pub(crate) is_looking: bool,
    /// No reachable node has data, so this one waits for the others or for an operator.
    pub(crate) waits_for_others: bool,
    /// Why this node is not in a cluster yet, for the operator.
    pub(crate) waiting: String,
    /// Published together with `seen`, so that no node agrees on the list without knowing it.
    pub(crate) file: LoadFile,
    pub(crate) inventory: Option<Arc<Inventory>>,
    /// The error for a pending RAFT.CLUSTER INIT, if it would load the wrong data.
    pub(crate) init_refusal: Option<&'static str>,
}

/// Whether a listed node has a file for `--load`. It is checked only once: if it could change, two
/// nodes might each find that they are the first to have the file. The greatest value is loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LoadFile {
    #[default]
    NotConfigured,
    Missing,
    /// A folder that has not been read yet.
    Folder,
    /// The time stamp of the newest intact backup in a folder.
    Backup(u64),
    Present,
}

/// The answer of a cluster that admits a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Admission {
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    /// The members at admission: id and peer address.
    pub(crate) peers: Vec<(MemberId, String)>,
    /// `None` if the cluster's level does not require a key yet.
    pub(crate) key: Option<ClusterKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("not admitted to a cluster in {rounds} rounds: {reason}")]
    NotAdmitted { rounds: u64, reason: String },
    #[error("failed to connect to cluster for join, please check logs")]
    Unreachable,
    #[error("{0}")]
    Refused(String),
    /// This node's configuration conflicts with the cluster, so it must exit.
    #[error("not joining: {0}")]
    Conflict(String),
}
