//! Compares Mayfly with redis-server. The runs are interleaved (A B C A B C …), so a temporary
//! slowdown of the machine affects all servers alike.
//!
//! [`servers`] starts them, [`measure`] takes the samples, [`report`] turns them into tables.

mod measure;
mod report;
mod servers;

use std::fs;
use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};
use mayfly::net::ring::Io;

use crate::client::ClientError;
use crate::fill::FillError;
use crate::process::ProcessError;
use crate::redis_benchmark::{BenchmarkError, Keys, Load};
use crate::server::{ServerError, loadgen_binary};
use crate::tls::Certificates;
use crate::work::{Work, parse_test};

use measure::{Run, Sample};
use servers::Servers;

/// A workload with more bytes in flight is skipped, since it would only measure buffer and memory
/// limits.
const IN_FLIGHT_BYTES_MAX: u64 = 256 << 20;

#[derive(Args)]
pub struct Options {
    /// Configurations of the other server to compare with, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "alone")]
    against: Vec<Against>,
    /// Compare with this binary, which must accept redis-server's options, such as valkey-server
    /// (repeatable)
    #[arg(long, value_name = "PATH", default_value = "redis-server")]
    server: Vec<String>,
    /// Load all servers with mayfly-loadgen instead of redis-benchmark; --against wait, mget_N and
    /// mset_N imply it
    #[arg(long)]
    loadgen: bool,
    /// Measure latencies in an open loop, each server at half of its highest rate
    #[arg(long, conflicts_with_all = ["suite", "requests"])]
    half_load: bool,
    /// Measure each workload twice: in plain text and with TLS
    #[arg(long, conflicts_with = "target")]
    tls: bool,
    /// Also use TLS between the nodes, in both measurements
    #[arg(long, requires = "tls")]
    tls_cluster: bool,
    /// Number of measured rounds, after one warm-up round
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Requests per measurement [default: enough for --seconds; 100000 with --suite]
    #[arg(long)]
    requests: Option<u64>,
    /// Seconds per measurement
    #[arg(long, default_value_t = 1.5)]
    seconds: f64,
    /// Numbers of connections, as in 10,1000,5000
    #[arg(long, value_delimiter = ',', default_value = "50")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    clients: Vec<u32>,
    /// Value sizes in bytes, as in 1024,65536
    #[arg(long, short = 'd', value_delimiter = ',', default_value = "3")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=64 << 20))]
    sizes: Vec<u32>,
    /// Commands in flight on each connection [default: 1,16,64; 16 with --suite]
    #[arg(long, short = 'P', value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pipeline: Vec<u32>,
    /// Tests to run: those of redis-benchmark, mget_N and mset_N (N keys), or limiter (a Lua
    /// script)
    #[arg(long, value_delimiter = ',', default_value = "set,get", value_parser = parse_test)]
    tests: Vec<String>,
    /// Whether requests use a single key or random keys
    #[arg(long, value_delimiter = ',', default_value = "one,random")]
    keys: Vec<KeyChoice>,
    /// Number of different keys for --keys random; fewer where the values would exceed 128 MiB
    #[arg(long, default_value_t = 1_000_000)]
    keyspace: u32,
    /// Run redis-benchmark's whole default suite instead of single tests
    #[arg(long)]
    suite: bool,
    /// Measure briefly: at most 3 rounds of half a second
    #[arg(long)]
    quick: bool,
    /// Number of nodes in the cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=100))]
    nodes: u16,
    /// I/O backend of the nodes
    #[arg(long, value_name = "INTERFACE", value_parser = PossibleValuesParser::new(Io::NAMES))]
    #[arg(default_value = "auto")]
    io: String,
    /// Measure a server that is already running on this machine, instead of a new cluster
    /// (repeatable)
    #[arg(long, value_name = "NAME=PORT", value_parser = running_server)]
    target: Vec<(String, u16)>,
    /// Write every sample to this file
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KeyChoice {
    One,
    Random,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Against {
    /// One process
    Alone,
    /// A master with two asynchronous replicas
    Replicas,
    /// A master with two replicas, and WAIT 1 after each pipeline of writes
    Wait,
}

fn running_server(text: &str) -> Result<(String, u16), String> {
    let (name, port) = text.split_once('=').ok_or("the form is NAME=PORT")?;
    Ok((name.to_owned(), port.parse().map_err(|error| format!("{port}: {error}"))?))
}

#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Fill(#[from] FillError),
    #[error("{load}, {target}: {source}")]
    Benchmark { load: String, target: String, source: BenchmarkError },
    #[error("process {0} has exited")]
    Gone(u32),
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error("no workload is left to measure")]
    NoWork,
    #[error("{path}: {source}")]
    Csv { path: PathBuf, source: std::io::Error },
}

