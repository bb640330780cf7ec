//! Compares the CPU time of every data command on a lone node with that of Redis and Valkey.

mod rows;

use std::thread;
use std::time::Duration;

use clap::{Args, value_parser};
use mayfly::client::encode;

use crate::client::{Client, ClientError};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::peers::PeerOptions;
use crate::pipeline::Pipeline;
use crate::server::Endpoint;
use crate::stats::Summary;
use crate::table::Table;
use crate::{interrupt, process};
use rows::{DUMP, Row, request};

/// Empties the databases that calls use. A node keeps flushed memory for an undo, or else returns
/// it to the kernel. After FLUSHALL, it alone would therefore pay for fresh pages.
const DELETE_ALL: &[u8] = b"for db = 1, 0, -1 do redis.call('SELECT', db) \
    for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end end return 0";

/// The ratio to the cheaper peer above which a row is listed.
const RATIO_MAX: f64 = 1.3;

/// The upper bounds of the histogram's bins. The last bin has none.
const BINS: [f64; 6] = [0.25, 0.5, 0.75, 1.0, RATIO_MAX, 2.0];

/// How much faster than the size the cost may grow, to allow for noise and cache misses.
const GROWTH_SLACK: f64 = 3.0;

/// The kernel adds a thread's latest CPU time only when the thread sleeps.
const SETTLING_TIME: Duration = Duration::from_millis(1);

#[derive(Args)]
pub struct Options {
    /// Measure only the rows with this text in their name
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Numbers of elements in each key
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000")]
    #[arg(value_parser = value_parser!(u32).range(3..=10_000))]
    sizes: Vec<u32>,
    /// Calls per measurement, each on its own copy of the keys
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..=2000))]
    calls: u32,
    /// Interleaved measurements, of which the median counts
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Also list the rows that take at most 1.3 times the CPU time of the cheaper peer
    #[arg(long)]
    all: bool,
    /// List only this many rows, those with the highest ratios
    #[arg(long, value_name = "ROWS", conflicts_with = "all")]
    worst: Option<usize>,
    #[command(flatten)]
    peers: PeerOptions,
}

/// Microseconds per call.
struct Measured {
    name: String,
    size: u32,
    /// The memory of the key. A Bloom filter grows in steps, so it can be far ahead of its size.
    bytes: f64,
    own: f64,
    /// `None` for a peer that refuses the call.
    peers: [Option<f64>; 2],
}

impl Measured {
    fn ratio(&self) -> Option<f64> {
        self.peers.into_iter().flatten().reduce(f64::min).map(|best| self.own / best)
    }

    fn outgrows(&self, other: &Self) -> bool {
        let growth = f64::from(self.size) / f64::from(other.size);
        growth > 1.0 && self.own > other.own * growth.max(self.bytes / other.bytes) * GROWTH_SLACK
    }
}

pub fn run(options: &Options) -> Result<()> {
    let only = options.only.clone().unwrap_or_default();
    let rows = Vec::from_iter(rows::all().filter(|row| row.name().contains(&only)));
    if rows.is_empty() {
        return Err(Error::NoRow(only));
    }
    let [redis, valkey] = options.peers.find()?;
    let peers = [redis.start()?, valkey.start()?];
    let cluster = Cluster::start_with(1, "--bind 127.0.0.1 --layout folded")?;
    let servers = [cluster.roles()?.0, peers[0].endpoint, peers[1].endpoint];
    let (mut all, mut superlinear) = (Vec::new(), Vec::new());
    for row in rows {
        let sizes = if row.has_size() { &options.sizes[..] } else { &[1] };
        let mut measured = Vec::new();
        for &size in sizes {
            match measure(servers, &row, size, options) {
                // Some commands have a size limit, such as LCS.
                Err(Error::Client(why @ ClientError::Refused { .. })) if !measured.is_empty() => {
                    eprintln!("Skipping {} at size {size}: {why}", row.name());
                }
                result => measured.push(result.map_err(|it| Error::Load(row.name(), it.into()))?),
            }
        }
        let mut unmatched = measured.iter().filter(|it| it.ratio().is_none());
        if unmatched.any(|it| measured.iter().any(|other| it.outgrows(other))) {
            superlinear.push(row.name());
        }
        all.extend(measured);
    }
    report(all, [&redis.name, &valkey.name], options);
    if superlinear.is_empty() { Ok(()) } else { Err(Error::Superlinear(superlinear)) }
}

