//! INFO replication: the other members, Redis replicas of this node, and the source of an import.

use std::sync::atomic::Ordering::Relaxed;

use super::members::peer_of;
use super::shards::{numbered, ranges};
use super::value::fields;
use super::{Fields, NodeView, Sources, Value, host_and_port, mode, replicas, run_id};
use crate::engine::state::import::{FencedNode, Phase, Upstream};
use crate::raft::types::Member;

/// Tools look for a master to find a node that accepts writes, so every such node reports `master`,
/// even a follower. Only the leader lists replicas. A node that is cut off from its leader cannot
/// serve clients, so it reports `slave`, which load balancers skip.
pub(crate) fn fields(&Sources { raft, engine, view, .. }: &Sources<'_>) -> Fields {
    let replicas = replicas(raft);
    let status = raft.status.as_ref();
    let commit_index = status.map_or(0, |status| status.commit_index.0);
    let failover = match status.and_then(|status| status.transfer_target) {
        Some(_) => "waiting-for-sync",
        None => "no-failover",
    };
    let master = mode::master(raft, view);
    let role = if raft.is_cut_off || master.is_some() { "slave" } else { "master" };
    let mut all = fields![("role", role), ("connected_slaves", replicas.len())];
    for (number, replica) in replicas.iter().enumerate() {
        let heard_ms = peer_of(raft, replica.id).and_then(|peer| peer.last_heard_ms);
        let record = fields![
            ("ip", replica.host),
            ("port", replica.port),
            ("state", if replica.is_joining { "wait_bgsave" } else { "online" }),
            ("offset", replica.match_index),
            ("lag", view.seconds_since(heard_ms)),
        ];
        all.push((format!("slave{number}").into(), record.into()));
    }
    // Redis replicas are not listed as `slave` fields, where a tool would mistake them for members
    // that can become leader.
    for (number, line) in engine.replicas.iter().enumerate() {
        all.push((format!("export{number}").into(), line.as_str().into()));
    }
    let source = import_source(view);
    match master {
        Some(master) if source.is_empty() => all.extend(leader_as_master(master, commit_index)),
        _ => all.extend(source),
    }
    all.extend(import_fence(view));
    all.extend(fields![
        ("master_failover_state", failover),
        ("master_replid", run_id(raft.cluster)),
        ("master_repl_offset", commit_index),
        ("master_replid2", "0".repeat(40)),
        ("second_repl_offset", -1),
        // The backlog is the Raft log. Sizes are in bytes.
        ("repl_backlog_active", 1),
        ("repl_backlog_size", view.number("raft.log-max-cache-size")),
        ("repl_backlog_histlen", status.map_or(0, |status| status.log_bytes)),
    ]);
    all
}

/// The fields of a follower that presents itself as a replica of the leader.
fn leader_as_master(master: &Member, commit_index: u64) -> Fields {
    let (host, port) = host_and_port(&master.client_address);
    fields![
        ("master_host", host),
        ("master_port", port),
        ("master_link_status", Value::Link(true)),
        ("master_last_io_seconds_ago", 0),
        ("master_sync_in_progress", 0),
        ("slave_read_repl_offset", commit_index),
        ("slave_repl_offset", commit_index),
        ("slave_read_only", 0),
    ]
}

/// The fields about the source of an import, with Redis's names where they exist. Tools wait for
/// `master_link_status:up` and then compare `slave_repl_offset` with the source's offset. The role
/// stays `master` on all nodes, for clients that look for one.
fn import_source(view: &NodeView<'_>) -> Fields {
    let import = view.shared.jobs.importing.state();
    let Some(source) = import.source() else { return Fields::new() };
    let (reached, progress) = (import.reached(), import.progress());
    let transfer = &view.shared.jobs.importing.transfer;
    let leads = view.shared.raft.leads.load(Relaxed);
    // Only the leader is connected to the source.
    let idle =
        transfer.idle_seconds(view.shared.identity.started).filter(|_| leads && progress.is_linked);
    let is_loading = progress.is_linked && reached.phase == Phase::Loading;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let is_up = progress.is_linked && reached.phase == Phase::Following;
    let mut all = fields![
        ("master_host", text(&source.host)),
        ("master_port", source.port),
        ("master_link_status", Value::Link(is_up)),
        ("master_last_io_seconds_ago", Value::optional(idle)),
        ("master_sync_in_progress", u8::from(is_loading)),
        ("slave_read_repl_offset", reached.offset),
        ("slave_repl_offset", reached.offset),
    ];
    if is_loading && leads {
        all.extend(fields![
            ("master_sync_total_bytes", transfer.total_bytes.load(Relaxed)),
            ("master_sync_read_bytes", transfer.read_bytes.load(Relaxed)),
        ]);
    }
    if !is_up {
        let since = view.unix_ms.saturating_sub(progress.link_changed_ms) / 1000;
        all.extend(fields![("master_link_down_since_seconds", since)]);
    }
    all.extend(fields![
        ("slave_read_only", u8::from(view.shared.jobs.importing.refuses_writes())),
        ("import_state", import.state()),
        ("import_replid", text(&reached.replid)),
        ("import_commands", progress.commands),
        ("import_errors", progress.errors),
        ("import_last_error", text(&progress.last_error)),
        ("import_failure", text(&progress.failure)),
        ("import_link_error", view.shared.jobs.importing.link_error()),
    ]);
    if view.shared.jobs.importing.lock().is_partial {
        all.extend(fields![("import_partial", 1)]);
    }
    let upstream = |it: &Upstream| {
        fields![
            ("ranges", ranges(&it.origin.slots)),
            ("state", it.state()),
            ("replid", text(&it.reached.replid)),
            ("offset", it.reached.offset),
        ]
    };
    all.extend(numbered("import_primary", import.upstreams().iter().map(upstream)));
    all
}

fn import_fence(view: &NodeView<'_>) -> Fields {
    let record = |FencedNode { address, settings: [replicas, lag] }: &FencedNode| {
        fields![
            ("address", address.as_str()),
            ("min_replicas_to_write", *replicas),
            ("min_replicas_max_lag", *lag),
        ]
    };
    numbered(
        "import_fence",
        view.shared.jobs.importing.lock().import.fence.nodes().iter().map(record),
    )
}
