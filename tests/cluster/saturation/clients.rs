//! The clients of one phase. They accept no error except BUSY, and no disconnect.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use support::rng::Rng;

use crate::client::{Client, Value};
use crate::process::variable;
use crate::wait::{self, LONG};

/// Each line recreates its keys, which start with `@`, and runs a sample on them. To update it:
/// `REWRITE=1 cargo test --lib conformance::workload`.
const SAMPLES: &str = include_str!("samples.txt");

/// The role that a load makes the bottleneck.
#[derive(Clone, Copy, Debug)]
pub enum Phase {
    /// Small requests for scripts that write a lot.
    Apply,
    /// Large values, which are stored without a copy.
    Raft,
    /// Commands that a net role answers itself, and messages for many subscribers.
    Net,
    /// A script that reads and then one that writes, each for longer than the timeouts.
    SlowRequests,
}

pub struct Load<'a> {
    ports: Vec<u16>,
    tag: &'a str,
    end: Mutex<Instant>,
    pushed: Mutex<Vec<String>>,
    received: Mutex<Vec<String>>,
}

pub fn connect(port: u16) -> Client {
    let client = Client::connect(port);
    client.set_timeout(4 * LONG).unwrap();
    client
}

pub fn is_busy(reply: &Value) -> bool {
    matches!(reply, Value::Error(text) if text.starts_with("BUSY "))
}

/// The replies, with `None` for BUSY.
fn pipeline(client: &mut Client, commands: &[String]) -> Vec<Option<Value>> {
    let replies = client.pipeline(commands).unwrap();
    // A sample may fail if its setup was refused.
    let first_refused = replies.iter().position(is_busy);
    for (at, (command, reply)) in commands.iter().zip(&replies).enumerate() {
        let Value::Error(text) = reply else { continue };
        let is_of_node = ["TIMEOUT", "LOADING", "CLUSTERDOWN", "SHARDDOWN", "OOM"]
            .iter()
            .any(|it| text.starts_with(it));
        assert!(!is_of_node && first_refused.is_some_and(|it| it <= at), "{command:.80}: {text}");
    }
    if first_refused.is_some() {
        wait::rest(Duration::from_millis(20));
    }
    replies.into_iter().map(|it| Some(it).filter(|it| !is_busy(it))).collect()
}

/// Repeats a command while it gets BUSY.
pub fn insist(client: &mut Client, command: &str) -> Value {
    wait::until(command, 4 * LONG, || pipeline(client, &[command.to_owned()]).remove(0))
}

/// A script that only takes time. It has tabs, because spaces separate arguments.
pub fn spin(command: &str, iterations: u64) -> String {
    format!("{command} for\ti=1,{iterations}\tdo\tend 0")
}

/// How many iterations of [`spin`] take this long on the client's node.
fn iterations_for(client: &mut Client, time: Duration) -> u64 {
    let mut runs = (20..).map(|bits| {
        let began = Instant::now();
        insist(client, &spin("EVAL_RO", 1 << bits));
        (bits, began.elapsed())
    });
    let (bits, took) = runs.find(|(_, took)| *took > time / 10).unwrap();
    ((1u64 << bits) as f64 * time.div_duration_f64(took)) as u64
}

fn unique() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}

impl<'a> Load<'a> {
    pub fn new(ports: Vec<u16>, tag: &'a str, end: Instant) -> Self {
        Self { ports, tag, end: end.into(), pushed: Mutex::default(), received: Mutex::default() }
    }

    pub fn run(&self, phase: Phase, target: usize) {
        let (port, key) = (self.ports[target], self.key("load"));
        let script = "for\ti=1,500\tdo\tredis.call('INCR',KEYS[1]..i)\tend";
        let (count, commands) = match phase {
            Phase::Apply => (40, vec![format!("EVAL {script} 1 {key}"); 2]),
            Phase::Raft => (
                8,
                [20_000, 300_000, 2_200_000]
                    .map(|len| format!("SET {key} {}", "v".repeat(len)))
                    .into(),
            ),
            Phase::Net => (8, vec!["CLIENT INFO".to_owned(); 200]),
            Phase::SlowRequests => {
                // These clients only observe. If they left a script less than a quarter of a CPU,
                // its node would rightly count as starved. Their threads inherit this priority.
                rustix::process::nice(10).unwrap();
                (0, Vec::new())
            }
        };
        thread::scope(|scope| {
            for _ in 0..count {
                scope.spawn(|| self.repeat(port, |client| _ = pipeline(client, &commands)));
            }
            for &other in &self.ports {
                scope.spawn(move || self.run_samples(other));
                scope.spawn(move || self.read_by_script(other));
                scope.spawn(move || self.produce(other));
                scope.spawn(move || self.consume(other));
                let subscribers = if matches!(phase, Phase::Net) { 30 } else { 1 };
                scope.spawn(move || self.publish(other, port, subscribers));
            }
            if let Phase::SlowRequests = phase {
                self.run_slow_scripts(port);
            }
        });
        self.check_jobs();
    }

