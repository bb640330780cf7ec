//! Keeps the spare capacity of collections small, and estimates what their buffers take.
//!
//! A footprint is replicated state, so it cannot look at capacities. It is accurate only because
//! the functions here keep every buffer close to the size of its content, whatever its history.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

use crate::engine::base::heap::allocated;

/// Larger blocks have no size classes to grow by.
const CLASS_BYTES_MAX: usize = 512 << 10;

/// The most items in a node of a `BTreeMap`.
const NODE_LEN: usize = 11;

/// Modifies a block, and leaves it without spare capacity.
#[inline]
pub(crate) fn edit<T>(block: &mut Box<[u8]>, change: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    let mut bytes = mem::take(block).into_vec();
    let result = change(&mut bytes);
    *block = bytes.into_boxed_slice();
    result
}

/// Resizes the range `gap` to `size` bytes, and returns them for the caller to fill.
#[inline]
pub(crate) fn resize_gap(bytes: &mut Vec<u8>, gap: Range<usize>, size: usize) -> &mut [u8] {
    let (old_len, end) = (bytes.len(), gap.start + size);
    let len = old_len - gap.len() + size;
    if len > old_len {
        bytes.reserve_exact(len - old_len);
        bytes.resize(len, 0);
    }
    bytes.copy_within(gap.end..old_len, end);
    bytes.truncate(len);
    &mut bytes[gap.start..end]
}

/// A growable buffer whose capacity stays within 1.3 times its length, or within its size class.
pub(crate) trait Lean {
    /// Makes room for `count` more items, growing by one size class or a quarter.
    fn make_room(&mut self, count: usize);

    /// Must be called after items have been removed. Takes amortized constant time.
    fn release_spare(&mut self);

    /// Shrinks to the size class of the content, for a buffer that is not expected to grow.
    fn fit(&mut self);
}

/// The capacity that fills the size class of `len` items.
fn class_capacity<T>(len: usize) -> usize {
    allocated(len * size_of::<T>()) / size_of::<T>()
}

// Buffers are shrunk by copying, since `realloc` keeps a huge block that is at least half used.
macro_rules! lean {
    ($buffer:ident) => {
        impl<T> Lean for $buffer<T> {
            #[inline]
            fn make_room(&mut self, count: usize) {
                let len = self.len();
                if self.capacity() - len < count {
                    let has_class = len * size_of::<T>() < CLASS_BYTES_MAX;
                    let count = if has_class { count } else { count.max(len / 4) };
                    self.reserve_exact(class_capacity::<T>(len + count) - len);
                }
            }

            #[inline]
            fn release_spare(&mut self) {
                let len = self.len();
                if self.capacity() * 10 > len * 13 {
                    let capacity = class_capacity::<T>(len + len / 32);
                    if capacity < self.capacity() {
                        let mut old = mem::replace(self, Self::with_capacity(capacity));
                        self.append(&mut old);
                    }
                }
            }

            fn fit(&mut self) {
                let capacity = class_capacity::<T>(self.len());
                if capacity < self.capacity() {
                    let mut old = mem::replace(self, Self::with_capacity(capacity));
                    self.append(&mut old);
                }
            }
        }
    };
}

lean!(Vec);
lean!(VecDeque);

/// The footprint of a [`Lean`] buffer with `bytes` of content.
#[inline]
pub(crate) fn buffer_footprint(bytes: usize) -> usize {
    allocated(bytes) + if bytes < CLASS_BYTES_MAX { bytes / 16 } else { bytes / 8 }
}

/// The footprint of the nodes of a `BTreeMap` with `len` items, whose key and value together take
/// `item_bytes`. Its owner must call [`release_nodes`].
#[inline]
pub(crate) fn tree_footprint(len: usize, item_bytes: usize) -> usize {
    let leaf_bytes = 16 + NODE_LEN * item_bytes;
    let (leaf, inner) = (allocated(leaf_bytes), allocated(leaf_bytes + (NODE_LEN + 1) * 8));
    match len {
        0 => 0,
        1..=NODE_LEN => leaf,
        // A node stands for 7 items after insertions in order, and about 8 after random ones.
        _ => (leaf * len * 2 / 15).max(2 * leaf) + inner * (1 + len / 52),
    }
}

/// Must be called after an item has been removed from a B-tree, which now has `len` items. It would
/// otherwise keep its root when empty, and three nodes when one is enough.
#[inline]
pub(crate) fn release_nodes<T>(len: usize, tree: &mut T)
where
    T: Default + IntoIterator + FromIterator<T::Item>,
{
    if len == 0 || len == NODE_LEN {
        *tree = mem::take(tree).into_iter().collect();
    }
}

/// The sum of `footprint` over `owners` that have equal shares of `items`.
pub(crate) fn sum_of_shares(
    items: usize,
    owners: usize,
    footprint: impl Fn(usize) -> usize,
) -> usize {
    let Some(share) = items.checked_div(owners) else { return 0 };
    let larger = items % owners;
    larger * footprint(share + 1) + (owners - larger) * footprint(share)
}

/// The footprint of an `Arc<[u8]>`.
pub(crate) fn shared_footprint(len: usize) -> usize {
    allocated(16 + len)
}
