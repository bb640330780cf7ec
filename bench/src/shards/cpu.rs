//! CPU time per request of two clusters. A machine's speed drifts by more than the difference
//! between them, so they take many short turns.

use std::time::Duration;

use mayfly::shard::SlotSet;

use super::sharded::{NODES, Sharded, leader, total_cpu};
use super::{Options, data};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::guard::Figure;
use crate::redis_benchmark::{self, CLIENTS_DEFAULT, Keys, Load};
use crate::server::loadgen_binary;
use crate::table::{Table, verdict};
use crate::work::Work;

const KEYS: u32 = 100_000;

pub struct Comparison {
    names: [&'static str; 2],
    /// Starts and fills both clusters.
    start: fn() -> Result<[Vec<Cluster>; 2]>,
    /// Further arguments of each one's load generator.
    arguments: [&'static [&'static str]; 2],
    pipelines: &'static [u32],
    goal_percent: u32,
}

/// The shard owns all slots, so that both get the same requests in the same batches.
pub const SHARDING: Comparison = Comparison {
    names: ["unsharded", "sharded"],
    start: || {
        let unsharded = Cluster::start_with(NODES, "")?;
        data::fill(leader(&unsharded)?, &SlotSet::all(), KEYS)?;
        Ok([vec![unsharded], filled(1, "")?])
    },
    arguments: [&[], &[]],
    pipelines: &[1, 16, 64],
    goal_percent: 5,
};

/// All plain clients connect to the first shard's leader.
pub const FORWARDING: Comparison = Comparison {
    names: ["cluster client", "plain client"],
    start: || Ok([filled(3, "")?, filled(3, "--plain-clients yes --spread-databases 0")?]),
    arguments: [&["--cluster"], &[]],
    pipelines: &[16, 64],
    goal_percent: 50,
};

/// The turns of each cluster in one measurement. One more comes first, as a warm-up.
const TURNS: u64 = 16;

fn filled(shards: u16, options: &'static str) -> Result<Vec<Cluster>> {
    let sharded = Sharded::start_with(shards, 0, options)?;
    sharded.fill(KEYS)?;
    Ok(sharded.shards)
}

pub fn run(options: &Options, comparison: &Comparison) -> Result<Table> {
    let generator = loadgen_binary()?;
    let work = |test: &str, pipeline| {
        let (test, keys) = (Some(test.to_owned()), Keys::Random(KEYS));
        Work::new(Load { test, pipeline, clients: CLIENTS_DEFAULT, keys }, 64)
    };
    let works = ["set", "get"]
        .map(|test| Vec::from_iter(comparison.pipelines.iter().map(|it| work(test, *it))))
        .concat();
    let figure = |work: &Work| Figure { unit: work.name(), rounds: Vec::new() };
    let mut figures: Vec<Figure> = works.iter().map(figure).collect();
    for round in 1..=options.rounds {
        let pair = (comparison.start)()?;
        for (work, figure) in works.iter().zip(&mut figures) {
            let requests = u64::from(options.requests) * u64::from(work.load.pipeline);
            let costs = measure(comparison, &pair, &generator, work, requests.div_ceil(TURNS))?;
            eprintln!("{}: round {round}: {:.3}, {:.3} µs", work.name(), costs[0], costs[1]);
            figure.rounds.push(costs);
        }
    }
    let [base, other] = comparison.names;
    let title = "CPU µs per request, all nodes";
    let mut table = Table::new(&[title, base, other, "change", "min to max", "goal"]);
    for figure in figures {
        let goal = verdict(!figure.is_above(comparison.goal_percent)).to_owned();
        table.push([vec![figure.unit.clone()], figure.cells(), vec![goal]].concat());
    }
    Ok(table)
}

/// The CPU time per request of each cluster, in microseconds. Each turn has `requests` requests.
fn measure(
    comparison: &Comparison,
    pair: &[Vec<Cluster>; 2],
    generator: &str,
    work: &Work,
    requests: u64,
) -> Result<[f64; 2]> {
    let run_turn = |which: usize| {
        let clusters = &pair[which];
        let mut arguments = work.arguments(leader(&clusters[0])?, requests);
        arguments.extend(comparison.arguments[which].iter().map(ToString::to_string));
        let before = total_cpu(clusters)?;
        redis_benchmark::run(generator, &arguments)?;
        Ok::<_, Error>(total_cpu(clusters)? - before)
    };
    (0..2).try_for_each(|which| run_turn(which).map(drop))?;
    let mut spent = [Duration::ZERO; 2];
    for turn in 0..TURNS as usize {
        for which in [turn % 2, 1 - turn % 2] {
            spent[which] += run_turn(which)?;
        }
    }
    if spent.contains(&Duration::ZERO) {
        return Err(Error::TooShort);
    }
    Ok(spent.map(|time| time.as_secs_f64() * 1e6 / (TURNS * requests) as f64))
}
