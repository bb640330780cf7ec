//! MONITOR. Each net role formats the commands of its own clients and broadcasts the lines to all
//! net roles, which deliver them to their monitoring clients.
//!
//! A line is formatted when its command arrives, but [held](super::held_lines) until the command is
//! answered. That gives the order of execution, at no cost while nobody monitors. Forwarded
//! commands have no steps here, so their lines are held only for an EXEC that its client waits for.
//!
//! The net role of a client that monitors the whole cluster keeps asking the other nodes for their
//! lines. They send them through the log for as long as it does.
//!
//! An empty batch of lines means that lines were lost. Monitoring clients are then disconnected, so
//! that the gap does not go unnoticed.
//!
//! The same hook feeds the [activity sample](crate::node::shared::stats::activity).

use std::collections::HashMap;
use std::sync::Arc;

use crate::base::limits::MONITOR_LEASE_MS;
use crate::engine::base::number::parse_integer;
use crate::engine::command::{CommandSpec, Flags, Handler, resolve, spec};
use crate::net::ring::Connection;
use crate::node::report::info::activity;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::node_message::NodeMessage;
use crate::node::shared::mail::survey::Survey;
use crate::node::shared::mail::{Push, Segment};
use crate::node::shared::session::{LocalWork, Session, Transaction};
use crate::node::shared::stats::activity::Sampler;
use crate::node::shared::stats::monitor::{write_line, write_redated};
use crate::numbers::{MemberId, Millis};

use super::held_lines::{HeldLines, LineKind};
use super::node_messages;
use super::surveys::Surveys;

#[derive(Default)]
pub(crate) struct Monitor {
    /// Either of the next two, so that a command checks only one flag.
    is_active: bool,
    /// Whether any client of the node is monitoring.
    has_monitors: bool,
    is_sampling: bool,
    sampler: Sampler,
    /// Lines recorded since the last broadcast.
    lines: Vec<u8>,
    has_lost_lines: bool,
    /// With the id of their client.
    held: HashMap<Connection, (u64, HeldLines)>,
    held_bytes: usize,
    /// The database at the end of the transaction whose EXEC is recorded next.
    exec_database: Option<u8>,
    /// The bound on all those lines, and on the lines in flight.
    bytes_max: usize,
    /// The members that want this role's lines, and until when.
    watchers: Vec<(MemberId, Millis)>,
    /// When to ask the other nodes again, if a client of this role may be monitoring them.
    renew_at_ms: Option<Millis>,
}

