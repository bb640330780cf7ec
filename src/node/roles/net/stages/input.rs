//! Takes a client's bytes from the ring to the parser, when they arrive or when its hold ends.
//!
//! Whole requests are parsed in the ring's buffer. Only a request that is incomplete or has to wait
//! is copied to the client's input buffer, and the rest of a long argument is received there
//! directly. A client has that buffer only while it is not empty, so usually all clients take turns
//! with the same one, which stays in the CPU cache.
//!
//! What arrives while the client is on hold goes to its backlog, and takes the same path later.

use std::mem::MaybeUninit;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::CLIENT_INPUT_KEPT_BYTES;
use crate::net::ring::{AHEAD_BYTES_MAX, Connection, Ring};
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::partial_argument::CRLF_BYTES;
use crate::node::roles::net::client::waits::{
    Cause, Hold, PreReplication, Reason, Recheck, Waiter,
};
use crate::node::roles::net::gate::wake::Wake;
use crate::node::roles::net::memory::grants::Need;
use crate::node::roles::net::memory::{attachments, read_ahead};
use crate::numbers::Millis;

/// The rest of an argument of at least this length is received directly.
const DIRECT_ARGUMENT_BYTES_MIN: usize = 4 << 10;

/// A client must send this much of a request before memory is reserved for the rest, unless
/// memory is tight and it has a grant for that.
const RESERVE_AFTER_BYTES: usize = 8 << 10;

impl NetRole {
    pub(crate) fn receive(&mut self, ring: &mut Ring, client: &mut Client, bytes: &[u8]) {
        if !client.may_parse() {
            return self.read_ahead.add(ring, client, bytes, &self.env);
        }
        self.consume(ring, client, bytes);
        if !client.is_plain() {
            self.pass.expect_replies(client.window.expected_bytes(), &self.env);
        }
        if !client.input.is_empty() && client.may_parse() {
            self.receive_rest_of_argument(ring, client);
        }
    }

    /// Runs the client's input buffer, and then one chunk of its backlog.
    pub(crate) fn continue_input(&mut self, ring: &mut Ring, client: &mut Client) {
        match self.waits.resuming {
            Some(Cause::Credit) => self.reserve_for_partial_argument(ring, client),
            _ => self.parse_input(ring, client),
        }
        if client.may_parse()
            && let Some(chunk) = client.backlog.pop()
        {
            self.consume(ring, client, &chunk);
            self.read_ahead.on_consumed(ring, client, &self.env);
            if client.may_parse() && !client.backlog.is_empty() {
                self.waits.park(client, Cause::Yield.into(), &self.env);
            }
        }
    }

    /// Runs the commands that `bytes` completes, and keeps the rest.
    #[inline]
    fn consume(&mut self, ring: &mut Ring, client: &mut Client, mut bytes: &[u8]) {
        if client.partial_argument.is_some() {
            if self.attachments.receive(client, bytes, &self.env) {
                self.parse_input(ring, client);
            }
        } else if client.input.is_empty() {
            bytes = &bytes[self.parse(ring, client, bytes)..];
            if !bytes.is_empty() {
                client.input = std::mem::take(&mut self.scratch.input);
                client.input.extend_from_slice(bytes);
            } else if client.session.transaction.is_none() {
                return;
            }
        } else {
            self.reserve_input(ring, client, bytes.len());
            if !client.may_parse() {
                return;
            }
            client.input.extend_from_slice(bytes);
            self.parse_input(ring, client);
        }
        self.check_request_size(ring, client);
        if client.may_parse() {
            self.admit_rest(ring, client);
        }
    }

    /// Prepares for more of the client's request, or holds it until there is memory for that.
    #[inline]
    fn admit_rest(&mut self, ring: &mut Ring, client: &mut Client) {
        let Self { gate, grants, pool, waits, env, .. } = self;
        match pool.window.covers(client) || grants.ask_for_input(ring, client, &mut gate.room, env)
        {
            true => self.reserve_for_partial_argument(ring, client),
            false => waits.park(client, Cause::Credit.into(), env),
        }
    }

    /// If the client's input ends inside an argument, reserves memory for the rest: a separate
    /// buffer for a large argument, and otherwise room in the input buffer.
    #[inline]
    fn reserve_for_partial_argument(&mut self, ring: &mut Ring, client: &mut Client) {
        let Some(range) = client.parse.cut() else { return };
        if attachments::is_attached(range.len()) {
            let len = attachments::separable_len(client);
            if len.is_some_and(|len| self.admit_input(ring, client, len)) {
                attachments::separate(client);
            }
        } else if client.input.len() < range.end
            && (client.input.len() >= RESERVE_AFTER_BYTES || self.pool.window.bytes().is_some())
        {
            let missing = range.end + CRLF_BYTES - client.input.len();
            let capacity = client.input.capacity();
            self.reserve_input(ring, client, missing);
            if self.pool.window.bytes().is_some() && client.input.capacity() > capacity {
                // Untouched pages would look like free memory, and be granted again.
                client.input.spare_capacity_mut()[..missing].fill(MaybeUninit::new(0));
            }
        }
    }

