//! A bounded sample of the keys, from which the totals of any subset of them can be estimated.
//!
//! This is priority sampling (Duffield, Lund and Thorup, 2007). A key's priority is its weight
//! divided by a random fraction, and the highest priorities stay. The weight is its size plus the
//! mean size, so that both a few large keys and many small ones are represented.
//!
//! The keys with the smallest fractions also keep their values, to try compression on. Each prefix
//! thus gets a part of [`SAMPLE_BYTES`] that matches its share of the data.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::skip_reason::SkipReason;
use super::{EntryRef, Keyspace};
use crate::base::random::Random;
use crate::engine::types::string::compression::{SAMPLE_BYTES, estimate};

/// With the names, a full sample takes about 2 MiB. It estimates a tenth of the data with a
/// standard error of about 4 %.
pub(crate) const SAMPLE_LEN: usize = 8192;

/// Only this much of a name is kept.
const HEAD_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, Default)]
pub(crate) struct SampledKey {
    pub(crate) database: u8,
    /// The start of the name.
    pub(crate) head: Box<[u8]>,
    pub(crate) is_cut: bool,
    pub(crate) bytes: u64,
    pub(crate) has_ttl: bool,
    /// `None` if its last use is not recorded.
    pub(crate) is_idle: Option<bool>,
    /// What compression has saved.
    pub(crate) saved_bytes: u64,
    /// The length of a plain value that could be compressed; otherwise 0.
    pub(crate) compressible_bytes: u64,
    pub(crate) skip_reason: Option<SkipReason>,
    value: Option<Box<[u8]>>,
    weight: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct KeySample {
    keys: Vec<SampledKey>,
    /// The priority and position of each key. Positive floats are ordered like their bits.
    priorities: BinaryHeap<Reverse<(u64, usize)>>,
    /// The highest priority that was left out; 0 while the sample has every key.
    threshold: f64,
    random: Random,
    /// The totals of all keys that were offered.
    seen_keys: u64,
    seen_bytes: u64,
    /// The length of all values that were copied. At most [`SAMPLE_BYTES`].
    copied_bytes: usize,
}

/// A sampled key, and how many keys and bytes it stands for.
pub(crate) struct Estimate<'a> {
    pub(crate) key: &'a SampledKey,
    pub(crate) keys: f64,
    pub(crate) bytes: f64,
    /// The length that its value would have, if compression was tried on it.
    pub(crate) compressed_len: Option<usize>,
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
            copied_bytes: 0,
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
            && let Some(at) = self.make_room(weight / fraction)
        {
            self.keys[at] = SampledKey {
                database,
                head: entry.key[..entry.key.len().min(HEAD_BYTES_MAX)].into(),
                is_cut: entry.key.len() > HEAD_BYTES_MAX,
                bytes,
                has_ttl: entry.deadline_ms != 0,
                is_idle: keyspace.usage.is_idle(entry.stamp, keyspace.memory()),
                weight,
                ..SampledKey::default()
            };
            self.note_value(keyspace, (database, entry), at, fraction);
        }
    }

    fn note_value(
        &mut self,
        keyspace: &Keyspace,
        (database, entry): (u8, EntryRef<'_>),
        at: usize,
        fraction: f64,
    ) {
        let (len, key) = (keyspace.plain_len(entry.value).unwrap_or(0), &mut self.keys[at]);
        if let Some(compressed) = entry.value.compressed() {
            key.saved_bytes = len.saturating_sub(compressed.stored.len()) as u64;
        } else if keyspace.is_compressible(database, entry) {
            key.compressible_bytes = len as u64;
            let is_chosen = fraction * keyspace.memory() as f64 <= SAMPLE_BYTES as f64;
            if is_chosen && self.copied_bytes + len <= SAMPLE_BYTES {
                self.copied_bytes += len;
                key.value = super::plain_of(entry.value).map(|it| it.to_vec().into());
            }
        } else {
            key.skip_reason = Some(SkipReason::of(keyspace, database, entry));
        }
    }

    /// The position for a key with this priority, unless the sample is full of higher ones.
    fn make_room(&mut self, priority: f64) -> Option<usize> {
        if self.keys.len() < SAMPLE_LEN {
            self.priorities.push(Reverse((priority.to_bits(), self.keys.len())));
            self.keys.push(SampledKey::default());
            return Some(self.keys.len() - 1);
        }
        let mut lowest = self.priorities.peek_mut()?;
        let Reverse((bits, at)) = *lowest;
        self.threshold = priority.min(f64::from_bits(bits));
        (priority.to_bits() > bits).then(|| {
            *lowest = Reverse((priority.to_bits(), at));
            at
        })
    }

    /// An upper bound on its memory.
    pub(crate) fn bytes(&self) -> usize {
        self.keys.capacity() * (size_of::<(SampledKey, u64, usize)>() + HEAD_BYTES_MAX)
            + self.copied_bytes
    }

    /// Whether it has every key.
    pub(crate) fn is_exact(&self) -> bool {
        self.seen_keys == self.keys.len() as u64
    }

    /// The estimates add up to the real totals. A key that is so large that it was sure to be
    /// sampled stands only for itself. Trying compression takes up to 150 ms.
    pub(crate) fn estimates(&self, tries_compression: bool) -> Vec<Estimate<'_>> {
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
        let values = self.keys.iter().filter_map(|it| it.value.as_deref());
        let values = Vec::from_iter(values.filter(|_| tries_compression));
        let mut lens = if values.is_empty() { Vec::new() } else { estimate(&values) }.into_iter();
        let estimates = self.keys.iter().map(|key| {
            let (keys, sizes) = match is_sure(key) {
                true => (1.0, 1.0),
                false => (
                    keys_left as f64 / raw_keys / key.weight,
                    bytes_left as f64 / raw_bytes / key.weight,
                ),
            };
            let compressed_len = key.value.as_ref().and_then(|_| lens.next());
            Estimate { key, keys, bytes: sizes * key.bytes as f64, compressed_len }
        });
        estimates.collect()
    }
}
