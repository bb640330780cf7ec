//! Forwarding for plain clients, which know nothing of shards.
//!
//! The node that a client connects to is its *entry node*. On one node of each shard that the
//! client uses, it has a *remote session*: an ordinary client of that node, whose connection is a
//! [channel](crate::net::ring::channels). Transactions, blocking, locks, tracking, permissions,
//! time slices and backpressure therefore work there as they do for any client. The entry node's
//! own shard is reached in the same way, without a socket.
//!
//! 1. `entry` routes each command. `split`, `transactions`, `keyspace` and `server` turn those that
//!    concern several shards into several requests, and merge the replies, whose memory
//!    `gathering` bounds. `isolation` keeps a slow shard from taking all of it.
//! 2. `plain_client` sends the client's `queue` to an `upstream` for each shard, over the `links`.
//! 3. `remote` runs a command, or refuses it and all that follow, so that none overtakes another.
//! 4. `delivery` writes the replies in order. A write is sent again only if it is known not to
//!    have run.

mod delivery;
mod entry;
mod gathering;
mod isolation;
mod keyspace;
mod links;
mod plain_client;
pub(super) mod protocol;
mod queue;
mod reader;
mod remote;
mod server;
mod split;
mod topology;
mod transactions;
mod upstream;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ahash::RandomState;

use self::gathering::Gathering;
use self::isolation::Awaited;
use self::links::Links;
pub(super) use self::plain_client::PlainClient;
pub(super) use self::remote::{RemoteSession, report_blocked};
use self::topology::Topology;
use self::upstream::End;
use super::NetRole;
use super::clients::Client;
use super::env::Env;
use super::hold_queues::Cause;
use crate::engine::base::pools::Pool;
use crate::net::ring::channels::{Allowance, ChannelEvent, LOOPBACK};
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::client_pressure::STALL_MS;
use crate::numbers::Millis;
use crate::shard::Shard;

/// How often one call moves bytes between the two ends of local channels. Then sockets get a turn.
const LOOPBACK_ROUNDS_MAX: usize = 4;

/// A larger loopback buffer is not kept for reuse.
const LOOPBACK_KEPT_BYTES_MAX: usize = 256 << 10;

/// The interval at which clients that wait for a time are looked at.
const POLL_MS: Millis = 2;

/// A net role has this from the moment that its shard first serves plain clients.
pub(super) struct Forwarding {
    topology: Topology,
    links: Links,
    /// The client of each upstream's channel.
    clients: HashMap<Connection, Connection, RandomState>,
    /// New links that are still in the client table.
    upgraded: Vec<Connection>,
    /// Channels that have yet to be closed.
    unused: Vec<Connection>,
    /// The clients that wait for a time, a link or a new slot map.
    polled: Vec<Connection>,
    /// The size of all clients' queues, and when a large request last entered one.
    queued_bytes: usize,
    admitted_ms: Millis,
    pub gathering: Gathering,
    awaited_by_large: Awaited,
    awaited_by_merges: Awaited,
    /// The size of the invalidations that other net roles have yet to deliver.
    invalidation_bytes: Arc<AtomicUsize>,
    next_poll_ms: Millis,
    next_tick_ms: Millis,
    /// Channels may have work that no event announces.
    pub is_due: bool,
    /// Buffers for reuse.
    drained: Vec<Connection>,
    loopback: Vec<u8>,
}

impl Forwarding {
    /// Adopts a new state of the shard.
    pub fn update(this: &mut Option<Box<Self>>, shard: &Arc<Shard>) {
        if this.is_none() && !shard.layout().is_plain() {
            return;
        }
        let this = this.get_or_insert_with(|| {
            Box::new(Self {
                topology: Topology::new(shard),
                links: Links::new(),
                clients: HashMap::default(),
                upgraded: Vec::new(),
                unused: Vec::new(),
                polled: Vec::new(),
                queued_bytes: 0,
                admitted_ms: 0,
                gathering: Gathering::default(),
                awaited_by_large: Awaited::new(),
                awaited_by_merges: Awaited::new(),
                invalidation_bytes: Arc::default(),
                next_poll_ms: 0,
                next_tick_ms: 0,
                is_due: false,
                drained: Vec::new(),
                loopback: Vec::new(),
            })
        });
        this.topology.update(shard);
        this.next_poll_ms = 0;
    }