    /// Makes room for `bytes` more input, if they are [admitted](Self::admit_input).
    fn reserve_input(&mut self, ring: &mut Ring, client: &mut Client, bytes: usize) {
        let needed = client.input.len() + bytes;
        if needed > client.input.capacity() && self.admit_input(ring, client, needed) {
            client.input.reserve(bytes);
        }
    }

    /// Whether the request that is arriving may allocate `bytes`. If not, it is abandoned.
    #[inline]
    fn admit_input(&mut self, ring: &mut Ring, client: &mut Client, bytes: usize) -> bool {
        let is_admitted = self.admit_request(ring, client, bytes).is_ok();
        if !is_admitted {
            client.abandon_request(&self.env);
        }
        is_admitted
    }

    /// An argument counts as soon as its length is known, so that it is never received in vain.
    fn check_request_size(&self, ring: &mut Ring, client: &mut Client) {
        let input_bytes = client.input.len().max(client.parse.cut().map_or(0, |it| it.end));
        let bytes = input_bytes + client.parse.long_bytes() + client.session.queued_bytes();
        if bytes > self.env.request_bytes_max() && ring.is_live(client.connection) {
            read_ahead::disconnect(ring, client, &self.env);
        }
    }

    fn receive_rest_of_argument(&mut self, ring: &mut Ring, client: &mut Client) {
        let received = if let Some(partial) = &mut client.partial_argument {
            partial.receive_rest(ring, client.connection)
        } else if let Some(cut) = client.parse.cut()
            && cut.len() >= DIRECT_ARGUMENT_BYTES_MIN
            && let missing @ 1.. = (cut.end + CRLF_BYTES).saturating_sub(client.input.len())
        {
            ring.receive_into(client.connection, &mut client.input, missing, AHEAD_BYTES_MAX)
        } else {
            0
        };
        if received > 0 {
            self.env.shared.clients.counters.input_bytes.fetch_add(received as u64, Relaxed);
            client.session.totals.received_bytes += received as u64;
            // The CRLF of a partial argument is still to come.
            if client.partial_argument.is_none() {
                self.parse_input(ring, client);
                self.check_request_size(ring, client);
            }
        }
    }

    /// Runs the commands in the client's input buffer.
    fn parse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        if client.input.is_empty() || !client.may_parse() {
            return;
        }
        let mut input = std::mem::take(&mut client.input);
        client.parsed_capacity = input.capacity();
        let consumed = self.parse(ring, client, &input);
        client.parsed_capacity = 0;
        input.drain(..consumed);
        if !input.is_empty() {
            if consumed > CLIENT_INPUT_KEPT_BYTES {
                input.shrink_to(2 * input.len());
            }
            client.input = input;
        } else if (self.scratch.input.capacity()..=CLIENT_INPUT_KEPT_BYTES)
            .contains(&input.capacity())
        {
            self.scratch.input = input;
        }
    }

    /// Dispatches a command with large arguments, which `bytes` does not include.
    #[cold]
    pub(super) fn dispatch_with_attachments(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Result<(), Reason> {
        self.adopt_plain_client(client);
        attachments::offer(client, argv, &mut self.pass);
        let dispatched = self.dispatch(ring, client, argv, bytes + client.parse.long_bytes());
        attachments::withdraw(client, &mut self.pass);
        dispatched
    }
}

/// Resuming clients on hold.
impl NetRole {
    /// Resumes a client if it is on hold for this reason.
    pub(crate) fn release(&mut self, ring: &mut Ring, connection: Connection, reason: &Hold) {
        if let Some(mut client) =
            self.waits.release(&mut self.clients, connection, reason, &self.env)
        {
            self.resume(ring, &mut client);
            self.clients.put_back(client);
        }
        self.check_growth(ring);
    }

    /// Runs the buffered commands of a client whose hold has ended.
    pub(crate) fn resume(&mut self, ring: &mut Ring, client: &mut Client) {
        self.buffers.check_output(ring, client, &self.env);
        // The ring reports a closed connection only after its last operation has completed.
        if ring.is_live(client.connection) {
            self.continue_input(ring, client);
            client.close_if_done(ring);
        }
    }

    /// The other members have taken or refused the attachments of this client's next command.
    pub(crate) fn on_pre_replicated(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        is_refused: bool,
    ) {
        let Some(client) = self.clients.get_mut(connection) else { return };
        client.pre_replication =
            if is_refused { PreReplication::Refused } else { PreReplication::Done };
        self.release(ring, connection, &Hold::PreReplication);
    }

