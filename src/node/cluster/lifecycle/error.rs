//! The errors with which a node exits.

use crate::net::ring::RingError;

/// Why a node cannot run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    #[error("cannot start a thread: {0}")]
    Thread(#[source] std::io::Error),
    #[error(transparent)]
    Ring(#[from] RingError),
    #[error("a core exited during startup")]
    CoreEnded,
    #[error("the cluster has recovered without this node; restart the node to rejoin")]
    LeftBehind,
    #[error("cannot wait for signals: {0}")]
    Signals(#[source] std::io::Error),
    /// All `join-attempts` have failed, or the node cannot work with its cluster.
    #[error("{0}")]
    NotAdmitted(String),
    #[error("cannot load {0}")]
    NotLoaded(String),
    #[error("cannot restart: {0}")]
    Restart(#[source] std::io::Error),
}
