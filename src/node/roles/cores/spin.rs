//! Decides whether a core without work polls or sleeps.
//!
//! Spinning pays if the next work comes soon, which depends on the load. So a core spins on credit:
//! each poll costs one unit, and each wake-up that it avoids earns what that would have cost.

use std::time::{Duration, Instant};

use crate::base::limits::SPIN_MICROS;

/// The cost of a sleep and a wake-up, to both threads, in polls.
const WAKE_UP_POLLS: i32 = 12;

/// Bounds the waste after the load has dropped.
const CREDIT_MAX: i32 = 2000;

#[derive(Default)]
pub(super) struct Spinner {
    credit: i32,
    state: State,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Sleeping,
    Working,
    SpinningUntil(Instant),
}

impl Spinner {
    #[inline]
    pub(crate) fn on_work(&mut self) {
        if let State::SpinningUntil(_) = std::mem::replace(&mut self.state, State::Working) {
            self.credit = CREDIT_MAX.min(self.credit + WAKE_UP_POLLS);
        }
    }

    /// Whether to poll again after a pass without work.
    pub(crate) fn spins(&mut self, now: Instant) -> bool {
        let limit = Duration::from_micros(SPIN_MICROS);
        let (state, earned) = match self.state {
            State::Working if self.credit > 0 => (State::SpinningUntil(now + limit), -1),
            // This pays for an occasional attempt, which notices when the load has risen.
            State::Working => (State::Sleeping, 1),
            State::SpinningUntil(end) if now < end => (self.state, -1),
            _ => (State::Sleeping, 0),
        };
        (self.state, self.credit) = (state, self.credit + earned);
        matches!(state, State::SpinningUntil(_))
    }
}

#[test]
fn a_core_spins_under_load_and_hardly_at_all_otherwise() {
    let (mut spinner, start) = (Spinner::default(), Instant::now());
    // Returns the polls, of 1 µs each, and the sleeps in 3,000 gaps between work.
    let mut run = |gaps: &[u64]| {
        gaps.iter().cycle().take(3000).fold((0, 0), |(polls, sleeps), gap| {
            spinner.on_work();
            let times = (0..*gap).map(|micros| start + Duration::from_micros(micros));
            let count = times.take_while(|now| spinner.spins(*now)).count() as u64;
            (polls + count, sleeps + u64::from(count < *gap))
        })
    };
    for _ in 0..2 {
        let (polls, _) = run(&[10, 30, 200]);
        assert!(polls < 10_000, "{polls}");
        let (_, sleeps) = run(&[2, 5, 3, 1, 20]);
        assert!(sleeps < 100, "{sleeps}");
    }
}
