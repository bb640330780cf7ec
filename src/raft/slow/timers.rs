//! The monitor's clock, and its two kinds of hysteresis.

use crate::numbers::Millis;

/// The time that this member has been running. A pause counts as at most one unit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Time {
    pub(crate) now_ms: Millis,
    /// The time since the previous tick.
    pub(crate) step_ms: Millis,
    pub(crate) unit_ms: Millis,
    monotonic_ms: Millis,
}

impl Time {
    pub(crate) fn advance(&mut self, monotonic_ms: Millis, unit_ms: Millis) {
        let step_ms = monotonic_ms.saturating_sub(self.monotonic_ms).min(unit_ms);
        *self = Self { now_ms: self.now_ms + step_ms, step_ms, unit_ms, monotonic_ms };
    }
}

/// Turns on once a condition has held for some units longer than it has not, and off likewise.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Debounce {
    held_ms: Millis,
    is_on: bool,
}

impl Debounce {
    pub(crate) fn update(&mut self, holds: bool, time: Time, units: Millis) {
        let limit_ms = units * time.unit_ms;
        self.held_ms = match holds {
            true => limit_ms.min(self.held_ms + time.step_ms),
            false => self.held_ms.saturating_sub(time.step_ms),
        };
        self.is_on = self.held_ms == limit_ms || self.is_on && self.held_ms > 0;
    }

    pub(crate) fn is_on(self) -> bool {
        self.is_on
    }
}

/// A waiting period that doubles each time that it is needed again soon.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    until_ms: Millis,
    period_ms: Millis,
}

impl Backoff {
    /// Starts a period, or restarts the current one.
    pub(crate) fn start(&mut self, now_ms: Millis, first_ms: Millis, longest_ms: Millis) {
        if now_ms > self.until_ms + longest_ms {
            self.period_ms = first_ms;
        } else if !self.is_waiting(now_ms) {
            self.period_ms = (2 * self.period_ms).clamp(first_ms, longest_ms);
        }
        self.until_ms = now_ms + self.period_ms;
    }

    pub(crate) fn is_waiting(self, now_ms: Millis) -> bool {
        now_ms < self.until_ms
    }
}

#[test]
fn a_backoff_doubles_up_to_its_limit_and_is_forgotten() {
    let mut backoff = Backoff::default();
    let ends = [0, 5, 15, 35, 65, 126].map(|now_ms| {
        backoff.start(now_ms, 10, 30);
        backoff.until_ms
    });
    assert_eq!(ends, [10, 15, 35, 65, 95, 136]);
}
