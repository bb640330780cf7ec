//! Parses and prints durations.

use std::time::{Duration, Instant};

/// A time interval within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub from: Instant,
    pub to: Instant,
}

impl Window {
    pub fn holds(&self, at: Instant) -> bool {
        self.from <= at && at < self.to
    }

    pub fn length(&self) -> Duration {
        self.to - self.from
    }
}

/// Parses a number of seconds from the command line.
pub fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "not a number of seconds".to_owned())?;
    Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
}

/// Parses a duration with a unit, such as `1ms` or `250us`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let in_unit = |(unit, per_second)| {
        let number: f64 = text.strip_suffix::<&str>(unit)?.parse().ok()?;
        Duration::try_from_secs_f64(number / f64::from(per_second)).ok()
    };
    let parsed = [("us", 1_000_000u32), ("ms", 1000), ("s", 1)].into_iter().find_map(in_unit);
    parsed.ok_or_else(|| "expected a duration such as 1ms or 250us".to_owned())
}

pub fn as_ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[test]
fn a_duration_needs_a_unit() {
    assert_eq!(parse_duration("0.5ms"), Ok(Duration::from_micros(500)));
    assert_eq!(parse_duration("250us"), Ok(Duration::from_micros(250)));
    for bad in ["1", "-1ms", "ms", "infs"] {
        assert!(parse_duration(bad).is_err(), "{bad}");
    }
}

#[test]
fn seconds_are_numbers_from_0_on() {
    assert_eq!(parse_seconds("1.5"), Ok(Duration::from_millis(1500)));
    assert_eq!(parse_seconds("0"), Ok(Duration::ZERO));
    for bad in ["-1", "inf", "NaN", "1s", ""] {
        assert!(parse_seconds(bad).is_err(), "{bad}");
    }
}
