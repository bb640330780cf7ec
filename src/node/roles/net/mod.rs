//! The net role: serves the client connections of one core.
//!
//! It parses requests, batches the commands of all its clients into a *pass*, submits the pass to
//! the raft and apply roles, and sends each client its replies in request order. Start reading at
//! `stages::request`, which follows one request.
//!
//! [`NetRole`] owns the components listed in its fields, which never call the role. Each folder
//! imports only those listed before it:
//!
//! 1. `upstream`: the requests that a plain client has on other shards.
//! 2. `client`: the client table, each client's state, and its waits.
//! 3. `pass`: the batch that is being filled, and its replies.
//! 4. `features`: Pub/Sub, tracking, MONITOR, users and so on.
//! 5. `memory`: the limits on clients' input and output.
//! 6. `forwarding`: runs the commands of plain clients on the shards that own their keys.
//! 7. `gate`: the checks, which decide whether a request runs, waits or is refused.
//! 8. `stages`: the role's own methods, which act on those verdicts and on the replies.
//!
//! The role stops parsing a client while it waits for another role, while it has too many unread
//! replies (output backpressure), or while a check makes it wait. The client is then *on hold*: its
//! input goes to a `backlog`, and `read_ahead` decides when to stop reading.

mod client;
mod env;
mod features;
mod forwarding;
mod gate;
mod memory;
mod pass;
mod stages;
#[cfg(test)]
mod tests;
mod upstream;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::error::CommandError;
use crate::net::ring::{Connection, Ring};
use crate::node::commands;
use crate::node::shared::Shared;
use crate::node::shared::mail::node_message::NodeMessage;
use crate::node::shared::mail::survey::Survey;
use crate::node::shared::mail::{
    ClusterChange, Completion, ConnectionOrder, Exchange, Move, Observation, Proposal, Push, ToNet,
    Unblock,
};
use crate::node::shared::session::{ListenerKind, Session};
use crate::node::shared::settings::Live;
use crate::numbers::{MemberId, Millis, Stream};
use crate::raft::Now;
use crate::shard::Shard;

use self::client::waits::{Cause, Recheck, Waits};
use self::client::{Client, Clients};
use self::env::Env;
use self::features::access::HttpGuard;
use self::features::blocked::BlockedClients;
use self::features::cleanup::SessionCleanup;
use self::features::command_stats::CommandStats;
use self::features::confirmations::Confirmations;
use self::features::drain::Drain;
use self::features::maintenance::MaintenanceNotices;
use self::features::migrate_command::MigrateCommands;
use self::features::monitor::Monitor;
use self::features::node_messages::{self, Resender};
use self::features::reserve::Reserve;
use self::features::surveys::{self, Surveys};
use self::features::users::Users;
use self::features::{pubsub, replicas, sentinel, tracking};
use self::forwarding::Forwarding;
use self::gate::Gate;
use self::memory::attachments::Attachments;
use self::memory::buffers::BufferLimits;
use self::memory::fan_out::{self, FanOut};
use self::memory::grants::Grants;
use self::memory::pool::{ADMITTED_BYTES_MIN, ClientMemory, ClientsPool, Scratch};
use self::memory::read_ahead::ReadAhead;
use self::memory::sealing::Sealing;
use self::pass::{Pass, proposals};
use self::stages::pattern_deletes::PatternDeletes;

pub(crate) use self::env::Mailboxes;

pub(crate) struct NetRole {
    env: Env,
    inbox: flume::Receiver<ToNet>,
    /// A message whose fan-out is not complete. Later messages wait for it.
    unfinished: Option<Box<ToNet>>,
    clients: Clients,
    waits: Waits,
    gate: Gate,
    pass: Pass,

