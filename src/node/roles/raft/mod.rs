//! The raft role drives the consensus core: it feeds it input from clients, peers and the clock,
//! and carries out its output. Work is batched per pass: one append request per peer, and one run
//! for the apply role.
//!
//! This file has the pass and the tick, and so fixes the order of all effects. The role also
//! handles its other messages (`inbox`), dispatches administrative commands (`admin`), carries out
//! the decisions of [`crate::node::cluster::bootstrap`] (`bootstrap`), and reports its status
//! (`reporting`).
//!
//! Every other file is a component. It owns its state, knows nothing of the role, and borrows only
//! the parts that it needs.

mod admin;
mod admin_proxy;
mod bootstrap;
mod coalescing;
mod commit_notification;
mod compaction;
mod consistency;
mod contact;
mod departures;
mod failover;
mod inbox;
mod kept_snapshot;
mod leader_stall;
mod leadership;
mod lease_policy;
mod leases;
mod log_clock;
pub(crate) mod member;
pub(crate) mod membership;
mod memory_pressure;
mod memory_report;
mod pacing;
mod rear_guard;
mod rejoin;
mod replica_waits;
mod replication_pool;
mod reporting;
mod settings;
mod sharding;
mod silent_members;
mod slow_members;
mod slow_receivers;
mod snapshot_transfer;
mod takeover;
mod upgrade;
mod usage;

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::admin_proxy::Forwarder;
use self::coalescing::Coalescer;
use self::commit_notification::CommitNotifier;
use self::consistency::ConsistencyChecker;
use self::contact::Contact;
use self::departures::Departures;
use self::failover::{Failover, hand_over};
use self::leader_stall::LeaderStall;
use self::leadership::LeaderWatch;
use self::lease_policy::LeaseMode;
use self::leases::LeaseKeeper;
use self::log_clock::Timekeeper;
use self::member::MemberState;
use self::memory_pressure::MemoryWatch;
use self::memory_report::MemoryReporter;
use self::pacing::Pacing;
use self::rear_guard::ApplyWatch;
use self::replica_waits::ReplicaWaits;
use self::replication_pool::ReplicationPool;
use self::settings::RaftSettings;
use self::sharding::ShardWatch;
use self::silent_members::SilentMembers;
use self::slow_members::SlowMembers;
use self::takeover::Takeover;
use self::upgrade::{Upgrade, cluster_key};
use self::usage::UsageExchange;
use crate::base::limits::{IDLE_SLEEP_MS, TICK_MS};
use crate::logging;
use crate::net::peer::{LinkEvent, Links};
use crate::net::ring::Ring;
use crate::node::cluster::bootstrap::inbound_peers::InboundPeers;
use crate::node::cluster::bootstrap::{Bootstrap, Event};
use crate::node::cluster::lifecycle::readiness::Readiness;
use crate::node::cluster::recovery::{Outcome, Recovery};
use crate::node::memory::Pressure;
use crate::node::shared::Shared;
use crate::node::shared::contact::Credentials;
use crate::node::shared::mail::admin::{Answers, Awaited};
use crate::node::shared::mail::payloads::membership::Standing;
use crate::node::shared::mail::{ClientHandle, ClusterNews, Mailbox, Run, ToApply, ToNet, ToRaft};
use crate::node::shared::settings::Live;
use crate::node::shared::status::ApplyStatus;
use crate::node::shared::status::state::{NodeEvent, NodeState};
use crate::numbers::{Index, Millis};
use crate::raft::message::{Body, Message};
use crate::raft::types::{Configuration, EntryBody};
use crate::raft::{Now, Output};

pub(crate) struct RaftRole {
    live: Live,
    settings: RaftSettings,
    shared: Arc<Shared>,
    inbox: flume::Receiver<ToRaft>,
    /// For the threads that search, join and probe.
    own_mailbox: Mailbox<ToRaft>,
    apply: Mailbox<ToApply>,
    /// The net role that proposes this node's own commands: its settings and its memory report.
    proposer: Mailbox<ToNet>,
    answers: Answers,