    fn key(&self, name: &str) -> String {
        format!("{{{}}}{name}", self.tag)
    }

    fn is_over(&self) -> bool {
        Instant::now() >= *self.end.lock().unwrap()
    }

    fn repeat(&self, port: u16, mut round: impl FnMut(&mut Client)) {
        let mut client = connect(port);
        while !self.is_over() {
            round(&mut client);
        }
    }

    /// The other clients keep going until the last script has ended.
    fn run_slow_scripts(&self, port: u16) {
        let end = std::mem::replace(&mut *self.end.lock().unwrap(), Instant::now() + LONG);
        let mut client = connect(port);
        let iterations = iterations_for(&mut client, Duration::from_millis(2500));
        for (round, command) in ["EVAL_RO", "EVAL"].iter().cycle().enumerate() {
            *self.end.lock().unwrap() = Instant::now() + LONG;
            insist(&mut client, &spin(command, iterations));
            if round > 0 && Instant::now() >= end {
                break;
            }
        }
        *self.end.lock().unwrap() = end;
    }

    fn run_samples(&self, port: u16) {
        let (id, samples) = (unique(), SAMPLES.lines().collect::<Vec<_>>());
        let mut rng = Rng::new(variable("MAYFLY_SATURATION_SEED").unwrap_or(1u64) * 1000 + id);
        let prefix = format!(" {}", self.key(&format!("{id}:")));
        self.repeat(port, |client| {
            let lines = (0..8).flat_map(|_| rng.pick(&samples).unwrap().split(" | "));
            let commands: Vec<_> = lines.map(|it| it.replace(" @", &prefix)).collect();
            // A blocking command would wait forever if its setup were refused.
            for sample in commands.chunk_by(|_, next| !next.starts_with(char::is_lowercase)) {
                if pipeline(client, sample).contains(&None) {
                    break;
                }
            }
        });
    }

    /// A `no-writes` script bypasses the log, but must see exactly the writes before it.
    fn read_by_script(&self, port: u16) {
        const SCRIPT: &str = "#!lua flags=no-writes\nreturn tonumber(redis.call('GET', KEYS[1]))";
        let (key, mut loader) = (self.key(&unique().to_string()), connect(port));
        let load = || {
            Some(loader.call_argv(&[b"SCRIPT", b"LOAD", SCRIPT.as_bytes()]))
                .filter(|it| !is_busy(it))
        };
        let sha = wait::until("SCRIPT LOAD", 4 * LONG, load).text();
        let (write, read) = (format!("INCR {key}"), format!("EVALSHA {sha} 1 {key}"));
        let commands = [write.clone(), read.clone(), write, read];
        self.repeat(port, |client| {
            // The last read comes in a pass of its own.
            let replies = [&commands[..3], &commands[3..]].map(|it| pipeline(client, it)).concat();
            for pair in replies.chunks(2).filter(|pair| !pair.contains(&None)) {
                assert_eq!(pair[0], pair[1]);
            }
        });
    }

    fn produce(&self, port: u16) {
        self.repeat(port, |client| {
            let job = unique().to_string();
            if pipeline(client, &[format!("RPUSH {} {job}", self.key("jobs"))])[0].is_some() {
                self.pushed.lock().unwrap().push(job);
            }
        });
    }

    fn consume(&self, port: u16) {
        let commands = [format!("BLPOP {} 0.1", self.key("jobs"))];
        self.repeat(port, |client| {
            if let [Some(Value::Array(popped))] = &pipeline(client, &commands)[..] {
                self.received.lock().unwrap().push(popped[1].text());
            }
        });
    }

    fn publish(&self, port: u16, subscribers_port: u16, count: usize) {
        let channel = self.key(&unique().to_string());
        let mut subscribers: Vec<_> = (0..count).map(|_| connect(subscribers_port)).collect();
        subscribers.iter_mut().for_each(|it| _ = insist(it, &format!("SSUBSCRIBE {channel}")));
        self.repeat(port, |client| {
            let messages = [(); 20].map(|()| format!("{:0500}", unique()));
            let commands = messages.each_ref().map(|it| format!("SPUBLISH {channel} {it}"));
            for (message, _) in
                messages.iter().zip(pipeline(client, &commands)).filter(|it| it.1.is_some())
            {
                for subscriber in &mut subscribers {
                    assert_eq!(subscriber.receive().unwrap().elements()[2].text(), *message);
                }
            }
        });
    }

    /// Also waits until every node has finished its work.
    fn check_jobs(&self) {
        let [mut pushed, mut received] =
            [&self.pushed, &self.received].map(|it| it.lock().unwrap());
        for port in &self.ports {
            let pop_all = format!("LPOP {} {}", self.key("jobs"), u32::MAX);
            if let Value::Array(stored) = insist(&mut connect(*port), &pop_all) {
                received.extend(stored.iter().map(Value::text));
            }
        }
        pushed.sort();
        received.sort();
        assert!(!pushed.is_empty());
        assert!(*pushed == *received, "{} jobs pushed, {} found", pushed.len(), received.len());
    }
}
