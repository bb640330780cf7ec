//! Log compaction. Three rules drop applied entries:
//!
//! - The log stays within its budget ([`Compactor::enforce_budget`]).
//! - The log of an idle node is no larger than the data ([`Compactor::trim_idle`]).
//! - Entries that all members have are dropped early ([`drop_replicated`]). A log that grows to its
//!   budget keeps taking fresh memory, which the kernel must zero and no cache holds. Only the
//!   leader knows how far the members are, so it announces the index that all have reached. An
//!   absent member holds that index back, and the log grows for it. With an eviction policy, even a
//!   short log loses its start, so that new members get a snapshot. The entries after a periodic
//!   snapshot are exempt from this rule.

use crate::base::limits::{
    IDLE_LOG_BYTES, LOG_CHECK_BYTES, LOG_DROP_ENTRIES, LOG_SHORT_BYTES, LOG_TAIL_SHARE,
};
use crate::level::RECEIVED;
use crate::node::cluster::snapshots::outgoing::OutgoingSnapshots;
use crate::numbers::{Index, Seq};
use crate::raft::{ProgressState, Raft};

/// The size of a log, or a limit for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogBudget {
    pub(crate) bytes: usize,
    pub(crate) entries: u64,
}

impl LogBudget {
    const ZERO: Self = Self { bytes: 0, entries: 0 };

    fn max(self, other: Self) -> Self {
        let (bytes, entries) = (self.bytes.max(other.bytes), self.entries.max(other.entries));
        Self { bytes, entries }
    }

    /// How far a voter may lag before the leader holds batches: half of what compaction leaves. It
    /// then needs no snapshot, even after a change of leader.
    pub(crate) fn lag_bytes(self) -> usize {
        self.share().bytes / 2
    }

    /// The part of this budget that compaction leaves in the log.
    pub(crate) fn share(self) -> Self {
        Self {
            bytes: self.bytes / LOG_TAIL_SHARE,
            entries: self.entries.div_ceil(LOG_TAIL_SHARE as u64),
        }
    }
}

pub(super) struct Compactor {
    /// The log is not examined again until it exceeds this.
    compact_above: LogBudget,
    /// It is also examined again once this index is applied and replicated, since the entries up to
    /// there may be few and huge.
    wanted_through: Option<Index>,
    /// The log is being dropped up to this index, one part per pass.
    dropping_through: Index,
    /// The smallest size of the log since [`Self::keep_short`] last acted.
    shortest_bytes: usize,
}

impl Compactor {
    pub(crate) fn new() -> Self {
        Self {
            compact_above: LogBudget::ZERO,
            wanted_through: None,
            dropping_through: Index::ZERO,
            shortest_bytes: 0,
        }
    }

    /// Keeps the applied part of the log within `budget`. Compaction leaves a share of the budget,
    /// so that a follower that was away briefly needs no snapshot.
    ///
    /// Entries that have not been sent to a follower are also kept, within the budget. Entries that
    /// follow a snapshot in transfer are always kept, since `pacing` bounds them. So are those that
    /// a voter lacks, as long as flow control does.
    pub(crate) fn enforce_budget(
        &mut self,
        raft: &mut Raft,
        outgoing: &OutgoingSnapshots,
        budget: LogBudget,
        applied: Index,
    ) {
        if raft.first_index() <= self.dropping_through {
            return self.drop_some(raft, budget);
        }
        let free_through = || applied.min(raft.awaited_index());
        if self.wanted_through.take_if(|it| *it <= free_through()).is_some() {
            self.compact_above = LogBudget::ZERO;
        }
        let bound = budget.max(self.compact_above);
        if raft.log_bytes() <= bound.bytes && raft.log_entries() <= bound.entries {
            return;
        }
        if outgoing.is_beginning() {
            return;
        }
        let LogBudget { bytes, entries } = budget;
        let share = budget.share();
        let tail = index_before_tail(raft, share);
        // At least one share is dropped, so that the log is not scanned for every entry.
        let rest = LogBudget { bytes: bytes - share.bytes, entries: entries - share.entries };
        let dispensable = index_before_tail(raft, rest);
        let mut through = tail.min(free_through());
        self.wanted_through = (through < tail).then_some(tail);
        for peer in raft.status().peers {
            if peer.state != ProgressState::Snapshot {
                through = through.min(peer.next_index.previous().max(dispensable));
            }
        }
        self.dropping_through = outgoing.retained_after().map_or(through, |it| it.min(through));
        self.drop_some(raft, budget);
    }

    /// Runs [`drop_replicated`] between ticks if the log grows fast. A tick's worth of large values
    /// can be tens of megabytes, and a log that swings by that much keeps taking page faults.
    pub(crate) fn keep_short(
        &mut self,
        raft: &mut Raft,
        outgoing: &OutgoingSnapshots,
        applied: Index,
    ) {
        self.shortest_bytes = self.shortest_bytes.min(raft.log_bytes());
        if raft.log_bytes() >= self.shortest_bytes + LOG_CHECK_BYTES {
            drop_replicated(raft, outgoing, applied, false);
            self.shortest_bytes = raft.log_bytes();
        }
    }