    now: Now,
    next_tick_ms: Millis,
    /// Set once the node is in a cluster.
    member: Option<MemberState>,
    /// Reused between passes.
    output: Output,
    /// The last [`Run::settled`] that was sent to the apply role.
    settled: Index,
    /// The apply role has been told that this node was removed.
    is_removal_reported: bool,
    is_stopping: bool,
    /// This node restores a listed cluster, and serves no client while it is the only voter. If it
    /// crashed, the file would be loaded again and acknowledged writes would silently be lost.
    awaits_second_voter: bool,
    has_refused_applicant: bool,

    bootstrap: Bootstrap,
    inbound_peers: InboundPeers,
    recovery: Recovery,
    readiness: Readiness,
    timekeeper: Timekeeper,
    coalescer: Coalescer,
    commit_notifier: CommitNotifier,
    apply_watch: ApplyWatch,
    leader_stall: LeaderStall,
    leader_watch: LeaderWatch,
    contact: Contact,
    leases: LeaseKeeper,
    silent_members: SilentMembers,
    slow_members: SlowMembers,
    consistency: ConsistencyChecker,
    upgrade: Upgrade,
    shard_watch: ShardWatch,
    memory_watch: MemoryWatch,
    memory_reporter: MemoryReporter,
    replica_waits: ReplicaWaits,
    takeover: Takeover,
    failover: Failover,
    forwarder: Forwarder,
    departures: Departures,
    usage: UsageExchange,
    pool: ReplicationPool,
    pacing: Pacing,
}

impl RaftRole {
    pub(crate) fn new(
        live: Live,
        inbox: flume::Receiver<ToRaft>,
        own_mailbox: Mailbox<ToRaft>,
        apply: Mailbox<ToApply>,
        nets: Vec<Mailbox<ToNet>>,
        shared: Arc<Shared>,
        now: Now,
    ) -> Self {
        let pressure =
            Pressure::new(shared.identity.memory.limit.bytes, shared.identity.memory.writes(&live));
        let settings = RaftSettings::of(&live, &shared, false);
        shared.keepalive.follow_this_thread();
        shared.keepalive.set_pace(&settings.raft);
        Self {
            live,
            settings,
            inbox,
            own_mailbox,
            apply,
            proposer: nets[0].clone(),
            answers: Answers::new(nets),
            now,
            next_tick_ms: 0,
            member: None,
            output: Output::default(),
            settled: Index::ZERO,
            is_removal_reported: false,
            is_stopping: false,
            awaits_second_voter: false,
            has_refused_applicant: false,
            bootstrap: Bootstrap::new(&shared),
            inbound_peers: InboundPeers::default(),
            recovery: Recovery::new(Arc::clone(&shared)),
            readiness: Readiness::default(),
            timekeeper: Timekeeper::new(now),
            coalescer: Coalescer::default(),
            commit_notifier: CommitNotifier::default(),
            apply_watch: ApplyWatch::default(),
            leader_stall: LeaderStall::default(),
            leader_watch: LeaderWatch::default(),
            contact: Contact::default(),
            leases: LeaseKeeper::default(),
            silent_members: SilentMembers::default(),
            slow_members: SlowMembers::default(),
            consistency: ConsistencyChecker::default(),
            upgrade: Upgrade::default(),
            shard_watch: ShardWatch::default(),
            memory_watch: MemoryWatch::new(pressure),
            memory_reporter: MemoryReporter::default(),
            replica_waits: ReplicaWaits::default(),
            takeover: Takeover::default(),
            failover: Failover::default(),
            forwarder: Forwarder::default(),
            departures: Departures::default(),
            usage: UsageExchange::default(),
            pool: ReplicationPool::new(&shared.ledger),
            pacing: Pacing::default(),
            shared,
        }
    }

    /// The links, if the node is in a cluster.
    pub(crate) fn links(&mut self) -> Option<&mut Links> {
        self.member.as_mut().map(|member| &mut member.links)
    }

