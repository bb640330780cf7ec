//! The client table, and the state of each connection in it.

mod abandon;
pub(super) mod arrival;
pub(super) mod backlog;
mod chain;
pub(super) mod pace;
pub(super) mod partial_argument;
pub(super) mod pending_exec;
pub(super) mod pipeline;
pub(super) mod plain;
pub(super) mod redirects;
pub(super) mod time_slice;
pub(super) mod verdict;
pub(super) mod waits;
pub(super) mod write_replies;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::shared_bytes::SharedBytes;
use crate::config::{OutputLimit, OutputLimits};
use crate::engine::command::batch::Caller;
use crate::net::resp::{Authentication, Limits, ParseState};
use crate::net::ring::{Connection, Ring};
use crate::node::memory::rule::timers::STALL_MS;
use crate::node::memory::sockets::ReceiveBuffer;
use crate::node::shared::session::Session;
use crate::numbers::{Millis, Ticket};

use self::arrival::Redirected;
use self::backlog::Backlog;
use self::chain::Chain;
use self::pace::PaceRecord;
use self::partial_argument::{CRLF_BYTES, PartialArgument};
use self::pending_exec::PendingExec;
use self::pipeline::PipelineWindow;
use self::plain::{Numbering, PlainClient, RemoteSession};
use self::waits::{Cause, Hold, HoldState, PreReplication};
use super::env::Env;

/// The memory of an idle connection, including its entries in the tables of the ring and the roles.
const CONNECTION_BYTES: usize = size_of::<Client>() + 1024;

/// The clients of one net role, indexed by [`Connection::index`].
///
/// To run a client's commands, the role takes the client out of the table and puts it back after.
/// Lookups do not find it in between.
#[derive(Default)]
pub(crate) struct Clients {
    table: Vec<Option<Box<Client>>>,
    /// The memory of all clients, without their output in the ring.
    bytes: Arc<AtomicUsize>,
}

/// A client's part of [`Clients::bytes`].
pub(crate) struct Counted {
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

pub(crate) struct Client {
    pub(crate) connection: Connection,
    pub(crate) session: Session,
    /// `None` once it has been [disconnected](Self::disconnect).
    pub(crate) counted: Option<Counted>,
    /// Whether any bytes have arrived yet.
    pub(crate) has_sent: bool,
    /// It arrived when the node was at `maxclients`, and does not count towards that limit.
    pub(crate) is_over_limit: bool,
    /// It is a thread of this node, to which neither `maxclients` nor the ACL applies.
    pub(crate) is_own_thread: bool,
    pub(crate) parse: ParseState,
    /// Received bytes that are not parsed yet.
    pub(crate) input: Vec<u8>,
    /// The capacity of that buffer while the parser has it.
    pub(crate) parsed_capacity: usize,
    /// The large argument that is being received, which continues `input`.
    pub(crate) partial_argument: Option<PartialArgument>,
    /// What has arrived after those. Invariant: it is empty if the client [`Self::may_parse`].
    pub(crate) backlog: Backlog,
    pub(crate) reading: Reading,
    /// The error for the data commands in the rest of its input.
    pub(crate) refusal: Option<Box<str>>,
    /// This node is stopping, and has sent it to another.
    pub(crate) is_redirected: bool,
    /// The last pass in which it had a write.
    pub(crate) last_write: Ticket,
    pub(crate) pre_replication: PreReplication,
    /// The number of its steps in passes that are not answered yet.
    pub(crate) outstanding: u32,
    /// The last pass in which it had independent reads, and the number of their steps.
    pub(crate) independent: (Ticket, u32),
    pub(crate) window: PipelineWindow,
    pub(crate) chain: Chain,
    pub(crate) waiting: HoldState,
    /// The slot that it waits for under [`Cause::SlotMoving`].
    pub(crate) awaited_slot: u16,
    pub(crate) redirected: Option<Box<Redirected>>,
    /// The pass with its most recent blocking command, if that was a LOCK.
    pub(crate) lock: Option<Ticket>,
    pub(crate) exec: Option<Box<PendingExec>>,
    pub(crate) deferred_pushes: Option<Box<DeferredPushes>>,
    /// When its queued output went above the soft limit, on the monotonic clock.
    pub(crate) over_soft_since_ms: Option<Millis>,
    pub(crate) tracker: Tracker,
    pub(crate) closing: Closing,
    pub(crate) progress: Progress,
    pub(crate) pace: PaceRecord,
    pub(crate) receive_buffer: ReceiveBuffer,
    /// Set once its commands are forwarded.
    pub(crate) plain: Option<Box<PlainClient>>,
    pub(crate) remote: Option<RemoteSession>,
    pub(crate) numbering: Option<Box<Numbering>>,
    /// The number of its last request that has been dispatched, whether or not that has run.
    pub(crate) requests: u64,
}

/// Push messages that must follow the client's replies in a pass: the confirmation of their
/// subscription, or the reply to the command that published them.
pub(crate) struct DeferredPushes {
    pub(crate) ticket: Ticket,
    pub(crate) bytes: Vec<u8>,
}

/// When to close a connection. Pending replies are always sent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Closing {
    No,
    /// After running the commands that were already received.
    AfterInput,
    /// Without running any further command.
    AfterReplies,
}

