//! `mayfly-loadgen failover`: starts a local cluster, kills or pauses its leader under load, and
//! writes an HTML report.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use mayfly::net::ring::Io;
use rustix::process::Signal;

use crate::base::parse::{OptionError, parse_rate, parse_time};
use crate::base::terminal::{print, tell};
use crate::base::units::parse_count;
use crate::driver::environment::Environment;
use crate::driver::run::{self, Event, Marks};
use crate::measure::outage::{MarkKind, Outage};
use crate::program::bench::{
    BenchError, Log, Telling, check_files, counters, measure, write_files,
};
use crate::program::cluster::{Cluster, ClusterError, Node, Respawn, Start, await_leader, signal};
use crate::program::options::{Files, io_parser};
use crate::protocol::server::{self, Login};
use crate::report::html::Head;
use crate::report::{Outcome, Run, text};
use crate::workload::keys::Distribution;
use crate::workload::load::{Connections, Greeting, Keys, Load, Pace, Redirects};
use crate::workload::schedule::Arrival;

/// Timeout for a new leader, long enough for several election rounds. The wait also ends with the
/// run.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Start a local cluster, kill or pause its leader under load, and write an HTML report.
///
/// Each connection increments and reads its own counter, to detect lost writes, duplicated writes
/// and stale reads. Requests follow a fixed schedule (open loop), so those due during the election
/// are measured too.
#[derive(Debug, Parser)]
#[command(name = "mayfly-loadgen failover", version = mayfly::VERSION)]
pub struct FailoverOptions {
    /// Path of the server binary [default: mayfly next to this binary, or in PATH]
    #[arg(long, value_name = "FILE")]
    bin: Option<PathBuf>,
    /// Number of nodes in the cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=9))]
    nodes: u16,
    /// Restart nodes that exit
    #[arg(long)]
    respawn: bool,
    /// Requests per second
    #[arg(long, default_value = "2000", value_parser = parse_rate)]
    rate: f64,
    /// How requests are spaced in time
    #[arg(long, value_enum, default_value_t)]
    arrival: Arrival,
    /// Socket I/O backend for the nodes and the load generator; auto uses io_uring if the kernel
    /// allows it, otherwise epoll
    #[arg(long, value_name = "INTERFACE", value_parser = io_parser(), default_value = "auto")]
    io: Io,
    /// Number of connections, spread over the nodes
    #[arg(short, long, default_value_t = 60, value_parser = parse_clients)]
    clients: u16,
    /// Measure for this long
    #[arg(long, default_value = "10s", value_parser = parse_time)]
    duration: Duration,
    /// Warm up for this long before measuring
    #[arg(long, default_value = "1s", value_parser = parse_time)]
    warmup: Duration,
    /// Inject the fault this long after the warm-up
    #[arg(long, default_value = "3s", value_parser = parse_time)]
    at: Duration,
    /// Fault to inject into the leader
    #[arg(long, value_enum, default_value_t)]
    fault: Fault,
    /// Resolution of the timeline, 10ms to 1s
    #[arg(long, value_parser = parse_time, default_value = "10ms")]
    bucket: Duration,
    #[command(flatten)]
    files: Files,
}

fn parse_clients(text: &str) -> Result<u16, &'static str> {
    let count = parse_count(text)?;
    if (1..=10_000).contains(&count) { Ok(count) } else { Err("must be from 1 to 10000") }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Fault {
    /// SIGKILL: the leader's connections close immediately
    #[default]
    Kill,
    /// SIGSTOP until the end of the run: only timeouts can detect the failure
    Pause,
}

#[derive(Debug, thiserror::Error)]
pub enum FailoverError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Bench(#[from] BenchError),
    #[error("--at must be less than --duration")]
    Late,
    #[error("the cluster has no leader")]
    NoLeader,
}

