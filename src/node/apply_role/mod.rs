//! The apply role: runs committed entries against the engine, in log order, and writes the replies
//! for the clients of this node.
//!
//! For each net role it keeps the passes that are not answered yet, in the order of their tickets.
//! A pass is executed when it is the first of its queue and consensus has decided on it: its entry
//! is applied, its read index is applied, or it is given up. A pass of reads also runs just before
//! the next own entry of its stream: that entry was appended after the reads arrived, so the state
//! before it holds every write acknowledged before they began.

mod announcements;
mod background;
mod dry_run;
mod evicting;
mod execution;
mod exporting;
mod making;
mod observing;
mod publishing;
mod serving;
mod tracking;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use crate::attachment::Attachment;
use crate::engine::Engine;
use crate::engine::acl::Acl;
use crate::engine::batch::{ArchivedBatch, Command, Commands};
use crate::engine::command::{Crash, lookup};
use crate::engine::keyspace::SessionId;
use crate::engine::random::Random;
use crate::engine::reply::{Protocol, Reply};
use crate::engine::waiting::Served;
use crate::level::Level;
use crate::net::ring::Connection;
use crate::numbers::{Index, MemberId, Millis, Stream, Ticket};
use crate::raft::types::{Configuration, Entry, EntryBody, Payload};
use crate::raft::{Committed, GiveUpReason, GivenUp, Now, ReadReady};
use crate::shared_bytes::SHARED_LEN_MIN;
use crate::signals;
use crate::snapshot::{Loaded, ReadProgress, Reader};

use self::background::{DigestRequest, Digesting, Pace};
use self::evicting::Evicting;
use self::execution::{Execution, push_segment, take_canned};
use self::making::Making;
use super::export::Feeds;
use super::import;
use super::memory::REPLY_BOUND;
use crate::node::host::clock::{nanoseconds, unix_seconds};
use crate::node::runtime::long_script;
use crate::node::runtime::mailbox::{
    ClientHandle, Mailbox, Pending, Replies, ReportRequest, Run, SnapshotProgress, Source, ToApply,
    ToNet, ToRaft, Wants,
};
use crate::node::runtime::panics;
use crate::node::runtime::settings::{Live, SharedSettings};
use crate::node::runtime::shared::Shared;
use crate::node::runtime::state::REMOVED;
use crate::node::stats::latency::SNAPSHOT_INSTALL;
use crate::node::stats::report::{EngineReport, RaftReport};

pub struct ApplyRole {
    engine: Engine,
    inbox: flume::Receiver<ToApply>,
    /// Indexed by stream.
    nets: Vec<Mailbox<ToNet>>,
    /// By stream: the passes that are not answered yet, oldest first.
    waiting: Vec<VecDeque<Waiting>>,
    applied_index: Index,
    /// For commands that read at random (RANDOMKEY). Other nodes need not pick the same.
    read_random: Random,
    raft: Mailbox<ToRaft>,
    /// The snapshot that is being written for other members.
    making: Option<Making>,
    /// The digest that is being computed. Never at the same time as `making`.
    digesting: Option<Digesting>,
    digests_wanted: VecDeque<DigestRequest>,
    /// Decides when the next piece of background work is due.
    pace: Pace,
    /// The snapshot that this node receives.
    loading: Loading,
    /// Takes the replies of entries that other nodes answer. It is overwritten and never sent.
    discarded: Reply,
    /// The waiting clients of this node (BLPOP and its kin).
    waiters: HashMap<SessionId, ClientHandle>,
    /// The members with waiting clients, as the raft role last heard of them.
    told_waiting: Vec<MemberId>,
    /// By stream: how waits have ended, kept until the end of the run.
    served: Vec<Vec<(Connection, Served)>>,
    /// Up to here, replies with elements may go to clients.
    settled: Index,
    /// By stream: bytes of published messages that the net role has not taken yet.
    publishing: Vec<Arc<AtomicUsize>>,
    /// The users as the net roles last heard of them.
    told_users: Arc<Acl>,
    evicting: Evicting,
    /// The replicas of Redis's kind, and the settings as last read for their limits.
    feeds: Feeds,
    settings_seen: Live,
    /// The cluster has begun to follow another source, so waiting clients must be answered.
    began_to_follow: bool,
    shared: Arc<Shared>,
    settings: Arc<SharedSettings>,
}

