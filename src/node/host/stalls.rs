//! Measures how long cores are kept from running, by a CPU quota, other processes, swapping or a
//! hypervisor.
//!
//! An active core starts a pass at least once per tick. Of a longer gap, whatever its CPU clock
//! does not account for is a stall. A long command is not one, because it uses the CPU.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::base::limits::TICK_MS;
use crate::numbers::Millis;
use crate::raft::slow::Load;
use crate::sys::CpuClock;

const WINDOW_MS: Millis = 500;

/// A sample is taken at most once per tick, and the core may then sleep for another.
const USUAL_GAP_MS: Millis = 2 * TICK_MS;

/// The load of each core in its last window.
#[derive(Default)]
pub(crate) struct CoreLoads(Mutex<Vec<Load>>);

impl CoreLoads {
    /// The load of a starved core if there is one, or else of the busiest. The cores share one CPU
    /// quota, so a starved one reports the running time of them all.
    pub(crate) fn worst(&self) -> Load {
        let loads = self.lock();
        let rank = |it: &Load| (it.is_starved(), it.running_percent + it.stalled_percent);
        let mut worst = loads.iter().copied().max_by_key(rank).unwrap_or_default();
        worst.pause_ms = loads.iter().map(|it| it.pause_ms).max().unwrap_or(0);
        if worst.is_starved() {
            worst.running_percent = loads.iter().map(|it| it.running_percent).sum();
        }
        worst
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Load>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct StallMeter {
    core: usize,
    clock: Option<CpuClock>,
    window: Window,
}

impl StallMeter {
    /// Call it on the core's thread.
    pub(crate) fn new(loads: &CoreLoads, now_ms: Millis) -> Self {
        let mut loads = loads.lock();
        loads.push(Load::default());
        let first = (now_ms, Duration::ZERO);
        let window = Window { first, last: first, ..Window::default() };
        Self { core: loads.len() - 1, clock: CpuClock::of_this_thread().ok(), window }
    }

    /// Returns whether it has found a stall.
    #[inline]
    pub(crate) fn on_pass(&mut self, loads: &CoreLoads, now_ms: Millis) -> bool {
        let is_due = now_ms >= self.window.last.0 + TICK_MS;
        let Some(clock) = self.clock.filter(|_| is_due) else { return false };
        let stalled_ms = self.window.stalled_ms;
        let cpu = clock.now();
        #[cfg(test)]
        let cpu = super::virtual_time::cpu_time().unwrap_or(cpu);
        if let Some(load) = self.window.add(now_ms, cpu) {
            loads.lock()[self.core] = load;
        }
        self.window.stalled_ms > stalled_ms
    }

    /// The core has chosen to sleep for up to this much longer than a tick.
    pub(crate) fn excuse(&mut self, ms: Millis) {
        self.window.excused_ms = ms;
    }
}

#[derive(Default)]
struct Window {
    /// Samples of the monotonic clock and the CPU clock.
    first: (Millis, Duration),
    last: (Millis, Duration),
    stalled_ms: Millis,
    pause_ms: Millis,
    excused_ms: Millis,
}

impl Window {
    /// Adds a sample. Returns the load if that ends the window.
    fn add(&mut self, now_ms: Millis, cpu: Duration) -> Option<Load> {
        let since = |(ms, earlier)| (now_ms - ms, cpu.saturating_sub(earlier).as_millis() as u64);
        let (gap_ms, ran_ms) = since(std::mem::replace(&mut self.last, (now_ms, cpu)));
        let gap_ms = gap_ms.saturating_sub(std::mem::take(&mut self.excused_ms));
        self.stalled_ms += gap_ms.saturating_sub(ran_ms + USUAL_GAP_MS);
        self.pause_ms = self.pause_ms.max(gap_ms);
        let (length_ms, ran_ms) = since(self.first);
        (length_ms >= WINDOW_MS).then(|| {
            let load = Load {
                running_percent: 100 * ran_ms / length_ms,
                stalled_percent: 100 * self.stalled_ms / length_ms,
                pause_ms: self.pause_ms,
                quota_percent: 0,
            };
            // A pause fades slowly, like its effect on the average round trip.
            (self.first, self.stalled_ms, self.pause_ms) = (self.last, 0, self.pause_ms * 3 / 4);
            load
        })
    }
}

#[test]
fn a_core_that_is_idle_or_busy_is_not_starved() {
    let is_starved = |gap_ms: u64, ran_ms: u64| {
        let mut window = Window::default();
        let add = |n: u64| window.add(n * gap_ms, Duration::from_millis(n * ran_ms));
        (1..100).find_map(add).unwrap().is_starved()
    };
    assert!(!is_starved(19, 0) && !is_starved(10, 10) && !is_starved(3000, 3000));
    assert!(!is_starved(100, 50), "half a CPU");
    assert!(is_starved(100, 10) && is_starved(200, 0));
    let mut window = Window { excused_ms: WINDOW_MS, ..Window::default() };
    assert_eq!(window.add(WINDOW_MS, Duration::ZERO), Some(Load::default()), "it chose to sleep");
}

#[test]
fn cores_that_share_a_fair_quota_are_not_starved() {
    let is_starved = |running_percent| {
        let core = Load { running_percent, stalled_percent: 50, ..Load::default() };
        CoreLoads(Mutex::new(vec![core; 3])).worst().is_starved()
    };
    assert!(is_starved(4) && !is_starved(15));
}
