//! The conditions of a cluster as a whole.

use super::{Condition, Warning, cold_start, percent_if_full, percent_if_near, recovery};
use crate::base::address;
use crate::node::overview::{Info, Member, Overview, part};

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    let view = &overview.view;
    let of_all =
        [leaderless, diverged, too_few_voters, partial_import].map(|check| check(overview));
    let of_view =
        [data_limit, database_limit, protected_data, upgrade_unfinished, paused, import, fence]
            .map(|check| check(view));
    let quarantined = view.numbered("raft_quarantined").map(quarantined);
    of_all.into_iter().chain(of_view).flatten().chain(quarantined)
}

impl Overview {
    /// A running import is no warning, but it explains why writes fail.
    pub(crate) fn import(&self) -> Option<String> {
        let view = &self.view;
        // `--load` imports from port 0.
        let port = view.get("master_port").filter(|it| *it != "0")?;
        let (state, source) =
            (view.get("import_state")?, address::join(view.text("master_host"), port));
        let effect = match view.text("slave_read_only") {
            "1" => "; the cluster is read-only until the cut-over",
            _ => "",
        };
        let cut_over = self.tool("import", &self.asked_at, &[&source, "--cut-over"]);
        Some(match state {
            "following" => format!("following {source}{effect}:\n{cut_over}"),
            _ => format!("from {source} ({state}){effect}"),
        })
    }
}

fn leaderless(overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    if overview.leader().is_some() {
        return None;
    }
    if let Some(warning) = cold_start::waiting(overview) {
        return Some(warning);
    }
    Some(match view.get("raft_dbid") {
        None => Condition::NO_CLUSTER.warning(
            format!("This node does not belong to a cluster{}.", wait_reason(view)),
            match view.get("health_joins_through") {
                Some(addresses) => format!(
                    "Remove the cause given above; 'mayfly status {addresses}' shows the cluster. \
                     Do not restart those nodes: they may hold the last copy of the data."
                ),
                None => {
                    "Remove the cause given above. A node finds its cluster through --peers or \
                         --join, or runs alone with --init."
                        .to_owned()
                }
            },
        ),
        Some(_) if view.text("raft_state") == "quorum_lost" => recovery::quorum_lost(overview),
        Some(_) => Condition::NO_LEADER.warning(
            "There is no leader, so requests are waiting.",
            "An election takes about a second. If this persists, check the network between the \
             voters.",
        ),
    })
}

pub(super) fn wait_reason(info: &Info) -> String {
    match (info.get("raft_join_refusal"), info.get("raft_waiting_for")) {
        (Some(refusal), _) => format!(": {refusal}"),
        (None, Some(awaited)) => format!(" (waiting: {awaited})"),
        (None, None) => String::new(),
    }
}

/// The leader may have missed a digest that the other members received, so all reports count.
fn diverged(overview: &Overview) -> Option<Warning> {
    let reports = overview.members.iter().filter_map(|it| it.text("raft_wrong_members"));
    let wrong = overview.view.get("raft_wrong_members").into_iter().chain(reports).next()?;
    Some(match Condition::of_wrong_members(wrong)? {
        condition @ Condition::DATA_UNDECIDED => condition.warning(
            "The voters hold different data and no majority agrees, so replies depend on the node.",
            "Back up each voter and choose the copy to keep. Make that node the leader with \
             RAFT.TRANSFER_LEADER, then restart the others one at a time.",
        ),
        condition => condition.warning(
            format!("Members hold different data (diverged: {wrong})."),
            "A member that differs from the majority restarts automatically; check its machine for \
             faulty memory.",
        ),
    })
}

/// Each node has its own peer list, and the longest one counts.
fn too_few_voters(overview: &Overview) -> Option<Warning> {
    let voters = overview.view.number("raft_num_voting_nodes").filter(|count| *count > 0)?;
    let list =
        |it: &'_ Member| Some((it.number("health_voters_configured")?, it.name().to_owned()));
    let (configured, name) = overview.members.iter().filter_map(list).max()?;
    (voters < configured).then(|| {
        Condition::TOO_FEW_VOTERS.warning(
            format!("The cluster has only {voters} of the {configured} voters that {name} lists."),
            "Start the missing nodes. If they were removed on purpose, take them out of every \
             node's peer list.",
        )
    })
}

fn paused(view: &Info) -> Option<Warning> {
    view.get("raft_writes_paused").map(|_| {
        Condition::WRITES_PAUSED.warning(
            "Writes are paused because only one voter holds the data after a crash.",
            "Restart the other nodes. To accept writes without them, run RAFT.QUARANTINE RESUME",
        )
    })
}

fn quarantined(line: &str) -> Warning {
    let (id, request) = (part(line, "id"), part(line, "request"));
    Condition::REQUEST_QUARANTINED.warning(
        format!("A request that crashed nodes is quarantined: {request}"),
        format!("Report the crash and fix its cause, then run RAFT.QUARANTINE CLEAR {id}"),
    )
}

