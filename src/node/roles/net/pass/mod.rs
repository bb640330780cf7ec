//! The pass: the commands that one net role batches and submits together.
//!
//! The writes of a pass become one log entry, and its reads bypass the log. A list of *steps*
//! records the order of arrival: each step is a run of one client's writes, reads or canned
//! replies. A canned reply is one that the net role has already produced, but that must not
//! overtake the client's earlier replies.
//!
//! A pass is submitted even while an earlier one is in flight. Holding it back would save no
//! wake-ups and would slow down reads.
//!
//! With read leases, a read need not wait for other clients' writes. The reads of clients that have
//! nothing else in flight are then *independent*: they are submitted separately, just before the
//! rest of the pass, and may be answered before earlier passes. The exception is a write that is
//! acknowledged before it commits, which no read may [overtake](Pass::order_later_reads).

mod notes;
pub(super) mod proposals;
pub(super) mod reply_buffer;

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{
    BATCH_BYTES_MAX, BATCH_WRITTEN_BYTES_MAX, REPLIES_KEPT_BYTES, SPARE_PASSES_MAX,
};
use crate::base::shared_bytes::STORED_IN_PLACE_LEN_MIN;
use crate::engine::base::reply::Protocol;
use crate::engine::command::batch::{Batch, Called};
use crate::engine::command::table::is_light;
use crate::engine::command::{CommandId, Flags};
use crate::engine::state::pubsub::Change;
use crate::net::ring::Connection;
use crate::node::host::clock::nanoseconds;
use crate::node::shared::mail::{ClientChange, Pending, Source, Step, ToApply, ToRaft, Wants};
use crate::numbers::Ticket;
use crate::raft::types::Payload;

use super::client::verdict::Request;
use super::client::{Client, pipeline};
use super::env::{Env, Mailboxes};

/// The pass that is being filled, and the accounting of those in flight.
pub(crate) struct Pass {
    /// The commands for the log entry.
    pub(crate) writes: Batch,
    notes: notes::PassNotes,
    /// The part that goes to the apply role: steps, reads and canned replies.
    pub(crate) pending: Pending,
    /// The independent reads. Their ticket is the one before `ticket`.
    independent: Pending,
    ticket: Ticket,
    /// Read once per pass, because a client's reads in one pass must all be of one kind.
    has_lease: bool,
    /// No read is independent until this pass is answered.
    read_barrier: Option<Ticket>,
    /// Commands not yet added to `total_commands_processed`.
    processed: u64,
    /// Subscription changes that the apply role must see before this pass.
    subscription_changes: Vec<Change>,
    /// The size of `writes` when `pending.subscriptions` last grew.
    unsubscribed_bytes: usize,
    /// Some [client news](Self::add_client_news) may not have reached the log.
    pub(crate) has_lost_client_news: bool,
    /// The size of the passes that are submitted but not answered.
    in_flight_bytes: usize,
    /// The bytes of writes in all passes submitted so far, and in those that are answered. Neither
    /// includes evictions.
    submitted_write_bytes: u64,
    answered_write_bytes: u64,
    /// The part of `writes` that is evictions.
    exempt_bytes: usize,
    /// The likely size of the large replies to this pass.
    expected_bytes: usize,
    /// The likely size of the large replies to all unanswered writes, including those in this pass.
    expected_reply_bytes: usize,
    /// Answered passes, kept to reuse their buffers.
    spare: Vec<Pending>,
}

impl Pass {
    pub(crate) fn new() -> Self {
        Self {
            writes: Batch::default(),
            notes: notes::PassNotes::default(),
            pending: Pending::default(),
            independent: Pending::default(),
            ticket: Ticket(2),
            has_lease: false,
            read_barrier: None,
            processed: 0,
            subscription_changes: Vec::new(),
            unsubscribed_bytes: 0,
            has_lost_client_news: false,
            in_flight_bytes: 0,
            submitted_write_bytes: 0,
            answered_write_bytes: 0,
            exempt_bytes: 0,
            expected_bytes: 0,
            expected_reply_bytes: 0,
            spare: Vec::new(),
        }
    }

