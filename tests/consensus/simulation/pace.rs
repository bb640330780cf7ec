//! Checks that entry timestamps advance at about the real rate, whichever member leads and whatever
//! the wall clocks show.

use std::collections::VecDeque;

use mayfly::raft::types::Millis;

use crate::invariants::ensure;

/// The period over which the rate is measured.
const WINDOW_MS: Millis = 3_000;

/// The allowed error in percent: about 10 for slewing towards the wall clock, and as much for
/// monotonic clock drift.
const DRIFT_PERCENT: Millis = 22;

/// How late a new leader may receive the last entry: the maximum message latency.
const SLACK_MS: Millis = 700;

/// The real time and the timestamp of each entry, in the order in which any leader appended them.
#[derive(Default)]
pub struct Pace(VecDeque<(Millis, Millis)>);

impl Pace {
    /// Checks an entry with the time `at_ms` that a leader has just appended.
    pub fn look(&mut self, now: Millis, at_ms: Millis) {
        while self.0.front().is_some_and(|(then, _)| then + WINDOW_MS < now) {
            self.0.pop_front();
        }
        if self.0.back().is_none_or(|(then, _)| *then < now) {
            self.0.push_back((now, at_ms));
        }
        let (then, then_at_ms) = self.0[0];
        let (passed, shown) = (now - then, at_ms as i64 - then_at_ms as i64);
        let off_ms = (shown - passed as i64).unsigned_abs();
        ensure!(
            off_ms <= passed * DRIFT_PERCENT / 100 + SLACK_MS,
            RealRate,
            "the clock of the log went on by {shown} ms in {passed} ms"
        );
    }
}
