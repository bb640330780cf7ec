//! Writes replies: each client gets its own, in order and within its limits.

use std::sync::atomic::Ordering::Relaxed;

use crate::config::OutputLimit;
use crate::engine::reply::Reply;
use crate::limits::{CLIENT_OUTPUT_SOFT_BYTES, SPARE_PASSES_MAX, SWEEP_MS};
use crate::net::ring::{Connection, Ring};
use crate::numbers::Ticket;

use super::sending::{Letter, Letters, share};
use super::{Block, Client, Ending, NetRole, client_mut};
use crate::node::commands::Wait;
use crate::node::info::NodeView;
use crate::node::runtime::mailbox::{Ended, HeldLocks, Replies, Segment, Source};
use crate::node::session::Session;
use crate::node::stats::counts::BufferSizes;

impl NetRole {
    pub(super) fn reply(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        write: impl FnOnce(&mut Reply),
    ) {
        let mut reply = std::mem::take(&mut self.scratch);
        reply.buffer.clear();
        reply.protocol = client.session.protocol;
        write(&mut reply);
        self.write(ring, client, &reply.buffer);
        self.scratch = reply;
    }

    /// Puts a reply in its place: into the output if nothing is outstanding, else into the pass.
    pub(super) fn write(&mut self, ring: &mut Ring, client: &mut Client, reply: &[u8]) {
        if !reply.is_empty() && !client.session.replies.are_dropped() {
            self.put(ring, client, reply);
        }
    }

    /// Like [`NetRole::write`], regardless of CLIENT REPLY.
    pub(super) fn put(&mut self, ring: &mut Ring, client: &mut Client, reply: &[u8]) {
        if client.outstanding == 0 {
            if let Some(output) = ring.output(client.connection) {
                output.extend_from_slice(reply);
                ring.flush(client.connection);
                self.choke_if_full(ring, client);
            }
        } else {
            self.gathering.pending.canned.extend_from_slice(reply);
            let (connection, protocol) = (client.connection, client.session.protocol);
            let count = reply.len() as u32;
            client.outstanding +=
                self.gathering.step(connection, protocol, Source::Canned, count, false);
        }
    }

    pub(super) fn deliver(&mut self, ring: &mut Ring, replies: Replies) {
        let Replies { given_up, mut bytes, lent, segments, undone, mut pending } = replies;
        self.note_wait(&pending);
        self.outstanding_bytes -= pending.bytes;
        let lent_bytes: usize = lent.iter().map(|lent| lent.bytes.len()).sum();
        let output_bytes = (bytes.len() + lent_bytes) as u64;
        self.shared.clients.output_bytes.fetch_add(output_bytes, Relaxed);
        let shared = share(&mut bytes);
        let mut letters = Letters::new(&bytes, shared.as_ref(), &lent);
        for segment in &segments {
            let reply = letters.next(segment.len);
            if given_up {
                self.give_up_waiting(segment.connection);
            }
            self.deliver_to(ring, pending.ticket, segment, &reply);
        }
        self.settle_orphans(pending.ticket);
        for undone in undone {
            self.keep_undone(ring, undone);
        }
        if given_up {
            if pending.imports {
                self.shared.importing.note_given_up();
            }
            self.closing.has_failed |=
                self.stopping && !(pending.ended.is_empty() && pending.returned.is_empty());
            self.ended.extend(pending.ended.iter().filter(|ended| ended.insists));
            // What has returned already does not return again.
            self.undelivered.append(&mut pending.returned);
        }
        pending.recycle();
        pending.keep_room(bytes, segments);
        if self.spare.len() < SPARE_PASSES_MAX {
            self.spare.push(pending);
        }
        let has_room = self.outstanding_bytes <= self.settings.uncommitted_bytes_max / 2;
        if has_room && !self.stalled.is_empty() {
            self.resume_stalled(ring);
        }
    }

