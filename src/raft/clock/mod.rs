//! The log clock: the source of the timestamps that a leader assigns to entries.
//!
//! It never goes back and never jumps. It advances at the rate of the leader's monotonic clock, and
//! slews by at most 10% toward the time that the caller derives from the [`voters`]' wall clocks.
//! A larger difference is not its concern: the leader announces a step, which the state machine
//! adds to the timestamps.
//!
//! Every member tracks the log clock, although only the leader uses it. A member records on its
//! monotonic clock when it saw the last entry, and extrapolates from there. After an hour without
//! writes, the log clock has advanced by an hour, whichever member is leader by then.
//!
//! The caller keeps a log clock next to its [`super::Raft`] and passes the time in through
//! [`super::Raft::set_now`].

pub(crate) mod voters;

use super::types::Millis;
use super::{NUMBER_MAX, Now};

/// The maximum slew rate is `1 / DRIFT_SHARE`.
const DRIFT_SHARE: u64 = 10;

/// The wall clock and the monotonic clock are each rounded down to whole milliseconds.
const ROUNDING_MICROS: u64 = 2000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogClock {
    /// Unix time as of `read_ms`. Kept in microseconds because slewing adjusts it by fractions of a
    /// millisecond.
    time_micros: u64,
    /// The monotonic time at which `time_micros` was valid.
    read_ms: Millis,
    /// The timestamp of the last entry as of `read_ms`.
    last_at_ms: Millis,
    /// When the clock was last queried. Slewing applies only to the time since then, so that a new
    /// leader does not use the time before its election to jump to its own wall clock.
    asked_ms: Millis,
    /// The offset of the wall clock from the monotonic clock when the log clock converged to it.
    reached_ahead_ms: Option<Millis>,
}

impl LogClock {
    /// The timestamp for entries that a leader appends now, given the last entry's timestamp
    /// `last_at_ms`. Never earlier than `last_at_ms` or any previous result. `now.unix_ms` is the
    /// time to slew toward.
    pub fn lead(&mut self, now: Now, last_at_ms: Millis) -> Millis {
        let passed = self.passed_micros(now);
        let expected = self.time_micros + passed;
        let drift = now.monotonic_ms.saturating_sub(self.asked_ms) * 1000 / DRIFT_SHARE;
        let (wall, ahead_ms) = (micros(now.unix_ms), now.unix_ms.wrapping_sub(now.monotonic_ms));
        // The two clocks tick over at different instants. Treating that as a clock jump would leave
        // the log a millisecond behind this machine's clients.
        let is_steady = self.reached_ahead_ms.is_some_and(|ms| ms.abs_diff(ahead_ms) <= 1);
        let time = match () {
            () if !self.is_set() => wall,
            () if is_steady && wall.abs_diff(expected) <= ROUNDING_MICROS => {
                wall.max(self.time_micros)
            }
            () => wall.clamp(expected - drift, expected + drift),
        };
        if time == wall && !is_steady {
            self.reached_ahead_ms = Some(ahead_ms);
        }
        self.set(time, now, last_at_ms)
    }

    /// Estimates the leader's current time from the last entry's timestamp `last_at_ms`.
    ///
    /// A timestamp that is earlier than expected means that the entry arrived late or that the
    /// leader is slewing backwards. It is trusted only up to the maximum slew.
    ///
    /// Precondition: `now` was read after that entry arrived.
    pub fn follow(&mut self, now: Now, last_at_ms: Millis) -> Millis {
        let passed = self.passed_micros(now);
        self.asked_ms = now.monotonic_ms;
        let time = match () {
            () if !self.is_set() && last_at_ms == 0 => return now.unix_ms,
            () if last_at_ms == self.last_at_ms => {
                return (self.time_micros + passed) / 1000;
            }
            () => self.time_micros + passed - passed / DRIFT_SHARE,
        };
        self.set(time, now, last_at_ms)
    }

    /// Whether the clock has a valid time to extrapolate from.
    fn is_set(&self) -> bool {
        self.time_micros > 0
    }

    fn passed_micros(&self, now: Now) -> u64 {
        now.monotonic_ms.saturating_sub(self.read_ms) * 1000
    }

    fn set(&mut self, time_micros: u64, now: Now, last_at_ms: Millis) -> Millis {
        let time_micros = time_micros.max(micros(last_at_ms));
        let read_ms = now.monotonic_ms.max(self.read_ms);
        *self = Self { time_micros, read_ms, last_at_ms, asked_ms: now.monotonic_ms, ..*self };
        time_micros / 1000
    }
}

/// An entry's timestamp can be anything up to [`NUMBER_MAX`].
fn micros(ms: Millis) -> u64 {
    ms.min(NUMBER_MAX / 1000) * 1000
}

#[cfg(test)]
mod tests;