/// A received snapshot, as far as it is read, with the number of its transfer.
enum Loading {
    None,
    Reading(u64, Box<Reader>),
    Ready(u64, Box<Loaded>),
}

struct Waiting {
    pending: Pending,
    verdict: Verdict,
}

/// The decision of consensus on a pass, so far.
#[derive(Clone, Copy)]
enum Verdict {
    None,
    Readable { index: Index, at_ms: Millis },
    GivenUp(GiveUpReason),
}

impl ApplyRole {
    pub fn new(
        inbox: flume::Receiver<ToApply>,
        nets: Vec<Mailbox<ToNet>>,
        raft: Mailbox<ToRaft>,
        shared: Arc<Shared>,
        settings: Arc<SharedSettings>,
    ) -> Self {
        let waiting = nets.iter().map(|_| VecDeque::new()).collect();
        let served = nets.iter().map(|_| Vec::new()).collect();
        let publishing = nets.iter().map(|_| Arc::default()).collect();
        let read_random = Random::new(shared.boot as u64);
        let mut engine = Engine::new(0);
        engine.set_stopwatch(nanoseconds);
        engine.crash = |crash| signals::crash(crash == Crash::Kill);
        engine.set_reply_bound(REPLY_BOUND);
        engine.runtime.show_scripts_to(long_script::look);
        let settings_seen = Live::new(Arc::clone(&settings));
        Self {
            told_users: Arc::clone(engine.acl()),
            engine,
            inbox,
            nets,
            waiting,
            applied_index: Index::ZERO,
            read_random,
            raft,
            making: None,
            digesting: None,
            digests_wanted: VecDeque::new(),
            pace: Pace::new(),
            loading: Loading::None,
            discarded: Reply::borrowing(Vec::new()),
            waiters: HashMap::new(),
            told_waiting: Vec::new(),
            served,
            settled: Index::ZERO,
            publishing,
            evicting: Evicting::new(shared.boot as u64),
            feeds: Feeds::new(settings_seen.client_output_buffer_limit.replica),
            settings_seen,
            began_to_follow: false,
            shared,
            settings,
        }
    }

    /// Has `pass` called while a script holds the calling thread for long.
    pub fn during_long_scripts(&self, pass: impl FnMut() + 'static) {
        long_script::oversee(Arc::clone(&self.shared), Live::new(Arc::clone(&self.settings)), pass);
    }

    /// Handles all messages that have arrived; returns whether there was any work.
    pub fn turn(&mut self) -> bool {
        let _scope = panics::Scope::unwinding();
        let mut worked = false;
        let began = self.has_background_work().then(Instant::now);
        while let Ok(message) = self.inbox.try_recv() {
            worked = true;
            match message {
                ToApply::Pending(pending) => self.enqueue(*pending),
                ToApply::Run(run) => self.carry_out_timed(*run),
                ToApply::Report(request, raft) => self.report(request, raft),
                ToApply::Removed => self.answer_all(REMOVED),
                ToApply::Silent(members) => self.pass_over(members),
                ToApply::ResetStats => self.engine.reset_stats(),
                ToApply::Digest { client, protocol } => {
                    self.digests_wanted.push_back(DigestRequest { client, protocol });
                }
                ToApply::Execute { client, protocol, database, words } => {
                    self.execute(client, protocol, database, &words);
                }
                ToApply::Subscriptions(changes) => self.subscribe(changes),
                ToApply::Replica(client, message) => self.on_replica(client, message),
                ToApply::Tracking(change) => self.engine.track(change),
                ToApply::TrackedKeysMax(max) => {
                    self.engine.tracking.set_keys_max(max);
                    self.send_invalidations();
                }
                ToApply::Pubsub { client, protocol, question } => {
                    self.answer_pubsub(client, protocol, &question);
                }
                ToApply::MakeSnapshot { number, order } => self.order_snapshot(number, order),
                ToApply::BeginSnapshot { transfer } => {
                    self.loading = Loading::Reading(transfer, Box::default());
                }
                ToApply::ReadSnapshot { transfer, payload } => {
                    self.read_snapshot(transfer, &payload);
                }
                ToApply::InstallSnapshot { transfer, level } => {
                    self.install_snapshot(transfer, level);
                }
                ToApply::DropSnapshot => self.loading = Loading::None,
                ToApply::Recovered { index } => self.cut_off_at(index),
                ToApply::DryRun(entries) => self.begin_dry_run(entries),
            }
        }
        self.shared.observed.sampling.offer_engine(&self.engine, self.applied_index);
        if worked {
            self.publish();
            self.bound_making();
            self.bound_digesting();
        }
        if !self.feeds.is_empty() {
            self.feed_replicas();
        }
        if let Some(began) = began {
            self.pace.note(began, Instant::now());
        }
        worked | self.work_if_due()
    }

