//! The clock of the log: the time that a leader gives to its entries.
//!
//! Everything that ends by itself, from a lock to the wait of a client, goes by this clock. The
//! clocks of machines are no good for that alone. One that was an hour ahead for a moment, by a
//! wrong time server or after a failover to such a machine, would leave the log an hour ahead, and
//! a log whose time never goes back would stand still for that hour.
//!
//! So the clock of the log goes at the rate of the leader's monotonic clock. It comes nearer to the
//! time of the leader's machine by a tenth of the time that passes at most, from either side.
//!
//! Each member knows what the clock shows, though only a leader uses it: it remembers when, by its
//! own monotonic clock, it heard of the last entry, and reckons on from there. A cluster in which
//! nobody has written for an hour goes on an hour later, whoever leads then.
//!
//! The caller of [`super::Raft`] has one beside it, and tells its time by
//! [`super::Raft::set_now`].

use super::types::Millis;
use super::{NUMBER_MAX, Now};

/// 2026-01-01. No leader can have run before: a machine that shows an earlier time has a clock that
/// nobody has set yet.
const EARLIEST_MS: Millis = 1_767_225_600_000;

/// The clock may go faster or slower by one part in this many.
const DRIFT_SHARE: u64 = 10;

/// Each of the two clocks of a machine is rounded down to whole milliseconds.
const ROUNDING_MICROS: u64 = 2000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogClock {
    /// The time since the Unix epoch at `read_ms`. In microseconds, since the clock drifts by
    /// fractions of a millisecond.
    time_micros: u64,
    /// When that was, by the monotonic clock.
    read_ms: Millis,
    /// The time of the last entry then.
    last_at_ms: Millis,
    /// When this was last asked. A leader may go faster or slower only from then on: time that
    /// passed before it led is no reason to jump to the time of its own machine.
    asked_ms: Millis,
    /// How far the wall clock was ahead of the monotonic one when this clock reached it.
    reached_ahead_ms: Option<Millis>,
}

impl LogClock {
    /// The time for entries that a leader appends now, behind an entry of `last_at_ms`. Never
    /// earlier than any time told before, nor than that entry.
    pub fn lead(&mut self, now: Now, last_at_ms: Millis) -> Millis {
        let passed = self.passed_micros(now);
        let expected = self.time_micros + passed;
        let drift = now.monotonic_ms.saturating_sub(self.asked_ms) * 1000 / DRIFT_SHARE;
        let (wall, ahead_ms) = (micros(now.unix_ms), now.unix_ms.wrapping_sub(now.monotonic_ms));
        // The two clocks begin their milliseconds at different moments. That is no jump: taken for
        // one, it would leave the log a millisecond behind the clients of this machine.
        let is_steady = self.reached_ahead_ms.is_some_and(|ms| ms.abs_diff(ahead_ms) <= 1);
        let time = match () {
            () if !self.is_set() => wall,
            () if now.unix_ms < EARLIEST_MS => expected,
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

    /// The time that a leader has now, as far as it can be known from the log, whose last entry is
    /// of `last_at_ms`.
    ///
    /// An entry that shows an earlier time than expected may have come late, or be of a leader that
    /// goes slower. It is believed as far as a leader can have gone slower.
    pub fn follow(&mut self, now: Now, last_at_ms: Millis) -> Millis {
        let passed = self.passed_micros(now);
        self.asked_ms = now.monotonic_ms;
        let time = match () {
            () if !self.is_set() && last_at_ms < EARLIEST_MS => {
                return now.unix_ms.max(last_at_ms);
            }
            () if last_at_ms == self.last_at_ms => {
                return (self.time_micros + passed) / 1000;
            }
            () => self.time_micros + passed - passed / DRIFT_SHARE,
        };
        self.set(time, now, last_at_ms)
    }

    /// Whether there is a time to go on from.
    fn is_set(&self) -> bool {
        self.time_micros >= EARLIEST_MS * 1000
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

/// An entry may show any time up to [`NUMBER_MAX`].
fn micros(ms: Millis) -> u64 {
    ms.min(NUMBER_MAX / 1000) * 1000
}

#[cfg(test)]
mod tests;