/// How far a client's socket is read while the client is on hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    ToWindow,
    Stopped,
    /// While the pool has room.
    ToRoom,
    ToLimit,
    ToEnd,
}

/// An upload makes progress if it sends this much.
pub(crate) const PROGRESS_BYTES: usize = 64 << 10;

/// Tracks when a client last ran a command or read output.
#[derive(Default)]
pub(crate) struct Progress(Option<((u64, u64), Millis)>);

impl Progress {
    /// For how long the client's [`Client::position`] has been the same at each call.
    pub(crate) fn stalled_ms(&mut self, position: (u64, u64), now_ms: Millis) -> Millis {
        self.0.take_if(|(seen, _)| *seen != position);
        now_ms - self.0.get_or_insert((position, now_ms)).1
    }
}

/// The state of a client's invalidations. Its tracking mode is in its [`Session`].
#[derive(Default)]
pub(crate) struct Tracker {
    /// Whether it counts in `tracking_clients`.
    pub(crate) is_counted: bool,
    /// Invalidations were dropped, so the client must flush its whole cache.
    pub(crate) is_owed_flush: bool,
    /// A client has asked to redirect its invalidations to this one.
    pub(crate) may_be_target: bool,
}

impl Clients {
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(crate) fn insert(&mut self, mut client: Client) {
        client.counted = Some(Counted { bytes: 0, total: Arc::clone(&self.bytes) });
        let index = client.connection.index();
        if self.table.len() <= index {
            self.table.resize_with(index + 1, || None);
        }
        self.put_back(Box::new(client));
    }

    #[inline]
    pub(crate) fn get(&self, connection: Connection) -> Option<&Client> {
        self.table
            .get(connection.index())?
            .as_deref()
            .filter(|client| client.connection == connection)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, connection: Connection) -> Option<&mut Client> {
        let client = self.table.get_mut(connection.index())?.as_deref_mut()?;
        (client.connection == connection).then_some(client)
    }

    #[inline]
    pub(crate) fn take(&mut self, connection: Connection) -> Option<Box<Client>> {
        let entry = self.table.get_mut(connection.index())?;
        if entry.as_ref()?.connection == connection { entry.take() } else { None }
    }

    #[inline]
    pub(crate) fn put_back(&mut self, mut client: Box<Client>) {
        client.recount();
        let index = client.connection.index();
        self.table[index] = Some(client);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Client> {
        self.table.iter().filter_map(Option::as_deref)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.table.iter_mut().filter_map(Option::as_deref_mut)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }
}

impl Client {
    pub(crate) fn new(connection: Connection, session: Session) -> Self {
        Self {
            connection,
            session,
            counted: None,
            has_sent: false,
            is_over_limit: false,
            is_own_thread: false,
            parse: ParseState::default(),
            input: Vec::new(),
            parsed_capacity: 0,
            partial_argument: None,
            backlog: Backlog::default(),
            reading: Reading::ToWindow,
            refusal: None,
            is_redirected: false,
            last_write: Ticket::default(),
            pre_replication: PreReplication::Due,
            outstanding: 0,
            independent: Default::default(),
            window: PipelineWindow::default(),
            chain: Chain::default(),
            waiting: HoldState::default(),
            awaited_slot: 0,
            redirected: None,
            lock: None,
            exec: None,
            deferred_pushes: None,
            over_soft_since_ms: None,
            tracker: Tracker::default(),
            closing: Closing::No,
            progress: Progress::default(),
            pace: PaceRecord::default(),
            receive_buffer: ReceiveBuffer::default(),
            plain: None,
            remote: None,
            numbering: None,
            requests: 0,
        }
    }