    fn read_snapshot(&mut self, transfer: u64, payload: &Payload) {
        let mut reader = match std::mem::replace(&mut self.loading, Loading::None) {
            Loading::Reading(number, reader) if number == transfer => reader,
            // A late chunk of a transfer that has already failed.
            other => return self.loading = other,
        };
        let result = reader.read(payload.as_slice()).and_then(|progress| match progress {
            ReadProgress::Reading => {
                self.loading = Loading::Reading(transfer, reader);
                Ok(SnapshotProgress::Reading)
            }
            ReadProgress::Complete => {
                let loaded = reader.finish()?;
                let last_index = loaded.applied_index;
                self.loading = Loading::Ready(transfer, Box::new(loaded));
                Ok(SnapshotProgress::Complete { last_index })
            }
        });
        self.raft.send(ToRaft::SnapshotRead { transfer, result });
    }

    /// Replaces the state by that of the snapshot. Passes that are not answered stay in their
    /// queues: reads whose index the snapshot covers run against it, and the raft role reports in
    /// the next run that the batches covered by it are given up.
    fn install_snapshot(&mut self, transfer: u64, level: Level) {
        let loading = std::mem::replace(&mut self.loading, Loading::None);
        let Loading::Ready(number, loaded) = loading else {
            unreachable!("invariant: only what was read whole is installed")
        };
        assert_eq!(number, transfer, "one snapshot at a time");
        assert!(loaded.applied_index > self.applied_index, "a snapshot never goes back");
        self.feeds.end_all(&mut self.engine.keyspace, "this node has skipped entries");
        self.end_walk();
        let began = nanoseconds();
        self.engine.replace_state(loaded.engine);
        self.go_by_level(level);
        self.return_what_was_skipped();
        let nanos = nanoseconds().saturating_sub(began);
        self.shared.observed.note_latency(SNAPSHOT_INSTALL, nanos, unix_seconds);
        self.tell_users();
        self.applied_index = loaded.applied_index;
        self.tell_settings();
        self.tell_import();
        log::info!("goes on from the snapshot up to {}", self.applied_index);
        // An element may have been taken for a client whose wait the snapshot does not have.
        self.answer_forgotten("TIMEOUT not committed yet");
        // The replaced entries may have held messages, which subscribers would miss.
        self.engine.subscribers.lose_all();
        self.send_published();
        self.send_invalidations();
        for stream in 0..self.waiting.len() {
            self.answer_ready(stream);
        }
    }

    fn enqueue(&mut self, pending: Pending) {
        let stream = usize::from(pending.stream);
        self.waiting[stream].push_back(Waiting { pending, verdict: Verdict::None });
        self.answer_ready(stream);
        // A read that finds no key may publish a `keymiss` event.
        self.send_published();
        self.send_invalidations();
    }

