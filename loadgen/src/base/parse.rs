//! Parses durations, rates and fractions, and defines the errors of all options.

use std::time::Duration;

use mayfly::net::ring::NoUring;

/// Redis's longest string.
pub const VALUE_BYTES_MAX: usize = 512 << 20;

/// Limit on value size times pipeline depth, since the value is encoded once per pipelined request.
pub(crate) const BATCH_BYTES_MAX: usize = 1 << 30;

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum OptionError {
    #[error("invalid duration '{0}': expected a number with ms, s, m or h, e.g. 30s")]
    Time(String),
    #[error("invalid rate '{0}': expected a positive number with an optional k or M suffix")]
    Rate(String),
    #[error("invalid fraction '{0}': expected a number from 0 to 1")]
    Share(String),
    #[error("--history cannot be used with pipelining (-P above 1) or --warmup")]
    History,
    #[error("{0} requires a keyspace: pass -r, or use a preset or workload file that defines keys")]
    NoKeys(&'static str),
    #[error(
        "invalid sweep '{0}': expected rate=FIRST..LAST:STEP with at most 1000 rates, e.g. \
         rate=10k..200k:10k"
    )]
    Sweep(String),
    #[error(
        "invalid objective '{0}': expected pPERCENT<TIME or max<TIME with a unit, e.g. p99<1ms"
    )]
    Objective(String),
    #[error("--arrival needs --rate, --sweep or --find-max-rate")]
    ArrivalWithoutRate,
    #[error("invalid event '{0}': expected t=TIME exec:COMMAND, e.g. 't=10s exec:kill -9 1234'")]
    Event(String),
    #[error("{option} must be from {min} to {max}")]
    Range { option: &'static str, min: u64, max: u64 },
    #[error(
        "invalid value size '{0}': expected 1 to {VALUE_BYTES_MAX} bytes (e.g. 100 or 4kb), a \
         range such as 10-1000, or lognormal:MEDIAN:SIGMA"
    )]
    Sizes(String),
    #[error("value size (-d) times pipeline depth (-P) exceeds {} bytes", BATCH_BYTES_MAX)]
    Batch,
    #[error("-x requires a command to append standard input to")]
    NoCommand,
    #[error("-k 0 cannot be used with --rate, --sweep or --find-max-rate")]
    RenewedOpenLoop,
    #[error("-k 0 cannot be used with --cluster")]
    RenewedCluster,
    #[error(transparent)]
    NoUring(#[from] NoUring),
    #[error("Could not resolve '{0}'")]
    Host(String),
}

pub fn parse_time(text: &str) -> Result<Duration, OptionError> {
    let bad = || OptionError::Time(text.to_owned());
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let seconds = match unit {
        "us" => 1e-6,
        "ms" => 1e-3,
        "s" | "" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        _ => return Err(bad()),
    };
    let number: f64 = number.parse().map_err(|_| bad())?;
    Duration::try_from_secs_f64(number * seconds).map_err(|_| bad())
}

pub fn parse_rate(text: &str) -> Result<f64, OptionError> {
    let bad = || OptionError::Rate(text.to_owned());
    let (number, factor) = match text.strip_suffix(['k', 'K']) {
        Some(number) => (number, 1e3),
        None => text.strip_suffix('M').map_or((text, 1.0), |number| (number, 1e6)),
    };
    let rate = number.parse::<f64>().map_err(|_| bad())? * factor;
    // From about one request a day to more than any machine handles.
    if (1e-5..1e9).contains(&rate) { Ok(rate) } else { Err(bad()) }
}

pub fn parse_share(text: &str) -> Result<f64, OptionError> {
    let share = text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| OptionError::Share(text.to_owned()))
}
