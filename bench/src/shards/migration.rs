//! Moves half of the slots to another shard with CLUSTER MIGRATESLOTS, in Mayfly and in Valkey.
//!
//! Both are observed in the same way, as a client: the migration ends when the target answers for a
//! moved key. Every sample uses a fresh cluster.

use std::any::Any;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use mayfly::shard::SlotSet;

use super::sharded::{SETTLE_TIME, Sharded, leader};
use super::{Options, data};
use crate::client::{Client, ClientError};
use crate::error::{Error, Result};
use crate::peers::Peer;
use crate::process::{free_ports, wait_for};
use crate::scratch::Scratch;
use crate::stats::Summary;
use crate::table::{Table, verdict};
use crate::time::as_ms;
use crate::watch::{alongside, pause};

/// The first is in a slot that moves, and the second in one that stays.
const PROBE_KEYS: [&str; 2] = ["{b}probe", "{a}probe"];

const PROBE_INTERVAL: Duration = Duration::from_millis(1);

/// The probes continue for this long after the handover, while the source deletes its keys.
const AFTERMATH: Duration = Duration::from_secs(3);

const PAUSE_GOAL_MS: f64 = 100.0;

/// Two shards, of which the source has all slots.
struct Pair {
    source: u16,
    target: u16,
    /// The replicas that WAIT must report for a shard to be caught up.
    replicas: u16,
    _processes: Box<dyn Any>,
}

pub fn run(options: &Options) -> Result<Table> {
    let valkey = options.valkey.find()?;
    let names =
        ["mayfly, 3 nodes".to_owned(), format!("{}, 2 replicas", valkey.name), valkey.name.clone()];
    let mut samples = [const { Vec::new() }; 3];
    for round in 0..usize::from(options.rounds) {
        for which in (0..3).map(|turn| (round + turn) % 3) {
            let pair = match which {
                0 => start_mayfly()?,
                1 => start_valkey(&valkey, 2)?,
                _ => start_valkey(&valkey, 0)?,
            };
            let sample = migrate(&pair, options.keys)?;
            eprintln!("{}: round {}: {sample:.0?} ms", names[which], round + 1);
            samples[which].push(sample);
        }
    }
    let summary = |which: usize, at: usize| {
        Summary::of(samples[which].iter().map(|it| it[at])).expect("invariant: there is a round")
    };
    let title = format!("half of {} keys, ms: median, worst", options.keys);
    let mut table = Table::new(&[&title, "migration", "pause: moving key", "other key", "goals"]);
    for (which, name) in names.into_iter().enumerate() {
        let [time, moving, other] = [0, 1, 2].map(|at| summary(which, at));
        let goals = match which {
            0 => format!("pause {}", verdict(moving.max.max(other.max) < PAUSE_GOAL_MS)),
            _ => format!("speed {}", verdict(summary(0, 0).median <= time.median)),
        };
        let cells = [time, moving, other].map(|it| format!("{:.0}, {:.0}", it.median, it.max));
        table.push([&[name][..], &cells, &[goals]].concat());
    }
    Ok(table)
}

fn start_mayfly() -> Result<Pair> {
    let mut sharded = Sharded::start(1, 1)?;
    sharded.add(1)?;
    let (source, target) = (leader(&sharded.shards[0])?, leader(&sharded.shards[1])?);
    Ok(Pair { source, target, replicas: 2, _processes: Box::new(sharded) })
}

