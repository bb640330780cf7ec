//! Compresses the strings and hashes in the background (`compress-values`).
//!
//! Only the leader does. Its `sweep` copies a bounded batch of values, a worker thread runs the
//! `job`, and a net role proposes the result. One job and one proposal are in flight at a time. If
//! writes outpace that, the cache evicts as usual. Bulk loads and the writers of a store wait
//! instead, whenever the room is less than the `reserve` that the leader has logged.
//!
//! The sweep finds values by their versions, so writes pay nothing. zstd's output differs between
//! versions, so the entry carries the frames, and only decoding has to be deterministic. Each node
//! decodes a frame and compares it with the key's present value. That rejects stale and damaged
//! frames alike, and means that no read can fail.
//!
//! A compressed string keeps the length, logical size, work costs and version of the plain value;
//! only its footprint shrinks. Snapshots, digests, backups and slot migrations have the stored
//! bytes; clients and Redis replicas get plain values. A table owns its dictionaries, so SWAPDB,
//! flushes and their rollback need no special case. The values of older dictionaries are rewritten
//! only before a new one is trained, and in a store only if they would also fit plain.

mod job;
mod reserve;
mod sweep;
#[cfg(test)]
mod tests;

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use self::job::{Job, Outcome, command};
use self::reserve::{Reserve, Terms};
use self::sweep::{Circumstances, Step, Sweeper};
use super::outbox::Outbox;
use crate::engine::Engine;
use crate::engine::base::pools::Pool;
use crate::engine::command::batch::Batch;
use crate::engine::keyspace::{ALL_ROOM, Keyspace};
use crate::engine::types::string::compression::TRAINING_BYTES;
use crate::level::Feature;
use crate::node::memory::{Charge, Ledger};
use crate::node::shared::Shared;
use crate::node::shared::mail::payloads::transfer::Units;
use crate::node::shared::mail::{BackgroundNews, Mailbox, Proposal, ToApply};
use crate::node::shared::status::RaftStatus;
use crate::node::shared::status::importing::Importing;
use crate::numbers::Millis;
use crate::sys::{self, codec, decoded};

/// How often the leader looks for dictionaries that no value needs.
const PRUNE_INTERVAL_MS: Millis = 1000;

/// Decoded copies of hot strings may take this share of the cache's size, as a divisor, but no more
/// than a quarter of the scratch pool, or than what a node can free in a moment.
const DECODED_SHARE: usize = 16;
const DECODED_BYTES_MAX: usize = 64 << 20;

pub(super) struct Compression {
    sweeper: Sweeper,
    /// Without it, jobs run on this thread, as a simulation needs.
    mailbox: Option<Mailbox<ToApply>>,
    worker: Option<Worker>,
    /// The memory of the job that is running, or whose outcome is waiting; 0 if there is none.
    job_bytes: usize,
    outcome: Option<Outcome>,
    is_proposing: bool,
    is_scanning: bool,
    /// The size of the entries since the last turn, and of the data at that turn.
    logged_bytes: usize,
    data_bytes: usize,
    /// When it last checked whether a sweep is due, and looked for unused dictionaries.
    checked_ms: Millis,
    pruned_ms: Millis,
    charge: Charge,
}

/// The thread ends when this is dropped.
struct Worker {
    jobs: flume::Sender<Job>,
    outcomes: flume::Receiver<Outcome>,
}

impl Worker {
    fn start(mailbox: Mailbox<ToApply>) -> std::io::Result<Self> {
        let ((jobs, queued), (done, outcomes)) = (flume::bounded::<Job>(1), flume::bounded(1));
        sys::spawn("compress", move || {
            while queued.recv().is_ok_and(|job| done.send(job.run()).is_ok()) {
                codec::free_context();
                mailbox.send(BackgroundNews::Compressed);
            }
        })?;
        Ok(Self { jobs, outcomes })
    }
}

