//! A thread that tells the other members when the core of the raft role is busy.
//!
//! It checks at the pace of heartbeats when that core last began a pass, and sends nothing if that
//! was recently. This costs the core a few stores per pass.
//!
//! It counts a core as busy only while the core uses CPU time, and for [`BUSY_MS_MAX`] at most. So
//! a core that sleeps, hangs or loops for ever is replaced, and so is a stopped process, in which
//! this thread does not run either.

use std::io;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::Duration;

use crate::limits::BUSY_MS_MAX;
use crate::net::peer::Lines;
use crate::node::host::clock::Clock;
use crate::node::runtime::shared::Shared;
use crate::numbers::{Index, Millis, Term};
use crate::raft::message::Body;
use crate::raft::{Config, Raft};
use crate::sys::CpuClock;

/// The facts that the core of the raft role publishes for the thread that speaks for it.
#[derive(Default)]
pub struct Keepalive {
    pub lines: Lines,
    core: OnceLock<CpuClock>,
    /// When that core last began a pass, by the clock of the node.
    passed_ms: AtomicU64,
    /// Twice the term of this member, and one more while it leads.
    standing: AtomicU64,
    commit_index: AtomicU64,
    /// The silence after which the other members elect a leader.
    election_timeout_ms: AtomicU64,
    heartbeat_interval_ms: AtomicU64,
    /// The core was busy when the thread looked last, and answers later.
    pub is_busy: AtomicBool,
}

impl Keepalive {
    /// Makes the calling thread the core to speak for.
    pub fn follow_this_thread(&self) {
        match CpuClock::of_this_thread() {
            Ok(clock) => _ = self.core.set(clock),
            Err(error) => log::warn!("nobody can tell whether this core works: {error}"),
        }
    }

    pub fn passed(&self, now_ms: Millis) {
        self.passed_ms.store(now_ms, Relaxed);
    }

    /// Publishes term, leadership and commit index. Called whenever they may have changed.
    pub fn publish(&self, raft: &Raft) {
        // The order matters for `word`.
        self.standing.store(raft.term().0 << 1 | u64::from(raft.is_leader()), Release);
        self.commit_index.store(raft.commit_index().0, Release);
    }

    pub fn set_pace(&self, settings: &Config) {
        self.election_timeout_ms.store(settings.election_timeout_ms, Relaxed);
        self.heartbeat_interval_ms.store(settings.heartbeat_interval_ms, Relaxed);
    }

    /// The pause between two checks. It is so short that the first message after a heartbeat comes
    /// well within an election time-out.
    fn pause_ms(&self) -> Millis {
        let timeout_ms = self.election_timeout_ms.load(Relaxed);
        self.heartbeat_interval_ms.load(Relaxed).min(timeout_ms / 8).max(1)
    }

    /// The message to send for the core. `None` while its parts change: a commit index of a later
    /// leadership must not be sent under an earlier term.
    fn word(&self) -> Option<(Term, Body)> {
        let standing = self.standing.load(Acquire);
        let (leads, commit_index) = (standing & 1 == 1, Index(self.commit_index.load(Acquire)));
        let is_whole = self.standing.load(Relaxed) == standing;
        is_whole.then_some((Term(standing >> 1), Body::Busy { leads, commit_index }))
    }
}

/// The results of the last checks of the core.
#[derive(Default)]
struct Watch {
    worked: Duration,
    worked_ms: Millis,
}

impl Watch {
    /// Whether to report the core as busy. `worked` is the time that it has run on a CPU.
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
        // A core that works may have to wait for its CPU, if many threads share it.
        let works = now_ms.saturating_sub(self.worked_ms) < timeout_ms / 4;
        let away_ms = now_ms.saturating_sub(passed_ms);
        works && (timeout_ms / 4..BUSY_MS_MAX).contains(&away_ms)
    }
}

/// Starts the thread, which ends with the node.
///
/// Precondition: the calling thread may run on all CPUs of the node, not on that of a core alone.
pub fn begin(shared: &Arc<Shared>, clock: Clock) -> io::Result<()> {
    let shared = Arc::downgrade(shared);
    thread::Builder::new()
        .name("stand-in".to_owned())
        .spawn(move || watch(&shared, clock))
        .map(drop)
}

fn watch(shared: &Weak<Shared>, clock: Clock) {
    let mut watch = Watch::default();
    while let Some(shared) = shared.upgrade() {
        let keepalive = &shared.keepalive;
        let pause_ms = keepalive.pause_ms();
        if let Some(core) = keepalive.core.get() {
            let passed_ms = keepalive.passed_ms.load(Relaxed);
            let timeout_ms = keepalive.election_timeout_ms.load(Relaxed);
            let now_ms = clock.now().monotonic_ms;
            let is_busy = watch.is_busy(now_ms, passed_ms, core.now(), timeout_ms);
            keepalive.is_busy.store(is_busy, Relaxed);
            if is_busy && let Some((term, busy)) = keepalive.word() {
                keepalive.lines.say(term, &busy);
            }
        }
        drop(shared);
        thread::sleep(Duration::from_millis(pause_ms));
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
