//! Brings the entries of several keys into the cache at once.

use std::hint::black_box;

use smallvec::SmallVec;

use super::segment::{Position, Table};
use super::{Entry, Keyspace};

/// How many keys are warmed at once: enough to keep the memory busy, and few enough for their data
/// to stay in the first-level cache.
pub const WARM_RUN: usize = 32;

/// Below this size of all entries nothing is warmed: half of the second-level cache that a core has
/// at least.
const CACHE_BYTES: usize = 256 << 10;

/// The entries of more keys would push the first ones out of that cache again.
const RUNS_OF_A_COMMAND: usize = 32;

impl Keyspace {
    /// Reads the data that commands on these keys will read, for at most [`WARM_RUN`] of them. Each
    /// stage reads one place per key, none of which depends on another: their cache misses overlap,
    /// while those of commands that run one after the other add up. On 1 million keys of 16 bytes
    /// with values of 64, this halves the time of a command.
    pub fn warm<'a>(&self, keys: impl Iterator<Item = (u8, &'a [u8])>) {
        let mut hashes: SmallVec<[(&Table, u64); WARM_RUN]> = SmallVec::new();
        for (database, key) in keys.take(WARM_RUN) {
            let Some(home) = self.databases.get(usize::from(database)) else { continue };
            hashes.push((&home.table, self.hash(key)));
        }
        // Without a use of the result, the compiler would leave the reading out. A stage that
        // branches on what it reads would wait for it, so each branches only on what the one before
        // has read.
        black_box(hashes.iter().fold(0, |seen, (table, hash)| seen ^ table.touch(*hash)));
        let mut positions: SmallVec<[(&Table, Position); WARM_RUN]> = SmallVec::new();
        for (table, hash) in hashes {
            positions.extend(table.likely_position(hash).map(|at| (table, at)));
        }
        black_box(positions.iter().fold(0, |seen, (table, at)| seen ^ table.touch_chunk(*at)));
        let entries: SmallVec<[&Entry; WARM_RUN]> =
            positions.into_iter().map(|(table, position)| table.at(position)).collect();
        black_box(entries.iter().fold(0, |seen, entry| seen ^ entry.deadline_ms));
        black_box(entries.iter().fold(0, |seen, entry| seen ^ entry.value.touch()));
    }

    /// Returns true if all entries fit into the CPU's cache, so that warming gains nothing.
    #[inline]
    pub fn fits_cache(&self) -> bool {
        self.account.counted() < CACHE_BYTES
    }

    /// Warms the keys of one command, which are every `step`th of its words.
    #[inline]
    pub fn warm_words(&self, database: u8, words: &[&[u8]], step: usize) {
        if words.len() > 2 * step && !self.fits_cache() {
            for some in words.chunks(WARM_RUN * step).take(RUNS_OF_A_COMMAND) {
                self.warm(some.iter().step_by(step).map(|key| (database, *key)));
            }
        }
    }
}
