//! Compares the hit ratios of eviction policies, and the CPU time that eviction takes.
//!
//! All servers get the same requests in lockstep, at a limited rate. Policies depend on time as
//! well as on order: Redis's LRU clock ticks once a second, so at full speed it would evict almost
//! at random.

mod capacity;
mod compression;
mod contender;
mod kinds;
mod mixed;
pub mod soak;
mod values;

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use mayfly::client::encode;
use mayfly_loadgen::workload::cache::pattern::{Pattern, Sequence};

use self::contender::{Contender, Placement, Policy, Setup};
use crate::error::Result;
use crate::fill::long_key;
use crate::peers::{Peer, PeerOptions};
use crate::process::{ProcessError, cpu_time};
use crate::subject::Subject;
use crate::table::Table;
use crate::{interrupt, machine};

/// Requests per round trip.
const BATCH: u64 = 200;

fn between(min: u64, max: u64) -> RangedU64ValueParser {
    RangedU64ValueParser::new().range(min..=max)
}

#[derive(Args)]
pub struct Options {
    /// Access patterns, as for mayfly-loadgen --cache
    #[arg(long, value_delimiter = ',', default_value = "zipf:0.8,zipf:1,scan:1,shift:1:100000")]
    patterns: Vec<Pattern>,
    /// Eviction policies; only Mayfly has adaptive
    #[arg(long, value_delimiter = ',', default_value = "lru,lfu,adaptive")]
    policies: Vec<Policy>,
    /// The nodes that Mayfly's clients connect to [default: each of these for the first pattern,
    /// and spread for the others]
    #[arg(long, value_delimiter = ',')]
    clients_at: Vec<Placement>,
    /// Number of different keys
    #[arg(long, default_value_t = 300_000, value_parser = between(1, 100_000_000))]
    keys: u64,
    /// Size of the cache: the memory that Redis needs for this many entries
    #[arg(long, default_value_t = 31_000, value_parser = between(1000, 10_000_000))]
    entries: u64,
    /// What all servers have in common
    #[arg(long, default_value = "memory")]
    equal: Equal,
    /// Size of the values
    #[arg(long, default_value_t = 100, value_parser = between(1, 16_384))]
    value_bytes: u64,
    /// Requests before the measurement
    #[arg(long, default_value_t = 450_000)]
    warmup: u64,
    /// Requests that are measured
    #[arg(long, default_value_t = 300_000, value_parser = between(BATCH, 1 << 40))]
    requests: u64,
    /// Maximum requests per second for each server
    #[arg(long, default_value_t = 20_000, value_parser = between(BATCH, 100_000_000))]
    rate: u64,
    /// Memory for data in the part with values of mixed sizes, in MiB
    #[arg(long, default_value_t = 16, value_parser = between(1, 65_536))]
    mixed_megabytes: u64,
    /// Also measure compression on your own values: each file in this folder is one string
    #[arg(long)]
    value_files: Option<PathBuf>,
    /// Measure only the hit ratios, the CPU time per SET, capacity and misses with mixed sizes, the
    /// capacity for each kind of data, or the CPU time that compression adds
    #[arg(long)]
    only: Option<Part>,
    #[command(flatten)]
    peers: PeerOptions,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Equal {
    /// The memory for data
    Memory,
    /// The number of entries, which isolates the policy
    Entries,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Hits,
    Cpu,
    Mixed,
    Capacity,
    Compression,
}

impl Options {
    fn measures(&self, part: Part) -> bool {
        self.only.is_none_or(|it| it == part)
    }