    /// Changes whenever a slot may get another route: by the slot map, or by the links.
    #[inline]
    fn version(&self) -> (u64, u64) {
        (self.topology.version, self.links.version)
    }

    #[inline]
    pub fn is_link(&self, connection: Connection) -> bool {
        self.links.contains(connection)
    }

    /// Whether other nodes may still send requests here.
    pub fn has_inbound_links(&self) -> bool {
        self.links.has_inbound()
    }

    pub fn has_waiting_clients(&self) -> bool {
        !self.polled.is_empty() || self.gathering.has_waiting()
    }

    /// Whether large requests must wait for earlier ones to be answered. One passes now and then,
    /// in case the memory belongs to clients that do not read, whom only a full pool disconnects.
    pub fn is_congested(&self, env: &Env) -> bool {
        let (ledger, nets) = (&env.shared.ledger, env.mailboxes.nets.len());
        4 * nets * self.queued_bytes > ledger.room(Pool::Clients)
            && env.now.monotonic_ms < self.admitted_ms + STALL_MS
    }

    pub fn on_link_closed(&mut self, link: Connection) {
        self.links.on_closed(link);
    }

    pub fn on_client_closed(&mut self, client: &Client, env: &Env) {
        if client.remote.is_some() {
            env.shared.net.remote_sessions.fetch_sub(1, Relaxed);
        }
        if let Some(plain) = &client.plain {
            self.queued_bytes -= plain.counted_bytes;
            self.gathering.remove(client.connection, env);
            if plain.has_reservation {
                self.gathering.release();
            }
            self.awaited_by_large.remove(&plain.large);
            self.awaited_by_merges.remove(&plain.merge);
            plain.upstreams.iter().for_each(|upstream| self.close_channel(upstream.channel));
        }
    }

    fn close_channel(&mut self, channel: Connection) {
        self.clients.remove(&channel);
        self.unused.push(channel);
    }
}

impl NetRole {
    #[inline]
    fn forwarding(&mut self) -> &mut Forwarding {
        self.forwarding.as_mut().expect("invariant: only a role that forwards gets here")
    }

    /// Runs before a pass is submitted. Returns whether there was any work.
    pub(super) fn forward(&mut self, ring: &mut Ring) -> bool {
        self.tend_links(ring);
        let now_ms = self.env.now.monotonic_ms;
        let is_poll_due = now_ms >= self.forwarding().next_poll_ms;
        let has_polled = is_poll_due && self.forwarding().has_waiting_clients();
        if is_poll_due {
            self.forwarding().next_poll_ms = now_ms + POLL_MS;
            for connection in std::mem::take(&mut self.forwarding().polled) {
                self.update_plain_client(ring, connection, |plain, _| plain.is_polled = false);
            }
        }
        let next = self.forwarding.as_mut().and_then(|it| it.gathering.pop_next(ring, &self.env));
        if let Some(next) = next {
            self.update_plain_client(ring, next, |plain, _| plain.awaits_turn = false);
        }
        self.resume_queue(ring, Cause::RemoteCredit);
        self.resume_limited(ring, Cause::Forwarding);
        self.resume_limited(ring, Cause::Gathering);
        let rounds = (0..LOOPBACK_ROUNDS_MAX).take_while(|_| self.flush_channels(ring)).count();
        // The replies that have just arrived may have made room.
        let may_resume = rounds > 0 && self.held.has(Cause::Gathering)
            || self.forwarding().awaited_by_large.has_shrunk && self.held.has(Cause::Forwarding);
        let this = self.forwarding();
        this.is_due = rounds == LOOPBACK_ROUNDS_MAX || this.next_poll_ms == 0 || may_resume;
        rounds > 0 || has_polled
    }

