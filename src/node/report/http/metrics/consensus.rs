//! The Raft metrics that are not a plain INFO field: node state, per-member values and latency
//! histograms.

use std::sync::atomic::Ordering::Relaxed;

use super::exposition::Exposition;
use super::field;
use crate::node::cluster::lifecycle::readiness;
use crate::node::overview::Condition;
use crate::node::report::http::source::Reports;
use crate::node::report::info::{Sections, Value};
use crate::node::shared::mail::payloads::membership::Ready;
use crate::node::shared::stats::durations::{BOUNDS, Durations};
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;
use crate::numbers::MemberId;
use crate::raft::RoleKind;

pub(crate) fn write(out: &mut Exposition, reports: &Reports<'_>, info: &Sections) {
    let Reports { source, raft, engine, .. } = reports;
    let (shared, sampling) = (&source.shared, source.sampling());
    let identity = [
        ("version", crate::VERSION),
        ("name", &shared.identity.slot),
        ("zone", &field(info, "availability_zone").to_string()),
        ("member", &field(info, "raft_node_id").to_string()),
        ("cluster_id", &field(info, "raft_dbid").to_string()),
    ];
    out.family("mayfly_node_info", "This node's version, name, zone and ids.").sample(&identity, 1);
    state_flags(out, raft, shared.lifecycle.state(), info);
    conditions(out, info);
    out.family("mayfly_leader_changes_total", "Leader changes seen by this node.")
        .value(sampling.leader_changes.load(Relaxed));
    out.family("mayfly_voters_gone", "Voters that this node cannot reach, even via a relay.")
        .value(raft.voters_gone().count());
    out.family("mayfly_apply_lag_entries", "Committed entries that this node has yet to apply.")
        .value(raft.committed().0.saturating_sub(engine.applied_index.0));
    let own = raft.assessments.iter().find(|it| it.id == raft.member);
    out.family("mayfly_lag_seconds", "How far this node is behind the majority.")
        .value(own.map_or(0, |it| it.lag_ms) as f64 / 1e3);
    out.family("mayfly_clock_offset_seconds", "Cluster clock minus this machine's clock.")
        .value(shared.raft.clock_offset_ms.load(Relaxed) as f64 / 1e3);
    let needed = field(info, "health_memory_needed").part("total");
    out.family(
        "mayfly_memory_needed_bytes",
        "Estimated memory needed for the current data, a full log and buffers.",
    )
    .value(needed.expect("invariant: the estimate has a total"));
    if let Some(end) = source.settings.locks().keys().expires_at {
        out.family(
            "mayfly_certificate_expiry_timestamp_seconds",
            "When the node's TLS certificate expires, in Unix time.",
        )
        .value(end);
    }
    members(out, raft);
    for (name, help, durations) in [
        ("mayfly_commit_duration_seconds", "Latency of write batches.", &sampling.commits),
        ("mayfly_read_duration_seconds", "Latency of read batches.", &sampling.reads),
        ("mayfly_apply_duration_seconds", "Time to apply a batch of entries.", &sampling.applies),
    ] {
        histogram(out.family_of("histogram", name, help), durations);
    }
}

fn state_flags(out: &mut Exposition, raft: &RaftReport, state: NodeState, info: &Sections) {
    let has_leader = raft.status.as_ref().is_some_and(|status| status.leader_id.is_some());
    let is_leader = raft.status.as_ref().is_some_and(|status| status.role == RoleKind::Leader);
    let serves = readiness::obstacle_of_node(Ready::Serves, state, raft).is_none();
    let may_restart = *field(info, "health_may_restart") == Value::Flag(true);
    for (name, help, is_set) in [
        ("mayfly_has_leader", "1 if this node knows a leader.", has_leader),
        ("mayfly_is_leader", "1 if this node is the leader.", is_leader),
        ("mayfly_serves", "1 if this node is serving requests.", serves),
        ("mayfly_may_restart", "1 if it is safe to restart one node.", may_restart),
        ("mayfly_quorum_lost", "1 if the quorum is lost.", state == NodeState::QuorumLost),
        ("mayfly_data_differs", "1 if members have diverged.", !raft.wrong_members.is_empty()),
    ] {
        out.family(name, help).value(u8::from(is_set));
    }
}

fn conditions(out: &mut Exposition, info: &Sections) {
    let names = field(info, "health_conditions").to_string();
    out.family("mayfly_health_condition", "1 while this node reports the condition.");
    for Condition { name, severity, .. } in Condition::ALL {
        let holds = names.split(',').any(|it| it == *name);
        out.sample(&[("condition", name), ("severity", severity.name())], u8::from(holds));
    }
}

/// Samples are labelled with the member id as well as the name, because a restarted node and its
/// previous incarnation are both members for a while.
fn members(out: &mut Exposition, raft: &RaftReport) {
    let Some(status) = &raft.status else { return };
    let mut family = |name, help, value: &dyn Fn(MemberId) -> Option<u64>| {
        out.family(name, help);
        for member in &status.configuration.members {
            if let Some(value) = value(member.id) {
                out.sample(&[("member", &member.id.to_string()), ("name", &member.slot)], value);
            }
        }
    };
    let link = |id| raft.links.iter().find(|link| link.id == id);
    family("mayfly_link_up", "1 if directly connected to the member.", &|id| {
        link(id).map(|link| u64::from(link.state == "connected"))
    });
    family("mayfly_link_relayed", "1 if messages to the member are relayed.", &|id| {
        link(id).map(|link| u64::from(link.via.is_some()))
    });
    family("mayfly_link_errors_total", "Failures of the connection to the member.", &|id| {
        link(id).map(|link| link.errors)
    });
    family("mayfly_commit_lag_entries", "Committed entries missing on the member.", &|id| {
        let peer = status.peers.iter().find(|peer| peer.id == id)?;
        Some(status.commit_index.0.saturating_sub(peer.match_index.0))
    });
}

fn histogram(out: &mut Exposition, durations: &Durations) {
    let distribution = durations.read();
    let bounds = BOUNDS.iter().map(|micros| (*micros as f64 / 1e6).to_string());
    let mut within = 0;
    for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(distribution.counts) {
        within += count;
        out.part("_bucket", &[("le", &bound)], &within);
    }
    out.part("_sum", &[], &(distribution.nanos as f64 / 1e9));
    out.part("_count", &[], &within);
}
