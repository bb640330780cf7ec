//! Measures what a slow node costs the clients of the other nodes, compared with a dead one.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use super::event::Event;
use super::{Options, Round, choose, count, judge, start};
use crate::client::{Client, ClientError};
use crate::cluster::{Cluster, await_highest_level, raft_info};
use crate::error::{Error, Result};
use crate::process::wait_for;
use crate::server::START_TIME;
use crate::stats::Summary;
use crate::table::{Table, verdict};
use crate::time::as_ms;
use crate::watch::{alongside, pause};

/// The load on each healthy node: connections, SETs in flight on each, and the size of a value.
const WRITERS: usize = 2;
const PIPELINE: usize = 64;
const VALUE_BYTES: usize = 1024;

/// The pause between two looks for a new leader, and before a writer reconnects.
const POLL: Duration = Duration::from_millis(20);

const PAUSE_MS_MAX: f64 = 500.0;
const THROUGHPUT_MIN: f64 = 0.85;
const HANDOVER_MS_MAX: f64 = 5000.0;

struct SlowRound {
    /// Up to the end of the slow phase. Its errors include those of the load.
    clients: Round,
    leader_change: Option<Duration>,
    /// SETs per second.
    slow_rate: f64,
    dead_rate: f64,
}

/// Unlike redis-benchmark, this load continues after an error.
#[derive(Default)]
struct Load {
    done: AtomicUsize,
    errors: AtomicUsize,
}

impl Load {
    fn run(&self, port: u16, stop: &AtomicBool) {
        while self.write(port, stop).is_err() && !stop.load(Relaxed) {
            self.errors.fetch_add(1, Relaxed);
            thread::sleep(POLL);
        }
    }

    fn write(&self, port: u16, stop: &AtomicBool) -> Result<(), ClientError> {
        let (mut client, value) = (Client::connect(port)?, "v".repeat(VALUE_BYTES));
        let keys: Vec<_> = (0..PIPELINE).map(|number| format!("slow:{number}")).collect();
        while !stop.load(Relaxed) {
            keys.iter().for_each(|key| client.queue(&["SET", key, &value]));
            client.send()?;
            for _ in &keys {
                match client.receive() {
                    Ok(_) => self.done.fetch_add(1, Relaxed),
                    Err(ClientError::Refused { .. }) => self.errors.fetch_add(1, Relaxed),
                    Err(error) => return Err(error),
                };
            }
        }
        Ok(())
    }

    /// Repeats `step` for `time`, and returns the SETs per second meanwhile.
    fn rate<E>(&self, time: Duration, mut step: impl FnMut() -> Result<(), E>) -> Result<f64, E> {
        let (began, before) = (Instant::now(), self.done.load(Relaxed));
        while began.elapsed() < time {
            step()?;
        }
        Ok((self.done.load(Relaxed) - before) as f64 / began.elapsed().as_secs_f64())
    }
}

/// Prints a row for each event, and returns the number of wrong counters.
pub fn run(events: &[Event], options: &Options) -> Result<usize> {
    let mut table = Table::new(&[
        "event",
        "times",
        "errors",
        "longest pause ms",
        "new leader ms",
        "SET/s slow",
        "SET/s dead",
        "slow/dead",
        "counters",
        "goal",
        "",
    ]);
    let mut wrong = 0;
    let outcome = events.iter().try_for_each(|event| {
        let mut cluster = start(options)?;
        let rounds = (1..=options.slowdowns).map(|turn| once(*event, turn, &mut cluster, options));
        let rounds = rounds.collect::<Result<Vec<_>, _>>()?;
        wrong += rounds.iter().map(|it| it.clients.wrong_counters).sum::<usize>();
        table.push(row(*event, &rounds));
        Ok(())
    });
    print!("\n{}", table.to_markdown());
    outcome.map(|()| wrong)
}

