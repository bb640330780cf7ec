//! Prefetches the entries of several keys into the CPU cache in parallel.

use super::Keyspace;
use super::table::Probe;
use crate::engine::value::Value;

/// Keys prefetched at a time: enough to keep the memory bus busy, and few enough for their data to
/// stay in the L1 cache and their pages in the first-level TLB.
pub const WARM_RUN: usize = 16;

/// Nothing is prefetched if the data is smaller than this, which is half of the smallest expected
/// L2 cache.
const CACHE_BYTES: usize = 256 << 10;

/// Prefetching more keys would evict the first ones from that cache.
const RUNS_OF_A_COMMAND: usize = 64;

impl Keyspace {
    /// Prefetches the data for up to [`WARM_RUN`] keys, one stage of the lookup at a time, so that
    /// the cache misses overlap instead of occurring one command at a time.
    pub fn warm<'a>(&self, keys: impl Iterator<Item = (u8, &'a [u8])>) {
        self.warm_objects(keys);
    }

    /// Like [`Keyspace::warm`]. Returns the likely value of each key, except for strings that are
    /// stored with their keys. Stops at an invalid database number.
    #[inline]
    pub(in crate::engine) fn warm_objects<'a>(
        &self,
        keys: impl Iterator<Item = (u8, &'a [u8])>,
    ) -> [Option<&Value>; WARM_RUN] {
        let mut probes = [None; WARM_RUN];
        let mut len = 0;
        for (probe, (database, key)) in probes.iter_mut().zip(keys) {
            let Some(home) = self.databases.get(usize::from(database)) else { break };
            (*probe, len) = (Some(home.table.probe(self.hash(key))), len + 1);
        }
        let probes = &mut probes[..len];
        probes.iter().flatten().for_each(Probe::prefetch_index);
        probes.iter_mut().flatten().for_each(Probe::prefetch_slot);
        let mut objects = [None; WARM_RUN];
        for (object, probe) in objects.iter_mut().zip(probes.iter().flatten()) {
            *object = probe.prefetch_record();
        }
        objects[..len].iter().flatten().for_each(|object| object.prefetch());
        objects
    }

    /// Whether all entries fit in the CPU cache, in which case prefetching is pointless. The open
    /// entry does not count.
    #[inline]
    pub fn fits_cache(&self) -> bool {
        self.account.counted() < CACHE_BYTES
    }

    /// Prefetches the keys of one command, which are every `step`th argument.
    #[inline]
    pub fn warm_words(&self, database: u8, words: &[&[u8]], step: usize) {
        if words.len() > 2 * step && !self.fits_cache() {
            for some in words.chunks(WARM_RUN * step).take(RUNS_OF_A_COMMAND) {
                self.warm(some.iter().step_by(step).map(|key| (database, *key)));
            }
        }
    }
}
