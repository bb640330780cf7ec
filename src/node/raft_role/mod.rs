//! The raft role: feeds the consensus core with input from clients, peers and the clock, and
//! carries out its decisions. Everything is done once per pass: one append request per peer, one
//! run for apply.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::config::Tunables;
use crate::level::{Feature, LEVELS, Level};
use crate::limits::{
    APPEND_BYTES_MAX, APPLY_LAG_MAX, INFLIGHT_BYTES_MAX, STOPPING_NO_LEADER_TIMEOUT, TICK_MS,
};
use crate::logging;
use crate::net::frame::RefusalKind;
use crate::net::peer::{LinkEvent, Links};
use crate::net::ring::Ring;
use crate::numbers::{Boot, Index, MemberId, Millis};
use crate::raft::types::{Configuration, EntryBody};
use crate::raft::{self, Committed, Now, Output, ProgressState, RoleKind};
use crate::snapshot::SnapshotError;

use self::bootstrap::Founding;
use self::consistency::Checks;
use self::departures::Departures;
use self::failover::Failover;
use self::member::{LogBudget, MemberState};
use self::membership::{Started, start};
use self::memory_report::MemoryReporter;
use self::memory_return::MemoryReturn;
use self::recovery::Asking;
use self::replicas::Replicas;
use self::silent_members::SilentMembers;
use self::survival::Survival;
use self::upgrade::Upgrade;
use super::memory::Pressure;
use crate::node::bootstrap::join::JoinPlan;
use crate::node::host::clock::Machine;
use crate::node::lifecycle::readiness::{self, Obstacle, READY_STREAM, Readiness};
use crate::node::runtime::admin::{Admin, Answers, Awaited};
use crate::node::runtime::mailbox::{
    AdminCommand, ClientHandle, Mailbox, Run, SnapshotProgress, ToApply, ToNet, ToRaft,
};
use crate::node::runtime::payloads::membership::Ready;
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::node::runtime::state::{NodeEvent, NodeState};

/// The settings that concern the raft role.
#[derive(Clone, Debug)]
struct RaftSettings {
    raft: raft::Config,
    silent_voter_ms: Option<Millis>,
    reconnect_ms: Millis,
    /// The log is compacted when it exceeds this.
    log_budget: LogBudget,
}

impl RaftSettings {
    fn of(tunables: &Tunables, boot: Boot, stopping: bool) -> Self {
        let ms = |duration: Duration| duration.as_millis() as u64;
        let patience_max = if stopping { STOPPING_NO_LEADER_TIMEOUT } else { Duration::MAX };
        Self {
            raft: raft::Config {
                election_timeout_ms: ms(tunables.election_timeout),
                heartbeat_interval_ms: ms(tunables.request_timeout),
                append_bytes_max: tunables.append_req_max_size.min(APPEND_BYTES_MAX),
                inflight_messages_max: tunables.append_req_max_count,
                inflight_bytes_max: INFLIGHT_BYTES_MAX,
                no_leader_timeout_ms: ms(tunables.no_leader_timeout.min(patience_max)),
                seed: boot as u64,
            },
            silent_voter_ms: tunables.silent_voter_timeout.map(ms),
            reconnect_ms: ms(tunables.reconnect_interval),
            log_budget: LogBudget {
                bytes: tunables.log_max_cache_size,
                entries: tunables.log_max_entries.unwrap_or(u64::MAX),
            },
        }
    }
}

mod bootstrap;
mod coalescing;
mod commit_notification;
mod compaction;
mod consistency;
mod departures;
mod failover;
mod forwarding;
mod log_clock;
pub mod member;
pub mod membership;
mod memory_report;
mod memory_return;
mod passing_over;
mod rear_guard;
mod recovery;
mod replicas;
mod reporting;
mod silent_members;
mod survival;
mod upgrade;

