//! The deterministic random number generator: SplitMix64, seeded by the caller. It is not
//! cryptographically secure.
//!
//! We implement it ourselves because all nodes, whatever their release, must generate the same
//! numbers for a log entry. `rand_xoshiro` produces the same sequence just as fast, but the mapping
//! to a bounded range must never change either.

/// Source: Steele, Lea, Flood, "Fast splittable pseudorandom number generators" (2014).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Random {
    state: u64,
}

impl Random {
    pub fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    #[expect(clippy::should_implement_trait)]
    pub fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A random index in `0..bound`. Precondition: `bound > 0`.
    pub fn below(&mut self, bound: usize) -> usize {
        assert!(bound > 0);
        self.below_u64(bound as u64) as usize
    }

    /// A number in `0..bound`; 0 when `bound` is 0.
    pub(crate) fn below_u64(&mut self, bound: u64) -> u64 {
        // Taking the high half of the product avoids a division. The bias is less than bound /
        // 2^64.
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::Random;

    /// The first outputs of the reference implementation. A release that generated different
    /// numbers would diverge from the other nodes.
    #[test]
    fn a_seed_gives_the_same_numbers_for_ever() {
        let mut random = Random::new(1_234_567);
        let expected =
            [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423];
        assert_eq!([(); 3].map(|()| random.next()), expected);
        assert_ne!(Random::new(8).next(), Random::new(7).next());
    }

    #[test]
    fn below_stays_below_and_reaches_both_ends() {
        let mut random = Random::new(1);
        let mut seen = [false; 5];
        for _ in 0..1000 {
            seen[random.below(5)] = true;
        }
        assert_eq!(seen, [true; 5]);
        assert_eq!(random.below_u64(0), 0);
    }
}
