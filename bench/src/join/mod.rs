//! Measures how long a fresh node takes to join a leader with a large dataset, and the effect on
//! the leader's clients and memory, compared with a redis-server replica's full sync. Then measures
//! log compaction alone.
//!
//! [`contender`] runs the servers, [`observe`] measures one join, [`compaction`] measures
//! compaction, and [`report`] prints the results against their targets.

mod compaction;
mod contender;
mod observe;
mod report;
pub mod sync;

use std::time::Duration;

use clap::Args;

use crate::error::Result;
use crate::machine;
use crate::peers::RedisOption;
use crate::process::free_ports;
use crate::redis_benchmark::Background;
use crate::time::parse_seconds;

use contender::{Contender, GrowingCluster, Held, REDIS_SETTINGS, RedisPair};
use observe::Work;
use report::Side;

#[derive(Args)]
pub struct Options {
    /// Number of keys in the dataset (16-byte keys, 64-byte values)
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Number of joins per server, both with and without load, and of compaction windows
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds to measure before and after each join, and for each compaction window
    #[arg(long, default_value = "5", value_parser = parse_window)]
    window: Duration,
    /// Abort a join after this many seconds
    #[arg(long, default_value = "120", value_parser = parse_seconds)]
    limit: Duration,
    /// Maximum requests per second of the client that measures the leader's latency
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Number of redis-benchmark connections
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    #[command(flatten)]
    redis: RedisOption,
}

/// Shortest window in which every kind of sample occurs.
const WINDOW_MIN: Duration = Duration::from_millis(100);

fn parse_window(text: &str) -> Result<Duration, String> {
    match parse_seconds(text)? {
        window if window < WINDOW_MIN => Err(format!("at least {}", WINDOW_MIN.as_secs_f64())),
        window => Ok(window),
    }
}

pub fn run(options: &Options) -> Result<()> {
    let Options { keys, rounds, rate, clients, window, .. } = options;
    let peer = options.redis.find()?;
    println!("join, {}, {}, {}", peer.name, machine::describe(), machine::date());
    let (pipeline, value_bytes) = (Background::PIPELINE, Background::VALUE_BYTES);
    println!("{keys} keys of 16 bytes with values of {value_bytes}, {rounds} rounds in turns");
    println!(
        "a client sends up to {rate} SET and GET a second, one at a time, to the leader; load: \
         redis-benchmark\n  SET P={pipeline} -r {keys} -d {value_bytes}, {clients} clients; {} s \
         before and after each join",
        window.as_secs_f64()
    );
    println!(
        "mayfly: default options; from the start of a third process to its being a voter that"
    );
    println!("  answers a linearizable GET; the leader's log is compacted before");
    println!("{REDIS_SETTINGS}");
    // One search for both, since the fresh nodes' ports look free until those nodes start.
    let port = free_ports(RedisPair::PORTS + GrowingCluster::PORTS)?;
    let mut redis = RedisPair::start(peer, port)?;
    let mut mayfly = GrowingCluster::start(port + RedisPair::PORTS)?;
    let mut sides = Vec::new();
    for contender in [&mut redis as &mut dyn Contender, &mut mayfly] {
        eprintln!("{}: setting {keys} keys", contender.name());
        let held = contender::load(contender, *keys)?;
        println!("{}", describe(contender.name(), held));
        sides.push(Side { held, joins: Vec::new() });
    }
    for _ in 0..*rounds {
        for work in [Work::Quiet, Work::Busy] {
            let contenders = [&mut redis as &mut dyn Contender, &mut mayfly];
            for (contender, side) in contenders.into_iter().zip(&mut sides) {
                let join = observe::observe(contender, work, options)?;
                eprintln!("{}", report::progress(contender.name(), &join));
                side.joins.push(join);
            }
        }
    }
    let [redis_side, mayfly_side] = &sides[..] else { unreachable!("invariant: two contenders") };
    print!("\n{}", report::joins(mayfly_side, redis_side).to_text());
    println!("{}", snapshots(mayfly_side));
    drop(redis);
    let mut compactions = Vec::new();
    for work in [Work::Quiet, Work::Busy] {
        eprintln!("compactions, {work:?}");
        compactions.push(compaction::observe(&mayfly, work, options)?);
    }
    print!("\n{}", report::compactions(&compactions).to_text());
    Ok(())
}

fn describe(name: &str, held: Held) -> String {
    let mib = |bytes: u64| bytes >> 20;
    format!(
        "{name}: {} MiB of keys and values take {} MiB",
        mib(held.payload_bytes),
        mib(held.resident_bytes)
    )
}

/// Says how many joins loaded a snapshot. A join that replayed the log would measure something
/// else.
fn snapshots(side: &Side) -> String {
    let by_snapshot = side.joins.iter().filter(|join| join.snapshots.is_some_and(|it| it > 0));
    let changed = side.joins.iter().filter(|join| join.leader_changed).count();
    format!(
        "{} of {} joins of mayfly loaded a snapshot; the leader changed in {changed}",
        by_snapshot.count(),
        side.joins.len()
    )
}
