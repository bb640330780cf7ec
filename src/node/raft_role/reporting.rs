//! The part of the raft role in INFO and in the answers of the HTTP port.

use super::RaftRole;
use crate::node::runtime::mailbox::{ReportRequest, ToApply};
use crate::node::stats::report::RaftReport;

impl RaftRole {
    pub(super) fn report(&self, request: ReportRequest) {
        let report = self.refilled(RaftReport::default());
        self.apply.send(ToApply::Report(request, Box::new(report)));
    }

    #[inline]
    pub(super) fn offer_report(&self) {
        let slot = &self.shared.observed.sampling.raft;
        slot.offer(|report| *report = self.refilled(std::mem::take(report)));
    }

    /// The present report, in the buffers of a former one.
    fn refilled(&self, former: RaftReport) -> RaftReport {
        let Some(member) = &self.member else {
            return RaftReport { waiting: self.waits_for(), ..RaftReport::default() };
        };
        let RaftReport { status, mut links, .. } = former;
        links.clear();
        links.extend(member.links.reports());
        RaftReport {
            cluster: member.links.identity().cluster,
            member: member.links.identity().member,
            status: Some(member.raft.status_in(status.map(|it| it.peers).unwrap_or_default())),
            links,
            counters: member.links.counters,
            snapshots: member.snapshot_report(),
            told_commit_index: member.told_commit_index,
            level_held_by: self.upgrade.held_by(),
            wrong_members: self.checks.wrong(),
            waiting: self.survival.doubt().map(str::to_owned).or_else(|| self.waits_for()),
            is_cut_off: self.is_cut_off(),
            lost_quorum: self.lost_quorum(),
        }
    }
}
