//! INFO health answers the questions that come up before maintenance. INFO timeline holds this
//! node's recent history, which the live page of any node can then draw.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use super::value::fields;
use super::{Fields, NodeView, Sources, Value, as_answer};
use crate::base::limits::EVICTION_SLACK_BYTES;
use crate::engine::base::pools::Pool;
use crate::engine::state::flushes::Flush;
use crate::engine::state::pause::Paused;
use crate::node::cluster::lifecycle::readiness;
use crate::node::overview::{Condition, Health, ONLY_VOTER, Overview};
use crate::node::shared::mail::payloads::membership::Ready;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::node::shared::status::state::NodeState;
use crate::raft::slow::Assessment;
use crate::raft::types::Member;

/// The sections that [`conclusions`] are drawn from.
pub(crate) const EVIDENCE: [&str; 7] =
    ["Server", "Memory", "Replication", "Databases", "Raft", "Shards", "Health"];

/// Bounds the fields of flushes, but leaves room for a FLUSHALL of the default 16 databases.
const FLUSHES_MAX: usize = 32;

pub(crate) fn fields(&Sources { raft, engine, view, .. }: &Sources<'_>) -> Fields {
    let obstacle = restart_obstacle(raft, view.shared.lifecycle.state());
    let may_restart = obstacle.map_or(Value::Flag(true), |why| format!("no ({why})").into());
    let mut all = fields![
        ("health_version", crate::VERSION),
        ("health_address", view.shared.identity.client_address.as_str()),
        ("health_http_port", view.number("http-port")),
        ("health_memory_needed", memory_needed(engine, view)),
        ("health_may_restart", may_restart),
        ("health_entries_behind", entries_behind(raft, engine)),
        ("health_lag_ms", lag_ms(raft)),
        ("health_slow_members", slow_members(raft)),
        ("health_voters_gone", voters_gone(raft)),
        ("health_voters_configured", view.shared.lifecycle.voters_configured.load(Relaxed)),
        ("health_cluster_auth", view.settings.get("cluster-auth")),
        ("health_quorum_reads", view.settings.get("raft.quorum-reads")),
    ];
    all.extend(history(engine, view));
    all.extend(flushes(engine, view));
    all.extend(backups(view));
    if let Some(expiry) = &view.settings.locks().keys().expiry {
        let now = view.unix_ms / 1000;
        all.extend(fields![
            ("health_certificate_file", expiry.file.display().to_string()),
            ("health_certificate_seconds_left", expiry.seconds_left(now)),
            ("health_certificate_due", now >= expiry.warn_at),
        ]);
    }
    if let Some(it) = engine.shrinkage {
        let record = fields![
            ("id", it.member.0),
            ("cause", it.cause),
            ("usual_bound", it.usual_bound),
            ("limit", it.limit_bytes),
            ("needed", it.needed_bytes),
        ];
        all.extend(fields![("health_cache_shrunk", record)]);
    }
    all.extend(occasional(view));
    all
}

/// The fields that a healthy member omits.
fn occasional(NodeView { shared, settings, now_ms, .. }: &NodeView<'_>) -> Fields {
    let mut all = Fields::new();
    let limits = shared.net.refused.recent_limits(Instant::now());
    if !limits.is_empty() {
        all.extend(fields![("health_clients_refused", limits.join(","))]);
    }
    let pause = &shared.clients.pause;
    if let Some(paused) = pause.at(*now_ms, &shared.raft.log_ms).filter(|_| !pause.refuses_writes())
    {
        let what = if paused == Paused::All { "all" } else { "writes" };
        all.extend(fields![("health_clients_paused", what)]);
    }
    if shared.lifecycle.bootstraps_alone.load(Relaxed) {
        all.extend(fields![("health_bootstraps_alone", true)]);
    }
    if let Some(reason) = &shared.identity.fold_reason {
        all.extend(fields![("health_folded", reason.as_str())]);
    }
    if let Some(load) = *shared.apply.snapshot_load() {
        let record =
            fields![("bytes", load.bytes), ("ms", load.started.elapsed().as_millis() as u64)];
        all.extend(fields![("health_snapshot_loaded", record)]);
    }
    for (number, join) in (1..).zip(shared.raft.joins().iter()) {
        let record = fields![
            ("id", join.member.0),
            ("phase", if join.has_snapshot { "log" } else { "snapshot" }),
            ("percent", join.percent),
            ("seconds_left", Value::optional(join.seconds_left)),
            ("paced_ms", join.paced_ms),
        ];
        all.push((format!("health_transfer{number}").into(), record.into()));
    }
    if shared.lifecycle.state() == NodeState::Joining {
        all.extend(fields![("health_joins_through", shared.lifecycle.join_addresses().join(" "))]);
        // Its settings may be those of an earlier part of the log.
        return all;
    }
    for (number, (name, own, cluster)) in (1..).zip(settings.conflicts()) {
        let record = fields![("name", name), ("configured", own), ("cluster", cluster),];
        all.push((format!("health_setting_conflict{number}").into(), record.into()));
    }
    all
}

