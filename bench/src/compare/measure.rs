//! Takes the samples of one workload, interleaving all targets for the requested number of rounds.

use std::time::Duration;

use crate::client::{Client, password};
use crate::error::{Error, Result};
use crate::process::cpu_time;
use crate::redis_benchmark::{self, Row};
use crate::server::words;
use crate::tls::tls_port;
use crate::work::Work;

use super::servers::{Kind, Servers, Target};
use super::{Against, bullmq};

/// The most bytes to send in the first warm-up run, when the rate is still unknown.
const FIRST_RUN_BYTES: u64 = 8 << 20;

const WARM_UP_RUNS_MAX: u32 = 5;

/// How much to measure.
pub struct Run {
    /// The program that sends the load.
    pub generator: String,
    /// Takes its place for the workloads that [need it](Work::needs_loadgen).
    pub loadgen: Option<String>,
    /// The generator's options for a workload with TLS.
    pub tls_options: Vec<String>,
    pub rounds: u32,
    /// Use an open loop at half the rate that the warm-up has measured.
    pub is_at_half_load: bool,
    /// Length of one measurement of a single test.
    pub seconds: f64,
    /// A fixed number of requests, in place of `seconds`.
    pub requests: Option<u64>,
}

/// One test on one target in one round.
#[derive(Clone, Debug)]
pub struct Sample {
    pub work: String,
    pub target: String,
    /// Whether the target is a lone server. Ratios compare with the fastest of those.
    pub is_lone: bool,
    pub round: u32,
    pub requests: u64,
    pub row: Row,
    /// CPU time per request, unless several tests shared the run.
    pub cpu: Option<CpuTime>,
}

/// Server CPU time per request, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct CpuTime {
    /// The process that the clients talk to.
    pub node_us: f64,
    /// The process that used the most. On separate machines, it limits the throughput.
    pub busiest_us: f64,
    /// All processes of the server: the cost of the whole cluster.
    pub all_us: f64,
}

pub fn measure(servers: &Servers, work: &Work, run: &Run) -> Result<Vec<Sample>> {
    let name = work.name();
    let mut requests = Vec::new();
    for target in servers.targets(work)? {
        eprintln!("{name}, {}: warming up", target.name);
        work.prepare(target.endpoint.port)?;
        servers.select(&target)?;
        requests.push(warm_up(servers, &target, work, run)?);
    }
    let mut samples = Vec::new();
    for round in 1..=run.rounds {
        for (target, requests) in servers.targets(work)?.iter().zip(&requests) {
            servers.select(target)?;
            let taken = sample(servers, target, work, run, *requests, round)?;
            if work.load.test.is_some() {
                let rate = taken[0].row.requests_per_second / 1e3;
                eprintln!("{name}, {}: round {round}: {rate:.0} k/s", target.name);
            }
            samples.extend(taken);
        }
    }
    Ok(samples)
}

/// Runs the workload once as a warm-up, and returns how many requests a measurement should send.
fn warm_up(servers: &Servers, target: &Target, work: &Work, run: &Run) -> Result<u64> {
    let in_flight = work.requests_in_flight();
    if let Some(requests) = run.requests {
        let requests = requests.max(in_flight);
        send(servers, target, work, run, requests, None)?;
        return Ok(requests);
    }
    // A first run of a few tens of milliseconds finds the order of magnitude, and a second one the
    // rate. More follow as long as startup costs, such as handshakes, dominate.
    let mut requests = in_flight * (FIRST_RUN_BYTES / work.bytes_in_flight()).clamp(1, 100);
    for number in 0..WARM_UP_RUNS_MAX {
        let rows = send(servers, target, work, run, requests, None)?;
        let wanted = rows[0].requests_per_second * run.seconds;
        let last = requests;
        requests = (wanted as u64 / in_flight).max(10) * in_flight;
        if number > 0 && requests <= last + last / 2 {
            break;
        }
    }
    Ok(requests)
}

