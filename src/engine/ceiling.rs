//! The memory ceiling of the cluster: the smallest memory limit among its voters.
//!
//! Each voter reports its limit through the log. The reports are replicated state, so budgets
//! derived from them are the same on all nodes.

use std::collections::BTreeMap;

use crate::limits::{
    HEADROOM_BYTES_MIN, MEMORY_RESERVE_BYTES_MAX, MEMORY_RESERVE_SHARE, NODE_BYTES, RING_BYTES,
};
use crate::numbers::MemberId;

/// A voter's memory limit and memory pressure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MemoryReport {
    pub limit_bytes: u64,
    /// The process is close to its limit, regardless of the accounted data size.
    pub is_short: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ceiling {
    reports: BTreeMap<MemberId, MemoryReport>,
    /// The smallest limit, and whether any voter is low on memory. `None` if there are no reports.
    worst: Option<MemoryReport>,
}

impl Ceiling {
    pub fn reports(&self) -> &BTreeMap<MemberId, MemoryReport> {
        &self.reports
    }

    pub fn from_reports(reports: BTreeMap<MemberId, MemoryReport>) -> Self {
        let worst = reports.values().copied().reduce(|one, other| MemoryReport {
            limit_bytes: one.limit_bytes.min(other.limit_bytes),
            is_short: one.is_short || other.is_short,
        });
        Self { reports, worst }
    }

    pub fn bytes(&self) -> Option<u64> {
        self.worst.map(|worst| worst.limit_bytes)
    }

    pub fn is_any_voter_short(&self) -> bool {
        self.worst.is_some_and(|worst| worst.is_short)
    }

    /// The accounted data size above which growth is rejected.
    pub fn data_bytes_max(&self) -> usize {
        self.bytes().map_or(usize::MAX, |bytes| (bytes - reserve(bytes)) as usize)
    }

    /// Bytes that one command may allocate when the accounted data size is `data_bytes`.
    ///
    /// Actual memory use differs between nodes, so this is an estimate: it assumes 25% overhead on
    /// the data, and a second reserve for the log and client buffers. Large values have less
    /// overhead, so the result never drops below a fraction of the space left under
    /// [`Ceiling::data_bytes_max`].
    #[inline]
    pub fn headroom(&self, data_bytes: usize) -> usize {
        let Some(bytes) = self.bytes() else { return usize::MAX };
        let unused = self.data_bytes_max().saturating_sub(data_bytes);
        let overhead = reserve(bytes).max(NODE_BYTES + 2 * RING_BYTES) as usize + data_bytes / 4;
        unused.saturating_sub(overhead).max(unused / 4).max(HEADROOM_BYTES_MIN)
    }
}

fn reserve(limit_bytes: u64) -> u64 {
    (limit_bytes / MEMORY_RESERVE_SHARE).min(MEMORY_RESERVE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ceiling(reports: &[(u64, bool)]) -> Ceiling {
        let report =
            |&(megabytes, is_short)| MemoryReport { limit_bytes: megabytes << 20, is_short };
        Ceiling::from_reports((1..).map(MemberId).zip(reports.iter().map(report)).collect())
    }

    #[test]
    fn the_worst_report_counts() {
        let mixed = ceiling(&[(4096, true), (1024, false), (2048, false)]);
        assert_eq!((mixed.bytes(), mixed.is_any_voter_short()), (Some(1 << 30), true));
        assert_eq!((ceiling(&[]).bytes(), ceiling(&[]).headroom(1 << 40)), (None, usize::MAX));
    }

    #[test]
    fn headroom_shrinks_as_the_data_grows_and_never_vanishes() {
        let ceiling = ceiling(&[(1024, false)]);
        let found = [0, 400, 600, 896, 2000].map(|data| ceiling.headroom(data << 20) >> 20);
        assert_eq!(found, [768, 268, 74, HEADROOM_BYTES_MIN >> 20, HEADROOM_BYTES_MIN >> 20]);
    }
}
