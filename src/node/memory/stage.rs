//! How close the process is to its memory limit. Each role reacts to the stage in its own way.

use crate::engine::base::pools::Pools;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// A pool may borrow what the others leave unused.
    Ample,
    /// Clients wait for credit.
    Tight,
    /// A cache shrinks, and other data stops growing.
    Short,
    /// Pools shrink even within their sizes, and a cache refuses writes too.
    Exhausted,
    /// The node stops applying entries if its memory still grows.
    Critical,
}

impl Stage {
    /// `in_flight` is the most bytes of writes that the node may already have accepted.
    #[inline]
    pub fn of(pools: Pools, in_use: u64, in_flight: u64) -> Self {
        match in_use {
            bytes if bytes <= pools.lend_below() => Self::Ample,
            bytes if bytes <= pools.short_above(in_flight) => Self::Tight,
            bytes if bytes <= pools.shed_above() => Self::Short,
            bytes if bytes <= pools.wait_above() => Self::Exhausted,
            _ => Self::Critical,
        }
    }
}
