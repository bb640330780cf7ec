//! The state and the conditions of an import.

use super::{Condition, Warning};
use crate::base::address;
use crate::node::overview::{Overview, part};

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    [partial, stalled, fence].map(|check| check(overview)).into_iter().flatten()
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
        let cut_over = self.subcommand("import", &[&source, "--cut-over"]);
        Some(match state {
            "following" => format!("following {source}{effect}:\n{cut_over}"),
            _ => format!("from {source} ({state}){effect}"),
        })
    }
}

/// An import that makes progress is what the operator asked for, although it blocks writes too.
fn stalled(overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    let (state, host, port) =
        (view.get("import_state")?, view.text("master_host"), view.text("master_port"));
    let (condition, fact, reason, fix, command) = match state {
        "failed" => (
            Condition::IMPORT_FAILED,
            "has failed",
            view.get("import_failure"),
            "Remove the cause, and start it again:",
            overview.call(&["REPLICAOF", host, port]),
        ),
        "connecting" => (
            Condition::IMPORT_DISCONNECTED,
            "is not connected",
            view.get("import_link_error"),
            "Check that the leader can reach the source, and its masteruser, masterauth and \
             tls-replication. If the source has failed over, name its new primary:",
            overview.subcommand("import", &["HOST:PORT"]),
        ),
        "complete" => (
            Condition::IMPORT_DISCONNECTED,
            "was interrupted during its cut-over",
            None,
            "Finish the cut-over:",
            overview.subcommand("import", &[&address::join(host, port), "--cut-over"]),
        ),
        _ => return None,
    };
    let is_read_only = view.text("slave_read_only") == "1";
    let effect = if is_read_only { ", and the cluster is rejecting writes" } else { "" };
    let reason = reason.map_or(String::new(), |it| format!(": {}", it.trim_end_matches('.')));
    let text = format!("The import from {host}:{port} {fact}{effect}{reason}.");
    let end = overview.call(&["REPLICAOF", "NO", "ONE"]);
    let warning = condition.warning(text, fix).run(command);
    Some(warning.step("Or end the import, and keep the data received:", end))
}

/// Only a node that has been connected to the source knows this.
fn partial(overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    let reports = overview.members.iter().filter_map(|it| it.text("import_partial"));
    view.get("import_partial").into_iter().chain(reports).next()?;
    let source = address::join(view.get("master_host")?, view.text("master_port"));
    let warning = Condition::IMPORT_PARTIAL.warning(
        format!("The import has only a part of the data: {source} is one shard of a cluster."),
        "To copy all shards, first end this import:",
    );
    Some(warning.run(overview.call(&["REPLICAOF", "NO", "ONE"])).step(
        "Then replace the data with that of the whole source:",
        overview.subcommand("import", &[&source, "--flush"]),
    ))
}

fn fence(overview: &Overview) -> Option<Warning> {
    // A primary is fenced after its replicas.
    let source = part(overview.view.numbered("import_fence").last()?, "address");
    let warning = Condition::IMPORT_FENCED.warning(
        format!(
            "An import's cut-over is unfinished, and has made its source {source} refuse writes."
        ),
        "Unless it is still running, finish it with this command, or lift the fence by omitting \
         --cut-over:",
    );
    let forget = overview.call(&["RAFT.IMPORT", "FORGET"]);
    let warning = warning.run(overview.subcommand("import", &[source, "--cut-over"]));
    Some(warning.step("If the source is retired, run this instead:", forget))
}