    /// Counts its memory again. Putting it back into the table does that too.
    #[inline]
    pub(crate) fn recount(&mut self) {
        let Some(counted) = &mut self.counted else { return };
        let bytes = CONNECTION_BYTES
            + self.session.held_bytes()
            + self.input.capacity()
            + self.parsed_capacity
            + self.partial_argument.as_ref().map_or(0, PartialArgument::capacity)
            + self.parse.long_bytes()
            + self.backlog.capacity()
            + self.plain.as_ref().map_or(0, |plain| plain.bytes())
            + self.window.deferred_bytes()
            + self.exec.as_ref().map_or(0, |exec| exec.bytes())
            + self.deferred_pushes.as_ref().map_or(0, |it| it.bytes.capacity());
        if bytes != counted.bytes {
            counted.total.fetch_add(bytes.wrapping_sub(counted.bytes), Relaxed);
            counted.bytes = bytes;
        }
    }

    /// The memory that it holds beyond that of an idle connection.
    pub(crate) fn size(&self, ring: &Ring) -> usize {
        self.size_without_output() + ring.held_bytes(self.connection)
    }

    pub(crate) fn size_without_output(&self) -> usize {
        self.counted.as_ref().map_or(0, |it| it.bytes - CONNECTION_BYTES)
    }

    /// Whether its commands are forwarded.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.plain.is_some() && !self.session.is_direct
    }

    /// Whether its next read goes through the log, so that other nodes keep the reply.
    #[inline]
    pub(crate) fn logs_reads(&self) -> bool {
        self.numbering.as_ref().is_some_and(|it| it.mode.logs_reads)
    }

    /// Whether it is a remote session whose entry node wants the MONITOR lines of its scripts.
    #[inline]
    pub(crate) fn is_monitored_remotely(&self) -> bool {
        self.numbering.as_ref().is_some_and(|it| it.mode.is_monitored)
    }

    /// A remote session does not count in `blocked_clients`, since its client does.
    pub(crate) fn set_blocked(&mut self, is_blocked: bool, env: &Env) {
        match (std::mem::replace(&mut self.session.is_blocked, is_blocked), is_blocked) {
            _ if self.remote.is_some() => {}
            (false, true) => drop(env.shared.clients.counters.blocked.fetch_add(1, Relaxed)),
            (true, false) => drop(env.shared.clients.counters.blocked.fetch_sub(1, Relaxed)),
            _ => {}
        }
    }

    /// Whether the next command in its input may be parsed.
    #[inline]
    pub(crate) fn may_parse(&self) -> bool {
        matches!(self.hold(), Hold::None) && self.closing != Closing::AfterReplies
    }

    #[inline]
    pub(crate) fn request_limits(&self, env: &Env) -> Limits {
        let authentication = match self.session.authenticated {
            true => Authentication::Done,
            false => Authentication::Required,
        };
        Limits::new(env.settings.proto_max_bulk_len, authentication)
    }

    /// Identifies the session in a log entry. The cluster must then be notified when it ends.
    #[inline]
    pub(crate) fn register_caller(&mut self) -> Caller {
        self.session.is_known = true;
        Caller { session: self.session.id, protocol: self.session.protocol }
    }

    /// The number of commands that it has run, and of bytes that it was sent.
    pub(crate) fn position(&self, ring: &Ring) -> (u64, u64) {
        (self.session.commands, ring.sent_bytes(self.connection))
    }

