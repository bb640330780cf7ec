//! Tests of the log clock with wall clocks that jump, stop and drift.

use super::voters::EARLIEST_MS;
use super::{DRIFT_SHARE, LogClock};
use crate::raft::types::Millis;
use crate::raft::{NUMBER_MAX, Now};

const START_MS: Millis = EARLIEST_MS + 1_000_000_000;
const HOUR_MS: Millis = 3_600_000;

fn at(monotonic_ms: Millis, unix_ms: Millis) -> Now {
    Now { monotonic_ms, unix_ms }
}

/// Simulates a leader that appends every `pause_ms` for `for_ms`, with a wall clock that is off by
/// `skew_ms`. Returns the final offset of the log clock from the true time.
fn lead_on(
    clock: &mut LogClock,
    from_ms: Millis,
    for_ms: Millis,
    pause_ms: u64,
    skew_ms: i64,
) -> i64 {
    let mut last_at_ms = 0;
    let mut now_ms = from_ms;
    while now_ms < from_ms + for_ms {
        now_ms += pause_ms;
        let wall_ms = (START_MS + now_ms).checked_add_signed(skew_ms).unwrap();
        let time_ms = clock.lead(at(now_ms, wall_ms), last_at_ms);
        assert!(time_ms >= last_at_ms, "the clock of the log went back");
        last_at_ms = time_ms;
    }
    last_at_ms as i64 - (START_MS + now_ms) as i64
}

#[test]
fn a_leader_follows_a_wall_clock_that_runs_at_the_real_rate() {
    for skew_ms in [0, 5000, -5000] {
        let mut clock = LogClock::default();
        assert_eq!(lead_on(&mut clock, 0, 10_000, 7, skew_ms), skew_ms);
    }
}

/// Otherwise PTTL after PEXPIREAT would report one millisecond more than the client set.
#[test]
fn the_log_clock_matches_a_steady_wall_clock_exactly() {
    for (phase_micros, step_micros) in [(1, 37), (300, 37), (700, 410), (999, 2300)] {
        let (mut clock, mut last_at_ms) = (LogClock::default(), 0);
        for micros in (0..200_000).step_by(step_micros) {
            let now = at(micros / 1000, START_MS + (micros + phase_micros) / 1000);
            last_at_ms = clock.lead(now, last_at_ms);
            assert_eq!(last_at_ms, now.unix_ms, "at {micros} with a phase of {phase_micros}");
        }
    }
}

#[test]
fn a_stopped_or_racing_wall_clock_does_not_count_as_steady() {
    for (rate, expected_ms) in [(0, 900), (2, 1100)] {
        let mut clock = LogClock::default();
        let lead = |last_at_ms, half: u64| {
            clock.lead(at(half / 2, START_MS + rate * half / 2), last_at_ms)
        };
        let passed_ms = (0..=2000).fold(0, lead) - START_MS;
        assert!(passed_ms.abs_diff(expected_ms) <= 2, "{passed_ms} at a rate of {rate}");
    }
}

#[test]
fn a_wall_clock_jump_is_slewed_at_ten_percent() {
    // Columns: size of the jump, its duration, and how far the log clock has followed by then.
    let hour_ms = HOUR_MS as i64;
    for (jump_ms, for_ms, followed_ms) in [
        (hour_ms, 2000, 200),
        (-hour_ms, 2000, -200),
        (hour_ms, 10 * HOUR_MS, hour_ms),
        (-hour_ms, 10 * HOUR_MS, -hour_ms),
        (-hour_ms, 5 * HOUR_MS, -hour_ms / 2),
        (100, 2000, 100),
        (-100, 2000, -100),
    ] {
        // The result does not depend on how often the clock is read.
        for pause_ms in [1, 9, 500] {
            let pause_ms = if for_ms > HOUR_MS { 500 } else { pause_ms };
            let mut clock = LogClock::default();
            assert_eq!(lead_on(&mut clock, 0, 1000, 1, 0), 0);
            let off_ms = lead_on(&mut clock, 1000, for_ms, pause_ms, jump_ms);
            let late_ms = (off_ms - followed_ms).abs();
            assert!(late_ms <= pause_ms as i64, "{jump_ms} for {for_ms}: {off_ms}");
        }
    }
}

#[test]
fn an_hour_ahead_for_two_seconds_leaves_a_fifth_of_a_second() {
    let mut clock = LogClock::default();
    lead_on(&mut clock, 0, 1000, 5, 0);
    assert_eq!(lead_on(&mut clock, 1000, 2000, 5, HOUR_MS as i64), 200);
    assert_eq!(lead_on(&mut clock, 3000, 1000, 5, 0), 100);
    assert_eq!(lead_on(&mut clock, 4000, 1000, 5, 0), 0);
}

#[test]
fn a_new_leader_continues_from_the_last_entry_despite_clock_skew() {
    // Columns: time without writes, and the new leader's wall clock skew.
    for (idle_ms, skew_ms) in
        [(0, 0), (10, 60_000), (HOUR_MS, 0), (HOUR_MS, 60_000), (HOUR_MS, -60_000), (0, -60_000)]
    {
        let mut clock = LogClock::default();
        let skewed = |ms: Millis| at(ms, (START_MS + ms).checked_add_signed(skew_ms).unwrap());
        clock.follow(skewed(500), START_MS + 500);
        clock.follow(skewed(1000), START_MS + 1000);
        let now_ms = 1000 + idle_ms;
        assert_eq!(clock.follow(skewed(now_ms), START_MS + 1000), START_MS + now_ms);
        assert_eq!(clock.lead(skewed(now_ms), START_MS + 1000), START_MS + now_ms);
        assert_eq!(clock.lead(skewed(now_ms + 100), START_MS + 1000), {
            let drift_ms = 100 / DRIFT_SHARE as i64 * skew_ms.signum();
            (START_MS + now_ms + 100).checked_add_signed(drift_ms).unwrap()
        });
    }
}

#[test]
fn a_follower_believes_later_entries_and_earlier_ones_within_the_drift() {
    let mut clock = LogClock::default();
    let mut follow = |ms, entry_ms| clock.follow(at(ms, 0), START_MS + entry_ms) - START_MS;
    assert_eq!(follow(1000, 1000), 1000);
    assert_eq!(follow(2000, 61_000), 61_000, "the leader is a minute ahead");
    assert_eq!(follow(3000, 61_000), 62_000, "nothing new: it goes on");
    assert_eq!(follow(4000, 62_990), 62_990, "a leader that goes slower");
    assert_eq!(follow(5000, 62_991), 63_890, "an entry that came late");
    assert_eq!(follow(5000, 62_992), 63_890);
}

#[test]
fn the_clock_never_precedes_another_leaders_entry() {
    let mut clock = LogClock::default();
    clock.lead(at(0, START_MS), 0);
    // The first entry seen from a leader whose wall clock was a minute ahead.
    assert_eq!(clock.lead(at(1, START_MS + 1), START_MS + 60_000), START_MS + 60_000);
    assert_eq!(clock.lead(at(1001, START_MS + 1001), START_MS + 60_000), START_MS + 60_900);
}

#[test]
fn no_entry_timestamp_overflows_the_clock() {
    let mut clock = LogClock::default();
    let latest = NUMBER_MAX - 1;
    assert!(clock.follow(at(1, START_MS), latest) > START_MS);
    assert!(clock.follow(at(1_000_000, START_MS), latest) > START_MS);
    assert!(clock.lead(at(2_000_000, u64::MAX), latest) > START_MS);
}
