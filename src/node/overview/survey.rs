//! Asks several nodes for INFO at the same time, and waits no longer than for one.
//!
//! Each address has a thread that keeps its connection between questions. A thread that hangs, in
//! the lookup of a name for example, holds one further question at most.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use flume::{Receiver, RecvTimeoutError, Sender};

use super::info::Info;
use crate::client::{Client, Reply};
use crate::node::runtime::contact::Unreachable;

/// The sections of INFO from which an overview is made.
pub const SECTIONS: &[&str] =
    &["server", "clients", "memory", "stats", "keyspace", "raft", "health", "timeline"];

/// A connection is closed when no question has come for this long.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// The INFO of a node, or the reason why there is none.
pub type Answer = Result<Info, String>;

/// Connects to an address, and logs in.
pub type Dial = Arc<dyn Fn(&str) -> Result<Client, Unreachable> + Send + Sync>;

type Question = Sender<Answer>;

pub struct Survey {
    dial: Dial,
    patience: Duration,
    threads: BTreeMap<String, Sender<Question>>,
}

impl Survey {
    pub fn new(dial: Dial, patience: Duration) -> Self {
        Self { dial, patience, threads: BTreeMap::new() }
    }

    /// Returns an answer for each address. The threads of all other addresses end.
    pub fn ask(&mut self, addresses: &[String]) -> BTreeMap<String, Answer> {
        self.threads.retain(|known, thread| addresses.contains(known) && !thread.is_disconnected());
        for address in addresses {
            self.threads.entry(address.clone()).or_insert_with(|| begin(address, &self.dial));
        }
        let deadline = Instant::now() + self.patience;
        let ask = |thread: &Sender<Question>| {
            let (sender, answer) = flume::bounded(1);
            // A question that finds no room is dropped, which counts as silence below.
            let _ = thread.try_send(sender);
            answer
        };
        let asked: Vec<_> = self.threads.values().map(ask).collect();
        let silent = |_| Err(Unreachable::Silent.to_string());
        let answers = asked.iter().map(|it| it.recv_deadline(deadline).unwrap_or_else(silent));
        self.threads.keys().cloned().zip(answers).collect()
    }
}

fn begin(address: &str, dial: &Dial) -> Sender<Question> {
    let (sender, questions) = flume::bounded(1);
    let (address, dial) = (address.to_owned(), Arc::clone(dial));
    let run = move || serve(&address, &dial, &questions);
    if let Err(error) = thread::Builder::new().name("survey".to_owned()).spawn(run) {
        log::debug!("no thread to ask another node: {error}");
    }
    sender
}

fn serve(address: &str, dial: &Dial, questions: &Receiver<Question>) {
    let mut kept: Option<Client> = None;
    loop {
        match questions.recv_timeout(IDLE_MAX) {
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => kept = None,
            Ok(asker) => {
                let dial = || dial(address).map_err(|it| it.to_string());
                // A kept connection may lead to a process that has ended since.
                let outcome = kept.take().map(call).filter(Result::is_ok);
                let answer = outcome.unwrap_or_else(|| call(dial()?)).map(|(info, client)| {
                    kept = Some(client);
                    info
                });
                // The asker may have given up.
                let _ = asker.send(answer);
            }
        }
    }
}

fn call(mut client: Client) -> Result<(Info, Client), String> {
    let info = match client.call(&[&["INFO"], SECTIONS].concat()) {
        Ok(Reply::Bulk(text)) => Info::parse(&String::from_utf8_lossy(&text)),
        Ok(Reply::Error(text)) if text.starts_with("NOAUTH") => {
            return Err("the password is missing or wrong".to_owned());
        }
        Ok(Reply::Error(text)) => return Err(text),
        Ok(_) => Info::default(),
        Err(error) => return Err(Unreachable::from(error).to_string()),
    };
    match info.get("raft_state") {
        Some(_) => Ok((info, client)),
        None => Err("this server is no node of Mayfly".to_owned()),
    }
}
