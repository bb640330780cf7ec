//! Writes each client's replies in request order, and resumes the clients that waited for them.

use crate::base::limits::REPLY_UNCHECKED_BYTES;
use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::pools::Pool;
use crate::engine::base::reply::Reply;
use crate::engine::command::{Handler, SessionCommand, stat_slot};
use crate::engine::state::blocked::{Served, WaitEnd};
use crate::net::ring::{Connection, Ring};
use crate::node::commands::{self, Wait};
use crate::node::memory::Bound;
use crate::node::memory::rule::SMALL_REPLY_BYTES;
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::pipeline::Room;
use crate::node::roles::net::client::verdict::{Refusal, Request};
use crate::node::roles::net::client::waits::{Cause, Hold, Recheck};
use crate::node::roles::net::client::{Client, Closing, pipeline, redirects, time_slice};
use crate::node::roles::net::features::{blocked, command_stats, pubsub, replicas, tracking};
use crate::node::roles::net::forwarding::{hosting, remote};
use crate::node::roles::net::pass::proposals;
use crate::node::roles::net::pass::reply_buffer::{self, ClientReplies, PassReplies};
use crate::node::shared::mail::{Pending, Replies, Segment, Source, Undone};
use crate::numbers::Ticket;
use crate::raft::GiveUpReason;

use super::aborted;

impl NetRole {
    /// Builds a reply and [writes](Self::write) it.
    pub(crate) fn reply(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        build: impl FnOnce(&mut Reply),
    ) {
        let mut reply = std::mem::take(&mut self.scratch.reply);
        reply.buffer.clear();
        reply.protocol = client.session.protocol;
        build(&mut reply);
        self.write(ring, client, &reply.buffer);
        self.scratch.reply = reply;
    }

    /// Writes a reply, unless CLIENT REPLY suppresses it: to the socket if no earlier reply is
    /// outstanding, and otherwise behind those.
    pub(crate) fn write(&mut self, ring: &mut Ring, client: &mut Client, reply: &[u8]) {
        if reply.is_empty() || client.session.replies.are_dropped() {
            return;
        }
        if client.outstanding > 0 {
            match &mut client.plain {
                Some(plain) if plain.is_busy => plain.add_reply(reply),
                _ => self.pass.add_canned(client, reply),
            }
        } else if let Some(output) = ring.output(client.connection) {
            let translate =
                |kind| redirects::translate(reply, kind, &self.env.shared.clients.profiles);
            match client.session.other_port.and_then(translate) {
                None => output.extend_from_slice(reply),
                Some(redirect) => output.extend_from_slice(redirect.as_bytes()),
            }
            ring.flush(client.connection);
            self.buffers.check_output(ring, client, &self.env);
        }
    }

    /// Answers a request that does not run, and fails its transaction.
    #[cold]
    pub(super) fn refuse(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        request: Request<'_>,
        refusal: Refusal,
    ) {
        let Request { id, spec, argv, .. } = request;
        let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
        let (error, is_inadmissible) = match refusal {
            Refusal::Inadmissible(error) => (error.to_string(), true),
            Refusal::Isolated(error) => (error.to_string(), false),
            Refusal::Final(error) => {
                self.stats.counts().reject(stat_slot(id, argv.get(1)), &error.to_string());
                self.reply(ring, client, |reply| reply.error(&error));
                return client.close_after_replies(ring);
            }
            Refusal::Round => {
                let reply = remote::refuse_round(client);
                return self.write(ring, client, reply);
            }
        };
        let moved = self.gate.sharding.redirect_if_loading(&error, client, request, &self.env);
        let mut text = moved.map_or_else(|| error.clone(), |moved| moved.to_string());
        self.stats.counts().reject(stat_slot(id, argv.get(1)), &text);
        if is_inadmissible {
            self.gate.outage.on_refused(client, &error);
            if is_exec {
                let reason = error.strip_prefix("ERR ").unwrap_or(&error);
                text = format!("EXECABORT Transaction discarded because of: {reason}");
            }
        }
        client.abort_transaction();
        self.reply(ring, client, |reply| reply.error_text(&text));
        if is_exec {
            client.session.transaction = None;
            proposals::unwatch(&mut client.session, &mut self.pass, &self.env);
        }
    }