pub struct RaftRole {
    live: Live,
    settings: RaftSettings,
    inbox: flume::Receiver<ToRaft>,
    /// For the threads that look for a cluster or join one.
    own_mailbox: Mailbox<ToRaft>,
    apply: Mailbox<ToApply>,
    answers: Answers,
    /// A FAILOVER under way.
    failover: Option<Failover>,
    memory_reporter: MemoryReporter,
    memory_return: MemoryReturn,
    pressure: Pressure,
    /// While memory is short: when the cores are next asked to return freed memory.
    next_return_ms: Millis,
    /// The last known leader, and where clients reach it.
    leader_address: Option<(MemberId, String)>,
    /// Asks a net role to put the settings of this node into the log, for a cluster that has none.
    offers: Mailbox<ToNet>,
    readiness: Readiness,
    shared: Arc<Shared>,
    /// Set while the node belongs to a cluster, or is about to.
    member: Option<MemberState>,
    founding: Founding,
    /// Clients that wait for other members to have their writes (WAIT).
    replicas: Replicas,
    /// Processes that have asked for admission since the leader was lost.
    asking: Asking,
    /// Members that want to end, while this node leads.
    departures: Departures,
    /// Used while the quorum is lost.
    survival: Survival,
    recovery: recovery::Recovery,
    apply_watch: rear_guard::ApplyWatch,
    upgrade: Upgrade,
    checks: Checks,
    /// Its references count the commands that wait for an answer of the leader, plus this one.
    passed_on: Arc<()>,
    /// The state to return to if the quorum comes back.
    state_before_loss: NodeState,
    now: Now,
    machine: Machine,
    /// The clock of the log.
    log_ms: Millis,
    next_tick_ms: Millis,
    silent_members: SilentMembers,
    telling: commit_notification::Telling,
    /// Members whose connection has broken, until this node has passed over their clients as
    /// leader, or has a new connection.
    disconnected: Vec<MemberId>,
    /// Up to where apply may hand elements to clients, as it was last told.
    settled: Index,
    /// Apply knows that this node has been removed.
    is_removed: bool,
    output: Output,
    sparing: coalescing::Sparing,
    stopping: bool,
}

impl RaftRole {
    pub fn new(
        live: Live,
        inbox: flume::Receiver<ToRaft>,
        own_mailbox: Mailbox<ToRaft>,
        apply: Mailbox<ToApply>,
        nets: Vec<Mailbox<ToNet>>,
        shared: Arc<Shared>,
        now: Now,
    ) -> Self {
        let pressure = Pressure::new(shared.memory.limit.bytes, shared.memory.writes(&live));
        let settings = RaftSettings::of(&live, shared.boot, false);
        shared.keepalive.follow_this_thread();
        shared.keepalive.set_pace(&settings.raft);
        Self {
            settings,
            live,
            inbox,
            own_mailbox,
            apply,
            offers: nets[0].clone(),
            answers: Answers::new(nets),
            failover: None,
            memory_reporter: MemoryReporter::default(),
            memory_return: MemoryReturn::default(),
            next_return_ms: 0,
            pressure,
            leader_address: None,
            readiness: Readiness::default(),
            shared,
            member: None,
            founding: Founding::default(),
            replicas: Replicas::default(),
            asking: Asking::default(),
            departures: Departures::default(),
            survival: Survival::default(),
            recovery: recovery::Recovery::default(),
            apply_watch: rear_guard::ApplyWatch::default(),
            upgrade: Upgrade::default(),
            checks: Checks::default(),
            passed_on: Arc::new(()),
            state_before_loss: NodeState::Up,
            now,
            machine: Machine::default(),
            log_ms: now.unix_ms,
            next_tick_ms: 0,
            silent_members: SilentMembers::default(),
            telling: commit_notification::Telling::default(),
            disconnected: Vec::new(),
            settled: Index::ZERO,
            is_removed: false,
            output: Output::default(),
            sparing: coalescing::Sparing::default(),
            stopping: false,
        }
    }

    /// The links, if the node is in a cluster.
    pub fn links(&mut self) -> Option<&mut Links> {
        self.member.as_mut().map(|member| &mut member.links)
    }

    /// When the next tick is due, on the monotonic clock.
    pub fn next_tick_ms(&self) -> Millis {
        self.next_tick_ms
    }

