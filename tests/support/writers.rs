//! Clients that increment counters and write keys while nodes restart. When its node exits, a
//! client reconnects to the next one. Each client records exactly which data must exist afterwards.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::Cluster;
use crate::wait::{self, LONG};

/// Sets its flag when it is dropped, also by a panic.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Runs `work` for each client on a thread of its own while `event` happens. Then sets `stop`, even
/// if `event` panics, and returns the results.
pub fn alongside<C: Send, T: Send>(
    stop: &AtomicBool,
    clients: impl IntoIterator<Item = C>,
    work: impl Fn(C) -> T + Sync,
    event: impl FnOnce(),
) -> Vec<T> {
    thread::scope(|scope| {
        let (end, work) = (SetOnDrop(stop), &work);
        let threads: Vec<_> = clients.into_iter().map(|it| scope.spawn(move || work(it))).collect();
        event();
        drop(end);
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// The nodes as clients see them: their ports, and how often each was stopped or killed.
pub struct Nodes {
    ports: Vec<u16>,
    /// Per node: twice the number of its exits, plus one while it is exiting.
    stops: Vec<AtomicU64>,
    kills: Vec<AtomicU64>,
    clients: usize,
    done: AtomicBool,
}

impl Nodes {
    pub fn of(cluster: &Cluster, clients: usize) -> Self {
        let counters = || (0..cluster.nodes.len()).map(|_| AtomicU64::new(0)).collect();
        Self {
            ports: cluster.ports(),
            stops: counters(),
            kills: counters(),
            clients,
            done: AtomicBool::new(false),
        }
    }

    /// Runs the clients while `event` happens, and returns their records.
    pub fn work_during(&self, event: impl FnOnce()) -> Vec<Done> {
        alongside(&self.done, 0..self.clients, |number| work(self, number), event)
    }

    /// Waits until the clients have made progress.
    pub fn wait_for_work(&self, cluster: &Cluster) {
        let before = self.progress(cluster);
        wait::until_true("work between restarts", LONG, || self.progress(cluster) > before + 100);
    }

    /// The sum of all counters.
    fn progress(&self, cluster: &Cluster) -> i64 {
        let mut client = cluster.client(cluster.leader());
        let mut value = |number| client.call(&format!("INCRBY counter:{number} 0")).text();
        (0..self.clients).map(|number| value(number).parse::<i64>().unwrap()).sum()
    }

    /// Stops a node with a signal, and lets the clients know whether it was killed.
    pub fn end(&self, cluster: &mut Cluster, victim: usize, signal: Signal) {
        let counted = if signal == Signal::TERM { &self.stops } else { &self.kills };
        counted[victim].fetch_add(1, Ordering::SeqCst);
        cluster.nodes[victim].signal(signal);
        let status = cluster.nodes[victim].wait("the node ends");
        counted[victim].fetch_add(1, Ordering::SeqCst);
        assert_eq!(status.success(), signal == Signal::TERM, "{status}");
    }
}

/// What one client wrote: its counter, and its keys, each with its own number as the value.
#[derive(Default)]
pub struct Done {
    counted: i64,
    /// Increments whose node was killed before it replied. Each may or may not have run.
    counts_unknown: i64,
    keys: Vec<u64>,
    keys_tried: u64,
    longest_gap: Duration,
}

/// A client that reconnects to the next node when its own exits.
struct Writer<'a> {
    nodes: &'a Nodes,
    position: usize,
    client: Client,
    stops_seen: u64,
    kills_seen: u64,
}

impl<'a> Writer<'a> {
    fn start(nodes: &'a Nodes, position: usize) -> Self {
        let client = Client::connect(nodes.ports[position]);
        Self { nodes, position, client, stops_seen: 0, kills_seen: 0 }
    }

    /// Returns the reply or, if the connection is lost, whether the command may have run.
    fn call(&mut self, command: &str) -> Result<Value, Lost> {
        let failure = match self.client.try_call(command) {
            Ok(Value::Error(error)) => panic!("{command}: {error} from node {}", self.position),
            Ok(reply) => return Ok(reply),
            Err(failure) => failure,
        };
        let stopped = has_ended(&self.nodes.stops[self.position], self.stops_seen);
        let killed = has_ended(&self.nodes.kills[self.position], self.kills_seen);
        assert!(stopped || killed, "{command}: {failure} from node {} that lives", self.position);
        self.move_on();
        // In a graceful shutdown, a node replies to every command that it has run.
        Err(if killed { Lost::Unknown } else { Lost::NotRun })
    }

    fn move_on(&mut self) {
        self.client = wait::until("another node", LONG, || {
            self.position = (self.position + 1) % self.nodes.ports.len();
            self.stops_seen = self.nodes.stops[self.position].load(Ordering::SeqCst);
            self.kills_seen = self.nodes.kills[self.position].load(Ordering::SeqCst);
            let mut client = Client::try_connect(self.nodes.ports[self.position]).ok()?;
            // A node that has just started, or is stopping, serves no clients.
            let serves =
                client.try_call("GET served").is_ok_and(|it| !matches!(it, Value::Error(_)));
            serves.then_some(client)
        });
    }
}

/// Whether a node has exited since `seen`, or is about to. After SIGTERM, a node may keep serving
/// and accepting clients for a while.
fn has_ended(counted: &AtomicU64, seen: u64) -> bool {
    let count = counted.load(Ordering::SeqCst);
    count > seen || !count.is_multiple_of(2)
}

enum Lost {
    NotRun,
    Unknown,
}

fn work(nodes: &Nodes, number: usize) -> Done {
    let mut writer = Writer::start(nodes, number % nodes.ports.len());
    let mut done = Done::default();
    while !nodes.done.load(Ordering::Relaxed) {
        let asked = Instant::now();
        let (position, key) = (writer.position, done.keys_tried);
        done.keys_tried += 1;
        if let Ok(reply) = writer.call(&format!("SET key:{number}:{key} {key}")) {
            assert_eq!(reply, Value::ok());
            done.keys.push(key);
        }
        match writer.call(&format!("INCR counter:{number}")) {
            Ok(Value::Integer(value)) => {
                let known = done.counted..=done.counted + done.counts_unknown;
                assert!(known.contains(&(value - 1)), "{value} is not next of {known:?}");
                done.counts_unknown -= value - 1 - done.counted;
                done.counted = value;
            }
            Ok(other) => panic!("INCR answered {other:?}"),
            Err(Lost::NotRun) => {}
            Err(Lost::Unknown) => done.counts_unknown += 1,
        }
        if writer.position == position {
            done.longest_gap = done.longest_gap.max(asked.elapsed());
        }
    }
    done
}

/// Checks that a node has everything that was acknowledged, and that each command counted once.
pub fn check(client: &mut Client, results: &[Done]) {
    for (number, done) in results.iter().enumerate() {
        let counted: i64 = client.call(&format!("GET counter:{number}")).text().parse().unwrap();
        let possible = done.counted..=done.counted + done.counts_unknown;
        assert!(possible.contains(&counted), "client {number} counted to {counted}: {possible:?}");
        for keys in done.keys.chunks(500) {
            let gets: Vec<String> =
                keys.iter().map(|key| format!("GET key:{number}:{key}")).collect();
            for (key, reply) in keys.iter().zip(client.pipeline(&gets).unwrap()) {
                assert_eq!(reply, Value::bulk(&key.to_string()), "key:{number}:{key}");
            }
        }
        // A generous limit, for busy machines.
        assert!(done.longest_gap < Duration::from_secs(4), "paused {:?}", done.longest_gap);
    }
}
