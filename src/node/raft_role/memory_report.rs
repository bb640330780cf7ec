//! Keeps this voter's memory report in the log up to date ([`crate::engine::ceiling`]).

use std::sync::atomic::Ordering;

use super::RaftRole;
use crate::engine::ceiling::MemoryReport;
use crate::level::Feature;
use crate::limits::{MEMORY_REPORT_MS, MEMORY_REPORT_WAIT_MS};
use crate::node::runtime::mailbox::ToNet;
use crate::numbers::Millis;

#[derive(Default)]
pub(super) struct MemoryReporter {
    /// The last report that was proposed, and when.
    proposed: Option<(MemoryReport, Millis)>,
    /// When this process became a voter that knows a leader.
    voter_since_ms: Option<Millis>,
}

impl RaftRole {
    /// Proposes a report if the applied one is out of date. Called once per tick.
    pub(super) fn report_memory(&mut self) {
        let Some(raft) = self.member.as_ref().map(|member| &member.raft) else { return };
        if !raft.configuration().is_voter(raft.id()) || raft.leader_id().is_none() {
            return;
        }
        let (reporter, now_ms) = (&mut self.memory_reporter, self.now.monotonic_ms);
        reporter.voter_since_ms.get_or_insert(now_ms);
        let report = MemoryReport {
            limit_bytes: self.shared.memory.limit.bytes.min(i64::MAX as u64),
            is_short: self.shared.raft.is_short_of_memory.load(Ordering::Relaxed),
        };
        let is_in_flight = |(last, at_ms)| last == report && now_ms < at_ms + MEMORY_REPORT_MS;
        if self.shared.level().has(Feature::Budgets)
            && self.shared.apply.memory_report() != Some(report)
            && !reporter.proposed.is_some_and(is_in_flight)
        {
            reporter.proposed = Some((report, now_ms));
            self.offers.send(ToNet::ReportMemory(report));
        }
    }

    /// Whether this is a new voter whose first report is about to be applied. Until then requests
    /// may have no budget, so the node does not call itself ready.
    pub(super) fn awaits_first_memory_report(&self) -> bool {
        let Some(raft) = self.member.as_ref().map(|member| &member.raft) else { return false };
        let is_new = |since_ms| self.now.monotonic_ms < since_ms + MEMORY_REPORT_WAIT_MS;
        raft.configuration().is_voter(raft.id())
            && !self.live.holds_level
            && self.shared.apply.memory_report().is_none()
            && self.memory_reporter.voter_since_ms.is_none_or(is_new)
    }
}
