//! Measures how long clients of the other nodes wait when a node is lost, and whether each of their
//! commands is still executed exactly once.
//!
//! [`event`] injects the failures, and [`count`] is the client. [`slow`] measures nodes that are
//! slow instead of lost.

mod count;
mod event;
mod slow;

use std::time::{Duration, Instant};

use clap::Args;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::machine;
use crate::redis_benchmark::Background;
use crate::stats::Summary;
use crate::table::{Table, verdict};
use crate::time::{as_ms, parse_seconds};
use crate::watch::{alongside, pause};

use count::Count;
pub use event::Event;
use event::Goal;

#[derive(Args)]
pub struct Options {
    /// Events to measure, one after the other
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "kill-leader,pause-leader,terminate-leader,kill-follower,slow-follower,\
                         slow-leader"
    )]
    events: Vec<Event>,
    /// Repetitions of each event that stops a node
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    kills: u32,
    /// Repetitions of slow-follower and slow-leader
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    slowdowns: u32,
    /// Seconds for which a node is slow; throughput is measured in the second half
    #[arg(long, default_value = "12", value_parser = parse_seconds)]
    slow_for: Duration,
    /// Number of nodes in the cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=9))]
    nodes: u16,
    /// Seconds to measure before the event; use the same value as --after to compare the two
    #[arg(long, default_value = "3", value_parser = parse_seconds)]
    before: Duration,
    /// Seconds to measure after the event
    #[arg(long, default_value = "3", value_parser = parse_seconds)]
    after: Duration,
    /// Number of redis-benchmark connections, for events that run under load
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Give every node a read lease; pauses then have no goal
    #[arg(long)]
    leases: bool,
}

/// Number of keys that the load uses.
const LOAD_KEYS: u32 = 100_000;

/// The result of one event.
struct Round {
    /// The longest gap between replies that any client saw during or after the event.
    pause: Duration,
    /// The longest gap before the event, as a baseline.
    undisturbed: Duration,
    calls: usize,
    errors: usize,
    /// Counters with an impossible reply or final value.
    wrong_counters: usize,
    /// The time from the end of the measurement until every node was a voter again.
    repair: Duration,
}

pub fn run(options: &Options) -> Result<()> {
    println!("failover, {} nodes, {}, {}", options.nodes, machine::describe(), machine::date());
    let mut table = Table::new(&[
        "event",
        "times",
        "pause median ms",
        "min-max",
        "undisturbed ms",
        "min-max",
        "INCR calls",
        "errors",
        "counters",
        "goal",
        "",
    ]);
    let mut wrong = 0;
    let (slow, lost): (Vec<Event>, Vec<Event>) = options.events.iter().partition(|it| it.is_slow());
    let outcome = lost.iter().try_for_each(|event| {
        let rounds = repeat(*event, options)?;
        wrong += rounds.iter().map(|round| round.wrong_counters).sum::<usize>();
        let goal = if options.leases { Goal::NoErrors } else { event.goal() };
        table.push(row(*event, goal, &rounds));
        Ok::<_, Error>(())
    });
    // Results from before an error are valid, so they are printed.
    if !lost.is_empty() {
        println!(
            "The pause is a client's longest gap between two replies. Undisturbed is the same \
                  before the event."
        );
        print!("\n{}", table.to_markdown());
    }
    outcome?;
    if !slow.is_empty() {
        wrong += slow::run(&slow, options)?;
    }
    match wrong {
        0 => Ok(()),
        _ => Err(Error::Counters(wrong)),
    }
}

fn start(options: &Options) -> Result<Cluster> {
    match options.leases {
        true => Cluster::start_with(options.nodes, "--raft.read-leases yes"),
        false => Cluster::start(options.nodes),
    }
}

/// The ports of the leader, of the node that the event hits, and of all nodes that it spares.
fn choose(event: Event, turn: u32, cluster: &Cluster) -> Result<(u16, u16, Vec<u16>)> {
    let (leader, followers) = cluster.roles()?;
    let victim = match event.hits_the_leader() {
        true => leader.port,
        false => followers[turn as usize % followers.len()],
    };
    let all = std::iter::once(leader.port).chain(followers);
    Ok((leader.port, victim, all.filter(|port| *port != victim).collect()))
}