pub fn run(options: &FailoverOptions) -> Result<(), FailoverError> {
    if options.at >= options.duration {
        return Err(FailoverError::Late);
    }
    let bucket_ms = options.bucket.as_millis() as u64;
    if !(10..=1000).contains(&bucket_ms) {
        let error = OptionError::Range { option: "--bucket (in ms)", min: 10, max: 1000 };
        return Err(BenchError::Option(error).into());
    }
    options.io.choose().map_err(|reason| BenchError::Option(reason.into()))?;
    let mut files = options.files.clone();
    let html = files.html.get_or_insert_with(|| PathBuf::from("failover.html")).clone();
    check_files(files.paths())?;
    run::listen_for_interrupts().map_err(BenchError::Run)?;
    let cluster = Cluster::start(&Start {
        binary: options.bin.as_deref(),
        nodes: options.nodes,
        respawn: if options.respawn { Respawn::Always } else { Respawn::Never },
        io: options.io,
    })?;
    let nodes = cluster.nodes().to_vec();
    let leader = await_leader(&nodes, NEW_LEADER_TIMEOUT).ok_or(FailoverError::NoLeader)?;
    for node in &nodes {
        let role = if *node == leader { "leader" } else { "follower" };
        tell(&format!("node {} pid {} at {}: {role}", node.number, node.pid, node.address));
    }
    let login = Login::default();
    let servers = nodes
        .iter()
        .map(|node| server::ask(node.address, &login))
        .collect::<Result<Vec<_>, _>>()
        .map_err(BenchError::Server)?;
    let environment = Environment::look(servers, options.io);
    let mut log = Log::open(options.files.hlog.as_deref(), &environment)?;
    let load = Arc::new(load(options, &nodes));
    let title = format!("{} nodes, half INCR, half GET", options.nodes);
    let events = vec![fault(options, nodes.clone())];
    let outcome = measure(&title, load, events, &environment, &mut log, Telling::Live, &login)?;
    if options.fault == Fault::Pause {
        // A paused process would delay the cluster's shutdown.
        for node in &nodes {
            signal(node.pid, Signal::CONT);
        }
    }
    drop(cluster);
    print(&text::Full(&outcome).to_string());
    print(&text::environment(&environment));
    log.finish()?;
    let lead = lead(&outcome);
    let outcomes = [outcome];
    let head = Head { title: "A cluster loses its leader", lead: &lead };
    write_files(&files, &Run { environment: &environment, outcomes: &outcomes }, &head)?;
    print(&format!("{lead}\nReport: {}", html.display()));
    if outcomes[0].verified.is_some_and(|found| found.has_faults()) {
        return Err(BenchError::Faults.into());
    }
    if outcomes[0].measured.totals.ok == 0 {
        return Err(BenchError::NoSuccess.into());
    }
    Ok(())
}

fn load(options: &FailoverOptions, nodes: &[Node]) -> Load {
    Load {
        servers: nodes.iter().map(|node| node.address).collect(),
        clients: usize::from(options.clients),
        threads: 1,
        io: options.io,
        pipeline: 1,
        connections: Connections::Kept,
        greeting: Greeting::of(&[vec!["PING".to_owned()]]),
        work: counters(),
        keys: Keys { distribution: Distribution::Uniform, count: 1 },
        pace: Pace::Rate { per_second: options.rate, arrival: options.arrival },
        requests: None,
        duration: Some(options.duration),
        warmup: options.warmup,
        redirects: Redirects::Counted,
        topology: None,
        payload: "0".to_owned(),
        bucket: options.bucket,
        seed: 1,
    }
}

/// Injects the fault into the leader, then records which node is elected next.
fn fault(options: &FailoverOptions, nodes: Vec<Node>) -> Event {
    let fault = options.fault;
    let timeout = (options.duration - options.at).min(NEW_LEADER_TIMEOUT);
    let act = move |marks: &Marks| {
        let Some(leader) = await_leader(&nodes, timeout) else { return };
        let (how, done) = match fault {
            Fault::Kill => (Signal::KILL, "killed"),
            Fault::Pause => (Signal::STOP, "paused"),
        };
        signal(leader.pid, how);
        marks.add(MarkKind::Fault, format!("leader, node {}, {done}", leader.number));
        let others: Vec<Node> = nodes.iter().copied().filter(|node| *node != leader).collect();
        if let Some(new) = await_leader(&others, timeout) {
            marks.add(MarkKind::Note, format!("node {} leads", new.number));
        }
    };
    Event { at: options.at, act: Box::new(act) }
}

/// Summary of the run in a few sentences.
fn lead(outcome: &Outcome) -> String {
    let (measured, totals) = (&outcome.measured, &outcome.measured.totals);
    let errors = totals.errors.total();
    let answered = totals.ok + errors;
    let first = outcome.marks().into_iter().next();
    let pause = match first {
        None => "No fault was injected.".to_owned(),
        Some((mark, outage)) => {
            let at = mark.at_ns as f64 / 1e9;
            let pause = outage.map(|outage| outage.len_ns(measured.elapsed_ns) as f64 / 1e6);
            let bucket = totals.bucket_ns / 1_000_000;
            match pause {
                Some(ms) => {
                    let again = outage.map(|first| again(outcome, first)).unwrap_or_default();
                    let label = &mark.label;
                    format!("After {at:.2} s: {label}. Nothing succeeded for {ms:.1} ms{again}.")
                }
                None => format!(
                    "After {at:.2} s: {}. No outage was longer than {bucket} ms.",
                    mark.label
                ),
            }
        }
    };
    let kept = match outcome.verified {
        Some(found) if found.has_faults() => format!(" {}.", text::verified(&found)),
        Some(found) => format!(
            " All {} acknowledged increments survived, with no duplicates or stale reads.",
            found.acked
        ),
        None => String::new(),
    };
    format!("{pause} {errors} of {answered} requests failed.{kept}")
}

/// A clause describing the longest outage soon after `first`; empty if there is none.
fn again(outcome: &Outcome, first: Outage) -> String {
    let outages = outcome.outages();
    let later = outcome.series(first).skip(1);
    let longest = later.map(|at| outages[at].len_ns(outcome.measured.elapsed_ns)).max();
    longest.map_or(String::new(), |ns| format!(", and again for {:.1} ms", ns as f64 / 1e6))
}
