//! Counts and sizes with units, as in `-n 1.5M` and `-d 4kb`. PURE: no I/O, no clock.

const COUNT_UNITS: [(&str, u64); 4] =
    [("", 1), ("k", 1000), ("m", 1_000_000), ("g", 1_000_000_000)];

/// As in redis.conf, `1k` is 1000 bytes and `1kb` is 1024.
const SIZE_UNITS: [(&str, u64); 11] = [
    ("", 1),
    ("b", 1),
    ("k", 1000),
    ("kb", 1 << 10),
    ("kib", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1 << 20),
    ("mib", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1 << 30),
    ("gib", 1 << 30),
];

pub(crate) fn parse_count<T: TryFrom<u128>>(text: &str) -> Result<T, &'static str> {
    let count =
        parse(text, &COUNT_UNITS).ok_or("expected a whole number, e.g. 500, 10k or 1.5M")?;
    count.try_into().map_err(|_| "the number is too large")
}

pub(crate) fn parse_size(text: &str) -> Option<usize> {
    parse(text, &SIZE_UNITS)?.try_into().ok()
}

pub(crate) fn parse_hex(digits: [u8; 2]) -> Option<u8> {
    let [high, low] = digits.map(|digit| char::from(digit).to_digit(16));
    Some((high? * 16 + low?) as u8)
}

/// `None` unless the result is a whole number. Floating point would round large ones.
fn parse(text: &str, units: &[(&str, u64)]) -> Option<u128> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (_, factor) = units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 =
        format!("{whole}{fraction}").parse().ok().filter(|_| !fraction.contains('+'))?;
    let scaled = digits.checked_mul((*factor).into())?;
    let divisor = 10u128.checked_pow(fraction.len().try_into().ok()?)?;
    scaled.is_multiple_of(divisor).then(|| scaled / divisor)
}

/// Bytes per second, in a decimal unit that suits them.
pub(crate) fn format_bandwidth(bytes: f64) -> String {
    let units = [("GB", 1e9), ("MB", 1e6), ("kB", 1e3)];
    let (unit, factor) =
        units.into_iter().find(|(_, factor)| bytes >= *factor).unwrap_or(("B", 1.0));
    format!("{:.2} {unit}/s", bytes / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_exact() {
        for (text, count) in [("7", 7), ("1k", 1000), ("1.001K", 1001), ("1.5M", 1_500_000)] {
            assert_eq!(parse_count(text), Ok(count), "{text}");
        }
        assert_eq!(parse_count(&u64::MAX.to_string()), Ok(u64::MAX));
        for text in ["", "k", ".", "1.5", "-1", ".+5k", "1kb", "1e3", "1.2.3k", "99999999999g"] {
            assert!(parse_count::<u64>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_have_the_units_of_redis() {
        for (text, size) in [("3b", 3), ("1k", 1000), ("1kb", 1024), ("0.5MiB", 1 << 19)] {
            assert_eq!(parse_size(text), Some(size), "{text}");
        }
        assert_eq!(parse_size("1kbit"), None);
    }

    #[test]
    fn bandwidth_is_scaled() {
        assert_eq!(
            [0.0, 1500.0, 2e9].map(format_bandwidth),
            ["0.00 B/s", "1.50 kB/s", "2.00 GB/s"]
        );
    }
}
