//! The net role: the clients of one core. It parses their requests, gathers the commands of a pass
//! into one batch, and sends each client its replies in order.
//!
//! Every command becomes part of a step of the pass, in the order of arrival: writes go into the
//! batch for the log, and reads beside it. Replies that the node can make at once go through the
//! pass too, so that they keep their place. Such a reply is written directly only when nothing is
//! outstanding for its client.
//!
//! A request goes through the files in this order: it is received here, `parsing` finds the
//! command, `holding` keeps it back while clients are paused, `checks` refuses what may not be run,
//! `transaction` queues it behind MULTI, `answering` runs the node's own commands, `pass` gathers
//! the others and sends them on, and `replies` writes the replies, through `sending`. `serving`
//! answers those that have waited. `ahead` bounds the replies that a client has coming, and
//! `buffers` what all clients hold. `own_commands` adds the node's own entries to a pass. `guard`
//! closes connections that no command may come from, and `closing` ends their sessions.
//!
//! A client is not parsed while it waits for another role, while it has too many unread replies,
//! and while this role has too many uncommitted bytes. Then it is not received from either, so that
//! the pressure reaches the sender.

mod ahead;
mod answering;
mod buffers;
mod checks;
mod closing;
mod exporting;
mod greeting;
mod guard;
mod holding;
mod long_words;
mod migrate;
mod observing;
mod own_commands;
mod parsing;
mod pass;
mod pubsub;
mod renamed;
mod replies;
mod sending;
mod sentinel;
mod serving;
mod survey;
mod tracking;
mod transaction;
mod users;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::batch::Batch;
use crate::engine::pubsub::Change;
use crate::engine::reply::Reply;
use crate::engine::timing::Thresholds;
use crate::net::resp::{Authentication, ParseState, Words};
use crate::net::ring::{Connection, Ring};
use crate::net::socket;
use crate::numbers::{Millis, Stream, Ticket};
use crate::raft::Now;

use crate::node::commands::{self, Wait};
use crate::node::runtime::mailbox::{Ended, Mailbox, Pending, ToApply, ToNet, ToRaft, Undelivered};
use crate::node::runtime::pause::Paused;
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::node::session::{Face, Session};
use crate::node::stats::counts::NetCounts;
use ahead::Ahead;
use closing::{Closing, SubmittedLock};
use long_words::Arriving;
use replies::end_if_done;
use survey::Surveying;
use transaction::Executing;
use users::Users;

pub struct NetRole {
    stream: Stream,
    inbox: flume::Receiver<ToNet>,
    mailboxes: Mailboxes,
    shared: Arc<Shared>,
    settings: Live,
    users: Users,
    now: Now,
    /// Indexed by the slot of the connection.
    clients: Vec<Option<Client>>,
    gathering: Gathering,
    next_ticket: Ticket,
    /// Bytes of passes that are not answered yet.
    outstanding_bytes: usize,
    /// Clients that are not parsed because `outstanding_bytes` is at its limit.
    stalled: Vec<Connection>,
    /// Ended sessions that are yet to be reported to all nodes.
    ended: Vec<Ended>,
    /// Elements that could not be delivered and are yet to be returned.
    undelivered: Vec<Undelivered>,
    closing: Closing,
    /// Changed subscriptions that apply does not know of yet.
    subscription_changes: Vec<Change>,
    surveys: Vec<Surveying>,
    next_survey: u64,
    /// When to check next for clients to be closed, on the monotonic clock.
    next_sweep_ms: Millis,
    /// The net role that gets the next accepted connection.
    next_net: usize,
    /// The node stops, and accepts nothing more.
    stopping: bool,
    scratch: Reply,
    words: Words,
    /// Answered passes, kept to reuse their buffers.
    spare: Vec<Pending>,
    /// Counts the commands that this role runs or refuses itself.
    counts: Arc<NetCounts>,
    /// The thresholds above which commands are logged, and that for the size of a request.
    thresholds: Thresholds,
    large_request_bytes: usize,
    /// A client with more unsent bytes than this may have to wait, or to be closed.
    choked_bytes: usize,
    /// Normal clients have no hard limit of their output, so their commands are held back instead.
    holds_commands: bool,
    /// Bytes in the buffers of this role's clients, from the last time that they were summed up.
    buffer_bytes: u64,
    /// When to sample the rates of INFO next.
    next_sample_ms: Millis,
    /// Whether any client of the node uses MONITOR, and the lines for such clients.
    is_monitored: bool,
    shown: Vec<u8>,
    /// Some lines are lost, which those clients must notice.
    shown_are_lost: bool,
    /// When a browser that is closed may be logged again, on the monotonic clock.
    next_browser_warning_ms: Millis,
    /// MIGRATE commands whose keys are being sent.
    migrations: usize,
    /// Long arguments received so far, for their ids.
    attachments_made: u64,
    /// The commands that CLIENT PAUSE holds back now, and the clients that have such a command.
    paused: Option<Paused>,
    held: Vec<Connection>,
}

