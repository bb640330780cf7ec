//! The progress of joins, backups and slot migrations, by which the raft role paces writers.

use crate::numbers::{MemberId, Millis};

/// A copy of the data that is being sent while clients write. All sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Transfer {
    /// What the receiver has taken so far.
    pub(crate) delivered: usize,
    /// An estimate of the rest of the snapshot.
    pub(crate) left: usize,
    /// The changes that are kept for the receiver.
    pub(crate) backlog: usize,
    /// Copy-on-write data, apart from the largest value that was preserved whole.
    pub(crate) copies: usize,
    /// While changes are being sent: their total so far, including the backlog.
    pub(crate) changes: Option<usize>,
    /// How much more the transfer may retain, if the node has the memory.
    pub(crate) room: usize,
    /// The size of the next item, if the receiver can only acknowledge all of it.
    pub(crate) next_item: usize,
}

/// The transfers that the apply role sends: a backup or a replica's snapshot, and a slot migration.
pub(crate) type Exports = [Option<Transfer>; 2];

/// The leader's view of a member that is loading a snapshot, or the log after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JoinStatus {
    pub(crate) member: MemberId,
    pub(crate) has_snapshot: bool,
    pub(crate) percent: u64,
    /// `None` while too little has arrived to tell.
    pub(crate) seconds_left: Option<u64>,
    /// For how long writers have had to wait.
    pub(crate) paced_ms: Millis,
}
