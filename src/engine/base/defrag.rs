//! The interface through which data structures move their heap blocks out of sparse pages.
//!
//! The allocator returns a page to the kernel only when all of its blocks are free. A structure
//! shows each of its blocks to a [`Defrag`], which copies those in sparse pages to new allocations.
//! Only addresses change: content, order and capacity stay, so the replicated state is unaffected,
//! and a move needs no undo step, copy-on-write or new version.
//!
//! A structure of bounded size has a method `defragment(&mut self, &mut Defrag)`. A larger one has
//! `defragment(&mut self, cursor: &mut usize, &mut Defrag) -> bool`, usually built on
//! [`Defrag::walk`]:
//!
//! - The cursor is 0 at the start. The method returns true when it has reached the end, and false
//!   when the budget is spent and it wants to be called again with the same cursor.
//! - Every call makes progress, even if the budget is already spent.
//! - The structure may change between calls, so every cursor value is valid. Skipping or repeating
//!   blocks is harmless.

use std::collections::VecDeque;
use std::mem;

use super::bytes::SmallBytes;
use crate::base::shared_bytes::SharedBytes;

/// Larger blocks have pages of their own, so moving them frees nothing.
const BLOCK_BYTES_MAX: usize = 512 << 10;

/// Looking at a block costs one unit of budget. So does copying this many bytes.
const COPIED_BYTES_PER_UNIT: usize = 256;

/// One bounded step of defragmentation.
pub(crate) struct Defrag<'a> {
    is_sparse: &'a dyn Fn(usize, usize) -> bool,
    budget: usize,
    /// Blocks that were moved.
    pub(crate) hits: u64,
    /// Blocks that were looked at and left in place.
    pub(crate) misses: u64,
    /// Keys of which at least one block was moved. See [`Defrag::key`].
    pub(crate) key_hits: u64,
    /// Keys of which no block was moved.
    pub(crate) key_misses: u64,
}

impl<'a> Defrag<'a> {
    /// `is_sparse` receives an address inside a block and its size, and says whether to move it.
    pub(crate) fn new(is_sparse: &'a dyn Fn(usize, usize) -> bool, budget: usize) -> Self {
        Self { is_sparse, budget, hits: 0, misses: 0, key_hits: 0, key_misses: 0 }
    }

    /// Moves every block that it is shown, for tests.
    #[cfg(test)]
    pub(crate) fn moving_all(budget: usize) -> Self {
        Self::new(&|_, _| true, budget)
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.budget == 0
    }

    /// Charges for work other than looking at blocks. A unit is about one cache miss.
    pub(crate) fn spend(&mut self, units: usize) {
        self.budget = self.budget.saturating_sub(units);
    }

    /// Whether the caller should reallocate the block of `bytes` bytes that contains `inside`. For
    /// containers without a method here, such as hash tables: pass any element. The new block must
    /// be allocated before the old one is freed.
    pub(crate) fn should_move<T: ?Sized>(&mut self, inside: *const T, bytes: usize) -> bool {
        self.spend(1);
        if bytes == 0 {
            return false;
        }
        let moves = bytes <= BLOCK_BYTES_MAX && (self.is_sparse)(inside.addr(), bytes);
        if moves {
            self.hits += 1;
            self.spend(1 + bytes / COPIED_BYTES_PER_UNIT);
        } else {
            self.misses += 1;
        }
        moves
    }

    /// Moves the vector's buffer, but not blocks that its elements own. Keeps the capacity.
    pub(crate) fn vec<T>(&mut self, vec: &mut Vec<T>) {
        if self.should_move(vec.as_ptr(), vec.capacity() * size_of::<T>()) {
            let mut moved = Vec::with_capacity(vec.capacity());
            moved.append(vec);
            *vec = moved;
        }
    }

    /// Like [`Defrag::vec`].
    pub(crate) fn deque<T>(&mut self, deque: &mut VecDeque<T>) {
        let Some(front) = deque.front() else { return };
        if self.should_move(front, deque.capacity() * size_of::<T>()) {
            let mut moved = VecDeque::with_capacity(deque.capacity());
            moved.append(deque);
            *deque = moved;
        }
    }

    /// Like [`Defrag::vec`].
    pub(crate) fn slice<T>(&mut self, slice: &mut Box<[T]>) {
        let mut vec = mem::take(slice).into_vec();
        self.vec(&mut vec);
        *slice = vec.into_boxed_slice();
    }

    /// Moves the box, but not blocks that its content owns.
    pub(crate) fn boxed<T: Default>(&mut self, boxed: &mut Box<T>) {
        self.boxed_with(boxed, T::default);
    }