/// The limits that all nodes enforce, as opposed to a node's own memory limit.
fn data_limit(view: &Info) -> Option<Warning> {
    let evicts = view.text("maxmemory_policy") != "noeviction";
    let percent = percent_if_full(view, "mem_logical", "maxmemory").filter(|_| !evicts);
    let is_full = view.text("mem_refuses_writes") == "yes" && view.text("mem_is_short") != "yes";
    if is_full && percent.is_none_or(|percent| percent < 100) {
        return Some(Condition::OUT_OF_MEMORY.warning(
            "The cluster is rejecting writes: the data is at its limit and cannot be evicted.",
            "Delete keys, raise maxmemory or the memory of the voters, or choose a \
             maxmemory-policy that covers more keys.",
        ));
    }
    let percent = percent?;
    let condition =
        if percent < 100 { Condition::MAXMEMORY_NEAR } else { Condition::OUT_OF_MEMORY };
    Some(condition.warning(
        format!("The data uses {percent}% of maxmemory. Writes are rejected at 100%."),
        "Raise maxmemory, delete keys, or choose a maxmemory-policy that evicts.",
    ))
}

/// The fullest of the databases that do not evict at their own limit.
fn database_limit(view: &Info) -> Option<Warning> {
    let evicts = view.text("maxmemory_policy") != "noeviction";
    let stores = view.database_stats().filter(|(_, it)| it.is_full || it.is_protected || !evicts);
    let (is_full, percent, number) = stores
        .filter_map(|(number, it)| {
            Some((it.is_full, percent_if_near(it.bytes as u64, it.limit? as u64)?, number))
        })
        .max()?;
    let condition = if is_full { Condition::OUT_OF_MEMORY } else { Condition::MAXMEMORY_NEAR };
    Some(condition.warning(
        format!("Database {number} uses {percent}% of its limit. Its writes are rejected at 100%."),
        "Delete keys, or raise its limit in maxmemory-databases.",
    ))
}

fn protected_data(view: &Info) -> Option<Warning> {
    let protected = view.database_stats().filter(|(_, it)| it.is_protected);
    let bytes = protected.map(|(_, it)| it.bytes as u64).fold(0, u64::saturating_add);
    let percent = percent_if_near(bytes, view.number("mem_bound")?)?;
    data_limit(view).is_none().then(|| {
        Condition::MAXMEMORY_NEAR.warning(
            format!(
                "Protected databases fill {percent}% of the cache. Writes are rejected at 100%."
            ),
            "Delete keys from them, or raise maxmemory or the memory of the voters.",
        )
    })
}

fn upgrade_unfinished(view: &Info) -> Option<Warning> {
    let (level, why) = (view.number("raft_level")?, view.get("raft_level_held_by")?);
    (level < view.number("raft_level_max")?).then(|| {
        Condition::UPGRADE_UNFINISHED
            .warning(format!("The cluster is still at level {level}: {why}."), level_advice(why))
    })
}

/// `why` is the text of a [`crate::level::Obstacle`]. A new cluster starts at the lowest level, so
/// it can be held there without any upgrade.
fn level_advice(why: &str) -> &'static str {
    if why.ends_with("is not connected") {
        "Start that member, check the network to its cluster port, or remove it. The level can \
         rise only when the leader knows every member's version."
    } else if why.ends_with("is catching up") {
        "Wait for that member. The level can rise only when every member has the cluster key."
    } else if why.ends_with("may return") {
        "Wait for that node to return, or for a minute to pass."
    } else {
        "Finish the upgrade: run the new binary with raft.upgrade auto on every node."
    }
}

/// An import that makes progress is what the operator asked for, although it blocks writes too.
fn import(view: &Info) -> Option<Warning> {
    let (condition, fact, reason, fix) = match view.get("import_state")? {
        "failed" => (
            Condition::IMPORT_FAILED,
            "has failed",
            view.get("import_failure"),
            "Remove the cause and send REPLICAOF again.",
        ),
        "connecting" => (
            Condition::IMPORT_DISCONNECTED,
            "is not connected",
            view.get("import_link_error"),
            "Check that the leader can reach the source, and its masteruser, masterauth and \
             tls-replication. If the source has failed over, run 'mayfly import' with its new \
             primary.",
        ),
        "complete" => (
            Condition::IMPORT_DISCONNECTED,
            "was interrupted during its cut-over",
            None,
            "Run 'mayfly import' with --cut-over again.",
        ),
        _ => return None,
    };
    let (host, port) = (view.text("master_host"), view.text("master_port"));
    let is_read_only = view.text("slave_read_only") == "1";
    let effect = if is_read_only { ", and the cluster is rejecting writes" } else { "" };
    let reason = reason.map_or(String::new(), |it| format!(": {}", it.trim_end_matches('.')));
    Some(condition.warning(
        format!("The import from {host}:{port} {fact}{effect}{reason}."),
        format!("{fix} To end the import and keep the data received, send REPLICAOF NO ONE."),
    ))
}

/// Only a node that has been connected to the source knows this.
fn partial_import(overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    let reports = overview.members.iter().filter_map(|it| it.text("import_partial"));
    view.get("import_partial").into_iter().chain(reports).next()?;
    let source = address::join(view.get("master_host")?, view.text("master_port"));
    Some(Condition::IMPORT_PARTIAL.warning(
        format!("The import has only a part of the data: {source} is one shard of a cluster."),
        format!(
            "To copy all shards, send REPLICAOF NO ONE, and run 'mayfly import {source} --flush'."
        ),
    ))
}

fn fence(view: &Info) -> Option<Warning> {
    // A primary is fenced after its replicas.
    let source = part(view.numbered("import_fence").last()?, "address");
    Some(Condition::IMPORT_FENCED.warning(
        format!(
            "An import's cut-over is unfinished, and has made its source {source} refuse writes."
        ),
        format!(
            "Unless it is still running, run 'mayfly import {source}' with --cut-over to finish \
             it, or without to lift the fence. If the source is retired, send RAFT.IMPORT FORGET."
        ),
    ))
}
