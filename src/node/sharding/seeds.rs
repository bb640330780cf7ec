//! Finds other shards through addresses: the seeds, and that of RAFT.SHARDGROUP LINK.
//!
//! The seeds are asked only while a shard is missing: at first, and whenever one is unreachable,
//! since all its addresses may have changed.

use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

use super::link::{LinkError, ShardLink};
use super::{Local, peer, rivals};
use crate::node::cluster::bootstrap::discovery::identity;
use crate::node::host::tasks::{Queue, Task};
use crate::node::shared::shards::bus::is_marked_as_shard;
use crate::numbers::ClusterId;
use crate::shard::{Record, Refusal, Shard, View};

/// How many addresses are asked at the same time, so that dead ones do not delay the others.
const PARALLEL_MAX: usize = 16;

const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) const NAME_IN_USE: &str = "is already running";

/// What the node at an address belongs to.
pub(super) enum Seed {
    Own,
    /// A running cluster that is not a shard.
    Unsharded,
    /// A new cluster that is about to become a shard.
    Enrolling(ClusterId),
    /// A cluster that cannot say yet what it knows, for example because it has no leader.
    Busy(ClusterId, String),
    /// The shard of this name, which is asking its own seeds after a forced recovery.
    Recovering(ClusterId, String),
    /// No answer, and no proof that nothing runs there.
    CutOff(String),
    Shard(Box<Shard>),
}

/// Pauses that grow by half each time.
#[derive(Default)]
pub(super) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn next(&mut self) -> Duration {
        self.0 = (self.0 * 3 / 2).clamp(PAUSE_FIRST, PAUSE_MAX);
        self.0
    }
}

/// Asks the seeds in rounds, each in a task of its own.
#[derive(Default)]
pub(super) struct Search {
    backoff: Backoff,
    /// When the next round may start; `None` while no shard is missing.
    due: Option<Instant>,
    round: Option<Task<()>>,
}

impl Search {
    pub(crate) fn is_active(&self) -> bool {
        self.due.is_some()
    }

    /// Starts a round if one is due. Returns when to call this again, at most `longest`.
    pub(crate) fn poll(&mut self, local: &Local, shard: &Shard, longest: Duration) -> Duration {
        let addresses = missing_seeds(local, shard);
        if addresses.is_empty() {
            (self.due, self.backoff) = Default::default();
            return longest;
        }
        let now = Instant::now();
        if self.due.is_none_or(|due| due <= now) {
            self.due = Some(now + self.backoff.next());
            if self.round.as_ref().is_none_or(Task::is_finished) {
                let local = local.clone();
                let round = async move { ask_all(&local, &addresses).await };
                self.round = Some(Task::start(Queue::Control, round));
            }
        }
        self.due.map_or(longest, |due| longest.min(due - now))
    }
}

/// The seeds that may lead to a missing shard.
fn missing_seeds(local: &Local, shard: &Shard) -> Vec<String> {
    let view = shard.view();
    let is_any_missing = view.others().next().is_none()
        || view.map.claims().is_empty()
        || view.others().any(|record| !shard.is_reachable(&record.name))
        || !view.has_joined;
    let Some(options) = local.shared.shards.bus.options.as_ref().filter(|_| is_any_missing) else {
        return Vec::new();
    };
    let found = view.members().filter(|record| shard.is_reachable(&record.name));
    let found: Vec<_> = found.flat_map(|it| &it.details.nodes).map(|it| &it.address).collect();
    options.seeds.iter().map(ToString::to_string).filter(|seed| !found.contains(&seed)).collect()
}

async fn ask_all(local: &Local, addresses: &[String]) {
    for_each(local, addresses, async |local, address| {
        match introduce(local, address, false).await {
            Ok(_) => drop(local.shared.shards.bus.set_problem(address, None)),
            Err(LinkError::Failed(error)) => local.report(address, log::Level::Debug, &error),
            Err(LinkError::Refused(error)) => {
                local.report(
                    address,
                    log::Level::Warn,
                    &format!("cannot link to {address}: {error}"),
                );
            }
        }
    })
    .await;
}

/// Exchanges views with the shard at an address, unless it is known and reachable. Returns false if
/// the node there belongs to this shard. Only with `may_unite` can it have another cluster id.
pub(super) async fn introduce(
    local: &Local,
    address: &str,
    may_unite: bool,
) -> Result<bool, LinkError> {
    let shard = local.shard()?;
    let (view, mut link) = (shard.view().clone(), local.link_to(address));
    let cluster = view.own().incarnation.cluster;
    let seed = ask(&mut link, cluster).await?;
    if matches!(seed, Seed::Enrolling(_) | Seed::Busy(..)) {
        announce(local, &mut link).await;
    }
    let other = match seed {
        Seed::Own => return Ok(false),
        Seed::Unsharded => return Err(LinkError::Refused(Refusal::NotSharded.to_string())),
        Seed::Busy(_, error) | Seed::CutOff(error) => return Err(LinkError::Failed(error)),
        Seed::Enrolling(_) | Seed::Recovering(..) => {
            return Err(LinkError::Failed(format!("{address}: it has not enrolled")));
        }
        Seed::Shard(other) => other,
    };
    let theirs = other.view().own();
    if theirs.name == view.name {
        return Err(LinkError::Refused(format!("ERR both shards are named '{}'", view.name)));
    }
    let view = if may_unite { view.without_id() } else { view };
    let known = view.shard(&theirs.name);
    if known.is_some_and(|it| it.incarnation == theirs.incarnation) {
        if shard.is_reachable(&theirs.name) && view.others().next().is_some() {
            return Ok(true);
        }
    } else if view.has_map() && other.is_unattached() {
        // It may belong to another cluster. If not, its own seeds lead it here.
        return Err(LinkError::Failed(format!("{address}: it has not reached its own seeds")));
    } else if let Err(error) = check_same_cluster(local, &view, other.view()).await {
        rivals::confront(local, other.view()).await;
        return Err(error);
    }
    peer::exchange(local, &mut link, view, theirs.incarnation.cluster).await.map(|()| true)
}

