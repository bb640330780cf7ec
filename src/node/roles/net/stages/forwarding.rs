//! Connects [`Forwarding`] to the other stages: hands it requests, and passes the events of its
//! channels to plain clients and remote sessions.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::command::batch::Batch;
use crate::engine::command::{Handler, spec};
use crate::engine::state::blocked::WaitEnd;
use crate::engine::state::sessions::notes::Event;
use crate::net::ring::channels::{ChannelEvent, LOOPBACK};
use crate::net::ring::{Connection, Ring};
use crate::net::socket::UNIX_ADDRESS;
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::plain::{PlainClient, RemoteSession};
use crate::node::roles::net::client::verdict::{Refusal, Request};
use crate::node::roles::net::client::waits::{Cause, Hold, Reason, Recheck, Waiter};
use crate::node::roles::net::client::{Client, Closing};
use crate::node::roles::net::features::tracking;
use crate::node::roles::net::forwarding::hosting::Withheld;
use crate::node::roles::net::forwarding::plain_client::Context;
use crate::node::roles::net::forwarding::plan::Plan;
use crate::node::roles::net::forwarding::remote::{self, Host};
use crate::node::roles::net::forwarding::{Forwarding, LOOPBACK_ROUNDS_MAX, delivery, messages};
use crate::node::roles::net::gate::admission;
use crate::node::roles::net::gate::output;
use crate::node::roles::net::memory::pool::ADMITTED_BYTES_MIN;
use crate::node::roles::net::pass::proposals;
use crate::node::roles::net::upstream::End;
use crate::node::roles::net::upstream::protocol::MESSAGES;
use crate::node::roles::net::upstream::reader::replies_in;
use crate::node::shared::contact::login::LINK_PERMISSION;
use crate::node::shared::mail::Undelivered;
use crate::node::shared::session::{FORWARDED_LIBRARY, ListenerKind, Session};

impl NetRole {
    #[inline]
    pub(super) fn forwarding(&mut self) -> &mut Forwarding {
        self.forwarding.as_mut().expect("invariant: only a role that forwards gets here")
    }

    /// Returns whether the client's commands are forwarded.
    pub(super) fn adopt_plain_client(&mut self, client: &mut Client) -> bool {
        self.forwarding.as_mut().is_some_and(|it| it.adopt(client, &self.env))
    }

    #[inline(never)]
    pub(super) fn run_forwarded(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        request: Request<'_>,
        plan: Plan,
        added_bytes: usize,
    ) {
        if let Err(error) = self.admit_request(ring, client, added_bytes) {
            return self.refuse(ring, client, request, Refusal::Inadmissible(error));
        }
        match plan {
            Plan::Queue => self.queue(ring, client, request),
            Plan::Multi | Plan::Exec(_) if let Handler::Session(command) = request.spec.handler => {
                self.run_session_command(ring, client, request, command);
                // An EXEC can fail before it has sent anything.
                self.forwarding.iter_mut().for_each(|it| it.recount(ring, client, &self.env));
            }
            _ => {
                let Self { forwarding: Some(forwarding), pass, env, .. } = self else { return };
                if let Err(error) =
                    forwarding.start(ring, client, request, plan, pass.ticket(), env)
                {
                    self.reply(ring, client, |reply| reply.error(&error));
                }
            }
        }
        self.note_command(client, request, matches!(plan, Plan::Queue));
    }

    /// Runs a subcommand of RAFT.FORWARD.
    pub(super) fn run_forwarding_command(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        arguments: &[&[u8]],
    ) -> Result<(), Reason> {
        let Self { forwarding, gate, pass, users, stats, env, .. } = self;
        if let Some((remote, forwarding)) = client.remote.zip(forwarding.as_ref()) {
            let host = Host { pass, users, stats, databases: gate.sharding.databases(env), env };
            let reply = forwarding.run_subcommand(ring, client, remote, arguments, host)?;
            self.write(ring, client, &reply);
            return Ok(());
        }
        // A link can act as any user, so it needs the permission and the proof of a node.
        let permission = spec(proposals::command_id(LINK_PERMISSION[0]));
        let refusal = admission::refusal(&client.session, permission, &LINK_PERMISSION, users, env);
        if let ([MESSAGES, arguments @ ..], None) = (arguments, &refusal) {
            match messages::serve(arguments, env) {
                Ok(reply) => self.write(ring, client, &reply),
                Err(error) => self.reply(ring, client, |reply| reply.error(&error)),
            }
            return Ok(());
        }
        let accept =
            || remote::accept_link(forwarding.as_deref_mut(), ring, client, arguments, pass, env);
        if let Err(error) = refusal.map_or_else(accept, Err) {
            client.abort_transaction();
            self.reply(ring, client, |reply| reply.error(&error));
        } else if let Some(socket) = ring.socket(client.connection) {
            client.receive_buffer.exempt(socket);
        }
        Ok(())
    }

