//! The apply role: runs committed entries against the engine in log order, and writes the replies
//! for this node's clients.
//!
//! [`StateMachine`] is the pure core, and decides what an entry does to the state. [`ApplyRole`]
//! feeds it from the mailbox (see also `inbox`), and dispatches to these components:
//!
//! - `responder` answers passes: the commands that a net role collected in one iteration of its
//!   event loop. It owns `blocked_clients`, `push_messages` and a `pass_queue` per net role.
//! - `leased_reads` decides which reads a read lease covers.
//! - `background` runs the `snapshot_builder`, `digests`, a slot `migration`, Redis replicas and
//!   the `periodic_snapshot` between entries.
//! - `snapshot_loader` reads an incoming snapshot.
//! - `eviction` chooses keys to evict on the leader.
//! - `compression` compresses values on the leader.
//! - `usage` reports this node's reads to the other members, for eviction.
//! - `hotkeys` gathers the counts of all nodes for HOTKEYS GET.
//! - `defragmenter` keeps the resident memory close to the size of the data.
//! - `reclaim` pauses an entry until there is memory for it.
//! - `reply_pacer` pauses a pass whose replies are unexpectedly large, rather than drop them.
//! - `memory_gate` holds back the entries that the node cannot afford.
//! - `dry_run` tries entries in a forked process before a recovery.
//! - `outbox` is how all of them reach the other roles.

mod background;
mod blocked_clients;
mod compression;
mod defragmenter;
mod digests;
mod dry_run;
mod eviction;
mod execution;
mod hotkeys;
mod inbox;
mod leased_reads;
mod memory_gate;
mod migration;
mod outbox;
mod pace;
mod pass_queue;
mod password_guard;
mod periodic_snapshot;
mod push_messages;
mod reclaim;
mod reply_pacer;
mod responder;
mod slow_log;
mod snapshot_builder;
mod snapshot_loader;
mod state_machine;
mod usage;

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Instant;

use self::background::Background;
use self::compression::Compression;
use self::defragmenter::Defragmenter;
use self::eviction::Eviction;
use self::hotkeys::Hotkeys;
use self::leased_reads::LeaseCheck;
use self::memory_gate::MemoryGate;
use self::outbox::Outbox;
use self::pass_queue::Verdict;
use self::responder::Responder;
use self::snapshot_loader::SnapshotLoader;
pub(crate) use self::state_machine::Outcome;
pub use self::state_machine::StateMachine;
use self::state_machine::Stopwatch;
use self::usage::UsageSender;
use crate::base::limits::PRE_REPLICATION_BYTES_MIN;
use crate::config::SnapshotInterval;
use crate::engine::SharedReplies;
use crate::engine::base::pools::Pool;
use crate::engine::base::reply::Reply;
use crate::engine::handlers::debug::Crash;
use crate::engine::keyspace::Part;
use crate::engine::state::sharding::{Deleted, News};
use crate::level::{
    CHECKS, CLUSTER_KEY, LEASES, Level, QUARANTINED, RECEIVED, RETURNS, SILENT_REMOVALS,
};
use crate::net::frame::Finding;
use crate::node::host::clock::{nanoseconds, unix_micros, unix_seconds};
use crate::node::host::panics;
use crate::node::host::signals;
use crate::node::memory::{Charge, Expendable};
use crate::node::sharding::Local;
use crate::node::sharding::migration::Duties;
use crate::node::sharding::strays::Strays;
use crate::node::shared::Shared;
use crate::node::shared::mail::{
    ClientHandle, Completion, Exchange, ForPeers, Mailbox, Pending, Proposal, Run, SnapshotNews,
    ToApply, ToNet, ToRaft,
};
use crate::node::shared::settings::{Live, SharedSettings};
use crate::node::shared::stats::latency::{EXPIRE_CYCLE, SNAPSHOT_INSTALL};
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::node::shared::status::long_script;
use crate::node::shared::status::state::{OUTCOME_UNKNOWN, REMOVED};
use crate::numbers::{Index, MemberId, Seq, Stream, Term};
use crate::raft::types::{EntryBody, Payload};
use crate::raft::{Committed, Now, ReadReady};

/// Redis's error for clients that are blocked when their server becomes a replica.
const BECAME_REPLICA: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// A turn takes no further message or entry after this long, so that status, accounting, background
/// jobs and the core's other roles never wait for an empty mailbox.
const TURN_NANOS: u64 = 2_000_000;