    /// The longest that the core may sleep.
    pub(crate) fn sleep_ms_max(&self) -> Millis {
        let now_ms = self.now.monotonic_ms;
        let due = [
            self.coalescer.left_ms(now_ms),
            self.commit_notifier.left_ms(now_ms),
            self.takeover.left_ms(),
        ];
        due.into_iter().flatten().min().unwrap_or(TICK_MS)
    }

    /// How long the core may sleep if it is idle.
    pub(crate) fn idle_sleep_ms(&self) -> Millis {
        let is_settled =
            !self.is_polling() && !self.readiness.is_awaited() && !self.contact.is_catching_up();
        let Some(member) = self.member.as_ref().filter(|_| is_settled) else { return TICK_MS };
        let (raft, now_ms) = (&member.raft, self.now.monotonic_ms);
        let until_tick_ms = self.next_tick_ms.saturating_sub(now_ms).max(1);
        let until_deadline_ms = self.timekeeper.until_deadline_ms(raft, &self.shared.apply);
        raft.tick_delay_ms().min(until_deadline_ms).clamp(until_tick_ms, IDLE_SLEEP_MS)
    }

    /// Whether it has, or waits for, work that no message announces.
    #[inline]
    pub(crate) fn is_polling(&self) -> bool {
        let Some(MemberState { raft, links, outgoing, .. }) = &self.member else { return true };
        raft.has_output()
            || raft.awaits_applied()
            || raft.awaits_lease_clock()
            || links.has_work()
            || outgoing.is_busy()
    }

    /// Runs one pass. Returns whether there was anything to do.
    pub(crate) fn turn(&mut self, ring: &mut Ring, now: Now) -> bool {
        let before = mem::replace(&mut self.now, now);
        let now_ms = now.monotonic_ms;
        self.shared.keepalive.passed(now_ms);
        // Later messages wait for the next turn. They could hold up the tick, and their entries
        // would get a time from before their requests were sent.
        let queued = self.inbox.len();
        if let Some(MemberState { raft, clock, .. }) = &mut self.member {
            self.timekeeper.advance(raft, clock, &self.shared.raft, now);
            raft.resume(now_ms - before.monotonic_ms);
        }
        let mut worked = self.drain_inbox(ring, queued);
        let is_tick_due =
            now_ms >= self.next_tick_ms || self.memory_watch.is_urgent(&self.shared.apply);
        if is_tick_due && self.readiness.is_awaited() {
            self.poll_readiness();
        }
        self.inbound_peers.tick(ring, now_ms, self.member.is_some());
        // Links come before the tick: after a long pass the election timeout may have expired
        // although heartbeats have arrived, and those must count.
        worked |= self.drain_links(ring);
        if is_tick_due && self.member.is_some() {
            self.tick(ring);
        }
        if let Some(member) = &mut self.member {
            self.timekeeper.pass_deadlines(member, &self.shared.apply);
            self.timekeeper.pace_deletion(&mut member.raft, &self.shared.apply, now_ms);
            rear_guard::report_applied(&mut member.raft, &self.shared);
            self.leases.poll(&mut member.raft, is_tick_due);
            cluster_key::follow(ring, &member.raft, &mut member.links, &self.shared);
            if is_tick_due || self.contact.has_gap() {
                let timeout_ms = self.settings.raft.election_timeout_ms;
                self.contact.poll(&mut member.raft, &self.shared, timeout_ms, now_ms);
            }
        }
        worked |= self.drain_output(ring);
        if let Some(member) = &mut self.member {
            self.leases.publish(&mut member.raft, &self.apply, &self.shared.raft);
            self.commit_notifier.poll(&mut member.raft, now_ms);
            worked |= self.leader_watch.report_leaderless(
                &member.raft,
                &self.contact,
                &self.answers,
                &self.shared.raft,
            );
            self.usage.flush(ring, &mut member.links, &self.apply);
            self.replica_waits.poll(&member.raft, &self.answers, &self.live, now_ms);
            let timeout_ms = self.settings.raft.election_timeout_ms;
            worked |= member.send_snapshots(
                ring,
                &self.apply,
                &self.shared.ledger.kept_snapshot,
                timeout_ms,
                now_ms,
            );
            self.pool.charge(&member.raft);
            worked |= member.raft.has_output();
        }
        if self.is_stopping && !self.leads_other_voters() {
            self.shared.lifecycle.report(NodeEvent::HandoverEnded);
        }
        self.offer_report();
        worked
    }