    /// Reports a changed tracking mode. For a plain client, the next reply waits until all shards
    /// have it.
    #[inline]
    pub(super) fn report_tracking(&mut self, ring: &mut Ring, client: &mut Client) {
        if client.session.tracking_changed
            && client.is_plain()
            && client.outstanding == 0
            && client.exec.is_none()
            && let Some(forwarding) = &mut self.forwarding
        {
            forwarding.sync_session(ring, client, &self.env);
        }
        tracking::report_change(client, &self.env);
    }

    /// Runs before a pass is submitted. Returns whether there was any work.
    pub(crate) fn forward(&mut self, ring: &mut Ring) -> bool {
        self.tend_links(ring);
        let now_ms = self.env.now.monotonic_ms;
        let polled = self.forwarding().take_polled(now_ms);
        for &connection in polled.iter().flatten() {
            self.update_plain_client(ring, connection, |plain, _| plain.is_polled = false);
        }
        let Self { forwarding, clients, env, .. } = self;
        let next = forwarding.as_mut().and_then(|it| it.gathering.pop_next(ring, clients, env));
        if let Some(next) = next {
            self.update_plain_client(ring, next, |plain, _| plain.awaits_turn = false);
        }
        let are_loans_due = self.forwarding().take_loans_due(now_ms);
        Recheck::BeforeFlush.causes().for_each(|cause| {
            self.resume_queue(ring, cause);
            if self.forwarding().take_freed_shards(cause) || are_loans_due {
                self.resume_overtaking(ring, cause);
            }
        });
        let rounds = (0..LOOPBACK_ROUNDS_MAX).take_while(|_| self.flush_channels(ring)).count();
        self.forwarding.iter_mut().for_each(|it| it.end_turn(rounds, &self.waits));
        rounds > 0 || polled.is_some()
    }

    /// Resumes the clients that may overtake the others that wait for forwarding memory.
    fn resume_overtaking(&mut self, ring: &mut Ring, cause: Cause) {
        for Waiter { connection, .. } in self.waits.of(cause).clone() {
            let both = self.forwarding.as_mut().zip(self.clients.get(connection));
            if both.is_some_and(|(forwarding, client)| {
                forwarding.lets_pass(ring, client, cause, &self.env)
            }) {
                self.release(ring, connection, &Hold::Queued(cause));
            }
        }
    }

    fn tend_links(&mut self, ring: &mut Ring) {
        while let Some(link) = self.forwarding().upgraded.pop() {
            self.remove_client(link);
            ring.limit_receives(link, None);
        }
        while let Some((link, name)) = self.forwarding().links.closed.pop() {
            for channel in self.forwarding().links.multiplexer.remove_link(ring, link) {
                self.remove_client(channel);
                self.on_upstream_ended(ring, channel, End::Lost);
            }
            self.release_withheld(ring, link, false);
            name.into_iter().for_each(|link| self.pass.add_event(Event::Close { link }, &self.env));
        }
        while let Some(forwarding) = &mut self.forwarding
            && let Some((link, input)) = forwarding.next_connected(ring, &self.env)
        {
            self.on_link_received(ring, link, &input);
        }
        let Self { forwarding: Some(forwarding), users, drain, env, .. } = self else { return };
        forwarding.links.lend_keepalives(ring, env);
        if !forwarding.tick(ring, users, drain, env) {
            return;
        }
        for link in forwarding.links.silent(env) {
            self.release_withheld(ring, link, false);
        }
        let Self { forwarding: Some(forwarding), env, .. } = self else { return };
        forwarding.report_to_hosts(ring, &mut self.clients, env);
        for session in forwarding.recall_blocked(&mut self.clients, env) {
            self.cleanup.try_unblock(session);
        }
        if env.shared.clients.counters.tracking.load(Relaxed) > 0 {
            self.tend_tracking(ring);
        }
    }