    /// The longest time for which the core may sleep.
    pub fn sleep_ms_max(&self) -> Millis {
        if self.sparing.holds_any() {
            coalescing::HELD_MS_MAX
        } else {
            self.telling.left_ms(self.now.monotonic_ms).unwrap_or(TICK_MS)
        }
    }

    /// One pass; returns whether there was anything to do.
    pub fn turn(&mut self, ring: &mut Ring, now: Now) -> bool {
        let before = std::mem::replace(&mut self.now, now);
        self.shared.keepalive.passed(now.monotonic_ms);
        self.tell_time(now.monotonic_ms - before.monotonic_ms);
        let mut worked = self.drain_inbox(ring);
        self.await_readiness();
        self.tick_callers(ring);
        if self.member.is_some() {
            // Links come before the tick: after a long pass an election time-out may have expired
            // although heartbeats have arrived meanwhile, and those must count.
            worked |= self.follow_links(ring);
            self.tick_if_due(ring);
            self.move_clock();
            self.follow_apply();
            worked |= self.carry_out(ring);
            self.count_replicas();
            worked |= self.send_snapshots(ring);
        }
        if self.stopping && self.may_stop() {
            self.shared.report(NodeEvent::HandoverEnded);
        }
        self.offer_report();
        worked
    }

    /// Once per tick, answers clients that wait for this node to be ready.
    fn await_readiness(&mut self) {
        if !self.readiness.is_awaited() || self.now.monotonic_ms < self.next_tick_ms {
            return;
        }
        let is_removed = self.shared.state() == NodeState::Removed;
        let known = self.member.as_ref().map(|it| (it.raft.status(), it.links.report()));
        let is_new = self.awaits_first_memory_report();
        let obstacle = |goal: Ready| match &known {
            None => Some(Obstacle::NoCluster),
            // A removed member may have been told so without the entry that removes it.
            Some(_) if is_removed => Some(Obstacle::NotVoter),
            Some((status, links)) => readiness::obstacle(goal, status, links)
                .or_else(|| is_new.then_some(Obstacle::Behind)),
        };
        let applied = Index(self.shared.apply.applied_index.load(Ordering::Acquire));
        let now_ms = self.now.monotonic_ms;
        let reads = self.readiness.advance(obstacle, applied, now_ms, &self.answers);
        if let Some(member) = &mut self.member {
            reads.into_iter().for_each(|read| member.raft.submit_read(READY_STREAM, read));
        }
    }

    fn tick_if_due(&mut self, ring: &mut Ring) {
        if self.now.monotonic_ms < self.next_tick_ms {
            return;
        }
        self.watch_clock();
        let Some(member) = &mut self.member else { return };
        self.next_tick_ms = self.now.monotonic_ms + TICK_MS;
        if self.live.refresh() {
            self.settings = RaftSettings::of(&self.live, self.shared.boot, self.stopping);
            logging::set_level(self.live.loglevel);
            self.shared.keepalive.set_pace(&self.settings.raft);
            member.raft.set_config(self.settings.raft.clone());
            member.raft.drop_silent_after(self.settings.silent_voter_ms);
            member.links.set_reconnect_interval(self.settings.reconnect_ms);
            member.links.set_election_timeout(self.settings.raft.election_timeout_ms);
        }
        member.raft.withhold_commits(self.shared.level().has(Feature::Returns));
        member.raft.count_readers(true);
        member.raft.tick();
        self.sparing.tick(&member.raft, self.now.monotonic_ms);
        member.links.tick(ring, self.now.monotonic_ms);
        let (last_index, log_bytes) = (member.raft.last_log_id().index, member.raft.log_bytes());
        if !self.shared.apply.is_freeing.load(Ordering::Relaxed)
            && self.memory_return.look(last_index, log_bytes, self.now.monotonic_ms)
        {
            self.rest();
        }
        self.watch_memory();
        self.watch_apply(ring);
        self.report_memory();
        self.look_for_silent_members();
        if self.stopping || self.shared.state() == NodeState::Wrong {
            self.hand_over();
        }
        let is_removed = self.shared.state() == NodeState::Removed;
        if is_removed && !std::mem::replace(&mut self.is_removed, is_removed) {
            self.apply.send(ToApply::Removed);
        }
        self.look_at_level();
        self.begin_check();
        self.shorten_log();
        self.bound_failover();
        self.note_leader();
        self.give_up_stalled(ring);
        self.serve_if_caught_up();
        self.serve_if_loaded();
        self.watch_quorum();
        self.look_for_witnesses();
        self.give_up_if_stranded();
    }