impl Compression {
    pub(crate) fn new(ledger: &Arc<Ledger>) -> Self {
        Self {
            sweeper: Sweeper::default(),
            mailbox: None,
            worker: None,
            job_bytes: 0,
            outcome: None,
            is_proposing: false,
            is_scanning: false,
            logged_bytes: 0,
            data_bytes: 0,
            checked_ms: 0,
            pruned_ms: 0,
            charge: ledger.charge(Pool::Scratch),
        }
    }

    pub(crate) fn set_mailbox(&mut self, mailbox: Mailbox<ToApply>) {
        // The simulated cores of the unit tests run on virtual time, which a worker would not obey.
        self.mailbox = (!cfg!(test)).then_some(mailbox);
    }

    #[inline]
    pub(crate) fn note_logged(&mut self, bytes: usize) {
        self.logged_bytes = self.logged_bytes.wrapping_add(bytes);
    }

    /// Whether the next turn has work that no message announces.
    #[inline]
    pub(crate) fn is_scanning(&self) -> bool {
        self.is_scanning
    }

    #[inline]
    pub(crate) fn is_needed(&self, engine: &Engine, importing: &Importing) -> bool {
        engine.keyspace.may_use_compression()
            || self.data_bytes > 0
            || importing.needs_compression.load(Relaxed)
    }

    /// The proposal was applied or aborted.
    pub(crate) fn on_proposal_ended(&mut self) {
        self.is_proposing = false;
    }

    /// Returns whether it has done any work.
    #[inline(never)]
    pub(crate) fn turn(
        &mut self,
        engine: &Engine,
        outbox: &Outbox,
        is_current: bool,
        now_ms: Millis,
    ) -> bool {
        let (keyspace, shared) = (&engine.keyspace, &*outbox.shared);
        let room = keyspace.plain_room();
        publish(keyspace, shared, room);
        // A short script can write a long value.
        let before = mem::replace(&mut self.data_bytes, keyspace.memory().max(1));
        let growth = keyspace.memory().saturating_sub(before);
        self.sweeper.note_written(growth.max(mem::take(&mut self.logged_bytes)));
        if let Some(outcome) = self.worker.as_ref().and_then(|it| it.outcomes.try_recv().ok()) {
            self.outcome = Some(outcome);
        }
        let leads = shared.raft.leads.load(Acquire);
        let is_forced = shared.jobs.importing.needs_compression.load(Relaxed);
        let is_enabled = leads && (keyspace.compresses_values() || is_forced);
        if !is_enabled {
            self.sweeper = Sweeper::default();
            self.sweeper.note_written(1);
            self.sweeper.reserve = Reserve::inherit(keyspace.compression_reserve());
            self.job_bytes = if self.outcome.take().is_some() { 0 } else { self.job_bytes };
            self.worker.take_if(|_| self.job_bytes == 0);
        }
        self.sweeper.reserve.follow_room(room, growth);
        let is_new_tick = mem::replace(&mut self.checked_ms, now_ms) != now_ms;
        if is_new_tick {
            limit_decoded(keyspace, &shared.ledger);
        }
        let has_work =
            is_new_tick || self.sweeper.is_sweeping() || keyspace.is_compression_behind();
        self.is_scanning = false;
        if leads && is_current && has_work && !self.is_proposing {
            let node = Circumstances {
                now_ms,
                data_bytes_max: shared.ledger.pools().data_max() as usize,
                is_forced,
                is_adopting: shared.jobs.importing.is_loading() || keyspace.is_receiving_slots(),
                has_memory_to_train: shared.ledger.can_spare(TRAINING_BYTES),
            };
            if let Some(batch) = self.next_command(engine, &shared.raft, is_enabled, node) {
                self.is_proposing = true;
                outbox.nets[0].send(Proposal::Compress(Box::new(Units { batch, count: 1 })));
            }
        }
        self.charge.set(self.job_bytes + self.sweeper.held_bytes());
        self.is_scanning
    }

