//! Writes the replies and invalidations of remote sessions to their clients, and passes the
//! clients' backpressure on to them.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::engine::state::tracking::Invalidation;
use crate::level::Feature;
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::client::{Client, Clients, Closing};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::{pubsub, tracking};
use crate::node::roles::net::memory::window::Window;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::upstream::reader::elements_of;
use crate::node::shared::mail::{Push, Queued};
use crate::numbers::{Millis, Ticket};

use super::Forwarding;
use super::gathering::{Progress, can_merge, is_tight};

/// The replies to a pipeline come from several shards, and each send costs a system call. So they
/// wait for each other, up to this time and size.
const FLUSH_DELAY_MS: Millis = 5;
const FLUSH_BYTES: usize = 16 << 10;

/// How often the reply to an EXEC with local commands is copied while it is assembled.
const EXEC_COPIES: usize = 3;

/// Defers push messages until the rest of a reply has been written.
const MID_REPLY: Ticket = Ticket(u64::MAX);

/// What is left to do for a client once it is back in the table.
pub(crate) struct Settled {
    pub(crate) invalidations: Vec<u8>,
    /// The engine's part of the reply to an EXEC that also has local commands.
    pub(crate) exec_reply: Option<Vec<u8>>,
    /// Its next command was waiting for the replies, which are now complete.
    pub(crate) is_released: bool,
}

/// How much may wait for one client in each of its channels, and in its output.
#[inline]
pub(super) fn buffered_bytes_max(window: &Window) -> usize {
    window.bytes().map_or(CLIENT_OUTPUT_SOFT_BYTES, |window| 2 * window)
}

/// Checks that there is memory to copy the client's gathered replies. If not, a read fails. For a
/// write, returns the bytes for which the pool must make room.
#[inline]
pub(crate) fn prepare_merge(client: &mut Client, env: &Env) -> usize {
    let is_exec = *client.hold() == Hold::Exec;
    let Some(plain) = &mut client.plain else { return 0 };
    let bytes = plain.gathered_bytes(is_exec) * if is_exec { EXEC_COPIES } else { 1 };
    let fits = can_merge(bytes, env);
    let is_read = || plain.queue.current().is_none_or(|(it, _)| it.kind.is_repeatable());
    plain.is_overflowing = !fits && !plain.queue.is_at_front() && is_read();
    if fits || plain.is_overflowing { 0 } else { bytes }
}

/// Closes a client that has hung up just before its popped elements arrive, so that they go back.
#[cold]
pub(crate) fn close_if_gone(ring: &mut Ring, client: &mut Client) {
    let upstream = client.plain.as_mut().and_then(|it| it.popping());
    if upstream.is_some_and(|it| !it.reader.unread().is_empty())
        && ring.has_hung_up(client.connection)
    {
        ring.close(client.connection);
    }
}

impl Forwarding {
    /// Ends the blocked command of a client that is being closed. If it has just been served, the
    /// reply still arrives.
    pub(crate) fn cancel_blocked(&mut self, ring: &mut Ring, client: &Client) {
        let upstreams = client.plain.iter().flat_map(|plain| &plain.upstreams);
        for upstream in upstreams.filter(|upstream| upstream.in_flight > 0) {
            self.links.multiplexer.hang_up(ring, upstream.channel);
        }
    }