    /// Parses the clients on that waited for commits, as far as there is room, in turn.
    fn resume_stalled(&mut self, ring: &mut Ring) {
        let mut waiting = std::mem::take(&mut self.stalled).into_iter();
        while self.outstanding_bytes <= self.settings.uncommitted_bytes_max
            && let Some(connection) = waiting.next()
        {
            self.unblock(ring, connection, &Block::Stalled);
        }
        let again = std::mem::take(&mut self.stalled);
        self.stalled = waiting.chain(again).collect();
    }

    fn deliver_to(
        &mut self,
        ring: &mut Ring,
        ticket: Ticket,
        segment: &Segment,
        reply: &Letter<'_>,
    ) {
        let Segment { connection, steps, cut, waits, .. } = *segment;
        self.closing.blocked += usize::from(waits);
        let Some(client) = client_mut(&mut self.clients, connection) else {
            return self.note_orphaned(ticket, segment, reply);
        };
        client.outstanding -= steps;
        client.ahead.note(reply.len());
        if waits {
            client.session.is_blocked = true;
            self.shared.clients.blocked.fetch_add(1, Relaxed);
            match client.ending {
                Ending::No => {}
                _ if self.stopping => {
                    let session = client.session.id;
                    self.ended.push(Ended { session, insists: true, locks: HeldLocks::Stay });
                }
                _ => ring.close(connection),
            }
        }
        if client.owes_drop {
            // The invalidations that it did not get belong before this reply.
            let sent = client.pay_drop(ring);
            self.shared.clients.output_bytes.fetch_add(sent as u64, Relaxed);
        }
        match &client.block {
            Block::Executing if !cut => return self.executed(ring, connection, &reply.flat()),
            Block::Suspended(Wait::Sync(_)) if !cut => {
                return self.caught_up(ring, connection, &reply.flat());
            }
            Block::Suspended(Wait::Migrate(_)) if !cut => {
                return self.migration_answered(ring, connection, &reply.flat());
            }
            _ => {}
        }
        if !client.session.replies.are_dropped() {
            reply.send(ring, connection);
        }
        let queued = ring.queued_bytes(connection);
        if (cut || queued > self.choked_bytes)
            && let Some(mut client) = self.take(connection)
        {
            self.choke(ring, &mut client, queued, cut);
            self.put_back(client);
        }
        let client = self.clients[connection.index()].as_mut().expect("invariant: just seen");
        if client.outstanding == 0 {
            client.ahead.settle(client.session.commands);
            match client.block {
                Block::Barrier => self.unblock(ring, connection, &Block::Barrier),
                Block::Waiting => self.unblock(ring, connection, &Block::Waiting),
                _ => end_if_done(ring, client),
            }
        }
    }

    /// Ends the wait of a client whose waiting command was given up. Should the command run after
    /// all, it must take nothing.
    fn give_up_waiting(&mut self, connection: Connection) {
        let slot = self.clients.get(connection.index()).and_then(Option::as_ref);
        let client = slot.filter(|client| client.connection == connection);
        if let Some(client) = client.filter(|client| client.block == Block::Waiting) {
            self.end_wait(client.session.id);
        }
    }

    /// Handles a client that does not read its replies: blocks it, and closes it at the hard limit
    /// or if its replies were cut.
    fn choke(&mut self, ring: &mut Ring, client: &mut Client, queued: usize, cut: bool) {
        let hard = client.output_limit(&self.settings.client_output_buffer_limit).hard;
        if cut || (hard > 0 && queued as u64 > hard) {
            log::warn!("closing client {} that reached the output buffer limit", client.session.id);
            self.shared.clients.output_limit_closed.fetch_add(1, Relaxed);
            ring.close(client.connection);
        } else if queued > CLIENT_OUTPUT_SOFT_BYTES {
            if client.block == Block::None {
                self.block(ring, client, Block::Choked);
            }
            self.note_large_buffer();
        }
    }

    /// Chokes a client that has too many unread replies.
    #[inline]
    fn choke_if_full(&mut self, ring: &mut Ring, client: &mut Client) {
        let queued = ring.queued_bytes(client.connection);
        if queued > self.choked_bytes {
            self.choke(ring, client, queued, false);
        }
    }

