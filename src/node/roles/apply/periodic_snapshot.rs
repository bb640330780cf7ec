//! Builds the [kept snapshot](crate::node::memory::kept_snapshot) at each interval, in
//! small pieces between entries. Any other job that needs the snapshot iterator makes it start
//! over.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::state_machine::StateMachine;
use crate::backup::cold_start::loss::{Change, changes};
use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::config::SnapshotInterval;
use crate::engine::base::pools::Pool::Replication;
use crate::engine::export::rdb::facts::Database;
use crate::engine::keyspace::Keyspace;
use crate::node::memory::flushed::unplanned_bytes_max;
use crate::node::memory::kept_snapshot::{KeptSnapshot, Snapshot, Store};
use crate::node::memory::{Bound, Expendable, Ledger};
use crate::node::shared::Shared;
use crate::node::shared::lifecycle::Lifecycle;
use crate::numbers::Millis;
use crate::snapshot::{WriteProgress, Writer};

/// A new snapshot must leave this share of the replication pool free, as a divisor.
const FREE_SHARE: usize = 3;

const AUTOMATIC_INTERVAL_MS: Millis = 180_000;

/// Automatic snapshots take at most this share of the time, as a divisor.
const TIME_SHARE: u32 = 100;

/// An automatic snapshot is dropped after this many failures to replace it.
const ATTEMPTS_MAX: u32 = 3;

#[derive(Default)]
pub(super) struct PeriodicSnapshot {
    pub(crate) is_due: bool,
    writer: Option<Box<Writer>>,
    now_ms: Millis,
    /// When the last attempt ended, or the node began to serve.
    ended_ms: Millis,
    /// The last attempt was postponed because most keys were gone.
    is_postponed: bool,
    /// It has logged that an automatic one would cost too much memory.
    is_too_large: bool,
    /// The attempts that have begun since the last complete one.
    attempts: u32,
    /// The time, on the clock of `now_ms`, from which the work so far is within its share.
    rested: Duration,
}

impl PeriodicSnapshot {
    pub(crate) fn set_now(
        &mut self,
        interval: SnapshotInterval,
        lifecycle: &Lifecycle,
        now_ms: Millis,
    ) {
        self.now_ms = now_ms;
        if lifecycle.state().refusal().is_some() {
            self.ended_ms = now_ms;
        }
        let due_ms = match interval {
            SnapshotInterval::Never => Millis::MAX,
            SnapshotInterval::Automatic => {
                (self.ended_ms + AUTOMATIC_INTERVAL_MS).max(self.rested.as_millis() as Millis)
            }
            SnapshotInterval::Fixed(time) => {
                self.rested = Duration::ZERO;
                self.ended_ms + time.as_millis() as Millis
            }
        };
        self.is_due = self.writer.is_some() || now_ms >= due_ms;
    }

    pub(crate) fn record_piece(&mut self, took: Duration) {
        self.rested = self.rested.max(Duration::from_millis(self.now_ms)) + took * TIME_SHARE;
    }

    /// Frees the snapshot iterator. The next attempt replaces the draft.
    pub(crate) fn interrupt(&mut self, keyspace: &mut Keyspace) {
        if self.writer.take().is_some() {
            keyspace.end_walk();
        }
    }

    /// Skips a snapshot whose copy-on-write data does not fit.
    pub(crate) fn abort(&mut self, keyspace: &mut Keyspace, kept_snapshot: &KeptSnapshot) {
        if self.writer.is_some() {
            self.end(keyspace, &mut kept_snapshot.lock());
        }
    }

    /// Returns whether it did any work. `spare_bytes` limits copy-on-write.
    pub(crate) fn write_piece(
        &mut self,
        machine: &mut StateMachine,
        shared: &Shared,
        spare_bytes: usize,
    ) -> bool {
        let Some(writer) = &mut self.writer else {
            return self.begin(machine, shared, spare_bytes);
        };
        let progress = writer.write_some(&mut machine.engine, SNAPSHOT_PIECE_BYTES);
        let (keyspace, store) =
            (&mut machine.engine.keyspace, &mut *shared.ledger.kept_snapshot.lock());
        // The draft is dropped if its memory is needed.
        let Some(draft) = &mut store.draft else {
            self.end(keyspace, store);
            return true;
        };
        for chunk in writer.take_chunks() {
            draft.charge.set(draft.charge.bytes() + chunk.len());
            draft.chunks.push(chunk);
        }
        let missing = writer.estimated_bytes().saturating_sub(draft.charge.bytes());
        let is_in_use = self.now_ms < store.in_use_until_ms;
        if store.is_automatic && !is_nearly_free(&shared.ledger, draft.charge.bytes(), 0) {
            self.end(keyspace, store);
        } else if progress == WriteProgress::Complete && is_in_use {
            store.draft = None;
            self.interrupt(keyspace);
        } else if progress == WriteProgress::Complete {
            log::debug!("took a periodic snapshot at index {}", draft.index);
            store.complete = store.draft.take();
            store.is_skipping = false;
            (self.is_postponed, self.is_too_large, self.attempts) = (false, false, 0);
            self.end(keyspace, store);
        } else if !fits(&shared.ledger, 0) {
            // A node with room for only one snapshot would otherwise keep its first forever.
            match store.complete.take_if(|old| missing < old.charge.bytes() && !is_in_use) {
                Some(old) => old.release(),
                None => self.end(keyspace, store),
            }
        }
        true
    }