/// Starts one cluster and repeats the event on it.
fn repeat(event: Event, options: &Options) -> Result<Vec<Round>> {
    let mut cluster = start(options)?;
    let mut rounds = Vec::new();
    for turn in 1..=options.kills {
        let round = once(event, turn, &mut cluster, options)?;
        eprintln!(
            "{event} {turn}: pause {:.1} ms, {} errors, repaired after {:.2} s",
            as_ms(round.pause),
            round.errors,
            round.repair.as_secs_f64()
        );
        rounds.push(round);
    }
    Ok(rounds)
}

fn row(event: Event, goal: Goal, rounds: &[Round]) -> Vec<String> {
    let of = |value: fn(&Round) -> Duration| {
        let all = rounds.iter().map(|round| as_ms(value(round)));
        Summary::of(all).expect("invariant: there is a round")
    };
    let (pauses, undisturbed) = (of(|round| round.pause), of(|round| round.undisturbed));
    let sum = |value: fn(&Round) -> usize| rounds.iter().map(value).sum::<usize>();
    let (errors, wrong) = (sum(|round| round.errors), sum(|round| round.wrong_counters));
    vec![
        event.to_string(),
        rounds.len().to_string(),
        format!("{:.1}", pauses.median),
        format!("{:.1}-{:.1}", pauses.min, pauses.max),
        format!("{:.1}", undisturbed.median),
        format!("{:.1}-{:.1}", undisturbed.min, undisturbed.max),
        sum(|round| round.calls).to_string(),
        errors.to_string(),
        if wrong == 0 { "exact".to_owned() } else { format!("{wrong} wrong") },
        goal.describe(),
        verdict(goal.is_met(pauses, undisturbed, errors) && wrong == 0).to_owned(),
    ]
}

fn once(event: Event, turn: u32, cluster: &mut Cluster, options: &Options) -> Result<Round> {
    let (leader, victim, others) = choose(event, turn, cluster)?;
    let load = event
        .is_under_load()
        .then(|| Background::start(leader, options.clients, LOAD_KEYS))
        .transpose()?;
    let clients = others.iter().map(|port| {
        let key = format!("failover:{event}:{turn}:{port}");
        move |stop: &_| count::run(*port, key, stop)
    });
    let (counts, struck) = alongside(clients, || {
        pause(options.before)?;
        let at = Instant::now();
        event.strike(cluster, victim)?;
        pause(options.after)?;
        Ok::<_, Error>(at)
    });
    let at = struck?;
    if let Some(load) = load {
        load.end()?;
    }
    let mut round = judge(event, &counts, &others, at)?;
    let start = Instant::now();
    event.repair(cluster, victim)?;
    round.repair = start.elapsed();
    Ok(round)
}

fn judge(event: Event, counts: &[Count], ports: &[u16], at: Instant) -> Result<Round> {
    let mut round = Round {
        pause: Duration::ZERO,
        undisturbed: Duration::ZERO,
        calls: 0,
        errors: 0,
        wrong_counters: 0,
        repair: Duration::ZERO,
    };
    for (position, (count, port)) in counts.iter().zip(ports).enumerate() {
        for error in &count.errors {
            eprintln!("{event}: {error}");
        }
        let (before, after) = count.gaps(at);
        round.pause = round.pause.max(after.ok_or(Error::Silence { event, port: *port })?);
        round.undisturbed = round.undisturbed.max(before);
        round.calls += count.answers.len();
        round.errors += count.errors.len();
        // Another node must have the same value.
        let other = ports[(position + 1) % ports.len()];
        let value = Client::connect(other)?.call(&["GET", &count.key])?;
        let is_right = value.parse().is_ok_and(|value| count.may_be(value));
        if count.wrong > 0 || !is_right {
            eprintln!(
                "{event}: {} answers and {} errors at port {port}, {} of them wrong; the counter \
                 is '{value}'",
                count.answers.len(),
                count.errors.len(),
                count.wrong
            );
            round.wrong_counters += 1;
        }
    }
    Ok(round)
}