fn history(EngineReport { history, .. }: &EngineReport, view: &NodeView<'_>) -> Fields {
    let time = |ms: u64| Value::optional((ms > 0).then_some(ms / 1000));
    let age = |ms: u64| Value::optional((ms > 0).then(|| view.unix_ms.saturating_sub(ms) / 1000));
    let backup_ms = if history.saves > 0 { history.saved_ms } else { history.restored_ms };
    fields![
        ("health_cluster_created_time", time(history.created_ms)),
        ("health_cluster_age_seconds", age(history.created_ms)),
        ("health_restored_from_time", time(history.restored_ms)),
        ("health_backups", history.saves),
        ("health_backup_age_seconds", age(backup_ms)),
        ("health_backup_interval_seconds", history.interval_ms / 1000),
    ]
}

/// The recent flushes, the likeliest mistakes first.
fn flushes(EngineReport { history, flushes, .. }: &EngineReport, view: &NodeView<'_>) -> Fields {
    let now_ms = history.backup_time(view.unix_ms);
    let mut recent = Vec::from_iter(flushes.all().iter().filter(|it| it.is_recent(now_ms)));
    recent.sort_by_key(|it| std::cmp::Reverse((it.is_open(now_ms), it.index)));
    let field = |(number, flush): (usize, &Flush)| {
        let record = fields![
            ("db", flush.database),
            ("kind", flush.kind.name()),
            ("index", flush.index),
            ("time", flush.time_ms),
            ("age_seconds", now_ms.saturating_sub(flush.time_ms) / 1000),
            ("keys", flush.keys),
            ("cache", flush.is_cache),
            ("refilled", flush.is_refilled),
            ("user", flush.user.as_str()),
            ("expires", flush.volatile),
        ];
        (format!("health_flush{number}").into(), record.into())
    };
    (1..=FLUSHES_MAX).zip(recent).map(field).collect()
}

/// What this node alone knows about backups and cold starts.
fn backups(view: &NodeView<'_>) -> Fields {
    let is_skipping = view.shared.ledger.kept_snapshot.lock().is_skipping
        && view.number("raft.snapshot-interval") > 0;
    let mut all = fields![("health_on_total_loss", view.settings.get("on-total-loss"))];
    let known = view.shared.jobs.backups.lock();
    let silence = known.last_poll.unwrap_or(view.shared.identity.started).elapsed();
    let count = |is_local| known.schedules().filter(|it| it.is_local == is_local).count();
    let schedules = fields![("local", count(true)), ("remote", count(false))];
    all.extend(fields![
        ("health_backup_silent_seconds", silence.as_secs()),
        ("health_backup_schedules", schedules),
    ]);
    all.extend(
        known.inventory().fields().into_iter().map(|(name, text)| (name.into(), text.into())),
    );
    let occasional = [
        ("health_peers", known.peers.join(" ")),
        ("health_backup_error", known.failure().unwrap_or_default()),
        ("health_revived_users", known.revived_users.join(" ")),
        ("health_restore_warning", known.warnings.join("; ")),
        ("health_snapshot_skipped", if is_skipping { "yes" } else { "" }.to_owned()),
    ];
    for (name, text) in occasional.into_iter().filter(|it| !it.1.is_empty()) {
        // Clients take a value with `=` for a record.
        all.push((name.into(), text.replace(['=', '\r', '\n'], " ").into()));
    }
    all
}

