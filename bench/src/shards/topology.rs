//! What it costs shards to know about each other: while they are idle, and when a leader changes.

use std::time::{Duration, Instant};

use super::Options;
use super::sharded::{NODES, SETTLE_TIME, Sharded, endpoints, leader, state, total_cpu};
use crate::client::{Client, count};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::process::wait_for;
use crate::table::Table;
use crate::watch::pause;

/// Long enough for a change to reach all shards.
const SPREAD_TIME: Duration = Duration::from_secs(3);

/// Sums over a whole cluster: requests between shards, their bytes in both directions, log entries,
/// and milliseconds of CPU time.
type Costs = [f64; 4];

pub fn run(options: &Options) -> Result<Table> {
    let head = ["topology, all nodes", "requests", "bytes", "log entries", "CPU ms", "unsharded"];
    let mut table = Table::new(&head);
    for &shards in &options.shards {
        let unsharded = unsharded_cpu(shards, options.window)?;
        let sharded = Sharded::start(shards, 0)?;
        pause(SPREAD_TIME)?;
        let (idle, seconds) = measure(&sharded.shards, || Ok(pause(options.window)?))?;
        let idle: Costs = std::array::from_fn(|at| idle[at] / seconds[at]);
        let mut changed = sharded.shards.iter().cycle().take(options.rounds.into());
        let (busy, seconds) = measure(&sharded.shards, || changed.try_for_each(change_leader))?;
        await_known_leaders(&sharded)?;
        let per_change =
            |at: usize| (busy[at] - idle[at] * seconds[at]) / f64::from(options.rounds);
        let mut push = |what: &str, costs: Costs, unsharded: String| {
            let (name, costs) =
                (format!("{shards} shards, {what}"), costs.map(|it| format!("{it:.0}")));
            table.push([&[name][..], &costs, &[unsharded]].concat());
        };
        push("idle, per second", idle, format!("{unsharded:.0}"));
        push("per leader change", std::array::from_fn(per_change), String::new());
    }
    Ok(table)
}

/// The CPU milliseconds per second of idle clusters that are not shards.
fn unsharded_cpu(clusters: u16, window: Duration) -> Result<f64> {
    let clusters = (0..clusters).map(|_| Cluster::start_with(NODES, ""));
    let clusters = clusters.collect::<Result<Vec<_>, _>>()?;
    pause(SPREAD_TIME)?;
    let (before, start) = (total_cpu(&clusters)?, Instant::now());
    pause(window)?;
    Ok((total_cpu(&clusters)? - before).as_secs_f64() * 1e3 / start.elapsed().as_secs_f64())
}

/// The costs during `work`, and the seconds over which each was measured.
fn measure(shards: &[Cluster], work: impl FnOnce() -> Result<()>) -> Result<(Costs, [f64; 4])> {
    // Reading the counters takes CPU time, so it happens outside the CPU readings.
    let first_reading = Instant::now();
    let before = counters(shards)?;
    let (cpu, start) = (total_cpu(shards)?, Instant::now());
    work()?;
    let (cpu, seconds) = (total_cpu(shards)? - cpu, start.elapsed().as_secs_f64());
    let counted = first_reading.elapsed().as_secs_f64();
    let after = counters(shards)?;
    let [requests, bytes, entries] = [0, 1, 2].map(|at| (after[at] - before[at]) as f64);
    Ok(([requests, bytes, entries, cpu.as_secs_f64() * 1e3], [counted, counted, counted, seconds]))
}

fn counters(shards: &[Cluster]) -> Result<[u64; 3]> {
    let [mut requests, mut bytes, mut entries] = [0; 3];
    for node in endpoints(shards) {
        let info = Client::connect(node.port)?.info("shards")?;
        let field = |name| info.count(name).ok_or(Error::NoField(node.port, name));
        requests += field("shard_gossip_requests")?;
        bytes += field("shard_gossip_sent_bytes")? + field("shard_gossip_received_bytes")?;
    }
    for shard in shards {
        entries += count(leader(shard)?, "raft", "raft_commit_index")?;
    }
    Ok([requests, bytes, entries])
}

fn change_leader(shard: &Cluster) -> Result<()> {
    Client::connect(leader(shard)?)?.call(&["RAFT.TRANSFER_LEADER"])?;
    Ok(pause(SPREAD_TIME)?)
}

/// Checks that the traffic has had its effect.
fn await_known_leaders(sharded: &Sharded) -> Result<()> {
    let are_known = || {
        let leaders: Option<Vec<u16>> =
            sharded.shards.iter().map(|shard| Some(shard.roles().ok()?.0.port)).collect();
        let leaders = leaders?;
        for port in &leaders {
            let state = state(*port)?;
            for (name, leader) in (1..).zip(&leaders) {
                let first = state.view().shard(&u16::to_string(&name))?.details.nodes.first()?;
                first.address.strip_suffix(&format!(":{leader}"))?;
            }
        }
        Some(())
    };
    Ok(wait_for("agreement of all shards on their leaders", SETTLE_TIME, are_known)?)
}
