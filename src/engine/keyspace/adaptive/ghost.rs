//! The ghost table: the usage bits of recently removed keys, by a fingerprint of their name.
//!
//! It is set-associative and lossy. About one new key in a thousand matches another's fingerprint
//! and inherits its counter, which only delays its eviction.

use super::{Bits, Population};
use crate::engine::keyspace::usage::{USAGE_BITS, USAGE_MASK};

/// Each slot has a 12-bit fingerprint and the usage bits, or is zero.
type Bucket = [u32; 4];

/// One and a half slots per key. More do not raise the hit ratio.
const BYTES_PER_KEY: usize = 6;

/// The table is not counted against `maxmemory`, so it is sized to at most the data divided by
/// this.
const DATA_SHARE: usize = 32;

/// When a bucket is full, one step of the counter makes up for this many ticks of age.
const TICKS_PER_STEP: i64 = 16;

#[derive(Default)]
pub(super) struct Ghosts {
    buckets: Vec<Bucket>,
    /// A key has been evicted. Until then the table takes no memory.
    pub(crate) is_needed: bool,
}

fn fingerprint(id: u64) -> u32 {
    (id as u32 >> USAGE_BITS).max(1)
}

fn bits_of(slot: u32) -> Bits {
    Bits(slot & USAGE_MASK as u32)
}

impl Ghosts {
    /// Resizes the table if it is off by more than half. That empties it, because a fingerprint
    /// does not determine a bucket.
    pub(crate) fn fit(&mut self, population: Population) {
        let bytes = (population.evictable * BYTES_PER_KEY).min(population.bytes / DATA_SHARE);
        let (wanted, len) = (bytes / size_of::<Bucket>(), self.buckets.len());
        if self.is_needed && 2 * wanted.max(len) > 3 * wanted.min(len) {
            self.buckets = vec![Bucket::default(); wanted];
        }
    }

    fn bucket(&mut self, id: u64) -> Option<&mut Bucket> {
        let index = (u128::from(id) * self.buckets.len() as u128) >> u64::BITS;
        self.buckets.get_mut(index as usize)
    }

    /// Adds a key, in place of the least promising one in its bucket.
    pub(crate) fn put(&mut self, id: u64, bits: Bits, now: u32) {
        let promise = |slot: u32| {
            let bits = bits_of(slot);
            (slot != 0, i64::from(bits.counter()) * TICKS_PER_STEP - i64::from(bits.age(now)))
        };
        let Some(bucket) = self.bucket(id) else { return };
        if let Some(slot) = bucket.iter_mut().min_by_key(|slot| promise(**slot)) {
            *slot = fingerprint(id) << USAGE_BITS | bits.0;
        }
    }

    /// Removes a key and returns its usage bits.
    pub(crate) fn take(&mut self, id: u64) -> Option<Bits> {
        let is_match = |slot: &&mut u32| **slot >> USAGE_BITS == fingerprint(id);
        self.bucket(id)?.iter_mut().find(is_match).map(|slot| bits_of(std::mem::take(slot)))
    }

    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.buckets[..])
    }
}
