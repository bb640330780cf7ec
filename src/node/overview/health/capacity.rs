//! The conditions that compare the memory of several shards. No node can find them in its own INFO,
//! so they are not in [`Condition::ALL`], and have no metric.

use std::collections::BTreeMap;

use super::{Condition, Health, Warning, percent_of};
use crate::node::overview::{Listed, Member, Shards};

const SHARDS_SKEWED: Condition =
    Condition { name: "shards_skewed", severity: Health::Warning, blocks_restart: None };
const MACHINE_OVERCOMMITTED: Condition =
    Condition { name: "machine_overcommitted", ..SHARDS_SKEWED };

/// Skew does no harm while every shard uses less of its capacity than this.
const SKEW_PERCENT_MIN: u64 = 60;

pub(in crate::node::overview) fn capacity_warnings(shards: &Shards) -> Vec<Warning> {
    let mut machines: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
    for member in shards.overviews().flat_map(|it| &it.members) {
        if let Some(id) = member.text("shard_machine") {
            machines.entry(id).or_default().push(member);
        }
    }
    machines.values().filter_map(|nodes| overcommitted(nodes)).chain(skewed(shards)).collect()
}

fn overcommitted(nodes: &[&Member]) -> Option<Warning> {
    let planned = |it: &&Member| it.number("mem_bound").max(it.number("mem_logical"));
    let data = nodes.iter().filter_map(planned).fold(0, u64::saturating_add);
    let memory = nodes[0].number("total_system_memory").filter(|bytes| *bytes > 0)?;
    // Fragmentation may add a quarter to the data.
    (nodes.len() > 1 && data > memory / 5 * 4).then(|| {
        let names: Vec<_> = nodes.iter().map(|it| it.name()).collect();
        MACHINE_OVERCOMMITTED.warning(
            format!(
                "{} share a machine with {} MB, and together hold or plan for {} MB of data.",
                names.join(", "),
                memory >> 20,
                data >> 20
            ),
            "Lower maxmemory, give each a --memory-limit, or move some to another machine.",
        )
    })
}

fn skewed(shards: &Shards) -> Option<Warning> {
    let listed = shards.listed();
    let owners = listed.iter().filter(|it| it.slots() > 0);
    let all: Vec<_> = owners.filter_map(|it| Some((percent_used(it)?, it.name))).collect();
    let (&(most, fullest), &(least, emptiest)) = (all.iter().max()?, all.iter().min()?);
    let is_skewed = most >= SKEW_PERCENT_MIN && least < most / 2;
    // A flushed shard needs an undo, or time to fill. Moving slots would get in the way of both.
    let is_flushed = || {
        let overview = listed.iter().find(|it| it.name == emptiest).and_then(|it| it.overview.ok());
        overview.is_some_and(|it| it.flushes().iter().any(|it| !it.is_refilled))
    };
    (is_skewed && shards.migrations().is_empty() && !is_flushed()).then(|| {
        let warning = SHARDS_SKEWED.warning(
            format!(
                "The data is skewed: shard {fullest} uses {most}% of its capacity, and shard \
                 {emptiest} only {least}%."
            ),
            "Rebalance the shards. That cannot split the keys of one hash tag.",
        );
        warning.run(shards.own.subcommand("shard rebalance", &["--by-memory"]))
    })
}

fn percent_used(shard: &Listed<'_>) -> Option<u64> {
    let overview = shard.overview.ok()?;
    percent_of(overview.view.number("mem_logical")?, overview.data_bound()?)
}