    fn drain_inbox(&mut self, ring: &mut Ring, queued: usize) -> bool {
        for _ in 0..queued {
            let Ok(message) = self.inbox.try_recv() else { break };
            self.on_message(ring, message);
        }
        queued > 0
    }

    #[inline]
    fn on_message(&mut self, ring: &mut Ring, message: ToRaft) {
        match (message, &mut self.member) {
            (ToRaft::Submit { stream, ticket, payload }, Some(member)) => {
                if self.pacing.large_writes.on_submitted(payload.attached()) {
                    self.pacing.start_large_writes(ring, member, &self.shared);
                }
                member.raft.submit(stream, ticket, payload);
            }
            (ToRaft::Read { stream, ticket }, Some(member)) => {
                self.leases.unleased_reads += 1;
                member.raft.submit_read(stream, ticket);
            }
            (ToRaft::ReadIndex { stream, ticket }, Some(member)) => {
                member.raft.submit_read(stream, ticket);
            }
            (ToRaft::Submit { stream, ticket, .. } | ToRaft::Read { stream, ticket }, None) => {
                // The net roles refuse all commands until the node is in a cluster.
                log::error!("bug: net role {stream} submitted batch {ticket} without a cluster");
            }
            (ToRaft::ReadIndex { .. }, None) | (ToRaft::Survived, _) => {}
            (ToRaft::Request(message), _) => self.on_request(ring, message),
            (ToRaft::Bootstrap(message), _) => self.on_bootstrap_news(message),
            (ToRaft::Snapshot(message), _) => self.on_snapshot_news(ring, message),
            (ToRaft::Blocked(message), _) => self.on_blocked_news(message),
            (ToRaft::Peers(message), _) => self.on_data_for_peers(ring, message),
            (ToRaft::Recovery(message), _) => self.on_recovery_news(ring, message),
            (ToRaft::Shutdown(message), _) => self.on_shutdown_step(message),
        }
    }

    fn drain_links(&mut self, ring: &mut Ring) -> bool {
        let (log_budget, now_ms) = (self.settings.log_budget, self.now.monotonic_ms);
        let Some(member) = &mut self.member else { return false };
        self.coalescer.release(now_ms, |message| member.links.send(ring, message));
        member.links.hand_on(ring);
        let (mut worked, mut findings) = (false, Vec::new());
        while let Some(event) = member.links.next_event() {
            worked = true;
            match event {
                // Unapplied entries cannot be compacted. The leader sends these again.
                LinkEvent::Message(Message {
                    body: Body::AppendRequest { entries, .. }, ..
                }) if !entries.is_empty()
                    && self.pool.apply_lags(&member.raft, log_budget, &self.shared.apply)
                    && !self.pool.accepts_entries(&member.raft, &self.shared.ledger) => {}
                LinkEvent::Message(message @ Message { body: Body::TimeoutNow, .. }) => {
                    self.takeover.on_timeout_now(&mut member.raft, message, now_ms);
                }
                LinkEvent::Message(message) => {
                    self.coalescer.on_message(&message, now_ms);
                    member.hear(message);
                }
                LinkEvent::Finding(id, finding) => findings.push((id, finding)),
                LinkEvent::Usage(batch) => self.usage.incoming.push(batch),
                LinkEvent::HandedOut { stream, connection, is_refused } => {
                    let client = ClientHandle { stream, connection };
                    if self.pacing.large_writes.on_pre_replicated(client, is_refused, now_ms) {
                        self.answers.handed_out(client, is_refused);
                    }
                }
                LinkEvent::Snapshot(message) => {
                    member.on_snapshot_message(ring, &self.apply, message, now_ms);
                    replication_pool::make_room_for_snapshot(member, &self.shared, &self.apply);
                }
                LinkEvent::Up(id) => {
                    self.silent_members.on_connected(id);
                    member.monitor.on_connected(id, &member.raft);
                    member.raft.peer_connected(id);
                }
                LinkEvent::Down(id) => {
                    self.silent_members.on_disconnected(id);
                    member.monitor.on_disconnected(id);
                    member.raft.peer_unreachable(id);
                    if !member.links.is_snapshot_open(id) {
                        member.abort_snapshots(&self.apply, id);
                    }
                }
                LinkEvent::SnapshotDown(id) => member.abort_snapshots(&self.apply, id),
                LinkEvent::Refused(refusal) => {
                    rejoin::on_refused(&member.raft, &self.shared, &refusal);
                }
            }
        }
        upgrade::announce_first_level(&mut member.raft);
        self.takeover.poll(&mut member.raft, now_ms);
        for (id, finding) in findings {
            self.consistency.on_digest(&member.raft, &self.shared.lifecycle, id, finding);
        }
        worked
    }

