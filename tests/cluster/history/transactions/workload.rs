//! Clients that send random pipelines of transactions and record them.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::request::{Connection, Form, Request};
use super::{Status, Step, Transaction};
use crate::client::Client;
use crate::history::workload::{ANSWER_TIME, RETRY};
use crate::random::Random;
use crate::wait;

/// Keys in use at a time. Few keys make many conflicts, and only conflicts reveal an order.
const ACTIVE_KEYS: usize = 5;

/// The oldest key is replaced after this many appends to any key, which keeps the values short.
const APPENDS_PER_KEY: usize = 24;

const STEPS_MAX: usize = 4;
const PIPELINE_MAX: usize = 5;

/// Keys that were never used before, and the history of their clients.
pub struct Workload {
    prefix: String,
    pub answer_time: Duration,
    /// Whether all scripts declare their keys, so that a node can forward them.
    pub declares_keys: bool,
    connections: AtomicU32,
    appends: AtomicUsize,
    /// The number of keys given to MSET. It overwrites, so each of them is written only once.
    mset_keys: AtomicUsize,
    journal: Mutex<Vec<Transaction>>,
}

impl Workload {
    /// Workloads of the same cluster need different numbers.
    pub fn new(number: usize) -> Self {
        Self {
            // The hash tag keeps the keys in one slot.
            prefix: format!("{{text:{number}}}"),
            answer_time: ANSWER_TIME,
            declares_keys: false,
            connections: AtomicU32::new(0),
            appends: AtomicUsize::new(0),
            mset_keys: AtomicUsize::new(0),
            journal: Mutex::default(),
        }
    }

    pub fn history(&self) -> Vec<Transaction> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs a client of the node at position `node` until `stop` is set. It only reads while
    /// `quiet` is set. Fails on a reply that no node may give.
    pub fn run_client(
        &self,
        (node, port): (usize, u16),
        mut random: Random,
        quiet: &AtomicBool,
        stop: &AtomicBool,
    ) -> Result<(), String> {
        let mut kept = None;
        while !stop.load(SeqCst) {
            wait::rest(Duration::from_millis(random.below(24) as u64));
            let Some(mut connection) = kept.take().or_else(|| self.connect(node, port)) else {
                wait::rest(RETRY);
                continue;
            };
            // Reads that share a pass with a write take the write's path, so many must go alone.
            let only_reads = quiet.load(SeqCst) || random.below(2) == 0;
            let requests = (0..=random.below(PIPELINE_MAX)).map(|_| {
                let is_read = only_reads || random.below(2) == 0;
                if is_read { self.choose_read(&mut random) } else { self.choose_write(&mut random) }
            });
            let requests = requests.collect();
            let gap = random.pick(&[None, Some(Duration::from_micros(100))]);
            if self.perform(&mut connection, requests, gap)? {
                kept = Some(connection);
            } else {
                wait::rest(RETRY);
            }
        }
        Ok(())
    }

    /// Reads every key at every node, which exposes lost writes. No other clients may run.
    pub fn read_all(&self, ports: &[u16]) {
        let appended = 0..self.appends.load(SeqCst) / APPENDS_PER_KEY + ACTIVE_KEYS;
        let set = (0..self.mset_keys.load(SeqCst)).map(|number| self.mset_key(number));
        let keys = appended.map(|number| self.append_key(number)).chain(set);
        let steps: Vec<Step> = keys.map(read).collect();
        for (node, port) in ports.iter().enumerate() {
            wait::until_true("a read of everything", wait::LONG, || {
                let request = Request { form: Form::Mget, steps: steps.clone() };
                self.connect(node, *port).is_some_and(|mut connection| {
                    connection.client.set_timeout(wait::LONG).unwrap();
                    self.perform(&mut connection, vec![request], None).unwrap()
                })
            });
        }
    }

    fn connect(&self, node: usize, port: u16) -> Option<Connection> {
        let client = Client::try_connect(port).ok()?;
        client.set_timeout(self.answer_time).ok()?;
        Some(Connection { client, number: self.connections.fetch_add(1, SeqCst), node })
    }

    /// Runs and records a pipeline. Returns whether all of it was answered.
    fn perform(
        &self,
        connection: &mut Connection,
        requests: Vec<Request>,
        gap: Option<Duration>,
    ) -> Result<bool, String> {
        let pipeline = connection.send(requests, gap);
        let transactions = connection.receive(pipeline)?;
        let is_answered = transactions.iter().all(|one| one.status == Status::Answered);
        self.journal.lock().unwrap().extend(transactions);
        Ok(is_answered)
    }

    fn choose_read(&self, random: &mut Random) -> Request {
        let script = Form::Script { declares_keys: random.below(2) == 0 || self.declares_keys };
        let form =
            random.pick(&[Form::Single, Form::Single, Form::Mget, Form::Mget, Form::Multi, script]);
        let steps = (0..step_count(form, random)).map(|_| self.random_read(random));
        Request { form, steps: steps.collect() }
    }

    fn choose_write(&self, random: &mut Random) -> Request {
        let script = Form::Script { declares_keys: random.below(2) == 0 || self.declares_keys };
        let form = random.pick(&[Form::Single, Form::Mset, Form::Multi, script]);
        let steps = (0..step_count(form, random)).map(|_| match form {
            Form::Mset => {
                Step::Append { key: self.mset_key(self.mset_keys.fetch_add(1, SeqCst)), value: 0 }
            }
            Form::Multi | Form::Script { .. } if random.below(3) == 0 => self.random_read(random),
            _ => {
                let key = self.active_key(random);
                Step::Append { key, value: self.appends.fetch_add(1, SeqCst) as i64 }
            }
        });
        Request { form, steps: steps.collect() }
    }

    fn random_read(&self, random: &mut Random) -> Step {
        read(match random.below(4) {
            0 => self.mset_key(self.mset_keys.load(SeqCst).saturating_sub(random.below(STEPS_MAX))),
            _ => self.active_key(random),
        })
    }

    fn active_key(&self, random: &mut Random) -> String {
        self.append_key(self.appends.load(SeqCst) / APPENDS_PER_KEY + random.below(ACTIVE_KEYS))
    }

    fn append_key(&self, number: usize) -> String {
        format!("{}:{number}", self.prefix)
    }

    fn mset_key(&self, number: usize) -> String {
        format!("{}:mset:{number}", self.prefix)
    }
}

fn read(key: String) -> Step {
    Step::Read { key, values: Vec::new() }
}

fn step_count(form: Form, random: &mut Random) -> usize {
    if form == Form::Single { 1 } else { 2 + random.below(STEPS_MAX - 1) }
}
