//! Forwarding for plain clients, which know nothing of shards.
//!
//! The node that a client connects to is its *entry node*. On one node of each shard that the
//! client uses, it has a *remote session*: an ordinary client of that node, whose connection is a
//! [channel](crate::net::ring::channels). Transactions, blocking, locks, tracking, permissions,
//! time slices and backpressure therefore work there as they do for any client. The entry node's
//! own shard is reached in the same way, without a socket.
//!
//! 1. `plan` routes each command, and `entry` starts it. `split`, `transactions`, `keyspace`,
//!    `deletion`, `server` and `statistics` turn those for several shards into requests, and merge
//!    the replies, whose memory `gathering` bounds. `upstream::isolation` keeps a slow shard from
//!    taking it all.
//!    `home`, `messages` and `changes` give commands without keys the order of a single server.
//! 2. `plain_client` sends the client's `queue` to an `upstream` for each shard, over the `links`.
//! 3. `remote` runs a command, or refuses it and all that follow, so that none overtakes another.
//! 4. `delivery` writes the replies in order. A write is sent again only if it is known not to
//!    have run. `blocking` keeps the meaning of a command that has already waited.
//! 5. If a host fails, `takeover` moves its sessions to another node. `hosting` is that one's part.
//!
//! A login carries its credential rather than a revision of the users, because a change to one
//! shard has no revision, and clients with a valid password should outlast their own shard's
//! outage.

mod blocking;
mod changes;
mod deletion;
pub(super) mod delivery;
pub(super) mod entry;
mod gathering;
pub(super) mod home;
pub(super) mod hosting;
mod keyspace;
mod links;
mod loans;
mod lockout;
pub(super) mod messages;
pub(super) mod plain_client;
pub(super) mod plan;
pub(super) mod remote;
mod server;
mod split;
mod statistics;
mod takeover;
mod transactions;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ahash::RandomState;

use crate::client::encode;
use crate::engine::base::pools::Pool;
use crate::engine::base::slot::Layout;
use crate::net::ring::channels::Allowance;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::rule::timers::{CHECK_MS, STALL_MS};
use crate::numbers::Millis;
use crate::shard::Shard;

use self::gathering::Gathering;
use self::links::Links;
use self::plain_client::Context;
use super::client::plain::PlainClient;
use super::client::waits::{Cause, Waits};
use super::client::{Client, Clients};
use super::env::Env;
use super::features::drain::Drain;
use super::features::users::Users;
use super::memory::window::Window;
use super::upstream::isolation::Awaited;
use super::upstream::protocol::{COMMAND, UNDELIVERED};
use super::upstream::topology::Topology;

/// How often one call moves bytes between the two ends of local channels. Then sockets get a turn.
pub(crate) const LOOPBACK_ROUNDS_MAX: usize = 4;

/// A larger loopback buffer is not kept for reuse.
const LOOPBACK_KEPT_BYTES_MAX: usize = 256 << 10;

/// The interval at which clients that wait for a time are looked at.
const POLL_MS: Millis = 2;

/// A net role has this from the moment that its shard first serves plain clients.
pub(crate) struct Forwarding {
    topology: Topology,
    pub(crate) links: Links,
    /// The client of each upstream's channel.
    pub(crate) clients: HashMap<Connection, Connection, RandomState>,
    /// New links that are still in the client table.
    pub(crate) upgraded: Vec<Connection>,
    /// Channels that have yet to be closed.
    unused: Vec<Connection>,
    /// The same for those whose client has left during a blocking pop.
    undelivered: Vec<Connection>,
    orphans: Vec<takeover::Orphan>,
    pub(crate) withheld: Vec<hosting::Withheld>,
    /// The clients that wait for a time, a link or a new slot map.
    polled: Vec<Connection>,
    /// The size of all clients' queues, and when a large request last entered one.
    queued_bytes: usize,
    admitted_ms: Millis,
    /// When a shard last became unreachable.
    outage_at_ms: Millis,
    pub(crate) gathering: Gathering,
    awaited_by_large: Awaited,
    awaited_by_merges: Awaited,
    /// The size of the invalidations that other net roles have yet to deliver.
    invalidation_bytes: Arc<AtomicUsize>,
    next_poll_ms: Millis,
    next_tick_ms: Millis,
    next_loans_ms: Millis,
    /// Channels may have work that no event announces.
    pub(crate) is_due: bool,
    /// Buffers for reuse.
    flushed: Flushed,
}

/// What follows from flushing the channels.
#[derive(Default)]
pub(crate) struct Flushed {
    /// The channels that have sent all their output.
    pub(crate) drained: Vec<Connection>,
    /// What local channels have sent to each other.
    pub(crate) loopback: Vec<u8>,
}