    fn carry_out_timed(&mut self, run: Run) {
        let began = self.shared.observed.sampling.begin(!run.committed.is_empty());
        self.carry_out(run);
        self.shared.observed.sampling.applies.end(began);
    }

    fn carry_out(&mut self, run: Run) {
        for given_up in run.given_up {
            self.mark_given_up(given_up);
        }
        for committed in run.committed {
            self.apply(committed);
        }
        self.publish_survival();
        self.tell_users();
        self.tell_waiting();
        for ready in run.reads {
            self.mark_readable(ready);
        }
        self.settled = run.settled;
        self.send_served();
        self.send_published();
        self.send_invalidations();
        for stream in 0..self.waiting.len() {
            self.answer_ready(stream);
        }
        self.send_published();
        self.send_invalidations();
        if self.engine.keyspace.is_over_limit() && !self.engine.import().is_active() {
            self.evict();
        }
    }

    /// Lets the followers of this node apply what it has applied. The order of the two accesses
    /// pairs with that in the raft role, so that no wake-up is lost.
    fn publish_survival(&self) {
        let survived_index = &self.shared.apply.survived_index;
        let is_survival_awaited = &self.shared.raft.is_survival_awaited;
        survived_index.store(self.applied_index.0, Ordering::SeqCst);
        if is_survival_awaited.load(Ordering::SeqCst) {
            is_survival_awaited.store(false, Ordering::SeqCst);
            self.raft.send(ToRaft::Survived);
        }
    }

    fn find(&mut self, stream: Stream, ticket: Ticket) -> Option<&mut Waiting> {
        let queue = &mut self.waiting[usize::from(stream)];
        let position =
            queue.binary_search_by_key(&ticket, |waiting| waiting.pending.ticket).ok()?;
        queue.get_mut(position)
    }

    fn mark_given_up(&mut self, given_up: GivenUp) {
        if let Some(waiting) = self.find(given_up.stream, given_up.ticket) {
            waiting.verdict = Verdict::GivenUp(given_up.reason);
        }
    }

    fn mark_readable(&mut self, ready: ReadReady) {
        // Reads that ran before a later entry of their stream are already answered.
        if let Some(waiting) = self.find(ready.stream, ready.ticket) {
            waiting.verdict = Verdict::Readable { index: ready.index, at_ms: ready.at_ms };
        }
    }

    /// Entries that the former cluster committed beyond this node's log never arrive: reads that
    /// wait for them run once the new cluster has begun.
    fn cut_off_at(&mut self, recovered: Index) {
        for waiting in self.waiting.iter_mut().flatten() {
            if let Verdict::Readable { index, .. } = &mut waiting.verdict {
                *index = recovered.min(*index);
            }
        }
    }

    fn apply(&mut self, committed: Committed) {
        let Committed { entry, ticket } = committed;
        assert_eq!(entry.index, self.applied_index.next(), "entries are applied in log order");
        if let (EntryBody::Batch { stream, .. }, Some(ticket)) = (&entry.body, ticket) {
            self.answer_before(usize::from(*stream), ticket);
        }
        if entry.index == Index(1) {
            // Each cluster hashes keys with a seed of its own, the same on all its nodes.
            self.end_walk();
            self.engine.replace_state(Engine::new(entry.seed));
        }
        self.engine.begin_entry(entry.index.0, entry.at_ms);
        self.expire_due();
        match &entry.body {
            EntryBody::Batch { origin, stream, seq, payload } if payload.is_empty() => {
                if origin.is_none() {
                    self.hear_announcement(*stream, *seq);
                }
            }
            EntryBody::Batch { origin, stream, payload, .. } => {
                self.engine.begin_batch(*origin);
                let is_long = payload.weight() >= SHARED_LEN_MIN;
                if is_long {
                    let attached = payload.attached().iter().map(Attachment::bytes);
                    let sources = attached.chain([payload.shared()]).collect();
                    self.engine.keyspace.set_sources(sources);
                }
                let commands = ArchivedBatch::commands_with(payload.as_slice(), payload.attached());
                match ticket {
                    Some(ticket) => self.run_own(&entry, usize::from(*stream), ticket, commands),
                    None => self.run_theirs(&entry, commands),
                }
                if is_long {
                    self.engine.keyspace.set_sources(Vec::new());
                }
            }
            EntryBody::Configuration(configuration) => {
                // Clients that were just served must not be answered a second time.
                self.take_served();
                set_members(&mut self.engine, configuration);
                self.answer_forgotten(REMOVED);
            }
            EntryBody::Noop | EntryBody::Tick => {}
        }
        self.applied_index = entry.index;
        if let Some(effects) = self.engine.keyspace.effects() {
            effects.end_group();
        }
        if self.engine.has_news_for_node() {
            self.tell_settings();
            self.tell_import();
        }
        if self.engine.subscribers.has_published() {
            self.bound_published();
        }
        self.take_served();
        if std::mem::take(&mut self.began_to_follow) {
            self.answer_forgotten(
                "UNBLOCKED force unblock from blocking operation, instance state changed \
                 (master -> replica?)",
            );
        }
    }

