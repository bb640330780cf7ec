//! The global allocator of the unit tests, which counts the heap bytes of each thread.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use super::allocator::{CLASS_BYTES_MAX, class_of};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Counts {
    bytes: Cell<usize>,
    /// How far `bytes` is below its highest value.
    below_peak: Cell<usize>,
    largest: Cell<usize>,
}

thread_local! {
    // One variable, because each access is slow without optimisation.
    static COUNTS: Counts =
        const { Counts { bytes: Cell::new(0), below_peak: Cell::new(0), largest: Cell::new(0) } };
}

/// The bytes that this thread has allocated minus those that it has freed, in the size classes of
/// the server's allocator. The count wraps around, so only differences are meaningful.
pub(crate) fn heap_bytes() -> usize {
    COUNTS.with(|it| it.bytes.get())
}

/// The size of this thread's largest allocation since the last call.
pub(crate) fn take_largest() -> usize {
    COUNTS.with(|it| it.largest.take())
}

/// How much more this thread has held at any time since the last call than it holds now.
pub(crate) fn take_transient() -> usize {
    COUNTS.with(|it| it.below_peak.take())
}

struct Counting;

fn count(old_size: usize, new_size: usize) {
    let allocated = |size: usize| match size {
        0 => 0,
        1..=CLASS_BYTES_MAX => class_of(size),
        // As in the memory account, whatever this machine's page size is.
        _ => size.next_multiple_of(4 << 10),
    };
    let (old, new) = (allocated(old_size), allocated(new_size));
    COUNTS.with(|Counts { bytes, below_peak, largest }| {
        largest.set(largest.get().max(new_size));
        below_peak.set((below_peak.get() + old).saturating_sub(new));
        bytes.set(bytes.get().wrapping_add(new).wrapping_sub(old));
    });
}

// SAFETY: each method passes its arguments on to the system allocator, and returns its result.
unsafe impl GlobalAlloc for Counting {
    // SAFETY: as for the trait.
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { System.alloc(layout) }
    }

    // SAFETY: as for the trait.
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    // SAFETY: as for the trait.
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: the caller upholds the same contract.
        unsafe { System.dealloc(block, layout) }
    }

    // SAFETY: as for the trait.
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(layout.size(), new_size);
        // SAFETY: the caller upholds the same contract.
        unsafe { System.realloc(block, layout, new_size) }
    }
}