    fn next_command(
        &mut self,
        engine: &Engine,
        status: &RaftStatus,
        is_enabled: bool,
        node: Circumstances,
    ) -> Option<Batch> {
        let keyspace = &engine.keyspace;
        // A transfer that paces writers would have to retain each value that is compressed. A cache
        // can evict meanwhile.
        let is_paused = status.paced_bytes.load(Relaxed) != usize::MAX
            && !keyspace.is_being_loaded()
            && keyspace.store_room().is_none();
        let terms = if is_enabled && !is_paused { node.terms(keyspace) } else { Terms::default() };
        self.sweeper.reserve.update(terms, self.sweeper.is_sweeping());
        if is_enabled {
            self.sweeper.begin_if_due(engine, node);
        }
        if let Some(command) = reserve_command(engine, &self.sweeper.reserve) {
            return Some(command);
        }
        if let Some(Outcome { command, tried }) = self.outcome.take() {
            self.job_bytes = 0;
            self.sweeper.on_tried(&tried);
            self.is_scanning = command.is_none();
            return command;
        }
        if self.job_bytes > 0 || is_paused {
            return None;
        }
        match self.sweeper.step(keyspace, node) {
            Step::Scanned => self.is_scanning = true,
            Step::Run(job) => self.start(job),
            // A load sends each of its dictionaries only once.
            Step::Idle
                if node.now_ms >= self.pruned_ms + PRUNE_INTERVAL_MS && !node.is_adopting =>
            {
                self.pruned_ms = node.now_ms;
                return keyspace.has_unused_dictionary().then(|| command(&[b"PRUNE"]));
            }
            Step::Idle => {}
        }
        None
    }

    fn start(&mut self, job: Job) {
        self.job_bytes = job.bytes();
        let Some(mailbox) = &self.mailbox else {
            (self.outcome, self.is_scanning) = (Some(job.run()), true);
            return;
        };
        if self.worker.is_none() {
            let report = |error: &_| log::error!("cannot start the compression thread: {error}");
            self.worker = Worker::start(mailbox.clone()).inspect_err(report).ok();
        }
        if self.worker.as_ref().is_none_or(|worker| worker.jobs.send(job).is_err()) {
            self.job_bytes = 0;
            self.sweeper.abandon(self.checked_ms);
        }
    }
}

fn limit_decoded(keyspace: &Keyspace, ledger: &Ledger) {
    let affordable = (ledger.pools().size(Pool::Scratch) as usize / 4).min(DECODED_BYTES_MAX);
    let wanted = if keyspace.has_compressed_values() { keyspace.capacity() } else { 0 };
    decoded::limit((wanted / DECODED_SHARE).min(affordable));
}

/// The command that brings the logged reserve up to date, if it is not.
fn reserve_command(engine: &Engine, reserve: &Reserve) -> Option<Batch> {
    let (verb, argument, bytes) = match engine.level().has(Feature::StoredForms) {
        true => ("RESERVE", reserve.bytes(), reserve.bytes()),
        false if reserve.is_reached() => ("BEHIND", 1, ALL_ROOM),
        false => ("BEHIND", 0, 0),
    };
    (bytes != engine.keyspace.compression_reserve())
        .then(|| command(&[verb.as_bytes(), argument.to_string().as_bytes()]))
}

/// Tells the net roles and the import thread whether they must wait.
fn publish(keyspace: &Keyspace, shared: &Shared, room: usize) {
    let (apply, is_behind) = (&shared.apply, keyspace.is_compression_behind());
    apply.plain_room.store(if keyspace.compresses_values() { room } else { usize::MAX }, Relaxed);
    apply.compressing_stores.store(keyspace.compressing_stores(), Relaxed);
    let published = &apply.is_compression_behind;
    if published.load(Relaxed) != is_behind {
        published.store(is_behind, Relaxed);
        let _known = shared.jobs.importing.lock();
        shared.jobs.importing.news.notify_all();
    }
}
