//! Replaces the hash seed of a new cluster with a secret one.
//!
//! A client that knows the seed can choose keys that all land in one segment. The initial seed is
//! not secret: nodes must agree on it before they have a leader, so it follows from ids that INFO
//! shows. The entry that announces the first level brings a new one, before any write.

use std::mem;

use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::table::Hasher;

impl Keyspace {
    /// Precondition: there are no keys yet.
    pub(crate) fn reseed(&mut self, seed: u64) {
        debug_assert!(self.numbers().all(|database| self.len(database) == 0));
        self.initial_hash_seed = Some(mem::replace(&mut self.hash_seed, seed));
        self.hasher = Hasher::new(seed);
        self.hint.take();
        self.interest.rehash(|key| self.hasher.hash(key));
    }
}
