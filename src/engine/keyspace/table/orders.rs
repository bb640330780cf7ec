//! Reads a segment in hash order. That takes hashing and sorting all its keys, and a scan returns
//! only a few at a time, so the sorted hashes of the most recently read segments are cached.
//!
//! An insertion invalidates a segment's hashes. A removal does not, because each hash is looked up
//! again. No result depends on what is cached.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use smallvec::SmallVec;

use super::{Entries, EntryRef, Hasher, Position, SEGMENT_ENTRIES_MAX};

/// How many concurrent scans benefit. Each takes at most 7 KiB.
const CACHED_SEGMENTS_MAX: usize = 16;

struct Order {
    /// The id of the table, and the number of the segment.
    segment: (u64, u32),
    hashes: Arc<[u64]>,
}

/// Precondition: a table is always read through the same cache.
#[derive(Default)]
pub(in crate::engine::keyspace) struct Orders {
    /// The most recently used comes last.
    cached: RefCell<Vec<Order>>,
    bytes: Cell<usize>,
    last_table_id: Cell<u64>,
}

impl Orders {
    #[inline]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(crate) fn clear(&mut self) {
        (self.cached, self.bytes) = Default::default();
    }

    /// The entries whose hash is at least `from`, with their hashes, sorted by hash and key.
    pub(crate) fn read<'a>(
        &self,
        entries: Entries<'a>,
        hasher: &'a Hasher,
        from: u64,
    ) -> impl Iterator<Item = (u64, EntryRef<'a>)> + use<'a> {
        let (table, hashes) = (entries.table, self.hashes(entries, hasher));
        let mut next = hashes.partition_point(|hash| *hash < from);
        let (mut hash, mut found) = (0, SmallVec::<[Position; 2]>::new());
        std::iter::from_fn(move || {
            while found.is_empty() {
                (hash, next) = (*hashes.get(next)?, next + 1);
                for position in table.positions_of(hash) {
                    if hasher.hash(table.key(position)) == hash {
                        found.push(position);
                    }
                }
                found.sort_unstable_by(|a, b| table.key(*b).cmp(table.key(*a)));
            }
            found.pop().map(|position| (hash, table.at(position)))
        })
    }

    /// The distinct hashes of a segment in ascending order, possibly with those of removed keys.
    fn hashes(&self, entries: Entries<'_>, hasher: &Hasher) -> Arc<[u64]> {
        if entries.len() == 0 || entries.len() > SEGMENT_ENTRIES_MAX {
            return sorted_hashes(entries, hasher);
        }
        let id = &entries.table.id;
        if id.get() == 0 {
            self.last_table_id.update(|last| last + 1);
            id.set(self.last_table_id.get());
        }
        let (segment, mut cached) = ((id.get(), entries.segment), self.cached.borrow_mut());
        let is_current = entries.segment().has_current_order.replace(true);
        let old = cached.iter().rposition(|it| it.segment == segment).map(|at| cached.remove(at));
        let hashes = match old {
            Some(order) if is_current => order.hashes,
            _ => sorted_hashes(entries, hasher),
        };
        if cached.len() == CACHED_SEGMENTS_MAX {
            cached.remove(0);
        }
        cached.push(Order { segment, hashes: Arc::clone(&hashes) });
        self.bytes.set(cached.iter().map(|it| size_of_val(it) + size_of_val(&*it.hashes)).sum());
        hashes
    }
}

fn sorted_hashes(entries: Entries<'_>, hasher: &Hasher) -> Arc<[u64]> {
    entries.prefetch_records();
    let keys = entries.positions().map(|position| entries.table.key(position));
    let mut hashes = Vec::from_iter(keys.map(|key| hasher.hash(key)));
    hashes.sort_unstable();
    hashes.dedup();
    hashes.into()
}