/// Makes this node known to a starting shard, which may be waiting to compare backups with it and
/// have no seed that leads here.
pub(super) async fn announce(local: &Local, link: &mut ShardLink) {
    let _ = link
        .call(&[b"RAFT.CLUSTER", b"SEED", local.shared.identity.client_address.as_bytes()])
        .await;
}

/// Fails if merging the views would mix two clusters, or replace a shard that is still running.
pub(super) async fn check_same_cluster(
    local: &Local,
    ours: &View,
    theirs: &View,
) -> Result<(), LinkError> {
    if ours.is_foreign(theirs) {
        return Err(LinkError::Refused(Refusal::Foreign(theirs.name.clone()).to_string()));
    }
    let own = ours.own().incarnation.cluster;
    for record in ours.displaced(theirs) {
        check_gone(local, record, own).await?;
    }
    Ok(())
}

/// Changes nothing at the other end.
pub(super) async fn ask(link: &mut ShardLink, own: ClusterId) -> Result<Seed, LinkError> {
    let cluster = match cluster_at(link).await {
        Ok(Some(cluster)) if cluster == own => return Ok(Seed::Own),
        Ok(Some(cluster)) => cluster,
        Ok(None) => return Err(link.fail("it is not in a cluster yet")),
        Err(LinkError::Failed(error)) if link.is_cut_off() => return Ok(Seed::CutOff(error)),
        Err(error) => return Err(error),
    };
    let is_marked = is_marked_as_shard(cluster);
    Ok(match link.state().await {
        Ok(Some(shard)) if !shard.is_discovering() => Seed::Shard(Box::new(shard)),
        Ok(Some(shard)) if shard.view().has_map() => {
            Seed::Recovering(cluster, shard.name().to_owned())
        }
        Ok(None) if !is_marked => Seed::Unsharded,
        Ok(_) => Seed::Enrolling(cluster),
        // Version 0.8 refuses until its new cluster has raised its level.
        Err(LinkError::Refused(error)) if !is_marked && error.starts_with("ERR") => Seed::Unsharded,
        Err(LinkError::Failed(error)) => Seed::Busy(cluster, error),
        Err(error) => return Err(error),
    })
}

async fn cluster_at(link: &mut ShardLink) -> Result<Option<ClusterId>, LinkError> {
    let reply = link.call(&[b"RAFT.CLUSTER", b"STATE"]).await?;
    identity(&reply).map(|it| it.cluster).ok_or_else(|| link.fail_unexpected())
}

/// Fails if a node of this shard still runs, with or without a majority: it would lose its data if
/// the cluster `successor` took its name.
pub(super) async fn check_gone(
    local: &Local,
    record: &Record,
    successor: ClusterId,
) -> Result<(), LinkError> {
    let cluster = record.incarnation.cluster;
    if record.is_removed || cluster == successor {
        return Ok(());
    }
    let addresses: Vec<_> = record.details.nodes.iter().map(|it| it.address.clone()).collect();
    let clusters = for_each(local, &addresses, async |local, address| {
        cluster_at(&mut local.link_to(address)).await
    })
    .await;
    match addresses.iter().zip(clusters).find(|(_, found)| *found == Ok(Some(cluster))) {
        None => Ok(()),
        Some((address, _)) => Err(LinkError::Refused(format!(
            "ERR a shard named '{}' {NAME_IN_USE} at {address}, as cluster {cluster:032x}; join \
             that cluster, stop its nodes, or choose another name",
            record.name
        ))),
    }
}

/// Calls `work` for the addresses in parallel. Returns the results in order.
pub(super) async fn for_each<T: 'static>(
    local: &Local,
    addresses: &[String],
    work: impl AsyncFn(&Local, &str) -> T + Copy + 'static,
) -> Vec<T> {
    let turns = Rc::new(Semaphore::new(PARALLEL_MAX));
    let start = |address: &String| {
        let (local, address, turns) = (local.clone(), address.clone(), Rc::clone(&turns));
        Task::start(Queue::Control, async move {
            let _turn = turns.acquire().await;
            Box::pin(work(&local, &address)).await
        })
    };
    let mut results = Vec::new();
    for task in Vec::from_iter(addresses.iter().map(start)) {
        results.push(task.join().await);
    }
    results
}