    /// A member's periodic work, every [`TICK_MS`].
    fn tick(&mut self, ring: &mut Ring) {
        self.refresh_settings();
        let Some(member) = &mut self.member else { return };
        let (shared, settings, now_ms) = (&*self.shared, &self.settings, self.now.monotonic_ms);
        // A node that waits for memory refuses writes instead.
        let lags = self.pool.apply_lags(&member.raft, settings.log_budget, &shared.apply)
            && !shared.apply.waits_for_memory.load(Ordering::Relaxed);
        let (election_ms, heartbeat_ms) =
            (settings.raft.election_timeout_ms, settings.raft.heartbeat_interval_ms);
        self.next_tick_ms = now_ms + TICK_MS;
        self.timekeeper.tick(member, shared, self.now);
        rejoin::tick(member, shared);
        let mode = if self.is_stopping { LeaseMode::Never } else { settings.lease_mode };
        self.leases.tick(&mut member.raft, mode, &shared.apply, now_ms);
        member.hear_long_frames(ring);
        member.raft.tick();
        self.coalescer.tick(&member.raft, now_ms);
        self.slow_members.tick(ring, member, (shared, &self.live), now_ms);
        member.raft.pause_appends(lags || member.monitor.is_resting());
        member.tick_slow_receivers(ring, now_ms);
        member.links.tick(ring, now_ms);
        member.tick_kept_snapshot(shared, self.live.snapshot_interval);
        self.pool.tick(ring, member, shared);
        self.pacing.tick(member, shared, settings.log_budget.bytes, now_ms);
        self.pacing.start_large_writes(ring, member, shared);
        self.memory_watch.tick(member, settings.log_budget, shared, now_ms);
        self.apply_watch.tick(ring, member, &shared.apply, heartbeat_ms, now_ms);

        let MemberState { raft, links, outgoing, incoming, .. } = member;
        let data_cap = self.memory_watch.data_cap(shared, self.pacing.evicted_bytes(&shared.apply));
        // The memory that loading takes is no reason for the other members to evict keys.
        if raft.has_state() && !incoming.is_busy() {
            self.memory_reporter.tick(raft, (shared, &self.live), &self.proposer, data_cap, now_ms);
        }
        self.silent_members.tick(raft, &self.apply, election_ms, now_ms);
        let state = shared.lifecycle.state();
        if self.is_stopping || state == NodeState::Wrong {
            hand_over(raft);
        }
        if state == NodeState::Removed && !mem::replace(&mut self.is_removal_reported, true) {
            self.apply.send(ClusterNews::Removed);
        }
        self.upgrade.tick(raft, links, (shared, &self.live), now_ms);
        self.consistency.tick(raft, &shared.apply, now_ms);
        let shares_usage = shared.apply.shares_usage.load(Ordering::Relaxed);
        compaction::drop_replicated(raft, outgoing, applied_index(&shared.apply), shares_usage);
        self.failover.tick(raft, now_ms);
        self.leader_watch.announce_leader(raft, &self.answers, &shared.observed);
        reporting::publish_other_members(raft, links, election_ms, &shared.clients.other_members);

        member.abort_stalled_snapshots(ring, &self.apply, now_ms);
        self.leader_stall.tick(member, (shared, &self.live), &self.answers, now_ms);
        self.shard_watch.tick(member, &self.shared, &self.live);
        let is_held_back =
            self.awaits_second_voter || self.shard_watch.is_pending(&shared.shards.own);
        let may_serve = shared.lifecycle.state() == NodeState::Joining && !is_held_back;
        if may_serve && bootstrap::is_caught_up(&member.raft, shared) {
            shared.lifecycle.report(NodeEvent::CaughtUp);
        }
        self.recovery.tick(&member.raft, member.cluster(), &self.live, &self.own_mailbox, now_ms);
        self.restart_if_stranded();
    }