    fn value(&self) -> String {
        "v".repeat(self.value_bytes as usize)
    }
}

pub fn run(options: &Options) -> Result<()> {
    let peers = options.peers.find()?;
    let kinds = kinds::all(options.value_files.as_deref())?;
    let setups = setups(options, &peers)?;
    println!("cache, {}, {}", machine::describe(), machine::date());
    if options.measures(Part::Hits) {
        compare_hits(options, &setups)?;
    }
    if options.measures(Part::Cpu) {
        compare_cpu(options, &setups)?;
    }
    let Some(&pattern) = options.patterns.first() else { return Ok(()) };
    if options.measures(Part::Mixed) {
        mixed::compare(options, &peers, pattern)?;
    }
    if options.measures(Part::Capacity) {
        capacity::compare(options, &peers[0], &kinds)?;
    }
    if options.measures(Part::Compression) {
        compression::compare(options, pattern, &kinds)?;
    }
    Ok(())
}

/// Every combination of server, policy and client placement, Redis first.
fn setups<'a>(options: &Options, peers: &'a [Peer; 2]) -> Result<Vec<Setup<'a>>> {
    let (mut setups, mut redis_data) = (Vec::new(), None);
    for peer in [Some(&peers[0]), Some(&peers[1]), None] {
        let (empty, data) = calibrate(options, peer)?;
        let redis_data = *redis_data.get_or_insert(data);
        let maxmemory = empty + if options.equal == Equal::Memory { redis_data } else { data };
        let placements = match (peer, &options.clients_at[..]) {
            (Some(_), _) => &[Placement::Leader],
            (None, []) => Placement::value_variants(),
            (None, given) => given,
        };
        for &policy in options.policies.iter().filter(|it| peer.is_none() || it.is_in_redis()) {
            let setup = |&placement| Setup { peer, policy, placement, maxmemory };
            setups.extend(placements.iter().map(setup));
        }
    }
    Ok(setups)
}

/// What a server counts toward `maxmemory` when it is empty, and what the entries add to that.
fn calibrate(options: &Options, peer: Option<&Peer>) -> Result<(u64, u64)> {
    let server = Subject::start(peer, 1)?;
    let mut client = server.connect()?;
    // Redis allocates a latency histogram when it first runs a command.
    for command in [&["SET", "a", "a"][..], &["GET", "a"], &["DEL", "a"], &["INFO"]] {
        client.call(command)?;
    }
    let empty = server.accounted()?;
    contender::write(&mut client, 0..options.entries, &options.value())?;
    Ok((empty, server.accounted()?.saturating_sub(empty)))
}

/// Prints a column of hit ratios for each pattern, the state of each server after the first, and
/// its refused SETs in all of them.
fn compare_hits(options: &Options, setups: &[Setup<'_>]) -> Result<()> {
    let mut rows = Vec::from_iter(setups.iter().map(|setup| (vec![setup.to_string()], 0)));
    let (mut states, mut slowest, value) = (Vec::new(), f64::INFINITY, options.value());
    for (number, pattern) in options.patterns.iter().enumerate() {
        eprintln!("{pattern}");
        let has_all_placements = number == 0 || !options.clients_at.is_empty();
        let runs = |it: &&Setup<'_>| {
            has_all_placements || it.peer.is_some() || it.placement == Placement::Spread
        };
        let contenders = setups.iter().filter(runs).map(Contender::start);
        let mut contenders = contenders.collect::<Result<Vec<_>, _>>()?;
        slowest = slowest.min(look_up(options, &mut contenders, *pattern, |_| value.clone())?.0);
        let mut results = contenders.iter();
        for (setup, (row, refused)) in setups.iter().zip(&mut rows) {
            let result = runs(&setup).then(|| results.next()).flatten();
            let ratio = result.map(|it| it.lookups.hit_ratio().unwrap_or_default());
            row.push(ratio.map_or(String::new(), |it| format!("{:.1}", it * 100.0)));
            *refused += result.map_or(0, |it| it.refused);
        }
        if number == 0 {
            states = setups.iter().zip(&contenders).map(state).collect::<Result<_>>()?;
        }
    }
    let patterns = Vec::from_iter(options.patterns.iter().map(Pattern::to_string));
    let head = ["server"].into_iter().chain(patterns.iter().map(String::as_str));
    let mut table = Table::new(&Vec::from_iter(head.chain(STATE).chain(["refused SETs"])));
    for ((row, refused), state) in rows.into_iter().zip(states) {
        table.push([row, state, vec![refused.to_string()]].concat());
    }
    println!(
        "\nHit ratios in %, over {} keys with values of {} bytes, at {slowest:.0} requests per \
         second or more:\n",
        options.keys, options.value_bytes
    );
    print!("{}", table.to_markdown());
    Ok(())
}

