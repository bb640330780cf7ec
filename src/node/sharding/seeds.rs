//! Finds other shards through addresses: the seeds, and that of RAFT.SHARDGROUP LINK.
//!
//! The seeds are asked only while a shard is missing: at first, and whenever one is unreachable,
//! since all its addresses may have changed.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::link::{Link, LinkError};
use super::{Local, peer, rivals};
use crate::node::bootstrap::discovery::identity;
use crate::node::runtime::bus::is_marked_as_shard;
use crate::numbers::ClusterId;
use crate::shard::{Record, Refusal, Shard, View};
use crate::sys;

/// How many addresses are asked at the same time, so that dead ones do not delay the others.
const THREADS_MAX: usize = 16;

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
    pub fn next(&mut self) -> Duration {
        self.0 = (self.0 * 3 / 2).clamp(PAUSE_FIRST, PAUSE_MAX);
        self.0
    }
}

/// Asks the seeds in rounds, each on a thread of its own.
#[derive(Default)]
pub(super) struct Search {
    backoff: Backoff,
    /// When the next round may start; `None` while no shard is missing.
    due: Option<Instant>,
    round: Option<JoinHandle<()>>,
}

impl Search {
    pub fn is_active(&self) -> bool {
        self.due.is_some()
    }

    /// Starts a round if one is due. Returns when to call this again, at most `longest`.
    pub fn poll(&mut self, local: &Local, shard: &Shard, longest: Duration) -> Duration {
        let addresses = missing_seeds(local, shard);
        if addresses.is_empty() {
            (self.due, self.backoff) = Default::default();
            return longest;
        }
        let now = Instant::now();
        if self.due.is_none_or(|due| due <= now) {
            self.due = Some(now + self.backoff.next());
            if self.round.as_ref().is_none_or(JoinHandle::is_finished) {
                let local = local.clone();
                let round = sys::spawn("shard-seeds", move || ask_all(&local, &addresses));
                self.round = round.inspect_err(|e| log::error!("cannot ask the seeds: {e}")).ok();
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
    let Some(options) = local.shared.bus.options.as_ref().filter(|_| is_any_missing) else {
        return Vec::new();
    };
    let found = view.members().filter(|record| shard.is_reachable(&record.name));
    let found: Vec<_> = found.flat_map(|it| &it.details.nodes).map(|it| &it.address).collect();
    options.seeds.iter().map(ToString::to_string).filter(|seed| !found.contains(&seed)).collect()
}

fn ask_all(local: &Local, addresses: &[String]) {
    for_each(local, addresses, |local, address| match introduce(local, address, false) {
        Ok(_) => drop(local.shared.bus.set_problem(address, None)),
        Err(LinkError::Failed(error)) => local.report(address, log::Level::Debug, &error),
        Err(LinkError::Refused(error)) => {
            local.report(address, log::Level::Warn, &format!("cannot link to {address}: {error}"));
        }
    });
}

/// Exchanges views with the shard at an address, unless it is known and reachable. Returns false if
/// the node there belongs to this shard. Only with `may_unite` can it have another cluster id.
pub(super) fn introduce(local: &Local, address: &str, may_unite: bool) -> Result<bool, LinkError> {
    let shard = local.shard()?;
    let (view, mut link) = (shard.view().clone(), local.link_to(address));
    let cluster = view.own().incarnation.cluster;
    let other = match ask(&mut link, cluster)? {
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
    } else {
        check_same_cluster(local, &view, other.view())
            .inspect_err(|_| rivals::confront(local, other.view()))?;
    }
    peer::exchange(local, &mut link, view, theirs.incarnation.cluster).map(|()| true)
}

/// Fails if merging the views would mix two clusters, or replace a shard that is still running.
pub(super) fn check_same_cluster(
    local: &Local,
    ours: &View,
    theirs: &View,
) -> Result<(), LinkError> {
    if ours.is_foreign(theirs) {
        return Err(LinkError::Refused(Refusal::Foreign(theirs.name.clone()).to_string()));
    }
    let own = ours.own().incarnation.cluster;
    ours.displaced(theirs).into_iter().try_for_each(|record| check_gone(local, record, own))
}

/// Changes nothing at the other end.
pub(super) fn ask(link: &mut Link, own: ClusterId) -> Result<Seed, LinkError> {
    let cluster = match cluster_at(link) {
        Ok(Some(cluster)) if cluster == own => return Ok(Seed::Own),
        Ok(Some(cluster)) => cluster,
        Ok(None) => return Err(link.fail("it is not in a cluster yet")),
        Err(LinkError::Failed(error)) if link.is_cut_off() => return Ok(Seed::CutOff(error)),
        Err(error) => return Err(error),
    };
    let is_marked = is_marked_as_shard(cluster);
    Ok(match link.state() {
        Ok(Some(shard)) if !shard.is_discovering() => Seed::Shard(Box::new(shard)),
        Ok(Some(shard)) if shard.view().has_map() => {
            Seed::Recovering(cluster, shard.name().to_owned())
        }
        Ok(None) if !is_marked => Seed::Unsharded,
        Ok(_) => Seed::Enrolling(cluster),
        // Its level is too low.
        Err(LinkError::Refused(error)) if !is_marked && error.starts_with("ERR") => Seed::Unsharded,
        Err(LinkError::Failed(error)) => Seed::Busy(cluster, error),
        Err(error) => return Err(error),
    })
}

fn cluster_at(link: &mut Link) -> Result<Option<ClusterId>, LinkError> {
    let reply = link.call(&[b"RAFT.CLUSTER", b"STATE"])?;
    identity(&reply).map(|it| it.cluster).ok_or_else(|| link.fail_unexpected())
}

/// Fails if a node of this shard still runs, with or without a majority: it would lose its data if
/// the cluster `successor` took its name.
pub(super) fn check_gone(
    local: &Local,
    record: &Record,
    successor: ClusterId,
) -> Result<(), LinkError> {
    let cluster = record.incarnation.cluster;
    if record.is_removed || cluster == successor {
        return Ok(());
    }
    let addresses: Vec<_> = record.details.nodes.iter().map(|it| it.address.clone()).collect();
    let clusters =
        for_each(local, &addresses, |local, address| cluster_at(&mut local.link_to(address)));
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
pub(super) fn for_each<T: Send + 'static>(
    local: &Local,
    addresses: &[String],
    work: impl Fn(&Local, &str) -> T + Clone + Send + 'static,
) -> Vec<T> {
    let ((queue, tasks), (sender, results)) = (flume::unbounded(), flume::unbounded());
    addresses.iter().cloned().enumerate().for_each(|task| drop(queue.send(task)));
    let local = local.clone();
    let worker = move || {
        for (at, address) in tasks.try_iter() {
            drop(sender.send((at, work(&local, &address))));
        }
    };
    // If a thread cannot be started, the others do its part.
    for _ in 1..addresses.len().min(THREADS_MAX) {
        drop(sys::spawn("shard-seeds", worker.clone()));
    }
    worker();
    let mut results: Vec<_> = results.iter().take(addresses.len()).collect();
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}