    /// The number of the pass that is being filled.
    #[inline]
    pub(crate) fn ticket(&self) -> Ticket {
        self.ticket
    }

    #[inline]
    pub(crate) fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// The bytes of all writes so far, including those in this pass.
    #[inline]
    pub(crate) fn written_bytes(&self) -> u64 {
        self.submitted_write_bytes + (self.writes.bytes() - self.exempt_bytes) as u64
    }

    /// The bytes of the writes that are not answered yet.
    #[inline]
    pub(crate) fn unanswered_write_bytes(&self) -> u64 {
        self.written_bytes() - self.answered_write_bytes
    }

    #[inline]
    pub(crate) fn expected_reply_bytes(&self) -> usize {
        self.expected_reply_bytes
    }

    /// Reserves memory for the reply to the write that the client is adding, which returns data.
    #[inline]
    pub(crate) fn expect_write_reply(&mut self, client: &mut Client) {
        // The reply is copied once before it is sent.
        let bytes = 2 * client.window.writes.add();
        self.pending.expected_reply_bytes += bytes;
        self.expected_reply_bytes += bytes;
    }

    /// The bytes of the reads and canned replies that are submitted but not answered.
    pub(crate) fn unanswered_read_bytes(&self) -> usize {
        self.in_flight_bytes - (self.submitted_write_bytes - self.answered_write_bytes) as usize
    }

    /// Frees the unused buffers that are larger than `bytes_max`. Returns the size of the others.
    pub(crate) fn trim(&mut self, bytes_max: usize) -> usize {
        let trim_batch = |batch: &mut Batch| {
            if batch.capacity_bytes() > bytes_max {
                batch.shrink_to_fit();
            }
            batch.capacity_bytes()
        };
        let mut bytes = trim_batch(&mut self.writes);
        for pending in self.spare.iter_mut().chain([&mut self.pending, &mut self.independent]) {
            bytes += trim_batch(&mut pending.reads) + pending.steps.capacity() * size_of::<Step>();
            for buffer in [&mut pending.canned, &mut pending.replied] {
                if buffer.capacity() > bytes_max {
                    buffer.shrink_to_fit();
                }
                bytes += buffer.capacity();
            }
        }
        bytes
    }

    /// Records that `bytes` of this pass are evictions, which must not hold up clients.
    pub(crate) fn exempt_from_throttle(&mut self, bytes: usize) {
        self.exempt_bytes += bytes;
    }

    #[inline]
    pub(crate) fn count_processed(&mut self) {
        self.processed += 1;
    }

    /// Adds a client's command for the engine.
    #[inline(always)]
    pub(crate) fn add_command(&mut self, client: &mut Client, request: Request<'_>, env: &Env) {
        let is_logged = request.spec.changes(request.argv)
            || client.logs_reads() && is_light(request.id) && !client.parse.has_long();
        self.add_as(client, request, is_logged, env);
    }

    /// Adds an EVALSHA or FCALL whose script declares `no-writes`.
    #[inline(never)]
    pub(crate) fn add_script_read(&mut self, client: &mut Client, request: Request<'_>, env: &Env) {
        if request.spec.name == "fcall" {
            client.window.add_function_read(self.ticket);
        }
        client.numbering.iter_mut().for_each(|it| it.has_script_read = true);
        self.add_as(client, request, false, env);
    }

