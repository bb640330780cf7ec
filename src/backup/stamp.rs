//! A *stamp* is the digits of a UTC time, from the year to the millisecond.

use crate::logging::civil;
use crate::numbers::Millis;

pub fn stamp(ms: Millis) -> u64 {
    let (year, month, day) = civil(ms / 86_400_000);
    let (hour, minute, rest) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms % 60_000);
    format!("{year}{month:02}{day:02}{hour:02}{minute:02}{rest:05}").parse().unwrap_or(0)
}

/// A stamp, as `--at` takes it.
pub fn time(stamp: u64) -> String {
    let mut text = format!("{stamp:017}Z");
    for (at, separator) in [(14, '.'), (12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(at, separator);
    }
    text
}
