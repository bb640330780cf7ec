//! The progress of active defragmentation. The apply role writes it, and INFO reads it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug, Default)]
pub(crate) struct DefragStatus {
    /// The percentage of CPU time that the current sweep may use; 0 between sweeps.
    pub(crate) effort: AtomicU64,
    /// Blocks that were moved, and blocks that were left in place.
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
    /// Keys with and without a moved block.
    pub(crate) key_hits: AtomicU64,
    pub(crate) key_misses: AtomicU64,
    /// The elapsed time of the current sweep, and of all finished ones.
    pub(crate) current_ms: AtomicU64,
    pub(crate) finished_ms: AtomicU64,
}

impl DefragStatus {
    /// For CONFIG RESETSTAT.
    pub(crate) fn reset(&self) {
        let Self { hits, misses, key_hits, key_misses, finished_ms, .. } = self;
        for counter in [hits, misses, key_hits, key_misses, finished_ms] {
            counter.store(0, Relaxed);
        }
    }
}
