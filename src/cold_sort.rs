//! Stable sorts that share one copy of the algorithm, for code whose speed does not matter. Each
//! call of a standard sort compiles to about 10 KB.

use std::cmp::Ordering;

pub(crate) trait ColdSort<T> {
    fn cold_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.cold_sort_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let mut sources = order(self.len(), &|a, b| compare(&self[a], &self[b]));
        // Rotates each cycle of the permutation, and marks its positions as done.
        for start in 0..self.len() {
            let mut at = start;
            while sources[at] != start {
                self.swap(at, sources[at]);
                at = std::mem::replace(&mut sources[at], at);
            }
            sources[at] = at;
        }
    }
}

fn order(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions = Vec::from_iter(0..len);
    positions.sort_unstable_by(|a, b| compare(*a, *b).then(a.cmp(b)));
    positions
}

#[test]
fn the_order_is_that_of_a_stable_sort() {
    let mut items = Vec::from_iter((0..500).map(|n| (n * n % 37, n)));
    items.cold_sort_by_key(|it| it.0);
    assert!(items.is_sorted());
}