pub fn run(options: &Options) -> Result<(), CompareError> {
    let works = works(options);
    if works.is_empty() {
        return Err(CompareError::NoWork);
    }
    let needs_loadgen = options.loadgen
        || options.half_load
        || options.against.contains(&Against::Wait)
        || works.iter().any(Work::needs_loadgen);
    write_csv(options, &[])?;
    let servers = Servers::start(options)?;
    let tls = servers.certificates.as_ref().map(Certificates::generator_options);
    let run = Run {
        is_at_half_load: options.half_load,
        tls_options: tls.unwrap_or_default(),
        generator: if needs_loadgen { loadgen_binary()? } else { "redis-benchmark".to_owned() },
        rounds: if options.quick { options.rounds.min(3) } else { options.rounds },
        seconds: if options.quick { options.seconds.min(0.5) } else { options.seconds },
        requests: options.requests.or(options.suite.then_some(SUITE_REQUESTS)),
    };
    print!("{}", report::head(&servers.versions()?, servers.layout()?.as_deref()));
    let clients: Vec<String> = options.clients.iter().map(u32::to_string).collect();
    println!("{} clients, {} rounds, {}", clients.join(", "), run.rounds, run.generator);
    let mut samples = Vec::new();
    let mut filled = None;
    // If a long run fails, the rows measured so far are still printed.
    let outcome = works.iter().try_for_each(|work| {
        let data = (work.load.keys, work.value_bytes);
        if filled.replace(data) != Some(data) {
            measure::fill_all(&servers, work)?;
        }
        samples.extend(measure::measure(&servers, work, &run)?);
        write_csv(options, &samples)
    });
    if !samples.is_empty() {
        print!("\n{}\n{}", report::table(&samples).to_text(), report::overview(&samples));
    }
    outcome
}

fn write_csv(options: &Options, samples: &[Sample]) -> Result<(), CompareError> {
    let Some(path) = &options.csv else { return Ok(()) };
    fs::write(path, report::csv(samples))
        .map_err(|source| CompareError::Csv { path: path.clone(), source })
}

/// redis-benchmark's default, with which each test takes between 0.1 s and a few seconds.
const SUITE_REQUESTS: u64 = 100_000;

/// The workloads in the order in which they run, grouped by dataset.
fn works(options: &Options) -> Vec<Work> {
    let choices =
        [(KeyChoice::One, Keys::One), (KeyChoice::Random, Keys::Random(options.keyspace))];
    let chosen = if options.suite { &[KeyChoice::One][..] } else { &options.keys };
    let mut works = Vec::new();
    for (_, keys) in choices.into_iter().filter(|(choice, _)| chosen.contains(choice)) {
        for size in &options.sizes {
            for load in loads(options, keys) {
                let work = Work::new(load, *size);
                works.push(work.clone());
                works.extend(options.tls.then_some(Work { is_tls: true, ..work }));
            }
        }
    }
    works.retain(|work| {
        let fits = work.bytes_in_flight() <= IN_FLIGHT_BYTES_MAX;
        if !fits {
            let limit = IN_FLIGHT_BYTES_MAX >> 20;
            eprintln!("{}: skipped, with more than {limit} MiB in flight", work.name());
        }
        fits
    });
    works
}

fn loads(options: &Options, keys: Keys) -> Vec<Load> {
    let pipelines = match (&options.pipeline[..], options.suite) {
        ([], true) => vec![16],
        ([], false) => vec![1, 16, 64],
        (chosen, _) => chosen.to_vec(),
    };
    let tests = match options.suite {
        true => vec![None],
        false => options.tests.iter().cloned().map(Some).collect(),
    };
    let mut loads = Vec::new();
    for test in tests {
        for &clients in &options.clients {
            let of = |&pipeline| Load { test: test.clone(), pipeline, clients, keys };
            loads.extend(pipelines.iter().map(of));
        }
    }
    loads
}
