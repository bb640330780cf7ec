//! Writes the replies and invalidations of remote sessions to their clients, and passes the
//! clients' backpressure on to them.

use std::sync::atomic::Ordering::Relaxed;

use super::gathering::can_merge;
use super::plain_client::{Context, PlainClient};
use super::reader::{elements_of, replies_in, string_of};
use super::upstream::End;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::state::tracking::Invalidation;
use crate::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::{Connection, Ring};
use crate::node::net_role::clients::{Client, Closing, Hold};
use crate::node::net_role::{NetRole, tracking};
use crate::node::runtime::mailbox::{Queued, ToNet};
use crate::numbers::{Millis, Ticket};

/// The replies to a pipeline come from several shards, and each send costs a system call. So they
/// wait for each other, up to this time and size.
const FLUSH_DELAY_MS: Millis = 5;
const FLUSH_BYTES: usize = 16 << 10;

/// How often the reply to an EXEC with local commands is copied while it is assembled.
const EXEC_COPIES: usize = 3;

/// Defers push messages until the rest of a reply has been written.
const MID_REPLY: Ticket = Ticket(u64::MAX);

impl NetRole {
    /// Splits a client into its forwarding state and what that works with.
    #[inline]
    pub(super) fn context<'a>(
        &'a mut self,
        ring: &'a mut Ring,
        client: &'a mut Client,
    ) -> (&'a mut PlainClient, Context<'a>) {
        let Client { plain, connection, session, .. } = client;
        let both = plain.as_deref_mut().zip(self.forwarding.as_deref_mut());
        let (plain, forwarding) = both.expect("invariant: only plain clients get here");
        (plain, Context { ring, forwarding, connection: *connection, session, env: &self.env })
    }

    /// How much may wait for one client in each of its channels, and in its output.
    #[inline]
    pub(super) fn buffered_bytes_max(&self) -> usize {
        self.pool.window.bytes().map_or(CLIENT_OUTPUT_SOFT_BYTES, |window| 2 * window)
    }

    pub(super) fn on_upstream_received(
        &mut self,
        ring: &mut Ring,
        channel: Connection,
        bytes: &[u8],
    ) {
        let Some(&connection) = self.forwarding().clients.get(&channel) else { return };
        self.update_plain_client(ring, connection, |plain, _| {
            let upstream = plain.upstreams.iter_mut().find(|it| it.channel == channel);
            upstream.into_iter().for_each(|upstream| upstream.reader.append(bytes));
        });
    }

    pub(super) fn on_upstream_ended(&mut self, ring: &mut Ring, channel: Connection, end: End) {
        let Some(connection) = self.forwarding().clients.remove(&channel) else { return };
        let is_leaving = |it: &Client| it.session.is_blocked && it.closing != Closing::No;
        let is_leaving = self.clients.get(connection).is_some_and(is_leaving);
        self.update_plain_client(ring, connection, |plain, context| {
            let upstream = plain.upstreams.iter_mut().find(|it| it.channel == channel);
            let Some(upstream) = upstream else { return };
            // The owner disconnects a session whose client does not read, and would do so again.
            let is_evicted = end == End::Broken
                && upstream.is_paused
                && context.ring.queued_bytes(connection) > 0
                && !context.forwarding.links.is_retired(upstream.link);
            if is_evicted || is_leaving && upstream.in_flight > 0 {
                context.ring.close(connection);
            }
            upstream.end = Some(end);
            plain.queue.is_stalled |= upstream.in_flight > 0;
        });
    }

    /// The client has read its output.
    pub(in crate::node::net_role) fn on_plain_drained(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
    ) {
        let plain = self.clients.get(connection).and_then(|client| client.plain.as_ref());
        if plain.is_some_and(|plain| plain.upstreams.iter().any(|upstream| upstream.is_paused)) {
            self.update_plain_client(ring, connection, |_, context| {
                context.forwarding.is_due = true
            });
        }
    }

    /// Ends the blocked command of a client that is being closed. If it has just been served, the
    /// reply still arrives.
    pub(in crate::node::net_role) fn cancel_forwarded(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
    ) {
        let (plain, context) = self.context(ring, client);
        for upstream in plain.upstreams.iter().filter(|upstream| upstream.in_flight > 0) {
            context.forwarding.links.multiplexer.hang_up(context.ring, upstream.channel);
        }
    }

    /// Keeps the remote sessions of tracking clients on nodes that send invalidations.
    pub(super) fn tend_tracking(&mut self, ring: &mut Ring) {
        let tracks = |it: &&Client| it.session.tracking.is_some();
        for connection in Vec::from_iter(self.clients.iter().filter(tracks).map(|it| it.connection))
        {
            let Some(mut client) = self.clients.take(connection) else { continue };
            let is_plain = self.adopt_plain_client(&mut client);
            self.clients.put_back(client);
            if !is_plain {
                continue;
            }
            self.update_plain_client(ring, connection, |plain, context| {
                if !plain.is_busy {
                    plain.begin_round(context);
                }
                if context.session.tracking.as_ref().is_some_and(|it| it.broadcasts()) {
                    plain.cover_all_shards(context);
                }
            });
        }
    }

    /// Applies a change to a client in the table, and does all that follows from it.
    #[inline]
    pub(super) fn update_plain_client(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        change: impl FnOnce(&mut PlainClient, &mut Context<'_>),
    ) {
        let Some(mut client) = self.clients.take(connection) else { return };
        let (plain, mut context) = self.context(ring, &mut client);
        change(plain, &mut context);
        match ring.is_live(connection) && self.admit_merge(ring, &mut client) {
            true => self.deliver_forwarded(ring, client),
            false => self.clients.put_back(client),
        }
    }

    /// Checks that there is memory to copy the client's gathered replies. If not, a read fails. For
    /// a write, the pool makes room. Returns false if that has disconnected the client.
    #[inline]
    fn admit_merge(&mut self, ring: &mut Ring, client: &mut Client) -> bool {
        let is_exec = client.hold == Hold::Exec;
        let Some(plain) = &mut client.plain else { return true };
        let bytes = plain.gathered_bytes(is_exec) * if is_exec { EXEC_COPIES } else { 1 };
        let fits = can_merge(bytes, &self.env);
        let is_read = || plain.queue.current().is_none_or(|(it, _)| it.kind.is_repeatable());
        plain.is_overflowing = !fits && !plain.queue.is_at_front() && is_read();
        fits || plain.is_overflowing || self.admit_bytes(ring, client, bytes)
    }

    fn deliver_forwarded(&mut self, ring: &mut Ring, mut client: Box<Client>) {
        self.write_forwarded(ring, &mut client);
        let (connection, is_exec) = (client.connection, client.hold == Hold::Exec);
        let (plain, context) = self.context(ring, &mut client);
        let is_done = plain.is_busy && plain.queue.is_empty();
        if is_done {
            plain.is_busy = false;
            plain.queue.reset();
        }
        let exec_reply = (is_done && is_exec).then(|| {
            plain.desync();
            std::mem::take(&mut plain.exec_reply)
        });
        plain.report(context);
        // An invalidation must not overtake the reply with the value.
        let invalidations = match plain.queue.is_at_front() {
            true => std::mem::take(&mut plain.notices.invalidations),
            false => Vec::new(),
        };
        let has_blocked = std::mem::take(&mut plain.notices.has_blocked) && plain.is_busy;
        if std::mem::take(&mut plain.must_close) {
            log::info!("closing client {}: its session on a shard has ended", client.session.id);
            client.closing = Closing::AfterReplies;
            if client.session.is_blocked && !is_done {
                self.cancel_forwarded(ring, &mut client);
            }
        }
        if has_blocked || is_done {
            client.set_blocked(has_blocked, &self.env);
        }
        if has_blocked && client.closing != Closing::No {
            self.cancel_forwarded(ring, &mut client);
        }
        if is_done {
            client.outstanding -= 1;
            client.window.reset(client.session.commands);
        }
        let is_released = is_done && client.hold == Hold::Barrier;
        if !is_released && !is_exec {
            client.close_if_done(ring);
        }
        self.clients.put_back(client);
        replies_in(&invalidations).for_each(|it| self.invalidate(ring, connection, it));
        match exec_reply {
            Some(reply) => self.on_exec_reply(ring, connection, &reply),
            None if is_released => self.release(ring, connection, &Hold::Barrier),
            None => self.check_growth(ring),
        }
    }

    #[inline]
    fn write_forwarded(&mut self, ring: &mut Ring, client: &mut Client) {
        tracking::send_owed_flush(ring, client, &self.env);
        let (connection, is_exec) = (client.connection, client.hold == Hold::Exec);
        let is_sent = !is_exec && !client.session.replies.are_dropped();
        let (limit, now_ms) = (self.buffered_bytes_max(), self.env.now.monotonic_ms);
        let mut output = std::mem::take(&mut self.scratch.reply.buffer);
        output.clear();
        let (plain, mut context) = self.context(ring, client);
        plain.run(&mut context, if is_exec { usize::MAX } else { limit }, &mut output);
        let written = output.len();
        let (Some(plain), Some(forwarding)) = (&mut client.plain, &mut self.forwarding) else {
            return;
        };
        if is_exec && written > 0 {
            plain.exec_reply.append(&mut std::mem::take(&mut output));
        } else if is_sent && written > CLIENT_OUTPUT_SOFT_BYTES {
            ring.send_shared(connection, std::mem::take(&mut output).into());
        } else if is_sent
            && written > 0
            && let Some(buffer) = ring.output(connection)
        {
            buffer.extend_from_slice(&output);
            plain.flush_at_ms.get_or_insert(now_ms + FLUSH_DELAY_MS);
        }
        let queued = ring.queued_bytes(connection);
        let is_enough = plain.queue.is_empty() || queued >= FLUSH_BYTES.min(limit);
        if plain.flush_at_ms.take_if(|due_ms| is_enough || *due_ms <= now_ms).is_some() {
            ring.flush(connection);
        }
        let (gathering, gathered) = (&mut forwarding.gathering, plain.gathered_bytes(is_exec));
        // A client that does not read must not hold up others.
        let is_behind = queued > limit;
        if is_behind {
            plain.stop_gathering(gathering);
        }
        if is_behind || written > 0 {
            gathering.end_turn(connection, &self.env);
        }
        if !is_behind && !plain.awaits_turn {
            plain.awaits_turn = gathering.try_hold(connection, gathered, &self.env);
        }
        let is_held = is_behind || plain.awaits_turn && gathered > 0;
        let (awaited, mut is_mid_reply) = (plain.queue.current().map(|(_, shard)| shard), false);
        for upstream in &mut plain.upstreams {
            let is_ahead = upstream.in_flight > 0 && Some(upstream.shard) != awaited;
            let is_paused = is_held || is_ahead && upstream.reader.unread().len() > limit;
            match (std::mem::replace(&mut upstream.is_paused, is_paused), is_paused) {
                (false, true) => ring.pause(upstream.channel),
                (true, false) => ring.resume(upstream.channel),
                _ => {}
            }
            is_mid_reply |= upstream.reader.is_cut;
        }
        let is_mid_reply = is_mid_reply || plain.must_close;
        self.scratch.reply.buffer = output;
        client.window.count_reply_bytes(written);
        self.env.count_output(written);
        if is_mid_reply {
            client.defer_pushes(MID_REPLY);
        } else if client.deferred_pushes.as_ref().is_some_and(|it| it.ticket == MID_REPLY) {
            client.send_deferred_pushes(ring, MID_REPLY);
        }
        self.buffers.check_output(ring, client, &self.env);
    }

    /// Sends one invalidation message to a client, or to its redirect target.
    fn invalidate(&mut self, ring: &mut Ring, connection: Connection, message: &[u8]) {
        let Self { forwarding: Some(forwarding), clients, pass, env, .. } = self else { return };
        let mode = clients.get(connection).and_then(|client| client.session.tracking.as_ref());
        let Some(target) = mode.map(|mode| mode.local_target()) else { return };
        let keys = elements_of(message).skip(1).flat_map(elements_of).filter_map(string_of);
        let mut invalidation = Invalidation { target, ..Invalidation::default() };
        let keys_in = invalidation.by_prefix.entry(Vec::new()).or_default();
        keys_in.extend(keys.map(SmallBytes::from));
        let backlog = &forwarding.invalidation_bytes;
        if keys_in.is_empty() || backlog.load(Relaxed) > CLIENT_OUTPUT_SOFT_BYTES {
            invalidation.drop_all();
        }
        let (bytes, all) = (invalidation.bytes(), vec![(env.subscriber(connection), invalidation)]);
        match target.filter(|target| target.stream != env.stream) {
            None => tracking::deliver(ring, &all, clients, pass, env),
            Some(target) => {
                let queued = Box::new(Queued::new(all, bytes, backlog));
                env.net(target.stream).send(ToNet::Invalidations(queued));
            }
        }
    }
}
