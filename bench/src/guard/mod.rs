//! Guards against performance regressions by comparing the cost of a request with another commit.
//!
//! Every sample uses a fresh cluster, since two starts of the same binary differ by a few percent.
//! Both binaries get the same requests, and alternate in going first.

mod base;
mod counter;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, value_parser};

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::machine;
use crate::process::{cpu_time, run_tool_with_errors};
use crate::redis_benchmark::{self, CLIENTS_DEFAULT, Keys, Load};
use crate::server::{loadgen_binary, mayfly_binary, own_build};
use crate::stats::Summary;
use crate::table::Table;
use crate::work::{VALUE_BYTES_DEFAULT, Work, parse_test};

use counter::Counter;

/// A workload above the limit is run for this many times as many rounds before it fails the guard.
const SUSPECT_ROUNDS: usize = 3;

/// The warm-up sends one request for this many measured ones.
const WARM_UP_DIVISOR: u64 = 4;

#[derive(Args)]
pub struct Options {
    /// The commit to compare the working tree with
    #[arg(required_unless_present = "base_bin")]
    base: Option<String>,
    /// Compare with this server binary instead of building a commit
    #[arg(long, value_name = "FILE", conflicts_with = "base")]
    base_bin: Option<PathBuf>,
    /// Fail if a request costs more than this many percent above the base
    #[arg(long, default_value_t = 5, value_name = "PERCENT")]
    limit: u32,
    /// Number of rounds; tripled for a workload that is above the limit
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,
    /// Requests per measurement, to be multiplied by the pipeline depth
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    requests: u32,
    /// Commands in flight on each connection
    #[arg(long, short = 'P', value_delimiter = ',', default_value = "1,16,64")]
    #[arg(value_parser = value_parser!(u32).range(1..=1000))]
    pipeline: Vec<u32>,
    /// Tests to run: those of redis-benchmark, or mget_N and mset_N (N keys)
    #[arg(long, value_delimiter = ',', default_value = "set,get", value_parser = parse_test)]
    tests: Vec<String>,
    /// Number of different keys
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    keyspace: u32,
    /// The perf event to count in addition to CPU time, if supported
    #[arg(long, default_value = "instructions")]
    event: String,
}

/// The costs per request of the base and of the working tree, round by round.
pub struct Figure {
    pub unit: String,
    pub rounds: Vec<[f64; 2]>,
}

impl Figure {
    fn summary(&self, of: impl Fn([f64; 2]) -> f64) -> Summary {
        Summary::of(self.rounds.iter().copied().map(of)).expect("invariant: at least one round")
    }

    /// In percent. It is computed within each round, since noise affects both samples alike.
    fn change(&self) -> Summary {
        self.summary(|[base, own]| if own == base { 0.0 } else { (own - base) * 100.0 / base })
    }

    /// Both medians, and the change with its range.
    pub fn cells(&self) -> Vec<String> {
        let change = self.change();
        vec![
            format!("{:.3}", self.summary(|[base, _]| base).median),
            format!("{:.3}", self.summary(|[_, own]| own).median),
            format!("{:+.1} %", change.median),
            format!("{:+.1} to {:+.1}", change.min, change.max),
        ]
    }

    pub fn is_above(&self, limit: u32) -> bool {
        self.change().median > f64::from(limit)
    }
}

struct Programs {
    /// The base, then the working tree.
    servers: [String; 2],
    generator: String,
    counter: Option<Counter>,
}

pub fn run(options: &Options) -> Result<()> {
    let programs = Programs::find(options)?;
    println!("{}, {}", machine::describe(), machine::date());
    println!("base: {}\nnow:  {}", programs.servers[0], programs.servers[1]);
    if programs.counter.is_none() {
        println!("perf cannot count {} here; comparing CPU time only", options.event);
    }
    let head = ["per request, all nodes", "base", "now", "change", "min to max", "rounds", ""];
    let (mut table, mut rows) = (Table::new(&head), Vec::new());
    for test in &options.tests {
        for &pipeline in &options.pipeline {
            let (test, keys) = (Some(test.clone()), Keys::Random(options.keyspace));
            let load = Load { test, pipeline, clients: CLIENTS_DEFAULT, keys };
            let work = Work::new(load, VALUE_BYTES_DEFAULT);
            for figure in programs.compare(&work, options)? {
                let name = format!("{}: {}", work.name(), figure.unit);
                let is_above = figure.is_above(options.limit);
                rows.extend(is_above.then(|| name.clone()));
                let verdict = if is_above { "FAILS" } else { "ok" }.to_owned();
                let last = vec![figure.rounds.len().to_string(), verdict];
                table.push([vec![name], figure.cells(), last].concat());
            }
        }
    }
    print!("\n{}", table.to_text());
    if rows.is_empty() { Ok(()) } else { Err(Error::Drift { limit: options.limit, rows }) }
}

