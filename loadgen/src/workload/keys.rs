//! Picks the keys for requests. PURE: randomness comes from a seed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fastrand::Rng;

use crate::base::zipf::{self, Zipf};

/// How requests are spread over the keys `0..count`.
#[derive(Clone, Copy, Debug, PartialEq, serde::Deserialize)]
#[serde(try_from = "String")]
pub enum Distribution {
    Uniform,
    /// A few keys get most requests: the key of rank k has a probability in proportion to
    /// 1 / k^theta. Ranks are scattered over the keys.
    Zipfian {
        theta: f64,
    },
    /// Zipfian, with most requests for the highest keys, which were written last.
    Latest {
        theta: f64,
    },
    /// A share of the keys gets a share of the requests.
    Hotspot {
        keys: f64,
        requests: f64,
    },
    /// In order, wrapping around after the last key.
    Sequential,
}

/// YCSB's constant.
pub const THETA_DEFAULT: f64 = 0.99;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DistributionError {
    #[error(
        "unknown key distribution '{0}': expected uniform, zipfian[:THETA], latest[:THETA], \
         hotspot[:KEYS:REQUESTS] or sequential"
    )]
    Unknown(String),
    #[error("invalid zipfian theta '{0}': must be greater than 0 and at most 10")]
    Theta(String),
    #[error("hotspot takes two fractions between 0 and 1, e.g. hotspot:0.2:0.8")]
    Hotspot,
}

impl TryFrom<String> for Distribution {
    type Error = DistributionError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl std::str::FromStr for Distribution {
    type Err = DistributionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split(':');
        let name = parts.next().unwrap_or_default();
        let parameters: Vec<&str> = parts.collect();
        let theta = || match parameters[..] {
            [] => Ok(THETA_DEFAULT),
            [theta] => zipf::parse_exponent(theta)
                .ok_or_else(|| DistributionError::Theta(theta.to_owned())),
            _ => Err(DistributionError::Unknown(text.to_owned())),
        };
        match (name, &parameters[..]) {
            ("uniform", []) => Ok(Self::Uniform),
            ("sequential", []) => Ok(Self::Sequential),
            ("zipfian", _) => Ok(Self::Zipfian { theta: theta()? }),
            ("latest", _) => Ok(Self::Latest { theta: theta()? }),
            ("hotspot", []) => Ok(Self::Hotspot { keys: 0.2, requests: 0.8 }),
            ("hotspot", [keys, requests]) => {
                let share =
                    |text: &str| text.parse().ok().filter(|share| *share > 0.0 && *share < 1.0);
                let (Some(keys), Some(requests)) = (share(keys), share(requests)) else {
                    return Err(DistributionError::Hotspot);
                };
                Ok(Self::Hotspot { keys, requests })
            }
            _ => Err(DistributionError::Unknown(text.to_owned())),
        }
    }
}

/// Picks keys for one thread.
#[derive(Clone, Debug)]
pub struct Picker {
    count: u64,
    /// Number of keys that all threads have inserted after the first `count`.
    inserted: Arc<AtomicU64>,
    /// The next unique number, and the stride.
    unique: (u64, u64),
    rng: Rng,
    method: Method,
}

#[derive(Clone, Debug)]
enum Method {
    Uniform,
    Zipfian(Zipf),
    Latest(Zipf),
    Hotspot { hot: u64, requests: f64 },
    Sequential { next: u64, step: u64 },
}

impl Picker {
    /// The keys `0..count`, for thread `part` of `parts`.
    ///
    /// Precondition: `count` is positive, `part` is below `parts`.
    pub fn new(
        distribution: Distribution,
        count: u64,
        part: usize,
        parts: usize,
        seed: u64,
    ) -> Self {
        assert!(count > 0 && part < parts);
        let method = match distribution {
            Distribution::Uniform => Method::Uniform,
            Distribution::Zipfian { theta } => Method::Zipfian(Zipf::new(count, theta)),
            Distribution::Latest { theta } => Method::Latest(Zipf::new(count, theta)),
            Distribution::Hotspot { keys, requests } => {
                Method::Hotspot { hot: ((count as f64 * keys) as u64).clamp(1, count), requests }
            }
            // Threads interleave, so that together they pick each key once per round.
            Distribution::Sequential => {
                Method::Sequential { next: part as u64 % count, step: parts as u64 % count }
            }
        };
        let seed = seed.wrapping_add(0x5851_f42d_4c95_7f2d_u64.wrapping_mul(part as u64 + 1));
        let unique = (part as u64, parts as u64);
        Self { count, inserted: Arc::default(), unique, rng: Rng::with_seed(seed), method }
    }

