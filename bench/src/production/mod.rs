//! Compares the CPU time of loads that plain pipelines do not show: queues with many workers, large
//! values, TLS, monitoring and bulk loads. [`rows`] has the loads.

mod rows;

use std::thread;
use std::time::Duration;

use clap::{Args, value_parser};

use crate::client::{Client, count};
use crate::cluster::{Cluster, await_highest_level};
use crate::error::{Error, Result};
use crate::peers::{Peer, RedisOption};
use crate::process::{children_cpu_time, cpu_nanos, cpu_time, wait_for};
use crate::scratch::Scratch;
use crate::server::{Endpoint, RedisServer, START_TIME, room_for, words};
use crate::stats::Summary;
use crate::table::Table;
use crate::tls::Certificates;
use crate::{interrupt, machine};

use rows::{Load, ROWS, Step, WORKERS_MAX};

/// Time for the followers to apply the last entries of a step.
const SETTLING: Duration = Duration::from_millis(30);

#[derive(Args)]
pub struct Options {
    /// Measure only the rows whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Number of measured rounds, after one warm-up round
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    #[command(flatten)]
    redis: RedisOption,
}

/// What all rows can use.
struct Setup {
    redis: Peer,
    certificates: Certificates,
    folder: Scratch,
}

/// A lone Redis, or a cluster.
struct Server {
    /// Where the clients connect.
    leader: Endpoint,
    pids: Vec<u32>,
    is_mayfly: bool,
}

/// Microseconds of CPU time, of the leader and of all nodes.
type Cost = [f64; 2];

impl Setup {
    fn start_redis(&self, name: &str) -> Result<RedisServer> {
        let own = words(&format!(
            "--enable-debug-command local --repl-diskless-sync-delay 0 \
             --dbfilename {name}.rdb --dir"
        ));
        let folder = vec![self.folder.path().display().to_string()];
        let options = [room_for(WORKERS_MAX), own, folder].concat();
        RedisServer::start_rival(&self.redis.program, &options, Some(&self.certificates))
    }

    fn start_cluster(&self, options: &str) -> Result<Cluster> {
        let options = [room_for(WORKERS_MAX), words(options)].concat();
        let cluster = Cluster::start_with_tls(3, &options, &self.certificates, false)?;
        await_highest_level(&cluster.ports())?;
        Ok(cluster)
    }
}

impl Server {
    fn of(cluster: &Cluster) -> Result<Self> {
        let pids = cluster.endpoints().iter().map(|node| node.pid).collect();
        Ok(Self { leader: cluster.roles()?.0, pids, is_mayfly: true })
    }

    fn connect(&self) -> Result<Client> {
        Ok(Client::connect(self.leader.port)?)
    }

    fn reset(&self) -> Result<()> {
        wait_for("end of the blocked clients", START_TIME, || {
            count(self.leader.port, "clients", "blocked_clients").ok().filter(|it| *it == 0)
        })?;
        Ok(self.connect()?.call(&["FLUSHALL", "SYNC"]).map(drop)?)
    }

    fn used(&self, load: Load) -> Result<Cost> {
        let micros = |time: Option<Duration>| time.map(|it| it.as_secs_f64() * 1e6);
        let of = |pid: u32| match load {
            // Only the coarse clock includes the threads that have ended.
            Load::Import => micros(cpu_time(pid)).ok_or(Error::Gone),
            _ => cpu_nanos(pid).map(|nanos| nanos as f64 / 1e3),
        };
        let tool = match load {
            Load::Restore => micros(children_cpu_time()).ok_or(Error::NoCpuTime)?,
            _ => 0.0,
        };
        let all = self.pids.iter().map(|pid| of(*pid)).sum::<Result<f64>>()?;
        Ok([of(self.leader.pid)? + tool, all + tool])
    }

