//! Flow control: the leader accepts batches no faster than its voters can replicate them.
//!
//! Under sustained writes, a quorum could get arbitrarily far ahead of the other voters. A voter
//! that falls behind the start of the log needs a snapshot, and its clients never learn the outcome
//! of the commands that the snapshot covers. So batches are queued here, in arrival order, while a
//! responsive voter lags too far. A voter that is unresponsive, disconnected, already receiving a
//! snapshot or much slower than the majority (`slow`) does not block anything. One that is merely
//! busy does, even if it sends only keepalives, and so does one that has no room for entries.
//!
//! The caller can also limit the rate of batches, while it cannot compact the log, or pause them.

use std::collections::VecDeque;

use super::Raft;
use super::progress::{Progress, ProgressState};
use super::role::Role;
use super::slow::Slowness;
use super::types::{ENTRY_HEADER_BYTES, EntryBody, Index, MemberId, Millis, Payload, Seq, Stream};

/// Credit and debt are limited to this many refills. The first bounds a burst, and the second how
/// long a proposal queue waits for its turn.
const REFILLS_MAX: isize = 32;

/// How many of the entries that a peer lacks are examined to tell whose they are.
const SAMPLED_ENTRIES: u64 = 256;

/// A batch that is waiting to be appended.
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
    /// Under a rate limit, the bytes that may still be appended.
    credit: Option<isize>,
    is_paused: bool,
}

impl Flow {
    fn has_credit(&self) -> bool {
        self.credit.is_none_or(|bytes| bytes > 0)
    }

    fn spend(&mut self, payload: &Payload) {
        if let Some(credit) = &mut self.credit {
            *credit = credit.saturating_sub_unsigned(payload.weight() + ENTRY_HEADER_BYTES);
        }
    }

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

    /// Makes the leader hold all batches, or ends that.
    pub(crate) fn pause_appends(&mut self, is_paused: bool) {
        self.dirty |= self.flow.is_paused && !is_paused;
        self.flow.is_paused = is_paused;
    }

    /// Lets the leader append `refill` more bytes of batches, or any amount. Called at a fixed
    /// interval, this limits their rate.
    pub(crate) fn limit_rate(&mut self, refill: Option<usize>) {
        self.flow.credit = refill.map(|bytes| {
            let bytes = bytes.clamp(1, (isize::MAX / (2 * REFILLS_MAX)) as usize) as isize;
            let most = bytes * REFILLS_MAX;
            self.flow.credit.unwrap_or(most).clamp(-most, most) + bytes
        });
        self.dirty |= !self.flow.held.is_empty();
    }

    /// The size of this node's uncommitted batches, and of those that it holds for other members.
    pub(crate) fn proposed_bytes(&self) -> usize {
        let forwarded = self.flow.held.iter().filter(|batch| batch.origin != self.id);
        self.origin.bytes() + forwarded.map(|batch| batch.payload.weight()).sum::<usize>()
    }

    /// Whether appends are paused, or a responsive voter lags too far behind.
    pub(super) fn is_held(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        self.flow.is_paused || leader.peers.iter().any(|peer| self.is_held_by(peer))
    }

    fn is_held_by(&self, peer: &Progress) -> bool {
        let timeout_ms = self.config.election_timeout_ms;
        let is_recent = |ms: Millis| ms + timeout_ms > self.now.monotonic_ms;
        // A follower that has no room drops entries, and is probed before it is known to be busy.
        let follows = || match peer.state {
            ProgressState::Replicate => true,
            ProgressState::Probe { .. } => {
                !peer.is_cut_off && peer.match_index >= self.log.snapshot_index()
            }
            ProgressState::Snapshot => false,
        };
        let is_awaited = || match peer.is_busy {
            true => peer.state != ProgressState::Snapshot && peer.alive_ms.is_some_and(is_recent),
            false => {
                follows()
                    && peer.last_heard_ms.is_some_and(is_recent)
                    && self.slowness(peer.id) < Slowness::Unawaited
            }
        };
        self.is_beyond_lag_limit(peer) && is_awaited() && self.configuration().is_voter(peer.id)
    }

    /// Whether `peer` is to blame that batches have to wait: a quorum, which has `reached`, would
    /// let them pass.
    pub(super) fn is_held_only_by(&self, peer: &Progress, reached: Index) -> bool {
        reached >= self.flow.hold_below && self.is_held_by(peer) && !self.lags_on_own_batches(peer)
    }

    /// Whether `peer` has itself proposed most of what it lacks. A follower whose clients saturate
    /// the cluster always lags like that, since it has the most work, and its acknowledgements
    /// queue behind its proposals.
    fn lags_on_own_batches(&self, peer: &Progress) -> bool {
        let indexes = (1..=SAMPLED_ENTRIES).map(|offset| Index(peer.match_index.0 + offset));
        let (mut own, mut others) = (0, 0);
        for entry in indexes.map_while(|index| self.log.get(index)) {
            match entry.body {
                EntryBody::Batch { origin, .. } if origin == peer.id => own += entry.bytes(),
                _ => others += entry.bytes(),
            }
        }
        own > others
    }

    pub(super) fn is_beyond_lag_limit(&self, peer: &Progress) -> bool {
        peer.match_index < self.flow.hold_below
    }

    /// Appends a batch, or holds it until the voters have caught up and the rate limit allows it.
    ///
    /// Precondition: `seq` follows [`Self::last_taken`].
    pub(super) fn take_batch(
        &mut self,
        origin: MemberId,
        stream: Stream,
        seq: Seq,
        payload: Payload,
    ) {
        if self.flow.held.is_empty() && self.flow.has_credit() && !self.is_held() {
            self.flow.spend(&payload);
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
        while !self.flow.held.is_empty() && self.flow.has_credit() {
            self.release_round();
        }
    }

    /// Under a rate limit, appends only one batch per proposal queue, so that no queue times out
    /// behind another.
    fn release_round(&mut self) {
        let mut served = Vec::new();
        for batch in std::mem::take(&mut self.flow.held) {
            if served.contains(&(batch.origin, batch.stream)) {
                self.flow.held.push_back(batch);
                continue;
            }
            let HeldBatch { origin, stream, seq, payload } = batch;
            served.extend(self.flow.credit.map(|_| (origin, stream)));
            self.flow.spend(&payload);
            // A member that has since been removed has no watermarks left to deduplicate against.
            if self.configuration().member(origin).is_some() {
                self.append(EntryBody::Batch { origin, stream, seq, payload });
            }
        }
    }
}

#[cfg(test)]
mod tests;
