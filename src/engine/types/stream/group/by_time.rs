//! The pending entries of a group in order of delivery, for XREADGROUP with CLAIM.
//!
//! Only nodes that have run such a command have an index, so the memory account cannot include it.
//! It therefore holds only the oldest few percent of the entries, and a scan finds the next ones.

use std::collections::{BTreeSet, BinaryHeap};
use std::hash::{Hash, Hasher};

use super::{ChunkedMap, Delivery, Millis, StreamId};

/// The share of the entries that is indexed, or that one scan finds, as a divisor.
const INDEXED_SHARE: usize = 32;

/// A smaller index would cost more memory per entry, and save only a short scan.
const INDEXED_MIN: usize = 16;

type Key = (Millis, StreamId);
type Pending = ChunkedMap<StreamId, Delivery>;

/// Invariant: it has all entries up to its last.
#[derive(Clone, Debug, Default)]
#[allow(clippy::box_collection, reason = "the size of a group is part of the memory account")]
pub(super) struct ByTime(Option<Box<BTreeSet<Key>>>);

impl Hash for ByTime {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl ByTime {
    pub(crate) fn insert(&mut self, id: StreamId, delivery: &Delivery) {
        let key = (delivery.at_ms, id);
        if let Some(oldest) = self.0.as_mut().filter(|it| it.last() > Some(&key))
            && oldest.insert(key)
        {
            oldest.pop_last();
        }
    }

    /// `pending_len` is the number of pending entries.
    pub(crate) fn remove(&mut self, id: StreamId, delivery: &Delivery, pending_len: usize) {
        self.0.take_if(|oldest| {
            oldest.remove(&(delivery.at_ms, id));
            oldest.is_empty() || oldest.len() > 2 * pending_len / INDEXED_SHARE
        });
    }

    pub(crate) fn iter<'a>(&'a mut self, pending: &'a Pending) -> impl Iterator<Item = Key> {
        let count = pending.len() / INDEXED_SHARE;
        if count >= INDEXED_MIN && self.0.as_ref().is_none_or(|it| it.len() < count / 2) {
            self.0.insert(Box::default()).extend(oldest_after(None, count, pending));
        }
        let mut last = self.0.as_ref().and_then(|it| it.last().copied());
        let later = std::iter::from_fn(move || {
            let next = oldest_after(last, count.max(INDEXED_MIN), pending);
            last = Some(*next.last()?);
            Some(next)
        });
        self.0.iter().flat_map(|it| it.iter().copied()).chain(later.flatten())
    }
}

fn oldest_after(last: Option<Key>, count: usize, pending: &Pending) -> Vec<Key> {
    let mut keys =
        pending.iter().map(|(id, it)| (it.at_ms, *id)).filter(|key| Some(*key) > last).fuse();
    let mut oldest: BinaryHeap<Key> = keys.by_ref().take(count).collect();
    for key in keys {
        if let Some(mut newest) = oldest.peek_mut().filter(|it| key < **it) {
            *newest = key;
        }
    }
    oldest.into_sorted_vec()
}

#[test]
fn a_small_index_gives_the_order_of_all_entries() {
    let (mut group, mut random) =
        (super::Group::new(StreamId::MIN, None), crate::base::random::Random::new(1));
    let consumer = group.add_consumer(b"worker", 1, None).unwrap();
    for step in 1..=6000 {
        let id = StreamId { ms: random.below(2000) as u64, ..StreamId::MIN };
        let at_ms = random.below(8) as u64 * 10;
        group.deliver(id, Delivery { consumer: consumer.clone(), at_ms, count: 1 });
        if step % 200 == 0 {
            let expected: BTreeSet<_> =
                group.pending.iter().map(|(id, it)| (it.at_ms, *id)).collect();
            assert!(group.by_time.iter(&group.pending).eq(expected));
        }
    }
    assert!(group.by_time.0.unwrap().len() <= 2000 / INDEXED_SHARE);
}