    users: Users,
    confirmations: Confirmations,
    reserve: Reserve,
    http_guard: HttpGuard,
    buffers: BufferLimits,
    pool: ClientsPool,
    grants: Grants,
    read_ahead: ReadAhead,
    sealing: Sealing,
    fan_out: FanOut,
    attachments: Attachments,
    blocked: BlockedClients,
    forwarding: Option<Box<Forwarding>>,
    monitor: Monitor,
    stats: CommandStats,
    surveys: Surveys,
    migrate: MigrateCommands,
    deletes: PatternDeletes,
    cleanup: SessionCleanup,
    drain: Drain,
    maintenance: MaintenanceNotices,
    resender: Resender,
    scratch: Scratch,
    /// The net role that gets the next accepted connection.
    next_net: usize,
}

impl NetRole {
    pub(crate) fn new(
        stream: Stream,
        inbox: flume::Receiver<ToNet>,
        mailboxes: Mailboxes,
        shared: Arc<Shared>,
        settings: Live,
        now: Now,
    ) -> Self {
        let env = Env {
            stream,
            mailboxes,
            shared,
            settings,
            now,
            has_compressed_values: false,
            leaderless_ms: None,
            current_until_ms: 0,
            holds_until_ms: Millis::MAX,
        };
        let role = Self {
            inbox,
            unfinished: None,
            clients: Clients::default(),
            waits: Waits::default(),
            gate: Gate::default(),
            pass: Pass::new(),
            users: Users::new(&env),
            confirmations: Confirmations::default(),
            reserve: Reserve::default(),
            http_guard: HttpGuard::default(),
            buffers: BufferLimits::new(&env),
            pool: ClientsPool::new(&env),
            grants: Grants::default(),
            read_ahead: ReadAhead::default(),
            sealing: Sealing::default(),
            fan_out: FanOut::default(),
            attachments: Attachments::default(),
            blocked: BlockedClients::default(),
            forwarding: None,
            monitor: Monitor::new(&env),
            stats: CommandStats::new(&env),
            surveys: Surveys::default(),
            migrate: MigrateCommands::default(),
            deletes: PatternDeletes::default(),
            cleanup: SessionCleanup::default(),
            drain: Drain::default(),
            maintenance: MaintenanceNotices::default(),
            resender: Resender::default(),
            scratch: Scratch::default(),
            next_net: 0,
            env,
        };
        tracking::report_table_limit(&role.env);
        role
    }

    /// Runs after the ring's events have filled the pass. Returns whether there was any work.
    pub(crate) fn turn(&mut self, ring: &mut Ring) -> bool {
        self.buffers.sweep_if_due(ring, &mut self.clients, self.stats.counts(), &self.env);
        if !self.reserve.is_empty() {
            self.reserve.sweep(ring, &mut self.clients, &self.env);
        }
        self.stats.sample_rates(&self.env);
        self.resume_due(ring);
        self.cleanup.propose(&mut self.pass, &self.env);
        self.users.propose_seed(&mut self.pass, &self.env);
        self.users.check_logins(ring, &mut self.clients, &self.env);
        let mut worked = self.forwarding.is_some() && self.forward(ring);
        worked |= self.pass.submit(&self.env);
        worked |= self.handle_messages(ring);
        if self.grants.is_active() {
            worked |= self.resume_granted(ring);
        }
        if self.deletes.has_waiting() {
            self.propose_delete_steps(ring);
        }
        if !self.surveys.is_empty() {
            worked |= self.finish_surveys(ring);
        }
        if !self.confirmations.is_empty() {
            worked |= self.finish_confirmations(ring);
        }
        if self.pass.has_lost_client_news {
            let Self { resender, clients, monitor, pass, env, .. } = self;
            resender.resend_if_due(clients, monitor, pass, env);
        }
        if self.gate.room.is_active(&self.env) {
            self.gate.room.update(&self.clients, &mut self.pass, &self.env);
        }
        self.recheck(ring, Recheck::AfterMessages);
        worked |= self.forwarding.is_some() && self.forward(ring);
        self.monitor.renew_if_due(&self.clients, &mut self.surveys, &mut self.pass, &self.env);
        self.monitor.broadcast(&self.clients, &mut self.pass, &self.env);
        self.cleanup.propose(&mut self.pass, &self.env);
        self.blocked.return_undelivered(&mut self.pass, &self.env);
        // Clients that the messages resumed may have started a new pass.
        worked |= self.pass.submit(&self.env);
        if self.drain.is_stopping()
            && !self.forwarding.as_ref().is_some_and(|it| it.has_inbound_links())
        {
            let is_committed = self.pass.in_flight_bytes() == 0
                && self.cleanup.is_empty()
                && self.blocked.is_empty();
            self.drain.report_if_done(is_committed, &self.clients, &self.env);
        }
        self.gate.outage.end_refusals(ring, &mut self.clients);
        if self.pool.is_check_due(&self.env) {
            self.memory().check(ring);
            self.sealing = Sealing::now(&self.env);
            let Self { gate, clients, pass, waits, env, .. } = self;
            if let Some(room) = gate.output.update(ring, clients, (pass, waits), env) {
                node_messages::broadcast(&NodeMessage::OutputRoom(room), pass, env);
            }
        } else if self.pool.window.bytes().is_some() {
            // Clients or the apply role may be waiting for what has just been freed.
            self.memory().update_charge(ring);
        }
        worked || self.waits.has(Cause::Yield)
    }

