//! Units of durations and sizes in settings, such as `30s` and `512Mi`.
//!
//! A value with a unit is converted to a bare number before it is parsed. Only that number goes
//! into the log, so every release can apply it.

use std::borrow::Cow;

use crate::engine::base::settings::{parse_bytes, parse_scaled};

/// What a bare number counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Bytes,
    Microseconds,
    Milliseconds,
    Seconds,
    Minutes,
}

/// A duration is never rounded, because 0 often disables a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("argument must be a whole number of {}", .0.plural())]
pub struct NotWhole(Unit);

/// Each suffix of a duration, with its length in microseconds.
const DURATIONS: [(&str, i64); 6] = [
    ("us", 1),
    ("ms", 1000),
    ("s", 1_000_000),
    ("m", 60 * 1_000_000),
    ("h", 3600 * 1_000_000),
    ("d", 86_400 * 1_000_000),
];

/// The suffixes of sizes that Redis lacks. A `b` may follow each.
const BINARY_SIZES: [(&str, i64); 4] =
    [("ki", 1 << 10), ("mi", 1 << 20), ("gi", 1 << 30), ("ti", 1 << 40)];

impl Unit {
    /// Converts a value with a suffix to a bare number of this unit. Any other text is returned
    /// unchanged, for the parser to accept or refuse.
    pub(crate) fn convert(self, text: &str) -> Result<Cow<'_, str>, NotWhole> {
        let number = match self.microseconds() {
            _ if text.ends_with(|last: char| last.is_ascii_digit()) => None,
            None => parse_scaled(text.strip_suffix(['b', 'B']).unwrap_or(text), &BINARY_SIZES)
                .or_else(|| parse_bytes(text).map(i128::from)),
            Some(length) => match parse_scaled(text, &DURATIONS) {
                Some(time) if time % length != 0 => return Err(NotWhole(self)),
                time => time.map(|time| time / length),
            },
        };
        Ok(number.map_or(text.into(), |number| number.to_string().into()))
    }

    /// The name of a value in `--help` and the manual.
    pub(super) fn placeholder(self) -> &'static str {
        match self {
            Unit::Microseconds => "us",
            Unit::Milliseconds => "ms",
            _ => self.plural(),
        }
    }

    fn plural(self) -> &'static str {
        match self {
            Unit::Bytes => "bytes",
            Unit::Microseconds => "microseconds",
            Unit::Milliseconds => "milliseconds",
            Unit::Seconds => "seconds",
            Unit::Minutes => "minutes",
        }
    }

    fn microseconds(self) -> Option<i128> {
        match self {
            Unit::Bytes => None,
            Unit::Microseconds => Some(1),
            Unit::Milliseconds => Some(1000),
            Unit::Seconds => Some(1_000_000),
            Unit::Minutes => Some(60 * 1_000_000),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DIRECTIVES, Kind, Settings, directives};

    fn preset(name: &str, text: &str) -> Result<String, String> {
        let mut settings = Settings::default();
        settings.preset(directives::find(name).unwrap(), text).map_err(|it| it.to_string())?;
        Ok(settings.get(name).unwrap())
    }

    #[test]
    fn values_with_units_are_shown_as_bare_numbers() {
        for (name, text, shown) in [
            ("shutdown-timeout", "30s", "30"),
            ("shutdown-timeout", "2000MS", "2"),
            ("timeout", "5m", "300"),
            ("timeout", "0ms", "0"),
            ("repl-timeout", "1h", "3600"),
            ("lfu-decay-time", "2h", "120"),
            ("max-ttl", "7d", "604800000"),
            ("no-leader-timeout", "500ms", "500"),
            ("latency-monitor-threshold", "1s", "1000"),
            ("slowlog-log-slower-than", "10ms", "10000"),
            ("slowlog-log-slower-than", "250us", "250"),
            ("slowlog-log-slower-than", "-1", "-1"),
            ("maxmemory", "512Mi", "536870912"),
            ("maxmemory", "1m", "1000000"),
            ("memory-limit", "1GiB", "1073741824"),
            ("memory-limit", "1Ti", "1099511627776"),
            ("maxmemory-clients", "64Ki", "65536"),
            ("commandlog-reply-larger-than", "1kb", "1024"),
            (
                "client-output-buffer-limit",
                "replica 2Ki 1Ki 60 pubsub 1k 1kb 5",
                "normal 0 0 0 slave 2048 1024 60 pubsub 1000 1024 5",
            ),
        ] {
            assert_eq!(preset(name, text).as_deref(), Ok(shown), "{name} {text}");
        }
    }

    #[test]
    fn wrong_units_fractions_and_overflows_are_refused() {
        for (name, text, error) in [
            ("timeout", "500ms", "whole number of seconds"),
            ("lfu-decay-time", "90s", "whole number of minutes"),
            ("timeout", "1kb", "couldn't be parsed into an integer"),
            ("timeout", "s", "couldn't be parsed into an integer"),
            ("timeout", "-1s", "couldn't be parsed into an integer"),
            ("timeout", "1\u{b5}s", "couldn't be parsed into an integer"),
            ("timeout", "99999d", "must be between"),
            ("maxclients", "1k", "couldn't be parsed into an integer"),
            ("maxmemory", "5s", "memory value"),
            ("maxmemory", "1.5Gi", "memory value"),
            ("maxmemory", "9223372036854775807Ti", "memory value"),
            ("max-ttl", "9223372036854775807d", "time in milliseconds"),
        ] {
            let refusal = preset(name, text).unwrap_err();
            assert!(refusal.contains(error), "{name} {text}: {refusal}");
        }
    }

    #[test]
    fn cluster_settings_are_proposed_as_bare_numbers() {
        assert_eq!(directives::value_for_log(b"MAXMEMORY", b"1Gi"), b"1073741824");
        assert_eq!(directives::value_for_log(b"repl-timeout", b"2m"), b"120");
        assert_eq!(directives::value_for_log(b"repl-timeout", b"2ms"), b"2ms");
        assert_eq!(directives::value_for_log(b"notify-keyspace-events", b"Km"), b"Km");
    }

    #[test]
    fn every_setting_that_is_described_as_a_duration_or_size_has_a_unit() {
        for directive in DIRECTIVES.iter().filter(|it| it.kind != Kind::Text) {
            let name = directive.name;
            let is_named = ["-timeout", "-interval", "-ttl", "-period", "-bytes"]
                .iter()
                .any(|end| name.ends_with(end));
            let is_described =
                ["seconds", "minutes", "many bytes"].iter().any(|it| directive.doc.contains(it));
            let is_number = directive.kind.placeholder() == "number";
            let is_count = name == "script-max-instructions";
            assert!(!(is_named || is_described) || !is_number || is_count, "{name}");
        }
    }
}