    /// Writes the reply to a blocked client, whose earlier replies have all been written.
    pub(crate) fn write_shared(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        reply: SharedBytes,
    ) {
        let client = self.clients.get_mut(connection);
        if let Some(client) = client.filter(|it| !it.session.replies.are_dropped()) {
            self.gate.output.count_reply(ring, client, reply.len(), &self.env);
            ring.send_shared(connection, reply);
        }
    }

    /// Handles the apply role's replies to a pass. Precondition: its messages are delivered.
    pub(crate) fn deliver(&mut self, ring: &mut Ring, replies: Replies) {
        let Replies {
            given_up: is_aborted, mut bytes, lent, segments, undone, mut pending, ..
        } = replies;
        if !pending.is_partial {
            command_stats::record_pass_latency(&pending, &self.env);
            self.pass.on_answered(&pending);
        }
        while let Some((connection, nanos)) = pending.client_nanos.pop() {
            if let Some(client) = self.clients.get_mut(connection) {
                client.window.slice.add_time(nanos);
            }
        }
        let lent_bytes: usize = lent.iter().map(|lent| lent.bytes.len()).sum();
        self.env.count_output(bytes.len() + lent_bytes);
        reply_buffer::trim_if_tight(&mut bytes, &self.env);
        let shared = reply_buffer::share_if_large(&mut bytes);
        let mut all = PassReplies::new(&bytes, shared.as_ref(), &lent);
        if let Some(len @ REPLY_UNCHECKED_BYTES..) = shared.as_ref().map(|it| it.len())
            && !self.env.shared.ledger.make_room(len, Bound::Pool(Pool::Clients))
        {
            all.share_with_all();
        }
        let is_unusual = is_aborted | self.monitor.is_holding();
        for segment in &segments {
            let replies = all.next(segment.len);
            if is_unusual {
                self.prepare_delivery(ring, segment, is_aborted);
            }
            self.deliver_to(ring, pending.ticket, segment, &replies);
        }
        if let Some(_counted_until_charged) = pending.undelivered.take() {
            self.memory().update_charge(ring);
        }
        if pending.is_partial {
            return;
        }
        while let Some((connection, bytes)) =
            pending.parking.as_mut().and_then(|it| it.parked.pop())
        {
            let client = self.clients.get_mut(connection);
            client.into_iter().for_each(|it| it.window.set_room(Room::Needed(bytes)));
        }
        self.end_pass(ring, &pending, undone);
        if is_aborted {
            self.on_pass_aborted(&mut pending);
        }
        pending.recycle();
        pending.keep_room(bytes, segments);
        self.pass.reuse(pending);
        drop(shared);
        self.check_growth(ring);
        let has_room = self.pass.in_flight_bytes() <= self.env.settings.uncommitted_bytes_max / 2;
        if has_room {
            self.recheck(ring, Recheck::OnRelief);
        }
    }

    #[cold]
    fn prepare_delivery(&mut self, ring: &mut Ring, segment: &Segment, is_aborted: bool) {
        if !is_aborted {
            self.monitor.on_answered(segment, true);
        } else if let Some(client) = self.clients.get_mut(segment.connection) {
            pubsub::on_aborted(ring, client);
            if *client.hold() == Hold::Blocking {
                // The aborted command may still commit. It must not take an element then.
                self.cleanup.cancel_blocking(client.session.id);
            }
        }
    }

    /// Does what follows the last replies to a pass.
    #[inline]
    fn end_pass(&mut self, ring: &mut Ring, pending: &Pending, undone: Vec<Undone>) {
        if pending.defers_pushes {
            for step in &pending.steps {
                if let Some(client) = self.clients.get_mut(step.connection) {
                    client.session.subscriptions.reach(pending.ticket);
                    client.send_deferred_pushes(ring, pending.ticket);
                }
            }
        }
        // An independent pass says nothing about the earlier ones.
        if !pending.is_independent {
            self.cleanup.settle_orphans(pending.ticket);
        }
        for reads in undone {
            if let Some(client) = self.clients.get_mut(reads.connection) {
                let connection = client.connection;
                pipeline::defer(client, reads);
                // If no command has run or CLIENT REPLY is off, there is no output to wait for.
                if ring.queued_bytes(connection) == 0 {
                    self.resubmit_deferred(connection);
                }
            }
        }
    }

