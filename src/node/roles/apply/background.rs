//! Schedules the jobs that iterate over the whole keyspace between entries: a snapshot for other
//! members, a slot migration, an RDB file for a Redis replica, a digest, or a periodic snapshot.
//!
//! Each job sees the state as of its start. The keyspace has a single snapshot iterator, so one job
//! runs at a time, and a snapshot for members preempts the others.
//!
//! Their copy-on-write data and backlogs are charged to the replication pool. The raft role paces
//! writers for snapshots, backups and migrations, so these are aborted only if memory is about to
//! be exhausted. Any other job is aborted if the pool must shrink and it holds more than a little.
//!
//! Pacing cannot foresee a short request that needs much memory. So that such requests do not abort
//! every attempt, a cache that has aborted a paced job stays smaller until its transfers are over.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use super::digests::Digests;
use super::migration::Migration;
use super::outbox::Outbox;
use super::pace::Pace;
use super::periodic_snapshot::PeriodicSnapshot;
use super::snapshot_builder::SnapshotBuilder;
use super::state_machine::StateMachine;
use crate::base::limits::MIGRATION_QUEUE_BYTES;
use crate::engine::Engine;
use crate::engine::base::pools::Pool::Replication;
use crate::engine::keyspace::Keyspace;
use crate::node::memory::rule::timers::TRANSFER_RETRY_MS;
use crate::node::memory::{Charge, Ledger};
use crate::node::redis::export::Feeds;
use crate::node::shared::Shared;
use crate::node::shared::mail::MakingOrder;
use crate::node::shared::settings::{Live, SharedSettings};
use crate::snapshot::WriteProgress;

pub(super) struct Background {
    pub(crate) snapshot: Option<SnapshotBuilder>,
    pub(crate) periodic: PeriodicSnapshot,
    pub(crate) digests: Digests,
    pub(crate) migration: Migration,
    /// The Redis replicas of this node.
    pub(crate) replicas: Feeds,
    pub(crate) pace: Pace,
    settings: Live,
    charge: Charge,
    /// A job may have progress to publish, or has just ended.
    is_active: bool,
}

impl Background {
    pub(crate) fn new(settings: Arc<SharedSettings>, shared: &Shared) -> Self {
        let ledger = &shared.ledger;
        let settings = Live::new(settings);
        let mut replicas = Feeds::new(settings.client_output_buffer_limit.replica);
        replicas.modules = settings.replica_modules;
        replicas.flushed = Arc::clone(&shared.ledger.flushed);
        replicas.window_bytes = ledger.pools().replica_window();
        Self {
            snapshot: None,
            periodic: PeriodicSnapshot::default(),
            digests: Digests::default(),
            migration: Migration::default(),
            replicas,
            charge: ledger.charge(Replication),
            is_active: false,
            pace: Pace::new(),
            settings,
        }
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.periodic.is_due || self.has_requested_work()
    }

    #[inline]
    fn has_requested_work(&self) -> bool {
        self.snapshot.is_some()
            || !self.digests.is_empty()
            || self.replicas.needs_snapshot()
            || self.migration.has_keys_left()
    }

    /// Runs a piece if one is due even under load. Returns whether it did.
    #[inline]
    pub(crate) fn work_if_due(&mut self, machine: &mut StateMachine, outbox: &Outbox) -> bool {
        self.has_work() && self.pace.is_due(Instant::now()) && self.work(machine, outbox)
    }

    /// Runs a piece on an idle core if the pace allows it. Returns whether it did.
    pub(crate) fn work_while_idle(&mut self, machine: &mut StateMachine, outbox: &Outbox) -> bool {
        self.has_work() && self.pace.allows_idle(Instant::now()) && self.work(machine, outbox)
    }

    pub(crate) fn on_snapshot_order(
        &mut self,
        machine: &mut StateMachine,
        outbox: &Outbox,
        number: u64,
        order: MakingOrder,
    ) {
        let current = self.snapshot.as_mut().filter(|snapshot| snapshot.number == number);
        match (order, current) {
            (MakingOrder::Begin { .. }, _) => {
                self.interrupt(&mut machine.engine.keyspace);
                self.snapshot = Some(SnapshotBuilder::begin(machine, outbox, number));
                machine.engine.keyspace.limit_walk(spare_bytes(&outbox.shared.ledger));
            }
            (MakingOrder::Grant { bytes }, Some(snapshot)) => snapshot.granted_bytes = bytes,
            (MakingOrder::End, Some(_)) => self.interrupt(&mut machine.engine.keyspace),
            // That snapshot has already ended.
            (MakingOrder::Grant { .. } | MakingOrder::End, None) => {}
        }
    }

    /// Stops the running job, if any. A digest starts over later.
    pub(crate) fn interrupt(&mut self, keyspace: &mut Keyspace) {
        self.snapshot = None;
        self.replicas.end_snapshot(keyspace, "a snapshot for a cluster member takes priority");
        if self.migration.is_copying() {
            self.migration.fail(keyspace, "a node of the source shard needed a snapshot");
        }
        self.digests.interrupt();
        self.periodic.interrupt(keyspace);
        keyspace.end_walk();
    }

    /// Updates the charge, and aborts the jobs that hold more than the node can afford.
    #[inline]
    pub(crate) fn enforce_limits(&mut self, keyspace: &mut Keyspace, outbox: &Outbox) {
        let backlogs = self.migration.buffered_bytes() + self.replicas.buffered_bytes();
        self.charge.set(keyspace.displaced_bytes() + backlogs);
        if self.is_active || self.charge.bytes() > 0 || keyspace.is_walk_aborted() {
            self.abort_if_full(keyspace, outbox);
            self.publish_progress(keyspace, &outbox.shared);
        }
    }

