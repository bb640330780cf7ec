//! The links of one net role: one to a node of each shard that its clients use, and those from
//! other nodes.
//!
//! A task connects and logs in like any other link between shards, and then hands the socket over.
//! A node that cannot serve *retires* its links: the other side opens no new channels there, and
//! closes the link after the last. So a clean stop leaves no request with an unknown outcome.
//!
//! A host whose roles share a core sends nothing during a long command. So each link comes with a
//! second connection, on which the host's [keepalive
//! thread](crate::node::shared::contact::keepalive) pings meanwhile. It cannot use the link itself,
//! where a frame may be half sent.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;

use crate::client::Reply;
use crate::engine::state::acl::{Acl, User};
use crate::level::Level;
use crate::net::ring::channels::{LOOPBACK, Multiplexer};
use crate::net::ring::{Connection, LentSocket, Ring};
use crate::node::host::tasks::client::Detached;
use crate::node::host::tasks::{self, Queue};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::Names;
use crate::node::roles::net::upstream::protocol::{COMMAND, KEEPALIVE, LINK};
use crate::node::roles::net::upstream::topology::{ShardId, Topology};
use crate::node::sharding::link::{LinkError, ShardLink, Target};
use crate::node::shared::contact::login::may_link;
use crate::node::shared::random_id;
use crate::node::shared::session::Session;
use crate::numbers::Millis;
use crate::shard::{Health, Record};

/// The interval of [`Links::tick`], in which both sides ping.
pub(super) const TICK_MS: Millis = 250;

/// How long a node may be silent, or keep its sessions, if its own shard reports it as failed.
pub(super) const REPORTED_SILENCE_MS: Millis = 1000;

const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
const REDIAL_MS: Millis = 50;

type Dialed = (ShardId, Result<Accepted, String>);

/// A link that a host has accepted.
struct Accepted {
    address: String,
    name: u64,
    level: Level,
    connection: Detached,
    keepalive: Detached,
}

pub(crate) struct Links {
    pub(crate) multiplexer: Multiplexer,
    all: HashMap<Connection, Link, RandomState>,
    /// The link for new channels to each shard.
    current: BTreeMap<ShardId, Connection>,
    missing: BTreeMap<ShardId, Missing>,
    /// Holds at most one result for each shard.
    dialed: (flume::Sender<Dialed>, flume::Receiver<Dialed>),
    /// The closed links that still have their channels, with the names of inbound ones.
    pub(crate) closed: Vec<(Connection, Option<u64>)>,
    /// The keepalive connections whose handshake has yet to be sent.
    unlent: Vec<Connection>,
    /// The last name of a link or session. Each role counts up from a random number.
    last_name: u64,
    /// Counts the changes of `current`, and the other reasons to start new rounds.
    pub(crate) version: u64,
}

struct Link {
    peer: Peer,
    address: String,
    /// Counted in ticks, so that a stall of this node is not blamed on the other.
    silent_ms: Millis,
    /// For how long the other node's shard has reported it as failed.
    reported_ms: Millis,
    heard_at_ms: Millis,
    is_retired: bool,
    /// `None` for a keepalive connection.
    name: Option<u64>,
}

impl Link {
    fn new(peer: Peer, address: String, name: Option<u64>) -> Self {
        let (silent_ms, reported_ms, heard_at_ms, is_retired) = Default::default();
        Self { peer, address, silent_ms, reported_ms, heard_at_ms, is_retired, name }
    }
}

enum Peer {
    /// This side has dialed a node of that shard, which supports this level.
    Owner(ShardId, Level),
    /// The other side has dialed, and logged in as this user, or else as a node.
    Entry(Option<Arc<User>>),
    /// This side gets the keepalives for that link.
    KeepaliveOf(Connection),
    /// This side sends keepalives. The socket is lent once the handshake has been sent.
    KeepaliveTo(Option<Arc<LentSocket>>),
}

/// A shard that is needed, but has no link.
pub(crate) struct Missing {
    pub(crate) since_ms: Millis,
    /// Why the last attempt has failed.
    pub(crate) failure: Option<String>,
    /// `None` during an attempt.
    next_dial_ms: Option<Millis>,
}

impl Links {
    pub(crate) fn new() -> Self {
        let (multiplexer, all, current, missing, closed, unlent) = Default::default();
        let (dialed, last_name) = (flume::unbounded(), random_id() as u64 >> 1);
        Self { multiplexer, all, current, missing, dialed, closed, unlent, last_name, version: 0 }
    }

    #[inline]
    pub(crate) fn contains(&self, connection: Connection) -> bool {
        self.all.contains_key(&connection)
    }

