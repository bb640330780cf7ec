//! Keeps this voter's memory report in the log up to date ([`crate::engine::base::ceiling`]).

use std::sync::atomic::Ordering;

use crate::base::limits::{MEMORY_REPORT_MS, MEMORY_REPORT_WAIT_MS};
use crate::engine::base::ceiling::MemoryReport;
use crate::engine::base::pools::Pool;
use crate::node::memory::share::Demand;
use crate::node::memory::{MemoryLimit, Source};
use crate::node::shared::Shared;
use crate::node::shared::mail::{Mailbox, Proposal, ToNet};
use crate::node::shared::settings::Live;
use crate::node::shared::status::ApplyStatus;
use crate::numbers::Millis;
use crate::raft::Raft;

/// How often the share of the machine follows the data and `maxmemory`.
const SHARE_INTERVAL_MS: Millis = 1000;

#[derive(Default)]
pub(super) struct MemoryReporter {
    /// The last report that was proposed, and when.
    proposed: Option<(MemoryReport, Millis)>,
    /// When this process became a voter that knows a leader.
    voter_since_ms: Option<Millis>,
    /// This node's share of the machine, and when it was computed.
    share: Option<(u64, Millis)>,
    /// The count of changes to the shard's state at that time.
    shard_changes: u64,
    /// The commit index when this process became a voter. Until then, it has only part of the data.
    complete_at: Option<u64>,
}

impl MemoryReporter {
    /// Has `proposer` propose a report if the applied one is out of date.
    pub(crate) fn tick(
        &mut self,
        raft: &Raft,
        (shared, live): (&Shared, &Live),
        proposer: &Mailbox<ToNet>,
        data_cap: Option<u64>,
        now_ms: Millis,
    ) {
        if !raft.configuration().is_voter(raft.id()) || raft.leader_id().is_none() {
            return;
        }
        self.voter_since_ms.get_or_insert(now_ms);
        let planned = shared.ledger.limits().planned.min(i64::MAX as u64);
        let report = MemoryReport {
            limit_bytes: self.limit(raft, (shared, live), now_ms).min(planned),
            is_short: shared.raft.is_short_of_memory.load(Ordering::Relaxed),
            data_cap,
        };
        // A node that applies nothing never sees its report, and cannot compact the repeats.
        let waits = shared.apply.waits_for_memory.load(Ordering::Relaxed);
        let is_in_flight =
            |(last, at_ms)| last == report && (waits || now_ms < at_ms + MEMORY_REPORT_MS);
        if shared.apply.memory_report() != Some(report) && !self.proposed.is_some_and(is_in_flight)
        {
            self.proposed = Some((report, now_ms));
            proposer.send(Proposal::ReportMemory(report));
        }
    }

    /// The memory that the cluster may plan for on this node. A limit from the operator or from a
    /// cgroup is taken to be this node's alone.
    fn limit(&mut self, raft: &Raft, (shared, live): (&Shared, &Live), now_ms: Millis) -> u64 {
        let MemoryLimit { bytes: machine, source } = shared.ledger.limits().hard;
        let complete_at = *self.complete_at.get_or_insert(raft.commit_index().0);
        let (previous, changes) =
            (self.share.map_or(machine, |it| it.0), shared.shards.own.changes());
        let is_fresh = |(_, at_ms)| now_ms < at_ms + SHARE_INTERVAL_MS;
        if source != Source::Machine
            || changes == 0
            || super::applied_index(&shared.apply).0 < complete_at
            || self.share.is_some_and(is_fresh) && changes == self.shard_changes
        {
            return previous;
        }
        let Some(shard) = shared.shards.own.get() else { return previous };
        let footprint = shared.apply.footprint.load(Ordering::Relaxed);
        let demand = Demand {
            data: shared.apply.data_bytes.load(Ordering::Relaxed) as u64,
            metadata: (shared.ledger.used(Pool::State) as u64).saturating_sub(footprint as u64),
            maxmemory: live.shared().get("maxmemory").parse().unwrap_or(0),
        };
        let nodes = shard.view().nodes_on_machine(&shared.identity.client_address);
        let limit = demand.limit(machine, nodes, previous);
        if limit != previous {
            log::info!(
                "planning for {} MB of this machine's {} MB (nodes on it: {nodes}); set \
                 memory-limit to override that",
                limit >> 20,
                machine >> 20
            );
        }
        (self.share, self.shard_changes) = (Some((limit, now_ms)), changes);
        limit
    }

    /// Whether this is a new voter whose first report has yet to be applied. Until then, requests
    /// may have no memory budget, so the node does not report that it is ready.
    pub(crate) fn awaits_first_report(
        &self,
        raft: &Raft,
        apply: &ApplyStatus,
        now_ms: Millis,
    ) -> bool {
        let is_new = |since_ms| now_ms < since_ms + MEMORY_REPORT_WAIT_MS;
        raft.configuration().is_voter(raft.id())
            && apply.memory_report().is_none()
            && self.voter_since_ms.is_none_or(is_new)
    }
}
