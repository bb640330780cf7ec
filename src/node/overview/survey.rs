//! Queries several nodes for INFO in parallel, with a single timeout for all of them.
//!
//! Each address has a worker that keeps its connection open between queries: a task in a node, and
//! a thread in the command-line tools. If a worker hangs, for example in a DNS lookup, at most one
//! more query is queued for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flume::{Receiver, RecvTimeoutError, Sender};
use futures_lite::future::block_on;

use super::info::Info;
use crate::base::error_code::ErrorCode;
use crate::client::{Client, Reply};
use crate::node::host::tasks::client::{AsyncClient, Transport};
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::contact::{Credentials, Unreachable, contact_over};
use crate::node::shared::settings::{Live, SharedSettings};
use crate::sys;

/// The INFO sections that an overview needs.
pub(crate) const SECTIONS: &[&str] = &[
    "server",
    "clients",
    "memory",
    "persistence",
    "stats",
    "replication",
    "cluster",
    "keyspace",
    "databases",
    "raft",
    "shards",
    "health",
    "timeline",
];

/// A connection is closed after this long without a query.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// A node's INFO, or why it could not be fetched.
pub(crate) type Answer = Result<Info, String>;

/// Connects to an address and authenticates.
pub(crate) type Dial = Arc<dyn Fn(&str) -> Result<Client, Unreachable> + Send + Sync>;

type Query = Sender<Answer>;

/// Either kind of survey.
pub(crate) trait Ask {
    /// Returns an answer for each address.
    async fn answers(&mut self, addresses: &[String]) -> BTreeMap<String, Answer>;
}

#[derive(Default)]
struct Workers(BTreeMap<String, Sender<Query>>);

impl Workers {
    /// Sends a query to the worker of each address, and ends all other workers.
    fn query(
        &mut self,
        addresses: &[String],
        start: impl Fn(String, Receiver<Query>),
    ) -> Vec<(String, Receiver<Answer>)> {
        self.0.retain(|known, worker| addresses.contains(known) && !worker.is_disconnected());
        for address in addresses {
            self.0.entry(address.clone()).or_insert_with(|| {
                let (worker, queries) = flume::bounded(1);
                start(address.clone(), queries);
                worker
            });
        }
        let ask = |(address, worker): (&String, &Sender<Query>)| {
            let (sender, answer) = flume::bounded(1);
            // If the queue is full, the query is dropped and is reported as a timeout.
            let _ = worker.try_send(sender);
            (address.clone(), answer)
        };
        self.0.iter().map(ask).collect()
    }
}

/// A survey that blocks.
pub(crate) struct Survey {
    dial: Dial,
    timeout: Duration,
    sections: &'static [&'static str],
    threads: Workers,
}

impl Survey {
    pub(crate) fn new(dial: Dial, timeout: Duration) -> Self {
        Self { dial, timeout, sections: SECTIONS, threads: Workers::default() }
    }

    /// Precondition: `raft` is among them.
    pub(crate) fn of_sections(self, sections: &'static [&'static str]) -> Self {
        Self { sections, ..self }
    }

    /// Returns an answer for each address. Threads for addresses that are no longer listed exit.
    pub(crate) fn ask(&mut self, addresses: &[String]) -> BTreeMap<String, Answer> {
        let asked = self.threads.query(addresses, |address, queries| {
            let (dial, sections) = (Arc::clone(&self.dial), self.sections);
            let next = async move || queries.recv_timeout(IDLE_TIMEOUT);
            let run = move || block_on(serve(sections, next, async || dial(&address)));
            if let Err(error) = sys::spawn("survey", run) {
                log::debug!("cannot start a thread to query another node for INFO: {error}");
            }
        });
        let deadline = Instant::now() + self.timeout;
        let wait =
            |answer: Receiver<_>| answer.recv_deadline(deadline).unwrap_or_else(|_| silence());
        asked.into_iter().map(|(address, answer)| (address, wait(answer))).collect()
    }
}

impl Ask for Survey {
    async fn answers(&mut self, addresses: &[String]) -> BTreeMap<String, Answer> {
        self.ask(addresses)
    }
}

/// A survey by a task, with the node's own credentials.
pub(crate) struct NodeSurvey {
    settings: Arc<SharedSettings>,
    timeout: Duration,
    sections: &'static [&'static str],
    tasks: Workers,
}

impl NodeSurvey {
    pub(crate) fn new(settings: Arc<SharedSettings>, timeout: Duration) -> Self {
        Self { settings, timeout, sections: SECTIONS, tasks: Workers::default() }
    }

    /// Precondition: `raft` is among them.
    pub(crate) fn of_sections(self, sections: &'static [&'static str]) -> Self {
        Self { sections, ..self }
    }
}

impl Ask for NodeSurvey {
    async fn answers(&mut self, addresses: &[String]) -> BTreeMap<String, Answer> {
        let asked = self.tasks.query(addresses, |address, queries| {
            let (settings, timeout) = (Arc::clone(&self.settings), self.timeout);
            let next = async move || {
                let query = tasks::timeout(IDLE_TIMEOUT, queries.recv_async()).await;
                query.ok_or(RecvTimeoutError::Timeout)?.map_err(|_| RecvTimeoutError::Disconnected)
            };
            let dial = async move || {
                let credentials = Credentials::of(&Live::new(Arc::clone(&settings)));
                contact_over::<AsyncClient>(&address, &credentials, timeout).await
            };
            tasks::spawn(Queue::Bulk, serve(self.sections, next, dial));
        });
        let (deadline, mut answers) = (Instant::now() + self.timeout, BTreeMap::new());
        for (address, answer) in asked {
            let answer = tasks::timeout_at(deadline, answer.recv_async()).await;
            answers.insert(address, answer.and_then(Result::ok).unwrap_or_else(silence));
        }
        answers
    }
}

fn silence() -> Answer {
    Err(Unreachable::Silent.to_string())
}

async fn serve<T: Transport>(
    sections: &[&str],
    next: impl AsyncFn() -> Result<Query, RecvTimeoutError>,
    dial: impl AsyncFn() -> Result<T, Unreachable>,
) {
    // The node may have restarted since the connection was opened, so reconnect on failure.
    let fetch = async |connection: Option<T>| {
        if let Some(client) = connection
            && let Ok(outcome) = call(client, sections).await
        {
            return Ok(outcome);
        }
        call(dial().await.map_err(|it| it.to_string())?, sections).await
    };
    let mut connection = None;
    loop {
        match next().await {
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => connection = None,
            Ok(caller) => {
                let answer = fetch(connection.take()).await.map(|(info, client)| {
                    connection = Some(client);
                    info
                });
                // The caller may have timed out.
                let _ = caller.send(answer);
            }
        }
    }
}

async fn call<T: Transport>(mut client: T, sections: &[&str]) -> Result<(Info, T), String> {
    let info = match client.request(&[&["INFO"], sections].concat()).await {
        Ok(Reply::Bulk(text)) => Info::parse(&String::from_utf8_lossy(&text)),
        Ok(Reply::Error(text)) if ErrorCode::of(&text) == ErrorCode::NoAuth => {
            return Err("the password is missing or wrong".to_owned());
        }
        Ok(Reply::Error(text)) => return Err(text),
        Ok(_) => Info::default(),
        Err(error) => return Err(Unreachable::from(error).to_string()),
    };
    match info.get("raft_state") {
        Some(_) => Ok((info, client)),
        None => Err("this server is not a Mayfly node".to_owned()),
    }
}
