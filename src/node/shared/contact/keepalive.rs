//! The keepalive thread, which tells the other members when the raft role's core is busy, so that a
//! long command does not trigger an election. It also tells the nodes that forward requests here,
//! which would otherwise take this one for lost.
//!
//! At the heartbeat interval it checks when that core last started a pass, and sends nothing if
//! that was recently. This costs the core a few stores per pass.
//!
//! A core counts as busy only while it uses CPU time, and for at most [`BUSY_MS_MAX`]. A node whose
//! core sleeps, hangs or loops forever is therefore treated as failed, as is a stopped process, in
//! which this thread does not run either.

use std::io;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use crate::base::limits::BUSY_MS_MAX;
use crate::net::peer::KeepaliveSockets;
use crate::net::ring::LentSocket;
use crate::net::ring::channels::ping_frame;
use crate::node::host::clock::Clock;
use crate::node::shared::Shared;
use crate::numbers::{Index, Millis, Term};
use crate::raft::message::Body;
use crate::raft::{Config, Raft};
use crate::sys;
use crate::sys::CpuClock;

/// An idle core is not checked again before it has used this much CPU time.
const IDLE_WORK: Duration = Duration::from_millis(1);

/// What the raft role's core publishes for the keepalive thread.
#[derive(Default)]
pub(crate) struct Keepalive {
    pub(crate) lines: KeepaliveSockets,
    /// One for each net role of another shard that forwards to this node.
    entry_nodes: Mutex<Vec<Weak<LentSocket>>>,
    core: OnceLock<CpuClock>,
    /// When that core last started a pass, on the node's monotonic clock.
    passed_ms: AtomicU64,
    /// The term shifted left by one, with the lowest bit set while this member leads.
    term_and_role: AtomicU64,
    commit_index: AtomicU64,
    /// The silence after which the other members elect a leader.
    election_timeout_ms: AtomicU64,
    heartbeat_interval_ms: AtomicU64,
    /// The core was busy at the last check, so it is alive but will answer late.
    pub(crate) is_busy: AtomicBool,
}

impl Keepalive {
    /// Registers the calling thread as the core to watch.
    pub(crate) fn follow_this_thread(&self) {
        match CpuClock::of_this_thread() {
            Ok(clock) => _ = self.core.set(clock),
            Err(error) => log::warn!(
                "cannot read the raft core's CPU clock; long commands may trigger elections: \
                 {error}"
            ),
        }
    }

    /// Pings on this socket while the core is busy, until the caller drops it.
    pub(crate) fn add_entry_node(&self, socket: &Arc<LentSocket>) {
        let mut all = self.entry_nodes();
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(socket));
    }

    fn entry_nodes(&self) -> MutexGuard<'_, Vec<Weak<LentSocket>>> {
        self.entry_nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn passed(&self, now_ms: Millis) {
        self.passed_ms.store(now_ms, Relaxed);
    }

    /// Publishes term, leadership and commit index. Called whenever they may have changed.
    pub(crate) fn publish(&self, raft: &Raft) {
        // `message` relies on the order of these stores.
        self.term_and_role.store(raft.term().0 << 1 | u64::from(raft.is_leader()), Release);
        self.commit_index.store(raft.commit_index().0, Release);
    }

    pub(crate) fn set_pace(&self, settings: &Config) {
        self.election_timeout_ms.store(settings.election_timeout_ms, Relaxed);
        self.heartbeat_interval_ms.store(settings.heartbeat_interval_ms, Relaxed);
    }

    /// The interval between checks, short enough for the first keepalive to arrive well within an
    /// election timeout of the last heartbeat.
    fn interval_ms(&self) -> Millis {
        let timeout_ms = self.election_timeout_ms.load(Relaxed);
        self.heartbeat_interval_ms.load(Relaxed).min(timeout_ms / 8).max(1)
    }

    /// The keepalive message. `None` during an update, because a commit index from a later term
    /// must not be sent with an earlier one.
    fn message(&self) -> Option<(Term, Body)> {
        let term_and_role = self.term_and_role.load(Acquire);
        let (leads, commit_index) =
            (term_and_role & 1 == 1, Index(self.commit_index.load(Acquire)));
        let is_whole = self.term_and_role.load(Relaxed) == term_and_role;
        is_whole.then_some((Term(term_and_role >> 1), Body::Busy { leads, commit_index }))
    }
}

/// The core's CPU time, and when it last advanced.
#[derive(Default)]
struct Watch {
    worked: Duration,
    worked_ms: Millis,
}

impl Watch {
    /// Whether to report the core as busy. `worked` is its total CPU time.
    fn is_busy(
        &mut self,
        now_ms: Millis,
        passed_ms: Millis,
        worked: Duration,
        timeout_ms: Millis,
    ) -> bool {
        if worked != self.worked {
            (self.worked, self.worked_ms) = (worked, now_ms);
        }
        // A running core may have to wait for a CPU that many threads share.
        let works = now_ms.saturating_sub(self.worked_ms) < timeout_ms / 4;
        let away_ms = now_ms.saturating_sub(passed_ms);
        works && (timeout_ms / 4..BUSY_MS_MAX).contains(&away_ms)
    }
}

/// Starts the thread, which exits with the node.
pub(crate) fn begin(shared: &Arc<Shared>, clock: Clock) -> io::Result<()> {
    let shared = Arc::downgrade(shared);
    sys::spawn("keepalive", move || watch(&shared, clock)).map(drop)
}

fn watch(shared: &Weak<Shared>, clock: Clock) {
    let mut watch = Watch::default();
    while let Some(shared) = shared.upgrade() {
        let keepalive = &shared.keepalive;
        let interval_ms = keepalive.interval_ms();
        let mut idle_core = None;
        if let Some(core) = keepalive.core.get() {
            let passed_ms = keepalive.passed_ms.load(Relaxed);
            let timeout_ms = keepalive.election_timeout_ms.load(Relaxed);
            let now_ms = clock.now().monotonic_ms;
            let (before, worked) = (watch.worked, core.now());
            let is_busy = watch.is_busy(now_ms, passed_ms, worked, timeout_ms);
            idle_core = (!is_busy && worked < before + 4 * IDLE_WORK).then_some((*core, worked));
            keepalive.is_busy.store(is_busy, Relaxed);
            if is_busy && let Some((term, busy)) = keepalive.message() {
                keepalive.lines.say(term, &busy);
                let entry_nodes = keepalive.entry_nodes();
                entry_nodes.iter().filter_map(Weak::upgrade).for_each(|it| it.send(ping_frame()));
            }
        }
        drop(shared);
        thread::sleep(Duration::from_millis(interval_ms));
        if let Some((core, worked)) = idle_core {
            core.sleep_until(worked + IDLE_WORK);
        }
    }
}

#[test]
fn only_a_core_that_works_and_does_not_come_around_is_busy() {
    let mut watch = Watch::default();
    let mut is_busy = |now_ms, passed_ms, worked_ms| {
        watch.is_busy(now_ms, passed_ms, Duration::from_millis(worked_ms), 400)
    };
    assert!(!is_busy(1000, 990, 10), "it comes around");
    assert!(!is_busy(1050, 990, 60));
    assert!(is_busy(1100, 990, 110));
    assert!(is_busy(1150, 990, 110), "it may wait for its CPU");
    assert!(!is_busy(1200, 990, 110), "it sleeps");
    assert!(is_busy(1250, 990, 111));
    assert!(is_busy(990 + BUSY_MS_MAX - 1, 990, 500));
    assert!(!is_busy(990 + BUSY_MS_MAX, 990, 600), "it never comes around");
}
