//! The state of this node's shard as of the last applied entry, for all threads.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::engine::base::skew::TargetClock;
use crate::node::host::tasks::wait_until;
use crate::node::shared::stats::lock;
use crate::shard::{Outcome, Shard};

/// Counts the migrations from this shard that this node has seen end. The replicated history is
/// bounded, so it cannot serve as a counter.
#[derive(Default)]
pub(crate) struct Outcomes {
    pub(crate) succeeded: AtomicU64,
    pub(crate) cancelled: AtomicU64,
    pub(crate) failed: AtomicU64,
}

impl Outcomes {
    fn count(&self, old: &Shard, new: &Shard) {
        let last_seen = old.history().last().map(|job| job.id);
        let ended = new.history().iter().rev().take_while(|job| Some(job.id) != last_seen);
        for job in ended.filter(|job| job.source == new.name()) {
            let counter = match job.outcome {
                Outcome::Succeeded => &self.succeeded,
                Outcome::Cancelled => &self.cancelled,
                Outcome::Failed(_) => &self.failed,
            };
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[derive(Default)]
pub(crate) struct Sharding {
    shard: Mutex<Option<Arc<Shard>>>,
    /// Modified only while `shard` is locked.
    changes: AtomicU64,
    changed: Notify,
    pub(crate) outcomes: Outcomes,
    /// The bytes of a migration that are in flight to its target.
    pub(crate) unconfirmed_bytes: AtomicUsize,
    target_clock: Mutex<TargetClock>,
    other_leader: Mutex<Option<String>>,
}

impl Sharding {
    /// `None` if the cluster is not sharded.
    pub(crate) fn get(&self) -> Option<Arc<Shard>> {
        self.lock().clone()
    }

    /// How often the state has changed; 0 if the cluster has never been sharded. Call this before
    /// [`Sharding::get`], so that no change is missed.
    #[inline]
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Waits until [`Sharding::changes`] differs from `seen`.
    pub(crate) async fn changed(&self, seen: u64) {
        wait_until(&self.changed, || self.changes() != seen).await;
    }

    /// The target's clock, for the migration that this node is about to send.
    pub(crate) fn target_clock(&self) -> TargetClock {
        *lock(&self.target_clock)
    }

    pub(crate) fn set_target_clock(&self, clock: TargetClock) {
        *lock(&self.target_clock) = clock;
    }

    /// The client address of the shard's leader, if that is another node.
    pub(crate) fn other_leader(&self) -> Option<String> {
        lock(&self.other_leader).clone()
    }

    pub(crate) fn set_other_leader(&self, address: Option<&str>) {
        let mut known = lock(&self.other_leader);
        if known.as_deref() != address {
            *known = address.map(str::to_owned);
        }
    }

    pub(crate) fn publish(&self, shard: Option<Arc<Shard>>) {
        let mut published = self.lock();
        if let (Some(old), Some(new)) = (&*published, &shard) {
            self.outcomes.count(old, new);
        }
        if published.is_some() || shard.is_some() {
            *published = shard;
            self.changes.fetch_add(1, Ordering::Release);
            drop(published);
            self.changed.notify_waiters();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Shard>>> {
        self.shard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
