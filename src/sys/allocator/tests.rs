use std::collections::BTreeSet;

use super::*;
use crate::sys::alone::alone;

/// The test binary's global allocator is the system's, so these tests have mimalloc to themselves.
const ALLOCATOR: Allocator = Allocator { on_large: |_| {} };

struct Block(*mut u8, Layout);

impl Block {
    fn new(size: usize, align: usize) -> Self {
        let layout = Layout::from_size_align(size, align).unwrap();
        // SAFETY: no test asks for an empty block.
        Self(unsafe { ALLOCATOR.alloc(layout) }, layout)
    }

    fn resize(&mut self, size: usize) {
        // SAFETY: the block is live and has this layout.
        self.0 = unsafe { ALLOCATOR.realloc(self.0, self.1, size) };
        self.1 = Layout::from_size_align(size, self.1.align()).unwrap();
    }

    fn usable_bytes(&self) -> usize {
        // SAFETY: the block is live.
        unsafe { libmimalloc_sys::mi_usable_size(self.0.cast()) }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        // SAFETY: the block is live and has this layout.
        unsafe { ALLOCATOR.dealloc(self.0, self.1) }
    }
}

/// The counters of pages are shared, and any thread that calls mimalloc changes where pages go.
#[test]
fn blocks_fit_their_size_class_and_can_be_compacted() {
    let path = concat!(module_path!(), "::blocks_fit_their_size_class_and_can_be_compacted");
    alone(path, check_all_sizes);
}

fn check_all_sizes() {
    blocks_have_their_class_size_and_their_alignment();
    a_resized_block_keeps_its_content_and_changes_class();
    for (size, count, page_bits) in [
        (48, 100_000, 16),
        (4096, 20_000, 16),
        (20 << 10, 1000, 19),
        (64 << 10, 400, 19),
        (80 << 10, 400, 19),
        (100_000, 1000, 22),
        (512 << 10, 300, 22),
    ] {
        for kept_of_ten in [1, 6] {
            one_sweep_empties_the_sparse_pages(size, count, page_bits, kept_of_ten);
        }
    }
}

fn blocks_have_their_class_size_and_their_alignment() {
    for size in (1..300).chain([1000, 1024, 5120, 8192, 56 << 10, 64 << 10, 512 << 10]) {
        for align in [1, 8, 16, 64, 4096] {
            for block in [(); 3].map(|()| Block::new(size, align)) {
                assert_eq!(block.0.addr() % align, 0, "{size}");
                if is_aligned_anyway(size, align) {
                    assert_eq!(block.usable_bytes(), class_of(size), "{size}, {align}");
                }
            }
        }
    }
}

fn a_resized_block_keeps_its_content_and_changes_class() {
    for align in [1, 16] {
        let mut block = Block::new(600 << 10, align);
        // SAFETY: the block is larger than this, and aligned for bytes.
        unsafe { block.0.cast::<[u8; 20]>().write([7; 20]) };
        for size in [400 << 10, 300 << 10, 64 << 10, 50 << 10, 1000, 990, 700, 20, 48, 70 << 10] {
            block.resize(size);
            assert_eq!(block.usable_bytes(), class_of(size), "{size}");
            // SAFETY: every size so far has covered the bytes that were written.
            assert_eq!(unsafe { block.0.cast::<[u8; 20]>().read() }, [7; 20]);
        }
    }
    assert_eq!(SparsePages::survey().reclaimable_bytes(), 0, "all blocks are free");
}

fn one_sweep_empties_the_sparse_pages(size: usize, count: usize, page_bits: u32, kept: usize) {
    let page_bytes = 1 << page_bits;
    // For the page that is being filled, and for unaligned ones.
    let slack = 3 * page_bytes;
    let pinned_bytes = |blocks: &[Block]| {
        let pages: BTreeSet<_> = blocks.iter().map(|block| block.0.addr() >> page_bits).collect();
        pages.len() * page_bytes
    };
    let blocks: Vec<_> = (0..count).map(|_| Block::new(size, 8)).collect();
    assert!(SparsePages::survey().reclaimable_bytes() <= slack, "{size}: pages are full");
    // A sweep does not meet blocks in the order of their allocation.
    let mut blocks: Vec<_> = blocks.into_iter().enumerate().collect();
    blocks.retain(|(number, _)| number % 10 < kept);
    blocks.sort_by_key(|(number, _)| number * 7919 % count);
    let mut blocks: Vec<_> = blocks.into_iter().map(|(_, block)| block).collect();

    let (sparse, before) = (SparsePages::survey(), pinned_bytes(&blocks));
    for block in blocks.iter_mut().filter(|block| sparse.contains(block.0.addr(), size)) {
        *block = Block::new(size, 8);
    }
    let (live, after) = (blocks.len() * class_of(size), pinned_bytes(&blocks));
    assert!(after <= live + live / 8 + slack, "{size}, {kept}: {before}, {after}, {live}");
    let (promised, freed) = (sparse.reclaimable_bytes(), before - after);
    assert!(promised.abs_diff(freed) <= freed / 4 + slack, "{size}: {promised}, {freed}");
    assert!(SparsePages::survey().reclaimable_bytes() <= slack, "{size}, {kept}");
}
