//! The conditions of a cluster as a whole.

use super::{Condition, Warning, cold_start, recovery};
use crate::node::overview::{Info, Member, Overview, part};

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    let checks = [leaderless, diverged, too_few_voters, upgrade_unfinished, paused];
    let quarantined =
        overview.view.numbered("raft_quarantined").map(|it| quarantined(it, overview));
    checks.map(|check| check(overview)).into_iter().flatten().chain(quarantined)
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
        None => no_cluster(overview),
        Some(_) if view.text("raft_state") == "quorum_lost" => recovery::quorum_lost(overview),
        Some(_) => Condition::NO_LEADER.warning(
            "There is no leader, so requests are waiting.",
            "An election takes about a second. If this persists, check the network between the \
             voters.",
        ),
    })
}

fn no_cluster(overview: &Overview) -> Warning {
    let text = format!("This node does not belong to a cluster{}.", wait_reason(&overview.view));
    let Some(address) = overview.view.text("health_joins_through").split_whitespace().next() else {
        return Condition::NO_CLUSTER.warning(
            text,
            "Remove the cause given above. A node finds its cluster through --peers or --join, or \
             runs alone with --init.",
        );
    };
    let advice = "Remove the cause given above. Do not restart the nodes that it joins through: \
                  they may hold the last copy of the data. To see their cluster, run:";
    Condition::NO_CLUSTER.warning(text, advice).run(overview.tool("status", address, &[""; 0]))
}

pub(in crate::node::overview) fn wait_reason(info: &Info) -> String {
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
        Condition::DATA_UNDECIDED => undecided(overview),
        condition => condition.warning(
            format!("Members hold different data (diverged: {wrong})."),
            "A member that differs from the majority restarts automatically; check its machine for \
             faulty memory.",
        ),
    })
}

fn undecided(overview: &Overview) -> Warning {
    let warning = Condition::DATA_UNDECIDED.warning(
        "The voters hold different data and no majority agrees, so replies depend on the node.",
        "Back up each voter and choose the copy to keep. Make that node the leader, then restart \
         the others one at a time.",
    );
    let Some(leader) = overview.leader() else { return warning };
    let others = overview.members.iter().filter(|it| it.votes() && it.id != leader.id);
    others.fold(warning, |warning, it| {
        let transfer = ["RAFT.TRANSFER_LEADER", &it.id.to_string()];
        let command = overview.tool("call", overview.address_of(leader), &transfer);
        warning.step(format!("To make {} the leader:", it.name()), command)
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

fn paused(overview: &Overview) -> Option<Warning> {
    overview.view.get("raft_writes_paused")?;
    let warning = Condition::WRITES_PAUSED.warning(
        "Writes are paused because only one voter holds the data after a crash.",
        "Restart the other nodes. To accept writes without them, run:",
    );
    Some(warning.run(overview.call(&["RAFT.QUARANTINE", "RESUME"])))
}

fn quarantined(line: &str, overview: &Overview) -> Warning {
    let (id, request) = (part(line, "id"), part(line, "request"));
    let warning = Condition::REQUEST_QUARANTINED.warning(
        format!("A request that crashed nodes is quarantined: {request}"),
        "Report the crash and fix its cause, then run:",
    );
    warning.run(overview.call(&["RAFT.QUARANTINE", "CLEAR", id]))
}

fn upgrade_unfinished(Overview { view, .. }: &Overview) -> Option<Warning> {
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
