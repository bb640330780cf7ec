//! Synthetic access patterns. PURE: randomness comes from a seed.

use std::fmt;
use std::str::FromStr;

use fastrand::Rng;

use crate::base::units::parse_count;
use crate::base::zipf::{self, Zipf};

/// The argument of `--cache`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pattern {
    kind: Kind,
    exponent: f64,
    /// In requests; the number of keys by default.
    period: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Popularity never changes.
    Zipf,
    /// The last quarter of each period reads keys that are never read again.
    Scan,
    /// Each period has a new set of keys.
    Shift,
}

const KINDS: [(&str, Kind); 3] =
    [("zipf", Kind::Zipf), ("scan", Kind::Scan), ("shift", Kind::Shift)];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("expected zipf[:EXPONENT], scan[:EXPONENT[:PERIOD]] or shift[:EXPONENT[:PERIOD]]")]
    Syntax,
    #[error("the exponent must be greater than 0 and at most 10, e.g. zipf:0.8")]
    Exponent,
    #[error("the period must be a positive number of requests, e.g. shift:1:500000")]
    Period,
}

impl FromStr for Pattern {
    type Err = PatternError;

    fn from_str(text: &str) -> Result<Self, PatternError> {
        let mut parts = text.split(':');
        let name = parts.next().map(|name| if name == "zipfian" { "zipf" } else { name });
        let kind = KINDS.iter().find(|kind| Some(kind.0) == name).ok_or(PatternError::Syntax)?.1;
        let exponent = parts.next().map_or(Some(1.0), zipf::parse_exponent);
        let period = |text: &str| parse_count::<u64>(text).ok().filter(|period| *period > 0);
        let period = parts.next().map(|text| period(text).ok_or(PatternError::Period));
        if parts.next().is_some() || (kind == Kind::Zipf && period.is_some()) {
            return Err(PatternError::Syntax);
        }
        let exponent = exponent.ok_or(PatternError::Exponent)?;
        Ok(Self { kind, exponent, period: period.transpose()? })
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = KINDS.iter().find(|kind| kind.1 == self.kind).map_or("", |kind| kind.0);
        write!(f, "{name}:{}", self.exponent)?;
        self.period.map_or(Ok(()), |period| write!(f, ":{period}"))
    }
}

/// The endless sequence of key numbers that a pattern reads.
#[derive(Debug)]
pub struct Sequence {
    kind: Kind,
    zipf: Zipf,
    keys: u64,
    period: u64,
    requests: u64,
    scanned: u64,
    rng: Rng,
}

impl Sequence {
    /// Precondition: `keys` is positive.
    pub fn new(pattern: Pattern, keys: u64, seed: u64) -> Self {
        Self {
            kind: pattern.kind,
            zipf: Zipf::new(keys, pattern.exponent),
            keys,
            period: pattern.period.unwrap_or(keys),
            requests: 0,
            scanned: 0,
            rng: Rng::with_seed(seed),
        }
    }

    pub fn next_key(&mut self) -> u64 {
        let (round, offset) = (self.requests / self.period, self.requests % self.period);
        self.requests += 1;
        match self.kind {
            Kind::Scan if offset >= self.period - self.period / 4 => {
                self.scanned += 1;
                self.keys + self.scanned - 1
            }
            Kind::Zipf | Kind::Scan => self.zipf.rank(&mut self.rng),
            Kind::Shift => {
                round.wrapping_mul(self.keys).wrapping_add(self.zipf.rank(&mut self.rng))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(pattern: &str, requests: usize) -> Vec<u64> {
        let mut sequence = Sequence::new(pattern.parse().unwrap(), 100, 1);
        (0..requests).map(|_| sequence.next_key()).collect()
    }

    #[test]
    fn a_scan_reads_new_keys_in_the_last_quarter_of_each_period() {
        let keys = keys("scan:0.8:40", 80);
        assert!(keys[..30].iter().chain(&keys[40..70]).all(|key| *key < 100));
        assert_eq!([&keys[30..40], &keys[70..]].concat(), (100..120).collect::<Vec<_>>());
    }

    #[test]
    fn a_shift_replaces_the_keys_in_each_period() {
        for (request, key) in keys("shift", 300).into_iter().enumerate() {
            assert_eq!(key / 100, request as u64 / 100);
        }
    }

    #[test]
    fn patterns_are_parsed_or_refused_with_the_reason() {
        let parse = |text: &str| text.parse::<Pattern>().map(|pattern| pattern.to_string());
        for (text, shown) in [("zipf", "zipf:1"), ("zipfian:1.20", "zipf:1.2")] {
            assert_eq!(parse(text).unwrap(), shown);
        }
        assert_eq!(parse("scan:0.8:9").unwrap(), "scan:0.8:9");
        for text in ["", "lru", "zipf:1:5", "scan:1:5:5"] {
            assert_eq!(parse(text), Err(PatternError::Syntax), "{text}");
        }
        for text in ["zipf:", "zipf:0", "zipf:NaN", "shift:100000"] {
            assert_eq!(parse(text), Err(PatternError::Exponent), "{text}");
        }
        assert_eq!(parse("shift:1:0"), Err(PatternError::Period));
    }
}