    pub(crate) fn has_inbound(&self) -> bool {
        self.all.values().any(|link| matches!(link.peer, Peer::Entry(_)))
    }

    /// Whether the other side has logged in, and may therefore open channels.
    pub(crate) fn is_inbound(&self, link: Connection) -> bool {
        link == LOOPBACK || self.all.get(&link).is_some_and(|it| matches!(it.peer, Peer::Entry(_)))
    }

    pub(crate) fn is_retired(&self, link: Connection) -> bool {
        link != LOOPBACK && self.all.get(&link).is_none_or(|link| link.is_retired)
    }

    /// The link to another shard. If there is none, one is opened in the background.
    pub(crate) fn to(&mut self, shard: ShardId, env: &Env) -> Result<Connection, &Missing> {
        let since_ms = env.now.monotonic_ms;
        let new = Missing { since_ms, failure: None, next_dial_ms: Some(since_ms) };
        self.current.get(&shard).copied().ok_or_else(|| &*self.missing.entry(shard).or_insert(new))
    }

    pub(crate) fn name_of(&self, link: Connection) -> Option<u64> {
        self.all.get(&link)?.name
    }

    /// The highest level that the host at the other end supports.
    pub(super) fn level_of(&self, link: Connection) -> Level {
        match self.all.get(&link) {
            Some(&Link { peer: Peer::Owner(_, level), .. }) => level,
            _ => Level::LOWEST,
        }
    }

    /// Names a new session, unless it is on this node.
    pub(crate) fn name_session(&mut self, link: Connection) -> Option<Names> {
        self.last_name += 1;
        Some(Names { link: self.name_of(link)?, session: self.last_name })
    }

    pub(super) fn accept(&mut self, connection: Connection, session: &Session, name: u64) {
        let user = (!session.is_node).then(|| Arc::clone(&session.user));
        let link = Link::new(Peer::Entry(user), session.shown(session.peer), Some(name));
        self.all.insert(connection, link);
    }

    pub(crate) fn accept_keepalive(&mut self, connection: Connection, session: &Session) {
        let address = session.shown(session.peer);
        self.all.insert(connection, Link::new(Peer::KeepaliveTo(None), address, None));
        self.unlent.push(connection);
    }

    /// Hands new connections to the keepalive thread. This cannot wait for a tick, because a link's
    /// first request may be the slow one.
    #[inline]
    pub(crate) fn lend_keepalives(&mut self, ring: &mut Ring, env: &Env) {
        self.unlent.retain(|connection| {
            match self.all.get_mut(connection).map(|it| &mut it.peer) {
                Some(_) if ring.queued_bytes(*connection) > 0 => true,
                Some(Peer::KeepaliveTo(lent)) => {
                    *lent = LentSocket::new(ring, *connection).map(Arc::new);
                    lent.iter().for_each(|it| env.shared.keepalive.add_entry_node(it));
                    false
                }
                _ => false,
            }
        });
    }