    /// Whether it has, or waits for, work that no message or request announces.
    #[inline]
    pub(crate) fn is_polling(&self) -> bool {
        !self.pass.is_empty()
            || self.unfinished.is_some()
            || self.waits.needs_polling(self.gate.pause.is_active())
            || !self.cleanup.is_empty()
            || !self.surveys.is_empty()
            || self.deletes.has_waiting()
            || self.forwarding.as_ref().is_some_and(|it| it.is_due)
            || self.drain.is_stopping()
    }

    /// Whether clients wait for the end of a batch, memory or a retry, which no message announces.
    #[inline]
    pub(crate) fn has_waiting_clients(&self) -> bool {
        self.waits.needs_ticks()
            || !self.confirmations.is_empty()
            || self.grants.is_active()
            || self.unfinished.is_some()
            || self.forwarding.as_ref().is_some_and(|it| it.has_waiting_clients())
    }

    pub(crate) fn set_now(&mut self, now: Now) {
        self.env.now = now;
        self.env.has_compressed_values = self.env.shared.apply.has_compressed_values.load(Relaxed);
        self.env.current_until_ms = self.users.current_until_ms(&self.env);
        self.fan_out.credit.begin_pass();
        self.refresh_settings();
        self.refresh_monitor_and_pause();
        self.gate.script_reads.refresh(&self.env);
        self.gate.throttle.refresh(&self.pass, &self.env);
        self.gate.compression.refresh(&self.env);
        self.gate.publishers.refresh(&self.env);
    }

    /// Returns whether there was any work.
    #[inline]
    fn handle_messages(&mut self, ring: &mut Ring) -> bool {
        let mut worked = false;
        if let Some(message) = self.unfinished.take() {
            self.on_pushes(ring, *message);
            worked = !self.fan_out.credit.is_waiting();
        }
        // Later messages wait for the next turn, or a steady stream would keep the sockets waiting.
        for _ in 0..self.inbox.len() {
            if self.unfinished.is_some() {
                break;
            }
            let Ok(message) = self.inbox.try_recv() else { break };
            worked = true;
            self.on_message(ring, message);
            self.check_growth(ring);
        }
        worked
    }

