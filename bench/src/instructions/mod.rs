//! Counts the instructions and allocations per request with Callgrind, and compares them with a
//! baseline. Unlike CPU time, these do not depend on the machine's load.
//!
//! The count covers the cores of folded nodes in user space, from receiving a request to sending
//! its reply. [`lockstep`] makes it repeatable.

mod callgrind;
mod lockstep;
mod workloads;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::{fs, thread};

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::error::{Error, Result, file_error};
use crate::process::{free_ports, run_tool};
use crate::server::words;
use crate::table::Table;

use callgrind::{Callgrind, NODES_MAX};

const BASELINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions.txt");

/// The counts of the last release. They show what rewrites of the baseline have added up to.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions-released.txt");

/// Unrelated edits move single rows by changing what is inlined, but hardly move their mean. It may
/// rise by this share of the limit.
const MEAN_SHARE: f64 = 0.3;

/// Inlining does not affect allocations. The slack is for the many rows that are near zero.
const ALLOCATIONS_FACTOR: f64 = 1.01;
const ALLOCATIONS_SLACK: f64 = 0.01;

/// Workloads that run at the same time. Each keeps one CPU busy.
const WORKERS_MAX: usize = 4;

#[derive(Args)]
pub struct Options {
    /// The server binary; the committed baseline is for `cargo build --release --workspace`
    server: String,
    /// Use this baseline instead of bench/instructions.txt
    #[arg(long, value_name = "FILE", default_value = BASELINE, hide_default_value = true)]
    baseline: PathBuf,
    /// Write the counts to the baseline instead of comparing them
    #[arg(long, conflicts_with = "rows")]
    rewrite: bool,
    /// Fail if a row's instructions exceed the baseline by this many percent, or the mean of all
    /// rows by 0.3 times that
    #[arg(long, default_value_t = 5, value_name = "PERCENT")]
    limit: u32,
    /// Run only these workloads
    #[arg(long, value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(workloads::ALL.map(|it| it.name)))]
    rows: Vec<String>,
    /// Save each workload's profile in this folder, for callgrind_annotate
    #[arg(long, value_name = "FOLDER")]
    profiles: Option<PathBuf>,
}

/// Per request.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Cost {
    instructions: f64,
    allocations: f64,
}

impl Cost {
    fn in_baseline(baseline: &str, name: &str) -> Option<Self> {
        let mut cells = field(baseline, name)?.split_whitespace();
        let mut next = || cells.next()?.parse().ok().filter(|it: &f64| it.is_finite());
        Some(Self { instructions: next()?, allocations: next()? })
    }

    fn exceeds(self, other: Self, percent: u32) -> bool {
        let factor = 1.0 + f64::from(percent) / 100.0;
        self.instructions > other.instructions * factor
            || self.allocations > other.allocations * ALLOCATIONS_FACTOR + ALLOCATIONS_SLACK
    }

    fn percent_above(self, other: Self) -> f64 {
        (self.instructions / other.instructions - 1.0) * 100.0
    }

    fn cells(self) -> [String; 2] {
        [format!("{:.1}", self.instructions), format!("{:.3}", self.allocations)]
    }
}

/// The rest of the baseline's line that starts with the word `name`.
fn field<'a>(baseline: &'a str, name: &str) -> Option<&'a str> {
    baseline.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

pub fn run(options: &Options) -> Result<()> {
    let platform = platform(&options.server)?;
    if options.rewrite { rewrite(options, &platform) } else { compare(options, &platform) }
}

fn measure(Options { server, rows, profiles, .. }: &Options) -> Result<Vec<(String, Cost)>> {
    let is_selected = |name| rows.is_empty() || rows.iter().any(|row| row == name);
    let selected = Vec::from_iter(workloads::ALL.iter().filter(|it| is_selected(it.name)));
    let workers = thread::available_parallelism().map_or(1, usize::from).min(WORKERS_MAX) as u16;
    let (first_port, next) = (free_ports(workers * NODES_MAX)?, AtomicUsize::new(0));
    let work = |worker: u16| {
        let (callgrind, mut costs) = (Callgrind::new(first_port + worker * NODES_MAX)?, Vec::new());
        while let at = next.fetch_add(1, Relaxed)
            && let Some(workload) = selected.get(at)
        {
            costs.push((at, callgrind.measure(server, workload, profiles.as_deref())?));
        }
        Ok(costs)
    };
    let mut costs = thread::scope(|scope| {
        let threads = Vec::from_iter((0..workers).map(|it| scope.spawn(move || work(it))));
        let results = threads.into_iter().map(|it| it.join().expect("a worker does not panic"));
        results.collect::<Result<Vec<_>>>()
    })?
    .concat();
    costs.sort_by_key(|(at, _)| *at);
    Ok(costs.into_iter().flat_map(|(_, rows)| rows).collect())
}

