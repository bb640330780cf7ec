//! Finds the heaviest keys of a stream in bounded memory.
//!
//! This is Space-Saving (Metwally, Agrawal and El Abbadi, 2005), except that it drops the lighter
//! half of its keys at once. A key's count misses only what it had when it was dropped, which is at
//! most the total weight divided by [`KEPT`].

use std::collections::BTreeMap;

/// The number of keys that survive when the table has filled up with twice as many.
pub(crate) const KEPT: usize = 1024;

/// Keys with their weights, heaviest first.
pub(crate) type Ranking = Vec<(Vec<u8>, u64)>;

#[derive(Clone, Debug, Default)]
pub(crate) struct TopKeys {
    counts: BTreeMap<Vec<u8>, Count>,
    /// No key outside the table has more weight than this.
    floor: u64,
}

#[derive(Clone, Copy, Debug)]
struct Count {
    /// The weight since the key entered the table.
    seen: u64,
    /// The most that it can have had before.
    missed: u64,
}

impl Count {
    fn upper_bound(self) -> u64 {
        self.seen.saturating_add(self.missed)
    }
}

impl TopKeys {
    pub(crate) fn add(&mut self, key: &[u8], weight: u64) {
        if let Some(count) = self.counts.get_mut(key) {
            count.seen = count.seen.saturating_add(weight);
            return;
        }
        if self.counts.len() == 2 * KEPT {
            let mut bounds: Vec<u64> = self.counts.values().map(|it| it.upper_bound()).collect();
            self.floor = *bounds.select_nth_unstable(KEPT - 1).1;
            self.counts.retain(|_, count| count.upper_bound() > self.floor);
        }
        self.counts.insert(key.to_vec(), Count { seen: weight, missed: self.floor });
    }

    pub(crate) fn heaviest(&self, count: usize) -> Ranking {
        rank(self.counts.iter().map(|(key, count)| (&key[..], count.seen)), count)
    }
}

/// The `count` heaviest keys. Keys of equal weight keep their order.
pub(crate) fn rank<'a>(keys: impl Iterator<Item = (&'a [u8], u64)>, count: usize) -> Ranking {
    let mut keys: Vec<_> = keys.collect();
    keys.sort_by_key(|(_, weight)| std::cmp::Reverse(*weight));
    keys.into_iter().take(count).map(|(key, weight)| (key.to_vec(), weight)).collect()
}

#[test]
fn a_key_that_becomes_hot_late_is_found_among_many_cold_ones() {
    let mut top = TopKeys::default();
    for number in 0..60_000u32 {
        top.add(&number.to_be_bytes(), 10);
        if number % 100 == 0 {
            top.add(b"early", 10);
        }
        if number >= 40_000 && number % 50 == 0 {
            top.add(b"late", 10);
        }
        assert!(top.counts.len() <= 2 * KEPT);
    }
    assert_eq!(top.heaviest(2), [(b"early".to_vec(), 6000), (b"late".to_vec(), 4000)]);
}
