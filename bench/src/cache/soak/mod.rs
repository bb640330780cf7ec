//! Shifts the value sizes of a full cache again and again, with a rolling restart in the middle,
//! and checks that no write is refused, no node dies, and the RSS stays within its bounds.
//!
//! Each node runs with `--memory-limit`. The benchmark enforces that limit as a container would: it
//! kills a node whose peak RSS has exceeded it. The kernel records the peak, so no spike is missed.

mod load;

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use rustix::process::Signal;

use self::load::{Outcome, Plan};
use super::contender::{Policy, configure};
use super::{between, mebibytes};
use crate::client::Client;
use crate::cluster::{Cluster, is_complete};
use crate::error::{Error, Result};
use crate::memory::resident;
use crate::table::{Table, verdict};
use crate::watch::alongside;
use crate::{interrupt, machine};

const NODES: u16 = 3;

const TICK: Duration = Duration::from_millis(100);

/// Added to each bound, for the process itself.
const ALLOWANCE_BYTES: u64 = 48 << 20;

/// The RSS bounds: how many seconds after a shift or restart each applies, and its percentage of
/// `maxmemory`.
const BOUNDS: [(u64, u64); 2] = [(30, 125), (60, 115)];

#[derive(Args)]
pub struct Options {
    /// Duration of the run
    #[arg(long, default_value_t = 600, value_parser = between(1, 1 << 24))]
    seconds: u64,
    /// Seconds between shifts of the value size; each phase writes three times maxmemory
    #[arg(long, default_value_t = 90, value_parser = between(1, 86_400))]
    phase: u64,
    /// Memory cap of each node, in MiB
    #[arg(long, default_value_t = 256, value_parser = between(64, 1 << 20))]
    memory_limit: u64,
    /// maxmemory in MiB; with 0, only the cap bounds the cache, and the RSS bounds do not apply
    #[arg(long, default_value_t = 128, value_parser = between(0, 1 << 20))]
    maxmemory: u64,
    /// Eviction policy
    #[arg(long, default_value = "adaptive")]
    policy: Policy,
}

/// What the nodes did.
#[derive(Default)]
struct Observed {
    /// Nodes that exceeded the cap, or exited by themselves.
    killed: u64,
    restarted: u16,
    peak: u64,
    /// The highest RSS while each of [`BOUNDS`] applied.
    highest: [Option<u64>; 2],
}

impl Observed {
    fn record(&mut self, rss: u64, undisturbed: Duration) {
        for (highest, (seconds, _)) in self.highest.iter_mut().zip(BOUNDS) {
            if undisturbed >= Duration::from_secs(seconds) {
                *highest = Some(rss).max(*highest);
            }
        }
    }
}

pub fn run(options: &Options) -> Result<()> {
    println!("soak, {}, {}", machine::describe(), machine::date());
    let (observed, outcome) = soak(options)?;
    let mut table = Table::new(&["", "measured", "goal", ""]);
    let goals = goals(options, &observed, &outcome);
    for (name, measured, goal, is_met) in &goals {
        let verdict = is_met.map_or("not measured", verdict).to_owned();
        table.push(vec![name.clone(), measured.clone(), goal.clone(), verdict]);
    }
    println!(
        "\n{} s, {}, maxmemory {} MiB; {} connections were lost",
        options.seconds,
        options.policy.setting(),
        options.maxmemory,
        outcome.connections_lost
    );
    print!("{}", table.to_text());
    if let Some(error) = &outcome.first_refusal {
        println!("first refusal: {error}");
    }
    if goals.iter().any(|goal| goal.3 == Some(false)) { Err(Error::Missed) } else { Ok(()) }
}

fn soak(options: &Options) -> Result<(Observed, Outcome)> {
    let limit = format!("--memory-limit {}mb", options.memory_limit);
    let mut cluster = Cluster::start_with(NODES, &limit)?;
    let ports = cluster.ports();
    configure(&mut Client::connect(ports[0])?, options.policy, options.maxmemory << 20)?;
    let capacity = if options.maxmemory > 0 { options.maxmemory } else { options.memory_limit };
    let phase = Duration::from_secs(options.phase);
    let plan = Plan { ports, start: Instant::now(), phase, capacity_bytes: capacity << 20 };
    let load = |stop: &_| load::run(&plan, stop);
    let (mut outcome, observed) = alongside([load], || supervise(options, &mut cluster, &plan));
    Ok((observed?, outcome.remove(0)))
}

