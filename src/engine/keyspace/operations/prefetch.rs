//! Prefetches the entries of several keys into the CPU cache in parallel.
//!
//! Prefetching finds where a key most likely is, and passes that to the key's lookup as a [`Hint`].
//! The lookup checks that the entry exists and compares the keys, so any hint is safe.

use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::table::{Position, Probe, Table};
use crate::engine::types::value::Value;

/// Keys prefetched at a time: enough to keep the memory bus busy, and few enough for their data to
/// stay in the L1 cache and their pages in the first-level TLB.
pub(crate) const WARM_RUN: usize = 16;

/// Nothing is prefetched if the data is smaller than this, which is half of the smallest expected
/// L2 cache.
const CACHE_BYTES: usize = 256 << 10;

/// Prefetching more keys would evict the first ones from that cache.
const RUNS_OF_A_COMMAND: usize = 64;

/// Where a key was when it was prefetched.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Hint(Option<Position>);

/// What prefetching has found. On rare occasions, it belongs to another key.
#[derive(Clone, Copy, Default)]
pub(in crate::engine) struct Warmed<'a> {
    pub(crate) hint: Hint,
    /// The value, unless it is a string that is stored with its key.
    pub(crate) object: Option<&'a Value>,
}

impl Keyspace {
    /// Sets the hint for the following lookups. It lasts until it turns out to be wrong.
    #[inline(always)]
    pub(in crate::engine) fn set_hint(&self, hint: Hint) {
        self.hint.set(hint);
    }

    /// The entry to compare a key with first. If there is none, the key does not exist.
    #[inline(always)]
    pub(super) fn candidate(&self, table: &Table, hash: impl FnOnce() -> u64) -> Option<Position> {
        match self.hint.get().0 {
            Some(position) if table.has(position) => Some(position),
            _ => table.likely_position(hash()),
        }
    }

    /// Looks up a key whose [`Keyspace::candidate`] was a different key.
    #[cold]
    pub(super) fn search(&self, table: &Table, key: &[u8]) -> Option<Position> {
        self.hint.take();
        table.position(self.hash(key), key)
    }

    /// Prefetches the data for up to [`WARM_RUN`] keys, one stage of the lookup at a time, so that
    /// the cache misses overlap instead of occurring one command at a time.
    pub(crate) fn warm<'a>(&self, keys: impl Iterator<Item = (u8, &'a [u8])>) {
        self.warm_entries(keys);
    }

    /// Like [`Keyspace::warm`]. Returns a result for each key, up to the first with an invalid
    /// database number.
    #[inline]
    pub(in crate::engine) fn warm_entries<'a>(
        &self,
        keys: impl Iterator<Item = (u8, &'a [u8])>,
    ) -> [Warmed<'_>; WARM_RUN] {
        let mut probes = [None; WARM_RUN];
        let mut len = 0;
        for (probe, (database, key)) in probes.iter_mut().zip(keys) {
            let Some(home) = self.databases.get(usize::from(database)) else { break };
            (*probe, len) = (Some(home.table.probe(self.hash(key))), len + 1);
        }
        let probes = &mut probes[..len];
        probes.iter().flatten().for_each(Probe::prefetch_index);
        probes.iter_mut().flatten().for_each(Probe::prefetch_slot);
        let mut all = [Warmed::default(); WARM_RUN];
        for (warmed, probe) in all.iter_mut().zip(probes.iter().flatten()) {
            *warmed = Warmed { hint: Hint(probe.position()), object: probe.prefetch_record() };
        }
        all[..len].iter().filter_map(|warmed| warmed.object).for_each(Value::prefetch);
        all
    }

    /// Whether all entries fit in the CPU cache, in which case prefetching is pointless. The open
    /// entry does not count.
    #[inline]
    pub(crate) fn fits_cache(&self) -> bool {
        self.account.counted() < CACHE_BYTES
    }

    /// Prefetches the keys of one command, which are every `step`th argument.
    #[inline]
    pub(crate) fn warm_words(&self, database: u8, words: &[&[u8]], step: usize) {
        if words.len() > 2 * step && !self.fits_cache() {
            for some in words.chunks(WARM_RUN * step).take(RUNS_OF_A_COMMAND) {
                self.warm(some.iter().step_by(step).map(|key| (database, *key)));
            }
        }
    }
}