    /// Like [`Self::add_command`], whatever the command's row says about writing.
    #[inline(always)]
    fn add_as(&mut self, client: &mut Client, request: Request<'_>, is_write: bool, env: &Env) {
        let Request { id, spec, argv, .. } = request;
        let database = client.session.database;
        let may_block = spec.flags.contains(Flags::BLOCKING) && spec.may_block(argv);
        let source = if is_write || may_block { Source::Entry } else { Source::Reads };
        if may_block {
            client.session.locks |= spec.may_lock();
            client.lock = spec.may_lock().then_some(self.ticket);
            self.push_blocking(client, (Called::by(argv[0], id), database, &argv[1..]));
            if !spec.may_lock() {
                self.expect_write_reply(client);
            }
            if client.remote.is_some() {
                self.resolve_ids(argv);
            }
            client.await_unblocking();
        } else {
            let is_independent = (env.settings.read_leases | self.has_lease)
                && client.window.mix.may_overtake(is_write)
                && self.read_barrier.is_none()
                && self.is_idle(client);
            let batch = match (is_write, is_independent) {
                (true, _) => &mut self.writes,
                (false, false) => &mut self.pending.reads,
                (false, true) => &mut self.independent.reads,
            };
            let called = Called::by(argv[0], id);
            match !is_write && client.parse.has_long() {
                true => push_read_with_attachments(batch, client, request),
                false => batch.push_of(client.session.sender(spec), called, database, &argv[1..]),
            }
            if spec.gives_data() {
                if pipeline::is_limited(env) {
                    client.window.add(is_write, self.ticket);
                }
                if is_write {
                    self.expect_write_reply(client);
                }
            }
            if is_independent {
                return self.assign_independent(client, env);
            }
        }
        self.assign(client, source, env);
    }

    /// Chains a write to the client's last command, which must be the last in this pass.
    pub(crate) fn add_chained(&mut self, client: &mut Client, request: Request<'_>, env: &Env) {
        let Request { id, spec, argv, .. } = request;
        let (called, database) = (Called::by(argv[0], id), client.session.database);
        let may_block = spec.may_block(argv);
        self.writes.push_chained(|writes| {
            if may_block {
                let sender = (client.register_caller(), &client.session.user.name[..]);
                writes.push_blocking(sender, called, database, &argv[1..]);
            } else {
                writes.push_of(client.session.sender(spec), called, database, &argv[1..]);
            }
        });
        if may_block || spec.gives_data() {
            self.expect_write_reply(client);
        }
        self.assign(client, Source::Entry, env);
    }

    /// Pushes a command that may block. It names even an unrestricted user, who may lose
    /// permissions while the client is blocked.
    pub(crate) fn push_blocking(
        &mut self,
        client: &mut Client,
        (called, database, arguments): (Called, u8, &[&[u8]]),
    ) {
        let sender = (client.register_caller(), &client.session.user.name[..]);
        self.writes.push_blocking(sender, called, database, arguments);
    }

    /// Whether the client has nothing in flight, except for independent reads in this pass.
    #[inline]
    fn is_idle(&self, client: &Client) -> bool {
        client.outstanding == 0 || client.independent == (self.ticket, client.outstanding)
    }

    fn assign_independent(&mut self, client: &mut Client, env: &Env) {
        let (connection, protocol) = (client.connection, client.session.protocol);
        let tracks = client.session.tracks_next();
        let pending = &mut self.independent;
        client.outstanding += pending.add_step(connection, protocol, Source::Reads, 1, tracks);
        client.independent = (self.ticket, client.outstanding);
        if client.window.may_defer(self.ticket) {
            pending.allow_deferral();
        }
        self.submit_if_full(env);
    }

    /// Assigns the command that was just pushed to `client`, and submits the pass if it is full.
    #[inline(always)]
    pub(crate) fn assign(&mut self, client: &mut Client, source: Source, env: &Env) {
        let (connection, protocol) = (client.connection, client.session.protocol);
        let tracks = client.session.tracks_next();
        if source == Source::Entry && client.numbering.is_some() {
            self.number(client, true);
        }
        client.outstanding += self.pending.add_step(connection, protocol, source, 1, tracks);
        if source == Source::Entry {
            client.last_write = self.ticket;
        } else if client.window.may_defer(self.ticket) {
            self.pending.allow_deferral();
        }
        if self.is_entry_complete() || self.bytes() >= BATCH_BYTES_MAX {
            self.submit(env);
        }
    }

