//! The clocks of a node.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::numbers::Millis;
use crate::raft::Now;
use crate::sys;

/// Smaller jumps of the wall clock are not reported.
const JUMP_MS: u64 = 500;

/// How far [`distinct_unix_micros`] may run ahead of the wall clock.
const AHEAD_MICROS_MAX: u64 = 10_000;

/// How often [`Reading::after`] tries to read both clocks within one millisecond.
const READINGS_MAX: usize = 4;

/// Nanoseconds since an arbitrary moment of this process, to measure durations.
pub(crate) fn nanoseconds() -> u64 {
    static ORIGIN: LazyLock<Duration> = LazyLock::new(sys::monotonic);
    #[cfg(test)]
    if let Some(time) = super::virtual_time::step() {
        return time.as_nanos() as u64;
    }
    let origin = *ORIGIN;
    sys::monotonic().saturating_sub(origin).as_nanos() as u64
}

/// The clock for read leases and the log clock. Unlike the monotonic clock, it keeps counting while
/// the machine is suspended.
pub(crate) fn lease_clock_ms() -> Millis {
    #[cfg(test)]
    if let Some(time) = super::virtual_time::read() {
        return time.as_millis() as u64;
    }
    sys::since_boot().as_millis() as u64
}

/// Seconds since the Unix epoch.
pub(crate) fn unix_seconds() -> u64 {
    sys::since_epoch().as_secs()
}

/// Microseconds since the Unix epoch.
pub(crate) fn unix_micros() -> u64 {
    #[cfg(test)]
    if let Some(time) = super::virtual_time::read() {
        return super::virtual_time::START_UNIX_MS * 1000 + time.as_micros() as u64;
    }
    sys::since_epoch().as_micros() as u64
}

/// Like [`unix_micros`], but calls within one microsecond get successive values.
pub(crate) fn distinct_unix_micros() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    loop {
        let last = LAST.load(Relaxed);
        let next = micros_after(last, unix_micros());
        if LAST.compare_exchange(last, next, Relaxed, Relaxed).is_ok() {
            return next;
        }
    }
}

fn micros_after(last: u64, now: u64) -> u64 {
    let latest = now + AHEAD_MICROS_MAX;
    let was_stepped_back = last > latest;
    if was_stepped_back { now } else { (last + 1).clamp(now, latest) }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Duration,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { origin: sys::monotonic() }
    }

    pub(crate) fn now(&self) -> Now {
        #[cfg(test)]
        if let Some(ms) = super::virtual_time::read().map(|it| it.as_millis() as u64) {
            return Now { monotonic_ms: ms, unix_ms: super::virtual_time::START_UNIX_MS + ms };
        }
        let unix = sys::since_epoch();
        Now {
            monotonic_ms: sys::monotonic().saturating_sub(self.origin).as_millis() as u64,
            unix_ms: unix.as_millis() as u64,
        }
    }
}

/// [`lease_clock_ms`] and the wall clock, at the same instant.
pub(crate) struct Reading {
    pub(crate) now: Now,
    /// The microseconds after `now.unix_ms`.
    pub(crate) micros: u64,
}

impl Reading {
    /// A pause between the two clocks would look like a step of the wall clock. There was none if
    /// that clock still shows the millisecond of an `earlier` reading.
    #[inline]
    pub(crate) fn after(earlier: Now) -> Self {
        let mut reading = Self { now: earlier, micros: 0 };
        for _ in 0..READINGS_MAX {
            let before_ms = reading.now.unix_ms;
            let (monotonic_ms, wall) = (lease_clock_ms(), unix_micros());
            reading = Self { now: Now { monotonic_ms, unix_ms: wall / 1000 }, micros: wall % 1000 };
            if reading.now.unix_ms == before_ms {
                break;
            }
        }
        reading
    }
}

/// Detects machine suspensions and jumps of the wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Machine {
    /// The total time for which the machine is known to have been suspended.
    suspended_ms: Millis,
    /// The wall clock minus the elapsed time, as last seen.
    ahead_ms: Option<i64>,
}

impl Machine {
    /// Returns the size of the jump if the wall clock has jumped since the last call.
    pub(crate) fn look(&mut self, now: Now) -> Option<i64> {
        self.look_at(now, sys::suspended().as_millis() as u64)
    }

    fn look_at(&mut self, now: Now, suspended_ms: Millis) -> Option<i64> {
        self.suspended_ms = self.suspended_ms.max(suspended_ms);
        let Now { monotonic_ms, unix_ms } = self.awake(now);
        let ahead_ms = unix_ms.wrapping_sub(monotonic_ms) as i64;
        let before_ms = self.ahead_ms.replace(ahead_ms)?;
        Some(ahead_ms - before_ms).filter(|jump_ms| jump_ms.unsigned_abs() >= JUMP_MS)
    }

    /// Adds the time for which the machine is known to have been suspended.
    pub(crate) fn awake(&self, now: Now) -> Now {
        Now { monotonic_ms: now.monotonic_ms + self.suspended_ms, ..now }
    }
}

#[test]
fn wall_clock_jumps_are_reported_but_suspensions_are_not() {
    let at = |monotonic_ms, unix_ms| Now { monotonic_ms, unix_ms };
    let mut machine = Machine::default();
    for (now, suspended_ms, jump_ms) in [
        (at(0, 5_000_000), 0, None),
        (at(1000, 5_001_001), 0, None),
        (at(2000, 8_602_000), 0, Some(3_599_999)),
        (at(3000, 8_603_400), 0, None),
        (at(4000, 5_004_000), 0, Some(-3_600_400)),
        (at(5000, 5_605_000), 600_000, None),
        // A suspension that is noticed late must not look like a backward jump.
        (at(6000, 5_606_000), 599_999, None),
    ] {
        assert_eq!(machine.look_at(now, suspended_ms), jump_ms, "{now:?}");
    }
    assert_eq!(machine.awake(at(6000, 7)), at(606_000, 7));
}

#[test]
fn distinct_times_stay_close_to_the_wall_clock() {
    let (now, latest) = (500, 500 + AHEAD_MICROS_MAX);
    for (last, next) in [(7, now), (now, now + 1), (latest, latest), (latest + 1, now)] {
        assert_eq!(micros_after(last, now), next);
    }
}