fn once(event: Event, turn: u32, cluster: &mut Cluster, options: &Options) -> Result<SlowRound> {
    let (leader, victim, others) = choose(event, turn, cluster)?;
    await_highest_level(&others)?;
    let (load, half) = (&Load::default(), options.slow_for / 2);
    let writers =
        others.repeat(WRITERS).into_iter().map(|port| move |stop: &_| load.run(port, stop));
    // The same clients run in both phases, because they take CPU time from the load.
    let counters = |phase: &'static str| {
        others.iter().map(move |port| {
            move |stop: &_| count::run(*port, format!("failover:{phase}:{turn}:{port}"), stop)
        })
    };
    let (_, round) = alongside(writers, || {
        let (counts, slow) = alongside(counters("slow"), || {
            pause(options.before)?;
            let at = Instant::now();
            let watch = |stop: &_| await_new_leader(leader, others[0], stop).then(|| at.elapsed());
            let (changes, rate) = alongside([watch], || {
                load.rate(half, || event.strike(cluster, victim))?;
                load.rate(half, || event.strike(cluster, victim))
            });
            Ok::<_, Error>((at, changes[0], rate?))
        });
        let (at, leader_change, slow_rate) = slow?;
        let mut clients = judge(event, &counts, &others, at)?;
        clients.errors += load.errors.load(Relaxed);
        cluster.kill(victim)?;
        wait_for("election of a leader", START_TIME, || cluster.roles().ok())?;
        pause(options.before)?;
        let dead_rate = alongside(counters("dead"), || load.rate(half, || pause(POLL))).1?;
        Ok::<_, Error>(SlowRound { clients, leader_change, slow_rate, dead_rate })
    });
    let round = round?;
    eprintln!("{event} {turn}: {:.0} SET/s slow, {:.0} dead", round.slow_rate, round.dead_rate);
    event.repair(cluster, victim)?;
    Ok(round)
}

/// Whether the node at `port` names a leader other than the one at `old` before `stop` is set.
fn await_new_leader(old: u16, port: u16, stop: &AtomicBool) -> bool {
    let leader = || raft_info(port)?.field("raft_leader_addr")?.rsplit_once(':')?.1.parse().ok();
    while !stop.load(Relaxed) {
        if leader().is_some_and(|leader: u16| leader != old) {
            return true;
        }
        thread::sleep(POLL);
    }
    false
}

/// Times are those of the worst round, and rates are medians.
fn row(event: Event, rounds: &[SlowRound]) -> Vec<String> {
    let of = |value: fn(&SlowRound) -> f64| {
        Summary::of(rounds.iter().map(value)).expect("invariant: there is a round")
    };
    let errors: usize = rounds.iter().map(|it| it.clients.errors).sum();
    let wrong: usize = rounds.iter().map(|it| it.clients.wrong_counters).sum();
    let pause_ms = of(|it| as_ms(it.clients.pause)).max;
    let ratio = of(|it| it.slow_rate / it.dead_rate.max(1.0)).median;
    let changes = || rounds.iter().filter_map(|it| it.leader_change);
    let (change_ms, changed) = (changes().max().map(as_ms), changes().count());
    let (goal, is_met) = match event.hits_the_leader() {
        true => (
            format!("new leader <= {HANDOVER_MS_MAX} ms"),
            changed == rounds.len() && change_ms.is_some_and(|ms| ms <= HANDOVER_MS_MAX),
        ),
        false => (
            format!("pause <= {PAUSE_MS_MAX} ms, slow/dead >= {THROUGHPUT_MIN}"),
            pause_ms <= PAUSE_MS_MAX && ratio >= THROUGHPUT_MIN,
        ),
    };
    vec![
        event.to_string(),
        rounds.len().to_string(),
        errors.to_string(),
        format!("{pause_ms:.1}"),
        change_ms.map_or("never".to_owned(), |ms| format!("{ms:.0} ({changed}/{})", rounds.len())),
        format!("{:.0}", of(|it| it.slow_rate).median),
        format!("{:.0}", of(|it| it.dead_rate).median),
        format!("{ratio:.2}"),
        if wrong == 0 { "exact".to_owned() } else { format!("{wrong} wrong") },
        goal,
        verdict(is_met && errors == 0 && wrong == 0).to_owned(),
    ]
}