    /// Adds a client's deferred commands to the pass.
    #[cold]
    pub(super) fn resubmit_deferred(&mut self, connection: Connection) {
        let Self { clients, gate, pass, env, .. } = self;
        if let Some(client) = clients.get_mut(connection)
            && !self.grants.enqueue_reads(client, env)
        {
            gate.script_reads.resubmit_deferred(client, &gate.pause, pass, env);
        }
    }

    fn deliver_to(
        &mut self,
        ring: &mut Ring,
        ticket: Ticket,
        segment: &Segment,
        replies: &ClientReplies<'_>,
    ) {
        let Segment { connection, steps, cut, waits: blocks, .. } = *segment;
        if blocks {
            self.blocked.add();
        }
        let Some(client) = self.clients.get_mut(connection) else {
            return self.cleanup.on_orphaned_replies(ticket, segment, replies);
        };
        let env = &self.env;
        client.outstanding -= steps;
        client.window.count_reply_bytes(replies.len());
        if segment.is_notable() && client.window.writes.are_awaited() {
            self.gate.output.count_segment(ring, client, (segment, replies.len()), env);
        }
        if blocks {
            client.set_blocked(true, env);
            match client.closing {
                Closing::No => {}
                _ if self.drain.is_stopping() => self.cleanup.cancel_blocking(client.session.id),
                _ => ring.close(connection),
            }
        }
        // The invalidations that the client has missed must precede these replies.
        tracking::send_owed_flush(ring, client, env);
        match client.hold() {
            Hold::Blocking if blocks || client.outstanding == 0 => {
                let ran = client.end_chain(blocks.then_some(segment.skipped));
                (0..ran).for_each(|_| self.pass.count_processed());
            }
            Hold::Exec if !cut => return self.on_exec_reply(ring, connection, &replies.to_bytes()),
            Hold::Suspended(Wait::Sync(request)) if !cut => {
                let request = request.clone();
                let reply = replicas::on_caught_up(client, request, &replies.to_bytes(), env);
                return self.answer(ring, connection, &reply);
            }
            Hold::Suspended(Wait::ClusterPubsub(_)) if !cut => {
                return self.answer(ring, connection, &replies.to_bytes());
            }
            Hold::Suspended(Wait::UserChange) if !cut => {
                return self.on_user_change(ring, connection, &replies.to_bytes());
            }
            Hold::Suspended(Wait::Delmatch(_)) if !cut => {
                return self.on_delete_step(ring, connection, &replies.to_bytes());
            }
            Hold::Suspended(Wait::Migrate(_)) if !cut => {
                if let Some(reply) = self.migrate.on_reply(client, &replies.to_bytes(), env) {
                    self.answer(ring, connection, &reply);
                }
                return;
            }
            _ => {}
        }
        replies.send_to(ring, client, env);
        if blocks {
            remote::report_blocked(ring, client);
        }
        match cut {
            true => self.buffers.close_at_hard_limit(ring, client, env),
            false => self.buffers.check_output(ring, client, env),
        }
        if client.outstanding == 0 {
            client.send_deferred_pushes(ring, ticket);
            if time_slice::has_overrun(client) {
                self.waits.park(client, Cause::Overrun.into(), env);
            }
            client.window.reset(client.session.commands);
            match client.hold() {
                Hold::Barrier => self.release(ring, connection, &Hold::Barrier),
                Hold::Blocking => self.release(ring, connection, &Hold::Blocking),
                _ => client.close_if_done(ring),
            }
        }
    }

    #[cold]
    pub(crate) fn on_aborted(&mut self, ring: &mut Ring, pending: Pending, reason: GiveUpReason) {
        let Self { clients, gate, waits, stats, env, .. } = self;
        hosting::hand_off(ring, &pending, clients, env);
        let refuse_input = |client: &mut Client| gate.outage.refuse(client, waits, env);
        let replies = aborted::replies(pending, reason, clients, refuse_input, stats, env);
        let may_run = reason != GiveUpReason::NeverSent;
        replies.segments.iter().for_each(|it| self.monitor.on_answered(it, may_run));
        self.deliver(ring, replies);
    }