    /// Handles a message that may add to the output of many clients, as far as there is credit.
    #[inline(never)]
    fn on_pushes(&mut self, ring: &mut Ring, message: ToNet) {
        let Self { pool, clients, pass, monitor, scratch, env, .. } = self;
        let mut memory = ClientMemory { pool, clients, pass, monitor, scratch, env };
        if !self.fan_out.advance(&mut memory, ring, &message) {
            self.unfinished = Some(Box::new(message));
            return;
        }
        let before = fan_out::usage(ring);
        match message {
            ToNet::Replies(mut replies) => {
                (replies.published, replies.pending.defers_pushes) = (None, true);
                self.deliver(ring, *replies);
            }
            ToNet::Push(Push::Monitored(it)) => {
                self.deliver_monitored(ring, &it.lines, |it| it.monitors)
            }
            ToNet::Push(Push::Invalidations(it)) => {
                tracking::deliver(ring, &it.content, clients, pass, env)
            }
            ToNet::Push(Push::FromNode(from, it)) => self.on_node_message(ring, from, &it.content),
            _ => {}
        }
        self.fan_out.credit.pay(before, ring);
    }

    #[inline]
    fn on_message(&mut self, ring: &mut Ring, message: ToNet) {
        match message {
            ToNet::Replies(it) if it.published.is_none() => self.deliver(ring, *it),
            ToNet::Replies(_) | ToNet::Push(_) => self.on_pushes(ring, message),
            ToNet::Aborted(pending, reason) => self.on_aborted(ring, *pending, reason),
            ToNet::Unblock(message) => self.on_unblock(ring, message),
            ToNet::Observation(message) => self.on_observation(ring, message),
            ToNet::Cluster(message) => self.on_cluster_change(ring, message),
            ToNet::Proposal(message) => self.on_proposal(message),
            ToNet::Completion(message) => self.on_completion(ring, message),
            ToNet::Connection(message) => self.on_connection_order(ring, message),
            ToNet::Exchange(message) => self.on_exchange(ring, message),
        }
    }

    fn on_unblock(&mut self, ring: &mut Ring, message: Unblock) {
        let Self { env, pass, .. } = self;
        match message {
            Unblock::Served(all) => {
                all.into_iter().for_each(|it| self.on_unblocked(ring, it.0, it.1))
            }
            Unblock::SharedReply(connection, reply) => self.write_shared(ring, connection, reply),
            Unblock::Undelivered(elements) => {
                // The elements must be back before their clients' next commands run.
                self.blocked.add_undelivered(elements);
                self.blocked.return_undelivered(pass, env);
            }
        }
    }

    fn on_observation(&mut self, ring: &mut Ring, message: Observation) {
        let Self { env, clients, .. } = self;
        match message {
            Observation::Notable(notable) => self.stats.log_notable(notable, clients, env),
            Observation::ScriptLines(client, lines) => self.on_script_lines(ring, client, &lines),
            Observation::ScriptsRan(scripts) => self.on_scripts_ran(ring, scripts),
            Observation::ScriptDenials(denials) => {
                self.users.log_script_denials(denials, clients, env)
            }
        }
    }

    fn on_cluster_change(&mut self, ring: &mut Ring, message: ClusterChange) {
        let Self { env, clients, .. } = self;
        match message {
            ClusterChange::Leaderless(clock_ms) => self.on_leaderless(ring, clock_ms),
            ClusterChange::Users(acl) => self.users.replace(ring, acl, clients, env),
            ClusterChange::Shard(shard) => self.on_shard_changed(ring, shard),
            ClusterChange::LeaderMoved { former, leader } => {
                sentinel::publish_switch(ring, &former, &leader, clients, env);
            }
        }
    }

    fn on_proposal(&mut self, message: Proposal) {
        let Self { env, clients, pass, .. } = self;
        match message {
            Proposal::Compress(units) => proposals::compress(&units, pass, env),
            Proposal::Import(units) => proposals::import(&units, pass, env),
            Proposal::OfferSettings => proposals::seed_settings(pass, env),
            Proposal::Hotkeys(arguments) => proposals::exchange_hotkeys(&arguments, pass, env),
            Proposal::WithdrawPressure(member) => proposals::withdraw_pressure(member, pass, env),
            Proposal::ReportMemory(report) => proposals::report_memory(report, pass, env),
            Proposal::Evict { index, victims } => proposals::evict(index, &victims, pass, env),
            Proposal::ReportSubscriptions => pubsub::report_if_any(clients, pass, env),
            Proposal::DropSubscribers(members) => pubsub::drop_members(&members, pass, env),
        }
    }