struct Client {
    connection: Connection,
    session: Session,
    /// Its first bytes have come.
    is_greeted: bool,
    parse: ParseState,
    /// Received bytes that are not parsed yet.
    input: Vec<u8>,
    /// The long argument in which the input ends.
    arriving: Option<Arriving>,
    /// The other members have the long arguments of its next command.
    is_handed_out: bool,
    /// Steps that are not answered yet.
    outstanding: u32,
    ahead: Ahead,
    block: Block,
    /// Its last command that could block, if that was a LOCK.
    lock: Option<SubmittedLock>,
    /// INFO counts this client as a subscriber.
    counts_as_subscriber: bool,
    /// An unanswered EXEC that has commands of the node itself.
    executing: Option<Box<Executing>>,
    /// Since when its queued output has exceeded the soft limit, on the monotonic clock.
    over_soft_since_ms: Option<Millis>,
    /// Apply knows that this client tracks what it reads.
    tracks: bool,
    /// There were too many invalidations, so it must be told to drop its whole cache instead.
    owes_drop: bool,
    ending: Ending,
}

/// How a client ends. Its connection is closed once everything owed to it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    No,
    /// Nothing more is received, but every received command is still run and answered.
    AfterInput,
    /// Commands behind its last one are ignored.
    Now,
}

/// Why the input of a client is not parsed.
#[derive(Debug, PartialEq, Eq)]
enum Block {
    None,
    /// The next command must not start before all earlier ones are answered.
    Barrier,
    /// The client waits for another role.
    Suspended(Wait),
    /// The client waits for the engine's part of a transaction that has commands of the node too.
    Executing,
    /// The last command may have to wait. Once it does, `session.is_blocked` is set.
    Waiting,
    /// The client has too many unread replies.
    Choked,
    /// This role has too many uncommitted bytes.
    Stalled,
    /// CLIENT PAUSE holds back the next command.
    Paused,
    /// The other members are being handed the long arguments of the next command.
    HandingOut,
}

/// The pass that is being gathered.
#[derive(Default)]
struct Gathering {
    writes: Batch,
    pending: Pending,
    commands: u64,
}

/// Shown for a socket whose address the kernel does not report any more.
const UNKNOWN_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The mailboxes to which a net role sends.
pub struct Mailboxes {
    pub raft: Mailbox<ToRaft>,
    pub apply: Mailbox<ToApply>,
    /// By stream, including the role's own.
    pub nets: Vec<Mailbox<ToNet>>,
}

