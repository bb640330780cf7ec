//! Hands the figures of the raft and apply roles to the thread of the HTTP port.
//!
//! That thread raises a flag. The role sees it in its next turn and overwrites the report that it
//! wrote last time, so it allocates only for what the report never had: a new member, command or
//! error code, or a text that says what is wrong. A role never waits for a report's lock.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::durations::Durations;
use super::lock;
use crate::engine::Engine;
use crate::engine::acl::Acl;
use crate::node::host::clock::nanoseconds;
use crate::node::host::process;
use crate::node::stats::report::{EngineReport, RaftReport};
use crate::numbers::Index;

#[derive(Default)]
pub struct Sampling {
    /// The node has an HTTP port. Without one, no role reads the clock for the histograms.
    is_on: AtomicBool,
    pub raft: Slot<RaftReport>,
    pub engine: Slot<EngineSample>,
    /// From the end of a net role's pass until it has the replies, for passes with writes.
    pub commits: Durations,
    /// The same for passes that only read, and need a read index.
    pub reads: Durations,
    /// The time that apply takes for the entries that were committed together.
    pub applies: Durations,
    /// How often this node has seen another member begin to lead.
    pub leader_changes: AtomicU64,
    /// The fields of INFO timeline.
    timeline: Mutex<Arc<Vec<(String, String)>>>,
}

#[derive(Clone, Default)]
pub struct EngineSample {
    /// Lacks the CPU time of the thread, which the reader gets from `thread_stat`.
    pub report: EngineReport,
    pub users: Option<Arc<Acl>>,
    pub thread_stat: Option<PathBuf>,
}

/// The report of one role.
#[derive(Default)]
pub struct Slot<T> {
    is_wanted: AtomicBool,
    report: Mutex<T>,
    filled: Notify,
    filled_nanos: AtomicU64,
}

impl Sampling {
    pub fn switch_on(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// The begin of a duration, if there is work to time and a port to show it.
    #[inline]
    pub fn begin(&self, has_work: bool) -> Option<u64> {
        (self.is_on() && has_work).then(nanoseconds)
    }

    /// Precondition: called by the thread of apply.
    #[inline]
    pub fn offer_engine(&self, engine: &Engine, applied_index: Index) {
        self.engine.offer(|sample| {
            sample.report = std::mem::take(&mut sample.report).refilled(engine, applied_index);
            sample.users = Some(Arc::clone(engine.acl()));
            sample.thread_stat.get_or_insert_with(process::thread_stat);
        });
    }

    pub fn timeline(&self) -> Arc<Vec<(String, String)>> {
        Arc::clone(&lock(&self.timeline))
    }

    pub fn set_timeline(&self, fields: Vec<(String, String)>) {
        let mut fields = Arc::new(fields);
        // The former fields are freed outside of the lock.
        std::mem::swap(&mut *lock(&self.timeline), &mut fields);
    }
}

impl<T> Slot<T> {
    /// Lets `fill` bring the report up to date, if it is wanted.
    #[inline]
    pub fn offer(&self, fill: impl FnOnce(&mut T)) {
        if self.is_wanted.load(Ordering::Acquire) {
            self.fill(fill);
        }
    }

    #[cold]
    fn fill(&self, fill: impl FnOnce(&mut T)) {
        // While the former report is being read, the wish stays for the next turn.
        let Ok(mut report) = self.report.try_lock() else { return };
        self.is_wanted.store(false, Ordering::Release);
        fill(&mut report);
        drop(report);
        self.filled_nanos.store(nanoseconds(), Ordering::Relaxed);
        self.filled.notify_waiters();
    }

    /// Asks for a new report, at once. The future ends when the role has written it.
    pub fn ask(&self) -> impl Future<Output = ()> {
        let filled = self.filled.notified();
        self.is_wanted.store(true, Ordering::Release);
        filled
    }

    pub fn last(&self) -> MutexGuard<'_, T> {
        lock(&self.report)
    }

    /// The age of the last report.
    pub fn age(&self) -> Duration {
        let filled = self.filled_nanos.load(Ordering::Relaxed);
        Duration::from_nanos(nanoseconds().saturating_sub(filled))
    }
}

#[test]
fn a_role_writes_only_a_wanted_report_and_waits_for_no_reader() {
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