    fn drain_inbox(&mut self, ring: &mut Ring) -> bool {
        let mut worked = false;
        while !self.apply_lags() {
            let Ok(message) = self.inbox.try_recv() else { break };
            worked = true;
            match (message, &mut self.member) {
                (ToRaft::Submit { stream, ticket, payload }, Some(member)) => {
                    member.raft.submit(stream, ticket, payload);
                }
                (ToRaft::HandOut { client, attachments }, Some(member)) => {
                    let client = (client.stream, client.connection);
                    member.links.hand_out(ring, client, &attachments);
                }
                (ToRaft::HandOut { client, .. }, None) => self.answers.handed_out(client),
                (ToRaft::Read { stream, ticket }, Some(member)) => {
                    member.raft.submit_read(stream, ticket);
                }
                (ToRaft::Submit { stream, ticket, .. } | ToRaft::Read { stream, ticket }, None) => {
                    // The net roles let nothing through before the node is in a cluster.
                    log::error!("a batch of stream {stream} (ticket {ticket}) without a cluster");
                }
                (ToRaft::Admin { client, protocol, command }, _) => {
                    self.administer(ring, Admin { client, protocol }, command);
                }
                (ToRaft::Polled(listed), _) => self.polled(listed),
                (ToRaft::Found { cluster, founders }, _) => {
                    // Unless an administrator has meanwhile named a cluster to join.
                    if self.is_looking() {
                        self.found(cluster, &founders);
                    }
                }
                (ToRaft::Report(request), _) => self.report(request),
                (ToRaft::Joined(result), _) => self.joined(result),
                (ToRaft::Standing(asked), _) => self.tell_standing(&asked),
                (ToRaft::Witnesses(news), _) => self.on_witnesses(ring, news),
                (ToRaft::SnapshotMaking { number, news }, Some(member)) => {
                    member.on_making_news(number, news, self.now.monotonic_ms);
                }
                (ToRaft::SnapshotRead { transfer, result }, Some(_)) => {
                    self.snapshot_read(ring, transfer, result);
                }
                (ToRaft::SnapshotMaking { .. } | ToRaft::SnapshotRead { .. }, None) => {
                    unreachable!("invariant: snapshots are a matter of members")
                }
                (ToRaft::PassOver(silent), _) => self.pass_over(&silent),
                (ToRaft::Waiting(members), Some(member)) => member.raft.await_receipts(members),
                (ToRaft::Served(id), Some(member)) => member.raft.tell_commits(|it| it == id),
                (ToRaft::Waiting(_) | ToRaft::Served(_), None) | (ToRaft::Survived, _) => {}
                (ToRaft::DryRun(result), _) => self.on_dry_run(ring, result),
                (ToRaft::Finding(finding), _) => self.tell_finding(ring, finding),
                (ToRaft::Stop, _) => self.stop(),
            }
        }
        worked
    }

    /// Whether apply is so far behind that clients should wait.
    fn apply_lags(&self) -> bool {
        let Some(member) = &self.member else { return false };
        let applied = self.shared.apply.applied_index.load(Ordering::Acquire);
        let lag = member.raft.commit_index().0.saturating_sub(applied);
        // Entries that are not applied stay in the log, whatever its budget.
        let lag_bytes = member.raft.log_bytes() as u64 / member.raft.log_entries().max(1) * lag;
        lag > APPLY_LAG_MAX || lag_bytes > self.settings.log_budget.bytes as u64
    }