    /// Shares the insert counter with other threads, and starts the unique numbers at `base`.
    pub fn sharing(mut self, inserted: Arc<AtomicU64>, base: u64) -> Self {
        self.inserted = inserted;
        self.unique.0 += base;
        self
    }

    /// Allocates the next new key, which becomes the latest. A read of it may be sent before the
    /// write that creates it.
    #[inline]
    pub fn insert(&mut self) -> u64 {
        self.count + self.inserted.fetch_add(1, Ordering::Relaxed)
    }

    /// A number that no other call returns, in any thread.
    #[inline]
    pub fn unique(&mut self) -> u64 {
        let (number, step) = self.unique;
        self.unique.0 = number + step;
        number
    }

    #[inline]
    pub fn pick(&mut self) -> u64 {
        match &mut self.method {
            Method::Uniform => self.rng.u64(..self.count),
            Method::Zipfian(zipfian) => scatter(zipfian.rank(&mut self.rng), self.count),
            Method::Latest(zipfian) => {
                let count = self.count + self.inserted.load(Ordering::Relaxed);
                count - 1 - zipfian.rank(&mut self.rng)
            }
            Method::Hotspot { hot, requests } => {
                let (hot, requests) = (*hot, *requests);
                if hot == self.count || self.rng.f64() < requests {
                    self.rng.u64(..hot)
                } else {
                    self.rng.u64(hot..self.count)
                }
            }
            Method::Sequential { next, step } => {
                let key = *next;
                *next = (key + *step) % self.count;
                key
            }
        }
    }

    /// The number of keys, without inserted ones.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// A number below `bound`, for choices other than keys.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.rng.u64(..bound)
    }
}

/// Hashes a rank to a key, so that hot keys are not adjacent (as in YCSB).
fn scatter(rank: u64, count: u64) -> u64 {
    fnv1a(&rank.to_le_bytes()) % count
}

pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picker(text: &str, count: u64) -> Picker {
        Picker::new(text.parse().unwrap(), count, 0, 1, 42)
    }

    #[test]
    fn every_distribution_stays_within_its_keys() {
        for text in ["uniform", "zipfian", "zipfian:1", "latest", "hotspot:0.1:0.9", "sequential"] {
            for count in [1, 2, 3, 1000, 2_000_000] {
                let mut picker = picker(text, count);
                for _ in 0..2000 {
                    assert!(picker.pick() < count, "{text}, {count} keys");
                }
            }
        }
    }

    #[test]
    fn threads_of_a_sequence_name_each_key_once() {
        let mut keys: Vec<u64> = (0..3)
            .flat_map(|part| {
                let mut picker = Picker::new(Distribution::Sequential, 99, part, 3, 1);
                (0..33).map(move |_| picker.pick())
            })
            .collect();
        keys.sort_unstable();
        assert_eq!(keys, (0..99).collect::<Vec<_>>());
    }

    #[test]
    fn a_hotspot_and_the_latest_keys_get_their_share() {
        let share = |text: &str, keys: std::ops::Range<u64>| {
            let mut picker = picker(text, 1000);
            let hits = (0..100_000).filter(|_| keys.contains(&picker.pick())).count();
            hits as f64 / 1e5
        };
        let hot = share("hotspot:0.2:0.8", 0..200);
        assert!((hot - 0.8).abs() < 0.01, "{hot}");
        let (last, first) = (share("latest", 990..1000), share("latest", 0..10));
        assert!(last > 0.3 && first < 0.01, "{last} and {first}");
    }

    #[test]
    fn threads_insert_keys_that_are_then_the_latest() {
        let inserted = Arc::new(AtomicU64::new(0));
        let picker = |part| {
            Picker::new("latest".parse().unwrap(), 10, part, 2, 1).sharing(Arc::clone(&inserted), 7)
        };
        let (mut first, mut second) = (picker(0), picker(1));
        assert_eq!([first.insert(), second.insert(), first.insert()], [10, 11, 12]);
        let picked: Vec<u64> = (0..1000).map(|_| second.pick()).collect();
        assert!(picked.contains(&12) && picked.iter().all(|key| (3..13).contains(key)));
        let unique = [first.unique(), second.unique(), first.unique(), second.unique()];
        assert_eq!(unique, [7, 8, 9, 10]);
    }

    #[test]
    fn unknown_distributions_are_refused() {
        for text in ["", "zipf", "zipfian:11", "zipfian:0", "zipfian:x", "hotspot:2:1", "uniform:3"]
        {
            assert!(text.parse::<Distribution>().is_err(), "{text}");
        }
    }
}