    #[cold]
    fn publish_progress(&mut self, keyspace: &mut Keyspace, shared: &Shared) {
        let (Shared { apply, ledger, .. }, sharding) = (shared, &shared.shards.own);
        let export = self.replicas.transfer(keyspace);
        if self.snapshot.is_some() || export.is_some() {
            keyspace.renew_walk_limit(ledger.headroom(), spare_bytes_min(ledger));
        }
        // No pacing is needed while there is ample room for its changes and all possible copies.
        let export =
            export.filter(|it| 2 * it.left > ledger.room(Replication) || it.backlog > it.room / 4);
        let in_flight = sharding.unconfirmed_bytes.load(Relaxed);
        *apply.exports() = [export, self.migration.transfer(keyspace, in_flight)];
        apply.copied_bytes.store(keyspace.paced_copy_bytes(), Relaxed);
        self.is_active = self.has_work() || self.migration.is_active();
    }

    #[cold]
    fn abort_if_full(&mut self, keyspace: &mut Keyspace, outbox: &Outbox) {
        let ledger = &outbox.shared.ledger;
        let is_paced = self.snapshot.is_some()
            || self.migration.is_active()
            || self.replicas.transfer(keyspace).is_some();
        let is_full = || {
            if is_paced { ledger.must_shed(Replication) } else { ledger.excess(Replication) > 0 }
        };
        let is_too_much = |bytes| bytes > ledger.pools().transfer_floor() && is_full();
        let copied = if self.migration.is_copying() { keyspace.displaced_bytes() } else { 0 };
        let behind = self.migration.buffered_bytes().saturating_sub(MIGRATION_QUEUE_BYTES);
        let is_migration_lost = is_too_much(copied + behind);
        if is_migration_lost {
            let reason = "the source has no memory for the changes to the slots; retry with fewer \
                          slots or fewer writes";
            self.migration.fail(keyspace, reason);
        }
        let is_lost = keyspace.is_walk_aborted() || is_too_much(keyspace.displaced_bytes());
        let (until_ms, now_ms) =
            (&outbox.shared.apply.transfer_room_until_ms, self.replicas.now_ms);
        if is_paced && (is_lost || is_migration_lost || now_ms < until_ms.load(Relaxed)) {
            until_ms.store(now_ms + TRANSFER_RETRY_MS, Relaxed);
        }
        if is_lost {
            if let Some(snapshot) = self.snapshot.take() {
                keyspace.end_walk();
                snapshot.abort(outbox);
            }
            self.replicas.end_snapshot(keyspace, "its snapshot exceeded the copy-on-write limit");
            self.digests.abort(keyspace, outbox);
            self.periodic.abort(keyspace, &outbox.shared.ledger.kept_snapshot);
        }
    }

    /// Sends the latest changes to the Redis replicas.
    #[cold]
    pub(crate) fn feed_replicas(&mut self, engine: &mut Engine, shared: &Shared) {
        self.settings.refresh();
        self.replicas.limit = self.settings.client_output_buffer_limit.replica;
        self.replicas.modules = self.settings.replica_modules;
        self.replicas.spare_bytes = spare_bytes(&shared.ledger);
        if shared.lifecycle.state().refusal().is_some() {
            self.replicas.end_all(&mut engine.keyspace, "this node is not in a cluster");
        }
        self.replicas.turn(engine, shared.ledger.excess(Replication) > 0);
    }

    fn is_turn_of_migration(&self) -> bool {
        let is_iterator_free = !self.replicas.is_writing() && self.digests.is_empty();
        self.migration.is_copying() || self.migration.has_keys_left() && is_iterator_free
    }

    fn work(&mut self, machine: &mut StateMachine, outbox: &Outbox) -> bool {
        let start = Instant::now();
        self.is_active = true;
        let is_requested = self.has_requested_work();
        if is_requested {
            self.periodic.interrupt(&mut machine.engine.keyspace);
        }
        let worked = if !is_requested {
            self.periodic.write_piece(machine, &outbox.shared, spare_bytes(&outbox.shared.ledger))
        } else if let Some(snapshot) = &mut self.snapshot {
            let progress = snapshot.write_piece(&mut machine.engine, outbox);
            if progress == Some(WriteProgress::Complete) {
                self.snapshot = None;
            }
            progress.is_some()
        } else if self.is_turn_of_migration() {
            let worked =
                self.migration.copy_piece(&mut machine.engine, spare_bytes(&outbox.shared.ledger));
            self.migration.turn(&mut machine.engine);
            worked
        } else if self.replicas.is_writing() || self.digests.is_empty() {
            self.replicas.write_piece(&mut machine.engine)
        } else {
            self.digests.hash_piece(machine, outbox, spare_bytes(&outbox.shared.ledger));
            true
        };
        if worked {
            let end = Instant::now();
            self.pace.record_piece(start, end);
            if !is_requested {
                self.periodic.record_piece(end - start);
            }
        }
        worked
    }
}

/// The memory that a job or a replica may take before the next check. The log gives way to it, so
/// it is never less than a part of the pool.
fn spare_bytes(ledger: &Ledger) -> usize {
    ledger.room(Replication).max(spare_bytes_min(ledger))
}

fn spare_bytes_min(ledger: &Ledger) -> usize {
    4 * ledger.pools().transfer_floor()
}