impl NetRole {
    pub fn new(
        stream: Stream,
        inbox: flume::Receiver<ToNet>,
        mailboxes: Mailboxes,
        shared: Arc<Shared>,
        settings: Live,
        now: Now,
    ) -> Self {
        let counts = shared.observed.new_counts();
        let users = Users::new(&shared, &settings, stream == 0);
        let mut role = Self {
            users,
            stream,
            inbox,
            mailboxes,
            shared,
            settings,
            now,
            clients: Vec::new(),
            gathering: Gathering::default(),
            next_ticket: Ticket(1),
            outstanding_bytes: 0,
            stalled: Vec::new(),
            ended: Vec::new(),
            undelivered: Vec::new(),
            closing: Closing::default(),
            subscription_changes: Vec::new(),
            surveys: Vec::new(),
            next_survey: 0,
            next_sweep_ms: 0,
            next_net: 0,
            stopping: false,
            scratch: Reply::default(),
            words: Words::default(),
            spare: Vec::new(),
            counts,
            thresholds: Thresholds::NONE,
            large_request_bytes: usize::MAX,
            choked_bytes: 0,
            holds_commands: true,
            buffer_bytes: 0,
            next_sample_ms: 0,
            is_monitored: false,
            shown: Vec::new(),
            shown_are_lost: false,
            next_browser_warning_ms: 0,
            migrations: 0,
            attachments_made: 0,
            paused: None,
            held: Vec::new(),
        };
        role.set_observed();
        if stream == 0 {
            role.tell_tracked_keys_max();
        }
        role
    }

    /// Takes one turn, after the events of the ring: writes replies and sends the gathered pass on.
    /// Returns whether there was anything to do.
    pub fn turn(&mut self, ring: &mut Ring) -> bool {
        self.sweep(ring);
        self.sample_rates();
        self.release(ring);
        self.tell_ended();
        self.seed_users();
        let mut worked = self.close_pass();
        while let Ok(message) = self.inbox.try_recv() {
            worked = true;
            match message {
                ToNet::Replies(replies) => self.deliver(ring, *replies),
                ToNet::Served(served) => {
                    for (connection, served) in served {
                        self.serve(ring, connection, served);
                    }
                }
                ToNet::Notable(notable) => self.log_notable(notable),
                ToNet::ScriptLines(lines) => self.show_script_lines(&lines),
                ToNet::ScriptDenials(denials) => self.log_script_denials(denials),
                ToNet::Monitored(lines) => self.monitor(ring, &lines),
                ToNet::Users(acl) => self.take_users(ring, acl),
                ToNet::Published(published) => self.publish(ring, &published.content),
                ToNet::Replica(connection, message) => self.feed(ring, connection, message),
                ToNet::Invalidations(them) => self.invalidate(ring, &them.content),
                ToNet::RedirectBroken(connection) => self.redirect_broken(ring, connection),
                ToNet::Undelivered(them) => {
                    // Ahead of what their clients may say next.
                    self.undelivered.extend(them);
                    self.return_undelivered();
                }
                ToNet::PassOver(members) => self.tell_passed_over(&members),
                ToNet::Import(units) => self.import(&units),
                ToNet::OfferSettings => self.offer_settings(),
                ToNet::ReportMemory(report) => self.report_memory(report),
                ToNet::Evict { index, victims } => self.evict(index, &victims),
                ToNet::Answer { connection, reply } => self.answer(ring, connection, &reply),
                ToNet::Report { connection, raft, engine } => {
                    self.finish_wait(ring, connection, |use_, session, view, reply| {
                        commands::finish_report(use_, &raft, &engine, session, view, reply);
                    });
                }
                ToNet::Migrated { connection, sent } => {
                    self.migration_sent(ring, connection, sent);
                }
                ToNet::LeaderMoved { former, leader } => self.tell_switch(ring, &former, &leader),
                ToNet::Accepted(socket) => self.adopt(ring, socket, Face::Data),
                ToNet::Survey { from, id, survey } => self.survey(ring, from, id, &survey),
                ToNet::Surveyed { id, lines, matched, found } => {
                    self.surveyed(ring, id, &lines, matched, found);
                }
                ToNet::HandedOut(connection) => self.handed_out(ring, connection),
                ToNet::Stop => self.stop(ring),
            }
        }
        self.hand_over_shown();
        self.tell_ended();
        self.return_undelivered();
        // Clients that were blocked may have been parsed in this turn.
        worked |= self.close_pass();
        if self.stopping {
            self.report_if_drained();
        }
        worked
    }

    pub fn set_now(&mut self, now: Now) {
        self.now = now;
        self.take_settings();
        self.refresh_watch();
    }

    fn take_settings(&mut self) {
        if self.settings.refresh() {
            self.set_observed();
            self.note_settings();
            if self.stream == 0 {
                self.tell_tracked_keys_max();
            }
        }
    }