    /// Lifts a block, and parses the input that has queued up.
    pub(super) fn unblock(&mut self, ring: &mut Ring, connection: Connection, block: &Block) {
        let Some(mut client) = self.take(connection) else { return };
        if client.block == *block {
            client.block = Block::None;
            self.parse_on(ring, &mut client);
        }
        self.put_back(client);
    }

    /// Resumes a client that has just been unblocked.
    pub(super) fn parse_on(&mut self, ring: &mut Ring, client: &mut Client) {
        self.choke_if_full(ring, client);
        self.parse_input(ring, client);
        if client.block == Block::None && client.ending == Ending::No {
            ring.resume(client.connection);
        }
        end_if_done(ring, client);
    }

    /// Closes clients that were idle, or above the soft limit of their output, for too long.
    pub(super) fn sweep(&mut self, ring: &mut Ring) {
        let now_ms = self.now.monotonic_ms;
        if now_ms < self.next_sweep_ms {
            return;
        }
        self.next_sweep_ms = now_ms + SWEEP_MS;
        let idle_ms_max = self.settings.timeout.map(|timeout| timeout.as_millis() as u64);
        let limits = self.settings.client_output_buffer_limit;
        if self.shared.state().refusal().is_some() {
            self.close_subscribers(ring, "the node is in no cluster");
        }
        let mut buffers = BufferSizes::default();
        for client in self.clients.iter_mut().flatten() {
            buffers.add(client.held_input(), ring.queued_bytes(client.connection));
            let OutputLimit { soft, soft_seconds, .. } = client.output_limit(&limits);
            let is_over = soft > 0 && ring.queued_bytes(client.connection) as u64 > soft;
            client.over_soft_since_ms =
                is_over.then(|| client.over_soft_since_ms.unwrap_or(now_ms));
            let over_ms = client.over_soft_since_ms.map_or(0, |since_ms| now_ms - since_ms);
            let idle_ms = now_ms.saturating_sub(client.session.active_at_ms);
            let is_waiting = client.outstanding > 0
                || client.block != Block::None
                || client.session.monitors
                || client.session.is_replica()
                || !client.session.subscriptions.is_empty();
            if is_over && over_ms >= soft_seconds * 1000 {
                log::warn!("closing client {} over the soft output limit", client.session.id);
                self.shared.clients.output_limit_closed.fetch_add(1, Relaxed);
                ring.close(client.connection);
            } else if idle_ms_max.is_some_and(|max| idle_ms > max) && !is_waiting {
                log::info!("closing idle client {}", client.session.id);
                ring.close(client.connection);
            }
        }
        self.counts().set_buffers(buffers);
        self.bound_buffers(ring, buffers.total as u64);
    }

    /// Writes the reply to a command for which a client was suspended.
    pub(super) fn answer(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        let Some(mut client) = self.take(connection) else { return };
        let was = std::mem::replace(&mut client.block, Block::None);
        debug_assert!(matches!(was, Block::Suspended(_)));
        match &mut client.executing {
            Some(executing) => {
                executing.append(reply);
                self.go_on(ring, &mut client);
            }
            None => self.write(ring, &mut client, reply),
        }
        self.parse_on(ring, &mut client);
        self.put_back(client);
    }

    pub(super) fn finish_wait(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        write: impl FnOnce(&Wait, &Session, &NodeView<'_>, &mut Reply),
    ) {
        let Some(client) = self.take(connection) else { return };
        let mut reply = Reply::new(client.session.protocol);
        if let Block::Suspended(wait) = &client.block {
            let view = self.view();
            write(wait, &client.session, &view, &mut reply);
        }
        self.put_back(client);
        self.answer(ring, connection, &reply.buffer);
    }
}

/// Closes a client that is to end, if everything owed to it is sent.
pub(super) fn end_if_done(ring: &mut Ring, client: &Client) {
    let is_answered = match client.ending {
        Ending::No => false,
        // The rest of its input is an incomplete command.
        Ending::AfterInput => client.block == Block::None,
        Ending::Now => !matches!(client.block, Block::Suspended(_)),
    };
    if is_answered && client.outstanding == 0 {
        ring.close_after_flush(client.connection);
    }
}