/// Samples the nodes' memory, enforces the cap, and performs the rolling restart.
fn supervise(options: &Options, cluster: &mut Cluster, plan: &Plan) -> Result<Observed> {
    let duration = Duration::from_secs(options.seconds);
    let mut observed = Observed::default();
    let (mut phase, mut disturbed) = (0, plan.start);
    let (mut stopping, mut is_joining, mut to_restart) = (None, false, plan.ports.clone());
    while plan.start.elapsed() < duration {
        interrupt::check()?;
        thread::sleep(TICK);
        let now = plan.start.elapsed().as_secs();
        if plan.phase_now() != phase {
            (phase, disturbed) = (plan.phase_now(), Instant::now());
            let rss = cluster.endpoints().into_iter().filter_map(|node| resident(node.pid).ok());
            let rss: Vec<String> = rss.map(|rss| mebibytes(rss.now)).collect();
            let size = load::value_bytes(phase);
            eprintln!("{now} s: RSS {} MiB; shifting to {size} bytes", rss.join(", "));
        }
        for port in sample(cluster, options.memory_limit << 20, disturbed, &mut observed)? {
            if stopping.take_if(|stopping| *stopping == port).is_some() {
                observed.restarted += 1;
            } else {
                eprintln!("{now} s: the node at port {port} has died");
                observed.killed += 1;
            }
            cluster.launch(port)?;
            is_joining = true;
        }
        if is_joining || stopping.is_some() {
            disturbed = Instant::now();
            is_joining &= !plan.ports.iter().all(|port| is_complete(*port, NODES.into()));
        } else if plan.start.elapsed() >= duration / 2
            && let Some(port) = to_restart.pop()
        {
            eprintln!("{now} s: restarting the node at port {port}");
            cluster.signal(port, Signal::TERM)?;
            stopping = Some(port);
        }
    }
    // A node that has not rejoined has not completed its restart.
    observed.restarted = observed.restarted.saturating_sub(is_joining.into());
    Ok(observed)
}

/// Returns the ports of the nodes that have exited, or were killed for exceeding the cap.
fn sample(
    cluster: &mut Cluster,
    cap: u64,
    disturbed: Instant,
    observed: &mut Observed,
) -> Result<Vec<u16>> {
    let mut ended = cluster.reap();
    for node in cluster.endpoints() {
        // A node that is just exiting is reaped on the next tick.
        let Ok(rss) = resident(node.pid) else { continue };
        observed.record(rss.now, disturbed.elapsed());
        observed.peak = observed.peak.max(rss.peak);
        if rss.peak > cap {
            cluster.kill(node.port)?;
            ended.push(node.port);
        }
    }
    Ok(ended)
}

/// A name, the measured value, the goal, and whether it was met.
type Goal = (String, String, String, Option<bool>);

fn goals(options: &Options, observed: &Observed, outcome: &Outcome) -> Vec<Goal> {
    let exactly = |name: &str, count: u64, goal: u64| {
        (name.to_owned(), count.to_string(), goal.to_string(), Some(count == goal))
    };
    let at_most = |name: String, bytes: Option<u64>, bound: u64| {
        let measured = bytes.map_or("–".to_owned(), mebibytes);
        (name, measured, mebibytes(bound), bytes.map(|bytes| bytes <= bound))
    };
    let mut goals = vec![
        ("writes".into(), outcome.written.to_string(), "some".into(), Some(outcome.written > 0)),
        exactly("refused writes", outcome.refused, 0),
        exactly("killed nodes", observed.killed, 0),
        exactly("restarted nodes", observed.restarted.into(), NODES.into()),
        at_most("peak RSS, MiB".to_owned(), Some(observed.peak), options.memory_limit << 20),
    ];
    for (highest, (seconds, percent)) in observed.highest.into_iter().zip(BOUNDS) {
        let bound = (options.maxmemory << 20) * percent / 100 + ALLOWANCE_BYTES;
        let name = format!("highest RSS from {seconds} s after a shift, MiB");
        goals.extend((options.maxmemory > 0).then(|| at_most(name, highest, bound)));
    }
    goals
}

#[test]
fn each_bound_applies_from_its_own_time() {
    let options =
        Options { seconds: 1, phase: 1, memory_limit: 256, maxmemory: 100, policy: Policy::Lru };
    let mut observed = Observed { restarted: NODES, ..Observed::default() };
    let outcome = Outcome { written: 1, ..Outcome::default() };
    let mut verdicts = |mib: u64, seconds| {
        observed.record(mib << 20, Duration::from_secs(seconds));
        let goals = goals(&options, &observed, &outcome);
        assert!(goals[..5].iter().all(|goal| goal.3 == Some(true)));
        [goals[5].3, goals[6].3]
    };
    assert_eq!(verdicts(200, 29), [None, None]);
    assert_eq!(verdicts(173, 30), [Some(true), None]);
    assert_eq!(verdicts(163, 60), [Some(true), Some(true)]);
    assert_eq!(verdicts(164, 61), [Some(true), Some(false)]);
    assert_eq!(verdicts(174, 31), [Some(false), Some(false)]);
}
