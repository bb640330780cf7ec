//! Reads how much data the slots hold, and checks a plan against it.

use std::collections::BTreeMap;

use super::mover::{LACKS_MEMORY, describe_progress};
use super::options::Measure;
use super::plan::{Forecast, Layout, Move, Usage, plan};
use crate::cli::job::console::Console;
use crate::cli::job::links::{Links, Node};
use crate::cli::job::{Error, Result};
use crate::engine::base::pools::Pools;
use crate::engine::handlers::shard::sizes::Sizes;
use crate::node::overview::Info;
use crate::shard::decode;

pub(crate) struct Plan {
    pub(crate) moves: Vec<Move>,
    pub(crate) measure: Measure,
    usage: Usage,
    forecasts: BTreeMap<String, Forecast>,
}

impl Plan {
    pub(crate) fn new(layout: &Layout, leaving: &[String], measure: Measure, usage: Usage) -> Self {
        let mut moves = match measure {
            Measure::Slots => plan(layout, leaving),
            Measure::Memory => usage.plan(layout, leaving),
        };
        // Evening out the remaining shards is left to `rebalance`.
        moves.retain(|it| leaving.is_empty() || leaving.contains(&it.source));
        Self::of(layout, moves, measure, usage)
    }

    pub(crate) fn of(layout: &Layout, moves: Vec<Move>, measure: Measure, usage: Usage) -> Self {
        Self { forecasts: usage.forecasts(layout, &moves), moves, measure, usage }
    }

    pub(crate) fn slot_count(&self) -> usize {
        self.moves.iter().map(|it| it.slots.len()).sum()
    }

    /// The most slots for the next migration of a move.
    pub(crate) fn piece(&self, rest: &Move) -> usize {
        let bytes = self.forecasts.get(&rest.target).map_or(u64::MAX, |it| it.piece);
        self.usage.slots_within(&rest.slots, bytes)
    }

    /// Shows how full the targets will be, and fails if one would refuse.
    pub(crate) fn check(&self, console: &Console<'_>) -> Result {
        for (name, &Forecast { capacity, data, needed, .. }) in &self.forecasts {
            let room = size(capacity);
            if needed > capacity {
                describe_progress(console, 0, self.slot_count());
                let other = match self.measure {
                    Measure::Slots => "try --by-memory",
                    Measure::Memory => "add another shard",
                };
                return Err(Error::Failed(format!(
                    "cannot move slots to shard '{name}': {LACKS_MEMORY}. It would have to hold \
                     {}, and has room for {room}. Give it more memory, delete keys, or {other}",
                    size(needed)
                )));
            }
            console.say(match data.saturating_sub(capacity) {
                0 => format!("Shard '{name}' will hold {}, and has room for {room}.", size(data)),
                excess => format!("Shard '{name}' will evict {} to fit into {room}.", size(excess)),
            });
        }
        Ok(())
    }
}

/// Scans all shards, except for those that are `leaving` and have no slots, which may be down.
pub(crate) fn read(
    console: &Console<'_>,
    links: &mut Links<'_>,
    (layout, leaving): (&Layout, &[String]),
) -> Result<Usage> {
    let mut usage = Usage::default();
    for (name, _) in layout.iter().filter(|it| !(it.1.is_empty() && leaving.contains(it.0))) {
        let mut next = Some(0);
        while let Some(cursor) = next {
            console.check_signals()?;
            let step = console.persist(|| links.at(name, |node| step(node, cursor)))?;
            usage.add(name, &step);
            next = Some(step.cursor).filter(|cursor| *cursor != 0);
        }
    }
    Ok(usage)
}

/// Adds a cluster that is not a shard yet.
pub(crate) fn read_newcomer(node: &mut Node, name: &str, usage: &mut Usage) -> Result {
    let info = Info::parse(&node.text(&[b"INFO", b"memory"])?);
    let limit = |field| info.number(field).filter(|bytes| *bytes > 0);
    let ceiling = limit("mem_ceiling").or(limit("mem_limit")).ok_or_else(|| node.unexpected())?;
    let pools = Pools::of(ceiling).dense(true);
    usage.add_newcomer(name, |is_cache| match (is_cache, limit("maxmemory")) {
        (true, None) => pools.cache(),
        (true, Some(maxmemory)) => maxmemory.min(pools.cache_max()),
        (false, maxmemory) => maxmemory.unwrap_or(u64::MAX).min(Pools::of(ceiling).data_max()),
    });
    Ok(())
}

fn step(node: &mut Node, cursor: u64) -> Result<Sizes> {
    let reply = node.bulk(&[b"RAFT.SHARD", b"SIZES", cursor.to_string().as_bytes()])?;
    decode(&reply).map_err(|_| node.unexpected())
}

fn size(bytes: u64) -> String {
    let (shift, unit) =
        [(30, "GiB"), (20, "MiB")].into_iter().find(|it| bytes >> it.0 > 0).unwrap_or((10, "KiB"));
    format!("{:.1} {unit}", bytes as f64 / f64::from(1 << shift))
}