    /// Passes a new connection to the net roles in turn.
    pub fn on_accepted(&mut self, ring: &mut Ring, socket: socket2::Socket) {
        let target = self.next_net;
        self.next_net = (target + 1) % self.mailboxes.nets.len();
        if target == usize::from(self.stream) {
            self.adopt(ring, socket, Face::Data);
        } else {
            self.mailboxes.nets[target].send(ToNet::Accepted(socket));
        }
    }

    fn adopt(&mut self, ring: &mut Ring, socket: socket2::Socket, face: Face) {
        if self.stopping {
            return;
        }
        let address = |address: std::io::Result<socket2::SockAddr>| {
            address.ok().and_then(|address| socket::address_of(&address)).unwrap_or(UNKNOWN_ADDRESS)
        };
        let (peer, local) = (address(socket.peer_addr()), address(socket.local_addr()));
        self.shared.clients.accepted.fetch_add(1, Relaxed);
        let connected = self.shared.clients.connected.fetch_add(1, Relaxed) + 1;
        if let Err(error) = socket::set_keepalive(&socket, self.settings.tcp_keepalive) {
            log::debug!("a client left at once: {error}");
        }
        let gate = self.gate(face, local);
        let is_plain = gate.takes_plain;
        let connection = ring.adopt_through(socket, gate);
        let mut session = Session::new(
            self.shared.net.next_client_id.fetch_add(1, Relaxed),
            peer,
            local,
            self.users.of(face).default_user(),
            self.now.monotonic_ms,
        );
        session.face = face;
        session.unix_path = (local == socket::UNIX_ADDRESS)
            .then(|| self.settings.shared().get("unixsocket").into());
        let refusal = match () {
            () if connected > self.settings.maxclients => "ERR max number of clients reached",
            // A client with TLS is told once it can hear it.
            () if is_plain && self.keeps_out(&session) => guard::PROTECTED,
            () => "",
        };
        if !refusal.is_empty() {
            self.shared.clients.connected.fetch_sub(1, Relaxed);
            return self.turn_away(ring, connection, refusal);
        }
        let slot = connection.index();
        if self.clients.len() <= slot {
            self.clients.resize_with(slot + 1, || None);
        }
        self.clients[slot] = Some(Client::new(connection, session));
    }

    fn turn_away(&self, ring: &mut Ring, connection: Connection, refusal: &str) {
        self.shared.clients.rejected.fetch_add(1, Relaxed);
        if let Some(output) = ring.output(connection) {
            output.extend_from_slice(format!("-{refusal}\r\n").as_bytes());
        }
        ring.close_after_flush(connection);
    }

    /// Whether the connection is a client of this role.
    pub fn owns(&self, connection: Connection) -> bool {
        self.clients
            .get(connection.index())
            .and_then(Option::as_ref)
            .is_some_and(|client| client.connection == connection)
    }

    pub fn on_received(&mut self, ring: &mut Ring, connection: Connection, bytes: &[u8]) {
        let Some(mut client) = self.take(connection) else { return };
        client.session.active_at_ms = self.now.monotonic_ms;
        self.shared.clients.input_bytes.fetch_add(bytes.len() as u64, Relaxed);
        if !client.is_greeted {
            self.greet(ring, &mut client);
        }
        if client.ending != Ending::No {
            // Bytes that follow the last accepted command are dropped.
        } else if client.arriving.is_some() {
            self.receive_long(ring, &mut client, bytes);
        } else if client.block == Block::None && client.input.is_empty() {
            let consumed = self.parse(ring, &mut client, bytes);
            client.input.extend_from_slice(&bytes[consumed..]);
        } else {
            client.input.extend_from_slice(bytes);
            self.parse_input(ring, &mut client);
        }
        self.begin_long(&mut client);
        let input_bytes = client.input.len() + client.parse.long_bytes();
        if input_bytes > self.settings.client_query_buffer_limit {
            log::warn!("closing client {} that reached the query buffer limit", client.session.id);
            self.shared.clients.query_limit_closed.fetch_add(1, Relaxed);
            client.input = Vec::new();
            ring.close(connection);
        }
        self.put_back(client);
    }