    /// Arranges to retry the node's own commands in a pass whose outcome is unknown.
    fn on_pass_aborted(&mut self, pass: &mut Pending) {
        if pass.imports {
            self.env.shared.jobs.importing.note_given_up();
        }
        self.pass.has_lost_client_news |= pass.has_client_news;
        self.drain.on_pass_aborted(pass);
        pass.session_events.iter().for_each(|it| self.pass.add_event(*it, &self.env));
        self.cleanup.retry(&pass.ended);
        // Returning an element is idempotent, so it is safe to retry.
        self.blocked.add_undelivered(pass.returned.drain(..));
    }

    /// Handles the end of a blocking command.
    pub(crate) fn on_unblocked(&mut self, ring: &mut Ring, connection: Connection, served: Served) {
        let served = match &mut self.forwarding {
            Some(it) => it.screen(ring, self.clients.get(connection), served, &self.env),
            None => Some(served),
        };
        served.into_iter().for_each(|served| self.unblock(ring, connection, served));
    }

    fn unblock(&mut self, ring: &mut Ring, connection: Connection, served: Served) {
        let is_open = self.blocked.remove(ring, connection, &served, &self.clients);
        let Some(mut client) = self.clients.take(connection) else { return };
        client.set_blocked(false, &self.env);
        client.outstanding -= 1;
        if let (Some(remote), WaitEnd::Elements { index, .. }) = (&mut client.remote, &served.end) {
            remote.popped = (client.requests, *index);
        }
        match served.end {
            // No element was taken for this client. An error would reach the application, whereas
            // a closed connection makes the client library reconnect to another node and block
            // again. Redis also just closes it at SHUTDOWN.
            WaitEnd::Reply(reply) if self.drain.is_stopping() && blocked::is_cancelled(&reply) => {
                client.end_hold();
                client.close_after_replies(ring);
            }
            WaitEnd::Elements { .. } if !is_open => {
                client.end_hold();
                client.close_after_replies(ring);
            }
            WaitEnd::Reply(reply) | WaitEnd::Elements { reply, .. } => {
                let is_recalled = client.remote.is_some_and(|it| it.version.is_none())
                    && blocked::is_cancelled(&reply);
                let reply = if is_recalled { remote::refuse_round(&mut client) } else { &reply };
                if reply.len() > SMALL_REPLY_BYTES {
                    self.gate.output.count_reply(ring, &mut client, reply.len(), &self.env);
                }
                client.note_popped(ring, reply.len());
                client.window.writes.end_round();
                client.end_hold();
                self.write(ring, &mut client, reply);
                self.resume(ring, &mut client);
            }
            WaitEnd::Denied { reply, denial } => {
                commands::deny_script(*denial, Some(&client.session), &self.users.view(&self.env));
                client.end_hold();
                self.write(ring, &mut client, &reply);
                self.resume(ring, &mut client);
            }
            // The end of this client's session has been proposed, or soon will be.
            WaitEnd::Again(_) if !is_open => {}
            // Its entry node sends it again, with the time that is left.
            WaitEnd::Again(_) if client.numbering.is_some() => {
                let reply = remote::refuse_round(&mut client);
                client.end_hold();
                self.write(ring, &mut client, reply);
                self.resume(ring, &mut client);
            }
            WaitEnd::Again(batch)
                if let Some(forwarding) = &mut self.forwarding
                    && forwarding.adopt(&mut client, &self.env) =>
            {
                forwarding.take_over_blocked(ring, &mut client, &batch, &self.env);
            }
            WaitEnd::Again(batch) => {
                client.lock = client.lock.map(|_| self.pass.ticket());
                for command in batch.commands() {
                    let call = (command.called(), command.database, &command.arguments[..]);
                    self.pass.push_blocking(&mut client, call);
                }
                self.pass.assign(&mut client, Source::Entry, &self.env);
            }
        }
        self.clients.put_back(client);
    }
}