    /// The cost of one request of a step.
    fn measure(&self, load: Load, step: &mut Step<'_>) -> Result<Cost> {
        interrupt::check()?;
        if matches!(load, Load::Restore | Load::Import) {
            self.reset()?;
        }
        let before = self.used(load)?;
        let requests = f64::from(step()?);
        thread::sleep(SETTLING);
        let after = self.used(load)?;
        Ok([0, 1].map(|at| (after[at] - before[at]) / requests))
    }
}

pub fn run(options: &Options) -> Result<()> {
    let only = options.only.clone().unwrap_or_default();
    let rows = Vec::from_iter(ROWS.iter().filter(|(name, _)| name.contains(&only)));
    if rows.is_empty() {
        return Err(Error::NoRow(only));
    }
    let (redis, folder) = (options.redis.find()?, Scratch::new().map_err(Error::Scratch)?);
    let setup = Setup { redis, certificates: Certificates::new()?, folder };
    let (redis, open) = (setup.start_redis("lone")?, setup.start_cluster("")?);
    let secret = setup.start_cluster(&format!("--cluster-secret {}", crate::client::SECRET))?;
    println!("{}, {}", machine::describe(), machine::date());
    println!("CPU time per request in µs. Medians of {} rounds.\n", options.rounds);
    let head = ["load", &setup.redis.name, "leader", "all nodes", "leader's ratio", "min-max"];
    let mut table = Table::new(&head);
    // Results from before an error are valid, so they are printed.
    let outcome = rows.into_iter().try_for_each(|&(name, load)| {
        eprintln!("{name}");
        let (leader, pids) = (redis.endpoint, vec![redis.endpoint.pid]);
        let mut servers = vec![Server { leader, pids, is_mayfly: false }, Server::of(&open)?];
        if matches!(load, Load::Set { .. }) {
            servers.push(Server::of(&secret)?);
        }
        let costs = measure(&setup, &servers, load, options.rounds)?;
        for (own, suffix) in costs[1..].iter().zip(["", ", with cluster-secret"]) {
            table.push(cells(format!("{name}{suffix}"), &costs[0], own));
        }
        Ok(())
    });
    print!("{}", table.to_markdown());
    outcome
}

/// The costs of each server, by round.
fn measure(setup: &Setup, servers: &[Server], load: Load, rounds: u32) -> Result<Vec<Vec<Cost>>> {
    let mut steps = Vec::new();
    for server in servers {
        server.reset()?;
        steps.push(load.prepare(setup, server)?);
    }
    let mut costs = vec![Vec::new(); servers.len()];
    for round in 0..=rounds {
        for (at, server) in servers.iter().enumerate() {
            let cost = server.measure(load, &mut steps[at])?;
            costs[at].extend((round > 0).then_some(cost));
        }
    }
    Ok(costs)
}

/// A ratio compares the samples of one round, which have met the same noise.
fn cells(name: String, redis: &[Cost], own: &[Cost]) -> Vec<String> {
    let summary = |samples: Vec<f64>| Summary::of(samples).expect("invariant: there is a round");
    let median =
        |costs: &[Cost], at: usize| summary(costs.iter().map(|it| it[at]).collect()).median;
    let ratio = summary(own.iter().zip(redis).map(|(own, redis)| own[0] / redis[0]).collect());
    let figures = [median(redis, 0), median(own, 0), median(own, 1), ratio.median];
    let spread = format!("{:.2}-{:.2}", ratio.min, ratio.max);
    [name].into_iter().chain(figures.map(|it| format!("{it:.2}"))).chain([spread]).collect()
}

#[test]
fn ratios_are_taken_within_each_round() {
    let (redis, own) = ([[1.0; 2], [2.0; 2], [10.0; 2]], [[3.0, 5.0], [8.0, 9.0], [5.0, 7.0]]);
    let expected = ["row", "2.00", "5.00", "7.00", "3.00", "0.50-4.00"];
    assert_eq!(cells("row".to_owned(), &redis, &own), expected);
}
