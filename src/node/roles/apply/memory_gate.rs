//! The last stage of the memory backstop, for memory that keeps growing although the node already
//! refuses growth. The cause is then unknown, so the node takes only reads and what can delete
//! data. A voter reports this through the log, so that the other nodes do the same.
//!
//! Writes that are already in flight may still get the process killed. The gate then closes at the
//! first of them, and holds back all later entries, since they apply in order. The node still has
//! its data, and can be backed up.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::pools::Pools;
use crate::engine::command::batch::{ArchivedBatch, Arguments};
use crate::engine::command::spec;
use crate::node::memory::{Stage, gauge, is_read_or_deletion};
use crate::node::shared::Shared;
use crate::numbers::Millis;
use crate::raft::Committed;
use crate::raft::types::EntryBody;
use crate::sys::allocator::live_bytes;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// Clients may only read and delete, but all entries are applied.
    Restricted,
    /// Only entries that read and delete are applied.
    Selective,
    Closed,
}

#[derive(Default)]
pub(super) struct MemoryGate {
    /// Committed entries that are not applied yet. They share their payloads with the log.
    pub(crate) waiting: VecDeque<Committed>,
    pub(crate) now_ms: Millis,
    /// While memory is exhausted: the lasting bytes when that began.
    baseline: Option<u64>,
    /// While the gate is closed: when the queued passes began to wait.
    closed_ms: Option<Millis>,
}

impl MemoryGate {
    /// The next entry, if there is one and the node can afford it.
    #[inline]
    pub(crate) fn pop(&mut self, shared: &Shared) -> Option<Committed> {
        let is_exhausted = shared.ledger.stage_with(0) >= Stage::Exhausted;
        if (is_exhausted || self.baseline.is_some()) && !self.check(shared) {
            return None;
        }
        self.waiting.pop_front()
    }

    /// Lifts the restriction once memory is free, since no entry may come to do that.
    #[inline]
    pub(crate) fn refresh(&mut self, shared: &Shared) {
        if shared.apply.only_deletes.load(Relaxed) && !self.is_closed() {
            self.check(shared);
        }
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.closed_ms.is_some()
    }

    /// Returns true each time that the gate has been closed for another `timeout_ms`.
    pub(crate) fn has_timed_out(&mut self, timeout_ms: Millis) -> bool {
        let is_due = self.closed_ms.is_some_and(|since_ms| self.now_ms >= since_ms + timeout_ms);
        if is_due {
            self.closed_ms = Some(self.now_ms);
        }
        is_due
    }

    #[cold]
    fn check(&mut self, shared: &Shared) -> bool {
        gauge::purge();
        let ledger = &shared.ledger;
        let lasting = live_bytes().saturating_sub(ledger.transient());
        let state = self.judge(ledger.pools(), gauge::measure(), lasting);
        let only_deletes = state != State::Open;
        if !shared.apply.only_deletes.swap(only_deletes, Relaxed) && only_deletes {
            log::error!("out of memory; taking only reads and deletions. In use: {ledger}");
        }
        let is_open = self.waiting.front().is_none_or(|next| match state {
            State::Open | State::Restricted => true,
            State::Selective => {
                is_harmless(&next.entry.body, shared.apply.is_any_voter_leaking.load(Relaxed))
            }
            State::Closed => false,
        });
        if is_open == self.is_closed() {
            self.closed_ms = (!is_open).then_some(self.now_ms);
            shared.apply.waits_for_memory.store(!is_open, Relaxed);
            match is_open {
                true => log::warn!("applying log entries again"),
                false => log::error!(
                    "out of memory; applying no more log entries, so as not to be killed. {} MB \
                     are unaccounted for. If this lasts, see 'mayfly status'",
                    ledger.unaccounted() >> 20
                ),
            }
        }
        is_open
    }

    /// `lasting` is the live bytes that the node cannot shed.
    fn judge(&mut self, pools: Pools, in_use: u64, lasting: u64) -> State {
        let stage = Stage::of(pools, in_use, 0);
        if stage < Stage::Exhausted {
            self.baseline = None;
            return State::Open;
        }
        let growth = lasting.saturating_sub(*self.baseline.get_or_insert(lasting));
        match stage {
            Stage::Critical if growth > pools.step() => match in_use + pools.step() > pools.limit()
            {
                true => State::Closed,
                false => State::Selective,
            },
            _ if growth > pools.step() / 2 && in_use > pools.disconnect_above() => {
                State::Restricted
            }
            _ => State::Open,
        }
    }
}

/// Whether an entry only reads and deletes. Scripts count once the report of a leak has cut their
/// budgets.
fn is_harmless(body: &EntryBody, is_reported: bool) -> bool {
    let EntryBody::Batch { payload, .. } = body else { return true };
    payload.is_empty()
        || ArchivedBatch::commands_with(payload.as_slice(), payload.attached()).all(|command| {
            let spec = spec(command.id);
            let argv: Arguments<'_> = std::iter::once(spec.name.as_bytes())
                .chain(command.arguments.iter().copied())
                .collect();
            match spec.name {
                // This can bring keys that it does not name.
                "raft.shard" => false,
                _ if spec.runs_script() => is_reported,
                _ => spec.accepts(argv.len()) && is_read_or_deletion(spec, &argv),
            }
        })
}

#[test]
fn a_selective_gate_passes_deletions_and_the_report() {
    use crate::engine::testing::{transaction, words};
    use crate::numbers::{MemberId, Seq};
    use crate::raft::types::Payload;
    for (line, expected) in [
        ("GET k", [true; 2]),
        ("FLUSHALL", [true; 2]),
        ("RAFT.SETTING MEMORY 1 2 0", [true; 2]),
        ("EVAL return 0", [false, true]),
        ("SET k v", [false; 2]),
        ("DEBUG LEAK 1 FORCE", [false; 2]),
    ] {
        let payload = Payload::new(transaction(&["DEL k", line].map(words)).to_archive());
        let body = EntryBody::Batch { origin: MemberId(1), stream: 0, seq: Seq(1), payload };
        assert_eq!([false, true].map(|it| is_harmless(&body, it)), expected, "{line}");
    }
}

#[test]
fn only_growth_at_the_limit_restricts_the_node_and_then_closes_the_gate() {
    let mut gate = MemoryGate::default();
    for (in_use, lasting, expected) in [
        (900, 800, State::Open),
        // Fragmentation alone must not hold back the deletions that would end it.
        (1020, 800, State::Open),
        (1020, 805, State::Open),
        (970, 810, State::Open),
        (990, 830, State::Restricted),
        (1000, 830, State::Selective),
        (1010, 830, State::Closed),
        (990, 830, State::Restricted),
        (950, 830, State::Open),
        (1000, 850, State::Open),
    ] {
        let state = gate.judge(Pools::of(1 << 30), in_use << 20, lasting << 20);
        assert_eq!(state, expected, "{in_use}, {lasting}");
    }
}