    /// Keeps the log of an idle node no larger than the data, because beyond that size a snapshot
    /// is the cheaper way to catch up.
    pub(crate) fn trim_idle(
        &mut self,
        raft: &mut Raft,
        outgoing: &OutgoingSnapshots,
        budget: LogBudget,
        data_bytes: usize,
        applied: Index,
    ) {
        if outgoing.is_busy() {
            return;
        }
        let kept = data_bytes.max(IDLE_LOG_BYTES);
        let bytes = budget.bytes.min(kept.saturating_mul(LOG_TAIL_SHARE));
        self.reset_threshold(outgoing);
        self.enforce_budget(raft, outgoing, LogBudget { bytes, ..budget }, applied);
    }

    /// Makes [`Self::enforce_budget`] examine the log again, unless a member is still receiving a
    /// snapshot. The entries that were kept for a transfer may no longer be needed.
    pub(crate) fn reset_threshold(&mut self, outgoing: &OutgoingSnapshots) {
        if !outgoing.is_waited_for() {
            self.compact_above = LogBudget::ZERO;
        }
    }

    /// Drops the next part of the entries. Freeing many small entries at once would cause a pause.
    fn drop_some(&mut self, raft: &mut Raft, budget: LogBudget) {
        let part = Index(raft.first_index().0 - 1 + LOG_DROP_ENTRIES);
        raft.compact(self.dropping_through.min(part));
        let share = budget.share();
        self.compact_above = LogBudget {
            bytes: raft.log_bytes() + share.bytes / 2,
            entries: raft.log_entries().saturating_add(share.entries / 2),
        };
    }
}

/// Drops the applied entries that all members have. On the leader, announces how far that is.
pub(super) fn drop_replicated(
    raft: &mut Raft,
    outgoing: &OutgoingSnapshots,
    applied: Index,
    shares_usage: bool,
) {
    let (first, received) = (raft.first_index(), raft.announced(RECEIVED).0);
    if received >= first.0 {
        let part = received.min(first.0 + LOG_DROP_ENTRIES);
        let part = outgoing.kept_index.map_or(part, |kept| part.min(kept.0));
        return drop_through(raft, outgoing, Index(part).min(applied));
    }
    let is_long = raft.log_bytes() > LOG_SHORT_BYTES;
    // A new member would replay a complete log, which has no reads. A snapshot has the usage bits.
    let forces_snapshots = first == Index(1) && shares_usage;
    if raft.is_leader() && (is_long || forces_snapshots) {
        let least = raft.status().peers.iter().fold(applied, |it, peer| it.min(peer.match_index));
        if least >= first {
            raft.announce(RECEIVED, Seq(least.0));
        }
    }
}

/// Drops the entries up to `applied` that no follower needs, either now or after the snapshot that
/// it is receiving.
pub(super) fn drop_through(raft: &mut Raft, outgoing: &OutgoingSnapshots, applied: Index) {
    if outgoing.is_beginning() {
        return;
    }
    let status = raft.status();
    let following = status.peers.iter().filter(|it| it.state == ProgressState::Replicate);
    let received = following.map(|peer| peer.match_index).min();
    let applied = received.map_or(applied, |index| index.min(applied)).min(raft.awaited_index());
    raft.compact(outgoing.retained_after().map_or(applied, |after| after.min(applied)));
}

/// The first index after which the rest of the log fits into `tail`.
fn index_before_tail(raft: &Raft, tail: LogBudget) -> Index {
    let last = raft.first_index().0 - 1 + raft.log_entries();
    let by_entries = Index(last.saturating_sub(tail.entries));
    raft.index_before_tail(tail.bytes).max(by_entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::numbers::{MemberId, Ticket};
    use crate::raft::types::{Member, Payload};
    use crate::raft::{Config, Now};

    /// The only voter of a cluster, with `count` small committed batches in its log.
    fn raft_with(count: u64) -> Raft {
        let config = Config {
            election_timeout_ms: 100,
            heartbeat_interval_ms: 20,
            append_bytes_max: 1 << 20,
            inflight_messages_max: 8,
            inflight_bytes_max: 1 << 20,
            no_leader_timeout_ms: 500,
            seed: 1,
        };
        let own = Member {
            id: MemberId(1),
            slot: "a".to_owned(),
            boot: 1,
            client_address: String::new(),
            peer_address: String::new(),
            observer: false,
        };
        let mut raft = Raft::bootstrap(config, own, Now { monotonic_ms: 0, unix_ms: 0 });
        raft.take_output();
        for ticket in 1..=count {
            raft.submit(0, Ticket(ticket), Payload::empty());
            raft.take_output();
        }
        raft
    }

    #[test]
    fn a_long_log_is_dropped_one_part_per_pass() {
        let mut raft = raft_with(3 * LOG_DROP_ENTRIES);
        let (mut compactor, outgoing) = (Compactor::new(), OutgoingSnapshots::default());
        let applied = raft.commit_index();
        let budget = LogBudget { bytes: usize::MAX / 4, entries: 8 };
        let mut passes = 0;
        loop {
            let before = raft.log_entries();
            compactor.enforce_budget(&mut raft, &outgoing, budget, applied);
            let dropped = before - raft.log_entries();
            assert!(dropped <= LOG_DROP_ENTRIES);
            if dropped == 0 {
                break;
            }
            passes += 1;
        }
        assert!(passes > 2, "{passes}");
        assert_eq!(raft.log_entries(), 2, "a quarter of the budget stays");
    }
}
