//! CPU time per request of a shard, compared with an unsharded cluster.
//!
//! The shard owns all slots, so that both get the same requests in the same batches. A machine's
//! speed drifts by more than the difference between them, so they take many short turns.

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

const GOAL_PERCENT: u32 = 5;

/// The turns of each cluster in one measurement. One more comes first, as a warm-up.
const TURNS: u64 = 16;

pub fn run(options: &Options) -> Result<Table> {
    let generator = loadgen_binary()?;
    let work = |test: &str, pipeline| {
        let (test, keys) = (Some(test.to_owned()), Keys::Random(KEYS));
        Work::new(Load { test, pipeline, clients: CLIENTS_DEFAULT, keys }, 64)
    };
    let works =
        ["set", "get"].map(|test| [1, 16, 64].map(|pipeline| work(test, pipeline))).concat();
    let figure = |work: &Work| Figure { unit: work.name(), rounds: Vec::new() };
    let mut figures: Vec<Figure> = works.iter().map(figure).collect();
    for round in 1..=options.rounds {
        let pair = [vec![Cluster::start_with(NODES, "")?], Sharded::start(1, 0)?.shards];
        for clusters in &pair {
            data::fill(leader(&clusters[0])?, &SlotSet::all(), KEYS)?;
        }
        for (work, figure) in works.iter().zip(&mut figures) {
            let requests = u64::from(options.requests) * u64::from(work.load.pipeline);
            let costs = measure(&pair, &generator, work, requests.div_ceil(TURNS))?;
            eprintln!("{}: round {round}: {:.3}, {:.3} µs", work.name(), costs[0], costs[1]);
            figure.rounds.push(costs);
        }
    }
    let head = ["CPU µs per request, all nodes", "unsharded", "sharded", "change", "min to max"];
    let mut table = Table::new(&[&head[..], &["goal"]].concat());
    for figure in figures {
        let goal = verdict(!figure.is_above(GOAL_PERCENT)).to_owned();
        table.push([vec![figure.unit.clone()], figure.cells(), vec![goal]].concat());
    }
    Ok(table)
}

/// The CPU time per request of each cluster, in microseconds. Each turn has `requests` requests.
fn measure(
    pair: &[Vec<Cluster>; 2],
    generator: &str,
    work: &Work,
    requests: u64,
) -> Result<[f64; 2]> {
    let run_turn = |clusters: &[Cluster]| {
        let arguments = work.arguments(leader(&clusters[0])?, requests);
        let before = total_cpu(clusters)?;
        redis_benchmark::run(generator, &arguments)?;
        Ok::<_, Error>(total_cpu(clusters)? - before)
    };
    pair.iter().try_for_each(|clusters| run_turn(clusters).map(drop))?;
    let mut spent = [Duration::ZERO; 2];
    for turn in 0..TURNS as usize {
        for which in [turn % 2, 1 - turn % 2] {
            spent[which] += run_turn(&pair[which])?;
        }
    }
    if spent.contains(&Duration::ZERO) {
        return Err(Error::TooShort);
    }
    Ok(spent.map(|time| time.as_secs_f64() * 1e6 / (TURNS * requests) as f64))
}
