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
    /// If set, `hold_below` follows the end of the log at this distance in bytes.
    lag_max: Option<usize>,
    /// The batches that have been appended since it last did.
    unmeasured_bytes: usize,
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
        // The log may be truncated before this member leads again.
        self.unmeasured_bytes = self.lag_max.unwrap_or(0);
    }
}

impl Raft {
    /// Makes the leader append batches only while every responsive voter has acknowledged the log
    /// up to `index`.
    pub fn hold_below(&mut self, index: Index) {
        self.dirty |= index < self.flow.hold_below;
        self.flow.hold_below = index;
    }

    /// Makes the leader [hold](Self::hold_below) batches while a responsive voter lacks more than
    /// this much of the log. A burst exceeds that by at most an eighth and one batch.
    pub fn limit_lag(&mut self, bytes: usize) {
        self.flow.lag_max = Some(bytes);
    }

    /// The index that all voters for which flow control waits have acknowledged. Later entries must
    /// stay in the log even beyond its budget, since a single one may exceed that.
    pub(crate) fn awaited_index(&self) -> Index {
        let Role::Leader(leader) = &self.role else { return self.log.last_index() };
        let awaited = leader.peers.iter().filter(|peer| self.is_awaited(peer));
        awaited.map(|peer| peer.match_index).min().unwrap_or(self.log.last_index())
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

    /// Like [`Self::is_held`], after the latest batches.
    fn must_hold(&mut self) -> bool {
        if let Some(bytes) = self.flow.lag_max.filter(|it| self.flow.unmeasured_bytes >= it / 8) {
            (self.flow.hold_below, self.flow.unmeasured_bytes) = (self.index_before_tail(bytes), 0);
        }
        self.is_held()
    }

    fn is_held_by(&self, peer: &Progress) -> bool {
        self.is_beyond_lag_limit(peer) && self.is_awaited(peer)
    }

    fn is_awaited(&self, peer: &Progress) -> bool {
        let timeout_ms = self.config.election_timeout_ms;
        let is_recent = |ms: Millis| ms + timeout_ms > self.now.monotonic_ms;
        // A follower that has no room drops entries, and is probed before it is known to be busy.
        let follows = match peer.state {
            ProgressState::Replicate => true,
            ProgressState::Probe { .. } => {
                !peer.is_cut_off && peer.match_index >= self.log.snapshot_index()
            }
            ProgressState::Snapshot => false,
        };
        let is_responsive = match peer.is_busy {
            true => peer.state != ProgressState::Snapshot && peer.alive_ms.is_some_and(is_recent),
            false => {
                follows
                    && peer.last_heard_ms.is_some_and(is_recent)
                    && self.slowness(peer.id) < Slowness::Unawaited
            }
        };
        is_responsive && self.configuration().is_voter(peer.id)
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
        let may_pass = self.flow.held.is_empty()
            && !self.must_hold()
            && self.flow.admit((origin, stream), &payload);
        let batch = HeldBatch { origin, stream, seq, payload };
        if may_pass {
            self.append_batch(batch);
        } else {
            self.dirty = true;
            self.flow.held.push_back(batch);
        }
    }

    fn append_batch(&mut self, HeldBatch { origin, stream, seq, payload }: HeldBatch) {
        if self.flow.lag_max.is_some() {
            self.flow.unmeasured_bytes += payload.weight() + ENTRY_HEADER_BYTES;
        }
        self.append(EntryBody::Batch { origin, stream, seq, payload });
    }

    /// The last sequence number of a proposal queue that has been appended or is being held.
    pub(super) fn last_taken(&self, origin: MemberId, stream: Stream) -> Seq {
        let mut held = self.flow.held.iter().rev();
        let last = held.find(|batch| (batch.origin, batch.stream) == (origin, stream));
        last.map_or_else(|| self.watermarks.get(origin, stream), |batch| batch.seq)
    }

    /// Appends the held batches that the allowance covers, for as long as the voters keep up.
    pub(super) fn release_held(&mut self) {
        if self.flow.held.is_empty() || !self.accepts_proposals() || self.must_hold() {
            return;
        }
        let mut blocked = Vec::new();
        for batch in std::mem::take(&mut self.flow.held) {
            let queue = (batch.origin, batch.stream);
            if !blocked.contains(&queue)
                && (self.must_hold() || !self.flow.admit(queue, &batch.payload))
            {
                blocked.push(queue);
            }
            if blocked.contains(&queue) {
                self.flow.held.push_back(batch);
                continue;
            }
            // A member that has since been removed has no watermarks left to deduplicate against.
            if self.configuration().member(batch.origin).is_some() {
                self.append_batch(batch);
            }
        }
    }
}

#[cfg(test)]
mod tests;
