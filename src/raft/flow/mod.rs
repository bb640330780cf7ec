//! Flow control: the leader accepts batches no faster than its voters can replicate them.
//!
//! Under sustained writes, a quorum could get arbitrarily far ahead of the other voters. A voter
//! that falls behind the start of the log needs a snapshot, and its clients never learn the outcome
//! of the commands that the snapshot covers. So batches are queued here, in arrival order, while a
//! responsive voter lags too far. A voter that is unresponsive, disconnected, already receiving a
//! snapshot or much slower than the majority (`slow`) does not block anything. One that is merely
//! busy does, even if it sends only keepalives, and so does one that has no room for entries.
//!
//! The caller can also give batches an allowance, while it cannot compact the log, or pause them.

mod allowance;

use std::collections::VecDeque;

pub(crate) use self::allowance::Allowance;
use self::allowance::Limiter;
use super::Raft;
use super::progress::{Progress, ProgressState};
use super::role::Role;
use super::slow::Slowness;
use super::types::{ENTRY_HEADER_BYTES, EntryBody, Index, MemberId, Millis, Payload, Seq, Stream};

/// While batches wait for an allowance, the log advances this many times per election timeout.
const ENTRIES_PER_TIMEOUT: Millis = 4;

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
    limiter: Option<Limiter>,
    is_paused: bool,
}

impl Flow {
    #[inline]
    fn admit(&mut self, queue: (MemberId, Stream), payload: &Payload) -> bool {
        self.limiter
            .as_mut()
            .is_none_or(|it| it.admit(queue, payload.weight() + ENTRY_HEADER_BYTES))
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

    /// Limits what the leader appends until the next call, or lifts the limit.
    pub(crate) fn limit_appends(&mut self, allowance: Option<Allowance>) {
        self.dirty |= !self.flow.held.is_empty();
        let Some(allowance) = allowance else { return self.flow.limiter = None };
        self.flow.limiter.get_or_insert_default().renew(allowance);
        // Requests time out only while the log stands still.
        let due_ms = self.log.last_at_ms() + self.config.election_timeout_ms / ENTRIES_PER_TIMEOUT;
        let is_idle = self.commit_index == self.log.last_index() && self.log_time_ms() >= due_ms;
        if is_idle && !self.flow.held.is_empty() {
            self.tick_entry();
        }
    }

    /// Whether batches have used up their allowance, so that further ones have to wait.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.flow.limiter.as_ref().is_some_and(Limiter::is_overdrawn)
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

    /// Appends a batch, or holds it until the voters have caught up and the allowance covers it.
    ///
    /// Precondition: `seq` follows [`Self::last_taken`].
    pub(super) fn take_batch(
        &mut self,
        origin: MemberId,
        stream: Stream,
        seq: Seq,
        payload: Payload,
    ) {
        if self.flow.held.is_empty()
            && !self.is_held()
            && self.flow.admit((origin, stream), &payload)
        {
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

    /// Appends the held batches that the allowance covers, once all voters have caught up.
    pub(super) fn release_held(&mut self) {
        if self.flow.held.is_empty() || !self.accepts_proposals() || self.is_held() {
            return;
        }
        let mut blocked = Vec::new();
        for batch in std::mem::take(&mut self.flow.held) {
            let queue = (batch.origin, batch.stream);
            if !blocked.contains(&queue) && !self.flow.admit(queue, &batch.payload) {
                blocked.push(queue);
            }
            if blocked.contains(&queue) {
                self.flow.held.push_back(batch);
                continue;
            }
            let HeldBatch { origin, stream, seq, payload } = batch;
            // A member that has since been removed has no watermarks left to deduplicate against.
            if self.configuration().member(origin).is_some() {
                self.append(EntryBody::Batch { origin, stream, seq, payload });
            }
        }
    }
}

#[cfg(test)]
mod tests;
