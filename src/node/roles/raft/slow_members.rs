//! Connects the monitor of slow members ([`crate::raft::slow`]) to the links and the other roles.

use std::path::Path;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use super::applied_index;
use super::member::MemberState;
use crate::base::limits::PING_INTERVAL_MS;
use crate::config::Tunables;
use crate::engine::base::pools::Pool;
use crate::net::ring::Ring;
use crate::node::host::cgroup::cpu_quota_percent;
use crate::node::host::clock::{Reading, lease_clock_ms};
use crate::node::shared::Shared;
use crate::node::shared::status::RaftStatus;
use crate::node::shared::status::state::NodeState;
use crate::numbers::{MemberId, Millis};
use crate::raft::Now;
use crate::raft::slow::{Handover, Load, Local, Reason, Slowness};

/// How often the CPU quota is read while a member is slow. It can change at run time.
const QUOTA_INTERVAL_MS: Millis = 1000;

#[derive(Default)]
pub(super) struct SlowMembers {
    quota_percent: u64,
    quota_due_ms: Millis,
    /// The members that have been logged as too slow.
    logged: Vec<MemberId>,
}

impl SlowMembers {
    /// Call it before the tick of the links, which sends the vitals.
    pub(crate) fn tick(
        &mut self,
        ring: &mut Ring,
        member: &mut MemberState,
        (shared, settings): (&Shared, &Tunables),
        now_ms: Millis,
    ) {
        let MemberState { raft, links, monitor, outgoing, voter_clocks, .. } = member;
        for it in links.take_vitals() {
            if let Some(report) = it.vitals.clock {
                voter_clocks.on_report(it.from, report, lease_clock_ms());
            }
            monitor.on_vitals(it.from, it.vitals, it.arrived_ms, it.received_bytes);
        }
        let is_slow = |id: &MemberId| raft.slowness(*id) > Slowness::None;
        if raft.configuration().voters.iter().any(is_slow) && now_ms >= self.quota_due_ms {
            self.quota_percent = cpu_quota_percent(Path::new("/")).unwrap_or(0);
            self.quota_due_ms = now_ms + QUOTA_INTERVAL_MS;
        }
        let is_up = shared.lifecycle.state() == NodeState::Up;
        monitor.set_work_ms(shared.apply.work_nanos.load(Acquire) / 1_000_000);
        let is_stalled = shared.apply.waits_for_memory.load(Relaxed);
        raft.set_holding_back(is_stalled);
        let local = Local {
            unit_ms: (settings.election_timeout.as_millis() as Millis).max(2 * PING_INTERVAL_MS),
            applied: applied_index(&shared.apply),
            load: Load { quota_percent: self.quota_percent, ..shared.core_loads.worst() },
            // Spreading the leaders of shards only breaks ties.
            priority: 2 * settings.leader_priority
                + u64::from(shared.shards.bus.is_preferred_leader.load(Relaxed)),
            is_up: is_up && !shared.raft.is_memory_exhausted.load(Relaxed),
            hands_over_if_slow: settings.hands_over_if_slow,
            is_sending_snapshot: outgoing.readers().any(|(id, _)| !monitor.is_too_slow(id)),
        };
        if let Some(handover) = monitor.tick(raft, &local) {
            log_handover(handover, is_stalled);
        }
        if monitor.has_news() || links.is_ping_due(now_ms) {
            let room = shared.ledger.room(Pool::Replication) as u64;
            for (to, mut vitals) in monitor.take_vitals(raft) {
                if vitals.probe_bytes * raft.configuration().voters.len() as u64 > room {
                    vitals.probe_bytes = 0;
                }
                vitals.clock = Some(voter_clocks.report(to, Reading::after(Now::default()).now));
                links.send_vitals(ring, to, &vitals);
            }
        }
        // A joining member would discard attachments before it gets their entries.
        links.set_slow(|id| {
            raft.slowness(id) >= Slowness::Unawaited || !raft.configuration().may_serve(id)
        });
        links.set_voters(|id| raft.configuration().is_voter(id));
        set_stale(&shared.raft, is_up && monitor.is_too_stale());
        shared.raft.is_leader_out_of_memory.store(monitor.is_leader_holding_back(raft), Relaxed);
        shared.raft.is_busy.store(monitor.is_busy(raft.id()), Relaxed);
        self.log_verdicts(member);
    }

    fn log_verdicts(&mut self, MemberState { monitor, .. }: &MemberState) {
        self.logged.retain(|id| monitor.is_too_slow(*id));
        for it in monitor.assessments() {
            if let Some(why) = monitor.why_too_slow(it.id)
                && let Some(resource) = it.lacks.filter(|_| !self.logged.contains(&it.id))
            {
                let (id, resource) = (it.id, resource.name());
                log::warn!(
                    "member {id} is too slow, so writes skip it; check its {resource} ({why})"
                );
                self.logged.push(id);
            }
        }
    }
}

fn log_handover(Handover { target, reason }: Handover, is_stalled: bool) {
    match reason {
        _ if is_stalled => {
            log::warn!("transferring leadership to member {target}: this node is out of memory");
        }
        Reason::Slow(resource) => log::warn!(
            "transferring leadership to member {target}: this node is slow; check its {}",
            resource.name()
        ),
        Reason::Priority => {
            log::info!(
                "transferring leadership to member {target}: its leader-priority is higher, or \
                 its host leads fewer shards"
            );
        }
    }
}

fn set_stale(status: &RaftStatus, is_stale: bool) {
    match (status.is_stale.swap(is_stale, Relaxed), is_stale) {
        (false, true) => log::warn!("refusing requests: this node is far behind the majority"),
        (true, false) => log::info!("this node is no longer far behind the majority"),
        _ => {}
    }
}
