//! Reports the raft role's status: for INFO, the HTTP port and RAFT.WAIT_READY.

use std::sync::atomic::Ordering::Relaxed;

use super::member::MemberState;
use super::{RaftRole, applied_index};
use crate::base::limits::PING_INTERVAL_MS;
use crate::engine::base::reply::Protocol;
use crate::net::peer::Links;
use crate::net::resolve::set_learned_hosts;
use crate::node::cluster::lifecycle::readiness::{self, Obstacle, READY_STREAM};
use crate::node::overview;
use crate::node::shared::mail::node_message::{OtherMember, OtherMembers};
use crate::node::shared::mail::payloads::membership::Ready;
use crate::node::shared::mail::{ApplyRequest, ClientHandle, ReportRequest};
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;
use crate::numbers::Millis;
use crate::raft::Raft;

/// Tells the net roles which members they can ask about their clients, and all threads where the
/// members are.
pub(super) fn publish_other_members(
    raft: &Raft,
    links: &Links,
    election_ms: Millis,
    other_members: &OtherMembers,
) {
    set_learned_hosts(links.learned_hosts());
    let peers = links.reports().filter(|peer| raft.configuration().member(peer.id).is_some());
    let silence_ms_max = election_ms.max(2 * PING_INTERVAL_MS);
    other_members.set(peers.map(|peer| OtherMember {
        id: peer.id,
        is_reachable: peer.level.is_some() && !peer.is_silent || peer.via.is_some(),
        may_serve: raft.configuration().may_serve(peer.id),
        is_heard: peer.via.is_some() || links.has_heard(peer.id, silence_ms_max),
    }));
}

impl RaftRole {
    pub(super) fn report(&self, request: ReportRequest) {
        let report = self.refilled(RaftReport::default());
        self.apply.send(ApplyRequest::Report(request, Box::new(report)));
    }

    pub(super) fn forward_hotkeys(&self, client: ClientHandle, protocol: Protocol) {
        let members = self.member.iter().flat_map(|it| &it.raft.configuration().members);
        self.apply.send(ApplyRequest::Hotkeys(client, protocol, members.map(|it| it.id).collect()));
    }

    #[inline]
    pub(super) fn offer_report(&self) {
        let slot = &self.shared.observed.sampling.raft;
        slot.offer(|report| *report = self.refilled(std::mem::take(report)));
    }

    /// Replies to the clients that wait for this node to be ready, if their wait is over.
    pub(super) fn poll_readiness(&mut self) {
        let (shared, now_ms) = (&*self.shared, self.now.monotonic_ms);
        let is_removed = shared.lifecycle.state() == NodeState::Removed;
        let known = self.member.as_ref().map(|MemberState { raft, links, monitor, .. }| {
            let is_new = !self.live.holds_level
                && self.memory_reporter.awaits_first_report(raft, &shared.apply, now_ms);
            let (status, links) = (raft.status(), links.report());
            let assessments: Vec<_> = monitor.assessments().collect();
            self.readiness.redundant =
                Some(readiness::redundant_index(&status, &links, &assessments));
            let lag_blocker = readiness::lag_blocker(&status, &links, &assessments);
            (status, links, lag_blocker, is_new || monitor.is_too_stale())
        });
        // The node starts to serve shortly after the last entry of `--load`.
        let is_loading = shared.lifecycle.state() == NodeState::Joining
            && (shared.jobs.importing.is_loading() || shared.jobs.importing.has_loaded());
        let (blocker, of_shard) =
            (self.restart_blocker(), self.shard_watch.obstacle(&shared.shards.own));
        let obstacle = |goal: Ready| match &known {
            None => Some(Obstacle::NoCluster),
            // A peer may have reported the removal before its entry arrived.
            Some(_) if is_removed => Some(Obstacle::NotVoter),
            Some(_) if is_loading => Some(Obstacle::Behind),
            Some((status, links, lag, is_behind)) => Obstacle::of_health(goal, blocker.or(*lag))
                .or_else(|| readiness::obstacle(goal, status, links))
                .or_else(|| of_shard.map(Obstacle::Unhealthy))
                .or_else(|| is_behind.then_some(Obstacle::Behind)),
        };
        let reads =
            self.readiness.advance(obstacle, applied_index(&shared.apply), now_ms, &self.answers);
        if let Some(member) = &mut self.member {
            reads.into_iter().for_each(|read| member.raft.submit_read(READY_STREAM, read));
        }
    }

    /// The current report, reusing the buffers of an earlier one.
    fn refilled(&self, earlier: RaftReport) -> RaftReport {
        let Some(member) = &self.member else {
            let waiting = self.bootstrap.last_round().map(|round| round.waiting.clone());
            return RaftReport { waiting, ..RaftReport::default() };
        };
        let RaftReport { status, mut links, mut assessments, .. } = earlier;
        links.clear();
        links.extend(member.links.reports());
        assessments.clear();
        assessments.extend(member.monitor.assessments());
        let status = member.raft.status_in(status.map(|it| it.peers).unwrap_or_default());
        let lag_blocker = readiness::lag_blocker(&status, &links, &assessments);
        // An election should not take longer than this.
        let cut_off_ms = 2 * self.settings.raft.election_timeout_ms;
        RaftReport {
            cluster: member.cluster(),
            member: member.links.identity().member,
            status: Some(status),
            links,
            counters: member.links.counters,
            snapshots: member.snapshot_report(),
            told_commit_index: member.told_commit_index,
            level_held_by: self.upgrade.held_by(),
            wrong_members: self.consistency.wrong(),
            restart_blocker: self.restart_blocker().or(lag_blocker),
            shard_obstacle: self.shard_watch.obstacle(&self.shared.shards.own),
            waiting: self.waiting_for(member),
            is_cut_off: member.raft.leaderless_for_ms().is_some_and(|ms| ms >= cut_off_ms),
            lost_quorum: self.recovery.report(&member.raft),
            lease: self.leases.state(&member.raft),
            lease_reads: self.shared.apply.lease_reads.load(Relaxed),
            lease_holders: member.raft.lease_holders().count(),
            assessments,
            is_stale: self.shared.raft.is_stale.load(Relaxed),
        }
    }

    fn restart_blocker(&self) -> Option<&'static str> {
        let (keys, now) = (self.live.locks.keys(), self.now.unix_ms / 1000);
        let seconds_left = keys.expiry.as_ref().map(|it| it.seconds_left(now));
        overview::restart_blocker(&self.consistency.wrong(), seconds_left)
    }

    /// What a member that cannot serve is waiting for.
    fn waiting_for(&self, member: &MemberState) -> Option<String> {
        if let Some(obstacle) = self.recovery.obstacle() {
            return Some(obstacle.to_owned());
        }
        if self.shared.jobs.importing.is_loading() && self.shared.shards.bus.problem("").is_none() {
            return Some(format!("the rest of {}", self.live.shared().get("load")));
        }
        if self.awaits_second_voter {
            return Some("another listed node to copy the loaded data".to_owned());
        }
        if self.shared.lifecycle.state() != NodeState::Joining {
            return None;
        }
        if let Some(obstacle) = self.shard_watch.waiting_for(&self.shared.shards.bus) {
            return Some(obstacle);
        }
        let cluster = member.cluster();
        Some(match member.raft.leader_id() {
            Some(id) => format!("the rest of the data from member {id} of cluster {cluster:032x}"),
            None => format!("a leader to send the rest of the data of cluster {cluster:032x}"),
        })
    }
}
