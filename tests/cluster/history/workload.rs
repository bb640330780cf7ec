//! Clients that run random operations on a window of keys and record them.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::edn::Model;
use super::record::{History, Names, Op, Operation, Outcome, Reply, perform};
use super::transactions::workload::Workload;
use crate::client::{Client, Value, encode};
use crate::random::Random;
use crate::wait;

/// Reply timeout. It is shorter than most faults, so that some operations end with an unknown
/// outcome.
pub const ANSWER_TIME: Duration = Duration::from_millis(500);

/// Maximum operations per key and window, since checking takes quadratic time.
pub const OPERATIONS_MAX: usize = 300;

/// Maximum writes with an unknown outcome per key and window. Each may take effect at any later
/// time, which multiplies the possible orders.
const UNKNOWN_MAX: usize = 6;

/// Delay before retrying a node that is not serving.
pub const RETRY: Duration = Duration::from_millis(30);

/// A key, and the number of operations on it so far.
pub struct Key {
    pub name: String,
    model: Model,
    operations: AtomicUsize,
    unknown: AtomicUsize,
}

impl Key {
    fn read(&self) -> Op {
        if self.model == Model::List { Op::Range } else { Op::Get }
    }
}

/// Keys that were never used before, and the state that their clients share.
pub struct Window<'a> {
    name: String,
    pub keys: Vec<Key>,
    pub ports: Vec<u16>,
    /// The reply timeout of the single-key clients.
    pub answer_time: Duration,
    pub names: &'a Names,
    /// The history across keys, which has keys and clients of its own.
    pub transactions: Workload,
    pub stop: AtomicBool,
    /// Whether a client compresses the keys, and about how often it has succeeded.
    pub compresses: bool,
    pub compressed: AtomicUsize,
    /// For each node, whether its clients are currently read-only. Reads queue behind writes that
    /// cannot commit, so a node without writes exposes different bugs.
    quiet: Vec<AtomicBool>,
    complaints: Mutex<Vec<String>>,
    journal: Mutex<History>,
    is_finished: AtomicBool,
}

