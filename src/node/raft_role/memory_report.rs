//! Keeps this voter's memory report in the log up to date ([`crate::engine::base::ceiling`]).

use std::sync::atomic::Ordering;

use crate::engine::base::ceiling::MemoryReport;
use crate::level::Feature;
use crate::limits::{MEMORY_REPORT_MS, MEMORY_REPORT_WAIT_MS};
use crate::node::runtime::mailbox::{Mailbox, ToNet};
use crate::node::runtime::shared::Shared;
use crate::numbers::Millis;
use crate::raft::Raft;

#[derive(Default)]
pub(super) struct MemoryReporter {
    /// The last report that was proposed, and when.
    proposed: Option<(MemoryReport, Millis)>,
    /// When this process became a voter that knows a leader.
    voter_since_ms: Option<Millis>,
}

impl MemoryReporter {
    /// Has `proposer` propose a report if the applied one is out of date.
    pub fn tick(
        &mut self,
        raft: &Raft,
        shared: &Shared,
        proposer: &Mailbox<ToNet>,
        data_cap: Option<u64>,
        now_ms: Millis,
    ) {
        if !raft.configuration().is_voter(raft.id()) || raft.leader_id().is_none() {
            return;
        }
        self.voter_since_ms.get_or_insert(now_ms);
        let report = MemoryReport {
            limit_bytes: shared.memory.limit.bytes.min(i64::MAX as u64),
            is_short: shared.raft.is_short_of_memory.load(Ordering::Relaxed),
            data_cap,
        };
        // A node that applies nothing never sees its report, and cannot compact the repeats.
        let waits = shared.apply.waits_for_memory.load(Ordering::Relaxed);
        let is_in_flight =
            |(last, at_ms)| last == report && (waits || now_ms < at_ms + MEMORY_REPORT_MS);
        if shared.level().has(Feature::Budgets)
            && shared.apply.memory_report() != Some(report)
            && !self.proposed.is_some_and(is_in_flight)
        {
            self.proposed = Some((report, now_ms));
            proposer.send(ToNet::ReportMemory(report));
        }
    }

    /// Whether this is a new voter whose first report has yet to be applied. Until then, requests
    /// may have no memory budget, so the node does not report that it is ready.
    pub fn awaits_first_report(&self, raft: &Raft, shared: &Shared, now_ms: Millis) -> bool {
        let is_new = |since_ms| now_ms < since_ms + MEMORY_REPORT_WAIT_MS;
        raft.configuration().is_voter(raft.id())
            && shared.apply.memory_report().is_none()
            && self.voter_since_ms.is_none_or(is_new)
    }
}