    /// Sends the popped elements that have waited for this link, or puts them back.
    #[cold]
    fn release_withheld(&mut self, ring: &mut Ring, link: Connection, is_alive: bool) {
        for Withheld { channel, mut served, .. } in self.forwarding().take_withheld(link) {
            if let (&WaitEnd::Elements { index, .. }, false) = (&served.end, is_alive) {
                self.blocked
                    .add_undelivered([Undelivered { session: served.session.number, index }]);
                served.end = WaitEnd::Again(Batch::default());
            }
            self.on_unblocked(ring, channel, served);
        }
        self.blocked.return_undelivered(&mut self.pass, &self.env);
    }

    fn tend_tracking(&mut self, ring: &mut Ring) {
        let tracking = self.clients.iter().filter(|it| it.session.tracking.is_some());
        for connection in Vec::from_iter(tracking.map(|it| it.connection)) {
            let Some(mut client) = self.clients.take(connection) else { continue };
            let is_plain = self.adopt_plain_client(&mut client);
            self.clients.put_back(client);
            if is_plain {
                self.update_plain_client(ring, connection, PlainClient::tend_tracking);
            }
        }
    }

    /// Returns whether any channel had work.
    fn flush_channels(&mut self, ring: &mut Ring) -> bool {
        let Self { forwarding: Some(forwarding), pool, env, .. } = self else { return false };
        let Some(flushed) = forwarding.flush(ring, &pool.window, env) else { return false };
        flushed.drained.iter().for_each(|channel| self.on_drained(ring, *channel));
        self.on_link_received(ring, LOOPBACK, &flushed.loopback);
        self.forwarding().reuse(flushed);
        true
    }