/// The last fields of INFO health: what the health model makes of this node's other fields.
pub(crate) fn conclusions(sections: &[(&str, Fields)], view: &NodeView<'_>) -> Fields {
    let evidence = as_answer(sections.iter().filter(|(title, _)| EVIDENCE.contains(title)));
    let overview = Overview::of_node(&view.shared.identity.client_address, evidence);
    let overview = overview.with_cli_options(view.cli_options());
    let warnings = overview.warnings();
    let holds = |condition: &&Condition| warnings.iter().any(|it| it.condition == **condition);
    let names: Vec<&str> = Condition::ALL.iter().filter(holds).map(|it| it.name).collect();
    fields![
        ("health_backup", overview.backup_command().unwrap_or_default()),
        ("health_status", warnings.first().map_or(Health::Ok, |it| it.severity).name()),
        ("health_conditions", names.join(",")),
    ]
}

/// The memory needed for the current data, with a full log and a snapshot in transfer.
fn memory_needed(engine: &EngineReport, view: &NodeView<'_>) -> Fields {
    let reach = view.shared.identity.memory.reach(|name| match name {
        // 0 would mean unlimited.
        "maxmemory" => engine.memory.max(1) as u64,
        // Left out, because only clients that send huge values come near this limit.
        "client-query-buffer-limit" => 0,
        name => view.number(name),
    });
    // Up to the size of a cache that sizes itself, the pools keep all that within the limit.
    let pools = view.shared.ledger.pools().dense(true);
    let fits = engine.memory.saturating_sub(EVICTION_SLACK_BYTES) as u64 <= pools.cache();
    let (total, data, log) = if fits && reach.sum() > pools.limit() {
        let data = reach.data.min(pools.size(Pool::State));
        (pools.limit(), data, reach.log.min(pools.size(Pool::Replication)))
    } else {
        (reach.sum(), reach.data, reach.log)
    };
    let buffers = total.saturating_sub(data).saturating_sub(log);
    fields![("total", total), ("data", data), ("log", log), ("buffers", buffers)]
}

fn restart_obstacle(raft: &RaftReport, state: NodeState) -> Option<String> {
    let is_alone = raft.status.as_ref().is_some_and(|it| it.configuration.voters.len() == 1);
    let alone = || is_alone.then(|| ONLY_VOTER.to_owned());
    readiness::obstacle_of_node(Ready::Roll, state, raft).or_else(alone)
}

/// By member id: the entries that this node has yet to apply and, on the leader, the entries that
/// the other members have yet to receive.
fn entries_behind(raft: &RaftReport, engine: &EngineReport) -> Fields {
    let Some(status) = &raft.status else { return Fields::new() };
    let own = (status.id, raft.committed().0.saturating_sub(engine.applied_index.0));
    let others = status.peers.iter();
    let others = others.map(|it| (it.id, status.last_index.0.saturating_sub(it.match_index.0)));
    let all = std::iter::once(own).chain(others);
    all.map(|(id, entries)| (id.to_string().into(), entries.into())).collect()
}

fn lag_ms(raft: &RaftReport) -> Fields {
    assessments(raft).map(|it| (it.id.to_string().into(), it.lag_ms.into())).collect()
}

fn slow_members(raft: &RaftReport) -> Fields {
    assessments(raft)
        .filter_map(|it| Some((it.id.to_string().into(), it.lacks?.name().into())))
        .collect()
}

/// To a follower with a slow link, the others seem to lag, so only the leader reports on them.
fn assessments(raft: &RaftReport) -> impl Iterator<Item = &Assessment> {
    raft.status.iter().flat_map(|status| {
        let leads = status.leader_id == Some(status.id);
        let reported = raft.assessments.iter().filter(move |it| leads || it.id == status.id);
        reported.filter(|it| status.configuration.may_serve(it.id))
    })
}

fn voters_gone(raft: &RaftReport) -> Fields {
    let part = |voter: &Member| (voter.id.to_string().into(), voter.client_address.as_str().into());
    raft.voters_gone().map(part).collect()
}

pub(crate) fn timeline(&Sources { view, .. }: &Sources<'_>) -> Fields {
    let mut all = fields![("timeline_now_ms", view.now_ms)];
    let recorded = view.shared.observed.sampling.timeline();
    all.extend(recorded.iter().map(|(name, text)| (name.clone().into(), text.as_str().into())));
    all
}