    fn tend_links(&mut self, ring: &mut Ring) {
        while let Some(link) = self.forwarding().upgraded.pop() {
            self.remove_client(link);
            ring.limit_receives(link, None);
        }
        while let Some(link) = self.forwarding().links.closed.pop() {
            for channel in self.forwarding().links.multiplexer.remove_link(ring, link) {
                self.on_upstream_ended(ring, channel, End::Broken);
            }
        }
        while let Some(Forwarding { links, topology, next_poll_ms, .. }) =
            self.forwarding.as_deref_mut()
            && let Some((link, input)) = links.connect(ring, topology, &self.env)
        {
            *next_poll_ms = 0;
            self.on_link_received(ring, link, &input);
        }
        let Self { forwarding: Some(forwarding), users, drain, env, .. } = self else { return };
        if !remote::can_serve(env) || drain.is_stopping() {
            forwarding.links.retire_inbound(ring);
        }
        if env.now.monotonic_ms >= forwarding.next_tick_ms {
            forwarding.next_tick_ms = env.now.monotonic_ms + links::TICK_MS;
            forwarding.links.tick(ring, &forwarding.topology, users.view(env).users, env);
            if env.shared.clients.tracking.load(Relaxed) > 0 {
                self.tend_tracking(ring);
            }
        }
    }

    /// Returns whether any channel had work.
    fn flush_channels(&mut self, ring: &mut Ring) -> bool {
        let Self { forwarding: Some(forwarding), pool, env, .. } = self else { return false };
        forwarding.unused.drain(..).for_each(|channel| ring.close(channel));
        let multiplexer = &mut forwarding.links.multiplexer;
        if !multiplexer.is_due(ring) {
            return false;
        }
        let lendable = env.shared.ledger.room(Pool::Clients) / 4 / env.mailboxes.nets.len();
        let mut drained = std::mem::take(&mut forwarding.drained);
        multiplexer.flush(ring, Allowance { window: pool.window.bytes(), lendable }, &mut drained);
        let mut input = std::mem::take(&mut forwarding.loopback);
        std::mem::swap(&mut input, &mut multiplexer.loopback);
        drained.drain(..).for_each(|channel| self.on_drained(ring, channel));
        self.on_link_received(ring, LOOPBACK, &input);
        input.clear();
        input.shrink_to(LOOPBACK_KEPT_BYTES_MAX);
        let forwarding = self.forwarding();
        (forwarding.drained, forwarding.loopback) = (drained, input);
        true
    }

    pub(super) fn on_link_received(&mut self, ring: &mut Ring, link: Connection, mut bytes: &[u8]) {
        self.forwarding().links.note_input(link);
        while let Some(event) =
            self.forwarding().links.multiplexer.next_event(ring, link, &mut bytes)
        {
            let is_session = |channel| self.clients.get(channel).is_some();
            match event {
                ChannelEvent::Opened(channel) => self.adopt_remote_session(ring, link, channel),
                ChannelEvent::Received(it, bytes) if is_session(it) => {
                    self.on_received(ring, it, bytes)
                }
                ChannelEvent::Received(it, bytes) => self.on_upstream_received(ring, it, bytes),
                ChannelEvent::Ended(it) if is_session(it) => self.on_ended(ring, it),
                ChannelEvent::Ended(it) => self.on_upstream_ended(ring, it, End::Clean),
                ChannelEvent::Closed(it) if is_session(it) => self.on_closed(it),
                ChannelEvent::Closed(it) => self.on_upstream_ended(ring, it, End::Broken),
                ChannelEvent::GoAway => self.forwarding().links.retire(link),
            }
        }
        self.forwarding().links.close_if_done(ring, link);
    }
}