    fn follow_links(&mut self, ring: &mut Ring) -> bool {
        let now_ms = self.now.monotonic_ms;
        let Some(member) = &mut self.member else { return false };
        self.sparing.release(now_ms, |message| member.links.send(ring, message));
        member.links.hand_on(ring);
        let events = member.links.take_events();
        let worked = !events.is_empty();
        let mut findings = Vec::new();
        for event in events {
            match event {
                LinkEvent::Message(message) => {
                    self.sparing.hear(&message, now_ms);
                    member.hear(message);
                }
                LinkEvent::Finding(id, finding) => findings.push((id, finding)),
                LinkEvent::HandedOut { stream, connection } => {
                    self.answers.handed_out(ClientHandle { stream, connection });
                }
                LinkEvent::Snapshot(message) => {
                    member.on_snapshot_message(ring, &self.apply, message, now_ms);
                }
                LinkEvent::Up(id) => {
                    self.disconnected.retain(|other| *other != id);
                    member.raft.peer_connected(id);
                }
                LinkEvent::Down(id) => {
                    self.disconnected.push(id);
                    member.raft.peer_unreachable(id);
                    if !member.links.is_snapshot_open(id) {
                        end_snapshots(member, &self.apply, id);
                    }
                }
                LinkEvent::SnapshotDown(id) => end_snapshots(member, &self.apply, id),
                LinkEvent::Refused { refusal, .. } => {
                    // Peers report a removal only once it is committed.
                    let is_removed = refusal.kind == RefusalKind::Removed;
                    if is_removed && self.shared.report(NodeEvent::Removed) {
                        log::warn!("this node has been removed from its cluster");
                    }
                }
            }
        }
        for (id, finding) in findings {
            self.hear_finding(id, finding);
        }
        worked
    }

    fn carry_out(&mut self, ring: &mut Ring) -> bool {
        let Some(member) = &mut self.member else { return false };
        self.telling.look(&mut member.raft, self.now.monotonic_ms);
        if !member.raft.has_output() {
            return false;
        }
        let mut output = std::mem::take(&mut self.output);
        member.raft.take_output_into(&mut output);
        self.shared.keepalive.publish(&member.raft);
        if let Some(configuration) = output.configuration.take() {
            member.links.set_members(&configuration);
        }
        for message in output.messages.drain(..) {
            self.sparing.offer(message, self.now.monotonic_ms, |it| member.links.send(ring, it));
        }
        output.snapshots_wanted.drain(..).for_each(|id| member.outgoing.want(id));
        let ended_transfer = output.transfer.take();
        let settled = member.raft.settled_index().max(self.settled);
        self.follow_configuration(&output.committed);
        self.readiness.take_reads(&mut output.reads, &mut output.given_up);
        let run = Run {
            committed: std::mem::take(&mut output.committed),
            reads: std::mem::take(&mut output.reads),
            given_up: std::mem::take(&mut output.given_up),
            settled,
        };
        let settles = std::mem::replace(&mut self.settled, settled) < settled;
        if settles || !run.is_empty() {
            self.apply.send(ToApply::Run(Box::new(run)));
        }
        self.output = output;
        if let Some(end) = ended_transfer {
            self.transfer_ended(end);
        }
        self.note_role();
        self.compact();
        true
    }

    /// Answers clients that wait for committed configuration entries, and updates this node's
    /// state.
    fn follow_configuration(&mut self, committed: &[Committed]) {
        let Some(member) = &self.member else { return };
        let cluster = member.links.identity().cluster;
        for Committed { entry, .. } in committed {
            let EntryBody::Configuration(configuration) = &entry.body else { continue };
            log::info!("configuration at {}: {}", entry.index, describe(configuration));
            self.answers.configuration_committed(entry.index, configuration, cluster);
            self.follow_membership(entry.index, configuration);
        }
    }