/// The engine's hooks are plain functions, so they could reach the role's state only if it were
/// shared through an `Rc`.
const _: fn(&ApplyRole) -> &dyn Send = |role| role;

pub(crate) struct ApplyRole {
    inbox: flume::Receiver<ToApply>,
    /// The run whose remaining entries are in `gate`. Later messages wait for it.
    unfinished: Option<Box<Run>>,
    /// The last turn has left messages or entries for the next.
    has_backlog: bool,
    turn_end_nanos: u64,
    work_nanos: u64,
    machine: StateMachine,
    outbox: Outbox,
    responder: Responder,
    lease_check: LeaseCheck,
    background: Background,
    loader: SnapshotLoader,
    eviction: Eviction,
    compression: Compression,
    hotkeys: Hotkeys,
    usage: UsageSender,
    defragmenter: Defragmenter,
    gate: MemoryGate,
    state_charge: Charge,
    scratch_charge: Charge,
    strays: Strays,
    settings: Live,
    /// Scratch space for the replies to entries that other nodes answer.
    discarded: Reply,
    /// A handle of its own, so that an entry can report latency while the outbox is borrowed.
    shared: Arc<Shared>,
}

impl ApplyRole {
    pub(crate) fn new(
        inbox: flume::Receiver<ToApply>,
        nets: Vec<Mailbox<ToNet>>,
        raft: Mailbox<ToRaft>,
        shared: Arc<Shared>,
        settings: Arc<SharedSettings>,
    ) -> Self {
        let mut machine = StateMachine::default();
        let engine = &mut machine.engine;
        engine.set_stopwatch(nanoseconds);
        engine.script_clock.wall_clock = Some(unix_micros);
        engine.crash = |crash| signals::crash(crash == Crash::Kill);
        engine.set_reply_bound(reply_pacer::REPLY_BOUND);
        engine.set_memory_hooks(reclaim::HOOKS);
        engine.shared_replies = Some(SharedReplies::default());
        engine.subscribers.bytes_max = Some(shared.ledger.pools().pushes());
        engine.tracking.set_bytes_max(shared.ledger.pools().tracked_keys(false));
        engine.subscribers.counts_cluster = settings.get("cluster-enabled") == "no";
        engine.runtime.show_scripts_to(long_script::look);
        engine.set_busy_hook(long_script::between_commands);
        let node = Arc::clone(&shared);
        engine.keyspace.set_flush_sink(move |keyspace, database, table| {
            let table = table.map(|it| (it, node.shards.own.get().map(|it| it.saved_slots())));
            node.ledger.flushed.add((keyspace, &node.ledger), database, table);
        });
        Self {
            inbox,
            unfinished: None,
            has_backlog: false,
            turn_end_nanos: 0,
            work_nanos: 0,
            responder: Responder::new(nets.len(), shared.identity.boot as u64, &shared.ledger),
            lease_check: LeaseCheck::default(),
            background: Background::new(Arc::clone(&settings), &shared),
            loader: SnapshotLoader::Idle,
            defragmenter: Defragmenter::new(),
            gate: MemoryGate::default(),
            state_charge: shared.ledger.charge(Pool::State),
            scratch_charge: shared.ledger.charge(Pool::Scratch),
            strays: Strays::default(),
            eviction: Eviction::new(shared.identity.boot as u64),
            compression: Compression::new(&shared.ledger),
            usage: UsageSender::default(),
            hotkeys: Hotkeys::default(),
            settings: Live::new(Arc::clone(&settings)),
            discarded: Reply::borrowing(Vec::new()),
            outbox: Outbox::new(nets, raft, Arc::clone(&shared), settings, engine),
            machine,
            shared,
        }
    }

    /// Enables slot migrations and the compression worker, which send to `mailbox`.
    pub(in crate::node) fn set_own_mailbox(&mut self, mailbox: Mailbox<ToApply>) {
        let (shared, settings) = (Arc::clone(&self.shared), Arc::clone(&self.outbox.settings));
        self.compression.set_mailbox(mailbox.clone());
        self.outbox.migrations = Some(Duties::new(shared, settings, mailbox));
    }

