//! The snapshot that this node is receiving, if any.
//!
//! This module tracks which snapshot it is, and how much of it has arrived and been read. The raft
//! role forwards the chunks to the apply role and acknowledges them. At the end, consensus decides
//! whether the state that the apply role has built replaces the current one.

use crate::level::{LEVELS, Level};
use crate::net::frame::{SnapshotBody, SnapshotMessage};
use crate::numbers::{Index, MemberId};
use crate::raft::SnapshotState;
use crate::raft::types::Payload;
use crate::snapshot::{SnapshotError, read_consensus};

#[derive(Default)]
pub(crate) struct IncomingSnapshot {
    receiving: Option<Receiving>,
    /// The number of the newest transfer, by which the apply role tells transfers apart.
    number: u64,
    /// The sender of the newest transfer; cleared when a snapshot has arrived completely.
    begun_by: Option<MemberId>,
    pub(crate) received: u64,
    /// Last index and size of the newest snapshot that was read to its end.
    pub(crate) newest: Option<(Index, u64)>,
}

struct Receiving {
    from: MemberId,
    state: SnapshotState,
    next_sequence: u64,
    read: u64,
    /// The size of all chunks that have arrived.
    bytes: u64,
}

/// What to do with a chunk that has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Arrived {
    /// It starts a snapshot. `is_again` is set if its sender has aborted the previous one.
    First { transfer: u64, is_again: bool },
    /// Forward it to the apply role.
    Next { transfer: u64, payload: Payload },
    /// Drop it: it belongs to an aborted snapshot.
    Stray,
}

impl IncomingSnapshot {
    pub(crate) fn is_busy(&self) -> bool {
        self.receiving.is_some()
    }

    /// The consensus state of the snapshot, and the size of the chunks that have arrived.
    pub(crate) fn progress(&self) -> Option<(&SnapshotState, u64)> {
        self.receiving.as_ref().map(|it| (&it.state, it.bytes))
    }

    /// Registers a chunk.
    pub(crate) fn arrived(
        &mut self,
        from: MemberId,
        last_index: Index,
        sequence: u64,
        payload: Payload,
    ) -> Result<Arrived, SnapshotError> {
        if sequence == 0 {
            self.receiving = None;
            self.number += 1;
            let state = read_consensus(payload.as_slice())?;
            if state.last_index != last_index {
                return Err(SnapshotError::Value);
            }
            let bytes = payload.len() as u64;
            self.receiving = Some(Receiving { from, state, next_sequence: 1, read: 1, bytes });
            let is_again = self.begun_by.replace(from) == Some(from);
            return Ok(Arrived::First { transfer: self.number, is_again });
        }
        let Some(receiving) = &mut self.receiving else { return Ok(Arrived::Stray) };
        let is_next = receiving.from == from
            && receiving.state.last_index == last_index
            && receiving.next_sequence == sequence;
        if !is_next {
            return Ok(Arrived::Stray);
        }
        receiving.next_sequence += 1;
        receiving.bytes += payload.len() as u64;
        Ok(Arrived::Next { transfer: self.number, payload })
    }

    /// Records that the apply role has read one more chunk; returns the acknowledgement for the
    /// sender.
    pub(crate) fn read(&mut self, transfer: u64, to_from: MemberId) -> Option<SnapshotMessage> {
        let receiving = self.receiving.as_mut().filter(|_| transfer == self.number)?;
        receiving.read += 1;
        self.acknowledgement(to_from)
    }

    /// The acknowledgement of all chunks read so far. `me` is this node.
    pub(crate) fn acknowledgement(&self, me: MemberId) -> Option<SnapshotMessage> {
        let receiving = self.receiving.as_ref()?;
        Some(SnapshotMessage {
            from: me,
            to: receiving.from,
            last_index: receiving.state.last_index,
            body: SnapshotBody::Read { chunks: receiving.read },
        })
    }

    /// The cluster's level at the last entry of the snapshot that is being received.
    pub(crate) fn level(&self) -> Option<Level> {
        self.receiving.as_ref().map(|it| Level::announced(it.state.announced(LEVELS)))
    }

    /// Ends the transfer; returns its sender and the state for consensus.
    pub(crate) fn take(&mut self, transfer: u64) -> Option<(MemberId, SnapshotState)> {
        if transfer != self.number {
            return None;
        }
        let Receiving { from, state, bytes, .. } = self.receiving.take()?;
        self.begun_by = None;
        self.newest = Some((state.last_index, bytes));
        Some((from, state))
    }

