//! Passes reports from the raft and apply roles to the HTTP server.
//!
//! The HTTP server sets a flag. The role sees it on its next iteration and overwrites its previous
//! report in place, so it allocates only for new content: a new member, command or error code, or a
//! message about a problem. A role never blocks on a report's lock.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::durations::Durations;
use super::key_search::KeySearcher;
use super::lock;
use crate::engine::Engine;
use crate::node::host::clock::nanoseconds;
use crate::node::host::process;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::numbers::Index;

#[derive(Default)]
pub(crate) struct Sampling {
    /// Whether the node has an HTTP port. Without one, the roles skip the clock reads for the
    /// histograms.
    is_on: AtomicBool,
    pub(crate) raft: Slot<RaftReport>,
    pub(crate) engine: Slot<EngineSample>,
    pub(crate) keys: Arc<KeySearcher>,
    /// For batches with writes: the time from when a net role submits the batch until it has the
    /// replies.
    pub(crate) commits: Durations,
    /// The same for read-only batches that need a read index.
    pub(crate) reads: Durations,
    /// The time to apply a batch of committed entries.
    pub(crate) applies: Durations,
    /// The number of leader changes that this node has seen.
    pub(crate) leader_changes: AtomicU64,
    /// The fields of INFO timeline.
    timeline: Mutex<Arc<Vec<(String, String)>>>,
}

#[derive(Clone, Default)]
pub(crate) struct EngineSample {
    /// Excludes the thread's CPU time, which the HTTP server reads from `thread_stat` itself.
    pub(crate) report: EngineReport,
    pub(crate) thread_stat: Option<PathBuf>,
}

/// Holds one role's latest report.
#[derive(Default)]
pub(crate) struct Slot<T> {
    is_requested: AtomicBool,
    report: Mutex<T>,
    filled: Notify,
    filled_nanos: AtomicU64,
}

impl Sampling {
    pub(crate) fn switch_on(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Starts a measurement. Returns `None` if there is no work to time, or no HTTP port.
    #[inline]
    pub(crate) fn begin(&self, has_work: bool) -> Option<u64> {
        (self.is_on() && has_work).then(nanoseconds)
    }

    /// Precondition: called on the apply role's thread.
    #[inline]
    pub(crate) fn offer_engine(&self, engine: &Engine, applied_index: Index) {
        self.engine.offer(|sample| {
            sample.report = std::mem::take(&mut sample.report).refilled(engine, applied_index);
            sample.thread_stat.get_or_insert_with(process::thread_stat);
        });
        self.keys.offer(&engine.keyspace);
    }

    pub(crate) fn timeline(&self) -> Arc<Vec<(String, String)>> {
        Arc::clone(&lock(&self.timeline))
    }

    pub(crate) fn set_timeline(&self, fields: Vec<(String, String)>) {
        let mut fields = Arc::new(fields);
        // Swap, so that the old fields are freed after the lock is released.
        std::mem::swap(&mut *lock(&self.timeline), &mut fields);
    }
}

impl<T> Slot<T> {
    /// Calls `fill` to update the report, if a new one has been requested.
    #[inline]
    pub(crate) fn offer(&self, fill: impl FnOnce(&mut T)) {
        if self.is_requested.load(Ordering::Acquire) {
            self.fill(fill);
        }
    }

    #[cold]
    fn fill(&self, fill: impl FnOnce(&mut T)) {
        // If the previous report is still being read, leave the request pending for the next
        // iteration.
        let Ok(mut report) = self.report.try_lock() else { return };
        self.is_requested.store(false, Ordering::Release);
        fill(&mut report);
        drop(report);
        self.filled_nanos.store(nanoseconds(), Ordering::Relaxed);
        self.filled.notify_waiters();
    }

    /// Requests a new report immediately, without waiting to be polled. The future completes when
    /// the role has written it.
    pub(crate) fn ask(&self) -> impl Future<Output = ()> {
        let filled = self.filled.notified();
        self.is_requested.store(true, Ordering::Release);
        filled
    }

    pub(crate) fn last(&self) -> MutexGuard<'_, T> {
        lock(&self.report)
    }

    /// The age of the last report.
    pub(crate) fn age(&self) -> Duration {
        let filled = self.filled_nanos.load(Ordering::Relaxed);
        Duration::from_nanos(nanoseconds().saturating_sub(filled))
    }
}

#[test]
fn a_role_writes_a_report_only_on_request_and_never_blocks() {
    let slot = Slot::<u32>::default();
    let offer = || slot.offer(|count| *count += 1);
    offer();
    let _answer = slot.ask();
    let being_read = slot.last();
    offer();
    assert_eq!(*being_read, 0);
    drop(being_read);
    offer();
    offer();
    assert_eq!(*slot.last(), 1);
}
