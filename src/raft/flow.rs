//! Flow control: the leader accepts batches no faster than its slowest voter can replicate them.
//!
//! Under sustained writes, a quorum could get arbitrarily far ahead of the other voters. A voter
//! that falls behind the start of the log needs a snapshot, and its clients never learn the outcome
//! of the commands that the snapshot covers. So batches are queued here, in arrival order, while a
//! responsive voter lags too far. A voter that is unresponsive, disconnected or already receiving a
//! snapshot does not block anything.

use std::collections::VecDeque;

use super::Raft;
use super::progress::{Progress, ProgressState};
use super::role::Role;
use super::types::{EntryBody, Index, MemberId, Payload, Seq, Stream};

/// A forwarded batch that is waiting to be appended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct HeldBatch {
    origin: MemberId,
    stream: Stream,
    seq: Seq,
    payload: Payload,
}

/// The batches that the leader is holding back. Bounded by each origin's window of uncommitted
/// batches. Empty unless this member is the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Flow {
    /// Every responsive voter must have acknowledged the log up to this index.
    hold_below: Index,
    held: VecDeque<HeldBatch>,
}

impl Flow {
    /// Drops the held batches. Their origins resend them to the next leader.
    pub(crate) fn forget_held(&mut self) {
        self.held.clear();
    }
}

impl Raft {
    /// Makes the leader append batches only while every responsive voter has acknowledged the log
    /// up to `index`.
    pub fn hold_below(&mut self, index: Index) {
        self.dirty |= index < self.flow.hold_below;
        self.flow.hold_below = index;
    }

    /// Whether a responsive voter lags too far behind.
    pub(super) fn is_held(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let answers_since = |peer: &Progress| {
            let patience_ms = self.config.election_timeout_ms;
            peer.last_heard_ms.is_some_and(|ms| ms + patience_ms > self.now.monotonic_ms)
        };
        leader.peers.iter().any(|peer| {
            peer.match_index < self.flow.hold_below
                && peer.state == ProgressState::Replicate
                && answers_since(peer)
                && self.configuration().is_voter(peer.id)
        })
    }

    /// Appends a forwarded batch, or holds it until the voters have caught up.
    ///
    /// Precondition: `seq` follows [`Self::last_taken`].
    pub(super) fn take_batch(
        &mut self,
        origin: MemberId,
        stream: Stream,
        seq: Seq,
        payload: Payload,
    ) {
        if self.flow.held.is_empty() && !self.is_held() {
            self.append(EntryBody::Batch { origin, stream, seq, payload });
        } else {
            self.dirty = true;
            self.flow.held.push_back(HeldBatch { origin, stream, seq, payload });
        }
    }

    /// The last sequence number of a proposal queue that has been appended or is being held.
    pub(super) fn last_taken(&self, origin: MemberId, stream: Stream) -> Seq {
        let mut held = self.flow.held.iter().rev();
        let last = held.find(|batch| (batch.origin, batch.stream) == (origin, stream));
        last.map_or_else(|| self.watermarks.get(origin, stream), |batch| batch.seq)
    }

    /// Appends the held batches once all voters have caught up.
    pub(super) fn release_held(&mut self) {
        if self.flow.held.is_empty() || !self.accepts_proposals() || self.is_held() {
            return;
        }
        for HeldBatch { origin, stream, seq, payload } in std::mem::take(&mut self.flow.held) {
            // A member that has since been removed has no watermarks left to deduplicate against.
            if self.configuration().member(origin).is_some() {
                self.append(EntryBody::Batch { origin, stream, seq, payload });
            }
        }
    }
}

#[cfg(test)]
mod tests;
