//! Compares the plan for a cold start with the running cluster.

use super::{File, Load, Obstacle, Plan, Source};
use crate::engine::base::pools::Pools;
use crate::numbers::{ClusterId, Millis};

/// Allows for the download, and for the time until a node notices the file.
const GRACE_MS: Millis = 5000;

pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) created_seconds: u64,
    /// A shard may load its slots from the files of other shards.
    pub(crate) is_shard: bool,
    /// When the last backup was saved, if the nodes have had time to notice one.
    pub(crate) saved_ms: Option<Millis>,
    /// 0 without a schedule.
    pub(crate) interval_ms: Millis,
    /// The lowest memory limit among the voters.
    pub(crate) memory_limit: u64,
}

#[derive(Debug)]
pub(crate) enum Risk<'a> {
    Waits(&'a Obstacle<'a>),
    Damaged(&'a File),
    /// It would not load the cluster's recent backups, but this or nothing.
    Outdated(Option<&'a Load<'a>>),
    TooLarge {
        needed: u64,
    },
}

/// The age at which the last backup of a schedule is overdue.
pub(crate) fn overdue_ms(interval_ms: Millis) -> Millis {
    interval_ms.saturating_mul(2).saturating_add(GRACE_MS)
}

/// Why a cold start would not bring the last backup back by itself.
pub(crate) fn risk<'a>(plan: &'a Plan<'a>, cluster: &Cluster) -> Option<Risk<'a>> {
    let load = match plan {
        Plan::Empty => return cluster.saved_ms.map(|_| Risk::Outdated(None)),
        Plan::Wait(Obstacle::Pending(_)) => return None,
        // The file of a migration is often deleted afterwards.
        Plan::Wait(Obstacle::Nothing(site))
            if site.inventory.source == Source::Missing && cluster.saved_ms.is_none() =>
        {
            return None;
        }
        Plan::Wait(obstacle) => return Some(Risk::Waits(obstacle)),
        Plan::Load(load) => load,
    };
    let files = || load.files.iter().map(|it| it.0);
    if let Some(file) = files().chain(load.skipped.iter().copied()).find(|it| !it.is_intact()) {
        return Some(Risk::Damaged(file));
    }
    let is_own = |it: &File| {
        cluster.is_shard && load.site.inventory.source == Source::Folder
            || it.cluster == cluster.id
            || it.created_ms / 1000 == cluster.created_seconds
    };
    let is_behind = |saved_ms: Millis| {
        cluster.interval_ms > 0
            && saved_ms.saturating_sub(load.time_ms()) > overdue_ms(cluster.interval_ms)
    };
    if cluster.saved_ms.is_some_and(|ms| is_behind(ms) || !files().any(is_own)) {
        return Some(Risk::Outdated(Some(load)));
    }
    let needed = || Pools::limit_for(peak_bytes(load));
    (!fits(load, cluster.memory_limit)).then(|| Risk::TooLarge { needed: needed() })
}

pub(crate) fn fits(load: &Load<'_>, memory_limit: u64) -> bool {
    // The write that fills a node takes it slightly beyond its ceiling.
    let pools = Pools::of(memory_limit);
    let (bytes, peak) = (load.bytes(), peak_bytes(load));
    bytes <= pools.data_max().midpoint(pools.load_below())
        && (peak == bytes || peak <= pools.decode_below())
}

/// The largest element may come last, in the file or in the snapshot for another node.
fn peak_bytes(load: &Load<'_>) -> u64 {
    let largest = load.files.iter().map(|it| it.0.largest_element).max();
    load.bytes().saturating_add(largest.unwrap_or(0))
}