    /// Registers `pass` to be called periodically while a script or an entry occupies this thread.
    pub(crate) fn during_long_scripts(&self, pass: impl FnMut() + 'static) {
        let settings = Live::new(Arc::clone(&self.outbox.settings));
        long_script::oversee(Arc::clone(&self.shared), settings, pass);
    }

    /// Sets the time. LRU and LFU record the log's clock, never this machine's: their clock cannot
    /// go back, and snapshots would spread a wrong one.
    pub(crate) fn set_now(&mut self, now: Now) {
        let log_ms = self.shared.raft.log_ms.load(Relaxed);
        self.machine.engine.keyspace.move_usage_clock(log_ms);
        if std::mem::replace(&mut self.gate.now_ms, now.monotonic_ms) != now.monotonic_ms {
            self.charge_engine();
            self.free_some();
            self.machine.engine.keyspace.count_unevictable(now.monotonic_ms);
            self.gate.refresh(&self.shared);
            let interval = match self.responder.has_state {
                true => self.settings.snapshot_interval,
                false => SnapshotInterval::Never,
            };
            self.background.periodic.set_now(interval, &self.shared.lifecycle, now.monotonic_ms);
            let (keyspace, keeps) =
                (&self.machine.engine.keyspace, interval != SnapshotInterval::Never);
            self.shared.ledger.flushed.tick(keyspace, &self.shared.ledger, keeps, now.monotonic_ms);
        }
        self.usage.now_ms = now.monotonic_ms;
        self.hotkeys.set_now(now, log_ms);
        self.background.replicas.now_ms = now.monotonic_ms;
    }

    /// Updates the engine's pools, and drops its caches and receipts if the node needs the memory.
    fn charge_engine(&mut self) {
        let engine = &mut self.machine.engine;
        self.responder.pushes.account(engine, &self.outbox);
        self.responder.send_invalidations(engine, &self.outbox);
        self.state_charge.set(engine.state_bytes());
        let maxmemory = engine.keyspace.maxmemory().unwrap_or(usize::MAX);
        self.shared.ledger.set_unused_maxmemory(maxmemory.saturating_sub(engine.keyspace.memory()));
        self.shared.apply.protected_bytes.store(engine.keyspace.protected_bytes(), Relaxed);
        self.scratch_charge.set(engine.scratch_bytes());
        let held = self.scratch_charge.bytes();
        if held > 0 && self.shared.ledger.must_free(Expendable::Caches, held, 0) {
            engine.shed_scratch();
        }
        self.shared.ledger.receipts.give_way(&self.shared.ledger, 0);
    }

