//! The links of one net role: one to a node of each shard that its clients use, and those from
//! other nodes.
//!
//! A task connects and logs in like any other link between shards, and then hands the socket over.
//! A node that cannot serve *retires* its links: the other side opens no new channels there, and
//! closes the link after the last. So a clean stop leaves no request with an unknown outcome.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;

use crate::engine::state::acl::{Acl, User};
use crate::net::ring::channels::{LOOPBACK, Multiplexer};
use crate::net::ring::{Connection, Ring};
use crate::node::net_role::env::Env;
use crate::node::net_role::upstream::protocol::{COMMAND, LINK};
use crate::node::net_role::upstream::topology::{ShardId, Topology};
use crate::node::runtime::login::may_link;
use crate::node::sharding::link::{ShardLink, Target};
use crate::node::tasks::client::Detached;
use crate::node::tasks::{self, Queue};
use crate::numbers::Millis;
use crate::shard::{Health, Record};

/// The interval of [`Links::tick`], in which both sides ping.
pub(super) const TICK_MS: Millis = 250;

/// How long a node may be silent if its own shard reports it as failed.
const REPORTED_SILENCE_MS: Millis = 1000;

const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
const REDIAL_MS: Millis = 50;

/// The address of the node that has accepted, and the connection to it.
type Dialed = (ShardId, Result<(String, Detached), String>);

pub(crate) struct Links {
    pub multiplexer: Multiplexer,
    all: HashMap<Connection, Link, RandomState>,
    /// The link for new channels to each shard.
    current: BTreeMap<ShardId, Connection>,
    missing: BTreeMap<ShardId, Missing>,
    /// Holds at most one result for each shard.
    dialed: (flume::Sender<Dialed>, flume::Receiver<Dialed>),
    /// The links that have been closed, but still have their channels.
    pub closed: Vec<Connection>,
    /// Counts the changes of `current`.
    pub version: u64,
}

struct Link {
    peer: Peer,
    address: String,
    /// Counted in ticks, so that a stall of this node is not blamed on the other.
    silent_ms: Millis,
    is_retired: bool,
}

enum Peer {
    /// This side has dialed.
    Owner(ShardId),
    /// The other side has dialed, and logged in as this user, or else as a node.
    Entry(Option<Arc<User>>),
}

/// A shard that is needed, but has no link.
pub(crate) struct Missing {
    pub since_ms: Millis,
    /// Why the last attempt has failed.
    pub failure: Option<String>,
    /// `None` during an attempt.
    next_dial_ms: Option<Millis>,
}

impl Links {
    pub fn new() -> Self {
        let (multiplexer, all, current, missing, closed) = Default::default();
        Self { multiplexer, all, current, missing, dialed: flume::unbounded(), closed, version: 0 }
    }

    #[inline]
    pub fn contains(&self, connection: Connection) -> bool {
        self.all.contains_key(&connection)
    }

    pub fn has_inbound(&self) -> bool {
        self.all.values().any(|link| matches!(link.peer, Peer::Entry(_)))
    }

    /// Whether the other side has logged in, and may therefore open channels.
    pub fn is_inbound(&self, link: Connection) -> bool {
        link == LOOPBACK || self.all.get(&link).is_some_and(|it| matches!(it.peer, Peer::Entry(_)))
    }

    pub fn is_retired(&self, link: Connection) -> bool {
        link != LOOPBACK && self.all.get(&link).is_none_or(|link| link.is_retired)
    }

    /// The link to another shard. If there is none, one is opened in the background.
    pub fn to(&mut self, shard: ShardId, env: &Env) -> Result<Connection, &Missing> {
        let since_ms = env.now.monotonic_ms;
        let new = Missing { since_ms, failure: None, next_dial_ms: Some(since_ms) };
        self.current.get(&shard).copied().ok_or_else(|| &*self.missing.entry(shard).or_insert(new))
    }

    pub fn accept(&mut self, connection: Connection, user: Option<Arc<User>>, address: String) {
        let link = Link { peer: Peer::Entry(user), address, silent_ms: 0, is_retired: false };
        self.all.insert(connection, link);
    }

    /// Starts the attempts that are due. Returns a new link, and the input that it already has.
    pub fn connect(
        &mut self,
        ring: &mut Ring,
        topology: &Topology,
        env: &Env,
    ) -> Option<(Connection, Vec<u8>)> {
        if self.missing.is_empty() {
            return None;
        }
        let now_ms = env.now.monotonic_ms;
        self.missing.retain(|shard, missing| {
            let Some(record) = topology.record(*shard) else {
                return missing.next_dial_ms.is_none();
            };
            if missing.next_dial_ms.take_if(|due_ms| *due_ms <= now_ms).is_some() {
                dial((*shard, record), &self.dialed.0, ring, env);
            }
            true
        });
        for (shard, outcome) in self.dialed.1.try_iter() {
            let mut missing = self.missing.remove(&shard)?;
            match outcome {
                Ok((address, Detached { socket, tls, input })) => {
                    let connection = ring.adopt_established(socket, tls);
                    ring.start_metering(connection, usize::MAX);
                    let peer = Peer::Owner(shard);
                    let link = Link { peer, address, silent_ms: 0, is_retired: false };
                    self.all.insert(connection, link);
                    self.current.insert(shard, connection);
                    self.version += 1;
                    return Some((connection, input));
                }
                Err(failure) => {
                    if missing.failure.is_none() {
                        log::warn!("cannot forward to shard '{}': {failure}", topology.name(shard));
                    }
                    let pause_ms = ((now_ms - missing.since_ms) / 8).clamp(REDIAL_MS, TICK_MS);
                    (missing.failure, missing.next_dial_ms) =
                        (Some(failure), Some(now_ms + pause_ms));
                    self.missing.insert(shard, missing);
                }
            }
        }
        None
    }