    /// Handles a configuration committed at or before `index`: this node may begin to serve, or
    /// stop.
    fn follow_membership(&mut self, index: Index, configuration: &Configuration) {
        let Some(member) = &mut self.member else { return };
        member.links.set_committed_members(configuration);
        let addresses = configuration.members.iter().map(|member| member.client_address.clone());
        self.shared.importing.set_members(addresses.collect());
        self.shared.sentinels.set_members(&configuration.members);
        let id = member.links.identity().member;
        if self.stopping || self.shared.importing.is_loading() {
            return;
        }
        if configuration.is_voter(id) {
            self.shared.report(NodeEvent::BecameVoter);
        } else if configuration.member(id).is_none() && index >= Index(id.0) {
            // Earlier configurations, which a node meets while it catches up, could not name it.
            self.shared.report(NodeEvent::Removed);
        }
    }

    /// Lets an observer serve once it has applied everything that was committed when a leader first
    /// spoke to it. Before that, its clients would wait for just as long.
    fn serve_if_caught_up(&self) {
        let Some(member) = &self.member else { return };
        if self.shared.observer && self.shared.state() == NodeState::Joining {
            let applied = Index(self.shared.apply.applied_index.load(Ordering::Acquire));
            let is_caught_up = member.raft.told_commit_index().is_some_and(|told| applied >= told);
            if is_caught_up && member.raft.may_serve() {
                self.shared.report(NodeEvent::CaughtUp);
            }
        }
    }

    fn note_role(&mut self) {
        let Some(member) = &mut self.member else { return };
        let (role, term, leader) =
            (member.raft.role_kind(), member.raft.term(), member.raft.leader_id());
        if (role, term, leader) != (member.role, member.term, member.leader) {
            log::info!("{} in term {term}, leader {leader:?}", role.name());
            if member.role == RoleKind::Leader && role != RoleKind::Leader {
                self.answers.leadership_lost();
                member.outgoing.forget_all();
            }
            self.shared.raft.leads.store(role == RoleKind::Leader, Ordering::Release);
            if member.role != RoleKind::Leader
                && role == RoleKind::Leader
                && !self.shared.apply.has_cluster_settings.load(Ordering::Acquire)
            {
                self.offers.send(ToNet::OfferSettings);
            }
            (member.role, member.term, member.leader) = (role, term, leader);
            self.note_leader();
            logging::set_role(match role {
                RoleKind::Follower => logging::Role::Follower,
                RoleKind::PreCandidate | RoleKind::Candidate => logging::Role::Candidate,
                RoleKind::Leader => logging::Role::Leader,
            });
        }
    }

    /// Keeps the applied part of the log within its budget. Compaction leaves a quarter of the
    /// budget, so that a follower that was away for a moment needs no snapshot.
    fn compact(&mut self) {
        let Some(member) = &mut self.member else { return };
        let applied = Index(self.shared.apply.applied_index.load(Ordering::Acquire));
        let budget = match self.pressure.is_short() {
            true => self.settings.log_budget.share(),
            false => self.settings.log_budget,
        };
        member.compact(budget, applied);
        member.bound_lag(budget);
    }

    /// Orders a snapshot if one is needed, sends as much of it as the windows take, and grants
    /// apply as much more.
    fn send_snapshots(&mut self, ring: &mut Ring) -> bool {
        let Some(member) = &mut self.member else { return false };
        let now_ms = self.now.monotonic_ms;
        let patience_ms = self.settings.raft.election_timeout_ms;
        let MemberState { raft, links, outgoing, .. } = member;
        let without_link = RefCell::new(Vec::new());
        let is_there = |id| {
            let heard_ms = raft.peer_status(id).and_then(|peer| peer.last_heard_ms);
            let answers =
                links.is_open(id) && heard_ms.is_some_and(|ms| ms + patience_ms >= now_ms);
            let is_linked = links.is_snapshot_open(id);
            if answers && !is_linked {
                without_link.borrow_mut().push(id);
            }
            answers && is_linked
        };
        outgoing.begin_if_wanted(raft, now_ms, is_there);
        without_link.into_inner().into_iter().for_each(|id| links.open_snapshot(id));
        let mut worked = false;
        while let Some(message) = outgoing.next_message(links.identity().member, now_ms) {
            links.send_snapshot(ring, message);
            worked = true;
        }
        while let Some((number, order)) = outgoing.next_order() {
            self.apply.send(ToApply::MakeSnapshot { number, order });
            worked = true;
        }
        worked
    }

