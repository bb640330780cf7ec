//! The last stage of the memory backstop: stops applying entries before they get the process
//! killed. A node that waits still has its data, and can be backed up.
//!
//! Entries apply in order, so the gate holds back deletions too. It therefore closes only if memory
//! is about to run out and has kept growing although the node was already refusing writes.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::pools::{Pool, Pools};
use crate::node::memory::{Stage, gauge};
use crate::node::runtime::shared::Shared;
use crate::numbers::Millis;
use crate::raft::Committed;
use crate::sys::allocator::live_bytes;

#[derive(Default)]
pub(super) struct MemoryGate {
    /// Committed entries that are not applied yet. They share their payloads with the log.
    pub waiting: VecDeque<Committed>,
    pub now_ms: Millis,
    /// While memory is exhausted: the lasting bytes when that began.
    baseline: Option<u64>,
    /// While the gate is closed: when the queued passes began to wait.
    closed_ms: Option<Millis>,
}

impl MemoryGate {
    /// The next entry, if there is one and the node can afford it.
    #[inline]
    pub fn pop(&mut self, shared: &Shared) -> Option<Committed> {
        let is_exhausted = shared.ledger.stage_with(0) >= Stage::Exhausted;
        if (is_exhausted || self.baseline.is_some()) && !self.check(shared) {
            return None;
        }
        self.waiting.pop_front()
    }

    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed_ms.is_some()
    }

    /// Returns true each time that the gate has been closed for another `timeout_ms`.
    pub fn has_timed_out(&mut self, timeout_ms: Millis) -> bool {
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
        let transient = ledger.used(Pool::Clients) + ledger.used(Pool::Replication);
        let lasting = live_bytes().saturating_sub(transient as u64);
        let is_open =
            self.allows(ledger.pools(), gauge::measure(), lasting) || self.waiting.is_empty();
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
    fn allows(&mut self, pools: Pools, in_use: u64, lasting: u64) -> bool {
        let stage = Stage::of(pools, in_use, 0);
        if stage < Stage::Exhausted {
            self.baseline = None;
            return true;
        }
        let baseline = *self.baseline.get_or_insert(lasting);
        stage < Stage::Critical || lasting <= baseline + pools.step()
    }
}

#[test]
fn the_gate_closes_only_on_growth_at_the_limit() {
    let mut gate = MemoryGate::default();
    for (in_use, lasting, is_open) in [
        (900, 800, true),
        // Fragmentation alone must not hold back the deletions that would end it.
        (1020, 800, true),
        (1020, 810, true),
        (990, 830, true),
        (1000, 830, false),
        (990, 830, true),
        (950, 830, true),
        (1000, 850, true),
    ] {
        let allows = gate.allows(Pools::of(1 << 30), in_use << 20, lasting << 20);
        assert_eq!(allows, is_open, "{in_use}, {lasting}");
    }
}
