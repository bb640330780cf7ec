//! CLIENT PAUSE: which commands of its clients the node holds back, and until when.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crate::engine::state::pause::{self, Paused};
use crate::node::shared::stats::lock;
use crate::numbers::Millis;

#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// Whether `running` holds a pause. Each net role reads it once per pass.
    is_set: AtomicBool,
    running: Mutex<Running>,
    refuses_writes: AtomicBool,
}

#[derive(Debug, Default)]
struct Running {
    /// This node's pause, on the monotonic clock.
    own: Option<pause::Pause>,
    /// The replicated pause, on the log clock. A node may apply it long after it has ended.
    cluster: Option<pause::Pause>,
}

impl Pause {
    /// Starts a pause of this node, or extends the running one.
    pub(crate) fn begin(&self, until_ms: Millis, paused: Paused, now_ms: Millis) {
        self.update(|it| it.own = Some(pause::Pause { until_ms, paused }.after(it.own, now_ms)));
    }

    /// Adopts the cluster's pause. `None` stands for CLIENT UNPAUSE, which ends this node's too.
    pub(crate) fn follow(&self, cluster: Option<pause::Pause>) {
        self.update(|it| *it = Running { own: cluster.and(it.own), cluster });
    }

    pub(crate) fn of_cluster(&self) -> Option<pause::Pause> {
        lock(&self.running).cluster
    }

    /// Turns into a pause of writes that never ends, so they are refused instead of held. A final
    /// backup would lack them.
    pub(crate) fn refuse_writes(&self) {
        self.update(|_| self.refuses_writes.store(true, Relaxed));
    }

    pub(crate) fn refuses_writes(&self) -> bool {
        self.refuses_writes.load(Relaxed)
    }

    pub(crate) fn end(&self) {
        self.follow(None);
    }

    /// What is paused at this time of the monotonic clock and the log clock.
    #[inline]
    pub(crate) fn at(&self, now_ms: Millis, log_ms: &AtomicU64) -> Option<Paused> {
        if !self.is_set.load(Relaxed) {
            return None;
        }
        self.update(|it| {
            it.own.take_if(|own| own.until_ms <= now_ms);
            it.cluster.take_if(|cluster| cluster.until_ms <= log_ms.load(Relaxed));
        })
    }

    /// Returns what is paused afterwards.
    #[cold]
    fn update(&self, change: impl FnOnce(&mut Running)) -> Option<Paused> {
        let mut running = lock(&self.running);
        change(&mut running);
        let paused = match self.refuses_writes() {
            true => Some(Paused::Writes),
            false => running.own.iter().chain(&running.cluster).map(|it| it.paused).max(),
        };
        self.is_set.store(paused.is_some(), Relaxed);
        paused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_by_itself_and_is_never_weakened() {
        let pause = Pause::default();
        let at = |now_ms| pause.at(now_ms, &AtomicU64::new(0));
        assert_eq!(at(5), None);
        pause.begin(100, Paused::Writes, 5);
        assert_eq!(at(6), Some(Paused::Writes));
        pause.begin(50, Paused::All, 6);
        assert_eq!(at(99), Some(Paused::All));
        pause.begin(200, Paused::Writes, 99);
        assert_eq!(at(199), Some(Paused::All));
        pause.begin(300, Paused::Writes, 250);
        assert_eq!((at(299), at(300)), (Some(Paused::Writes), None));
        pause.begin(400, Paused::Writes, 300);
        pause.end();
        assert_eq!(at(301), None);
    }

    #[test]
    fn the_pause_of_the_cluster_ends_by_the_log_clock() {
        let pause = Pause::default();
        let at = |now_ms, log_ms| pause.at(now_ms, &AtomicU64::new(log_ms));
        pause.begin(100, Paused::Writes, 5);
        pause.follow(Some(pause::Pause { until_ms: 9000, paused: Paused::All }));
        assert_eq!(at(6, 8999), Some(Paused::All));
        assert_eq!((at(7, 9000), at(100, 9000)), (Some(Paused::Writes), None));
    }
}