fn send(
    servers: &Servers,
    target: &Target,
    work: &Work,
    run: &Run,
    requests: u64,
    rate: Option<f64>,
) -> Result<Vec<Row>> {
    if work.load.test.is_none() {
        // The lists and sets of the suite would grow from run to run.
        Client::connect(target.endpoint.port)?.call(&["FLUSHALL"])?;
    }
    let (port, mut arguments) = match work.is_tls {
        true => (tls_port(target.endpoint.port)?, run.tls_options.clone()),
        false => (target.endpoint.port, Vec::new()),
    };
    if target.kind == Kind::Rival(Against::Wait) && !work.only_reads() {
        arguments.extend(words("--wait 1"));
    }
    arguments.extend(password().into_iter().flat_map(|it| ["-a", it]).map(str::to_owned));
    arguments.extend(rate.map(|rate| format!("--rate={rate:.0}")));
    arguments.extend(work.arguments(port, requests));
    let generator = run.loadgen.as_ref().filter(|_| work.needs_loadgen()).unwrap_or(&run.generator);
    let rows = match work.test() {
        bullmq::TEST => bullmq::run(work, port, requests),
        _ => redis_benchmark::run(generator, &arguments),
    };
    let rows = rows.map_err(|source| {
        Error::Load(format!("{}, {}", work.name(), target.name), Box::new(source))
    })?;
    servers.settle(target)?;
    Ok(rows)
}

fn sample(
    servers: &Servers,
    target: &Target,
    work: &Work,
    run: &Run,
    requests: u64,
    round: u32,
) -> Result<Vec<Sample>> {
    let before = cpu_times(target)?;
    let rate = run.is_at_half_load.then(|| requests as f64 / run.seconds / 2.0);
    let rows = send(servers, target, work, run, requests, rate)?;
    let after = cpu_times(target)?;
    let spent = |pid: u32| -> Duration {
        let of = |times: &[(u32, Duration)]| times.iter().find(|(at, _)| *at == pid).map(|t| t.1);
        of(&after).unwrap_or_default().saturating_sub(of(&before).unwrap_or_default())
    };
    let per_request = |time: Duration| time.as_secs_f64() * 1e6 / requests as f64;
    let cpu = CpuTime {
        node_us: per_request(spent(target.endpoint.pid)),
        busiest_us: per_request(
            target.pids.iter().map(|pid| spent(*pid)).max().unwrap_or_default(),
        ),
        all_us: per_request(target.pids.iter().map(|pid| spent(*pid)).sum()),
    };
    let cpu = (rows.len() == 1).then_some(cpu);
    Ok(rows
        .into_iter()
        .map(|row| Sample {
            work: work.name_of(&row.test),
            target: target.name.clone(),
            is_lone: target.kind == Kind::Rival(Against::Alone),
            round,
            requests,
            cpu,
            row,
        })
        .collect())
}

fn cpu_times(target: &Target) -> Result<Vec<(u32, Duration)>> {
    let of = |pid: &u32| cpu_time(*pid).map(|time| (*pid, time)).ok_or(Error::Gone);
    target.pids.iter().map(of).collect()
}

/// Loads the dataset of `work` into all servers. A server given with `--target` keeps its other
/// keys.
pub fn fill_all(servers: &Servers, work: &Work) -> Result<()> {
    let mut filled: Vec<Vec<u32>> = Vec::new();
    for target in servers.targets(work)? {
        // All nodes of a cluster share one keyspace, so one fill is enough. The floor has none.
        if filled.contains(&target.pids) || target.kind == Kind::Rival(Against::Floor) {
            continue;
        }
        eprintln!("{}: setting the keys", target.name);
        if target.kind != Kind::Running {
            Client::connect(target.endpoint.port)?.call(&["FLUSHALL"])?;
        }
        work.fill(target.endpoint.port)?;
        servers.settle(&target)?;
        filled.push(target.pids);
    }
    Ok(())
}
