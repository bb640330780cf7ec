//! Payloads of the messages about building and reading snapshots.

use crate::numbers::Index;
use crate::raft::types::Payload;

/// The raft role's instructions to the apply role for building a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MakingOrder {
    /// Start a snapshot of the current state, aborting any that is in progress. `given_up` counts
    /// the consecutive snapshots that exceeded the copy-on-write limit.
    Begin { given_up: u32 },
    /// Flow control: the chunks of this snapshot may total up to `bytes`.
    Grant { bytes: u64 },
    /// The snapshot is not needed any more.
    End,
}

/// The apply role's progress in building a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MakingNews {
    /// The snapshot holds the state after `last_index`. No chunk is built before a grant.
    Begun { last_index: Index },
    /// The next chunks.
    Made {
        chunks: Vec<Payload>,
        /// The size of all chunks: an estimate, and exact once they are complete.
        estimated_bytes: usize,
        is_complete: bool,
    },
    /// The snapshot has exceeded the copy-on-write limit and is aborted. No more chunks follow.
    GivenUp,
}

/// The apply role's progress in reading a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotProgress {
    Reading,
    /// The whole snapshot is read, and its state is ready to be installed.
    Complete {
        last_index: Index,
    },
}
