//! The net role: serves the client connections of one core.
//!
//! It parses requests, batches the commands of all its clients into a *pass*, submits the pass to
//! the raft and apply roles, and sends each client its replies in request order.
//!
//! [`NetRole`] owns the components listed in its fields. They keep their state private, and never
//! call the role. Its own methods move requests between them, with one file for each stage:
//!
//! 1. `connections` accepts clients, `reserve` handles those beyond `maxclients`, and `input`
//!    receives their bytes, as far as they have `credit`.
//! 2. `dispatch` parses each command, checks it (`admission`) and routes it: to the client's open
//!    `transaction`, to `local_commands` if the node answers it itself, or else into the `pass`.
//! 3. [`NetRole::turn`] submits the pass and handles the messages from other roles.
//! 4. `replies` writes the replies to a finished pass.
//! 5. `holds` resumes the clients that have waited.
//!
//! `pubsub`, `tracking`, `replicas`, `sentinel`, `pipeline` and `time_slice` keep their state in
//! each client. `proposals` adds the node's own commands to a pass. `surveys` and `node_messages`
//! reach the clients of other net roles and nodes. `pool` bounds the memory of all clients
//! together, and `fan_out` stores the output for many of them once. On a shard that serves plain
//! clients, `forwarding` takes their commands at stage 2.
//!
//! The role stops parsing a client while it waits for another role, while it has too many unread
//! replies (output backpressure), or while it is in one of the `hold_queues`. The client is then
//! *on hold*: its input goes to a `backlog`, and `read_ahead` decides when to stop reading.

mod aborted;
mod access;
mod admission;
mod arrival;
mod attachments;
mod backlog;
mod blocked;
mod buffers;
mod cleanup;
mod clients;
mod command_stats;
mod connections;
mod credit;
mod dispatch;
mod drain;
mod env;
mod fan_out;
mod forwarding;
mod hold_queues;
mod holds;
mod input;
mod local_commands;
mod migrations;
mod monitor;
mod moving;
mod node_messages;
mod outage;
mod pass;
mod pattern_deletes;
mod pause;
mod pending_exec;
mod pipeline;
mod pool;
mod proposals;
mod pubsub;
mod read_ahead;
mod redirects;
mod replicas;
mod replies;
mod reply_buffer;
mod reserve;
mod script_reads;
mod sentinel;
mod sharding;
mod surveys;
#[cfg(test)]
mod tests;
mod throttle;
mod time_slice;
mod tracking;
mod transaction;
mod users;

use std::sync::Arc;

use crate::net::ring::{Connection, Ring};
use crate::node::commands;
use crate::node::runtime::mailbox::{Move, ToNet};
use crate::node::runtime::node_message::NodeMessage;
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::node::runtime::survey::Survey;
use crate::node::session::{ListenerKind, Session};
use crate::numbers::{MemberId, Stream};
use crate::raft::Now;
use crate::shard::Shard;

use access::HttpGuard;
use attachments::Attachments;
use blocked::BlockedClients;
use buffers::BufferLimits;
use cleanup::SessionCleanup;
use clients::{Client, Clients};
use command_stats::CommandStats;
use credit::Credits;
use drain::Drain;
use env::Env;
pub use env::Mailboxes;
use forwarding::Forwarding;
use hold_queues::{Cause, HoldQueues};
use migrations::Migrations;
use monitor::Monitor;
use moving::Moving;
use node_messages::Resender;
use outage::Outage;
use pass::Pass;
use pattern_deletes::PatternDeletes;
use pause::ClientPause;
use pool::{ADMITTED_BYTES_MIN, ClientMemory, ClientsPool, Scratch};
use read_ahead::ReadAhead;
use reserve::Reserve;
use script_reads::ScriptReads;
use sharding::Sharding;
use surveys::Surveys;
use throttle::Throttle;
use users::Users;

pub struct NetRole {
    env: Env,
    inbox: flume::Receiver<ToNet>,
    clients: Clients,
    pass: Pass,

