//! Seeded random choices. The same seed makes the same choices, but their effect depends on timing.

pub struct Random(mayfly::base::random::Random);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(mayfly::base::random::Random::new(seed))
    }

    pub fn below(&mut self, bound: usize) -> usize {
        (self.0.next() % bound as u64) as usize
    }

    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }
}
