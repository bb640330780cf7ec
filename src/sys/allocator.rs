//! The global allocator: mimalloc, with a callback for large blocks.

use std::alloc::{GlobalAlloc, Layout};

use mimalloc::MiMalloc;

/// Smaller blocks never reach the callback.
const LARGE_BYTES: usize = 2 << 20;

/// An allocator event, with the block's size in bytes.
#[derive(Clone, Copy, Debug)]
pub enum LargeBlock {
    WillAllocate(usize),
    Freed(usize),
}

pub struct Allocator {
    /// Must not panic, nor allocate a large block itself.
    pub(crate) on_large: fn(LargeBlock),
}

impl Allocator {
    #[inline(always)]
    fn report(&self, bytes: usize, event: fn(usize) -> LargeBlock) {
        if bytes >= LARGE_BYTES {
            (self.on_large)(event(bytes));
        }
    }
}

// SAFETY: each method passes its arguments on to mimalloc, and returns its result.
unsafe impl GlobalAlloc for Allocator {
    // SAFETY: as for the trait.
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.report(layout.size(), LargeBlock::WillAllocate);
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.alloc(layout) }
    }

    // SAFETY: as for the trait.
    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.report(layout.size(), LargeBlock::WillAllocate);
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    // SAFETY: as for the trait.
    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.dealloc(block, layout) };
        self.report(layout.size(), LargeBlock::Freed);
    }

    // SAFETY: as for the trait.
    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        self.report(new_size, LargeBlock::WillAllocate);
        // SAFETY: the caller upholds the same contract.
        let moved = unsafe { MiMalloc.realloc(block, layout, new_size) };
        self.report(layout.size(), LargeBlock::Freed);
        moved
    }
}