    users: Users,
    reserve: Reserve,
    http_guard: HttpGuard,
    buffers: BufferLimits,
    pool: ClientsPool,
    credit: Credits,
    read_ahead: ReadAhead,
    outage: Outage,
    attachments: Attachments,
    blocked: BlockedClients,
    pause: ClientPause,
    sharding: Sharding,
    forwarding: Option<Box<Forwarding>>,
    script_reads: ScriptReads,
    throttle: Throttle,
    monitor: Monitor,
    stats: CommandStats,
    surveys: Surveys,
    migrations: Migrations,
    deletes: PatternDeletes,
    cleanup: SessionCleanup,
    drain: Drain,
    moving: Moving,
    held: HoldQueues,
    resender: Resender,
    scratch: Scratch,
    /// The net role that gets the next accepted connection.
    next_net: usize,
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
        let env = Env { stream, mailboxes, shared, settings, now };
        let role = Self {
            inbox,
            clients: Clients::default(),
            pass: Pass::new(),
            users: Users::new(&env),
            reserve: Reserve::default(),
            http_guard: HttpGuard::default(),
            buffers: BufferLimits::new(&env),
            pool: ClientsPool::new(&env),
            credit: Credits::default(),
            read_ahead: ReadAhead::default(),
            outage: Outage::default(),
            attachments: Attachments::default(),
            blocked: BlockedClients::default(),
            pause: ClientPause::default(),
            sharding: Sharding::default(),
            forwarding: None,
            script_reads: ScriptReads::default(),
            throttle: Throttle::default(),
            monitor: Monitor::new(&env),
            stats: CommandStats::new(&env),
            surveys: Surveys::default(),
            migrations: Migrations::default(),
            deletes: PatternDeletes::default(),
            cleanup: SessionCleanup::default(),
            drain: Drain::default(),
            moving: Moving::default(),
            held: HoldQueues::default(),
            resender: Resender::default(),
            scratch: Scratch::default(),
            next_net: 0,
            env,
        };
        tracking::report_table_limit(&role.env);
        role
    }

    /// Runs after the ring's events have filled the pass. Returns whether there was any work.
    pub fn turn(&mut self, ring: &mut Ring) -> bool {
        self.buffers.sweep_if_due(ring, &mut self.clients, self.stats.counts(), &self.env);
        if !self.reserve.is_empty() {
            self.reserve.sweep(ring, &mut self.clients, &self.env);
        }
        self.stats.sample_rates(&self.env);
        self.resume_due(ring);
        self.resume_paused_functions();
        self.cleanup.propose(&mut self.pass, &self.env);
        self.users.propose_seed(&mut self.pass, &self.env);
        let mut worked = self.forwarding.is_some() && self.forward(ring);
        worked |= self.pass.submit(&self.env);
        // Later messages wait for the next turn, or a steady stream would keep the sockets waiting.
        for _ in 0..self.inbox.len() {
            let Ok(message) = self.inbox.try_recv() else { break };
            worked = true;
            self.on_message(ring, message);
            self.check_growth(ring);
        }
        if self.deletes.has_waiting() {
            self.propose_delete_steps(ring);
        }
        if !self.surveys.is_empty() {
            worked |= self.finish_surveys(ring);
        }
        if self.pass.has_lost_client_news {
            let Self { resender, clients, monitor, pass, env, .. } = self;
            resender.resend_if_due(clients, monitor, pass, env);
        }
        self.resume_queue(ring, Cause::Eviction);
        self.resume_queue(ring, Cause::Credit);
        worked |= self.forwarding.is_some() && self.forward(ring);
        self.monitor.renew_if_due(&self.clients, &mut self.surveys, &mut self.pass, &self.env);
        self.monitor.broadcast(&mut self.pass, &self.env);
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
        self.outage.end_refusals(ring, &mut self.clients);
        if self.pool.is_check_due(&self.env) {
            self.memory().check(ring);
        } else if self.pool.window.bytes().is_some() {
            // Clients or the apply role may be waiting for what has just been freed.
            self.memory().update_charge(ring);
        }
        worked || self.held.has(Cause::Yield)
    }

    /// Whether it has, or waits for, work that no message or request announces.
    #[inline]
    pub(crate) fn is_polling(&self) -> bool {
        !self.pass.is_empty()
            || self.held.has(Cause::Yield)
            || !self.cleanup.is_empty()
            || !self.surveys.is_empty()
            || self.held.has(Cause::Eviction)
            || self.deletes.has_waiting()
            || self.forwarding.as_ref().is_some_and(|it| it.is_due)
            || self.held.has(Cause::Pause) && !self.pause.is_active()
            || self.drain.is_stopping()
    }

    /// Whether clients wait for the end of a batch, memory or a retry, which no message announces.
    #[inline]
    pub(crate) fn has_waiting_clients(&self) -> bool {
        use Cause::{Credit, Forwarding, Gathering, RemoteCredit, SlowBatch};
        [SlowBatch, Credit, RemoteCredit, Forwarding, Gathering]
            .into_iter()
            .any(|it| self.held.has(it))
            || self.forwarding.as_ref().is_some_and(|it| it.has_waiting_clients())
    }

    pub fn set_now(&mut self, now: Now) {
        self.env.now = now;
        self.refresh_settings();
        self.refresh_monitor_and_pause();
        self.script_reads.refresh(&self.env);
        self.throttle.refresh(&self.pass, &self.env);
    }

    #[inline]
    fn on_message(&mut self, ring: &mut Ring, message: ToNet) {
        let Self { env, clients, pass, .. } = self;
        match message {
            ToNet::Replies(replies) => self.deliver(ring, *replies),
            ToNet::Aborted(pending, reason) => self.on_aborted(ring, *pending, reason),
            ToNet::Leaderless(clock_ms) => self.on_leaderless(ring, clock_ms),
            ToNet::Served(served) => {
                for (connection, served) in served {
                    self.on_unblocked(ring, connection, served);
                }
            }
            ToNet::SharedReply(connection, reply) => self.write_shared(ring, connection, reply),
            ToNet::Notable(notable) => self.stats.log_notable(notable, clients, env),
            ToNet::ScriptLines(lines) => self.monitor.record_script_lines(&lines),
            ToNet::ScriptDenials(denials) => self.users.log_script_denials(denials, clients, env),
            ToNet::Monitored(it) => self.deliver_monitored(ring, &it.lines, |it| it.monitors),
            ToNet::Users(acl) => self.users.replace(ring, acl, clients, env),
            ToNet::Shard(shard) => self.on_shard_changed(ring, shard),
            ToNet::Published(it) => fan_out::publish(&mut self.memory(), ring, &it.content, None),
            ToNet::Replica(connection, message) => {
                replicas::feed(ring, connection, message, clients, env);
            }
            ToNet::Invalidations(it) => tracking::deliver(ring, &it.content, clients, pass, env),
            ToNet::RedirectBroken(connection) => {
                tracking::on_redirect_broken(ring, connection, clients, env);
            }
            ToNet::Undelivered(elements) => {
                // The elements must be back before their clients' next commands run.
                self.blocked.add_undelivered(elements);
                self.blocked.return_undelivered(pass, env);
            }
            ToNet::PassOver(members) => proposals::skip_blocked_clients(&members, pass, env),
            ToNet::Import(units) => proposals::import(&units, pass, env),
            ToNet::OfferSettings => proposals::seed_settings(pass, env),
            ToNet::Hotkeys(arguments) => proposals::exchange_hotkeys(&arguments, pass, env),
            ToNet::WithdrawPressure(member) => proposals::withdraw_pressure(member, pass, env),
            ToNet::ReportMemory(report) => proposals::report_memory(report, pass, env),
            ToNet::Evict { index, victims } => proposals::evict(index, &victims, pass, env),
            ToNet::Answer { connection, reply } => self.answer(ring, connection, &reply),
            ToNet::Report { connection, raft, engine } => {
                self.finish_wait(ring, connection, |wait, session, view, reply| {
                    commands::finish_report(wait, &raft, &engine, session, view, reply);
                });
            }
            ToNet::Migrated { connection, sent } => {
                let client = clients.get_mut(connection);
                if let Some(reply) = self.migrations.on_sent(client, sent, pass) {
                    self.answer(ring, connection, &reply);
                }
            }
            ToNet::LeaderMoved { former, leader } => {
                sentinel::publish_switch(ring, &former, &leader, clients, env);
            }
            ToNet::Accepted(socket) => self.adopt(ring, socket, ListenerKind::Data),
            ToNet::OwnThread(socket) => self.adopt_own_thread(ring, socket),
            ToNet::Survey { id, survey } => self.on_survey(ring, id, &survey),
            ToNet::Surveyed(id, response) => self.surveys.on_local_response(id, *response),
            ToNet::FromNode(from, it) => self.on_node_message(ring, from, &it.content),
            ToNet::NodeMessagesMissed => self.on_node_messages_missed(ring),
            ToNet::ReportSubscriptions => pubsub::report_if_any(clients, pass, env),
            ToNet::DropSubscribers(members) => pubsub::drop_members(&members, pass, env),
            ToNet::HandedOut(connection) => self.on_pre_replicated(ring, connection),
            ToNet::Move(request) => self.move_clients(ring, request),
            ToNet::Stop => self.stop(ring),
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
                self.surveys.on_response((from, id), response, nets);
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
            Some(NodeMessage::Invalidate { .. } | NodeMessage::RedirectBroken(_)) => {}
            None => log::debug!("ignoring an invalid RAFT.SEND from member {from}"),
        }
    }

    /// This node has missed messages that were addressed to it.
    #[cold]
    fn on_node_messages_missed(&mut self, ring: &mut Ring) {
        tracking::flush_targets(ring, &mut self.clients, &self.env);
        self.deliver_monitored(ring, &[], |it| it.monitors_cluster);
    }

    fn deliver_monitored(&mut self, ring: &mut Ring, lines: &[u8], wants: fn(&Session) -> bool) {
        fan_out::deliver_monitored(&mut self.memory(), ring, lines, wants);
    }

    #[cold]
    fn move_clients(&mut self, ring: &mut Ring, request: Box<Move>) {
        self.sharding.begin_leaving();
        self.moving.notify_all(ring, request, &mut self.clients, &self.env);
    }

    #[cold]
    fn on_shard_changed(&mut self, ring: &mut Ring, shard: Arc<Shard>) {
        Forwarding::update(&mut self.forwarding, &shard);
        let Self { sharding, clients, pass, env, .. } = self;
        if sharding.update(shard, pass, env) {
            sharding.end_moved_subscriptions(ring, clients, pass, env);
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

    /// [Admits](ClientMemory::admit) an allocation, unless it is small.
    #[inline]
    fn admit_bytes(&mut self, ring: &mut Ring, client: &mut Client, bytes: usize) -> bool {
        bytes < ADMITTED_BYTES_MIN || self.memory().admit(ring, client, bytes)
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
        self.pause.refresh(&self.env);
    }
}