    /// Runs an entry that another node answers.
    fn run_theirs(&mut self, entry: &Entry, commands: Commands<'_>) {
        self.engine.begin_timing(false, self.shared.observed.thresholds());
        self.engine.apply_batch(commands, entry.seed, entry.at_ms, &mut self.discarded);
        self.engine.end_timing();
    }

    /// Tells the other roles that settings of the cluster have changed.
    #[cold]
    fn tell_settings(&mut self) {
        let level = self.engine.level();
        if let Some(settings) = self.engine.take_settings_change() {
            self.shared.apply.has_cluster_settings.store(settings.is_founded(), Ordering::Release);
            self.settings.adopt(settings, level);
        }
    }

    /// Tells the import how far it is applied, and the net roles whether clients may write.
    #[cold]
    fn tell_import(&mut self) {
        import::note_read_only(&self.shared, self.engine.keyspace.is_read_only());
        let Some(state) = self.engine.take_import_change() else { return };
        if import::adopt(&self.shared, &self.settings, state) {
            self.began_to_follow = true;
        }
    }

    /// Runs an entry that a net role of this node proposed. Its pass is the first of its queue.
    fn run_own(&mut self, entry: &Entry, stream: usize, ticket: Ticket, commands: Commands<'_>) {
        let mut waiters = Vec::new();
        let waiting = self.waiting[stream].pop_front();
        let mut pending = waiting.expect("invariant: a pass arrives before its entry").pending;
        assert_eq!(pending.ticket, ticket, "what stood before it is answered");
        self.engine.begin_own_batch();
        self.begin_pass();
        self.begin_witness();
        self.evicting.is_under_way &= !pending.evicts;
        let mut execution = Execution {
            engine: &mut self.engine,
            reply: pending.reply_room(),
            segments: std::mem::take(&mut pending.segments),
            random: Random::new(entry.seed),
            now_ms: entry.at_ms,
            waiters: &mut waiters,
            notable: Vec::new(),
            denials: Vec::new(),
            undone: Vec::new(),
            owed: HashMap::new(),
        };
        execution.engine.begin_timing(true, self.shared.observed.thresholds());
        execution.run(&pending, Some(commands), &mut self.read_random);
        let Execution { mut reply, segments, notable, denials, undone, .. } = execution;
        self.send_notable(stream, notable);
        self.end_witness(stream, denials);
        for (session, connection) in waiters {
            let stream = pending.stream;
            self.waiters.insert(session, ClientHandle { stream, connection });
        }
        let (lent, bytes) = (reply.take_lent(), reply.buffer);
        self.send(stream, Replies { given_up: false, bytes, lent, segments, undone, pending });
    }