    /// Updates the totals that CLIENT LIST and ACL LOG show.
    pub(crate) fn update_totals(&mut self, ring: &Ring) {
        let (commands, sent_bytes) = self.position(ring);
        let is_unfinished = matches!(self.hold(), Hold::Suspended(_) | Hold::Blocking);
        self.session.totals.commands = commands.saturating_sub(is_unfinished.into());
        self.session.totals.sent_bytes = sent_bytes;
    }

    /// Makes EXEC fail, because a command of the open transaction was rejected.
    pub(crate) fn abort_transaction(&mut self) {
        if let Some(transaction) = &mut self.session.transaction {
            transaction.abort();
        }
    }

    /// Sends a push message after the replies written so far. Returns the size of the queued
    /// output, or `None` if the connection is closed.
    ///
    /// During a pending EXEC the message is deferred until after its reply, which may confirm the
    /// subscription or contain the value that the message invalidates.
    #[inline]
    pub(crate) fn push(&mut self, ring: &mut Ring, message: &[u8]) -> Option<usize> {
        let of_exec = self.exec.as_mut().map(|exec| &mut exec.deferred);
        if let Some(deferred) = of_exec.or(self.deferred_pushes.as_mut().map(|it| &mut it.bytes)) {
            ring.is_live(self.connection).then(|| deferred.extend_from_slice(message))?;
            self.recount();
            return Some(self.queued_bytes(ring));
        }
        ring.output(self.connection)?;
        ring.send_compact(self.connection, message);
        Some(ring.queued_bytes(self.connection))
    }

    /// Like [`Self::push`], but copies the message only if it is deferred.
    pub(crate) fn push_shared(&mut self, ring: &mut Ring, message: &SharedBytes) -> Option<usize> {
        if self.exec.is_some() || self.deferred_pushes.is_some() {
            return self.push(ring, message);
        }
        ring.send_shared(self.connection, message.clone());
        ring.is_live(self.connection).then(|| ring.queued_bytes(self.connection))
    }

    /// Whether the commands of other clients add to its output.
    pub(crate) fn gets_pushes(&self) -> bool {
        let Session { subscriptions, monitors, tracking, .. } = &self.session;
        subscriptions.is_listening()
            || *monitors
            || tracking.is_some()
            || self.tracker.may_be_target
    }

    /// The size of its unsent output, including deferred push messages.
    pub(crate) fn queued_bytes(&self, ring: &Ring) -> usize {
        let of_exec = self.exec.as_ref().map_or(0, |exec| exec.deferred.len());
        let of_pass = self.deferred_pushes.as_ref().map_or(0, |it| it.bytes.len());
        ring.queued_bytes(self.connection) + of_exec + of_pass
    }

    /// Defers its push messages until the pass with this ticket is answered.
    pub(crate) fn defer_pushes(&mut self, ticket: Ticket) {
        let new = || Box::new(DeferredPushes { ticket, bytes: Vec::new() });
        let deferred = self.deferred_pushes.get_or_insert_with(new);
        deferred.ticket = deferred.ticket.max(ticket);
    }

    /// Sends the push messages that waited for a pass up to this one.
    #[inline]
    pub(crate) fn send_deferred_pushes(&mut self, ring: &mut Ring, answered: Ticket) {
        if let Some(deferred) = self.deferred_pushes.take_if(|it| it.ticket <= answered) {
            self.push(ring, &deferred.bytes);
            self.recount();
        }
    }

    /// The `client-output-buffer-limit` of its class.
    pub(crate) fn output_limit(&self, limits: &OutputLimits) -> OutputLimit {
        match self.session.subscriptions.is_empty() && !self.session.monitors {
            _ if self.session.is_replica() => limits.replica,
            true => limits.normal,
            false => limits.pubsub,
        }
    }

    /// Bytes of requests that have not run yet.
    pub(crate) fn input_bytes(&self) -> usize {
        let partial = self.partial_argument.as_ref().map_or(0, PartialArgument::bytes);
        let unparsed = self.input.len() + partial + self.backlog.len();
        unparsed + self.parse.long_bytes() + self.window.deferred_bytes()
    }

