//! The memory that a state's objects and holes take together, and its limit.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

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
    pub fn new(own: usize) -> Self {
        Self { bytes: AtomicUsize::new(0), own, available: AtomicUsize::new(0) }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(super) fn set_bytes(&self, bytes: usize) {
        self.bytes.store(bytes, Relaxed);
    }

    #[inline]
    pub fn bytes_max(&self) -> usize {
        self.own.max(self.available.load(Relaxed))
    }

    pub fn set_available(&self, bytes: usize) {
        self.available.store(bytes, Relaxed);
    }

    /// The rest of the available memory, or `None` if the state borrows none.
    #[inline]
    pub fn left(&self) -> Option<usize> {
        let bytes = self.bytes();
        (bytes > self.own).then(|| self.available.load(Relaxed).saturating_sub(bytes))
    }
}