    /// On a member, applies the settings that CONFIG SET has changed.
    fn refresh_settings(&mut self) {
        let Some(member) = &mut self.member else { return };
        if !self.live.refresh() {
            return;
        }
        self.settings = RaftSettings::of(&self.live, &self.shared, self.is_stopping);
        logging::set_level(self.live.loglevel);
        self.shared.keepalive.set_pace(&self.settings.raft);
        member.raft.set_config(self.settings.raft.clone());
        member.raft.drop_silent_after(self.settings.silent_voter_ms);
        member.links.set_password(Credentials::of(&self.live).password);
        member.links.set_reconnect_interval(self.settings.reconnect_ms);
        member.links.set_election_timeout(self.settings.raft.election_timeout_ms);
    }

    /// Carries out the output of consensus. Returns whether there was any.
    fn drain_output(&mut self, ring: &mut Ring) -> bool {
        let now_ms = self.now.monotonic_ms;
        let Some(member) = self.member.as_mut().filter(|it| it.raft.has_output()) else {
            return false;
        };
        let output = &mut self.output;
        member.raft.take_output_into(output);
        self.shared.keepalive.publish(&member.raft);
        if let Some(configuration) = output.configuration.take() {
            member.links.set_members(&configuration);
        }
        for message in output.messages.drain(..) {
            self.coalescer.offer(message, now_ms, |it| member.links.send(ring, it));
        }
        output.snapshots_wanted.drain(..).for_each(|id| member.outgoing.want(id));
        let ended_transfer = output.transfer.take();
        let (settled, cluster) = (member.raft.settled_index().max(self.settled), member.cluster());
        for at in 0..output.committed.len() {
            let entry = &self.output.committed[at].entry;
            let EntryBody::Configuration(configuration) = &entry.body else { continue };
            let (index, configuration) = (entry.index, Arc::clone(configuration));
            let members = membership::describe(&configuration);
            log::info!("committed the configuration at index {index}: {members}");
            let key = self.member.as_ref().and_then(|it| cluster_key::for_admission(&it.raft));
            self.answers.configuration_committed(index, &configuration, (cluster, key));
            self.on_configuration(index, &configuration);
        }
        let output = &mut self.output;
        self.contact.take_read(output);
        self.readiness.take_reads(&mut output.reads, &mut output.given_up);
        let run = Run {
            committed: mem::take(&mut output.committed),
            reads: mem::take(&mut output.reads),
            given_up: mem::take(&mut output.given_up),
            settled,
        };
        let settles = mem::replace(&mut self.settled, settled) < settled;
        if settles || !run.is_empty() {
            self.apply.send(ToApply::Run(Box::new(run)));
        }

        let Some(member) = &mut self.member else { return true };
        if let Some(end) = ended_transfer
            && let Some(end) = self.failover.on_transfer_ended(&mut member.raft, end, now_ms)
        {
            self.answers.transfer_ended(end);
        }
        self.leader_watch.on_output(member, &mut self.answers, &self.proposer, &self.shared);
        let budget = self.pool.fit(self.memory_watch.log_budget(self.settings.log_budget));
        member.compact(budget, applied_index(&self.shared.apply));
        member.raft.limit_lag(budget.lag_bytes());
        true
    }