    /// Ends snapshot transfers, in either direction, that cannot complete any more.
    fn give_up_stalled(&mut self, ring: &mut Ring) {
        let Some(member) = &mut self.member else { return };
        if let Some((from, last_index)) = member.incoming.take_overtaken(member.raft.commit_index())
        {
            self.apply.send(ToApply::DropSnapshot);
            member.refuse_snapshot(ring, from, last_index);
        }
        for id in member.outgoing.take_stalled(self.now.monotonic_ms) {
            log::warn!("member {id} does not read the snapshot that it is sent");
            member.links.close_snapshot(ring, id);
            member.raft.snapshot_failed(id);
        }
        member.look_at_log_again();
    }

    /// Handles a chunk that apply has read of the received snapshot.
    fn snapshot_read(
        &mut self,
        ring: &mut Ring,
        transfer: u64,
        result: Result<SnapshotProgress, SnapshotError>,
    ) {
        let Some(member) = &mut self.member else { return };
        let me = member.links.identity().member;
        match result {
            Ok(progress) => {
                if let Some(message) = member.incoming.read(transfer, me) {
                    member.links.send_snapshot(ring, message);
                }
                if let SnapshotProgress::Complete { last_index } = progress {
                    self.install_snapshot(ring, transfer, last_index);
                }
            }
            Err(error) => {
                if let Some((from, state)) = member.incoming.take(transfer) {
                    log::warn!("refusing the snapshot of member {from}: {error}");
                    member.refuse_snapshot(ring, from, state.last_index);
                }
            }
        }
    }

    /// Installs a snapshot that is read whole. Consensus comes first, so that all its further
    /// output follows the snapshot, and apply gets both in that order.
    fn install_snapshot(&mut self, ring: &mut Ring, transfer: u64, last_index: Index) {
        let Some(member) = &mut self.member else { return };
        let Some((from, state)) = member.incoming.take(transfer) else { return };
        let (index, term) = (state.last_index, state.last_term);
        let configuration = Arc::clone(&state.configuration);
        let level = Level::announced(state.announced(LEVELS));
        if last_index != index || !member.raft.install_snapshot(state) {
            self.apply.send(ToApply::DropSnapshot);
            member.refuse_snapshot(ring, from, index);
            return;
        }
        log::info!("installed the snapshot of member {from} up to {index}");
        member.incoming.received += 1;
        member.snapshot_end = (index, term);
        self.apply.send(ToApply::InstallSnapshot { transfer, level });
        self.follow_membership(index, &configuration);
    }