    fn on_completion(&mut self, ring: &mut Ring, message: Completion) {
        let Self { clients, pass, .. } = self;
        match message {
            Completion::Answer { connection, reply } => self.answer(ring, connection, &reply),
            Completion::Report { connection, raft, engine } => {
                self.finish_wait(ring, connection, |wait, session, view, reply| {
                    commands::finish_report(wait, &raft, &engine, session, view, reply);
                });
            }
            Completion::Migrated { connection, sent } => {
                let client = clients.get_mut(connection);
                if let Some(reply) = self.migrate.on_sent(client, sent, pass) {
                    self.answer(ring, connection, &reply);
                }
            }
            Completion::HandedOut { connection, is_refused } => {
                self.on_pre_replicated(ring, connection, is_refused);
            }
        }
    }

    fn on_connection_order(&mut self, ring: &mut Ring, message: ConnectionOrder) {
        let Self { env, clients, .. } = self;
        match message {
            ConnectionOrder::Replica(connection, message) => {
                replicas::feed(ring, connection, message, clients, env);
            }
            ConnectionOrder::Accepted(socket) => self.adopt(ring, socket, ListenerKind::Data),
            ConnectionOrder::OwnThread(socket) => self.adopt_own_thread(ring, socket),
            ConnectionOrder::Move(request) => self.move_clients(ring, request),
            ConnectionOrder::Stop => self.stop(ring),
        }
    }

    fn on_exchange(&mut self, ring: &mut Ring, message: Exchange) {
        let Self { env, clients, .. } = self;
        match message {
            Exchange::RedirectBroken(connection) => {
                tracking::on_redirect_broken(ring, connection, clients, env);
            }
            Exchange::Survey { id, survey } => self.on_survey(ring, id, &survey),
            Exchange::Surveyed(id, response) => self.surveys.on_local_response(id, *response),
            Exchange::NodeMessagesMissed => self.on_node_messages_missed(ring),
        }
    }

    #[cold]
    fn on_node_message(&mut self, ring: &mut Ring, from: MemberId, bytes: &[u8]) {
        let Self { env, clients, pass, .. } = self;
        match NodeMessage::decode(bytes) {
            Some(NodeMessage::Survey(id, survey)) => {
                if survey == Survey::Monitor {
                    self.monitor.add_watcher(from, env);
                }
                let response = surveys::run(ring, &survey, clients, env);
                surveys::respond((from, id), response, pass, env);
                self.refresh_monitor_and_pause();
            }
            Some(NodeMessage::Response { id, response, nets }) => {
                nets.into_iter().for_each(|it| self.confirmations.on_response(from, id, it, env));
                self.surveys.on_response((from, id), &response, nets);
            }
            Some(NodeMessage::Invalidate { tracker, target, keys })
                if target.stream == env.stream =>
            {
                if !tracking::deliver_forwarded(ring, target, keys.as_deref(), clients, env) {
                    node_messages::send(&NodeMessage::RedirectBroken(tracker), &[from], pass, env);
                }
            }
            Some(NodeMessage::RedirectBroken(tracker)) if tracker.stream == env.stream => {
                let connection = Connection::from_bits(tracker.connection);
                tracking::on_redirect_broken(ring, connection, clients, env);
            }
            Some(NodeMessage::Monitored(lines)) => {
                self.deliver_monitored(ring, &lines, |it| it.monitors_cluster);
            }
            Some(NodeMessage::OutputRoom(room)) => {
                if room.for_messages.is_some() && self.waits.has(Cause::Subscribers) {
                    node_messages::send(&NodeMessage::PublishersHeld, &[from], pass, env);
                }
                self.gate.output.on_offer(from, room, env);
            }
            Some(NodeMessage::PublishersHeld) => self.gate.output.remote.on_publishers_held(env),
            Some(NodeMessage::Invalidate { .. } | NodeMessage::RedirectBroken(_)) => {}
            None => log::debug!("ignoring an unknown RAFT.SEND message from member {from}"),
        }
    }