    /// A large value can be stored in place only if it has its entry to itself.
    #[inline(always)]
    fn is_entry_complete(&self) -> bool {
        let bytes = self.writes.bytes();
        bytes >= STORED_IN_PLACE_LEN_MIN
            && (bytes >= BATCH_WRITTEN_BYTES_MAX || self.writes.has_one_plain_command())
    }

    /// Assigns the command that was just pushed to `client`, on whose behalf the node runs it.
    /// Client-side caching does not track its keys.
    pub(crate) fn assign_untracked(&mut self, client: &mut Client, source: Source) {
        let (connection, protocol) = (client.connection, client.session.protocol);
        client.outstanding += self.pending.add_step(connection, protocol, source, 1, false);
    }

    /// Records that the last `count` writes belong to no client, so their replies are dropped.
    pub(crate) fn assign_to_node(&mut self, count: u32) {
        self.pending.add_step(Connection::NONE, Protocol::Resp2, Source::Quiet, count, false);
    }

    /// Adds a write of the node itself, and submits the pass if it is full.
    pub(crate) fn add_internal(&mut self, id: CommandId, arguments: &[&[u8]], env: &Env) {
        self.writes.push(id, 0, arguments);
        self.assign_to_node(1);
        self.submit_if_full(env);
    }

    /// Adds a subscription report or a message to other nodes.
    pub(crate) fn add_client_news(&mut self, id: CommandId, arguments: &[&[u8]], env: &Env) {
        if env.is_serving() {
            self.pending.has_client_news = true;
            self.add_internal(id, arguments, env);
        } else {
            self.has_lost_client_news = true;
        }
    }

    /// Whether clients are under proposal backpressure.
    #[inline]
    pub(crate) fn is_congested(&self, env: &Env) -> bool {
        self.in_flight_bytes > env.settings.uncommitted_bytes_max
    }

    /// Makes later reads wait for the write that is added next. Call it if a client's reply does
    /// not wait for that write, since the client then looks idle.
    pub(crate) fn order_later_reads(&mut self, env: &Env) {
        // A client's reads in one pass are deferred together, so they must all be of one kind.
        if !self.independent.steps.is_empty() {
            self.submit(env);
        }
        self.read_barrier = Some(self.ticket);
    }

    /// Lets the apply role park the client's last reads, if nothing has been added after them.
    #[inline]
    pub(crate) fn seal_reads(&mut self, client: &mut Client) {
        let pending = if self.is_idle(client) { &mut self.independent } else { &mut self.pending };
        let own = pending.steps.iter().rev().take_while(|it| it.connection == client.connection);
        if own.map(|it| it.source).find(|it| *it != Source::Canned) == Some(Source::Reads) {
            pending.parking.get_or_insert_default().sealed_steps.push(pending.steps.len() - 1);
            client.window.seal();
        }
    }

    /// Queues a finished reply after the client's outstanding ones.
    #[inline]
    pub(crate) fn add_canned(&mut self, client: &mut Client, reply: &[u8]) {
        // If the client's reads are deferred, this reply must be deferred with them.
        let is_independent = client.outstanding > 0 && self.is_idle(client);
        let pending = if is_independent { &mut self.independent } else { &mut self.pending };
        pending.canned.extend_from_slice(reply);
        let (connection, protocol) = (client.connection, client.session.protocol);
        let count = reply.len() as u32;
        client.outstanding += pending.add_step(connection, protocol, Source::Canned, count, false);
        if is_independent {
            client.independent.1 = client.outstanding;
        }
    }

