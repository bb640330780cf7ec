//! INFO raft and RAFT.INFO: RedisRaft's fields, in its order, followed by our own.

use std::sync::atomic::Ordering::Relaxed;

use super::members::peer_of;
use super::value::fields;
use super::{Fields, NodeView, Sections, Sources, VERSION, Value, host_and_port, recovery};
use crate::level::Level;
use crate::node::cluster::lifecycle::readiness;
use crate::node::shared::mail::payloads::membership::Ready;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::node::shared::status::state::NodeState;
use crate::numbers::MemberId;
use crate::raft::types::Member;
use crate::raft::{ProgressState, RoleKind, Status};

pub(crate) fn fields(&Sources { raft, engine, view, .. }: &Sources<'_>) -> Fields {
    let version = fields![("raft_version", VERSION)];
    let groups = [
        version,
        general(raft, engine, view),
        log(raft, engine),
        snapshot(raft, view),
        links(raft, engine),
    ];
    let mut all = Fields::with_capacity(groups.iter().map(Vec::len).sum());
    groups.into_iter().for_each(|group| all.extend(group));
    all
}

/// The reply to RAFT.INFO: the fields of INFO raft, in sections and without the `raft_` prefix.
pub(crate) fn raft_info(raft: &RaftReport, engine: &EngineReport, view: &NodeView<'_>) -> String {
    let mut sections = Sections(vec![
        ("RedisRaft", fields![("redisraft_version", VERSION)]),
        ("Raft", general(raft, engine, view)),
        ("Log", log(raft, engine)),
        ("Snapshot", snapshot(raft, view)),
        ("Links", links(raft, engine)),
    ]);
    for (name, _) in sections.0.iter_mut().flat_map(|(_, fields)| fields) {
        *name = name.strip_prefix("raft_").unwrap_or(name).to_owned().into();
    }
    sections.to_text()
}

fn optional_id(id: Option<MemberId>) -> Value {
    Value::optional(id.map(|id| id.0))
}

fn general(raft: &RaftReport, engine: &EngineReport, view: &NodeView<'_>) -> Fields {
    let status = raft.status.as_ref();
    let configuration = status.map(|status| &status.configuration);
    let leader_id = status.and_then(|status| status.leader_id);
    let dbid = status.map_or(String::new(), |_| format!("{:032x}", raft.cluster));
    // Operators restart the next node once this says yes. During a joint configuration the old
    // voters are still needed, so a promotion counts only when it is complete.
    let is_voting = |Status { configuration: it, id, .. }: &Status| {
        Value::Flag(if it.is_joint() { it.voters_outgoing.contains(id) } else { it.is_voter(*id) })
    };
    let mut all = fields![
        ("raft_dbid", dbid),
        ("raft_node_id", raft.member.0),
        ("raft_state", view.shared.lifecycle.state().name()),
        ("raft_role", status.map_or("(none)", |status| status.role.name())),
        ("raft_is_voting", status.map_or("-".into(), is_voting)),
        ("raft_voted_for", optional_id(status.and_then(|status| status.voted_for))),
        ("raft_leader_id", optional_id(leader_id)),
        ("raft_current_term", status.map_or(0, |status| status.term.0)),
        ("raft_num_nodes", configuration.map_or(0, |it| it.members.len())),
        ("raft_num_voting_nodes", configuration.map_or(0, |it| it.voters.len())),
    ];
    if let Some(status) = status {
        let others = status.configuration.members.iter().filter(|member| member.id != status.id);
        for (number, member) in others.enumerate() {
            all.push((
                format!("raft_node{}", number + 1).into(),
                member_record(member, status, raft, view),
            ));
        }
    }
    let leader = configuration.zip(leader_id).and_then(|(it, id)| it.member(id));
    all.extend(fields![
        ("raft_leader_addr", leader.map_or("", |leader| &leader.client_address)),
        ("raft_quorum_ok", status.is_some_and(|status| has_quorum(status, view))),
        ("raft_is_joint", configuration.is_some_and(|it| it.is_joint())),
        ("raft_is_observer", view.shared.identity.observer),
        ("raft_join_refusal", view.shared.lifecycle.join_refusal()),
        ("raft_level", view.shared.level().number()),
        ("raft_level_max", Level::HIGHEST.number()),
        ("raft_level_held_by", raft.level_held_by.as_deref().unwrap_or_default()),
        ("raft_wrong_members", raft.wrong_members.as_str()),
        ("raft_clock_offset_ms", view.shared.raft.clock_offset_ms.load(Relaxed)),
        ("raft_clock_jumps", view.shared.raft.clock_jumps.load(Relaxed)),
    ]);
    all.extend(readiness(raft, engine, view.shared.lifecycle.state()));
    all.extend(recovery::fields(raft, &view.shared.raft));
    all.extend(recovery::quarantine(&engine.quarantine));
    all
}