    pub(super) fn on_link_received(&mut self, ring: &mut Ring, link: Connection, mut bytes: &[u8]) {
        let now_ms = self.env.now.monotonic_ms;
        self.forwarding().links.note_input(link, now_ms);
        while let Some(event) =
            self.forwarding().links.multiplexer.next_event(ring, link, &mut bytes)
        {
            if let ChannelEvent::Ended(channel) | ChannelEvent::Closed(channel) = event
                && let Some(Client { numbering: Some(it), .. }) = self.clients.get_mut(channel)
            {
                it.is_ended = true;
            }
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
                ChannelEvent::Urgent(it, is_urgent) => {
                    let remote = self.clients.get_mut(it).and_then(|it| it.remote.as_mut());
                    remote.into_iter().for_each(|it| it.is_urgent = is_urgent);
                    for cause in output::CAUSES.into_iter().filter(|_| is_urgent) {
                        self.release(ring, it, &Hold::Queued(cause));
                    }
                }
                ChannelEvent::Wanted(it) => {
                    self.clients.get_mut(it).into_iter().for_each(Client::note_progress)
                }
                ChannelEvent::GoAway => self.forwarding().links.retire(link),
                ChannelEvent::Ping => self.forwarding().links.on_ping(ring, link),
            }
        }
        if !self.forwarding().withheld.is_empty() {
            self.release_withheld(ring, link, true);
        }
        self.forwarding().links.close_if_done(ring, link);
    }

    /// Remote sessions do not count towards `maxclients`, since their clients do on their nodes.
    fn adopt_remote_session(&mut self, ring: &mut Ring, link: Connection, channel: Connection) {
        let is_local = link == LOOPBACK;
        if !self.forwarding().links.is_inbound(link) {
            return ring.close(link);
        }
        if !is_local && (self.drain.is_stopping() || self.pool.is_full()) {
            return ring.close_after_flush(channel);
        }
        ring.start_metering(channel, 0);
        ring.limit_receives(channel, self.pool.window.bytes());
        let (id, now_ms) = (self.env.shared.net.client_ids.take(), self.env.now.monotonic_ms);
        let user = self.users.for_listener(ListenerKind::Data).default_user();
        let mut session = Session::new(id, UNIX_ADDRESS, UNIX_ADDRESS, user, now_ms);
        (session.authenticated, session.forwarded_for) = (true, Some(0));
        session.library_name = FORWARDED_LIBRARY.to_vec();
        let remote = Some(RemoteSession { is_local, ..RemoteSession::default() });
        let client = Client::new(channel, session);
        self.clients.insert(Client { has_sent: true, is_over_limit: true, remote, ..client });
        self.env.shared.net.remote_sessions.fetch_add(1, Relaxed);
    }

    fn on_upstream_received(&mut self, ring: &mut Ring, channel: Connection, bytes: &[u8]) {
        let Some(&connection) = self.forwarding().clients.get(&channel) else { return };
        self.update_plain_client(ring, connection, |plain, _| {
            let upstream = plain.upstreams.iter_mut().find_map(|it| it.with_channel(channel));
            upstream.into_iter().for_each(|upstream| upstream.receive(bytes));
        });
    }

    fn on_upstream_ended(&mut self, ring: &mut Ring, channel: Connection, end: End) {
        let Some(connection) = self.forwarding().clients.remove(&channel) else { return };
        let is_leaving = |it: &Client| it.session.is_blocked && it.closing != Closing::No;
        let is_leaving = self.clients.get(connection).is_some_and(is_leaving);
        self.update_plain_client(ring, connection, |plain, context| {
            plain.on_channel_ended(context, channel, end, is_leaving);
        });
    }

    /// The client has read its output.
    pub(super) fn on_plain_drained(&mut self, ring: &mut Ring, connection: Connection) {
        let plain = self.clients.get(connection).and_then(|client| client.plain.as_ref());
        if plain.is_some_and(|plain| plain.upstreams.iter().any(|upstream| upstream.is_paused)) {
            self.update_plain_client(ring, connection, |_, context| {
                context.forwarding.is_due = true
            });
        }
    }

    /// Applies a change to a client in the table, and does all that follows from it.
    #[inline]
    fn update_plain_client(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        change: impl FnOnce(&mut PlainClient, &mut Context<'_>),
    ) {
        let Some(forwarding) = &mut self.forwarding else { return };
        let Some(mut client) = self.clients.take(connection) else { return };
        let (plain, mut context) = forwarding.context(ring, &mut client, &self.env);
        change(plain, &mut context);
        while self.deliver_forwarded(ring, client) {
            let Some(same) = self.clients.take(connection) else { return };
            client = same;
        }
    }

    /// Returns whether it has sent invalidations, for which further replies may have waited.
    fn deliver_forwarded(&mut self, ring: &mut Ring, mut client: Box<Client>) -> bool {
        if client.session.is_blocked {
            delivery::close_if_gone(ring, &mut client);
        }
        let (connection, bytes) =
            (client.connection, delivery::prepare_merge(&mut client, &self.env));
        let is_open = ring.is_live(connection)
            && (bytes < ADMITTED_BYTES_MIN || self.memory().admit(ring, &mut client, bytes));
        let Self { forwarding, clients, pass, buffers, pool, scratch, env, .. } = self;
        let Some(forwarding) = forwarding.as_mut().filter(|_| is_open) else {
            clients.put_back(client);
            return false;
        };
        forwarding.write_replies(ring, &mut client, &mut scratch.reply.buffer, &pool.window, env);
        buffers.check_output(ring, &mut client, env);
        if let Some(plain) = client.plain.as_mut().filter(|it| !it.notices.script_lines.is_empty())
        {
            for line in
                std::mem::take(&mut plain.notices.script_lines).split_inclusive(|it| *it == b'\n')
            {
                self.monitor.record_script_lines(connection, line.trim_ascii_start());
            }
        }
        let settled = forwarding.settle(ring, &mut client, env);
        clients.put_back(client);
        for message in replies_in(&settled.invalidations) {
            forwarding.invalidate(ring, connection, message, clients, pass, env);
        }
        match settled.exec_reply {
            Some(reply) => self.on_exec_reply(ring, connection, &reply),
            None if settled.is_released => self.release(ring, connection, &Hold::Barrier),
            None => self.check_growth(ring),
        }
        !settled.invalidations.is_empty()
    }
}
