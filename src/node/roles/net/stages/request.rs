//! The way of a request through the role, from top to bottom. For a SET:
//!
//! 1. [`NetRole::on_received`] gets its bytes, and `input` keeps whatever cannot be parsed yet.
//! 2. [`NetRole::parse`] finds its arguments. If it has to wait, the client is put on hold here.
//! 3. [`NetRole::serve`] asks the gate, and [`NetRole::run`] adds the command to the pass.
//! 4. [`NetRole::turn`] submits the pass to the raft and apply roles.
//! 5. [`NetRole::deliver`] gets the pass back, and sends each client its part of the replies.
//!
//! `argv` is a whole command, starting with its name, and `bytes` is its size on the wire.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering::Relaxed;

use smallvec::SmallVec;

use crate::base::shared_bytes::STORED_IN_PLACE_LEN_MIN;
use crate::engine::base::error::CommandError;
use crate::engine::command::{lookup, spec};
use crate::level::Feature;
use crate::net::resp::{Arguments, Limits, ParseState, Parsed, ProtocolError, parse, scan, skip};
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::NetRole;
use crate::node::roles::net::client::verdict::{Halt, Request};
use crate::node::roles::net::client::waits::{Hold, PreReplication, Reason};
use crate::node::roles::net::client::{Client, Closing};
use crate::node::roles::net::gate::{self, Action};
use crate::node::roles::net::memory::pool::ADMITTED_BYTES_MIN;
use crate::node::roles::net::memory::{request_size, sealing};
use crate::node::shared::session::{ListenerKind, ReplyMode};

impl NetRole {
    pub(crate) fn on_received(&mut self, ring: &mut Ring, connection: Connection, bytes: &[u8]) {
        let Some(mut client) = self.clients.take(connection) else {
            if self.is_link(connection) {
                self.on_link_received(ring, connection, bytes);
            }
            return;
        };
        client.session.active_at_ms = self.env.now.monotonic_ms;
        self.env.shared.clients.counters.input_bytes.fetch_add(bytes.len() as u64, Relaxed);
        client.session.totals.received_bytes += bytes.len() as u64;
        if !client.has_sent {
            self.on_first_bytes(ring, &mut client, bytes);
        }
        self.maintenance.on_request(ring, &mut client, &self.env);
        // Bytes that follow the last accepted command are dropped.
        if client.closing == Closing::No {
            self.receive(ring, &mut client, bytes);
        }
        if client.receive_buffer.is_due(client.session.totals.received_bytes) {
            self.grow_receive_buffer(ring, &mut client);
        }
        self.clients.put_back(client);
        self.check_growth(ring);
    }

    /// Runs the commands at the start of `input`. Returns the number of bytes consumed.
    pub(super) fn parse(&mut self, ring: &mut Ring, client: &mut Client, input: &[u8]) -> usize {
        let mut found = std::mem::take(&mut self.scratch.argv);
        let (mut consumed, seals) = (0, self.sealing.prepare(ring, client));
        while client.may_parse() && consumed < input.len() {
            match self.parse_one(ring, client, &input[consumed..], &mut found) {
                Ok(Some(bytes)) => consumed += bytes,
                Ok(None) => break,
                Err(reason) => self.waits.park(client, reason, &self.env),
            }
        }
        if consumed < input.len() && matches!(client.hold(), Hold::Blocking) {
            self.chain_writes(ring, client, &input[consumed..], &mut found);
        }
        if seals {
            sealing::seal(client, &mut self.pass);
        }
        found.drop_long();
        self.scratch.argv = found;
        consumed
    }

    /// Returns the number of bytes consumed, or `None` if the request is incomplete.
    #[inline(always)]
    fn parse_one(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        input: &[u8],
        found: &mut Arguments,
    ) -> Result<Option<usize>, Reason> {
        if client.parse.is_skipping() {
            return self.skip_abandoned(ring, client, input);
        }
        gate::check_client(client, &self.pass, &self.waits, &self.env)?;
        let limits = client.request_limits(&self.env);
        if input.len() >= ADMITTED_BYTES_MIN
            && let ControlFlow::Break(consumed) =
                self.admit_references(ring, client, input, &limits)?
        {
            return Ok(consumed);
        }
        let bytes = match parse(input, &limits, &mut client.parse, found) {
            Ok(Parsed::Request { consumed }) => consumed,
            Ok(Parsed::Empty { consumed }) => {
                client.numbering.iter_mut().for_each(|it| it.acknowledge());
                return Ok(Some(consumed));
            }
            Ok(Parsed::Incomplete) => return Ok(None),
            Err(error) => {
                self.reject_malformed(ring, client, error);
                return Ok(Some(input.len()));
            }
        };
        let replies = client.session.replies;
        if replies != ReplyMode::On {
            gate::advance_reply_mode(client)?;
        }
        let mut argv = SmallVec::new();
        found.fill(input, &mut argv);
        let has_attachments = client.parse.has_long();
        let dispatched = match has_attachments {
            true => self.dispatch_with_attachments(ring, client, &argv, bytes),
            false => self.dispatch(ring, client, &argv, bytes),
        };
        if let Err(reason) = dispatched {
            if replies == ReplyMode::SkipNext {
                // The command is parsed again, and its reply must still be skipped.
                client.session.replies = replies;
            }
            return Err(reason);
        }
        if client.session.tracking.is_some() {
            client.session.end_caching(argv[0]);
        }
        if has_attachments {
            client.parse.drop_long();
        }
        client.requests += 1;
        Ok(Some(bytes))
    }

