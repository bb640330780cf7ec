//! Compares Mayfly with Redis and Valkey. The runs are interleaved (A B C A B C …), so a temporary
//! slowdown of the machine affects all servers alike.
//!
//! [`workloads`] chooses the rows, [`servers`] starts the servers, [`measure`] takes the samples,
//! and [`report`] turns them into tables. [`delay`] measures latency over slow links instead.

mod bullmq;
mod delay;
mod leases;
mod measure;
mod redisraft;
mod report;
mod servers;
mod workloads;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};
use mayfly::net::ring::Io;

use crate::error::{Error, Result, file_error};
use crate::peers::{Peer, PeerOptions};
use crate::process::run_tool;
use crate::server::{loadgen_binary, words};
use crate::time::{parse_duration, parse_seconds};
use crate::tls::Certificates;
use crate::work::Work;

use measure::{Run, Sample};
use servers::Servers;
use workloads::Workloads;

/// redis-benchmark's default, with which each test takes between 0.1 s and a few seconds.
const SUITE_REQUESTS: u64 = 100_000;

/// With slower links, round trips approach the election timeout.
const DELAY_MAX: Duration = Duration::from_millis(100);

#[derive(Args)]
pub struct Options {
    /// What to compare with, separated by commas [default: alone,replicas,floor,split; alone for
    /// custom workloads]
    #[arg(long, value_delimiter = ',')]
    against: Vec<Against>,
    #[command(flatten)]
    peers: PeerOptions,
    /// Compare with this binary instead of Redis and Valkey; it must accept redis-server's options
    /// (repeatable)
    #[arg(long, value_name = "PATH", conflicts_with_all = ["redis", "valkey"])]
    server: Vec<String>,
    /// Also measure three RedisRaft nodes with this module, with their logs on tmpfs and no fsync
    #[arg(long, value_name = "PATH", conflicts_with_all = ["delay", "tls"])]
    redisraft: Option<PathBuf>,
    /// The workloads to measure with read leases on all nodes. Except with none, every workload is
    /// also measured with automatic leases
    #[arg(long, value_name = "WHICH", default_value = "reads")]
    leases: Leases,
    /// Delay each link between nodes by this much one way, as in 1ms, and measure one client's
    /// latency and the traffic on the links instead of throughput
    #[arg(long, value_name = "TIME", value_parser = parse_delay)]
    #[arg(conflicts_with_all = ["rows", "Custom", "against", "loadgen", "half_load", "tls"])]
    #[arg(conflicts_with_all = ["requests", "target", "csv"])]
    delay: Option<Duration>,
    /// Load all servers with mayfly-loadgen instead of redis-benchmark; --against wait implies it,
    /// and mget_N, mset_N and mixed always use it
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
    /// Give all servers a password, and the nodes a cluster secret
    #[arg(long, conflicts_with_all = ["delay", "redisraft", "target"])]
    secure: bool,
    /// Number of measured rounds, after one warm-up round
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Requests per measurement [default: enough for --seconds; 100000 with --suite]
    #[arg(long)]
    requests: Option<u64>,
    /// Seconds per measurement [default: 0.6; 1.5 for custom workloads]
    #[arg(long, value_parser = parse_seconds)]
    seconds: Option<Duration>,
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
    #[command(flatten)]
    workloads: Workloads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Leases {
    None,
    /// Those that mostly read; with --delay, all
    Reads,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Against {
    /// Each of the other servers as one process
    Alone,
    /// Redis, or each --server, with two asynchronous replicas
    Replicas,
    /// The same, with WAIT 1 after each pipeline of writes
    Wait,
    /// Three processes that only relay the bytes; for SET without TLS or --secure
    Floor,
    /// A cluster with the split layout, if the machine is too small to choose it; without TLS
    Split,
}

impl Options {
    fn against(&self) -> &[Against] {
        match (&self.against[..], self.workloads.are_standard()) {
            ([], true) => &[Against::Alone, Against::Replicas, Against::Floor, Against::Split],
            ([], false) => &[Against::Alone],
            (chosen, _) => chosen,
        }
    }

    fn rounds(&self) -> u32 {
        if self.quick { self.rounds.min(3) } else { self.rounds }
    }

    fn seconds(&self) -> f64 {
        let default = if self.workloads.are_standard() { 0.6 } else { 1.5 };
        let seconds = self.seconds.map_or(default, |given| given.as_secs_f64());
        if self.quick { seconds.min(0.5) } else { seconds }
    }

    fn io_option(&self) -> String {
        format!("--io {}", self.io)
    }

    /// The servers to compare with: those of `--server`, or else Redis and Valkey.
    fn rivals(&self) -> Result<Vec<Peer>> {
        if self.server.is_empty() {
            return Ok(self.peers.find()?.into());
        }
        let peer = |program: &String| {
            let file = Path::new(program).file_name().unwrap_or_default();
            let namesakes = self.server.iter().filter(|it| Path::new(it).ends_with(file)).count();
            let name = if namesakes > 1 { program.into() } else { file.to_string_lossy() };
            Peer { name: name.into_owned(), program: program.clone() }
        };
        Ok(self.server.iter().map(peer).collect())
    }
}

fn parse_delay(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        delay if delay > DELAY_MAX => Err(format!("at most {}ms", DELAY_MAX.as_millis())),
        delay => Ok(delay),
    }
}

fn running_server(text: &str) -> Result<(String, u16), String> {
    let (name, port) = text.split_once('=').ok_or("the form is NAME=PORT")?;
    Ok((name.to_owned(), port.parse().map_err(|error| format!("{port}: {error}"))?))
}

pub fn run(options: &Options) -> Result<()> {
    if let Some(delay) = options.delay {
        return delay::run(options, delay);
    }
    let mut works = options.workloads.list(options.tls);
    works.retain(|work| {
        let obstacle = bullmq::obstacle(work, options);
        obstacle.inspect(|reason| eprintln!("{}: skipped, {reason}", work.name())).is_none()
    });
    if works.is_empty() {
        return Err(Error::NoWork);
    }
    write_csv(options, &[])?;
    if options.secure {
        crate::client::use_password();
    }
    let rivals = options.rivals()?;
    let needs_loadgen = options.loadgen
        || options.half_load
        || options.against().contains(&Against::Wait)
        || works.iter().all(Work::needs_loadgen);
    let generator = if needs_loadgen { loadgen_binary()? } else { redis_benchmark(&rivals[0]) };
    let generator_version = run_tool(&generator, &words("--version"))?;
    let clients = works.iter().map(|work| work.load.clients).max().unwrap_or_default();
    let servers = Servers::start(options, &rivals, clients)?;
    let tls = servers.certificates.as_ref().map(Certificates::generator_options);
    let run = Run {
        is_at_half_load: options.half_load,
        tls_options: tls.unwrap_or_default(),
        generator,
        loadgen: works.iter().any(Work::needs_loadgen).then(loadgen_binary).transpose()?,
        rounds: options.rounds(),
        seconds: options.seconds(),
        requests: options.requests.or(options.workloads.is_suite().then_some(SUITE_REQUESTS)),
    };
    print!("{}", report::head(&servers.versions()?, servers.layout()?.as_deref()));
    let (generator, rounds) = (generator_version.trim(), run.rounds);
    println!("Load: {generator}, with 50 clients unless noted. Medians of {rounds} rounds.");
    let mut samples = Vec::new();
    let mut filled = None;
    // If a long run fails, the rows measured so far are still printed.
    let outcome = works.iter().try_for_each(|work| {
        if filled.replace(work.dataset()) != Some(work.dataset()) {
            measure::fill_all(&servers, work)?;
        }
        samples.extend(measure::measure(&servers, work, &run)?);
        write_csv(options, &samples)
    });
    if !samples.is_empty() {
        print!("\n{}", report::tables(&samples));
        // redis-benchmark's latencies are too coarse to compare.
        if needs_loadgen {
            print!("\n{}", report::latencies(&samples));
        }
    }
    outcome
}

/// The redis-benchmark on PATH, or else the one that is installed with `peer`.
fn redis_benchmark(peer: &Peer) -> String {
    const NAME: &str = "redis-benchmark";
    match run_tool(NAME, &words("--version")) {
        Ok(_) => NAME.to_owned(),
        Err(_) => Path::new(&peer.program).with_file_name(NAME).display().to_string(),
    }
}

fn write_csv(options: &Options, samples: &[Sample]) -> Result<()> {
    let Some(path) = &options.csv else { return Ok(()) };
    fs::write(path, report::csv(samples)).map_err(file_error(path))
}