    /// Whether it has, or waits for, work that no message announces.
    #[inline]
    pub(crate) fn is_polling(&self) -> bool {
        self.has_backlog
            || self.background.has_work()
            || !self.background.replicas.is_empty()
            || self.gate.is_closed()
            || self.compression.is_scanning()
    }

    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        self.has_backlog
    }

    /// Handles queued messages for a limited time. Returns whether there was any work.
    pub(crate) fn turn(&mut self) -> bool {
        let _scope = panics::Scope::unwinding();
        self.settings.refresh();
        self.machine.engine.runtime.set_evaluator(self.settings.script_evaluator);
        let start = self.background.has_work().then(Instant::now);
        let worked = self.handle_messages() | self.send_usage() | self.compress();
        let Self { machine, outbox, background, hotkeys, shared, .. } = self;
        hotkeys.turn(machine, outbox);
        shared.observed.sampling.offer_engine(&machine.engine, machine.applied_index());
        if worked {
            outbox.publish_status(machine);
            shared.apply.work_nanos.store(self.work_nanos, Release);
            if machine.engine.panics.has_unlogged() {
                machine.engine.panics.take_unlogged().iter().for_each(|it| log::error!("{it}"));
            }
        }
        background.enforce_limits(&mut machine.engine.keyspace, outbox);
        if worked && background.migration.is_active() {
            background.migration.turn(&mut machine.engine);
        }
        if !background.replicas.is_empty() {
            background.feed_replicas(&mut machine.engine, shared);
        }
        if let Some(start) = start {
            background.pace.record_busy(start, Instant::now());
        }
        worked | background.work_if_due(machine, outbox)
    }

    /// Returns whether it has handled a message or applied an entry.
    #[inline]
    fn handle_messages(&mut self) -> bool {
        let (queued, before) = (self.inbox.len(), self.machine.applied_index());
        if queued == 0 && !self.has_backlog && !self.gate.is_closed() {
            return false;
        }
        self.turn_end_nanos = nanoseconds() + TURN_NANOS;
        if let Some(run) = self.unfinished.take() {
            self.continue_run(run);
        } else if self.gate.is_closed() {
            self.retry_waiting_entries();
        }
        let mut handled = 0;
        while handled < queued
            && self.unfinished.is_none()
            && self.machine.engine.timed_nanos() < self.turn_end_nanos
            && let Ok(message) = self.inbox.try_recv()
        {
            handled += 1;
            self.on_message(message);
            // The hooks also run outside passes and entries, as for RAFT.DEBUG EXEC.
            self.shared.jobs.long_script.end_batch();
            // The other roles must know at once what can be shed.
            if self.shared.raft.is_short_of_memory.load(Relaxed) {
                self.charge_engine();
            }
            self.send_usage();
        }
        self.has_backlog = handled < queued || self.unfinished.is_some();
        handled > 0 || self.machine.applied_index() > before
    }

    #[cold]
    fn retry_waiting_entries(&mut self) {
        let settled = self.responder.blocked.settled_index;
        self.continue_run(Box::new(Run { settled, ..Run::default() }));
        if self.gate.has_timed_out(self.settings.no_leader_timeout.as_millis() as u64) {
            self.responder.abort_all(&mut self.machine, &mut self.outbox);
        }
    }

    #[inline]
    fn send_usage(&mut self) -> bool {
        self.usage.send_if_due(&mut self.machine.engine.keyspace, &self.outbox.raft)
    }

    #[inline]
    fn compress(&mut self) -> bool {
        let Self { machine, outbox, responder, compression, gate, .. } = self;
        compression.is_needed(&machine.engine, &outbox.shared.jobs.importing) && {
            if std::mem::take(&mut responder.compression_ended) {
                compression.on_proposal_ended();
            }
            compression.turn(&machine.engine, outbox, !gate.is_closed(), gate.now_ms)
        }
    }

    /// Does a slice of defragmentation if one is due. Returns whether it did.
    pub(crate) fn defragment(&mut self, now: Now) -> bool {
        let Self { machine, defragmenter, settings, shared, .. } = self;
        defragmenter.work_if_due(machine, &settings.defrag, shared, now.monotonic_ms)
    }

    /// Does one piece of background work on an idle core. Returns whether there was any.
    pub(crate) fn use_idle_time(&mut self) -> bool {
        self.free_some() || self.background.work_while_idle(&mut self.machine, &self.outbox)
    }

    /// Frees a part of the flushed data, if there is any. Entries do that too, but a cluster that
    /// is idle or only serves reads has none.
    fn free_some(&mut self) -> bool {
        let keyspace = &mut self.machine.engine.keyspace;
        let has_freed = keyspace.free_some();
        if has_freed {
            self.shared.apply.is_freeing.store(keyspace.has_condemned(), Relaxed);
        }
        has_freed | self.shared.ledger.flushed.free_some()
    }

    #[inline]
    fn on_message(&mut self, message: ToApply) {
        let machine = &mut self.machine;
        match message {
            ToApply::Pending(pass) => self.on_pass(*pass),
            ToApply::Lease { lease, valid_ms, pending, is_new_term } => {
                self.lease_check.lease = Some((lease, valid_ms));
                self.lease_check.add_pending(machine, pending, is_new_term);
            }
            ToApply::LeaseEnded => self.lease_check.end(machine),
            ToApply::Run(run) => self.on_run(run),
            ToApply::Snapshot(message) => self.on_snapshot_order(message),
            ToApply::Cluster(message) => self.on_cluster_news(message),
            ToApply::Request(message) => self.on_request(message),
            ToApply::Clients(message) => self.on_client_change(message),
            ToApply::Background(message) => self.on_background_news(message),
        }
    }

    #[inline]
    fn on_pass(&mut self, pass: Pending) {
        let Self { machine, outbox, responder, lease_check, gate, .. } = self;
        if !pass.tries_lease {
            return responder.enqueue(machine, outbox, pass);
        }
        let is_current = !gate.is_closed() && responder.has_state;
        let at_ms = if is_current { lease_check.covers(machine, &pass) } else { None };
        responder.enqueue_leased(machine, outbox, pass, at_ms);
    }

    /// On the leader: keeps unreachable members from affecting the others.
    #[cold]
    fn on_silent(&mut self, members: Vec<(MemberId, Index)>) {
        // Without seeing its proposals applied, the node would repeat them forever.
        if self.gate.is_closed() {
            return;
        }
        let Self { machine: StateMachine { engine, .. }, outbox, .. } = self;
        members.iter().for_each(|member| outbox.withdraw_pressure(engine, member.0));
        outbox.drop_subscribers(engine, members.iter().map(|member| member.0));
        blocked_clients::skip_unreachable(engine, outbox, members);
    }

    /// Carries out a run: everything that Raft decided in one iteration of its event loop.
    fn on_run(&mut self, mut run: Box<Run>) {
        if !run.given_up.is_empty() {
            self.responder.on_aborted(std::mem::take(&mut run.given_up));
        }
        self.machine.engine.inbox.member = MemberId(self.shared.raft.member.load(Relaxed));
        self.gate.waiting.extend(std::mem::take(&mut run.committed));
        self.continue_run(run);
    }

    fn continue_run(&mut self, run: Box<Run>) {
        let start = self.shared.observed.sampling.begin(!self.gate.waiting.is_empty());
        let is_complete = self.apply_waiting();
        // A serving node's users must be as recent as its applied index, which shows that it has
        // caught up.
        if is_complete || self.shared.lifecycle.state().refusal().is_none() {
            self.outbox.publish_users(&self.machine.engine);
        }
        if is_complete {
            self.conclude(*run);
        } else {
            self.conclude(Run { settled: self.responder.blocked.settled_index, ..Run::default() });
            self.unfinished = Some(run);
        }
        self.shared.observed.sampling.applies.end(start);
    }

    /// Applies the entries that the memory gate lets through. Returns false if it leaves some for a
    /// later turn.
    fn apply_waiting(&mut self) -> bool {
        let mut last_nanos = None;
        loop {
            let is_turn_over = last_nanos.is_some_and(|nanos| nanos >= self.turn_end_nanos);
            if !self.gate.waiting.is_empty()
                && (is_turn_over || self.responder.pushes.is_backed_up())
            {
                return false;
            }
            let Some(committed) = self.gate.pop(&self.shared) else { return true };
            let counts = committed.ticket.is_none() || self.shared.raft.leads.load(Relaxed);
            let began = last_nanos.unwrap_or_else(nanoseconds);
            self.apply(committed);
            let took = *last_nanos.insert(nanoseconds()) - began;
            self.work_nanos += if counts { took } else { 0 };
        }
    }

    /// Does what follows the entries of a run, or a part of them.
    fn conclude(&mut self, run: Run) {
        let Self { machine, outbox, responder, eviction, .. } = self;
        outbox.publish_read_only_scripts(&machine.engine);
        outbox.publish_survival(machine.applied_index());
        responder.blocked.report_members(&machine.engine, outbox);
        for ReadReady { stream, ticket, index, at_ms } in run.reads {
            responder.queues[usize::from(stream)]
                .decide(ticket, Verdict::Readable { index, at_ms });
        }
        responder.blocked.settled_index = run.settled;
        responder.blocked.send_replies(outbox);
        responder.send_pushes(&mut machine.engine, outbox);
        responder.answer_ready(machine, outbox);
        responder.send_pushes(&mut machine.engine, outbox);
        responder.pace_unblocked(outbox);
        if responder.take_eviction_ended() {
            eviction.on_proposal_ended();
        }
        if !self.gate.is_closed() {
            eviction.propose_if_needed(machine, outbox);
        }
    }

    fn apply(&mut self, Committed { entry, ticket }: Committed) {
        let Self { machine, outbox, responder, background, discarded, shared, .. } = self;
        assert_eq!(entry.index, machine.applied_index().next(), "entries are applied in log order");
        let own_pass = match (&entry.body, ticket) {
            // The pass is gone if it was aborted at the memory gate.
            (&EntryBody::Batch { stream, .. }, Some(ticket)) => {
                responder.queues[usize::from(stream)].get(ticket).map(|_| (stream, ticket))
            }
            _ => None,
        };
        if let Some(pass) = own_pass {
            responder.answer_before(&mut machine.engine, outbox, pass);
        }
        if entry.index.0 == 1 {
            // The first entry replaces the keyspace.
            background.interrupt(&mut machine.engine.keyspace);
        }
        if let EntryBody::Batch { payload, .. } = &entry.body {
            self.compression.note_logged(payload.weight());
            if payload.weight() >= PRE_REPLICATION_BYTES_MIN {
                reclaim::before_large(&mut machine.engine.keyspace, payload);
            }
        }
        let observed = &shared.observed;
        let expiry = observed.watches_spikes().then_some(Stopwatch {
            clock: nanoseconds,
            report: |nanos| observed.note_latency(EXPIRE_CYCLE, nanos, unix_seconds),
        });
        let outcome = machine.apply_timed(&entry, expiry, |engine, commands| match own_pass {
            Some(pass) => responder.run_entry(engine, outbox, pass, &entry, commands),
            None => {
                engine.begin_timing(false, observed.thresholds());
                let now_ms = engine.keyspace.steps.cluster_time(entry.at_ms);
                engine.apply_batch(commands, entry.seed, now_ms, discarded);
                engine.end_timing();
            }
        });
        shared.jobs.long_script.end_batch();
        self.after_entry(outcome);
        if self.machine.engine.sharding.has_news() {
            self.on_shard_news(entry.term);
        }
    }

    #[cold]
    fn on_shard_news(&mut self, term: Term) {
        let News { deleted, strays } = self.machine.engine.sharding.take_news();
        if let Some(call) = self.machine.engine.sharding.take_call() {
            self.shared.shards.bus.set_last_call(call);
        }
        if self.shared.raft.led_term.load(Relaxed) == term.0 {
            let (shared, settings) = (Arc::clone(&self.shared), Arc::clone(&self.outbox.settings));
            let local = Local { shared, settings };
            strays.into_iter().for_each(|taken| self.strays.send(&local, taken));
        }
        if let Some(Deleted { slots, keys }) = deleted {
            log::info!("deleted {keys} keys that do not belong to this shard, in slots {slots}");
        }
    }

    #[inline]
    fn after_entry(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Ordinary => {}
            Outcome::LevelChanged(level) => self.outbox.publish_level(level),
            Outcome::Announcement { channel, number } => self.on_announcement(channel, number),
            Outcome::MembersChanged => {
                // Collect first, so that a client which has just timed out gets only that reply.
                self.responder.blocked.collect_replies(&mut self.machine.engine, &self.outbox);
                self.responder.blocked.fail_forgotten(&self.machine.engine, &self.outbox, REMOVED);
            }
        }
        if self.machine.engine.subscribers.forwarding.has_outgoing() {
            let index = self.machine.applied_index();
            self.outbox.forward_published(&mut self.machine.engine, index);
        }
        if let Some(index) = self.machine.engine.subscribers.forwarding.confirmed.take() {
            self.outbox.shared.shards.bus.backlog.confirm(index);
        }
        let Self { machine: StateMachine { engine, .. }, outbox, responder, .. } = self;
        // A survey's response confirms the earlier changes to the users, and these may have revoked
        // a subscriber's channel.
        if engine.inbox.has_news() || engine.subscribers.has_published() {
            outbox.publish_users(engine);
        }
        if engine.has_news_for_node() {
            // Subscribers must get a slot's messages before they are told that it has moved.
            responder.pushes.send_published(engine, outbox);
            outbox.publish_news(engine);
        }
        if engine.inbox.has_news() {
            if std::mem::take(&mut engine.inbox.has_pause_changed) {
                outbox.shared.clients.pause.follow(engine.pause);
            }
            responder.pushes.send_inbox(engine, outbox);
        }
        responder.send_published_if_large(engine, outbox);
        responder.blocked.collect_replies(engine, outbox);
        if outbox.take_import_started() {
            responder.blocked.fail_forgotten(engine, outbox, BECAME_REPLICA);
        }
    }

    #[cold]
    fn on_announcement(&self, channel: Stream, number: Seq) {
        match channel {
            // A member's id is the index of its admission. It has no other digests of earlier
            // checks, and these can be most of the work in the log that it has to catch up on.
            CHECKS if self.machine.applied_index().0 < self.machine.engine.inbox.member.0 => {}
            CHECKS => {
                let digest = self.machine.engine.digest_of_part(Part::of_number(number.0));
                self.outbox.raft.send(ForPeers::Finding(Finding { number: number.0, digest }));
            }
            // The raft role handles these.
            RECEIVED | LEASES | SILENT_REMOVALS.. => {}
            _ if CLUSTER_KEY.contains(&channel) => {}
            // A recovery has removed this entry's command.
            RETURNS | QUARANTINED => {}
            // A leader uses a new channel only once all members support it.
            _ => log::error!("ignoring a log entry on unknown announcement channel {channel}"),
        }
    }

    /// Unanswered passes stay queued. Reads whose index the snapshot covers run against it, unless
    /// it may include a later write of their client. The raft role's next run aborts the writes
    /// that it covers.
    fn install_snapshot(&mut self, transfer: u64, level: Level) {
        self.drop_waiting_entries();
        let Self { machine, outbox, responder, background, loader, shared, .. } = self;
        let snapshot = loader.take(transfer);
        responder.has_state = true;
        responder.queues.iter_mut().for_each(|queue| queue.abort_overtaken_reads(|_| true));
        let keyspace = &mut machine.engine.keyspace;
        background.replicas.end_all(keyspace, "this node has restored a snapshot");
        background.migration.fail(keyspace, "the source's leader has restored a snapshot");
        background.interrupt(keyspace);
        let start = nanoseconds();
        machine.install(snapshot, level);
        outbox.publish_level(level);
        outbox.nets.iter().for_each(|net| net.send(Proposal::ReportSubscriptions));
        responder.blocked.requeue_skipped(&machine.engine, outbox);
        let nanos = nanoseconds().saturating_sub(start);
        shared.observed.note_latency(SNAPSHOT_INSTALL, nanos, unix_seconds);
        log::info!("restored snapshot at index {}", machine.applied_index());
        let engine = &mut machine.engine;
        outbox.publish_users(engine);
        outbox.publish_news(engine);
        if engine.pause != shared.clients.pause.of_cluster() {
            shared.clients.pause.follow(engine.pause);
        }
        // A skipped entry may have popped an element for a client that is no longer blocked.
        responder.blocked.fail_forgotten(engine, outbox, OUTCOME_UNKNOWN);
        // Skipped entries may have published messages, so subscribers must be disconnected.
        engine.subscribers.lose_all();
        outbox.shared.shards.bus.backlog.restart(engine.subscribers.forwarding.positions.published);
        outbox.nets.iter().for_each(|net| net.send(Exchange::NodeMessagesMissed));
        responder.send_pushes(engine, outbox);
        responder.answer_ready(machine, outbox);
    }

    fn read_snapshot(&mut self, transfer: u64, chunk: &Payload) {
        if let Some(result) = self.loader.read(transfer, chunk) {
            *self.shared.apply.snapshot_load() = self.loader.progress();
            self.outbox.raft.send(SnapshotNews::Read { transfer, result });
        }
    }

    /// A snapshot takes the place of the entries at the memory gate.
    fn drop_waiting_entries(&mut self) {
        if self.gate.is_closed() {
            self.gate.waiting.clear();
            self.responder.abort_all(&mut self.machine, &mut self.outbox);
        }
    }

    /// Frees the keys at once: the next chunks need the memory, and no client can be served anyway.
    /// Users and settings stay in force.
    #[cold]
    fn discard_state(&mut self) {
        self.drop_waiting_entries();
        let keyspace = &mut self.machine.engine.keyspace;
        self.responder.has_state = false;
        self.background.replicas.end_all(keyspace, "this node is loading a snapshot");
        self.background.migration.fail(keyspace, "the source's leader is loading a snapshot");
        self.background.interrupt(keyspace);
        self.background.periodic.is_due = false;
        keyspace.flush_all();
        self.shared.ledger.flushed.release_all();
        while self.free_some() {}
        crate::sys::give_memory_back();
    }

    fn report(&mut self, client: ClientHandle, raft: Box<RaftReport>) {
        self.charge_engine();
        let machine = &mut self.machine;
        let is_full = self.shared.full_reports.remove(client);
        let report = if is_full { EngineReport::of } else { EngineReport::brief };
        let mut engine = Box::new(report(&machine.engine, machine.applied_index()));
        engine.replicas = self.background.replicas.describe(&mut machine.engine.keyspace);
        let connection = client.connection;
        self.outbox.net_of(client).send(Completion::Report { connection, raft, engine });
    }
}

#[cfg(test)]
mod tests;