    /// Starts the attempts that are due. Returns a new link, and the input that it already has.
    pub(crate) fn connect(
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
                self.last_name += 1;
                dial((*shard, record), self.last_name, &self.dialed.0, ring, env);
            }
            true
        });
        for (shard, outcome) in self.dialed.1.try_iter() {
            let mut missing = self.missing.remove(&shard)?;
            match outcome {
                Ok(Accepted { address, name, level, connection, keepalive }) => {
                    let Detached { socket, tls, input } = connection;
                    let connection = ring.adopt_established(socket, tls);
                    ring.start_metering(connection, usize::MAX);
                    let second = ring.adopt_established(keepalive.socket, keepalive.tls);
                    let peer = Peer::KeepaliveOf(connection);
                    self.all.insert(second, Link::new(peer, address.clone(), None));
                    let peer = Peer::Owner(shard, level);
                    self.all.insert(connection, Link::new(peer, address, Some(name)));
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

    pub(crate) fn note_input(&mut self, link: Connection, now_ms: Millis) {
        let Some(link) = self.all.get_mut(&link) else { return };
        (link.silent_ms, link.heard_at_ms) = (0, now_ms);
        if let Peer::KeepaliveOf(main) = link.peer {
            self.all.entry(main).and_modify(|main| main.silent_ms = 0);
        }
    }

    /// `None` if the link is closed.
    pub(crate) fn heard_at_ms(&self, link: Connection) -> Option<Millis> {
        self.all.get(&link).map(|link| link.heard_at_ms)
    }

    /// A host pings before it sends popped elements, and waits for an answer.
    pub(crate) fn on_ping(&mut self, ring: &mut Ring, link: Connection) {
        if !self.is_inbound(link) && self.name_of(link).is_some() {
            self.multiplexer.ping(ring, link);
        }
    }

    /// The links from nodes that have been silent for two election timeouts, which is when the
    /// blocked clients of a member are skipped.
    pub(crate) fn silent(&self, env: &Env) -> Vec<Connection> {
        let limit_ms = 2 * (env.settings.election_timeout.as_millis() as u64).max(TICK_MS);
        let silent = self.all.iter().filter(|(_, it)| it.silent_ms > limit_ms);
        silent.filter(|(_, it)| matches!(it.peer, Peer::Entry(_))).map(|(link, _)| *link).collect()
    }

    /// Opens no further channels on a link.
    pub(crate) fn retire(&mut self, link: Connection) {
        self.all.entry(link).and_modify(|link| link.is_retired = true);
        self.current.retain(|_, current| *current != link);
        self.version += 1;
    }

    /// Asks the other nodes to forward elsewhere.
    pub(crate) fn retire_inbound(&mut self, ring: &mut Ring) {
        for (connection, link) in &mut self.all {
            if matches!(link.peer, Peer::Entry(_)) && !std::mem::replace(&mut link.is_retired, true)
            {
                self.multiplexer.go_away(ring, *connection);
            }
        }
    }

    pub(crate) fn close_if_done(&self, ring: &mut Ring, link: Connection) {
        if self.is_retired(link) && !self.is_inbound(link) && self.multiplexer.is_unused(link) {
            ring.close(link);
        }
    }

    pub(crate) fn on_closed(&mut self, link: Connection) {
        if let Some(Link { peer, name, .. }) = self.all.remove(&link) {
            self.retire(link);
            self.closed.push((link, name.filter(|_| matches!(peer, Peer::Entry(_)))));
        }
    }

    /// Pings, and closes the links to nodes that are silent or have lost their permission.
    pub(crate) fn tick(&mut self, ring: &mut Ring, topology: &Topology, users: &Acl, env: &Env) {
        let timeout_ms =
            (env.settings.no_leader_timeout.as_millis() as u64).max(REPORTED_SILENCE_MS);
        for connection in Vec::from_iter(self.all.keys().copied()) {
            let Some(link) = self.all.get_mut(&connection) else { continue };
            link.silent_ms += TICK_MS;
            let (is_reported, is_allowed) = match &link.peer {
                &Peer::KeepaliveOf(main) => {
                    match self.contains(main) {
                        true => self.multiplexer.ping(ring, connection),
                        false => ring.close(connection),
                    }
                    continue;
                }
                Peer::KeepaliveTo(_) => {
                    if link.silent_ms > timeout_ms {
                        ring.close(connection);
                    }
                    continue;
                }
                Peer::Owner(shard, _) => {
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
            link.reported_ms = if is_reported { link.reported_ms + TICK_MS } else { 0 };
            let why = match () {
                () if !is_allowed => Some("its user was revoked"),
                () if link.silent_ms > limit_ms => Some("it does not respond"),
                () => (link.reported_ms > REPORTED_SILENCE_MS)
                    .then_some("its shard has lost contact with it"),
            };
            if let Some(why) = why {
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
    link_name: u64,
    results: &flume::Sender<Dialed>,
    ring: &Ring,
    env: &Env,
) {
    let (shared, settings) = (Arc::clone(&env.shared), env.settings.to_shared());
    let (name, id) = (record.name.clone(), cluster_id(record));
    let (sender, bell) = (results.clone(), ring.doorbell());
    let started = tasks::submit(Queue::Control, async move || {
        let link = |target| ShardLink::new(&shared, &settings, target).with_timeout(DIAL_TIMEOUT);
        let outcome = async {
            let mut main = link(Target::Shard(name.clone()));
            let (number, level) = (link_name.to_string(), Level::HIGHEST.to_string());
            let [name, id, number, level] = [&name, &id, &number, &level].map(String::as_bytes);
            let level = match main.call(&[COMMAND, LINK, name, id, number, level]).await? {
                Reply::Integer(level) => Level::from_hello(level as u32),
                _ => Level::LOWEST,
            };
            let (address, connection) = main.detach()?;
            let mut second = link(Target::Address(address.clone()));
            second.call(&[COMMAND, KEEPALIVE]).await?;
            let keepalive = second.detach()?.1;
            Ok(Accepted { address, name: link_name, level, connection, keepalive })
        };
        drop(sender.send((shard, outcome.await.map_err(|error: LinkError| error.to_string()))));
        bell.ring();
    });
    if let Err(error) = started {
        drop(results.send((shard, Err(error.to_string()))));
    }
}
