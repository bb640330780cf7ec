//! The global allocator: mimalloc, with a count of live bytes and a callback for large blocks.
//!
//! A block always has the size class of its length, which the memory account relies on. Left to
//! itself, mimalloc pads aligned requests into the next class, and does not shrink a block by less
//! than half.

pub(super) mod live;
mod pages;

use std::alloc::{GlobalAlloc, Layout};
use std::ptr;

use libmimalloc_sys::{mi_good_size, mi_malloc, mi_realloc, mi_zalloc};
use mimalloc::MiMalloc;

pub(crate) use live::live_bytes;
use pages::UNCOUNTED_BYTES_MAX;
pub(crate) use pages::{CLASS_BYTES_MAX, SparsePages};

/// An allocator event, with the block's size in bytes. Blocks of up to 56 KiB cause none.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LargeBlock {
    WillAllocate(usize),
    Freed(usize),
}

pub struct Allocator {
    /// Must not panic, nor allocate a large block itself.
    pub(crate) on_large: fn(LargeBlock),
}

impl Allocator {
    /// Does the bookkeeping around `allocate`, which returns a block of `bytes` or null.
    #[inline(always)]
    fn allocating(&self, bytes: usize, allocate: impl FnOnce() -> *mut u8) -> *mut u8 {
        if bytes <= UNCOUNTED_BYTES_MAX {
            live::add(bytes);
            return allocate();
        }
        (self.on_large)(LargeBlock::WillAllocate(bytes));
        let block = allocate();
        if !block.is_null() {
            live::add(bytes);
            pages::count(block.addr(), bytes, 1);
        }
        block
    }

    #[cold]
    fn on_freed(&self, address: usize, bytes: usize) {
        pages::count(address, bytes, -1);
        (self.on_large)(LargeBlock::Freed(bytes));
    }
}

/// Whether every block of this size has this alignment. As with C's `malloc`, blocks of at least 16
/// bytes are aligned to 16, and smaller ones to 8.
#[inline(always)]
fn is_aligned_anyway(size: usize, align: usize) -> bool {
    align <= 8 || (align == 16 && size >= 16)
}

/// The size of the block that mimalloc uses for `bytes`.
pub(crate) fn class_of(bytes: usize) -> usize {
    // SAFETY: mi_good_size only computes a number.
    unsafe { mi_good_size(bytes) }
}

// SAFETY: each method returns mimalloc's block for the requested size, or null. The functions
// without an alignment argument are used only if `is_aligned_anyway`.
unsafe impl GlobalAlloc for Allocator {
    // SAFETY: as for the trait.
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        // SAFETY: mi_malloc accepts any size, and the caller upholds the contract of `alloc`.
        self.allocating(size, || unsafe {
            match is_aligned_anyway(size, align) {
                true => mi_malloc(size).cast(),
                false => MiMalloc.alloc(layout),
            }
        })
    }

    // SAFETY: as for the trait.
    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        // SAFETY: as in `alloc`.
        self.allocating(size, || unsafe {
            match is_aligned_anyway(size, align) {
                true => mi_zalloc(size).cast(),
                false => MiMalloc.alloc_zeroed(layout),
            }
        })
    }

    // SAFETY: as for the trait.
    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        live::subtract(layout.size());
        // SAFETY: the caller guarantees that the block is live and comes from this allocator.
        unsafe { MiMalloc.dealloc(block, layout) };
        if layout.size() > UNCOUNTED_BYTES_MAX {
            self.on_freed(block.addr(), layout.size());
        }
    }

    // SAFETY: as for the trait.
    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        if new_size < size && new_size <= CLASS_BYTES_MAX && class_of(new_size) < class_of(size) {
            // SAFETY: the caller guarantees that the new size is valid with this alignment, and
            // that `block` is live with `layout`. Both blocks hold at least `new_size` bytes.
            return unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(new_size, align));
                if !moved.is_null() {
                    ptr::copy_nonoverlapping(block, moved, new_size);
                    self.dealloc(block, layout);
                }
                moved
            };
        }
        // SAFETY: the caller guarantees that the block is live and has this alignment.
        let moved = self.allocating(new_size, || unsafe {
            match is_aligned_anyway(new_size, align) {
                true => mi_realloc(block.cast(), new_size).cast(),
                false => MiMalloc.realloc(block, layout, new_size),
            }
        });
        if !moved.is_null() {
            live::subtract(size);
            if size > UNCOUNTED_BYTES_MAX {
                self.on_freed(block.addr(), size);
            }
        }
        moved
    }
}

#[cfg(test)]
mod tests;