    /// What has arrived of the request or transaction that it is sending.
    #[inline]
    pub(crate) fn request_bytes(&self) -> usize {
        let partial = self.partial_argument.as_ref().map_or(0, PartialArgument::bytes);
        self.input.len() + partial + self.parse.long_bytes() + self.session.queued_bytes()
    }

    /// The same with the rest of the buffer of a large argument.
    #[inline]
    pub(crate) fn request_capacity(&self) -> usize {
        let unfilled = self.partial_argument.as_ref().map_or(0, |it| it.capacity() - it.bytes());
        self.request_bytes() + unfilled
    }

    /// The memory that the argument which is being received has yet to get.
    #[inline]
    pub(crate) fn missing_bytes(&self) -> usize {
        self.parse.cut().map_or(0, |it| (it.end + CRLF_BYTES).saturating_sub(self.input.capacity()))
    }

    /// For how long the node has waited for it to read or send, as far as these calls have seen. A
    /// trickle of input is no progress, but a full receive window is: a busy node reads no more
    /// than that in a pass, however fast the client sends.
    pub(crate) fn stalled_ms(&mut self, ring: &Ring, now_ms: Millis) -> Millis {
        let has_output = ring.queued_bytes(self.connection) > 0;
        let is_awaited = has_output
            || self.session.is_blocked
            || *self.hold() == Hold::None && self.outstanding == 0;
        if !is_awaited {
            self.note_progress();
            return 0;
        }
        let (commands, sent_bytes) = self.position(ring);
        let step = ring.receive_limit(self.connection).unwrap_or(PROGRESS_BYTES);
        let input = commands + self.session.totals.received_bytes / step as u64;
        // The time that it was idle before the output came does not count.
        self.progress.stalled_ms((input, 2 * sent_bytes + u64::from(has_output)), now_ms)
    }

    /// Whether it has output, but has read none for [`STALL_MS`].
    pub(crate) fn has_stopped_reading(&mut self, ring: &Ring, now_ms: Millis) -> bool {
        self.stalled_ms(ring, now_ms) >= STALL_MS
            && ring.queued_bytes(self.connection) > 0
            && ring.send_idle_ms(self.connection).is_none_or(|ms| ms >= STALL_MS)
    }

    /// Restarts [`Self::stalled_ms`].
    pub(crate) fn note_progress(&mut self) {
        self.progress = Progress::default();
    }

    /// Closes the connection and frees its buffers. The rest goes when the ring reports the close.
    pub(crate) fn disconnect(&mut self, ring: &mut Ring) {
        ring.close(self.connection);
        self.closing = Closing::AfterReplies;
        self.counted = None;
        self.session.transaction = None;
        self.deferred_pushes = None;
        self.exec.iter_mut().for_each(|exec| exec.deferred = Vec::new());
        self.input = Vec::new();
        self.partial_argument = None;
        self.backlog = Backlog::default();
        self.parse = ParseState::default();
        self.window.discard_deferred();
    }

    /// Closes the connection once the commands received so far are answered.
    pub(crate) fn close_after_input(&mut self, ring: &mut Ring) {
        if self.closing == Closing::No {
            self.closing = Closing::AfterInput;
        }
        self.close_if_done(ring);
    }

    /// Runs no further command, and closes the connection once the pending replies are sent.
    pub(crate) fn close_after_replies(&mut self, ring: &mut Ring) {
        self.closing = Closing::AfterReplies;
        self.close_if_done(ring);
    }

    /// Closes a closing connection if all its replies have been written.
    #[inline]
    pub(crate) fn close_if_done(&mut self, ring: &mut Ring) {
        let is_answered = match self.closing {
            Closing::No => false,
            // As in Redis, paused commands do not outlive their client.
            Closing::AfterInput if *self.hold() == Hold::Queued(Cause::Pause) => {
                return self.close_after_replies(ring);
            }
            // Any input that is left is an incomplete command.
            Closing::AfterInput => *self.hold() == Hold::None,
            Closing::AfterReplies => !matches!(self.hold(), Hold::Suspended(_)),
        };
        if is_answered && self.outstanding == 0 {
            ring.close_after_flush(self.connection);
        }
    }
}
