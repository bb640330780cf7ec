//! The memory that a state's objects and holes take together, and its limit.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The footprint of the process's running scripts, which is freed when they end.
#[inline]
pub(crate) fn total_bytes() -> usize {
    TOTAL_BYTES.load(Relaxed)
}

/// Shared by the allocator and the host. One thread uses it at a time, so it needs no ordering.
#[derive(Debug)]
pub(crate) struct Footprint {
    bytes: AtomicUsize,
    /// What the state may take in any case.
    own: usize,
    /// What it may take by borrowing memory that the script could also use otherwise.
    available: AtomicUsize,
}

impl Footprint {
    pub(crate) fn new(own: usize) -> Self {
        Self { bytes: AtomicUsize::new(0), own, available: AtomicUsize::new(0) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(super) fn set_bytes(&self, bytes: usize) {
        TOTAL_BYTES.fetch_add(bytes.wrapping_sub(self.bytes.swap(bytes, Relaxed)), Relaxed);
    }

    #[inline]
    pub(crate) fn bytes_max(&self) -> usize {
        self.own.max(self.available.load(Relaxed))
    }

    pub(crate) fn set_available(&self, bytes: usize) {
        self.available.store(bytes, Relaxed);
    }

    /// The rest of the available memory, or `None` if the state borrows none.
    #[inline]
    pub(crate) fn left(&self) -> Option<usize> {
        let bytes = self.bytes();
        (bytes > self.own).then(|| self.available.load(Relaxed).saturating_sub(bytes))
    }
}

impl Drop for Footprint {
    fn drop(&mut self) {
        self.set_bytes(0);
    }
}