impl Forwarding {
    /// Adopts a new state of the shard.
    pub(crate) fn update(this: &mut Option<Box<Self>>, shard: &Arc<Shard>, env: &Env) {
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
                undelivered: Vec::new(),
                orphans: Vec::new(),
                withheld: Vec::new(),
                polled: Vec::new(),
                queued_bytes: 0,
                admitted_ms: 0,
                outage_at_ms: 0,
                gathering: Gathering::default(),
                awaited_by_large: Awaited::new(),
                awaited_by_merges: Awaited::new(),
                invalidation_bytes: Arc::default(),
                next_poll_ms: 0,
                next_tick_ms: 0,
                next_loans_ms: 0,
                is_due: false,
                flushed: Flushed::default(),
            })
        });
        let is_lost = |name| this.topology.shard.is_reachable(name) && !shard.is_reachable(name);
        if shard.view().members().any(|it| is_lost(&it.name)) {
            this.outage_at_ms = env.now.monotonic_ms;
        }
        this.topology.update(shard);
        this.next_poll_ms = 0;
    }

    /// Changes whenever a slot may get another route: by the slot map, or by the links.
    #[inline]
    fn version(&self) -> (u64, u64) {
        (self.topology.version, self.links.version)
    }

    #[inline]
    pub(crate) fn is_link(&self, connection: Connection) -> bool {
        self.links.contains(connection)
    }

    /// Whether other nodes may still send requests here.
    pub(crate) fn has_inbound_links(&self) -> bool {
        self.links.has_inbound()
    }

    pub(crate) fn has_waiting_clients(&self) -> bool {
        !self.polled.is_empty() || self.gathering.has_waiting()
    }

    /// Whether large requests must wait for earlier ones to be answered. One passes now and then,
    /// in case the memory belongs to clients that do not read, whom only a full pool disconnects.
    pub(crate) fn is_congested(&self, env: &Env) -> bool {
        let (ledger, nets) = (&env.shared.ledger, env.mailboxes.nets.len());
        4 * nets * self.queued_bytes > ledger.room(Pool::Clients)
            && env.now.monotonic_ms < self.admitted_ms + STALL_MS
    }

    pub(crate) fn on_link_closed(&mut self, link: Connection) {
        self.links.on_closed(link);
    }

    pub(crate) fn on_client_closed(&mut self, client: &mut Client, env: &Env) {
        if client.remote.is_some() {
            env.shared.net.remote_sessions.fetch_sub(1, Relaxed);
        }
        if let Some(plain) = &mut client.plain {
            self.queued_bytes -= plain.counted_bytes;
            self.gathering.remove(client.connection, env);
            if plain.has_reservation {
                self.gathering.release();
            }
            self.awaited_by_large.remove(&plain.large);
            self.awaited_by_merges.remove(&plain.merge);
            self.end_sessions(plain, env);
        }
    }

    fn end_sessions(&mut self, plain: &mut PlainClient, env: &Env) {
        let popping = plain.popping().map(|it| it.channel);
        for it in plain.upstreams.iter().filter(|it| it.has_locks || Some(it.channel) == popping) {
            self.add_orphan(it, env.now.monotonic_ms);
        }
        for channel in plain.upstreams.drain(..).flat_map(|it| it.channels()) {
            self.clients.remove(&channel);
            let is_popping = Some(channel) == popping;
            if is_popping { &mut self.undelivered } else { &mut self.unused }.push(channel);
        }
    }

    fn close_channel(&mut self, channel: Connection) {
        self.clients.remove(&channel);
        self.unused.push(channel);
    }

    #[inline]
    pub(crate) fn layout(&self) -> Layout {
        self.topology.layout
    }

    /// Splits a client into its forwarding state and what that works with.
    #[inline]
    pub(crate) fn context<'a>(
        &'a mut self,
        ring: &'a mut Ring,
        client: &'a mut Client,
        env: &'a Env,
    ) -> (&'a mut PlainClient, Context<'a>) {
        let Client { plain, connection, session, .. } = client;
        let plain = plain.as_deref_mut().expect("invariant: only plain clients get here");
        (plain, Context { ring, forwarding: self, connection: *connection, session, env })
    }

    /// The next link that has just been connected, and its first input.
    pub(crate) fn next_connected(
        &mut self,
        ring: &mut Ring,
        env: &Env,
    ) -> Option<(Connection, Vec<u8>)> {
        self.links.connect(ring, &self.topology, env).inspect(|_| self.next_poll_ms = 0)
    }

    /// Does the periodic work of the links. Returns whether it was due.
    pub(crate) fn tick(
        &mut self,
        ring: &mut Ring,
        users: &Users,
        drain: &Drain,
        env: &Env,
    ) -> bool {
        if !remote::can_serve(env) || drain.is_stopping() {
            self.links.retire_inbound(ring);
        }
        let is_due = env.now.monotonic_ms >= self.next_tick_ms;
        if is_due {
            self.next_tick_ms = env.now.monotonic_ms + links::TICK_MS;
            self.links.tick(ring, &self.topology, users.view(env).users, env);
            self.tend_orphans(ring, env);
        }
        is_due
    }

    /// Refuses the blocked commands of entry nodes that are silent, so that their workers take no
    /// more jobs. A node that was only busy sends them again. Returns the sessions to unblock.
    pub(crate) fn recall_blocked(&self, clients: &mut Clients, env: &Env) -> Vec<u64> {
        let mut sessions = Vec::new();
        let silent = self.links.silent(env).into_iter();
        for channel in silent.flat_map(|link| self.links.multiplexer.channels_of(link)) {
            if let Some(client) = clients.get_mut(channel).filter(|it| blocking::may_recall(it)) {
                remote::refuse_round(client);
                sessions.push(client.session.id);
            }
        }
        sessions
    }

    /// Takes the clients to poll, if a poll is due and any client is waiting.
    pub(crate) fn take_polled(&mut self, now_ms: Millis) -> Option<Vec<Connection>> {
        if now_ms < self.next_poll_ms {
            return None;
        }
        self.next_poll_ms = now_ms + POLL_MS;
        self.has_waiting_clients().then(|| std::mem::take(&mut self.polled))
    }

    /// Returns `None` if no channel has work. Hand the result back to [`Self::reuse`].
    pub(crate) fn flush(&mut self, ring: &mut Ring, window: &Window, env: &Env) -> Option<Flushed> {
        self.unused.drain(..).for_each(|channel| ring.close(channel));
        while let Some(channel) = self.undelivered.pop() {
            // A command that has not been sent completely must not run now.
            if ring.queued_bytes(channel) > 0 {
                ring.close(channel);
            }
            ring.send_copy(channel, &encode(&[COMMAND, UNDELIVERED]));
            ring.close_after_flush(channel);
        }
        let multiplexer = &mut self.links.multiplexer;
        if !multiplexer.is_due(ring) {
            return None;
        }
        let lendable = env.shared.ledger.room(Pool::Clients) / 4 / env.mailboxes.nets.len();
        let mut flushed = std::mem::take(&mut self.flushed);
        multiplexer.flush(
            ring,
            Allowance { window: window.bytes(), lendable },
            &mut flushed.drained,
        );
        std::mem::swap(&mut flushed.loopback, &mut multiplexer.loopback);
        Some(flushed)
    }

    pub(crate) fn reuse(&mut self, mut flushed: Flushed) {
        flushed.drained.clear();
        flushed.loopback.clear();
        flushed.loopback.shrink_to(LOOPBACK_KEPT_BYTES_MAX);
        self.flushed = flushed;
    }

    /// Notes whether there is more work after this many rounds of flushing.
    pub(crate) fn end_turn(&mut self, rounds: usize, waits: &Waits) {
        // The replies that have just arrived may have made room.
        let may_resume = rounds > 0 && waits.has(Cause::Gathering)
            || self.awaited_by_large.has_shrunk && waits.has(Cause::Forwarding);
        self.is_due = rounds == LOOPBACK_ROUNDS_MAX || self.next_poll_ms == 0 || may_resume;
    }

    /// Whether it is time to offer loans to the queued clients.
    pub(crate) fn take_loans_due(&mut self, now_ms: Millis) -> bool {
        let is_due = now_ms >= self.next_loans_ms;
        if is_due {
            self.next_loans_ms = now_ms + CHECK_MS;
        }
        is_due
    }

    /// Whether a shard has ceased to be awaited under the limit of this queue, since the last call.
    pub(crate) fn take_freed_shards(&mut self, cause: Cause) -> bool {
        self.awaited(cause).is_some_and(|it| std::mem::take(&mut it.has_shrunk))
    }

    /// Whether a queued client may pass the limit, because nobody awaits its shards, or by a loan.
    pub(crate) fn lets_pass(
        &mut self,
        ring: &Ring,
        client: &Client,
        cause: Cause,
        env: &Env,
    ) -> bool {
        self.awaited(cause).zip(client.plain.as_ref()).is_some_and(|(awaited, plain)| {
            awaited.lets_pass(plain.needed) || loans::ask(ring, client, env).is_some()
        })
    }

    fn awaited(&mut self, cause: Cause) -> Option<&mut Awaited> {
        match cause {
            Cause::Forwarding => Some(&mut self.awaited_by_large),
            Cause::Gathering => Some(&mut self.awaited_by_merges),
            _ => None,
        }
    }
}
