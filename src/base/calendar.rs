//! Dates for logs, file names and reports.

use time::UtcDateTime;

use crate::numbers::Millis;

/// Formats a Unix time in UTC, as ISO 8601 with milliseconds. It is empty after the year 9999.
pub fn timestamp(ms: Millis) -> String {
    let time = UtcDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000);
    time.map_or(String::new(), |it| {
        let (hour, minute, second, millisecond) = it.as_hms_milli();
        format!("{}T{hour:02}:{minute:02}:{second:02}.{millisecond:03}Z", it.date())
    })
}

#[test]
fn times_are_in_iso_8601() {
    assert_eq!(timestamp(0), "1970-01-01T00:00:00.000Z");
    assert_eq!(timestamp(951_868_799_007), "2000-02-29T23:59:59.007Z");
    assert_eq!(timestamp(u64::MAX), "");
}