/// Whether this node serves clients, and whether a rolling restart can continue with the next node.
/// This is the node's own view; RAFT.WAIT_READY also checks with the leader.
fn readiness(raft: &RaftReport, engine: &EngineReport, state: NodeState) -> Fields {
    let status = raft.status.as_ref();
    let is_caught_up = status.is_some_and(|status| {
        let committed = status.commit_index.max(raft.told_commit_index);
        status.leader_id.is_some() && engine.applied_index >= committed && !raft.is_stale
    });
    let reaches_all =
        status.is_some_and(|status| readiness::disconnected_voter(status, &raft.links).is_none());
    let is_ready = |goal| {
        let obstacle = status.map(|status| readiness::obstacle(goal, status, &raft.links));
        obstacle == Some(None) && is_caught_up && state != NodeState::Joining
    };
    fields![
        ("raft_is_caught_up", is_caught_up),
        ("raft_voters_connected", reaches_all),
        ("raft_is_ready", is_ready(Ready::Roll) && raft.restart_blocker.is_none()),
        ("raft_serves", is_ready(Ready::Serves)),
    ]
}

/// Whether a majority of the voters is reachable. A leader must have heard from a majority within
/// an election timeout. Any other member only has to know a leader, because a leader without a
/// quorum steps down.
pub(crate) fn has_quorum(status: &Status, view: &NodeView<'_>) -> bool {
    if status.role != RoleKind::Leader {
        return status.leader_id.is_some();
    }
    let timeout_ms = view.number("raft.election-timeout");
    let is_heard = |id: &&MemberId| {
        let peer = status.peers.iter().find(|peer| peer.id == **id);
        let heard_ms = peer.and_then(|peer| peer.last_heard_ms);
        **id == status.id || heard_ms.is_some_and(|ms| ms + timeout_ms >= view.now_ms)
    };
    let has_majority = |voters: &[MemberId]| {
        voters.is_empty() || voters.iter().filter(is_heard).count() > voters.len() / 2
    };
    let configuration = &status.configuration;
    has_majority(&configuration.voters) && has_majority(&configuration.voters_outgoing)
}

/// Describes another member in RedisRaft's format. The leader adds the replication progress.
fn member_record(
    member: &Member,
    status: &Status,
    raft: &RaftReport,
    view: &NodeView<'_>,
) -> Value {
    let (host, port) = host_and_port(&member.client_address);
    let link = raft.links.iter().find(|link| link.id == member.id);
    let mut record = fields![
        ("id", member.id.0),
        ("state", link.map_or("disconnected", |link| link.state)),
        ("voting", status.configuration.is_voter(member.id)),
        ("addr", host),
        ("port", port),
        ("last_conn_secs", view.seconds_since(link.and_then(|link| link.connected_at_ms))),
        ("conn_errors", link.map_or(0, |link| link.errors)),
        ("conn_oks", link.map_or(0, |link| link.connections)),
    ];
    if let Some(level) = link.and_then(|link| link.level) {
        record.extend(fields![("level", level.number())]);
    }
    if let Some(relay) = link.and_then(|link| link.via) {
        record.extend(fields![("via", relay.0)]);
    }
    if let Some(peer) = peer_of(raft, member.id) {
        let progress = match peer.state {
            ProgressState::Probe { .. } => "probe",
            ProgressState::Replicate => "replicate",
            ProgressState::Snapshot => "snapshot",
        };
        record.extend(fields![
            ("progress", progress),
            ("match_index", peer.match_index.0),
            ("lag", status.last_index.0.saturating_sub(peer.match_index.0)),
        ]);
        if status.configuration.is_learner(member.id) && !member.observer {
            record.extend(fields![("slow_rounds", peer.slow_rounds)]);
        }
    }
    if status.configuration.members.iter().any(|it| it.slot == member.slot && it.id > member.id) {
        record.extend(fields![("being_replaced", true)]);
    }
    if member.observer {
        record.extend(fields![("observer", true)]);
    }
    record.into()
}