    /// Makes room for parsing the request at the start of `input`. If it must not be parsed, breaks
    /// with the number of bytes consumed, or with `None` if it is incomplete.
    #[cold]
    fn admit_references(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        input: &[u8],
        limits: &Limits,
    ) -> Result<ControlFlow<Option<usize>>, Reason> {
        let bytes = request_size::reference_bytes(input);
        if bytes < ADMITTED_BYTES_MIN {
            return Ok(ControlFlow::Continue(()));
        }
        let consumed = match scan(input, limits, &mut client.parse) {
            Ok(Parsed::Request { consumed } | Parsed::Empty { consumed }) => consumed,
            Ok(Parsed::Incomplete) => return Ok(ControlFlow::Break(None)),
            Err(error) => {
                self.reject_malformed(ring, client, error);
                return Ok(ControlFlow::Break(Some(input.len())));
            }
        };
        if self.admit_request(ring, client, bytes).is_ok() {
            return Ok(ControlFlow::Continue(()));
        }
        self.reject_oversized(ring, client)?;
        Ok(ControlFlow::Break(Some(consumed)))
    }

    /// Like [`Self::parse_one`], for a request that has stopped fitting into memory as it arrived.
    #[cold]
    fn skip_abandoned(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        input: &[u8],
    ) -> Result<Option<usize>, Reason> {
        match skip(input, &client.request_limits(&self.env), &mut client.parse) {
            Ok(Parsed::Incomplete) => Ok(None),
            Ok(Parsed::Empty { consumed }) => Ok(Some(consumed)),
            Ok(Parsed::Request { consumed }) => {
                gate::check_client(client, &self.pass, &self.waits, &self.env)?;
                self.reject_oversized(ring, client)?;
                Ok(Some(consumed))
            }
            Err(error) => {
                self.reject_malformed(ring, client, error);
                Ok(Some(input.len()))
            }
        }
    }

    /// Answers a request without having parsed it.
    fn reject_oversized(&mut self, ring: &mut Ring, client: &mut Client) -> Result<(), Reason> {
        gate::advance_reply_mode(client)?;
        self.reject(ring, client, &CommandError::RequestTooLarge.to_string());
        (client.parse, client.pre_replication) = (ParseState::default(), PreReplication::Due);
        client.requests += 1;
        Ok(())
    }

    #[cold]
    fn reject_malformed(&mut self, ring: &mut Ring, client: &mut Client, error: ProtocolError) {
        self.reply(ring, client, |reply| reply.error_text(&format!("ERR {error}")));
        client.close_after_replies(ring);
    }

    /// Adds the writes behind the blocking command that the client has just added to its pass, as
    /// `client::chain` describes. `input` follows that command, and is not consumed.
    #[inline(never)]
    fn chain_writes(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        input: &[u8],
        found: &mut Arguments,
    ) {
        if !self.may_chain(client) {
            return;
        }
        let limits = client.request_limits(&self.env);
        let mut end = 0;
        // A full pass is submitted at once, which ends the chain.
        while client.chain.has_room() && client.last_write == self.pass.ticket() {
            // A larger request looks incomplete, and takes the usual path.
            let next = &input[end..input.len().min(end + STORED_IN_PLACE_LEN_MIN)];
            let parsed = parse(next, &limits, &mut ParseState::default(), found);
            let Ok(Parsed::Request { consumed: bytes }) = parsed else { return };
            let mut argv = SmallVec::new();
            found.fill(next, &mut argv);
            let Some(id) = lookup(argv[0]).filter(|_| !self.stats.is_large(bytes)) else { return };
            let request = Request { id, spec: spec(id), argv: &argv, bytes };
            let Self { gate, pass, forwarding, waits, users, pool, drain, env, .. } = self;
            let context = gate::Context { ring, pass, forwarding, waits, users, pool, drain, env };
            if !gate.admits_chained(client, request, context) {
                return;
            }
            end += bytes;
            client.chain.push(id, end);
            pass.add_chained(client, request, env);
        }
    }