    /// Updates a client's state after [`Self::write_replies`].
    #[inline]
    pub(crate) fn settle(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) -> Settled {
        let is_exec = *client.hold() == Hold::Exec;
        let (plain, context) = self.context(ring, client, env);
        let is_done = plain.is_busy && plain.queue.is_empty();
        let lacks_messages = std::mem::take(&mut plain.queue.lacks_messages);
        if is_done {
            (plain.is_busy, plain.blocked_at_ms) = (false, None);
            plain.notices.ids = Vec::new();
            plain.reads.end_pipeline();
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
                self.cancel_blocked(ring, client);
            }
        }
        if lacks_messages {
            pubsub::close_unsubscriber(ring, client, "a shard");
        }
        if has_blocked || is_done {
            client.set_blocked(has_blocked, env);
        }
        if has_blocked && client.closing != Closing::No {
            self.cancel_blocked(ring, client);
        }
        if is_done {
            client.outstanding -= 1;
            client.window.reset(client.session.commands);
        }
        let is_released = is_done && *client.hold() == Hold::Barrier;
        if !is_released && !is_exec {
            client.close_if_done(ring);
        }
        Settled { invalidations, exec_reply, is_released }
    }

    /// Writes the replies whose turn has come, and pauses the channels that are too far ahead.
    #[inline]
    pub(crate) fn write_replies(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        scratch: &mut Vec<u8>,
        window: &Window,
        env: &Env,
    ) {
        tracking::send_owed_flush(ring, client, env);
        let (connection, is_exec) = (client.connection, *client.hold() == Hold::Exec);
        let is_sent = !is_exec && !client.session.replies.are_dropped();
        let (limit, now_ms) = (buffered_bytes_max(window), env.now.monotonic_ms);
        let mut output = std::mem::take(scratch);
        output.clear();
        let (plain, mut context) = self.context(ring, client, env);
        plain.run(&mut context, if is_exec { usize::MAX } else { limit }, &mut output);
        let written = output.len();
        // Only the other shard knows whether a script or transaction has really popped anything.
        if written > 0 && client.window.writes.are_awaited() {
            client.note_popped(ring, written);
        }
        let Some(plain) = &mut client.plain else { return };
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
        let gathered = plain.gathered_bytes(is_exec) + plain.arriving_history_bytes();
        let (gathering, is_behind) = (&mut self.gathering, queued > limit);
        gathering.update(ring, client, Progress { gathered, written, queued, is_behind }, env);
        let Some(plain) = &mut client.plain else { return };
        // The reply to a write would be lost with its host, so it waits here if there is room.
        let takes_all = || {
            plain.queue.current().is_some_and(|(it, _)| !it.kind.is_repeatable())
                && gathered == 0
                && !is_tight(queued, env)
        };
        let is_held = is_behind && !takes_all() || plain.awaits_turn && gathered > 0;
        let (awaited, mut is_mid_reply) = (plain.queue.current().map(|(_, shard)| shard), false);
        let has_turn = gathering.has_turn(connection);
        for upstream in &mut plain.upstreams {
            if std::mem::replace(&mut upstream.is_urgent, has_turn) != has_turn {
                self.links.multiplexer.set_urgent(ring, upstream.channel, has_turn);
            }
            let is_ahead = upstream.in_flight > 0 && Some(upstream.shard) != awaited;
            upstream
                .set_paused(ring, is_held || is_ahead && upstream.reader.unread().len() > limit);
            is_mid_reply |= upstream.reader.is_cut;
        }
        let is_mid_reply = is_mid_reply || plain.must_close || plain.resumption.is_some();
        *scratch = output;
        client.window.count_reply_bytes(written);
        env.count_output(written);
        if is_mid_reply {
            client.defer_pushes(MID_REPLY);
        } else if client.deferred_pushes.as_ref().is_some_and(|it| it.ticket == MID_REPLY) {
            client.send_deferred_pushes(ring, MID_REPLY);
        }
    }

    /// Tells the hosts what only this node can see: that a large reply has arrived, so its receipt
    /// can go, and that the client of a paused channel has not stalled.
    pub(crate) fn report_to_hosts(&mut self, ring: &mut Ring, clients: &mut Clients, env: &Env) {
        for client in clients.iter_mut() {
            let Some(plain) = &client.plain else { continue };
            let is_waiting = plain.upstreams.iter().any(|it| it.is_paused)
                && !client.has_stopped_reading(ring, env.now.monotonic_ms);
            for upstream in client.plain.iter_mut().flat_map(|it| &mut it.upstreams) {
                if upstream.can_release()
                    && self.links.level_of(upstream.link).has(Feature::Releases)
                {
                    upstream.release(ring);
                }
                if is_waiting && upstream.is_paused {
                    upstream.channels().for_each(|it| self.links.multiplexer.want(ring, it));
                }
            }
        }
    }

    /// Sends one invalidation message to a client, or to its redirect target.
    pub(crate) fn invalidate(
        &self,
        ring: &mut Ring,
        connection: Connection,
        message: &[u8],
        clients: &mut Clients,
        pass: &mut Pass,
        env: &Env,
    ) {
        let mode = clients.get(connection).and_then(|client| client.session.tracking.as_ref());
        let Some(target) = mode.map(|mode| mode.local_target()) else { return };
        let keys = elements_of(message).nth(1).filter(|keys| elements_of(keys).next().is_some());
        let by_prefix = keys.map(Into::into).into_iter().collect();
        let mut invalidation = Invalidation { target, by_prefix, ..Invalidation::default() };
        let backlog = &self.invalidation_bytes;
        if keys.is_none() || backlog.load(Relaxed) > CLIENT_OUTPUT_SOFT_BYTES {
            invalidation.drop_all();
        }
        let (bytes, all) = (invalidation.bytes(), vec![(env.subscriber(connection), invalidation)]);
        match target.filter(|target| target.stream != env.stream) {
            None => tracking::deliver(ring, &all, clients, pass, env),
            Some(target) => {
                let queued = Box::new(Queued::new(all, bytes, backlog));
                env.net(target.stream).send(Push::Invalidations(queued));
            }
        }
    }
}