impl Programs {
    fn find(options: &Options) -> Result<Self> {
        let base = match &options.base {
            Some(revision) => {
                let (folder, profile) = own_build()?;
                let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
                base::build(&repository, revision, &profile, &folder.with_file_name("guard"))?
            }
            None => options.base_bin.clone().expect("invariant: clap demands one of the two"),
        };
        Ok(Self {
            servers: [base.display().to_string(), mayfly_binary()?],
            generator: loadgen_binary()?,
            counter: Counter::find(&options.event),
        })
    }

    fn compare(&self, work: &Work, options: &Options) -> Result<Vec<Figure>> {
        let requests = u64::from(options.requests) * u64::from(work.load.pipeline);
        let units = ["CPU µs"].into_iter().chain(self.counter.as_ref().map(|it| &it.event[..]));
        let mut figures: Vec<Figure> =
            units.map(|unit| Figure { unit: unit.to_owned(), rounds: Vec::new() }).collect();
        let rounds = usize::from(options.rounds);
        for round in 0..rounds * SUSPECT_ROUNDS {
            if round == rounds && !figures.iter().any(|figure| figure.is_above(options.limit)) {
                break;
            }
            let mut costs = [Vec::new(), Vec::new()];
            for which in [round % 2, 1 - round % 2] {
                costs[which] = self.sample(&self.servers[which], work, requests)?;
            }
            let [base, own] = costs;
            eprintln!("{}: round {}: {:.3}, {:.3} µs", work.name(), round + 1, base[0], own[0]);
            for (at, figure) in figures.iter_mut().enumerate() {
                figure.rounds.push([base[at], own[at]]);
            }
        }
        Ok(figures)
    }

    /// The CPU time per request in microseconds, then the count per request if there is a counter.
    fn sample(&self, server: &str, work: &Work, requests: u64) -> Result<Vec<f64>> {
        let cluster = Cluster::local(server, 3, &[])?;
        let pids: Vec<u32> = cluster.endpoints().iter().map(|node| node.pid).collect();
        let port = cluster.roles()?.0.port;
        work.prepare(port)?;
        work.fill(port)?;
        let warm_up = work.arguments(port, requests.div_ceil(WARM_UP_DIVISOR));
        redis_benchmark::run(&self.generator, &warm_up)?;
        let mut line = self.counter.as_ref().map(|it| it.command(&pids)).unwrap_or_default();
        line.push(self.generator.clone());
        line.extend(work.arguments(port, requests));
        let cpu = || pids.iter().copied().map(cpu_time).sum::<Option<Duration>>();
        let before = cpu().ok_or(Error::Gone)?;
        let (csv, report) = run_tool_with_errors(&line[0], &line[1..])?;
        let spent = cpu().ok_or(Error::Gone)?.saturating_sub(before);
        let tests = redis_benchmark::parse(&format!("{csv}{report}"))?.len() as u64;
        if spent.is_zero() {
            return Err(Error::TooShort);
        }
        let mut costs = vec![spent.as_secs_f64() * 1e6];
        if let Some(counter) = &self.counter {
            costs.push(counter.read(&report).ok_or(Error::NoCount(report))?);
        }
        Ok(costs.into_iter().map(|cost| cost / (requests * tests) as f64).collect())
    }
}

#[test]
fn drift_fails_and_one_disturbed_round_does_not() {
    let fails = |rounds: &[_]| Figure { unit: String::new(), rounds: rounds.to_vec() }.is_above(5);
    assert!(fails(&[[100.0, 106.0], [200.0, 212.0], [100.0, 90.0]]));
    assert!(!fails(&[[100.0, 105.0], [200.0, 200.0], [100.0, 300.0]]));
    assert!(!fails(&[[100.0, 50.0]]) && !fails(&[[0.0, 0.0]]));
}