    fn begin(&mut self, machine: &mut StateMachine, shared: &Shared, spare_bytes: usize) -> bool {
        let (index, store) = (machine.applied_index(), &mut *shared.ledger.kept_snapshot.lock());
        store.draft = None;
        if self.now_ms < store.in_use_until_ms {
            return false;
        }
        let databases = Database::all(&machine.engine);
        let changes = store.complete.as_ref().map(|old| changes(&old.databases, &databases));
        let keyspace = &mut machine.engine.keyspace;
        match changes.into_iter().flatten().rfind(Change::is_loss) {
            _ if store.complete.as_ref().is_some_and(|old| old.index == index) => {}
            // Otherwise a mistaken deletion could reach the snapshot a moment later.
            Some(loss @ Change { before, after, .. }) if !self.is_postponed => {
                self.is_postponed = true;
                log::log!(
                    if store.is_automatic { log::Level::Debug } else { log::Level::Warn },
                    "the number of keys{} has fallen from {before} to {after}; keeping the \
                     periodic snapshot for one more interval. 'mayfly backup --snapshot' saves it",
                    loss.place()
                );
            }
            // A snapshot is seldom larger than its data.
            _ if store.is_automatic && !is_nearly_free(&shared.ledger, 0, keyspace.memory()) => {
                store.complete = None;
                if !std::mem::replace(&mut self.is_too_large, true) {
                    log::info!(
                        "taking no periodic snapshots while this much memory is in use; to undo \
                         deletions, schedule backups or set raft.snapshot-interval"
                    );
                }
            }
            // Data seldom shrinks to less than a quarter in a snapshot.
            _ if !fits(
                &shared.ledger,
                (keyspace.memory() / 4).saturating_sub(store.complete_bytes()),
            ) =>
            {
                store.warn("skipping", index);
            }
            _ => {
                // Deleted data must not stay forever because every attempt is cut short.
                store.complete.take_if(|_| store.is_automatic && self.attempts >= ATTEMPTS_MAX);
                self.attempts = self.attempts.saturating_add(1);
                let log_ms = shared.raft.log_ms.load(Relaxed);
                let unix_ms = machine.engine.keyspace.steps.cluster_time(log_ms);
                let (level, charge) = (machine.engine.level(), shared.ledger.charge(Replication));
                let chunks = Vec::new();
                store.draft =
                    Some(Snapshot { index, level, log_ms, unix_ms, databases, chunks, charge });
                self.writer = Some(Box::new(Writer::begin(&mut machine.engine, index)));
                machine.engine.keyspace.limit_walk(spare_bytes);
                return true;
            }
        }
        self.end(keyspace, store);
        false
    }

    /// Waits for the next interval. A remaining draft counts as skipped.
    fn end(&mut self, keyspace: &mut Keyspace, store: &mut Store) {
        self.interrupt(keyspace);
        (self.is_due, self.ended_ms) = (false, self.now_ms);
        if let Some(draft) = store.draft.take() {
            store.discard("skipping", draft);
        }
    }
}

fn fits(ledger: &Ledger, bytes: usize) -> bool {
    let free = ledger.pools().size(Replication) as usize / FREE_SHARE;
    ledger.make_room(free + bytes, Bound::Pool(Replication))
}

/// Whether an automatic snapshot that has `held` bytes may grow by `bytes`.
fn is_nearly_free(ledger: &Ledger, held: usize, bytes: usize) -> bool {
    held + bytes <= unplanned_bytes_max(ledger)
        && !ledger.must_free(Expendable::AutomaticSnapshot, held + bytes, bytes)
}
