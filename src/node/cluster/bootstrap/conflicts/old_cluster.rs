//! A cluster below [`Level::LOWEST`], which only an earlier release can run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Reply;
use crate::level::Level;
use crate::node::overview::{Info, Survey, other_shards_nodes};
use crate::node::shared::contact::{self, Credentials, Unreachable, contact};

const SECTIONS: &[&str] = &["raft", "shards"];

/// A new cluster of the previous release starts at level 1, and gets this long to leave it.
const RISE_TIMEOUT: Duration = Duration::from_secs(10);

const PAUSE: Duration = Duration::from_millis(200);

/// A node of another shard that hangs delays a join only this long.
const SHARD_TIMEOUT: Duration = Duration::from_secs(1);

/// The INFO of nodes, by address.
type Infos = BTreeMap<String, Info>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at level {level} (at {address}), but this version needs level {lowest}. \
     First upgrade all nodes of all shards to {release} by a rolling restart, and wait until \
     'raft_level' in INFO raft is {lowest}. Or, with version 0.5 or later, take a backup, and \
     start a new cluster from it with --load",
    lowest = Level::LOWEST,
    release = Level::LOWEST_RELEASE
)]
pub(crate) struct OldCluster {
    address: String,
    level: u64,
    /// That node supports the lowest level.
    may_rise: bool,
}

/// Checks the cluster of the node at `address`, and its other shards.
pub(super) fn find(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Option<OldCluster>, Unreachable> {
    until_settled(|| {
        let reply = contact::ask(address, credentials, timeout, &[&["INFO"], SECTIONS].concat())?;
        let Reply::Bulk(text) = reply else { return Ok(None) };
        let info = Info::parse(&String::from_utf8_lossy(&text));
        Ok(in_any_shard(&[(address.to_owned(), info)].into(), credentials))
    })
}

/// Checks the shards that a new shard would join through these seeds.
pub(crate) fn find_at_seeds(seeds: &[String], credentials: &Credentials) -> Option<OldCluster> {
    until_settled(|| Ok(in_any_shard(&ask(seeds, credentials), credentials))).ok().flatten()
}

fn until_settled(
    look: impl Fn() -> Result<Option<OldCluster>, Unreachable>,
) -> Result<Option<OldCluster>, Unreachable> {
    let started = Instant::now();
    loop {
        match look()? {
            Some(old) if old.may_rise && started.elapsed() < RISE_TIMEOUT => thread::sleep(PAUSE),
            found => return Ok(found),
        }
    }
}

/// Looks at these nodes, and at the other shards that they know.
fn in_any_shard(nodes: &Infos, credentials: &Credentials) -> Option<OldCluster> {
    let among = |nodes: &Infos| nodes.iter().find_map(|(address, info)| shown_by(address, info));
    // The members of a raised cluster have passed this check. Refusing one now would only cost
    // redundancy.
    let lowest = Some(Level::LOWEST.number().into());
    let unraised = nodes.values().filter(|info| info.number("raft_level") <= lowest);
    let others = Vec::from_iter(unraised.flat_map(other_shards_nodes));
    among(nodes).or_else(|| among(&ask(&others, credentials)))
}

/// The INFO of the nodes that answer.
fn ask(addresses: &[String], credentials: &Credentials) -> Infos {
    let credentials = credentials.clone();
    let dial = Arc::new(move |address: &str| contact(address, &credentials, SHARD_TIMEOUT));
    let answers = Survey::new(dial, SHARD_TIMEOUT).of_sections(SECTIONS).ask(addresses);
    answers.into_iter().filter_map(|(address, answer)| Some((address, answer.ok()?))).collect()
}

fn shown_by(address: &str, info: &Info) -> Option<OldCluster> {
    info.get("raft_dbid")?;
    // The first release has neither field.
    let [level, highest] = ["raft_level", "raft_level_max"].map(|it| info.number(it).unwrap_or(1));
    let lowest = Level::LOWEST.number().into();
    let may_rise = highest >= lowest;
    let is_old = match info.text("raft_state") {
        "removed" => false,
        // It shows the level of the part of the log that it has replayed.
        "joining" => !may_rise,
        _ => level < lowest,
    };
    is_old.then(|| OldCluster { address: address.to_owned(), level, may_rise })
}

#[test]
fn only_a_member_that_knows_its_level_shows_an_old_cluster() {
    for (id, state, levels, expected) in [
        ("a", "up", "raft_level:8\nraft_level_max:8", None),
        ("a", "up", "raft_level:7\nraft_level_max:8", Some((7, true))),
        ("a", "quorum_lost", "raft_level:7\nraft_level_max:7", Some((7, false))),
        ("a", "up", "", Some((1, false))),
        ("a", "joining", "raft_level:1\nraft_level_max:8", None),
        ("a", "joining", "raft_level:1\nraft_level_max:7", Some((1, false))),
        ("a", "removed", "raft_level:7\nraft_level_max:7", None),
        ("", "uninitialized", "raft_level:1\nraft_level_max:7", None),
    ] {
        let info = Info::parse(&format!("# Raft\nraft_dbid:{id}\nraft_state:{state}\n{levels}\n"));
        let shown = shown_by("a:1", &info).map(|it| (it.level, it.may_rise));
        assert_eq!(shown, expected, "{state}, {levels}");
    }
}
