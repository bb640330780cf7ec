//! Up to 0.8, a node without `cluster-enabled` answered CLUSTER. Applications that rely on that
//! would fail, or look for their keys under other names, so the operator has to choose a mode.
//! The same holds at any level once a member is in cluster mode, or the modes would differ.

use std::sync::Arc;
use std::time::Duration;

use crate::client::Reply;
use crate::node::overview::{Info, Survey, connected_members, connected_nodes, part};
use crate::node::shared::contact::{Credentials, Unreachable, contact};

/// The first level whose nodes refuse CLUSTER by default.
const STANDALONE_LEVEL: u64 = 9;

/// With these, applications detect a cluster or fetch its map. Mayfly's own tools send others.
const SUBCOMMANDS: [&str; 4] = ["info", "nodes", "shards", "slots"];

const SECTIONS: &[&str] = &["raft", "health", "commandstats", "cluster", "shards"];

/// After the upgrade, a member that hangs delays a join only this long.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "applications seem to use CLUSTER ({address} {evidence}), which this version refuses by \
     default. Choose a mode for all nodes. With '--cluster-enabled yes', Redis Cluster clients \
     keep working, and applications that detect a cluster keep their key names; PUBLISH's count, \
     PUBSUB and CLIENT LIST then cover one node. With '--cluster-enabled no', those cover all \
     nodes, but cluster clients fail, and such applications may not find their keys"
)]
pub(crate) struct ClusterUse {
    address: String,
    evidence: String,
}

/// Asks all nodes, since each has its own statistics. Those that do not answer show nothing.
pub(super) fn find_use(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Option<ClusterUse>, Unreachable> {
    let reply = contact(address, credentials, timeout)?.call(&["INFO", "raft", "shards"])?;
    let Reply::Bulk(text) = reply else { return Ok(None) };
    let info = Info::parse(&String::from_utf8_lossy(&text));
    if stays_in_cluster_mode(&info) {
        return Ok(None);
    }
    let (mut addresses, timeout) = match info.number("raft_level") >= Some(STANDALONE_LEVEL) {
        true => (Vec::from_iter(connected_members(&info)), timeout.min(MEMBER_TIMEOUT)),
        false => (Vec::from_iter(connected_nodes(&info)), timeout),
    };
    addresses.push(address.to_owned());
    let credentials = credentials.clone();
    let dial = Arc::new(move |address: &str| contact(address, &credentials, timeout));
    let answers = Survey::new(dial, timeout).of_sections(SECTIONS).ask(&addresses);
    Ok(answers.into_iter().find_map(|(address, answer)| {
        Some(ClusterUse { address, evidence: evidence(&answer.ok()?)? })
    }))
}

/// Whether it is a shard without `plain-clients`.
fn stays_in_cluster_mode(info: &Info) -> bool {
    info.get("shard_name").is_some() && info.get("shard_databases_whole").is_none()
}

fn evidence(info: &Info) -> Option<String> {
    // A newer node answers CLUSTER only if it was told to.
    if info.number("raft_level_max") >= Some(STANDALONE_LEVEL) {
        // A shard's node that is still joining may not know of `plain-clients` yet.
        let is_new = ["uninitialized", "joining"].contains(&info.text("raft_state"));
        let has_chosen = info.text("cluster_enabled") == "1" && !stays_in_cluster_mode(info);
        return (has_chosen && !is_new).then(|| "is in cluster mode".to_owned());
    }
    let answered = info.commands().find_map(|(name, stats)| {
        let subcommand = name.strip_prefix("cluster|").filter(|it| SUBCOMMANDS.contains(it))?;
        let count = |name| part(stats, name).parse::<u64>().unwrap_or(0);
        (count("calls") > count("failed_calls")).then(|| subcommand.to_uppercase())
    });
    // Unlike the statistics, such a mark outlasts the node that answered.
    let marked = || info.get("health_ambiguous_client");
    answered
        .map(|subcommand| format!("has answered CLUSTER {subcommand}"))
        .or_else(|| marked().map(|client| format!("has recognized a cluster client at {client}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_nodes_answers_and_a_newer_nodes_setting_count() {
        let stats = |name, calls, failed| {
            format!("cmdstat_cluster|{name}:calls={calls},rejected_calls=3,failed_calls={failed}")
        };
        let marked = Some("has recognized a cluster client at 10.0.0.7");
        for (level, line, expected) in [
            (8, stats("info", 1, 0), Some("has answered CLUSTER INFO")),
            (8, "health_ambiguous_client:10.0.0.7".to_owned(), marked),
            (8, "health_doubtful_clients:10.0.0.7".to_owned(), None),
            (8, stats("slots", 0, 0), None),
            (8, stats("slots", 2, 2), None),
            (8, stats("keyslot", 1, 0), None),
            (8, stats("slot-stats", 1, 0), None),
            (9, stats("slots", 1, 0), None),
            (8, "cluster_enabled:1".to_owned(), None),
            (9, "cluster_enabled:1".to_owned(), Some("is in cluster mode")),
            (9, "cluster_enabled:1\nraft_state:joining".to_owned(), None),
            (9, "cluster_enabled:1\nshard_name:a".to_owned(), None),
        ] {
            let info = Info::parse(&format!("# Raft\nraft_level_max:{level}\n{line}\n"));
            assert_eq!(evidence(&info).as_deref(), expected, "{level}, {line}");
        }
    }
}