    /// Resumes the clients whose wait has ended, in the queues that are rechecked at this point.
    #[inline]
    pub(crate) fn recheck(&mut self, ring: &mut Ring, point: Recheck) {
        if !self.waits.is_empty() {
            point.causes().for_each(|cause| self.resume_queue(ring, cause));
        }
    }

    /// Resumes the clients of a queue in order, until one has to keep waiting. Each gets one turn.
    #[inline(never)]
    pub(crate) fn resume_queue(&mut self, ring: &mut Ring, cause: Cause) {
        for _ in 0..self.waits.of(cause).len() {
            let Self { gate, clients, pass, forwarding, waits, env, .. } = self;
            let wake = Wake { gate, clients, pass, forwarding: forwarding.as_deref(), env };
            let first = waits.of(cause).front().copied();
            let Some(first) = first.filter(|it| wake.resumes(cause, *it)) else { return };
            waits.resuming = Some(cause);
            self.release(ring, first.connection, &Hold::Queued(cause));
            self.waits.resuming = None;
        }
    }

    /// Ends the holds whose end no message announces.
    #[inline]
    pub(crate) fn resume_due(&mut self, ring: &mut Ring) {
        if self.read_ahead.is_check_due(&self.env) {
            self.check_stalled(ring);
        }
        self.recheck(ring, Recheck::TurnStart);
        if self.env.shared.jobs.long_script.is_refusing() {
            self.recheck(ring, Recheck::OnRelief);
        }
        while let Some(connection) =
            self.gate.script_reads.pop_unpaused(&self.gate.pause, &self.env)
        {
            self.resubmit_deferred(connection);
        }
    }

    /// Resumes the clients whose requests or replies now fit. Returns whether there were any.
    #[cold]
    pub(crate) fn resume_granted(&mut self, ring: &mut Ring) -> bool {
        self.memory().update_charge(ring);
        self.grants.begin_scan(ring, &self.clients, &self.env);
        let mut has_resumed = false;
        while let Some((connection, need)) =
            self.grants.grant_next(ring, &mut self.clients, &mut self.gate.room, &self.env)
        {
            has_resumed = true;
            match need {
                Need::Reply => self.resubmit_deferred(connection),
                Need::Input => {
                    self.waits.resuming = Some(Cause::Credit);
                    self.release(ring, connection, &Hold::Queued(Cause::Credit));
                    self.waits.resuming = None;
                }
            }
        }
        has_resumed
    }

    #[cold]
    fn check_stalled(&mut self, ring: &mut Ring) {
        for connection in self.read_ahead.check(ring, &mut self.clients, &self.env) {
            let Some(mut client) = self.clients.take(connection) else { continue };
            self.on_hang_up(ring, &mut client);
            read_ahead::read_to_end(ring, &mut client, &self.env);
            self.clients.put_back(client);
        }
    }

    /// Resumes the clients whose slots are no longer held.
    #[cold]
    pub(crate) fn resume_settled(&mut self, ring: &mut Ring) {
        for Waiter { connection, .. } in self.waits.of(Cause::SlotMoving).clone() {
            if !self
                .clients
                .get(connection)
                .is_some_and(|it| self.gate.sharding.holds(it.awaited_slot))
            {
                self.release(ring, connection, &Hold::Queued(Cause::SlotMoving));
            }
        }
    }

    /// Resumes the held clients if there is a leader, and otherwise refuses the overdue ones.
    #[cold]
    pub(crate) fn on_leaderless(&mut self, ring: &mut Ring, clock_ms: Option<Millis>) {
        // A stopping node leaves all timeouts to the raft role, which shortens them.
        self.env.leaderless_ms = clock_ms.filter(|_| !self.drain.is_stopping());
        self.recheck(ring, Recheck::OnLeaderNews);
        while let Some(&first) = self.waits.of(Cause::NoLeader).front()
            && first.deadline.has_passed(&self.env)
        {
            let (Self { waits, clients, env, .. }, hold) =
                (&mut *self, Hold::Queued(Cause::NoLeader));
            let Some(mut client) = waits.release(clients, first.connection, &hold, env) else {
                continue;
            };
            client.await_replies();
            self.refuse_input(ring, &mut client);
            self.clients.put_back(client);
        }
    }

    /// Refuses the rest of the client's input for lack of a leader.
    pub(crate) fn refuse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        self.gate.outage.refuse(client, &mut self.waits, &self.env);
        if *client.hold() == Hold::Barrier && client.outstanding == 0 {
            client.end_hold();
            self.resume(ring, client);
        }
    }
}