    /// Ends a transfer that has become unnecessary, because this node's commit index has reached
    /// the snapshot's last index. Returns the sender and that index.
    pub(crate) fn take_overtaken(&mut self, commit_index: Index) -> Option<(MemberId, Index)> {
        let overtaken = self.receiving.take_if(|it| it.state.last_index <= commit_index)?;
        Some((overtaken.from, overtaken.state.last_index))
    }

    /// Drops the transfer.
    pub(crate) fn abandon(&mut self) {
        self.receiving = None;
    }

    /// Handles a broken link to `peer`; returns whether a transfer has ended with it.
    pub(crate) fn forget(&mut self, peer: MemberId) -> bool {
        let is_from = self.receiving.as_ref().is_some_and(|receiving| receiving.from == peer);
        if is_from {
            self.receiving = None;
        }
        is_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::numbers::Term;
    use crate::raft::types::Configuration;
    use crate::snapshot::write_consensus;
    use std::sync::Arc;

    const SENDER: MemberId = MemberId(1);
    const ME: MemberId = MemberId(2);

    fn first_chunk(last_index: u64) -> Payload {
        write_consensus(&SnapshotState {
            last_index: Index(last_index),
            last_term: Term(1),
            last_at_ms: 0,
            configuration: Arc::new(Configuration::default()),
            watermarks: Vec::new(),
        })
    }

    fn chunks_read(message: Option<SnapshotMessage>) -> Option<u64> {
        match message?.body {
            SnapshotBody::Read { chunks } => Some(chunks),
            _ => None,
        }
    }

    #[test]
    fn chunks_are_taken_in_order_from_the_one_who_began() {
        let mut incoming = IncomingSnapshot::default();
        let begun = incoming.arrived(SENDER, Index(9), 0, first_chunk(9));
        assert_eq!(begun, Ok(Arrived::First { transfer: 1, is_again: false }));
        assert_eq!(chunks_read(incoming.acknowledgement(ME)), Some(1));
        let mut arrive = |from, index, sequence| {
            incoming.arrived(MemberId(from), Index(index), sequence, Payload::empty())
        };
        for (from, index, sequence) in [(3, 9, 1), (1, 8, 1), (1, 9, 2)] {
            assert_eq!(arrive(from, index, sequence), Ok(Arrived::Stray));
        }
        assert!(matches!(arrive(1, 9, 1), Ok(Arrived::Next { transfer: 1, .. })));
        assert_eq!(arrive(1, 9, 1), Ok(Arrived::Stray));
        assert_eq!(chunks_read(incoming.read(1, ME)), Some(2));
        assert_eq!(incoming.take(1).map(|(from, _)| from), Some(SENDER));
        assert!(!incoming.is_busy());
    }

    #[test]
    fn a_new_snapshot_replaces_the_one_in_flight() {
        let mut incoming = IncomingSnapshot::default();
        assert!(incoming.arrived(SENDER, Index(9), 0, first_chunk(9)).is_ok());
        let begun = incoming.arrived(MemberId(3), Index(12), 0, first_chunk(12));
        assert_eq!(begun, Ok(Arrived::First { transfer: 2, is_again: false }));
        assert_eq!(incoming.read(1, ME), None, "that was a chunk of the former");
        assert!(incoming.take(1).is_none());
        assert!(!incoming.forget(SENDER));
        assert!(incoming.forget(MemberId(3)));
        assert!(!incoming.is_busy());
    }

    #[test]
    fn a_transfer_that_the_log_has_overtaken_is_dropped() {
        let mut incoming = IncomingSnapshot::default();
        assert_eq!(incoming.take_overtaken(Index(100)), None);
        assert!(incoming.arrived(SENDER, Index(9), 0, first_chunk(9)).is_ok());
        assert_eq!(incoming.take_overtaken(Index(8)), None);
        assert!(incoming.is_busy());
        assert_eq!(incoming.take_overtaken(Index(9)), Some((SENDER, Index(9))));
        assert!(!incoming.is_busy());
        let late = incoming.arrived(SENDER, Index(9), 1, Payload::empty());
        assert_eq!(late, Ok(Arrived::Stray));
    }

    #[test]
    fn a_beginning_that_is_damaged_or_of_another_snapshot_is_refused() {
        let mut incoming = IncomingSnapshot::default();
        assert!(incoming.arrived(SENDER, Index(9), 0, Payload::empty()).is_err());
        assert!(incoming.arrived(SENDER, Index(9), 0, first_chunk(8)).is_err());
        assert!(!incoming.is_busy());
    }
}