    /// Answers all passes of the stream before `ticket`. They are decided: their entries are
    /// applied or given up, and their reads may run.
    fn answer_before(&mut self, stream: usize, ticket: Ticket) {
        while self.waiting[stream].front().is_some_and(|first| first.pending.ticket < ticket) {
            let waiting = self.waiting[stream].pop_front().expect("invariant: just seen");
            match waiting.verdict {
                Verdict::GivenUp(reason) => self.refuse(stream, waiting.pending, reason),
                Verdict::Readable { at_ms, .. } => {
                    self.execute_reads(stream, waiting.pending, at_ms)
                }
                Verdict::None => {
                    assert_ne!(waiting.pending.wants, Wants::Commit, "seqs commit in order");
                    self.execute_reads(stream, waiting.pending, 0);
                }
            }
        }
    }

    /// Answers passes in order, up to the first that is undecided.
    fn answer_ready(&mut self, stream: usize) {
        while let Some(first) = self.waiting[stream].front() {
            let at_ms = match (first.verdict, first.pending.wants) {
                (Verdict::GivenUp(reason), _) => {
                    let waiting = self.waiting[stream].pop_front();
                    let pending = waiting.expect("invariant: just seen").pending;
                    self.refuse(stream, pending, reason);
                    continue;
                }
                (Verdict::Readable { index, at_ms }, _) if index <= self.applied_index => at_ms,
                (_, Wants::Turn) => 0,
                _ => return,
            };
            let waiting = self.waiting[stream].pop_front().expect("invariant: just seen");
            self.execute_reads(stream, waiting.pending, at_ms);
        }
    }

    fn execute_reads(&mut self, stream: usize, mut pending: Pending, at_ms: Millis) {
        self.begin_pass();
        self.begin_witness();
        let now_ms = at_ms.max(self.engine.keyspace.clock_ms());
        let random = Random::new(self.read_random.next());
        let mut execution = Execution {
            engine: &mut self.engine,
            reply: pending.reply_room(),
            segments: std::mem::take(&mut pending.segments),
            random,
            now_ms,
            waiters: &mut Vec::new(),
            notable: Vec::new(),
            denials: Vec::new(),
            undone: Vec::new(),
            owed: HashMap::new(),
        };
        execution.engine.begin_timing(true, self.shared.observed.thresholds());
        execution.run(&pending, None, &mut self.read_random);
        let Execution { mut reply, segments, notable, denials, undone, .. } = execution;
        self.send_notable(stream, notable);
        self.end_witness(stream, denials);
        let (lent, bytes) = (reply.take_lent(), reply.buffer);
        self.send(stream, Replies { given_up: false, bytes, lent, segments, undone, pending });
    }

    /// Answers each command of a pass that is given up with an error that says whether it may have
    /// run.
    fn refuse(&mut self, stream: usize, pending: Pending, reason: GiveUpReason) {
        self.evicting.is_under_way &= !pending.evicts;
        let mut reply = Reply::default();
        let mut segments = Vec::with_capacity(pending.steps.len());
        let mut canned = &pending.canned[..];
        for step in &pending.steps {
            let start = reply.buffer.len();
            match step.source {
                Source::Canned => take_canned(&mut canned, step, &mut reply.buffer),
                Source::Quiet => {}
                Source::Entry | Source::Reads => {
                    let text = refusal_text(reason, step.source);
                    for _ in 0..step.count {
                        reply.error_text(text);
                        self.engine.count_error(text);
                    }
                }
            }
            push_segment(&mut segments, step, reply.buffer.len() - start, false, false);
        }
        let bytes = reply.buffer;
        let (lent, undone) = (Vec::new(), Vec::new());
        let replies = Replies { given_up: true, bytes, lent, segments, undone, pending };
        self.nets[stream].send(ToNet::Replies(Box::new(replies)));
    }

    /// Sends changed users to the net roles, ahead of the reply to the command that changed them.
    /// Entries of others wait for the end of the run: each table that is sent lives until it is
    /// read, and a node that joins applies many.
    #[inline]
    fn tell_users(&mut self) {
        let acl = self.engine.acl();
        if !Arc::ptr_eq(&self.told_users, acl) {
            let former = std::mem::replace(&mut self.told_users, Arc::clone(acl));
            if former == self.told_users {
                return;
            }
            for net in &self.nets {
                net.send(ToNet::Users(Arc::clone(&self.told_users)));
            }
        }
    }

