//! Clients that continuously write keys and increment counters on any node, and record what was
//! acknowledged.
//!
//! They tolerate the expected errors and closed connections. They fail on a lost write, a
//! duplicated increment, any other error, or a node that never answers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::client::{Client, Value};
use crate::random::Random;
use crate::wait;

/// Longer than any documented timeout plus any pause of a node.
const ANSWER_TIME: Duration = Duration::from_secs(25);

/// The pause between two commands of a client, so that the machine is idle most of the time.
const REST: Duration = Duration::from_millis(30);

/// Prefixes of errors that mean the command did not run.
const REFUSALS: [&str; 4] = ["LOADING ", "CLUSTERDOWN ", "NOCLUSTER ", "MASTERDOWN "];

pub struct Clients {
    /// Ports of current and recent nodes.
    ports: Arc<Mutex<Vec<u16>>>,
    pub done: AtomicBool,
    pub accounts: Vec<Mutex<Account>>,
    pub failures: Mutex<Vec<String>>,
}

/// The acknowledged writes of one client.
#[derive(Default)]
pub struct Account {
    /// Numbers of the keys whose write was acknowledged.
    pub keys: Vec<u64>,
    counted: i64,
    /// Increments with an unknown outcome.
    open: i64,
}

pub fn key(client: usize, number: u64) -> String {
    format!("key:{client}:{number}")
}

impl Clients {
    pub fn new(ports: Arc<Mutex<Vec<u16>>>, count: usize) -> Self {
        let accounts = (0..count).map(|_| Mutex::default()).collect();
        Self { ports, done: AtomicBool::new(false), accounts, failures: Mutex::default() }
    }

    pub fn check(&self) {
        let failures = self.failures.lock().unwrap().clone();
        assert!(failures.is_empty(), "clients failed:\n{}", failures.join("\n"));
    }

    pub fn work(&self, number: usize, mut random: Random) {
        let mut link = None;
        for round in 0.. {
            if self.done.load(Ordering::SeqCst) {
                return;
            }
            if let Err(failure) = self.round(number, round, &mut link, &mut random) {
                self.failures.lock().unwrap().push(format!("client {number}: {failure}"));
                return;
            }
            wait::rest(REST);
        }
    }

    fn round(
        &self,
        number: usize,
        round: u64,
        link: &mut Option<Link>,
        random: &mut Random,
    ) -> Result<(), String> {
        let key = key(number, round);
        // Half of the keys have a TTL, long enough to outlast any clock change in the test.
        let time = if round.is_multiple_of(2) { "" } else { " EX 100000" };
        let set = self.call(link, &format!("SET {key} {round}{time}"), random)?;
        if set == Answer::Is(Value::ok()) {
            self.accounts[number].lock().unwrap().keys.push(round);
            // Every other node must find the key.
            let mut other = None;
            let found = self.call(&mut other, &format!("GET {key}"), random)?;
            if let Answer::Is(value) = found
                && value != Value::bulk(&round.to_string())
            {
                return Err(format!("{key} was acknowledged, and is {value:?} {other:?}"));
            }
        }
        let count = self.call(link, &format!("INCR counter:{number}"), random)?;
        let mut account = self.accounts[number].lock().unwrap();
        match count {
            Answer::Is(Value::Integer(value)) => {
                let (next, open) = (account.counted + 1, account.open);
                if !(next..=next + open).contains(&value) {
                    return Err(format!("{value} after {}, {open} open {link:?}", next - 1));
                }
                account.open -= value - next;
                account.counted = value;
            }
            Answer::Is(other) => return Err(format!("INCR answered {other:?}")),
            Answer::NotRun => {}
            Answer::Open => account.open += 1,
        }
        Ok(())
    }

    /// Sends a command over `link`, or to any node if there is no link.
    fn call(
        &self,
        link: &mut Option<Link>,
        command: &str,
        random: &mut Random,
    ) -> Result<Answer, String> {
        let Some(Link { port, client }) = link else {
            let port = random.pick(&self.ports.lock().unwrap());
            // There may be no node at this port at the moment.
            let Ok(client) = Client::try_connect(port) else { return Ok(Answer::NotRun) };
            client.set_timeout(ANSWER_TIME).map_err(|error| error.to_string())?;
            *link = Some(Link { port, client });
            return self.call(link, command, random);
        };
        let port = *port;
        match client.try_call(command) {
            Ok(Value::Error(text)) => {
                *link = None;
                match text {
                    text if REFUSALS.iter().any(|it| text.starts_with(it)) => Ok(Answer::NotRun),
                    text if text.starts_with("TIMEOUT ") => Ok(Answer::Open),
                    text => Err(format!("{command}: {text} at {port}")),
                }
            }
            Ok(value) => Ok(Answer::Is(value)),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                Err(format!("{command}: no answer in {ANSWER_TIME:?} at {port}"))
            }
            Err(_) => {
                *link = None;
                Ok(Answer::Open)
            }
        }
    }

    /// Checks that the node at `port` has each client's acknowledged keys, starting at that
    /// client's offset in `from`.
    pub fn verify(&self, port: u16, from: &[usize]) {
        let mut client = Client::connect(port);
        for (number, account) in self.accounts.iter().enumerate() {
            let keys = account.lock().unwrap().keys[from[number]..].to_vec();
            for keys in keys.chunks(500) {
                let gets: Vec<_> =
                    keys.iter().map(|it| format!("GET {}", key(number, *it))).collect();
                for (round, value) in keys.iter().zip(client.pipeline(&gets).unwrap()) {
                    let name = key(number, *round);
                    assert_eq!(value, Value::bulk(&round.to_string()), "{name} at {port}");
                }
            }
        }
    }

    /// How many keys of each client were acknowledged so far.
    pub fn progress(&self) -> Vec<usize> {
        self.accounts.iter().map(|account| account.lock().unwrap().keys.len()).collect()
    }
}

#[derive(Debug)]
struct Link {
    port: u16,
    client: Client,
}

#[derive(Debug, PartialEq)]
enum Answer {
    Is(Value),
    NotRun,
    /// The command may have run, or may still run.
    Open,
}