    fn administer(&mut self, ring: &mut Ring, admin: Admin, command: AdminCommand) {
        self.note_asking(&command);
        match (command, &mut self.member) {
            (AdminCommand::Admit(..), _) if self.shared.importing.is_loading() => {
                self.answers.error(admin, "LOADING the first node is reading the file of --load");
            }
            (AdminCommand::ResetStats, _) => {
                self.shared.clients.reset();
                self.shared.observed.reset_counts();
                self.apply.send(ToApply::ResetStats);
                self.answers.ok(admin);
            }
            (AdminCommand::WaitReady { timeout_ms, goal }, _) => {
                let deadline_ms = self.now.monotonic_ms + timeout_ms;
                self.readiness.await_ready(admin, goal, deadline_ms, &self.answers);
            }
            (AdminCommand::AwaitReplicas { wanted, timeout_ms }, _) => {
                self.await_replicas(admin, wanted, timeout_ms);
            }
            (AdminCommand::State, _) => self.tell_state(admin),
            (AdminCommand::ForceRecover { cluster, last }, _) => {
                self.force_recover(ring, admin, cluster, last);
            }
            (AdminCommand::Init { .. } | AdminCommand::Join { .. }, Some(_)) => {
                self.answers.error(admin, "ERR Already cluster member");
            }
            (AdminCommand::Init { cluster, at_once }, None) => {
                self.init(admin, cluster, at_once);
            }
            (AdminCommand::Join { addresses }, None) => {
                if !self.is_looking() {
                    return self.answers.error(admin, "ERR Already cluster member");
                }
                self.answers.await_join(admin);
                self.join(addresses, JoinPlan::Once);
            }
            (_, None) => self.refuse_without_cluster(admin),
            (AdminCommand::Compact, Some(member)) => {
                let applied = Index(self.shared.apply.applied_index.load(Ordering::Acquire));
                member.compact_through(applied);
                self.answers.ok(admin);
            }
            (AdminCommand::Digest, Some(_)) => {
                let Admin { client, protocol } = admin;
                self.apply.send(ToApply::Digest { client, protocol });
            }
            (AdminCommand::Execute { database, words }, Some(_)) => {
                let Admin { client, protocol } = admin;
                self.apply.send(ToApply::Execute { client, protocol, database, words });
            }
            (AdminCommand::Failover { target, timeout_ms }, Some(_)) => {
                self.fail_over(admin, target, timeout_ms);
            }
            (AdminCommand::AbortFailover, Some(_)) => self.abort_failover(admin),
            (AdminCommand::HandOver, Some(member)) => match member.raft.is_leader() {
                true => self.fail_over(admin, None, None),
                false => self.take_over(admin, false),
            },
            (AdminCommand::TakeOver { force }, Some(_)) => self.take_over(admin, force),
            (AdminCommand::Forget { node }, Some(_)) => self.forget(admin, &node),
            (command, Some(_)) => self.hear_member(admin, command),
        }
    }

    /// Carries out a command of [`start`], here or at the leader.
    fn change_members(&mut self, admin: Admin, command: AdminCommand) {
        let Some(command) = self.pass_on(admin, command) else { return };
        let Some(member) = &mut self.member else { return self.refuse_without_cluster(admin) };
        match start(&mut member.raft, command) {
            Ok(Started::Configuration(index, awaited)) => {
                self.answers.await_configuration(admin, index, awaited);
                // A process that asks again may have been admitted long ago.
                if index <= member.raft.commit_index() {
                    let cluster = member.links.identity().cluster;
                    let configuration = Arc::clone(member.raft.configuration());
                    self.answers.configuration_committed(index, &configuration, cluster);
                } else if matches!(awaited, Awaited::Admitted { .. }) {
                    self.warn_of_the_missing();
                }
            }
            Ok(Started::Transfer) => self.answers.await_transfer(admin),
            Ok(Started::Done) => self.answers.ok(admin),
            Err(refusal) => {
                self.upgrade.note_refusal(&refusal);
                let text = refusal.text(member.raft.configuration());
                self.answers.error(admin, &text);
            }
        }
    }

    fn refuse_without_cluster(&self, admin: Admin) {
        let refusal = self.shared.state().refusal();
        self.answers.error(admin, refusal.unwrap_or("NOCLUSTER No Raft Cluster"));
    }
}

/// Ends the snapshot transfers to and from `id`.
fn end_snapshots(member: &mut MemberState, apply: &Mailbox<ToApply>, id: MemberId) {
    let MemberState { raft, links, outgoing, incoming, .. } = member;
    // A member that has read its whole snapshot needs the log kept for it, but no snapshot link.
    let is_catching_up = links.is_open(id)
        && raft.peer_status(id).is_some_and(|peer| peer.state != ProgressState::Snapshot);
    if !is_catching_up {
        raft.snapshot_failed(id);
        outgoing.forget(id);
    }
    if incoming.forget(id) {
        apply.send(ToApply::DropSnapshot);
    }
}

fn describe(configuration: &Configuration) -> String {
    let ids = |ids: &[MemberId]| ids.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(" ");
    let mut text = format!("voters {}", ids(&configuration.voters));
    if configuration.is_joint() {
        text += &format!(", outgoing {}", ids(&configuration.voters_outgoing));
    }
    if !configuration.learners.is_empty() {
        text += &format!(", learners {}", ids(&configuration.learners));
    }
    text
}
