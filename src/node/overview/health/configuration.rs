//! The conditions that come from the nodes' limits and options. Nodes are usually configured alike,
//! so one warning names all that are affected.

use std::collections::BTreeMap;

use super::{Condition, Warning};
use crate::node::overview::{Info, Overview, part};

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    let limits = grouped(overview, |it| it.text("health_clients_refused").split_terminator(','));
    let conflicts = grouped(overview, |it| it.numbered("health_setting_conflict"));
    let guesses = grouped(overview, |it| it.text("health_ambiguous_client").split_terminator(','));
    let of_clients = limits.map(clients_refused).chain(guesses.map(clients_ambiguous));
    // A client that asks only one node adds nothing up.
    let doubts = reporters(overview, |it| it.text("health_doubtful_clients").split_terminator(','));
    let doubts = doubts.into_iter().filter(|(_, nodes)| nodes.len() > 1).map(clients_doubtful);
    of_clients.chain(doubts).chain(conflicts.map(setting_conflict))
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

fn grouped<'a, I: Iterator<Item = &'a str>>(
    overview: &'a Overview,
    findings: impl Fn(&'a Info) -> I,
) -> impl Iterator<Item = (&'a str, String)> {
    reporters(overview, findings).into_iter().map(|(finding, names)| (finding, names.join(", ")))
}

/// Each distinct finding, with the names of the members that report it.
fn reporters<'a, I: Iterator<Item = &'a str>>(
    overview: &'a Overview,
    findings: impl Fn(&'a Info) -> I,
) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for member in &overview.members {
        for finding in member.info().into_iter().flat_map(&findings) {
            names.entry(finding).or_default().push(member.name());
        }
    }
    names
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

fn clients_ambiguous((address, nodes): (&str, String)) -> Warning {
    Condition::CLIENTS_AMBIGUOUS.warning(
        format!(
            "{nodes} cannot tell whether a client at {address} is a Redis Cluster client, since \
             one has the same address and library. PUBSUB and CLIENT LIST cover only one node for \
             it, which is wrong for an ordinary client."
        ),
        "Set cluster-enabled to yes if you use only Redis Cluster clients, or to no if you use \
         none. If you use both kinds, give them different names with CLIENT SETINFO LIB-NAME.",
    )
}

fn clients_doubtful((address, nodes): (&str, Vec<&str>)) -> Warning {
    Condition::CLIENTS_AMBIGUOUS.warning(
        format!(
            "{} cannot tell whether a client at {address} is a Redis Cluster client, since it may \
             have fetched the slot map before an upgrade or without a library name. PUBSUB and \
             CLIENT LIST cover all nodes for it, so if it adds them up, its sums are too high.",
            nodes.join(", ")
        ),
        "Set cluster-enabled to yes if you use only Redis Cluster clients, or to no if you use \
         none. If you use both kinds, restart the cluster clients, with a name from CLIENT SETINFO \
         LIB-NAME.",
    )
}

fn setting_conflict((line, nodes): (&str, String)) -> Warning {
    let [name, own, cluster] = ["name", "configured", "cluster"].map(|it| part(line, it));
    let (keep, change) = match name {
        "databases" => ("", String::new()),
        _ => (
            ", or run CONFIG REWRITE if it is in a file",
            format!(" To apply the option instead, run CONFIG SET {name} '{own}'"),
        ),
    };
    Condition::SETTING_CONFLICT.warning(
        format!("The cluster has {name} '{cluster}', but the options of {nodes} say '{own}'."),
        format!(
            "The option takes effect only in a new cluster, as after a total loss. Correct it and \
             restart the nodes one at a time{keep}.{change}"
        ),
    )
}
