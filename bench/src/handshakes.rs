//! Measures how much a connection storm delays the active clients, with and without TLS, compared
//! with redis-server.

use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::machine;
use crate::peers::{Peer, RedisOption};
use crate::probe::{self, Latencies, Sample};
use crate::redis_benchmark::{self};
use crate::server::{RedisServer, loadgen_binary, room_for, words};
use crate::stats::Summary;
use crate::table::Table;
use crate::time::{Window, as_ms, parse_seconds};
use crate::tls::{Certificates, tls_port};
use crate::watch::alongside;

/// Requests per second of each active client.
const RATE: u32 = 1000;

/// Time for a server to clean up the connections of the previous measurement.
const SETTLING: Duration = Duration::from_millis(200);

#[derive(Args)]
pub struct Options {
    /// Number of clients that connect at once, send PING and disconnect
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..=20_000))]
    clients: u32,
    /// Number of active clients, each alternating SET and GET at 1,000 requests per second
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..=100))]
    others: u32,
    /// Measured rounds
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds to measure the active clients before the storm
    #[arg(long, default_value = "1", value_parser = parse_seconds)]
    before: Duration,
    /// Niceness of the connecting clients; at 19, their handshakes take no CPU from the servers
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(0..=19))]
    nice: u8,
    /// Compare with this binary, which must accept redis-server's options, instead of Redis
    #[arg(long, value_name = "PATH", conflicts_with = "redis")]
    server: Option<String>,
    #[command(flatten)]
    redis: RedisOption,
}

/// The figures of one round, all in milliseconds.
const COLUMNS: [&str; 5] = ["all connected in", "p99 before", "p99 during", "rise", "longest"];

pub fn run(options: &Options) -> Result<()> {
    let generator = loadgen_binary()?;
    let certificates = Certificates::new()?;
    let room = room_for(options.clients + options.others);
    let Peer { name, program } = match &options.server {
        Some(program) => Peer { name: program.clone(), program: program.clone() },
        None => options.redis.find()?,
    };
    let redis = RedisServer::start_rival(&program, &room, Some(&certificates))?;
    let cluster = Cluster::start_with_tls(3, &room, &certificates, false)?;
    let names = [&name[..], "mayfly, leader", "mayfly, follower"];
    let mut rows = Vec::new();
    for (way, tls) in [("plain", None), ("TLS", Some(&certificates))] {
        rows.extend((0..names.len()).map(|at| (format!("{way}: {}", names[at]), at, tls, vec![])));
    }
    for round in 1..=options.rounds {
        eprintln!("round {round}");
        for (_, at, tls, rounds) in &mut rows {
            let (leader, followers) = cluster.roles()?;
            let port = [redis.endpoint.port, leader.port, followers[0]][*at];
            rounds.push(measure(port, *tls, &generator, options)?);
        }
    }
    let mut table = Table::new(&[&["ms: median [min to max]"], &COLUMNS[..]].concat());
    for (name, _, _, rounds) in rows {
        let columns =
            (0..COLUMNS.len()).filter_map(|at| Summary::of(rounds.iter().map(|it| it[at])));
        let cells = columns.map(|it| format!("{:.1} [{:.1} to {:.1}]", it.median, it.min, it.max));
        table.push([name].into_iter().chain(cells).collect());
    }
    println!("{}, {}", machine::describe(), machine::date());
    let Options { clients, others, rounds, .. } = options;
    println!("{clients} clients connect at once while {others} others work, {rounds} rounds\n");
    print!("{}", table.to_text());
    Ok(())
}

fn measure(
    plain_port: u16,
    tls: Option<&Certificates>,
    generator: &str,
    options: &Options,
) -> Result<[f64; COLUMNS.len()]> {
    let port = if tls.is_some() { tls_port(plain_port)? } else { plain_port };
    let dialler = tls.map(Certificates::dialler).transpose()?;
    let others = (0..options.others).map(|_| Client::connect_with(port, dialler.as_ref()));
    let others = others.collect::<Result<Vec<_>, _>>()?;
    let mut crowd = ["-n", &options.nice.to_string(), generator].map(str::to_owned).to_vec();
    crowd.extend(tls.map(Certificates::generator_options).unwrap_or_default());
    crowd.extend(words(&format!("-p {port} -c {0} -n {0} --csv PING", options.clients)));
    let probes = others.into_iter().map(|it| move |stop: &_| probe::run_on(it, RATE, stop));
    let (probed, (served, quiet, crowded)) = alongside(probes, || {
        let from = Instant::now() + SETTLING;
        thread::sleep(SETTLING + options.before);
        let quiet = Window { from, to: Instant::now() };
        let served = redis_benchmark::run("nice", &crowd);
        (served, quiet, Window { from: quiet.to, to: Instant::now() })
    });
    served.map_err(|source| Error::Load("the connecting clients".to_owned(), Box::new(source)))?;
    let (mut before, mut during) = (Latencies::new(), Latencies::new());
    for samples in probed {
        let samples = with_omitted(&samples?);
        before.add(&samples, quiet);
        during.add(&samples, crowded);
    }
    let [usual, raised] = [before.p99(), during.p99()].map(as_ms);
    Ok([as_ms(crowded.length()), usual, raised, raised - usual, as_ms(during.p100())])
}

/// Corrects for coordinated omission by adding the requests that fell due while a probe was
/// waiting. Otherwise a stall of any length is one sample, and p99 misses it.
fn with_omitted(samples: &[Sample]) -> Vec<Sample> {
    let interval = Duration::from_secs(1) / RATE;
    let next = |last: &Sample| {
        let latency = last.latency.checked_sub(interval).filter(|left| *left >= interval)?;
        Some(Sample { sent: last.sent + interval, latency })
    };
    samples.iter().flat_map(|sample| std::iter::successors(Some(*sample), next)).collect()
}

#[test]
fn a_stall_counts_for_every_request_that_was_due_in_it() {
    let sample = |us| Sample { sent: Instant::now(), latency: Duration::from_micros(us) };
    let all = with_omitted(&[200, 3500, 1900].map(sample));
    let latencies: Vec<u128> = all.iter().map(|sample| sample.latency.as_micros()).collect();
    assert_eq!(latencies, [200, 3500, 2500, 1500, 1900]);
}