    /// Adds the client's deferred reads.
    pub(crate) fn add_deferred(&mut self, client: &mut Client, env: &Env) {
        let Some(deferred) = pipeline::take_deferred(client, self.ticket) else { return };
        let pending = &mut self.pending;
        pending.may_be_slow |= client.window.slice.has_requests();
        pending.is_monitored |= client.is_monitored_remotely();
        if let Some(grant) = client.window.take_grant() {
            pending.parking.get_or_insert_default().grants.push(grant);
        }
        pending.reads.append(&deferred.reads);
        pending.canned.extend_from_slice(&deferred.canned);
        for Step { protocol, source, count, tracks, .. } in deferred.steps {
            client.outstanding +=
                pending.add_step(client.connection, protocol, source, count, tracks);
            if source == Source::Reads {
                pending.allow_deferral();
            }
        }
        self.submit_if_full(env);
    }

    pub(crate) fn add_subscription_change(&mut self, change: Change) {
        self.subscription_changes.push(change);
    }

    /// Submits the writes so far, whose messages must still reach the subscriptions that end next.
    pub(crate) fn begin_unsubscribing(&mut self, env: &Env) {
        let continues = !self.pending.subscriptions.is_empty()
            && self.writes.bytes() == self.unsubscribed_bytes;
        if !self.writes.is_empty() && !continues {
            self.submit(env);
        }
    }

    /// Makes these changes, and the client's next reply, wait for all earlier entries.
    pub(crate) fn change_subscriptions_at_turn(
        &mut self,
        client: &mut Client,
        changes: Vec<Change>,
    ) {
        self.pending.subscriptions.extend(changes);
        (self.pending.defers_pushes, self.unsubscribed_bytes) = (true, self.writes.bytes());
        self.add_canned(client, &[]);
    }

    /// Sends the subscription changes to the apply role. It must get them before any later command
    /// and before the client gets its confirmation, or the client could miss a message published
    /// after that.
    #[inline]
    pub(crate) fn flush_subscription_changes(&mut self, env: &Env) {
        if !self.subscription_changes.is_empty() {
            let changes = std::mem::take(&mut self.subscription_changes);
            env.mailboxes.apply.send(ClientChange::Subscriptions(changes));
        }
    }

    /// Submits the pass before its replies outgrow their reused buffer, which would be copied at
    /// each doubling and drop out of the CPU cache.
    #[inline]
    pub(crate) fn expect_replies(&mut self, bytes: usize, env: &Env) {
        self.expected_bytes += bytes;
        if self.expected_bytes >= REPLIES_KEPT_BYTES / 3 {
            self.submit(env);
        }
    }

