//! The conditions that come from the nodes' limits and options. Nodes are usually configured alike,
//! so one warning names all that are affected.

use std::collections::BTreeMap;

use super::{Condition, Warning};
use crate::node::overview::{Info, Member, Overview, part};

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    let limits = grouped(overview, |it| it.text("health_clients_refused").split_terminator(','));
    let conflicts = grouped(overview, |it| it.numbered("health_setting_conflict"));
    let conflicts = conflicts.map(|it| setting_conflict(it, overview));
    let pauses = grouped(overview, |it| it.get("health_clients_paused").into_iter());
    let pauses = pauses.map(|it| clients_paused(it, overview));
    limits.map(clients_refused).chain(conflicts).chain(pauses).chain(mixed_modes(overview))
}

fn clients_paused((paused, nodes): (&str, String), overview: &Overview) -> Warning {
    let what = if paused == "all" { "all commands" } else { "writes" };
    let is_paused = |it: &&Member| it.text("health_clients_paused") == Some(paused);
    let node = overview.members.iter().find(is_paused).map_or("", |it| overview.address_of(it));
    let warning = Condition::CLIENTS_PAUSED.warning(
        format!("CLIENT PAUSE is holding back {what} on {nodes}."),
        "It ends at its timeout. To end it now, run:",
    );
    warning.run(overview.tool("call", node, &["CLIENT", "UNPAUSE"]))
}

fn mixed_modes(overview: &Overview) -> Option<Warning> {
    let modes = grouped(overview, |info| {
        // On 0.8 the field depends on the client. A joining node may not know of `plain-clients`.
        let is_settled =
            info.number("raft_level_max") >= Some(9) && info.text("raft_state") == "up";
        info.get("cluster_enabled").filter(|_| is_settled).into_iter()
    });
    let [("0", standalone), ("1", clustered)] = &Vec::from_iter(modes)[..] else { return None };
    Some(Condition::SETTING_CONFLICT.warning(
        format!("cluster-enabled is yes on {clustered}, but no on {standalone}."),
        "Applications that detect a cluster may use other key names on each. Give all nodes the \
         same value.",
    ))
}

impl Overview {
    /// The members that have CPUs for a thread per role, but use one. That is no warning, since it
    /// may be intended.
    pub(crate) fn folded(&self) -> Option<String> {
        let reasons = grouped(self, |it| it.get("health_folded").into_iter());
        let lines = Vec::from_iter(reasons.map(|(reason, nodes)| format!("{nodes}: {reason}")));
        (!lines.is_empty()).then(|| lines.join("\n"))
    }
}

/// Each distinct finding, with the names of the members that report it.
fn grouped<'a, I: Iterator<Item = &'a str>>(
    overview: &'a Overview,
    findings: impl Fn(&'a Info) -> I,
) -> impl Iterator<Item = (&'a str, String)> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for member in &overview.members {
        for finding in member.info().into_iter().flat_map(&findings) {
            names.entry(finding).or_default().push(member.name());
        }
    }
    names.into_iter().map(|(finding, names)| (finding, names.join(", ")))
}

fn clients_refused((limit, nodes): (&str, String)) -> Warning {
    let (cause, fix) = match limit {
        "maxclients" => (
            "maxclients was reached",
            "raise maxclients, which the open file limit (ulimit -n) caps",
        ),
        "memory" => ("the memory for clients was used up", "give the nodes more memory"),
        "open_files" => (
            "no file descriptor was left",
            "raise the open file limit (ulimit -n, or fs.file-max for the machine)",
        ),
        other => (other, "raise that limit"),
    };
    Condition::CLIENTS_REFUSED.warning(
        format!("{nodes} could not accept clients in the last minute: {cause}."),
        format!("Check the applications for leaked connections, or {fix}."),
    )
}

fn setting_conflict((line, nodes): (&str, String), overview: &Overview) -> Warning {
    let [name, own, cluster] = ["name", "configured", "cluster"].map(|it| part(line, it));
    let mut warning = Condition::SETTING_CONFLICT.warning(
        format!("The cluster has {name} '{cluster}', but the options of {nodes} say '{own}'."),
        "The option takes effect only in a new cluster, as after a total loss. Correct it and \
         restart the nodes one at a time.",
    );
    if name == "databases" {
        return warning;
    }
    let has_file = |it: &Info| {
        it.get("config_file").is_some()
            && it.numbered("health_setting_conflict").any(|other| other == line)
    };
    let rewrites = overview.members.iter().filter(|it| it.info().is_some_and(has_file));
    let rewrites =
        rewrites.map(|it| overview.tool("call", overview.address_of(it), &["CONFIG", "REWRITE"]));
    if let Some(all) = rewrites.reduce(|all, next| all + " && " + &next) {
        warning = warning.step("If it is in the configuration file, this corrects it:", all);
    }
    warning.step("To apply the option instead:", overview.call(&["CONFIG", "SET", name, own]))
}