    /// The client has closed its side. It still gets the replies to everything it has sent.
    pub fn on_ended(&mut self, ring: &mut Ring, connection: Connection) {
        let Some(mut client) = self.take(connection) else { return };
        if client.session.is_blocked {
            // A waiting client that has gone must not be served an element, so the log has its end
            // before all commands that come after it.
            ring.close(connection);
            self.end_session(&client);
            self.tell_ended();
        }
        self.end_after_input(ring, &mut client);
        self.put_back(client);
    }

    pub fn on_drained(&mut self, ring: &mut Ring, connection: Connection) {
        self.note_replica_drained(connection);
        self.tell_owed(ring, connection);
        self.run_undone(connection);
        self.unblock(ring, connection, &Block::Choked);
    }

    pub fn on_closed(&mut self, connection: Connection) {
        if let Some(mut client) = self.take(connection) {
            client.session.subscriptions.clear();
            self.note_replica_closed(&client);
            self.end_watch(&mut client);
            client.session.stop_tracking();
            self.note_subscriptions(&mut client);
            self.note_tracking(&mut client);
            if client.session.is_known {
                self.end_session(&client);
                if client.session.is_blocked {
                    self.tell_ended();
                }
            }
            if client.session.is_blocked || client.block == Block::Paused {
                self.shared.clients.blocked.fetch_sub(1, Relaxed);
            }
            self.shared.clients.connected.fetch_sub(1, Relaxed);
            self.stalled.retain(|stalled| *stalled != connection);
        }
    }

    fn take(&mut self, connection: Connection) -> Option<Client> {
        let slot = self.clients.get_mut(connection.index())?;
        if slot.as_ref()?.connection == connection { slot.take() } else { None }
    }

    fn put_back(&mut self, client: Client) {
        let slot = client.connection.index();
        self.clients[slot] = Some(client);
    }

    /// Stops the role: every received command is answered, in this pass or a later one, and each
    /// client is closed once it has all its replies.
    fn stop(&mut self, ring: &mut Ring) {
        self.stopping = true;
        self.paused = None;
        self.release(ring);
        for slot in 0..self.clients.len() {
            let Some(mut client) = self.clients[slot].take() else { continue };
            ring.pause(client.connection);
            if client.block == Block::Suspended(Wait::Stop) {
                client.block = Block::None;
                client.ending = Ending::Now;
            }
            if client.session.is_blocked {
                // A token may still reach the client, so its locks stay until it is closed.
                self.end_wait(client.session.id);
            }
            self.end_after_input(ring, &mut client);
            self.put_back(client);
        }
    }

    fn end_after_input(&mut self, ring: &mut Ring, client: &mut Client) {
        if client.ending == Ending::No {
            client.ending = Ending::AfterInput;
        }
        self.parse_input(ring, client);
        end_if_done(ring, client);
    }
}

impl Client {
    fn new(connection: Connection, session: Session) -> Self {
        Self {
            connection,
            session,
            is_greeted: false,
            parse: ParseState::default(),
            input: Vec::new(),
            arriving: None,
            is_handed_out: false,
            outstanding: 0,
            ahead: Ahead::default(),
            block: Block::None,
            lock: None,
            counts_as_subscriber: false,
            executing: None,
            over_soft_since_ms: None,
            tracks: false,
            owes_drop: false,
            ending: Ending::No,
        }
    }

    /// Whether the next command in its input may be parsed.
    fn is_parsed(&self) -> bool {
        self.block == Block::None && self.ending != Ending::Now
    }

    fn authentication(&self) -> Authentication {
        match self.session.authenticated {
            true => Authentication::Done,
            false => Authentication::Required,
        }
    }
}

/// The client of a connection; `None` if it has left, or is being served.
#[inline]
fn client_mut(clients: &mut [Option<Client>], connection: Connection) -> Option<&mut Client> {
    let client = clients.get_mut(connection.index())?.as_mut()?;
    (client.connection == connection).then_some(client)
}

#[cfg(test)]
mod tests;