    pub(crate) fn submit_if_full(&mut self, env: &Env) {
        if self.bytes() >= BATCH_BYTES_MAX {
            self.submit(env);
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.processed == 0
            && self.pending.steps.is_empty()
            && self.independent.steps.is_empty()
            && self.subscription_changes.is_empty()
    }

    /// Sends the pass to the apply and raft roles and starts the next. Returns false if it had no
    /// commands for them.
    #[inline]
    pub(crate) fn submit(&mut self, env: &Env) -> bool {
        !self.is_empty() && self.submit_filled(env)
    }

    fn submit_filled(&mut self, env: &Env) -> bool {
        self.flush_subscription_changes(env);
        self.expected_bytes = 0;
        self.has_lease = env.shared.raft.has_lease.load(Relaxed);
        let processed = std::mem::take(&mut self.processed);
        if processed > 0 {
            env.shared.clients.counters.commands.fetch_add(processed, Relaxed);
        }
        let has_independent = !self.independent.steps.is_empty();
        let has_others = !self.pending.steps.is_empty();
        if has_independent {
            let spare = self.spare.pop().unwrap_or_default();
            let mut pending = std::mem::replace(&mut self.independent, spare);
            (pending.ticket, pending.is_independent) = (Ticket(self.ticket.0 - 1), true);
            (pending.bytes, pending.write_bytes) = (pending.own_bytes(), 0);
            pending.may_be_slow = self.pending.may_be_slow;
            pending.is_monitored = self.pending.is_monitored;
            self.pending.may_be_slow &= has_others;
            self.send(pending, false, env);
        }
        if has_others {
            if !self.notes.is_empty() {
                self.write_notes();
            }
            let spare = self.spare.pop().unwrap_or_default();
            let mut pending = std::mem::replace(&mut self.pending, spare);
            pending.ticket = self.ticket;
            pending.bytes = self.writes.bytes() + pending.own_bytes();
            pending.write_bytes = self.writes.bytes() - std::mem::take(&mut self.exempt_bytes);
            self.send(pending, !self.writes.is_empty(), env);
        }
        if has_independent || has_others {
            self.ticket = self.ticket.next().next();
        }
        has_independent || has_others
    }

    fn send(&mut self, mut pending: Pending, has_writes: bool, env: &Env) {
        let (stream, ticket) = (env.stream, pending.ticket);
        pending.stream = stream;
        self.submitted_write_bytes += pending.write_bytes as u64;
        pending.reply_bytes_max = env.settings.client_output_buffer_limit.normal.hard as usize;
        pending.wants = if has_writes {
            Wants::Commit
        } else if pending.reads.is_empty() || !env.settings.quorum_reads {
            Wants::Turn
        } else {
            Wants::ReadIndex
        };
        self.in_flight_bytes += pending.bytes;
        let wants = pending.wants;
        pending.tries_lease = self.has_lease && wants == Wants::ReadIndex;
        let is_timed = env.settings.latency_monitor_threshold_ms > 0 && wants == Wants::Commit
            || env.shared.observed.sampling.is_on() && wants != Wants::Turn;
        pending.submitted = if is_timed { nanoseconds() } else { 0 };
        let Mailboxes { apply, raft, .. } = &env.mailboxes;
        let pending = ToApply::Pending(Box::new(pending));
        match wants {
            Wants::Commit => {
                apply.send_without_waking(pending);
                let archive = self.writes.to_archive();
                let attached = self.writes.take_attached();
                let payload = Payload::new(archive).with_attached(attached);
                self.writes.clear();
                // The apply role is about to make another copy.
                if payload.as_slice().len() > 3 * BATCH_BYTES_MAX {
                    self.writes.shrink_to_fit();
                }
                raft.send(ToRaft::Submit { stream, ticket, payload });
            }
            Wants::ReadIndex if !self.has_lease => {
                apply.send_without_waking(pending);
                raft.send(ToRaft::Read { stream, ticket });
            }
            Wants::ReadIndex | Wants::Turn => apply.send(pending),
        }
    }

    /// Records that a submitted pass is no longer in flight.
    #[inline]
    pub(crate) fn on_answered(&mut self, answered: &Pending) {
        self.in_flight_bytes -= answered.bytes;
        self.expected_reply_bytes -= answered.expected_reply_bytes;
        self.answered_write_bytes += answered.write_bytes as u64;
        self.read_barrier.take_if(|barrier| *barrier == answered.ticket);
    }

    /// Keeps the buffers of an answered and cleared pass for a later one.
    #[inline]
    pub(crate) fn reuse(&mut self, cleared: Pending) {
        if self.spare.len() < SPARE_PASSES_MAX {
            self.spare.push(cleared);
        }
    }

    #[inline]
    fn bytes(&self) -> usize {
        self.writes.bytes() + self.pending.own_bytes() + self.independent.own_bytes()
    }
}

/// The offer must end at once, because a batch of reads leaves with its pass.
#[cold]
fn push_read_with_attachments(batch: &mut Batch, client: &Client, request: Request<'_>) {
    let (Request { id, spec, argv, .. }, session) = (request, &client.session);
    batch.offer(client.parse.long());
    batch.push_of(session.sender(spec), Called::by(argv[0], id), session.database, &argv[1..]);
    batch.offer(Vec::new());
}