fn log(raft: &RaftReport, engine: &EngineReport) -> Fields {
    let (mut entries, mut last, mut commit, mut bytes) = (0, 0, 0, 0);
    if let Some(status) = &raft.status {
        entries = (status.last_index.0 + 1).saturating_sub(status.first_index.0);
        last = status.last_index.0;
        commit = status.commit_index.0;
        bytes = status.log_bytes as u64;
    }
    fields![
        ("raft_log_entries", entries),
        ("raft_current_index", last),
        ("raft_commit_index", commit),
        ("raft_last_applied_index", engine.applied_index.0),
        ("raft_cache_memory_size", bytes),
        ("raft_cache_entries", entries),
    ]
}

fn snapshot(raft: &RaftReport, view: &NodeView<'_>) -> Fields {
    let store = view.shared.ledger.kept_snapshot.lock();
    let kept = store.complete.as_ref();
    let flushed = kept.iter().flat_map(|kept| {
        let numbers = kept.databases.iter().map(|it| it.number);
        numbers.filter(|it| view.shared.ledger.flushed.is_flushed_after(*it, kept.index.0))
    });
    let flushed = Vec::from_iter(flushed.map(|it| format!("db{it}")));
    let snapshots = &raft.snapshots;
    fields![
        ("raft_snapshot_last_idx", snapshots.last_index.0),
        ("raft_snapshot_last_term", snapshots.last_term.0),
        ("raft_snapshot_size", snapshots.last_bytes),
        ("raft_snapshot_time_secs", Value::optional(snapshots.made_in_ms.map(|ms| ms / 1000))),
        ("raft_snapshots_created", snapshots.created),
        ("raft_snapshots_received", snapshots.received),
        ("raft_snapshot_in_progress", snapshots.is_in_progress),
        ("raft_kept_snapshot_index", Value::optional(kept.map(|it| it.index.0))),
        ("raft_kept_snapshot_time", Value::optional(kept.map(|it| it.unix_ms / 1000))),
        (
            "raft_kept_snapshot_keys",
            Value::optional(kept.map(|it| it.databases.iter().map(|it| it.keys).sum::<u64>()))
        ),
        ("raft_kept_snapshot_bytes", store.complete_bytes()),
        ("raft_kept_snapshots_skipped", store.skipped),
        ("raft_kept_snapshot_flushed", flushed.join(" ")),
    ]
}

fn links(raft: &RaftReport, engine: &EngineReport) -> Fields {
    let status = raft.status.as_ref();
    let transfer = status.and_then(|status| status.transfer_target);
    fields![
        ("raft_transfer_target", optional_id(transfer)),
        ("raft_pending_reads", status.map_or(0, |status| status.pending_reads)),
        ("raft_read_lease", raft.lease.name()),
        ("raft_lease_reads", raft.lease_reads),
        ("raft_lease_holders", raft.lease_holders),
        ("raft_outstanding_batches", status.map_or(0, |it| it.outstanding_batches)),
        ("raft_bad_frames", raft.counters.bad_frames),
        ("raft_dropped_messages", raft.counters.dropped_messages),
        ("raft_relayed_messages", raft.counters.relayed_messages),
        ("raft_usage_reports_sent", raft.counters.usage_reports_sent),
        ("raft_usage_reports_received", raft.counters.usage_reports_received),
        ("raft_usage_reports_dropped", raft.counters.usage_reports_dropped),
        // Only sessions that use WATCH are replicated.
        ("raft_num_sessions", engine.watching_clients),
    ]
}
