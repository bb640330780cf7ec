//! Decides when the next piece of background work may run.
//!
//! On an idle core, pieces run back to back, so that a learner loads from an idle leader at full
//! speed. Under load they get a guaranteed share of the time, and at most twice that share even if
//! the core has spare time: it may share its CPU with the loading learner and with clients.

use std::time::{Duration, Instant};

use crate::base::limits::SNAPSHOT_TIME_SHARE;

/// The interval over which load is measured.
const PACE_WINDOW: Duration = Duration::from_millis(10);

/// A node is under load when messages take more than 1/20 of its time. A few thousand unpipelined
/// requests per second take a tenth of that.
const PACE_LOADED_SHARE: u32 = 20;

pub(super) struct Pace {
    /// Under load, the earliest time for a piece that delays other work.
    next_piece_at: Instant,
    /// Under load, the earliest time for a piece on an idle core.
    idle_piece_at: Instant,
    window_began: Instant,
    /// Time spent on messages in this window.
    busy: Duration,
    is_loaded: bool,
}

impl Pace {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            next_piece_at: now,
            idle_piece_at: now,
            window_began: now,
            busy: Duration::ZERO,
            is_loaded: false,
        }
    }

    /// Records that messages were handled from `start` to `end`.
    pub(crate) fn record_busy(&mut self, start: Instant, end: Instant) {
        self.busy += end - start;
        let elapsed = end - self.window_began;
        if elapsed >= PACE_WINDOW {
            self.is_loaded = self.busy * PACE_LOADED_SHARE > elapsed;
            self.window_began = end;
            self.busy = Duration::ZERO;
        }
    }

    pub(crate) fn record_piece(&mut self, start: Instant, end: Instant) {
        let took = end - start;
        self.next_piece_at = end + took * (SNAPSHOT_TIME_SHARE - 1);
        self.idle_piece_at = end + took * (SNAPSHOT_TIME_SHARE / 2 - 1);
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        now >= self.next_piece_at
    }

    pub(crate) fn allows_idle(&self, now: Instant) -> bool {
        // Without messages nothing updates `is_loaded`.
        !self.is_loaded || now >= self.idle_piece_at || now - self.window_began > 2 * PACE_WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_get_a_share_under_load_and_all_the_time_when_idle() {
        let mut pace = Pace::new();
        let start = pace.window_began;
        let at = |ms| start + Duration::from_millis(ms);
        let micros = Duration::from_micros;
        pace.record_busy(at(11) - micros(100), at(11));
        pace.record_piece(at(11), at(12));
        assert!(pace.allows_idle(at(12)), "a hundredth of the time is no load");
        let next = 12 + u64::from(SNAPSHOT_TIME_SHARE) - 1;
        assert!(!pace.is_due(at(next - 1)));
        assert!(pace.is_due(at(next)));
        pace.record_busy(at(20), at(22));
        pace.record_piece(at(22), at(23));
        let half = u64::from(SNAPSHOT_TIME_SHARE) / 2;
        assert!(!pace.allows_idle(at(22 + half) - micros(1)), "a fifth of the time is load");
        assert!(pace.allows_idle(at(22 + half)));
        pace.record_piece(at(23), at(40));
        assert!(pace.allows_idle(at(22 + 21)), "no message has arrived since");
    }
}
