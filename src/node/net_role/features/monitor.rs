//! MONITOR. Each net role formats the commands of its own clients and broadcasts the lines to all
//! net roles, which deliver them to their monitoring clients.
//!
//! The net role of a client that monitors the whole cluster keeps asking the other nodes for their
//! lines. They send them through the log for as long as it does.
//!
//! An empty batch of lines means that lines were lost. Monitoring clients are then disconnected, so
//! that the gap does not go unnoticed.
//!
//! The same hook feeds the [activity sample](crate::node::stats::activity).

use std::sync::Arc;

use crate::engine::command::{CommandSpec, Flags, resolve, spec};
use crate::limits::MONITOR_LEASE_MS;
use crate::node::info::activity;
use crate::node::net_role::client::Clients;
use crate::node::net_role::env::Env;
use crate::node::net_role::pass::Pass;
use crate::node::net_role::pass::proposals::command_id;
use crate::node::runtime::mailbox::ToNet;
use crate::node::runtime::node_message::NodeMessage;
use crate::node::runtime::survey::Survey;
use crate::node::session::{LocalWork, Session, Transaction};
use crate::node::stats::activity::Sampler;
use crate::node::stats::monitor::write_line;
use crate::numbers::{MemberId, Millis};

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
    /// The bound on those lines, and on the lines in flight.
    bytes_max: usize,
    /// The members that want this role's lines, and until when.
    watchers: Vec<(MemberId, Millis)>,
    /// When to ask the other nodes again, if a client of this role may be monitoring them.
    renew_at_ms: Option<Millis>,
}

impl Monitor {
    pub fn new(env: &Env) -> Self {
        Self { bytes_max: env.shared.ledger.pools().pushes(), ..Self::default() }
    }

    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.lines
    }

    #[inline]
    pub fn refresh(&mut self, env: &Env) {
        self.has_monitors = env.shared.observed.monitoring.has_monitors();
        self.is_sampling = env.shared.observed.activity.is_wanted(env.now.monotonic_ms);
        self.is_active = self.has_monitors | self.is_sampling;
    }

    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    /// Records a command, unless it is an administrative one.
    #[cold]
    pub fn record(
        &mut self,
        session: &Session,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
        env: &Env,
    ) {
        self.record_in(session.database, session, spec, argv, env);
    }

    /// Records the commands that a transaction is about to run.
    #[cold]
    pub fn record_transaction(&mut self, session: &Session, transaction: &Transaction, env: &Env) {
        let mut locals = transaction.asides.iter().peekable();
        let mut commands = transaction.commands.commands();
        for position in 0..transaction.queued_count() as u32 {
            if let Some(local) = locals.next_if(|local| local.place == position) {
                // Denied commands do not run.
                let LocalWork::Run { words, .. } = &local.work else { continue };
                let argv: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                self.record(session, spec(command_id(argv[0])), &argv, env);
            } else if let Some(command) = commands.next() {
                let name = command.name();
                let name = std::iter::once(&*name);
                let argv: Vec<&[u8]> = name.chain(command.arguments.iter().copied()).collect();
                self.record_in(command.database, session, spec(command.id), &argv, env);
            }
        }
    }

    /// Records the commands that scripts of this role's clients have run.
    pub fn record_script_lines(&mut self, lines: &[u8]) {
        self.has_lost_lines |= lines.is_empty();
        self.lines.extend_from_slice(lines);
    }

    /// Starts or extends the time during which `member` gets this role's lines.
    pub fn add_watcher(&mut self, member: MemberId, env: &Env) {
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
    pub fn drop_watchers(&mut self, pass: &mut Pass, env: &Env) {
        for (member, _) in self.watchers.drain(..) {
            env.shared.observed.monitoring.end();
            node_messages::send(&NodeMessage::Monitored(Vec::new()), &[member], pass, env);
        }
    }

    pub fn begin_renewals(&mut self, env: &Env) {
        self.renew_at_ms = Some(env.now.monotonic_ms + MONITOR_LEASE_MS / 5);
    }

    /// Asks the other nodes to keep sending their lines, while a client of this role wants them.
    #[inline]
    pub fn renew_if_due(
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
    pub fn broadcast(&mut self, pass: &mut Pass, env: &Env) {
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
            net.send(ToNet::Monitored(monitoring.hand_over(Arc::clone(&lines))));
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

    fn record_in(
        &mut self,
        database: u8,
        session: &Session,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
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
        if !is_hidden || resolved.runs_script() {
            // A byte that is not printable takes up to four.
            let width = |byte: &u8| if (b' '..=b'~').contains(byte) { 1 } else { 4 };
            let bytes: usize = argv.iter().copied().flatten().map(width).sum();
            self.has_lost_lines |= self.lines.len() + bytes > self.bytes_max;
            if !self.has_lost_lines {
                write_line(argv, database, &session.peer, &mut self.lines);
            }
        }
    }
}
