//! The state of a node.

/// With Redis's code for what passes.
pub(super) const BEGINS_ANEW: &str =
    "LOADING this node holds other data than the majority, and starts again";

/// The error of all commands on data, and of those that wait.
pub const REMOVED: &str = "NOCLUSTER No Raft Cluster (this node has been removed)";

/// The states of a node: those of RedisRaft, and some of our own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Uninitialized,
    /// Not admitted yet, or admitted and still catching up.
    Joining,
    Up,
    /// A voter that hears neither a leader nor a majority. It waits for them, or for an operator.
    QuorumLost,
    /// The removal of this node is committed, so it serves no client.
    Removed,
    /// The data of this node differ from those of the majority, so it serves no client and starts
    /// again. No other state follows.
    Wrong,
    /// Handing leadership over before it stops.
    Stopping,
    /// Leadership is handed over, or was elsewhere.
    Stopped,
}

impl NodeState {
    pub(super) const ALL: [Self; 8] = [
        Self::Uninitialized,
        Self::Joining,
        Self::Up,
        Self::QuorumLost,
        Self::Removed,
        Self::Wrong,
        Self::Stopping,
        Self::Stopped,
    ];

    /// The value of `raft_state` in INFO.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uninitialized => "uninitialized",
            Self::Joining => "joining",
            Self::Up => "up",
            Self::QuorumLost => "quorum_lost",
            Self::Removed => "removed",
            Self::Wrong => "wrong",
            Self::Stopping | Self::Stopped => "stopping",
        }
    }

    /// The error for all commands on data, in RedisRaft's words; `None` if they are served. A
    /// joining node answers with Redis's own `LOADING`: clients know that it passes and that
    /// nothing was run.
    pub fn refusal(self) -> Option<&'static str> {
        match self {
            // Without a quorum commands wait for it, and time out with the same error as without a
            // leader.
            Self::Up | Self::QuorumLost | Self::Stopping | Self::Stopped => None,
            Self::Uninitialized => Some("NOCLUSTER No Raft Cluster"),
            Self::Joining => Some("LOADING No Raft Cluster (joining now)"),
            Self::Wrong => Some(BEGINS_ANEW),
            Self::Removed => Some(REMOVED),
        }
    }
}
