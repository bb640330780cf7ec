//! Caps on the footprints of the tables of hashes, sets and sorted sets. The formulas describe the
//! layout of version 0.4. They are part of the memory account, so changing them needs a level.

use super::containers::capacity::{buffer_footprint, tree_footprint};
use crate::engine::base::heap::allocated;

/// The box of a large set.
pub(super) const SET_BYTES: usize = 80;

/// The size class of the smallest Swiss table for `len` positions.
#[inline]
fn index(len: usize) -> usize {
    match len {
        0..=3 => 48,
        4..=7 => 64,
        8..=57_344 => 96 << ((len - 1) / 7).ilog2(),
        _ => (80 << ((len - 1) / 7).ilog2()) + 4096,
    }
}

/// A vector of `len` items with an index. Near a power of two, the index can have either of two
/// sizes, so their mean is counted.
#[inline]
pub(super) fn table(len: usize, item_bytes: usize) -> usize {
    buffer_footprint(len * item_bytes) + (index(len) + index(len + len / 6)) / 2
}

/// A large hash, excluding one allocation per pair.
#[inline]
pub(super) fn hash(len: usize) -> usize {
    160 + table(len, 24)
}

/// The deadlines of `len` fields, excluding one shared allocation per name.
pub(super) fn deadlines(len: usize) -> usize {
    2 * tree_footprint(len, 24)
}

/// The table of a set, excluding one allocation per long member: chunks of 64 slots, their
/// directory, and two buckets per member.
#[inline]
pub(super) fn set(len: usize) -> usize {
    let chunks = len.div_ceil(64);
    let slots =
        if len > 512 { chunks * 64 } else { len - len % 64 + allocated(len % 64 * 32) / 32 };
    allocated(chunks * 24) + slots * 32 + len * 8
}

#[test]
fn an_index_counts_five_bytes_per_bucket_and_is_at_most_seven_eighths_full() {
    for len in (0..120_000_usize).chain((15..29).flat_map(|bit| [7 << bit, (7 << bit) + 1])) {
        let buckets = (len * 8).div_ceil(7).next_power_of_two().max(4);
        assert_eq!(index(len), allocated(buckets * 5 + 16), "{len}");
    }
}
