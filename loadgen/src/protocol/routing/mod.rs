//! What `--cluster` knows about a sharded cluster: the slot map, which all threads share and a
//! background thread refreshes. The worker threads route with it in `worker/router.rs`.

pub mod map;
pub mod request;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use mayfly::client::{Client, Reply};
use mayfly::engine::base::slot::key_slot;

use crate::protocol::server::{self, Login, ServerError};
use map::{Map, Redirection};

/// Timeout for asking a node for its map. It is short, since another node can be asked.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Minimum delay between refreshes, and between the later attempts of a request.
pub const RETRY_WAIT: Duration = Duration::from_millis(20);

/// This many attempts follow each other without a delay: enough for a MOVED and an ASK, or to try
/// each node of a shard.
pub const PROMPT_ATTEMPTS: u8 = 3;

#[derive(Debug, thiserror::Error)]
pub enum RoutingError {
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error("{0} reports no hash slots; create the cluster first, or omit --cluster")]
    NoSlots(SocketAddr),
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
    #[error("--cluster cannot route {0}, which needs one connection for several commands")]
    Unroutable(String),
}

#[derive(Debug)]
pub struct Topology {
    login: Login,
    map: Mutex<Arc<Map>>,
    /// Incremented after the map has changed.
    version: AtomicU64,
    /// Holds one request for a refresh. Further ones are dropped, since that refresh serves them.
    wanted: SyncSender<Option<SocketAddr>>,
}

impl Topology {
    /// Reads the map from the first of `seeds` that has one.
    ///
    /// Precondition: there is a seed.
    pub fn discover(seeds: &[SocketAddr], login: &Login) -> Result<Arc<Self>, RoutingError> {
        let ask = |seed: &SocketAddr| fetch(*seed, login, server::TIMEOUT);
        let map = seeds[1..].iter().fold(ask(&seeds[0]), |map, seed| map.or_else(|_| ask(seed)))?;
        let (wanted, requests) = mpsc::sync_channel(1);
        let (login, map, version) = (login.clone(), Mutex::new(Arc::new(map)), AtomicU64::new(0));
        let topology = Arc::new(Self { login, map, version, wanted });
        let (weak, seeds) = (Arc::downgrade(&topology), seeds.to_vec());
        let refresh = move || keep_fresh(&weak, &seeds, &requests);
        thread::Builder::new().name("slots".into()).spawn(refresh).map_err(RoutingError::Thread)?;
        Ok(topology)
    }

    pub fn map(&self) -> Arc<Map> {
        Arc::clone(&self.map.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Requests a new map without waiting for it. `informed` is a node that is known to have a
    /// newer one.
    pub fn refresh(&self, informed: Option<SocketAddr>) {
        let _pending = self.wanted.try_send(informed);
    }

    /// The login for a node, which checks its certificate against the name in the map.
    pub fn login_at(&self, address: SocketAddr) -> Login {
        let mut login = self.login.clone();
        if let Some(host) = self.map().host_of(address) {
            login.transport.add_name(address, host);
        }
        login
    }

    fn publish(&self, new: Map) {
        let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        if **map != new {
            *map = Arc::new(new);
            self.version.fetch_add(1, Ordering::Release);
        }
    }
}

fn fetch(address: SocketAddr, login: &Login, timeout: Duration) -> Result<Map, RoutingError> {
    let mut client = server::log_in(address, login, timeout)?;
    let reply = client.call(&["CLUSTER", "SLOTS"]);
    match reply.map_err(|source| ServerError::Connect { address, source })? {
        Reply::Error(text) => {
            Err(ServerError::Refused { address, command: "CLUSTER SLOTS", text }.into())
        }
        reply => Map::parse(&reply, address).ok_or(RoutingError::NoSlots(address)),
    }
}

/// Serves requests for a refresh until the topology is dropped.
fn keep_fresh(
    topology: &Weak<Topology>,
    seeds: &[SocketAddr],
    requests: &Receiver<Option<SocketAddr>>,
) {
    for (round, informed) in requests.iter().enumerate() {
        let Some(topology) = topology.upgrade() else { return };
        // Nodes take turns, so that one with a stale map cannot keep the generator on it. The seeds
        // come last, since they may have left the cluster.
        let mut nodes: Vec<SocketAddr> = topology.map().nodes().collect();
        let first = round % nodes.len();
        nodes.rotate_left(first);
        let mut candidates = informed.iter().chain(&nodes).chain(seeds);
        let ask = |node: &SocketAddr| fetch(*node, &topology.login_at(*node), REFRESH_TIMEOUT).ok();
        if let Some(map) = candidates.find_map(ask) {
            topology.publish(map);
        }
        thread::sleep(RETRY_WAIT);
    }
}

/// A blocking client that routes single commands, for use outside a measurement.
pub struct RoutedClient<'a> {
    topology: &'a Topology,
    clients: HashMap<SocketAddr, Client>,
    /// After this, a command gets only its prompt attempts.
    deadline: Instant,
}

impl<'a> RoutedClient<'a> {
    /// `timeout` bounds the time that all calls together wait for the cluster to recover.
    pub fn new(topology: &'a Topology, timeout: Duration) -> Self {
        Self { topology, clients: HashMap::new(), deadline: Instant::now() + timeout }
    }

    /// Sends `command key` until the reply is not an error, so the command must be idempotent.
    pub fn call(&mut self, command: &str, key: &str) -> Option<Reply> {
        let mut redirection: Option<Redirection> = None;
        for attempt in 0.. {
            if attempt >= usize::from(PROMPT_ATTEMPTS) {
                if Instant::now() > self.deadline {
                    break;
                }
                thread::sleep(RETRY_WAIT);
            }
            let named = redirection.and_then(|it| it.to);
            let slot = key_slot(key.as_bytes());
            let address = named.unwrap_or_else(|| self.topology.map().node_for(slot, attempt));
            let is_asking = redirection.take().is_some_and(|it| it.is_ask) && named.is_some();
            match self.call_at(address, is_asking, &[command, key]) {
                Some(Reply::Error(text)) => {
                    redirection = Redirection::parse(text.as_bytes(), address);
                }
                Some(reply) => return Some(reply),
                None => drop(self.clients.remove(&address)),
            }
            self.topology.refresh(redirection.map(|_| address));
        }
        None
    }

    fn call_at(&mut self, address: SocketAddr, is_asking: bool, words: &[&str]) -> Option<Reply> {
        let client = match self.clients.entry(address) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => {
                let login = self.topology.login_at(address);
                place.insert(server::log_in(address, &login, server::TIMEOUT).ok()?)
            }
        };
        if is_asking {
            client.call(&["ASKING"]).ok()?;
        }
        client.call(words).ok()
    }
}
