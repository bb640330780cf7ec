//! Two queues with blocked consumers. One is popped, and the other is moved to a second list, which
//! also accounts for the elements whose replies were lost.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::Duration;

use crate::client::{Client, Value};
use crate::history::fleet::PATIENCE;
use crate::history::record::{Outcome, outcome_of_error};
use crate::history::workload::RETRY;
use crate::random::Random;
use crate::wait;

/// Longer than a consumer blocks.
const ANSWER_TIME: Duration = Duration::from_secs(3);

const POPPED: usize = 0;
const MOVED: usize = 1;

#[derive(Default)]
struct Journal {
    acknowledged: HashSet<i64>,
    maybe_pushed: HashSet<i64>,
    received: Vec<i64>,
    unknown_pops: usize,
}

pub struct Queues {
    /// Whether every request must succeed, however long it takes.
    pub is_strict: bool,
    keys: [String; 2],
    ports: Vec<u16>,
    last: AtomicI64,
    journals: [Mutex<Journal>; 2],
}

enum Answer {
    Reply(Value),
    NotRun,
    Unknown,
}

impl Queues {
    pub fn new(number: usize, ports: Vec<u16>) -> Self {
        let keys = ["popped", "moved"].map(|name| format!("{{{name}:{number}}}"));
        Self {
            is_strict: false,
            keys,
            ports,
            last: AtomicI64::new(0),
            journals: Default::default(),
        }
    }

    fn call(&self, node: usize, link: &mut Option<Client>, command: &str) -> Answer {
        let Some(mut client) = link.take().or_else(|| Client::try_connect(self.ports[node]).ok())
        else {
            return Answer::NotRun;
        };
        let timeout = if self.is_strict { PATIENCE } else { ANSWER_TIME };
        let reply = client.set_timeout(timeout).and_then(|()| client.try_call(command));
        let has_failed = matches!(reply, Err(_) | Ok(Value::Error(_)));
        assert!(!(self.is_strict && has_failed), "{command} at node {node}: {reply:?}");
        let Ok(reply) = reply else { return Answer::Unknown };
        *link = Some(client);
        let Value::Error(text) = &reply else { return Answer::Reply(reply) };
        match outcome_of_error(text, &[]) {
            Ok(Outcome::Fail(_)) => Answer::NotRun,
            Ok(_) => Answer::Unknown,
            Err(_) if text.starts_with("UNBLOCKED ") => Answer::NotRun,
            Err(_) => panic!("{command} at node {node} answered {text}"),
        }
    }

    pub fn produce(&self, node: usize, mut random: Random, stop: &AtomicBool) {
        let mut link = None;
        while !stop.load(SeqCst) {
            wait::rest(Duration::from_millis(random.below(200) as u64));
            let (queue, value) = (random.below(2), self.last.fetch_add(1, SeqCst));
            let answer = self.call(node, &mut link, &format!("RPUSH {} {value}", self.keys[queue]));
            let mut journal = self.journals[queue].lock().unwrap();
            match answer {
                Answer::Reply(_) => _ = journal.acknowledged.insert(value),
                Answer::Unknown => _ = journal.maybe_pushed.insert(value),
                Answer::NotRun => {}
            }
        }
    }

    pub fn consume(&self, node: usize, mut random: Random, stop: &AtomicBool) {
        let mut link = None;
        while !stop.load(SeqCst) {
            let queue = random.below(2);
            let key = &self.keys[queue];
            let command = match queue {
                POPPED => format!("BLPOP {key} 0.5"),
                _ => format!("BLMOVE {key} {key}:done LEFT RIGHT 0.5"),
            };
            let journal = || self.journals[queue].lock().unwrap();
            match self.call(node, &mut link, &command) {
                Answer::Reply(Value::Array(pair)) => journal().received.push(number(&pair[1])),
                Answer::Reply(value @ Value::Bulk(_)) => journal().received.push(number(&value)),
                Answer::Reply(timeout) => assert_eq!(timeout, Value::Null),
                Answer::Unknown => journal().unknown_pops += 1,
                Answer::NotRun => wait::rest(RETRY * 3),
            }
        }
    }

    /// Describes what was lost or duplicated. `port` is a node of the shard that owns the keys.
    pub fn violation(&self, port: u16) -> Option<String> {
        let read = |key: &str| -> Vec<i64> {
            wait::until("a list", PATIENCE, || {
                match Client::connect(port).call(&format!("LRANGE {key} 0 -1")) {
                    Value::Array(items) => Some(items.iter().map(number).collect()),
                    _ => None,
                }
            })
        };
        let [popped, moved] = self.journals.each_ref().map(|journal| journal.lock().unwrap());
        let done = read(&format!("{}:done", self.keys[MOVED]));
        println!(
            "history: queues: {} popped, {} moved, {} unknown pops",
            popped.received.len(),
            done.len(),
            popped.unknown_pops
        );
        let found = [popped.received.clone(), read(&self.keys[POPPED])].concat();
        let stored = [done.clone(), read(&self.keys[MOVED])].concat();
        let missing = moved.received.iter().find(|value| !done.contains(value));
        (popped.account_for(&found, popped.unknown_pops))
            .or_else(|| moved.account_for(&stored, 0))
            .or_else(|| moved.account_for(&moved.received, usize::MAX))
            .or_else(|| missing.map(|value| format!("{value} was received, but not moved")))
    }
}

impl Journal {
    /// `found` must have each acknowledged element once, except for at most `lost_max`.
    fn account_for(&self, found: &[i64], lost_max: usize) -> Option<String> {
        let mut seen = HashSet::new();
        for value in found {
            if !seen.insert(*value) {
                return Some(format!("{value} was duplicated"));
            }
            if !self.acknowledged.contains(value) && !self.maybe_pushed.contains(value) {
                return Some(format!("the push of {value} was refused"));
            }
        }
        let lost: Vec<_> = self.acknowledged.difference(&seen).collect();
        (lost.len() > lost_max).then(|| format!("{lost:?} were lost"))
    }
}

fn number(value: &Value) -> i64 {
    value.text().parse().unwrap()
}

#[test]
fn lost_duplicated_and_refused_elements_are_detected() {
    let journal =
        Journal { acknowledged: [1, 2].into(), maybe_pushed: [3].into(), ..Journal::default() };
    let cases: [(&[i64], usize, bool); 5] = [
        (&[2, 1, 3], 0, false),
        (&[1], 1, false),
        (&[1], 0, true),
        (&[1, 2, 1], 0, true),
        (&[1, 2, 4], 0, true),
    ];
    for (found, lost_max, is_wrong) in cases {
        assert_eq!(journal.account_for(found, lost_max).is_some(), is_wrong, "{found:?}");
    }
}