    /// Like [`Defrag::boxed`]. `filler` makes a cheap value to drop with the old box.
    #[expect(clippy::replace_box, reason = "the point is to get a new allocation")]
    pub(crate) fn boxed_with<T>(&mut self, boxed: &mut Box<T>, filler: impl FnOnce() -> T) {
        if self.should_move(&raw const **boxed, size_of::<T>()) {
            *boxed = Box::new(mem::replace(&mut **boxed, filler()));
        }
    }

    pub(crate) fn bytes(&mut self, bytes: &mut SmallBytes) {
        if self.should_move(bytes.as_ptr(), bytes.heap_bytes()) {
            *bytes = bytes.clone();
        }
    }

    /// Gives the bytes a buffer of their own. The old one is freed when its last user drops it.
    pub(crate) fn shared(&mut self, bytes: &mut SharedBytes) {
        if self.should_move(bytes.as_ptr(), bytes.buffer_bytes()) {
            *bytes = bytes.to_vec().into();
        }
    }

    /// Calls `visit` with the indexes from `*cursor` up to `len` until the budget is spent, and
    /// advances the cursor. Returns true at the end.
    pub(crate) fn walk(
        &mut self,
        cursor: &mut usize,
        len: usize,
        mut visit: impl FnMut(&mut Self, usize),
    ) -> bool {
        while *cursor < len {
            visit(self, *cursor);
            *cursor += 1;
            self.spend(1);
            if self.is_spent() {
                break;
            }
        }
        *cursor >= len
    }

    /// Runs `visit` on the blocks of one key, and counts the key as a hit or a miss.
    pub(crate) fn key<R>(&mut self, visit: impl FnOnce(&mut Self) -> R) -> R {
        let hits = self.hits;
        let result = visit(self);
        *(if self.hits > hits { &mut self.key_hits } else { &mut self.key_misses }) += 1;
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_changes_the_address_and_nothing_else() {
        let mut defrag = Defrag::moving_all(usize::MAX);
        let mut vec = Vec::with_capacity(10);
        vec.extend([1, 2, 3]);
        let mut deque = VecDeque::from([4, 5]);
        let mut slice: Box<[u8]> = Box::new([6, 7]);
        let mut boxed = Box::new(8u64);
        let mut bytes = SmallBytes::new(&[9; 30]);
        let mut shared = SharedBytes::from(vec![1, 2, 3]).slice(1..2);
        macro_rules! addresses {
            () => {
                [
                    vec.as_ptr().addr(),
                    (&raw const deque[0]).addr(),
                    slice.as_ptr().addr(),
                    (&raw const *boxed).addr(),
                    bytes.as_ptr().addr(),
                    shared.as_ptr().addr(),
                ]
            };
        }
        let before = addresses!();
        defrag.vec(&mut vec);
        defrag.deque(&mut deque);
        defrag.slice(&mut slice);
        defrag.boxed(&mut boxed);
        defrag.bytes(&mut bytes);
        defrag.shared(&mut shared);
        assert!(before.iter().zip(addresses!()).all(|(before, after)| *before != after));
        assert_eq!((&vec[..], vec.capacity()), (&[1, 2, 3][..], 10));
        assert_eq!(deque, [4, 5]);
        assert_eq!((&*slice, *boxed, &*bytes), (&[6, 7][..], 8, &[9; 30][..]));
        assert_eq!((&*shared, shared.buffer_bytes()), (&[2][..], 1));
        assert_eq!((defrag.hits, defrag.misses), (6, 0));
    }

    #[test]
    fn blocks_in_dense_pages_and_huge_blocks_stay() {
        let mut blocks = [vec![0u8; 10], vec![0; 10], vec![0; BLOCK_BYTES_MAX + 1], Vec::new()];
        let dense = blocks[0].as_ptr().addr();
        let is_sparse = |address, _| address != dense;
        let mut defrag = Defrag::new(&is_sparse, usize::MAX);
        blocks.iter_mut().for_each(|block| defrag.key(|defrag| defrag.vec(block)));
        assert_eq!(blocks[0].as_ptr().addr(), dense);
        assert_eq!([defrag.hits, defrag.misses, defrag.key_hits, defrag.key_misses], [1, 2, 1, 3]);
    }

    #[test]
    fn a_sweep_progresses_without_budget_and_accepts_any_cursor() {
        let (mut cursor, mut seen) = (0, Vec::new());
        let mut steps = 1;
        while !Defrag::moving_all(0).walk(&mut cursor, 3, |_, index| seen.push(index)) {
            steps += 1;
        }
        assert_eq!((steps, seen), (3, vec![0, 1, 2]));
        assert!(Defrag::moving_all(9).walk(&mut 7, 3, |_, _| unreachable!()));
    }
}