impl<'a> Window<'a> {
    /// A window with `each` keys of each model. Windows of the same cluster need different numbers.
    pub fn new(run: &str, number: usize, each: usize, ports: Vec<u16>, names: &'a Names) -> Self {
        let keys = Model::ALL.into_iter().flat_map(|model| {
            let name = model.name().trim_end_matches('s');
            (0..each).map(move |key| Key {
                name: format!("{name}:{number}:{key}"),
                model,
                operations: AtomicUsize::new(0),
                unknown: AtomicUsize::new(0),
            })
        });
        let stop = AtomicBool::new(false);
        let quiet = ports.iter().map(|_| AtomicBool::new(false)).collect();
        Self {
            name: format!("{run}-{number}"),
            keys: keys.collect(),
            ports,
            answer_time: ANSWER_TIME,
            names,
            transactions: Workload::new(number),
            stop,
            compresses: false,
            compressed: AtomicUsize::new(0),
            quiet,
            complaints: Mutex::default(),
            journal: Mutex::default(),
            is_finished: AtomicBool::new(false),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Reads every key at every node, after all other clients have ended. Returns the whole history
    /// in the order of invocation.
    pub fn finish(&self, client: u32) -> History {
        let last = self.read_all(client);
        let mut history = self.journal.lock().unwrap().clone();
        history.extend(last);
        history.sort_by_key(|operation| (operation.invoked_ns, operation.process));
        self.is_finished.store(true, Ordering::SeqCst);
        history
    }

    /// Sets whether the clients of `node` only read, and returns the previous setting.
    pub fn set_quiet(&self, node: usize, quiet: bool) -> bool {
        self.quiet[node].swap(quiet, Ordering::SeqCst)
    }

    /// Fails the test if a client got a reply that no node may give.
    pub fn check(&self) {
        let complaints = self.complaints.lock().unwrap();
        assert!(complaints.is_empty(), "clients complain:\n{}", complaints.join("\n"));
    }

    /// Runs a client of the node at `node` until the window is closed.
    pub fn run_client(&self, client: u32, node: usize, random: Random) {
        let process = self.names.process();
        let mut worker = Worker {
            window: self,
            client,
            node,
            process,
            link: None,
            random,
            seen: HashMap::new(),
        };
        while !self.stop.load(Ordering::SeqCst) {
            if let Err(complaint) = worker.step() {
                self.complaints.lock().unwrap().push(complaint);
                break;
            }
        }
    }

    /// Runs a client that sends transactions to the node at `node` until the window is closed.
    ///
    /// A client that `only_reads` never waits for a write, so it keeps using the node's read lease
    /// during a fault.
    pub fn run_transactions(&self, node: usize, only_reads: bool, random: Random) {
        let always = AtomicBool::new(true);
        let quiet = if only_reads { &always } else { &self.quiet[node] };
        let target = (node, self.ports[node]);
        if let Err(complaint) = self.transactions.run_client(target, random, quiet, &self.stop) {
            self.complaints.lock().unwrap().push(complaint);
        }
    }

    /// Keeps storing the strings in the compressed form, which no client may notice. They are too
    /// short for the leader's sweep.
    pub fn run_compressor(&self, mut random: Random) {
        while !self.stop.load(Ordering::SeqCst) {
            wait::rest(RETRY);
            // The faults make some rounds fail.
            let _ = self.compress(self.ports[random.below(self.ports.len())]);
        }
    }

    fn compress(&self, port: u16) -> io::Result<()> {
        let mut client = Client::try_connect(port)?;
        client.set_timeout(ANSWER_TIME)?;
        let gets = Vec::from_iter(self.keys.iter().map(|key| format!("GET {}", key.name)));
        let values = client.pipeline(&gets)?;
        let pairs = self.keys.iter().zip(&values).filter_map(|(key, value)| match value {
            Value::Bulk(bytes) => Some((key.name.as_bytes(), &bytes[..])),
            _ => None,
        });
        for command in support::frames::commands(pairs) {
            client.send(&encode(&Vec::from_iter(command.iter().map(Vec::as_slice))))?;
            if let Value::Integer(count @ 2..) = client.receive()? {
                self.compressed.fetch_add(count as usize, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Reads every key once at every node, one after the other. No other clients may run.
    pub fn read_all(&self, client: u32) -> History {
        let mut history = Vec::new();
        for (node, port) in self.ports.iter().enumerate() {
            let mut link = Client::connect(*port);
            let mut process = self.names.process();
            for key in &self.keys {
                let read = key.read();
                // On a slow machine the leader may change, and a read be refused or time out.
                wait::until_true("a read of everything", wait::LONG, || {
                    let who = (process, client, node as u32);
                    let operation = perform(&mut link, who, &key.name, read).unwrap();
                    if matches!(operation.outcome, Outcome::Unknown(_)) {
                        link = Client::connect(*port);
                        process = self.names.process();
                    }
                    history.push(operation);
                    matches!(history.last().unwrap().outcome, Outcome::Ok(_))
                });
            }
        }
        history
    }
}

impl Drop for Window<'_> {
    /// Keeps the history of a test that fails before the verdict.
    fn drop(&mut self) {
        if thread::panicking() && !self.is_finished.load(Ordering::SeqCst) {
            let journal = self.journal.lock().unwrap_or_else(PoisonError::into_inner);
            super::keep(&format!("{}-unfinished", self.name), &journal, true);
        }
    }
}

struct Worker<'a> {
    window: &'a Window<'a>,
    client: u32,
    node: usize,
    process: u32,
    link: Option<Client>,
    random: Random,
    /// The value of each register when this client last read it.
    seen: HashMap<String, i64>,
}

impl Worker<'_> {
    /// Runs one operation, then sleeps.
    fn step(&mut self) -> Result<(), String> {
        wait::rest(Duration::from_millis(self.random.below(24) as u64));
        let window = self.window;
        let key = &window.keys[self.random.below(window.keys.len())];
        let is_used_up = key.operations.load(Ordering::Relaxed) >= OPERATIONS_MAX
            || key.unknown.load(Ordering::Relaxed) >= UNKNOWN_MAX;
        if is_used_up || !self.connect() {
            wait::rest(RETRY);
            return Ok(());
        }
        let op = self.choose(key);
        let who = (self.process, self.client, self.node as u32);
        let link = self.link.as_mut().expect("it is connected");
        let operation = perform(link, who, &key.name, op)?;
        // A node of another shard redirects most operations, which cost the checkers nothing.
        let is_refused = matches!(operation.outcome, Outcome::Fail(_));
        key.operations.fetch_add(usize::from(!is_refused), Ordering::Relaxed);
        match &operation.outcome {
            Outcome::Ok(reply) => {
                if let (Op::Get, Reply::Number(value)) = (op, reply) {
                    self.seen.insert(key.name.clone(), *value);
                }
            }
            Outcome::Fail(_) => wait::rest(RETRY),
            Outcome::Unknown(_) => self.end_process(key, &operation),
        }
        window.journal.lock().unwrap().push(operation);
        Ok(())
    }

    /// Continues with a new process number and connection.
    fn end_process(&mut self, key: &Key, operation: &Operation) {
        self.link = None;
        self.process = self.window.names.process();
        if !operation.op.is_read() {
            key.unknown.fetch_add(1, Ordering::Relaxed);
        }
        // Give other clients time to make progress.
        wait::rest(RETRY * 4);
    }

    fn connect(&mut self) -> bool {
        if self.link.is_none() {
            let link = Client::try_connect(self.window.ports[self.node]).ok();
            self.link = link.filter(|link| link.set_timeout(self.window.answer_time).is_ok());
        }
        self.link.is_some()
    }

    fn choose(&mut self, key: &Key) -> Op {
        let only_reads = self.window.quiet[self.node].load(Ordering::SeqCst);
        if only_reads {
            return key.read();
        }
        let value = self.window.names.value();
        let percent = self.random.below(100);
        match key.model {
            Model::Counter if percent < 70 => Op::Increment,
            Model::Counter => Op::Get,
            Model::List => match percent {
                0..30 => Op::AppendAndRange(value),
                30..60 => Op::Append(value),
                _ => Op::Range,
            },
            Model::Register => {
                let seen = self.seen.get(&key.name).copied();
                match (percent, seen) {
                    (0..35, _) => Op::Get,
                    (35..60, _) => Op::Set(value),
                    (60..70, _) => Op::SetIfAbsent(value),
                    (70..78, _) => Op::Delete,
                    (78..94, Some(old)) => Op::SetIfEqual { old, new: value },
                    (94.., Some(old)) => Op::DeleteIfEqual(old),
                    (78.., None) => Op::Get,
                }
            }
        }
    }
}