impl Monitor {
    pub(crate) fn new(env: &Env) -> Self {
        Self { bytes_max: env.shared.ledger.pools().pushes(), ..Self::default() }
    }

    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.lines
    }

    #[inline]
    pub(crate) fn refresh(&mut self, env: &Env) {
        self.has_monitors = env.shared.observed.monitoring.has_monitors();
        self.is_sampling = env.shared.observed.activity.is_wanted(env.now.monotonic_ms);
        self.is_active = self.has_monitors | self.is_sampling;
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active
    }

    #[inline]
    pub(crate) fn has_monitors(&self) -> bool {
        self.has_monitors
    }

    #[inline]
    pub(crate) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Records a command that has just been run or submitted, unless it is an administrative one.
    #[cold]
    pub(crate) fn record(
        &mut self,
        client: &Client,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
        env: &Env,
    ) {
        let database = self.exec_database.take().unwrap_or(client.session.database);
        self.hold(client, (database, spec, argv), false, env);
        let Some((_, held)) = self.held.get_mut(&client.connection) else { return };
        match client.hold() {
            Hold::Exec => {}
            _ if client.outstanding > 0 && !client.is_plain() => {
                held.await_steps(client.outstanding)
            }
            _ => self.release(client.connection, |it| it.take_all(true)),
        }
    }

    /// Records the commands that a transaction is about to run. Its EXEC must be recorded next.
    #[cold]
    pub(crate) fn record_transaction(
        &mut self,
        client: &Client,
        transaction: &Transaction,
        env: &Env,
    ) {
        let mut locals = transaction.asides.iter().peekable();
        let mut commands = transaction.commands.commands();
        let mut database = client.session.database;
        for position in 0..transaction.queued_count() as u32 {
            if let Some(local) = locals.next_if(|local| local.place == position) {
                // Denied commands do not run.
                let LocalWork::Run { words, .. } = &local.work else { continue };
                let argv: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                let spec = spec(command_id(argv[0]));
                if let ("select", [_, number]) = (spec.name, &argv[..]) {
                    let number = parse_integer(number).and_then(|it| u8::try_from(it).ok());
                    let selected = number.filter(|it| usize::from(*it) < transaction.databases);
                    database = selected.unwrap_or(database);
                }
                self.hold(client, (database, spec, &argv), true, env);
            } else if let Some(command) = commands.next() {
                let name = command.name();
                let name = std::iter::once(&*name);
                let argv: Vec<&[u8]> = name.chain(command.arguments.iter().copied()).collect();
                self.hold(client, (command.database, spec(command.id), &argv), true, env);
            }
        }
        self.exec_database = Some(database);
    }

    /// Shows the commands that a segment answers. `has_run` is false if its pass was never sent.
    #[cold]
    pub(crate) fn on_answered(&mut self, segment: &Segment, has_run: bool) {
        let Segment { connection, steps, waits: has_blocked, .. } = *segment;
        // The step of a blocked command lasts until it is unblocked.
        self.release(connection, |it| it.take_steps(steps + u32::from(has_blocked), has_run));
    }

    /// Shows an EXEC that its client has waited for, and its commands if they have run.
    pub(crate) fn on_exec_reply(&mut self, connection: Connection, is_committed: bool) {
        self.release(connection, |it| it.take_all(is_committed));
    }

    /// Records the calls of one script that this node has run for `client`.
    pub(crate) fn record_script(
        &mut self,
        connection: Connection,
        client: Option<&Client>,
        lines: &[u8],
    ) {
        let is_local = |it: &&Client| it.remote.is_some_and(|it| it.is_local);
        let held = match client.filter(is_local).and_then(|it| it.session.forwarded_for) {
            Some(id) => self.held.values_mut().find(|it| it.0 == id),
            None => self.held.get_mut(&connection),
        };
        let is_held = held.is_some_and(|it| it.1.add_script(lines));
        self.count_calls(lines, is_held);
    }

    /// Records calls of scripts that another node has run for a client. Empty if some were lost.
    pub(crate) fn record_script_lines(&mut self, connection: Connection, lines: &[u8]) {
        self.has_lost_lines |= lines.is_empty();
        let is_held = self.held.get_mut(&connection).is_some_and(|it| it.1.add_calls(lines));
        self.count_calls(lines, is_held);
    }

    fn count_calls(&mut self, lines: &[u8], is_held: bool) {
        match is_held {
            true => self.held_bytes += lines.len(),
            false if self.has_monitors => write_redated(lines, &mut self.lines),
            false => {}
        }
        self.has_lost_lines |= self.held_bytes > self.bytes_max;
    }

    fn release(
        &mut self,
        connection: Connection,
        take: impl FnOnce(&mut HeldLines) -> Vec<(Vec<u8>, bool)>,
    ) {
        let Some((_, held)) = self.held.get_mut(&connection) else { return };
        for (text, has_run) in take(held) {
            self.held_bytes -= text.len() + HeldLines::LINE_BYTES;
            if has_run {
                write_redated(&text, &mut self.lines);
            }
        }
        if held.is_empty() {
            self.held.remove(&connection);
        }
    }

    /// Shows the lines whose steps will never be answered: their client is gone, or its deferred
    /// reads have been merged into fewer steps.
    #[cold]
    fn release_stranded(&mut self, clients: &Clients) {
        let is_busy = |it: &Client| it.outstanding > 0 || *it.hold() == Hold::Exec;
        let stranded = self.held.keys().filter(|it| !clients.get(**it).is_some_and(is_busy));
        for connection in Vec::from_iter(stranded.copied()) {
            self.release(connection, |it| it.take_all(true));
        }
        if self.has_lost_lines || !self.has_monitors {
            (self.held, self.held_bytes) = (HashMap::new(), 0);
        }
    }

    /// Starts or extends the time during which `member` gets this role's lines.
    pub(crate) fn add_watcher(&mut self, member: MemberId, env: &Env) {
        let until_ms = env.now.monotonic_ms + MONITOR_LEASE_MS;
        match self.watchers.iter_mut().find(|watcher| watcher.0 == member) {
            Some(watcher) => watcher.1 = until_ms,
            None => {
                env.shared.observed.monitoring.begin();
                self.watchers.push((member, until_ms));
            }
        }
    }

    /// Tells the other nodes that they have missed lines, and stops sending them any.
    pub(crate) fn drop_watchers(&mut self, pass: &mut Pass, env: &Env) {
        for (member, _) in self.watchers.drain(..) {
            env.shared.observed.monitoring.end();
            node_messages::send(&NodeMessage::Monitored(Vec::new()), &[member], pass, env);
        }
    }

    pub(crate) fn begin_renewals(&mut self, env: &Env) {
        self.renew_at_ms = Some(env.now.monotonic_ms + MONITOR_LEASE_MS / 5);
    }

    /// Asks the other nodes to keep sending their lines, while a client of this role wants them.
    #[inline]
    pub(crate) fn renew_if_due(
        &mut self,
        clients: &Clients,
        surveys: &mut Surveys,
        pass: &mut Pass,
        env: &Env,
    ) {
        if self.renew_at_ms.take_if(|at_ms| *at_ms <= env.now.monotonic_ms).is_some()
            && clients.iter().any(|client| client.session.monitors_cluster)
        {
            let message = NodeMessage::Survey(surveys.next_id(env), Survey::Monitor);
            node_messages::broadcast(&message, pass, env);
            self.begin_renewals(env);
        }
    }

    /// Sends the recorded lines to all net roles, and to the members that want them.
    #[inline]
    pub(crate) fn broadcast(&mut self, clients: &Clients, pass: &mut Pass, env: &Env) {
        if self.is_holding() {
            self.release_stranded(clients);
        }
        let has_lost_lines = std::mem::take(&mut self.has_lost_lines);
        if self.lines.is_empty() && !has_lost_lines {
            return;
        }
        if !self.watchers.is_empty() && (has_lost_lines || !self.send_to_watchers(pass, env)) {
            self.drop_watchers(pass, env);
        }
        let monitoring = &env.shared.observed.monitoring;
        let lines: Arc<[u8]> = match monitoring.queued_bytes() {
            _ if has_lost_lines => Arc::from([]),
            queued if queued + self.lines.len() > self.bytes_max => Arc::from([]),
            _ => Arc::from(&self.lines[..]),
        };
        self.lines.clear();
        for net in &env.mailboxes.nets {
            net.send(Push::Monitored(monitoring.hand_over(Arc::clone(&lines))));
        }
    }

    /// Returns false if the log cannot take the lines.
    fn send_to_watchers(&mut self, pass: &mut Pass, env: &Env) -> bool {
        let expired = self.watchers.extract_if(.., |watcher| watcher.1 <= env.now.monotonic_ms);
        expired.for_each(|_| env.shared.observed.monitoring.end());
        let to: Vec<_> = self.watchers.iter().map(|watcher| watcher.0).collect();
        let message = || NodeMessage::Monitored(self.lines.clone());
        to.is_empty() || !pass.is_congested(env) && node_messages::send(&message(), &to, pass, env)
    }

    fn hold(
        &mut self,
        Client { connection, session, .. }: &Client,
        (database, spec, argv): (u8, &'static CommandSpec, &[&[u8]]),
        is_queued: bool,
        env: &Env,
    ) {
        if self.is_sampling
            && let Some(weight) = self.sampler.draw(env.now.monotonic_ms)
        {
            activity::count(&env.shared.observed.activity, session, (database, spec, argv), weight);
        }
        if !self.has_monitors {
            return;
        }
        let resolved = resolve(spec, &argv[1..]).map_or(spec, |(resolved, _)| resolved);
        let is_hidden = resolved.flags.intersects(Flags::SKIP_MONITOR.union(Flags::ADMIN));
        // Redis flags EVAL and FCALL as `skip_monitor`, but still shows them when they start.
        if is_hidden && !resolved.runs_script() {
            return;
        }
        // A byte that is not printable takes up to four.
        let width = |byte: &u8| if (b' '..=b'~').contains(byte) { 1 } else { 4 };
        let bytes: usize = argv.iter().copied().flatten().map(width).sum();
        self.has_lost_lines |= self.lines.len() + self.held_bytes + bytes > self.bytes_max;
        if self.has_lost_lines {
            return;
        }
        let mut text = Vec::new();
        write_line(argv, database, &shown_address(session), &mut text);
        self.held_bytes += text.len() + HeldLines::LINE_BYTES;
        let kind = match resolved.handler {
            _ if resolved.runs_script() => LineKind::Script,
            Handler::Engine(_) => LineKind::Engine,
            Handler::Node(_) | Handler::Session(_) => LineKind::Local,
        };
        let new = || (session.id, HeldLines::default());
        self.held.entry(*connection).or_insert_with(new).1.push(text, kind, is_queued);
    }
}

fn shown_address(session: &Session) -> String {
    session.unix_path.as_ref().map_or_else(|| session.peer.to_string(), |it| format!("unix:{it}"))
}
