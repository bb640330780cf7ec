//! The hasher for tables keyed by client input: members, fields and tracked keys.
//!
//! With known hash keys, a client could choose members that all collide and make every node spend
//! quadratic time on them. So each process generates its own secret keys. This is the only
//! randomness in the engine that does not come from the log, and no result may depend on it. Use
//! this hasher only for tables that keep their own order, such as `IndexMap`, or that are never
//! iterated.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// The standard library seeds its hasher from the operating system, but is too slow to use as is.
static KEYS: LazyLock<ahash::RandomState> = LazyLock::new(|| {
    let source = RandomState::new();
    let [k0, k1, k2, k3] = [0u8, 1, 2, 3].map(|number| source.hash_one(number));
    ahash::RandomState::with_seeds(k0, k1, k2, k3)
});

/// Builds hashers with this process's secret keys. It is zero-sized.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SecretState;

impl BuildHasher for SecretState {
    type Hasher = ahash::AHasher;

    #[inline]
    fn build_hasher(&self) -> Self::Hasher {
        KEYS.build_hasher()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// These members cancel out one of ahash's built-in constants. As a key, it would make a
    /// multiplication yield zero.
    #[test]
    fn members_chosen_for_the_default_keys_do_not_collide() {
        let member = |number: u64| [0xa409_3822_299f_31d0, number].map(u64::to_le_bytes).concat();
        let hashes: BTreeSet<u64> = (0..1000).map(|it| SecretState.hash_one(member(it))).collect();
        assert_eq!(hashes.len(), 1000);
    }
}