    /// Handles a configuration that was committed at or before `index`. This node may start or stop
    /// serving because of it.
    fn on_configuration(&mut self, index: Index, configuration: &Configuration) {
        let Some(member) = &mut self.member else { return };
        member.links.set_committed_members(configuration);
        upgrade::publish_log_level(&member.raft, &self.shared.raft);
        let addresses = configuration.members.iter().map(|member| member.client_address.clone());
        self.shared.jobs.importing.set_members(addresses.collect());
        self.shared.clients.sentinels.set_members(&configuration.members);
        // A node that starts to serve now must not wait for a tick to know the others.
        let (election_ms, others) =
            (self.settings.raft.election_timeout_ms, &self.shared.clients.other_members);
        reporting::publish_other_members(&member.raft, &member.links, election_ms, others);
        let id = member.links.identity().member;
        self.awaits_second_voter &= configuration.voters.len() == 1;
        if self.shared.jobs.importing.is_loading() || self.awaits_second_voter {
            return;
        }
        if configuration.is_voter(id) {
            self.shard_watch.on_became_voter(&self.shared);
        } else if configuration.member(id).is_none() && index >= Index(id.0) {
            // A member's id is the index of its admission. The earlier configurations, which it
            // replays while catching up, cannot name it.
            self.shared.lifecycle.report(NodeEvent::Removed);
        }
    }

    /// Carries out a step of [`Recovery`].
    fn on_recovery(&mut self, ring: &mut Ring, outcome: Outcome) {
        let Some(member) = &mut self.member else { return };
        match outcome {
            Outcome::Nothing => {}
            Outcome::DryRun(entries) => self.apply.send(ClusterNews::DryRun(entries)),
            Outcome::Refused(admin, error) => self.answers.error(admin, &error),
            Outcome::Recovered { cluster, index, admin } => {
                member.leave_peers(ring, &self.apply, cluster);
                self.apply.send(ClusterNews::Recovered { index });
                if let Some(admin) = admin {
                    self.answers.await_configuration(admin, index, Awaited::Created);
                }
            }
        }
    }

    /// Answers the main thread, which is shutting the node down.
    fn send_standing(&mut self, sender: &flume::Sender<Standing>) {
        // A node that rejoins is no member, although its log may say so.
        let member =
            self.member.as_mut().filter(|_| self.shared.lifecycle.rejoins_through.get().is_none());
        let standing = member.map(|MemberState { raft, links, outgoing, .. }| {
            self.departures.standing(raft, links, &outgoing.deliveries(0), self.now.monotonic_ms)
        });
        // The main thread may have timed out.
        let _ = sender.send(standing.unwrap_or_default());
    }

    fn stop(&mut self) {
        if mem::replace(&mut self.is_stopping, true) {
            return;
        }
        self.shared.lifecycle.report(NodeEvent::StopRequested);
        self.on_bootstrap(Event::Stop);
        self.settings = RaftSettings::of(&self.live, &self.shared, true);
        self.readiness.stop(&self.answers);
        if let Some(member) = &mut self.member {
            member.raft.set_config(self.settings.raft.clone());
            member.raft.want_lease(false);
            hand_over(&mut member.raft);
        }
    }

    fn leads_other_voters(&self) -> bool {
        self.member.as_ref().is_some_and(|it| it.raft.is_leader() && !it.raft.is_only_voter())
    }
}

fn applied_index(apply: &ApplyStatus) -> Index {
    Index(apply.applied_index.load(Ordering::Acquire))
}

#[cfg(test)]
mod tests;