fn start_valkey(valkey: &Peer, replicas: u16) -> Result<Pair> {
    let scratch = Scratch::new().map_err(Error::Scratch)?;
    let source = free_ports(2 * (1 + replicas))?;
    let (target, ports) = (source + 1, source..source + 2 * (1 + replicas));
    let start = |port| {
        // Without the limit, a slow replica is not disconnected in the middle of the migration.
        let options = format!(
            "--cluster-enabled yes --dir {} --cluster-config-file {port}.conf --dbfilename \
             {port}.rdb --repl-diskless-sync-delay 0 --client-output-buffer-limit replica 0 0 0",
            scratch.path().display()
        );
        valkey.start_at(port, &options)
    };
    let servers = ports.clone().map(start).collect::<Result<Vec<_>, _>>()?;
    let call = |port, words: &[&str]| Client::connect(port)?.call(words);
    call(source, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
    for port in ports.clone().skip(1) {
        call(source, &["CLUSTER", "MEET", "127.0.0.1", &port.to_string()])?;
    }
    let mut formed = |port| {
        let info = call(port, &["CLUSTER", "INFO"]).unwrap_or_default();
        let nodes = call(port, &["CLUSTER", "NODES"]).unwrap_or_default();
        let known = nodes.lines().filter(|line| !line.contains("handshake")).count();
        info.contains("cluster_state:ok") && known == servers.len()
    };
    wait_for("start of Valkey's cluster", SETTLE_TIME, || {
        ports.clone().all(&mut formed).then_some(())
    })?;
    for port in ports.skip(2) {
        let primary = call(source + (port - source) % 2, &["CLUSTER", "MYID"])?;
        call(port, &["CLUSTER", "REPLICATE", &primary])?;
    }
    Ok(Pair { source, target, replicas, _processes: Box::new((servers, scratch)) })
}

/// The milliseconds that the migration takes, and the longest latency of each probe.
fn migrate(pair: &Pair, keys: u32) -> Result<[f64; 3]> {
    await_replicas(pair)?;
    data::fill(pair.source, &SlotSet::all(), keys)?;
    await_replicas(pair)?;
    let target_id = Client::connect(pair.target)?.call(&["CLUSTER", "MYID"])?;
    let command = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "0", "8191", "NODE", &target_id];
    let mut source = Client::connect(pair.source)?;
    let (ports, served) = ([pair.source, pair.target], &OnceLock::new());
    let probes = PROBE_KEYS.map(|key| move |stop: &AtomicBool| probe(key, ports, served, stop));
    let (longest, time) = alongside(probes, || {
        let start = Instant::now();
        source.call(&command)?;
        let end = wait_for("the handover", SETTLE_TIME, || served.get().copied())?;
        pause(AFTERMATH)?;
        Ok::<_, Error>(end - start)
    });
    let longest = longest.into_iter().collect::<Result<Vec<_>, _>>()?;
    let time = time?;
    data::check(&[pair.target], &SlotSet::share(0, 2), keys, 1)?;
    Ok([time, longest[0], longest[1]].map(as_ms))
}

fn await_replicas(pair: &Pair) -> Result<()> {
    let replicas = pair.replicas.to_string();
    for (port, key) in [(pair.source, Some(PROBE_KEYS[0])), (pair.target, None)] {
        let mut client = Client::connect(port)?;
        // WAIT covers only the writes of its own connection, and those before them.
        key.map(|key| client.call(&["SET", key, "0"])).transpose()?;
        let is_done = || client.call(&["WAIT", &replicas, "100"]).ok().filter(|it| *it == replicas);
        wait_for("synchronization of the replicas", SETTLE_TIME, is_done)?;
    }
    Ok(())
}

/// Increments `key` until `stop` is set, and follows MOVED between the two `ports`. Returns the
/// longest latency, redirections included. `served` gets the time of the second port's first reply.
fn probe(
    key: &str,
    ports: [u16; 2],
    served: &OnceLock<Instant>,
    stop: &AtomicBool,
) -> Result<Duration> {
    let mut clients = [Client::connect(ports[0])?, Client::connect(ports[1])?];
    let (mut at, mut count, mut longest) = (0, 0u64, Duration::ZERO);
    let mut sent = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        match clients[at].call(&["INCR", key]) {
            Err(ClientError::Refused { text, .. }) if text.starts_with("MOVED") => at = 1 - at,
            reply => {
                (count, longest) = (count + 1, longest.max(sent.elapsed()));
                let found = reply?;
                if found != count.to_string() {
                    return Err(Error::Wrong(format!("{key} is {found}, not {count}")));
                }
                if at == 1 {
                    served.get_or_init(Instant::now);
                }
                thread::sleep(PROBE_INTERVAL);
                sent = Instant::now();
            }
        }
    }
    Ok(longest)
}

#[test]
fn one_probe_moves_and_one_stays() {
    let slots = PROBE_KEYS.map(|key| mayfly::engine::base::slot::key_slot(key.as_bytes()));
    assert_eq!(slots.map(|slot| SlotSet::share(0, 2).contains(slot)), [true, false]);
}