fn measure(servers: [Endpoint; 3], row: &Row, size: u32, options: &Options) -> Result<Measured> {
    let mut samples = <[Vec<f64>; 3]>::default();
    let mut setup = vec![vec![encode(&[b"EVAL", DELETE_ALL, b"0"])], row.fill(size)];
    Pipeline::connect(servers[0].port)?.run(&setup.concat())?;
    let mut client = Client::connect(servers[0].port)?;
    let bytes = client.call(&["MEMORY", "USAGE", "0:k"])?.parse().map_err(|_| Error::Nothing)?;
    setup.push(row.copies(options.calls));
    if row.has_size() && client.call(&["TYPE", "0:k"])? == "string" {
        setup.push(Row::separations(options.calls));
    }
    for round in 0..options.rounds {
        for (server, samples) in servers.into_iter().zip(&mut samples) {
            interrupt::check()?;
            if round > 0 && samples.is_empty() {
                continue;
            }
            match sample(server, &setup, row.call, options.calls) {
                Err(Error::Client(ClientError::Refused { .. })) if server != servers[0] => {}
                micros => samples.push(micros?),
            }
        }
    }
    let [own, peers @ ..] = samples.map(|it| Some(Summary::of(it)?.median));
    Ok(Measured { name: row.name(), size, bytes, own: own.ok_or(Error::Nothing)?, peers })
}

fn sample(server: Endpoint, setup: &[Vec<Vec<u8>>], call: &str, count: u32) -> Result<f64> {
    let mut pipeline = Pipeline::connect(server.port)?;
    setup.iter().try_for_each(|requests| pipeline.run(requests))?;
    let dump = if call.contains(DUMP) {
        Client::connect(server.port)?.call_for_bytes(&["DUMP", "0:k"])?
    } else {
        Vec::new()
    };
    let calls = Vec::from_iter((1..=count).map(|prefix| request(call, prefix, &dump)));
    let before = cpu_nanos(server.pid)?;
    pipeline.run(&calls)?;
    Ok(cpu_nanos(server.pid)?.saturating_sub(before) as f64 / 1000.0 / f64::from(count))
}

fn cpu_nanos(pid: u32) -> Result<u64> {
    thread::sleep(SETTLING_TIME);
    process::cpu_nanos(pid)
}

fn report(mut all: Vec<Measured>, [redis, valkey]: [&str; 2], options: &Options) {
    all.sort_by(|a, b| b.ratio().unwrap_or(0.0).total_cmp(&a.ratio().unwrap_or(0.0)));
    let slow = all.partition_point(|it| it.ratio() > Some(RATIO_MAX));
    let mut table = Table::new(&["CPU µs per call", "size", redis, valkey, "mayfly", "ratio"]);
    for it in all.iter().take(options.worst.unwrap_or(if options.all { all.len() } else { slow })) {
        let numbers = [it.peers[0], it.peers[1], Some(it.own), it.ratio()];
        let cells = numbers.map(|number| number.map_or("-".to_owned(), |it| format!("{it:.2}")));
        table.push([it.name.clone(), it.size.to_string()].into_iter().chain(cells).collect());
    }
    let ratios = all.iter().filter_map(Measured::ratio);
    println!("{}\n{}", histogram(ratios.clone()).to_markdown(), table.to_markdown());
    let count = ratios.clone().count();
    if let Some(Summary { median, .. }) = Summary::of(ratios) {
        print!("The median of {count} ratios is {median:.2}, and {slow} are above {RATIO_MAX}. ");
    }
    println!("Neither peer accepts the other {} rows.", all.len() - count);
}

fn histogram(ratios: impl Iterator<Item = f64>) -> Table {
    let mut counts = [0; BINS.len() + 1];
    ratios.for_each(|ratio| counts[BINS.partition_point(|bound| *bound < ratio)] += 1);
    let bounds = BINS.map(|bound| format!("up to {bound}"));
    let head = [&["ratio"][..], &bounds.each_ref().map(String::as_str), &["above"]].concat();
    let mut table = Table::new(&head);
    table.push(["calls".to_owned()].into_iter().chain(counts.map(|it| it.to_string())).collect());
    table
}

#[test]
fn a_bin_includes_its_upper_bound() {
    let text = histogram([0.1, 0.25, 1.3, 1.31, 9.0].into_iter()).to_text();
    let counts = Vec::from_iter(text.lines().nth(1).unwrap().split_whitespace());
    assert_eq!(counts, ["calls", "2", "0", "0", "0", "1", "1", "1"]);
}

#[test]
fn only_a_cost_that_grows_faster_than_the_size_is_reported() {
    let at = |size, own| Measured { name: String::new(), size, bytes: 1.0, own, peers: [None; 2] };
    assert!(at(100, 100.0).outgrows(&at(10, 1.0)));
    assert!(!Measured { bytes: 50.0, ..at(100, 100.0) }.outgrows(&at(10, 1.0)));
    assert!(!at(100, 15.0).outgrows(&at(10, 1.0)) && !at(10, 1.0).outgrows(&at(100, 1.0)));
}
