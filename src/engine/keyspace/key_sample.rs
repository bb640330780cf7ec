//! A bounded sample of the keys, from which the totals of any subset of them can be estimated.
//!
//! This is priority sampling (Duffield, Lund and Thorup, 2007). A key's priority is its weight
//! divided by a random fraction, and the highest priorities stay. The weight is its size plus the
//! mean size, so that both a few large keys and many small ones are represented.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{EntryRef, Keyspace};
use crate::random::Random;

/// With the names, a full sample takes less than 2 MiB. It estimates a tenth of the data with a
/// standard error of about 4 %.
pub const SAMPLE_LEN: usize = 8192;

/// Only this much of a name is kept.
const HEAD_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, Default)]
pub struct SampledKey {
    pub database: u8,
    /// The start of the name.
    pub head: Box<[u8]>,
    pub is_cut: bool,
    pub bytes: u64,
    pub has_ttl: bool,
    /// `None` if the policy does not record reads.
    pub is_idle: Option<bool>,
    weight: f64,
}

#[derive(Clone, Debug)]
pub struct KeySample {
    keys: Vec<SampledKey>,
    /// The priority and position of each key. Positive floats are ordered like their bits.
    priorities: BinaryHeap<Reverse<(u64, usize)>>,
    /// The highest priority that was left out; 0 while the sample has every key.
    threshold: f64,
    random: Random,
    /// The totals of all keys that were offered.
    seen_keys: u64,
    seen_bytes: u64,
}

/// A sampled key, and how many keys and bytes it stands for.
pub struct Estimate<'a> {
    pub key: &'a SampledKey,
    pub keys: f64,
    pub bytes: f64,
}

impl Default for KeySample {
    fn default() -> Self {
        Self {
            keys: Vec::new(),
            priorities: BinaryHeap::new(),
            threshold: 0.0,
            random: Random::new(1),
            seen_keys: 0,
            seen_bytes: 0,
        }
    }
}

impl KeySample {
    /// `bytes` is the size of the entry, and `mean_bytes` that of all keys.
    #[inline]
    pub(super) fn offer(
        &mut self,
        keyspace: &Keyspace,
        (database, entry): (u8, EntryRef<'_>),
        (bytes, mean_bytes): (u64, u64),
    ) {
        self.seen_keys += 1;
        self.seen_bytes += bytes;
        let weight = (bytes + mean_bytes) as f64;
        let fraction = ((self.random.next() >> 32) + 1) as f64 / (1u64 << 32) as f64;
        if weight > self.threshold * fraction
            && let Some(place) = self.make_room(weight / fraction)
        {
            *place = SampledKey {
                database,
                head: entry.key[..entry.key.len().min(HEAD_BYTES_MAX)].into(),
                is_cut: entry.key.len() > HEAD_BYTES_MAX,
                bytes,
                has_ttl: entry.deadline_ms != 0,
                is_idle: keyspace.usage.is_idle(entry.stamp),
                weight,
            };
        }
    }

    /// The place for a key with this priority, unless the sample is full of higher ones.
    fn make_room(&mut self, priority: f64) -> Option<&mut SampledKey> {
        if self.keys.len() < SAMPLE_LEN {
            self.priorities.push(Reverse((priority.to_bits(), self.keys.len())));
            self.keys.push(SampledKey::default());
            return self.keys.last_mut();
        }
        let mut lowest = self.priorities.peek_mut()?;
        let Reverse((bits, at)) = *lowest;
        self.threshold = priority.min(f64::from_bits(bits));
        (priority.to_bits() > bits).then(|| {
            *lowest = Reverse((priority.to_bits(), at));
            &mut self.keys[at]
        })
    }

    /// An upper bound on its memory.
    pub fn bytes(&self) -> usize {
        self.keys.capacity() * (size_of::<(SampledKey, u64, usize)>() + HEAD_BYTES_MAX)
    }

    /// Whether it has every key.
    pub fn is_exact(&self) -> bool {
        self.seen_keys == self.keys.len() as u64
    }

    /// The estimates add up to the real totals. A key that is so large that it was sure to be
    /// sampled stands only for itself.
    pub fn estimates(&self) -> Vec<Estimate<'_>> {
        let is_sure = |key: &SampledKey| key.weight >= self.threshold;
        let (mut keys_left, mut bytes_left) = (self.seen_keys, self.seen_bytes);
        let (mut raw_keys, mut raw_bytes) = (0.0, 0.0);
        for key in &self.keys {
            if is_sure(key) {
                keys_left -= 1;
                bytes_left -= key.bytes;
            } else {
                raw_keys += 1.0 / key.weight;
                raw_bytes += key.bytes as f64 / key.weight;
            }
        }
        let estimates = self.keys.iter().map(|key| match is_sure(key) {
            true => Estimate { key, keys: 1.0, bytes: key.bytes as f64 },
            false => Estimate {
                key,
                keys: keys_left as f64 / raw_keys / key.weight,
                bytes: bytes_left as f64 / raw_bytes * key.bytes as f64 / key.weight,
            },
        });
        estimates.collect()
    }
}