fn rewrite(options: &Options, platform: &str) -> Result<()> {
    let mut table = Table::new(&["per request", "instructions", "allocations"]);
    for (name, cost) in measure(options)? {
        table.push([name].into_iter().chain(cost.cells()).collect());
    }
    let head = "# Generated by `bench instructions SERVER --rewrite`.";
    let version = run_tool(&options.server, &words("--version"))?;
    let version = version.trim();
    let text = format!("{head}\nserver {version}\nplatform {platform}\n\n{}", table.to_text());
    print!("{text}");
    fs::write(&options.baseline, text).map_err(file_error(&options.baseline))
}

fn compare(options: &Options, platform: &str) -> Result<()> {
    let Options { baseline, limit, rows, .. } = options;
    let baseline = fs::read_to_string(baseline).map_err(file_error(baseline))?;
    let expected = field(&baseline, "platform").ok_or(Error::NoBaseline("platform".into()))?;
    if expected != platform {
        println!("SKIPPED: instructions: the baseline is for {expected}; this is {platform}");
        return Ok(());
    }
    let released = fs::read_to_string(RELEASED).map_err(file_error(RELEASED))?;
    let is_comparable = field(&released, "platform") == Some(platform);
    let head = [
        "per request",
        "instructions",
        "baseline",
        "change",
        "drift",
        "allocations",
        "baseline",
        "",
    ];
    let (mut table, mut above, mut below) = (Table::new(&head), Vec::new(), Vec::new());
    let mut percents = Vec::new();
    for (name, cost) in measure(options)? {
        let base = Cost::in_baseline(&baseline, &name).ok_or(Error::NoBaseline(name.clone()))?;
        let is_above = cost.exceeds(base, *limit);
        above.extend(is_above.then(|| name.clone()));
        below.extend(base.exceeds(cost, *limit).then(|| name.clone()));
        let percent = cost.percent_above(base);
        percents.push(percent);
        let change = format!("{percent:+.2} %");
        let old = Cost::in_baseline(&released, &name).filter(|_| is_comparable);
        let drift = old.map_or("-".to_owned(), |old| format!("{:+.1} %", cost.percent_above(old)));
        let verdict = if is_above { "FAILS" } else { "ok" };
        let (cost, base) = (cost.cells(), base.cells());
        let row = [name.as_str(), &cost[0], &base[0], &change, &drift, &cost[1], &base[1], verdict];
        table.push(row.map(str::to_owned).into());
    }
    print!("{}", table.to_text());
    println!("The drift is since {}.", field(&released, "server").unwrap_or("the last release"));
    let mean = percents.iter().sum::<f64>() / percents.len() as f64;
    println!("instructions: the mean change is {mean:+.2} %");
    above.extend(
        (rows.is_empty() && mean > f64::from(*limit) * MEAN_SHARE).then(|| "the mean".into()),
    );
    if !above.is_empty() {
        return Err(Error::Regression { rows: above });
    }
    println!("instructions: at most {limit} % above the baseline");
    if !below.is_empty() {
        println!("instructions: run with --rewrite to keep the gains of {}", below.join(", "));
    }
    Ok(())
}

/// What the counts depend on apart from the source: instruction set, libc and compilers.
fn platform(server: &str) -> Result<String> {
    let cpu = fs::read_to_string("/proc/cpuinfo").map_err(file_error("/proc/cpuinfo"))?;
    let extension = if cpu.contains(" avx2") { " with AVX2" } else { "" };
    let libc = run_tool("getconf", &words("GNU_LIBC_VERSION"))?;
    let comments = run_tool("readelf", &["--string-dump=.comment".into(), server.into()])?;
    let compiler = |line: &str| match line.split_once("rustc version ") {
        Some((_, version)) => Some(format!("rustc {}", version.split(' ').next()?)),
        None => Some(format!("GCC {}", line.split_once("GCC: ")?.1.rsplit_once(") ")?.1)),
    };
    let compilers: BTreeSet<String> = comments.lines().filter_map(compiler).collect();
    let compilers = Vec::from_iter(compilers).join(", ");
    Ok(format!("{}{extension}, {}, {compilers}", std::env::consts::ARCH, libc.trim()))
}

#[test]
fn either_count_can_exceed_the_limit() {
    let base = Cost::in_baseline("set-new 5 5\nset  1000.0  0.020\n", "set").unwrap();
    let exceeds = |instructions, allocations| Cost { instructions, allocations }.exceeds(base, 5);
    assert!(exceeds(1051.0, 0.02) && exceeds(900.0, 0.04));
    assert!(!exceeds(1049.0, 0.025));
    assert_eq!(Cost::in_baseline("set NaN 1\n", "set"), None);
}