    fn send(&mut self, stream: usize, replies: Replies) {
        self.tell_users();
        // A client that publishes to itself gets the message before the reply to PUBLISH.
        if self.engine.subscribers.has_published() {
            self.send_published_to(stream);
        }
        // A client that changes a setting must find it changed after the reply.
        if self.engine.has_settings_change() {
            self.tell_settings();
        }
        self.nets[stream].send(ToNet::Replies(Box::new(replies)));
    }

    fn publish(&mut self) {
        self.shared.apply.applied_index.store(self.applied_index.0, Ordering::Release);
        let deadline = self.engine.next_deadline().unwrap_or(u64::MAX);
        self.shared.apply.next_deadline_ms.store(deadline, Ordering::Release);
        self.shared.apply.data_bytes.store(self.engine.keyspace.memory(), Ordering::Relaxed);
        let is_freeing = self.engine.keyspace.has_condemned();
        self.shared.apply.is_freeing.store(is_freeing, Ordering::Relaxed);
        let denies_growth = self.engine.keyspace.denies_growth();
        self.shared.apply.denies_growth.store(denies_growth, Ordering::Release);
        let member = MemberId(self.shared.raft.member.load(Ordering::Relaxed));
        self.shared
            .apply
            .set_memory_report(self.engine.keyspace.ceiling().reports().get(&member).copied());
        if self.engine.panics.has_unlogged() {
            self.engine.panics.take_unlogged().iter().for_each(|line| log::error!("{line}"));
        }
    }

    /// Sets the time that counts as the last use of keys: the clock of the log, or the wall clock
    /// until there is one.
    pub fn set_now(&mut self, now: Now) {
        let log_ms = self.shared.raft.log_ms.load(Ordering::Relaxed);
        let unix_ms = if log_ms > 0 { log_ms } else { now.unix_ms };
        self.engine.keyspace.move_usage_clock(unix_ms);
        self.feeds.now_ms = now.monotonic_ms;
    }

    /// Runs a command on the state of this node, outside of the log. The command leaves the state
    /// as it is, unless a test wants this node to differ (RAFT.DEBUG DIVERGE).
    fn execute(
        &mut self,
        client: ClientHandle,
        protocol: Protocol,
        database: u8,
        words: &[Vec<u8>],
    ) {
        let mut reply = Reply::new(protocol);
        reply.set_bound(REPLY_BOUND);
        let id = lookup(&words[0]).expect("invariant: the net role has found it");
        let arguments = words[1..].iter().map(Vec::as_slice).collect();
        let command = Command::new(id, database, arguments);
        let now_ms = self.engine.keyspace.clock_ms();
        self.engine.run(&command, &mut reply, now_ms, &mut self.read_random);
        let connection = client.connection;
        self.nets[usize::from(client.stream)]
            .send(ToNet::Answer { connection, reply: reply.buffer });
    }

    fn report(&mut self, request: ReportRequest, raft: Box<RaftReport>) {
        let ClientHandle { stream, connection } = request.client;
        let mut engine = Box::new(EngineReport::of(&self.engine, self.applied_index));
        engine.replicas = self.feeds.describe(&mut self.engine.keyspace);
        self.nets[usize::from(stream)].send(ToNet::Report { connection, raft, engine });
    }
}

fn set_members(engine: &mut Engine, configuration: &Configuration) {
    engine.keep_members(|id| configuration.member(id).is_some());
    engine.quarantine.pauses_writes &= configuration.voters.len() < 2;
}

/// The error for a command that is given up.
fn refusal_text(reason: GiveUpReason, source: Source) -> &'static str {
    match (reason, source) {
        (GiveUpReason::OutcomeUnknown, Source::Entry) => "TIMEOUT not committed yet",
        (GiveUpReason::OutcomeUnknown, _) => "TIMEOUT no quorum for read",
        _ => "CLUSTERDOWN No raft leader",
    }
}

#[cfg(test)]
mod tests;
