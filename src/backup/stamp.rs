//! A *stamp* is the digits of a UTC time, from the year to the millisecond.

use crate::base::calendar::timestamp;
use crate::numbers::Millis;

pub(crate) fn stamp(ms: Millis) -> u64 {
    timestamp(ms).replace(|it: char| !it.is_ascii_digit(), "").parse().unwrap_or(0)
}

/// A stamp, as `--at` takes it.
pub(crate) fn time(stamp: u64) -> String {
    let mut text = format!("{stamp:017}Z");
    for (at, separator) in [(14, '.'), (12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(at, separator);
    }
    text
}
