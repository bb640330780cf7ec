//! Client ids that are unique in the cluster.
//!
//! A node has clients before it has a cluster, so the nodes cannot agree on ranges. Each process
//! instead counts up from a random one of 8·10¹⁴ numbers. Two nodes that have each accepted a
//! million connections share an id with a probability below 10⁻⁸.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::numbers::Boot;

/// All ids have 15 digits, so they survive a conversion to a double, as in JavaScript.
const FIRST_IDS: std::ops::Range<u64> = 100_000_000_000_000..900_000_000_000_000;

pub(crate) struct ClientIds {
    first: u64,
    next: AtomicU64,
}

impl ClientIds {
    /// `boot` is the source of randomness.
    pub(crate) fn new(boot: Boot) -> Self {
        let first = FIRST_IDS.start + (boot % Boot::from(FIRST_IDS.end - FIRST_IDS.start)) as u64;
        Self { first, next: AtomicU64::new(first) }
    }

    pub(crate) fn take(&self) -> u64 {
        self.next.fetch_add(1, Relaxed)
    }

    /// Whether this process has given out the id.
    pub(crate) fn contains(&self, id: u64) -> bool {
        (self.first..self.next.load(Relaxed)).contains(&id)
    }
}