/// The headings for [`state`].
const STATE: [&str; 3] = ["entries", "maxmemory MiB", "RSS MiB"];

fn state((setup, contender): (&Setup<'_>, &Contender)) -> Result<Vec<String>> {
    Ok(vec![
        contender.server.connect()?.call(&["DBSIZE"])?,
        mebibytes(setup.maxmemory),
        mebibytes(contender.server.resident()?),
    ])
}

/// Sends the warm-up and then the measured requests to all servers. Returns the rate that those
/// reached, and the length of their values.
fn look_up(
    options: &Options,
    contenders: &mut [Contender],
    pattern: Pattern,
    value: impl Fn(u64) -> String,
) -> Result<(f64, u64)> {
    let (mut sequence, mut measured) = (Sequence::new(pattern, options.keys, 1), (0.0, 0));
    for requests in [options.warmup, options.requests] {
        contenders.iter_mut().for_each(Contender::reset_counts);
        let (start, mut bytes) = (Instant::now(), 0);
        for sent in (0..requests).step_by(BATCH as usize) {
            pace(start, sent, options.rate as f64)?;
            let numbers = (0..BATCH.min(requests - sent)).map(|_| sequence.next_key());
            let (keys, values): (Vec<_>, Vec<_>) =
                numbers.map(|it| (long_key(it), value(it))).unzip();
            bytes += values.iter().map(|it| it.len() as u64).sum::<u64>();
            let gets = Vec::from_iter(keys.iter().flat_map(|it| encode(&[b"GET", it.as_bytes()])));
            contenders.iter_mut().try_for_each(|it| it.send_gets(&gets))?;
            contenders.iter_mut().try_for_each(|it| it.set_misses(&keys, &values))?;
            contenders.iter_mut().try_for_each(Contender::await_sets)?;
        }
        measured = (requests as f64 / start.elapsed().as_secs_f64(), bytes);
    }
    Ok(measured)
}

/// Sleeps until request number `sent` is due.
fn pace(start: Instant, sent: u64, rate: f64) -> Result<(), ProcessError> {
    thread::sleep(Duration::from_secs_f64(sent as f64 / rate).saturating_sub(start.elapsed()));
    interrupt::check()
}

/// Writes new keys to one full cache at a time, so that each SET causes an eviction.
fn compare_cpu(options: &Options, setups: &[Setup<'_>]) -> Result<()> {
    let mut table = Table::new(&["server", "µs", "ratio to Redis", "refused SETs"]);
    let mut redis: Vec<(Policy, f64)> = Vec::new();
    let mut setups: Vec<_> =
        setups.iter().map(|setup| Setup { placement: Placement::Leader, ..*setup }).collect();
    setups.dedup_by_key(|setup| setup.to_string());
    for setup in &setups {
        let server = Contender::start(setup)?.server;
        let (mut client, pid) = (server.connect()?, server.roles()?.0.pid);
        let (full, value) = (3 * options.entries, options.value());
        contender::write(&mut client, 0..full, &value)?;
        let before = cpu_time(pid).unwrap_or_default();
        let refused = contender::write(&mut client, full..full + options.requests, &value)?;
        let spent = cpu_time(pid).unwrap_or_default().saturating_sub(before);
        let us = spent.as_secs_f64() * 1e6 / options.requests as f64;
        if setup.peer.is_some() && redis.iter().all(|(policy, _)| *policy != setup.policy) {
            redis.push((setup.policy, us));
        }
        // A policy that Redis lacks is compared with its cheapest.
        let alike = redis.iter().filter(|it| it.0 == setup.policy || !setup.policy.is_in_redis());
        let reference = alike.map(|it| it.1).reduce(f64::min).filter(|us| *us > 0.0);
        let ratio = reference.map_or("–".to_owned(), |redis| format!("{:.2}", us / redis));
        table.push(vec![setup.to_string(), format!("{us:.2}"), ratio, refused.to_string()]);
    }
    println!("\nCPU time of the leader per SET of a new key into a full cache, at P={BATCH}:\n");
    print!("{}", table.to_markdown());
    Ok(())
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / f64::from(1 << 20))
}