    /// A chained command may be skipped, so nothing else may keep a record of it.
    fn may_chain(&self, client: &Client) -> bool {
        self.env.shared.level().has(Feature::Chains)
            && self.forwarding.is_none()
            && self.env.settings.renames.is_empty()
            && !self.monitor.is_active()
            && !client.gets_pushes()
            && client.lock.is_none()
            && client.session.replies == ReplyMode::On
    }

    /// Precondition: `argv` is not empty.
    pub(super) fn dispatch(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Result<(), Reason> {
        if client.session.face == ListenerKind::Discovery {
            let copies = request_size::copy_bytes(client, argv, bytes);
            match self.admit_request(ring, client, copies) {
                Ok(()) => self.run_discovery(ring, client, argv),
                Err(error) => self.reject(ring, client, &error.to_string()),
            }
            return Ok(());
        }
        if !self.env.settings.renames.is_empty() {
            return self.dispatch_renamed(ring, client, argv, bytes);
        }
        self.serve(ring, client, argv, bytes)
    }

    /// Looks a command up by its original name, and acts on the gate's verdict.
    #[inline(always)]
    pub(super) fn serve(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Result<(), Reason> {
        let Some(id) = lookup(argv[0]) else {
            return self.dispatch_unknown(ring, client, argv, bytes);
        };
        let request = Request { id, spec: spec(id), argv, bytes };
        if bytes >= ADMITTED_BYTES_MIN {
            return self.serve_large(ring, client, request);
        }
        let Self { gate, pass, forwarding, waits, users, pool, drain, env, .. } = self;
        let context = gate::Context { ring, pass, forwarding, waits, users, pool, drain, env };
        match gate.decide(client, request, context) {
            Ok(action) => self.run(ring, client, request, action),
            Err(Halt::Wait(reason)) => return Err(reason),
            Err(Halt::Refuse(refusal)) => self.refuse(ring, client, request, refusal),
        }
        Ok(())
    }

    /// The rest of [`Self::serve`] for a request whose copies need memory first.
    #[cold]
    #[inline(never)]
    fn serve_large(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        request: Request<'_>,
    ) -> Result<(), Reason> {
        let Self { gate, pass, forwarding, waits, users, pool, drain, env, .. } = self;
        let context = gate::Context { ring, pass, forwarding, waits, users, pool, drain, env };
        let verdict = gate.decide_large(client, request, context).and_then(|action| {
            let copies = request_size::copy_bytes(client, request.argv, request.bytes);
            self.admit_request(ring, client, copies)?;
            Ok(action)
        });
        match verdict {
            Ok(action) => {
                self.gate.room.redeem(client, &mut self.pass, &self.env);
                self.run(ring, client, request, action);
            }
            Err(Halt::Wait(reason)) => return Err(reason),
            Err(Halt::Refuse(refusal)) => self.refuse(ring, client, request, refusal),
        }
        client.pre_replication = PreReplication::Due;
        Ok(())
    }

    /// The point of no return: the request is never parsed again.
    #[inline(always)]
    fn run(&mut self, ring: &mut Ring, client: &mut Client, request: Request<'_>, action: Action) {
        match action {
            Action::Submit => self.pass.add_command(client, request, &self.env),
            Action::SubmitAsRead => self.pass.add_script_read(client, request, &self.env),
            Action::ChangeUsers => self.submit_user_change(client, request),
            Action::Queue => self.queue(ring, client, request),
            Action::Session(command) => self.run_session_command(ring, client, request, command),
            Action::Local(command) => self.run_local(ring, client, request, command),
            Action::Kill { has_killed } => {
                return self.answer_kill(ring, client, request, has_killed);
            }
            // Its remote session counts it in the statistics.
            Action::Forward { plan, added_bytes } => {
                return self.run_forwarded(ring, client, request, plan, added_bytes);
            }
        }
        self.note_command(client, request, matches!(action, Action::Queue));
        self.stats.log_if_large(request.bytes, &client.session, request.argv, &self.env);
        self.pass.count_processed();
    }

    /// Records a command in its session, and reports it to monitors.
    #[inline(always)]
    pub(super) fn note_command(
        &mut self,
        client: &mut Client,
        request: Request<'_>,
        is_queued: bool,
    ) {
        if self.monitor.is_active() && !is_queued && client.remote.is_none() {
            self.monitor.record(client, request.spec, request.argv, &self.env);
        }
        client.session.last_command = Some(request.id);
        client.session.commands += 1;
    }
}