    /// This node has missed messages that were addressed to it.
    #[cold]
    fn on_node_messages_missed(&mut self, ring: &mut Ring) {
        tracking::flush_targets(ring, &mut self.clients, &self.env);
        self.deliver_monitored(ring, &[], |it| it.monitors_cluster);
    }

    #[cold]
    fn on_script_lines(&mut self, ring: &mut Ring, connection: Connection, lines: &[u8]) {
        forwarding::hosting::send_script_lines(ring, self.clients.get(connection), lines);
        self.monitor.record_script_lines(connection, lines);
    }

    #[cold]
    fn on_scripts_ran(&mut self, ring: &mut Ring, scripts: Vec<(Connection, Vec<u8>)>) {
        for (connection, lines) in scripts {
            let client = self.clients.get(connection);
            if !lines.is_empty() {
                forwarding::hosting::send_script_lines(ring, client, &lines);
            }
            self.monitor.record_script(connection, client, &lines);
        }
    }

    fn deliver_monitored(&mut self, ring: &mut Ring, lines: &[u8], wants: fn(&Session) -> bool) {
        fan_out::deliver_monitored(&mut self.memory(), ring, lines, wants);
    }

    #[cold]
    fn move_clients(&mut self, ring: &mut Ring, request: Box<Move>) {
        self.gate.sharding.begin_leaving();
        self.maintenance.notify_all(ring, request, &mut self.clients, &self.env);
    }

    #[cold]
    fn on_shard_changed(&mut self, ring: &mut Ring, shard: Arc<Shard>) {
        Forwarding::update(&mut self.forwarding, &shard, &self.env);
        let Self { gate: Gate { sharding, .. }, clients, pass, env, .. } = self;
        let has_just_left = shard.has_left() && !sharding.has_left();
        if sharding.update(shard, pass, env) {
            sharding.end_moved_subscriptions(ring, clients, pass, env);
        }
        if has_just_left {
            self.close_clients(ring, |it| it.is_plain() || !it.session.subscriptions.is_empty());
        }
        self.resume_settled(ring);
    }

    #[inline]
    fn memory(&mut self) -> ClientMemory<'_> {
        let Self { pool, clients, pass, monitor, scratch, env, .. } = self;
        ClientMemory { pool, clients, pass, monitor, scratch, env }
    }

    /// [`ClientMemory::check_growth`], without the cost of [`Self::memory`] in the usual case.
    #[inline]
    fn check_growth(&mut self, ring: &mut Ring) {
        if self.pool.has_grown(ring, &self.clients) {
            self.memory().check_growth(ring);
        }
    }

    /// Makes room for a request, which can be refused.
    #[inline]
    fn admit_request(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        bytes: usize,
    ) -> Result<(), CommandError> {
        if bytes < ADMITTED_BYTES_MIN {
            return Ok(());
        }
        let admitted = self.memory().admit_request(ring, client, bytes);
        if admitted.is_err()
            && let Some(forwarding) = self.forwarding.as_mut().filter(|_| client.is_plain())
        {
            // The gate may have reserved memory for merging its replies.
            forwarding.recount(ring, client, &self.env);
        }
        admitted
    }

    fn refresh_settings(&mut self) {
        if self.env.settings.refresh() {
            self.stats.on_settings_changed(&self.env);
            self.buffers.on_settings_changed(&self.env);
            self.users.on_settings_changed(&self.env);
            tracking::report_table_limit(&self.env);
        }
    }

    /// Caches the node-wide MONITOR and CLIENT PAUSE state, which every command checks.
    fn refresh_monitor_and_pause(&mut self) {
        self.monitor.refresh(&self.env);
        self.gate.pause.refresh(&self.env);
    }
}
