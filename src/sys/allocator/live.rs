//! Counts the bytes that are allocated and not yet freed.
//!
//! Each thread publishes its balance in coarse steps, so an allocation needs no atomic operation.

use std::cell::Cell;
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};

/// The most by which the total can be wrong for each thread.
const STEP_BYTES: isize = 32 << 10;

static TOTAL: AtomicIsize = AtomicIsize::new(0);

thread_local! {
    static UNPUBLISHED: Cell<isize> = const { Cell::new(0) };
}

/// The requested sizes of all live blocks.
#[inline]
pub(crate) fn live_bytes() -> u64 {
    TOTAL.load(Relaxed).max(0) as u64
}

#[inline(always)]
pub(super) fn add(bytes: usize) {
    UNPUBLISHED.set(UNPUBLISHED.get().wrapping_add_unsigned(bytes));
    if UNPUBLISHED.get() > STEP_BYTES {
        publish();
    }
}

#[inline(always)]
pub(super) fn subtract(bytes: usize) {
    UNPUBLISHED.set(UNPUBLISHED.get().wrapping_sub_unsigned(bytes));
    if UNPUBLISHED.get() < -STEP_BYTES {
        publish();
    }
}

/// A thread must call this before it exits, or its balance is lost.
#[cold]
pub(crate) fn publish() {
    TOTAL.fetch_add(UNPUBLISHED.take(), Relaxed);
}