    pub fn note_input(&mut self, link: Connection) {
        self.all.entry(link).and_modify(|link| link.silent_ms = 0);
    }

    /// The channels from nodes that have been silent for two election timeouts, which is when the
    /// blocked clients of a member are skipped.
    pub fn silent_channels(&self, env: &Env) -> Vec<Connection> {
        let limit_ms = 2 * (env.settings.election_timeout.as_millis() as u64).max(TICK_MS);
        let silent = self.all.iter().filter(|(_, it)| it.silent_ms > limit_ms);
        let inbound = silent.filter(|(_, it)| matches!(it.peer, Peer::Entry(_)));
        inbound.flat_map(|(link, _)| self.multiplexer.channels_of(*link)).collect()
    }

    /// Opens no further channels on a link.
    pub fn retire(&mut self, link: Connection) {
        self.all.entry(link).and_modify(|link| link.is_retired = true);
        self.current.retain(|_, current| *current != link);
        self.version += 1;
    }

    /// Asks the other nodes to forward elsewhere.
    pub fn retire_inbound(&mut self, ring: &mut Ring) {
        for (connection, link) in &mut self.all {
            if matches!(link.peer, Peer::Entry(_)) && !std::mem::replace(&mut link.is_retired, true)
            {
                self.multiplexer.go_away(ring, *connection);
            }
        }
    }

    pub fn close_if_done(&self, ring: &mut Ring, link: Connection) {
        if self.is_retired(link) && !self.is_inbound(link) && self.multiplexer.is_unused(link) {
            ring.close(link);
        }
    }

    pub fn on_closed(&mut self, link: Connection) {
        if self.all.remove(&link).is_some() {
            self.retire(link);
            self.closed.push(link);
        }
    }

    /// Pings, and closes the links to nodes that are silent or have lost their permission.
    pub fn tick(&mut self, ring: &mut Ring, topology: &Topology, users: &Acl, env: &Env) {
        let timeout_ms =
            (env.settings.no_leader_timeout.as_millis() as u64).max(REPORTED_SILENCE_MS);
        for connection in Vec::from_iter(self.all.keys().copied()) {
            let Some(link) = self.all.get_mut(&connection) else { continue };
            link.silent_ms += TICK_MS;
            let (is_reported, is_allowed) = match &link.peer {
                Peer::Owner(shard) => {
                    let nodes = topology.record(*shard).map_or(&[][..], |it| &it.details.nodes);
                    let mut alive = nodes.iter().filter(|node| node.health != Health::Failed);
                    (!alive.any(|node| node.address == link.address), true)
                }
                Peer::Entry(None) => (false, true),
                Peer::Entry(Some(user)) => {
                    let current = users.get(&user.name).filter(|it| it.number == user.number);
                    (false, current.is_some_and(|user| may_link(user)))
                }
            };
            let limit_ms = if is_reported { REPORTED_SILENCE_MS } else { timeout_ms };
            if link.silent_ms > limit_ms || !is_allowed {
                let why = if is_allowed { "it does not respond" } else { "its user was revoked" };
                log::warn!("closing the forwarding link with {}: {why}", link.address);
                ring.close(connection);
            } else if is_reported && !link.is_retired {
                self.retire(connection);
            }
            self.multiplexer.ping(ring, connection);
            self.close_if_done(ring, connection);
        }
    }
}

/// Identifies a shard's cluster in [`LINK`], since another may have taken over its addresses.
pub(super) fn cluster_id(record: &Record) -> String {
    format!("{:x}", record.incarnation.cluster)
}

fn dial(
    (shard, record): (ShardId, &Record),
    results: &flume::Sender<Dialed>,
    ring: &Ring,
    env: &Env,
) {
    let (shared, settings) = (Arc::clone(&env.shared), env.settings.to_shared());
    let (name, id) = (record.name.clone(), cluster_id(record));
    let (sender, bell) = (results.clone(), ring.doorbell());
    let started = tasks::submit(Queue::Control, async move || {
        let link = ShardLink::new(&shared, &settings, Target::Shard(name.clone()));
        let argv = [COMMAND, LINK, name.as_bytes(), id.as_bytes()];
        let outcome = link.with_timeout(DIAL_TIMEOUT).upgrade(&argv).await;
        drop(sender.send((shard, outcome.map_err(|error| error.to_string()))));
        bell.ring();
    });
    if let Err(error) = started {
        drop(results.send((shard, Err(error.to_string()))));
    }
}
