//! Released items that the node does not use.

use super::{Delivery, OutgoingSnapshots, Round};
use crate::numbers::{Index, MemberId};
use crate::raft::{ProgressState, Raft};

/// The log entries to retain for members that are receiving a snapshot or catching up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pin {
    /// Entries after this index must be retained.
    pub after: Index,
    /// The size of the largest of these members' snapshots.
    pub snapshot_bytes: usize,
}

#[doc(hidden)]
impl OutgoingSnapshots {
    /// The log entries to retain. Members whose log extends past `near_end` count as caught up.
    pub fn pin(&mut self, raft: &Raft, near_end: Index) -> Option<Pin> {
        let after_of = |it: &Delivery| match raft.peer_status(it.peer) {
            // It has read the snapshot, and has not reported yet that it is installed.
            Some(peer) if peer.state == ProgressState::Snapshot => Some(it.after),
            Some(peer) => Some(Index(peer.next_index.0.saturating_sub(1))),
            None => None,
        };
        self.catching_up.retain(|it| after_of(it).is_some_and(|after| after < near_end));
        let catching_up = self
            .catching_up
            .iter()
            .filter_map(|it| Some(Pin { after: after_of(it)?, snapshot_bytes: it.read }));
        let sending = match &self.round {
            Some(Round::Sending(it)) => {
                Some(Pin { after: it.last_index, snapshot_bytes: it.snapshot_bytes() })
            }
            _ => None,
        };
        sending.into_iter().chain(catching_up).reduce(|a, b| Pin {
            after: a.after.min(b.after),
            snapshot_bytes: a.snapshot_bytes.max(b.snapshot_bytes),
        })
    }

    /// Cancels all transfers, because the log can no longer be retained for their receivers, which
    /// now need a newer snapshot. Returns those receivers.
    pub fn take_outrun(&mut self) -> Vec<MemberId> {
        self.catching_up.clear();
        match self.end_round() {
            Some(Round::Sending(sending)) => sending.receivers.iter().map(|it| it.peer).collect(),
            _ => Vec::new(),
        }
    }
}
