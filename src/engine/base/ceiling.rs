//! The memory ceiling of the cluster: the smallest memory limit among its voters.
//!
//! Each voter reports its limit through the log. The reports are replicated state, so budgets
//! derived from them are the same on all nodes. So is the bound of a cache.

use std::collections::BTreeMap;

use super::pools::Pools;
use crate::base::limits::{
    EVICTION_SLACK_BYTES, EVICTION_SLACK_SHARE, HEADROOM_BYTES_MIN, NODE_BYTES, RING_BYTES,
};
use crate::numbers::MemberId;

/// A voter's memory limit and memory pressure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MemoryReport {
    pub(crate) limit_bytes: u64,
    /// The process is close to its limit, regardless of the accounted data size.
    pub(crate) is_short: bool,
    /// The size to which a cache must shrink for the process to stay within its limit.
    pub(crate) data_cap: Option<u64>,
}

impl MemoryReport {
    /// The `data_cap` of a voter whose memory keeps growing although it refuses growth. It caps
    /// nothing.
    pub(crate) const LEAKING: Option<u64> = Some(u64::MAX);

    /// The `data_cap` of a voter with a compressing store whose memory is about to be short, and of
    /// one that is also defragmenting. They cap nothing either.
    pub(crate) const CROWDED: Option<u64> = Some(i64::MAX as u64);
    pub(crate) const DEFRAGMENTING: Option<u64> = Some(i64::MAX as u64 - 1);

    pub(crate) fn is_leaking(&self) -> bool {
        self.is_short && self.data_cap == Self::LEAKING
    }

    /// The `data_cap`, unless that is one of the values that cap nothing.
    fn real_cap(&self) -> Option<u64> {
        self.data_cap.filter(|_| self.data_cap < Self::DEFRAGMENTING)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ceiling {
    reports: BTreeMap<MemberId, MemoryReport>,
    /// The worst value of each field. `None` if there are no reports.
    worst: Option<MemoryReport>,
    /// The memory that [metadata](crate::engine::state::metadata) takes from the data.
    pub(crate) deduction: usize,
}

impl Ceiling {
    pub(crate) fn reports(&self) -> &BTreeMap<MemberId, MemoryReport> {
        &self.reports
    }

    pub(crate) fn from_reports(reports: BTreeMap<MemberId, MemoryReport>) -> Self {
        let worst = reports.values().copied().reduce(|one, other| MemoryReport {
            limit_bytes: one.limit_bytes.min(other.limit_bytes),
            is_short: one.is_short || other.is_short,
            data_cap: one.data_cap.into_iter().chain(other.data_cap).min(),
        });
        Self { reports, worst, deduction: 0 }
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        self.worst.map(|worst| worst.limit_bytes)
    }

    pub(crate) fn is_any_voter_short(&self) -> bool {
        self.worst.is_some_and(|worst| worst.is_short)
    }

    /// Whether a voter is short of memory, and does not expect a smaller cache to help.
    pub(crate) fn is_any_voter_full(&self) -> bool {
        self.reports.values().any(|it| it.is_short && it.real_cap().is_none())
    }

    /// Whether a voter is short of memory, or has reported that it soon will be.
    pub(crate) fn is_any_voter_crowded(&self) -> bool {
        self.is_any_voter_short()
            || self.worst.is_some_and(|worst| worst.data_cap == MemoryReport::CROWDED)
            || self.is_any_voter_defragmenting()
    }

    pub(crate) fn is_any_voter_defragmenting(&self) -> bool {
        self.worst.is_some_and(|worst| worst.data_cap == MemoryReport::DEFRAGMENTING)
    }

    /// Whether a voter is about to stop applying entries for lack of memory.
    #[inline]
    pub(crate) fn is_any_voter_leaking(&self) -> bool {
        self.is_any_voter_short() && self.reports.values().any(MemoryReport::is_leaking)
    }

    /// The accounted data size from which budgets are derived.
    pub(crate) fn data_bytes_max(&self) -> usize {
        let Some(bytes) = self.bytes() else { return usize::MAX };
        ((bytes - reserve(bytes)) as usize).saturating_sub(self.deduction)
    }

    /// The size above which data without an eviction policy accepts no more growth.
    pub(crate) fn store_bytes(&self) -> usize {
        let Some(bytes) = self.bytes() else { return usize::MAX };
        (Pools::of(bytes).data_max() as usize).saturating_sub(self.deduction)
    }

    /// The smallest size to which a voter has asked a cache to shrink.
    pub(crate) fn data_cap(&self) -> usize {
        self.worst.and_then(|worst| worst.real_cap()).map_or(usize::MAX, |bytes| bytes as usize)
    }

    /// The bound of a cache with this `maxmemory` and this deduction for metadata, while no voter
    /// is under memory pressure.
    pub(in crate::engine) fn cache_bytes(
        &self,
        deduction: usize,
        maxmemory: Option<usize>,
        is_dense: bool,
    ) -> usize {
        let Some(limit) = self.bytes() else { return maxmemory.unwrap_or(usize::MAX) };
        let pools = Pools::of(limit).dense(is_dense);
        let less = |bytes: u64| (bytes as usize).saturating_sub(deduction).max(bytes as usize / 8);
        maxmemory.map_or(less(pools.cache()), |bytes| bytes.min(less(pools.cache_max())))
    }

    /// How far a cache may exceed `bound` while eviction catches up.
    pub(crate) fn cache_slack(&self, bound: usize) -> usize {
        let reserve = self.bytes().map_or(usize::MAX, |limit| reserve(limit) as usize);
        let affordable = if self.is_any_voter_short() { reserve / 8 } else { reserve };
        (EVICTION_SLACK_BYTES + bound / EVICTION_SLACK_SHARE).min(affordable)
    }

    /// Bytes that one command may allocate in a cache, which runs writes even while a voter is
    /// short of memory. All that is left there is its reserve, whatever the size of the data.
    #[inline]
    pub(crate) fn cache_headroom(&self, data_bytes: usize) -> usize {
        let short = self.worst.filter(|worst| worst.is_short);
        let left = short.map_or(usize::MAX, |worst| reserve(worst.limit_bytes) as usize / 2);
        self.headroom(data_bytes).min(left.max(HEADROOM_BYTES_MIN))
    }

    /// The headroom of a [dense](Pools::dense) cache, which keeps that of a smaller, full one.
    pub(in crate::engine) fn dense_headroom(&self, data_bytes: usize) -> usize {
        let Some(pools) = self.bytes().map(Pools::of) else { return usize::MAX };
        let fits = data_bytes <= self.data_bytes_max();
        let kept = if fits { self.headroom(pools.cache() as usize) } else { 0 };
        let headroom = self.headroom(data_bytes).max(kept.min(pools.limit() as usize / 10));
        match self.is_any_voter_short() {
            true => headroom.min(pools.dense(true).margin() as usize / 2),
            false => headroom,
        }
    }

    /// Bytes that one command may allocate when the accounted data size is `data_bytes`.
    ///
    /// Actual memory use differs between nodes, so this is an estimate: it assumes 25% overhead on
    /// the data, and a second reserve for the log and client buffers. Large values have less
    /// overhead, so the result never drops below a fraction of the space left under
    /// [`Ceiling::data_bytes_max`].
    #[inline]
    pub(crate) fn headroom(&self, data_bytes: usize) -> usize {
        let Some(bytes) = self.bytes() else { return usize::MAX };
        let unused = self.data_bytes_max().saturating_sub(data_bytes);
        let overhead = reserve(bytes).max(NODE_BYTES + 2 * RING_BYTES) as usize + data_bytes / 4;
        unused.saturating_sub(overhead).max(unused / 4).max(HEADROOM_BYTES_MIN)
    }
}

/// The memory that a node with this limit keeps free.
pub(crate) fn reserve(limit_bytes: u64) -> u64 {
    Pools::of(limit_bytes).margin()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ceiling(reports: &[(u64, bool)]) -> Ceiling {
        let report = |&(megabytes, is_short)| MemoryReport {
            limit_bytes: megabytes << 20,
            is_short,
            data_cap: None,
        };
        Ceiling::from_reports((1..).map(MemberId).zip(reports.iter().map(report)).collect())
    }

    #[test]
    fn the_worst_report_counts() {
        let mixed = ceiling(&[(4096, true), (1024, false), (2048, false)]);
        assert_eq!((mixed.bytes(), mixed.is_any_voter_short()), (Some(1 << 30), true));
        assert_eq!((ceiling(&[]).bytes(), ceiling(&[]).headroom(1 << 40)), (None, usize::MAX));
    }

    #[test]
    fn a_short_voter_is_full_unless_it_asks_for_a_smaller_cache() {
        let others = [MemoryReport::LEAKING, MemoryReport::CROWDED, MemoryReport::DEFRAGMENTING];
        for data_cap in [None, Some(1 << 20)].into_iter().chain(others) {
            let report = MemoryReport { limit_bytes: 1 << 30, is_short: true, data_cap };
            let ceiling = Ceiling::from_reports([(MemberId(1), report)].into());
            let expected = if data_cap == Some(1 << 20) { (false, 1 << 20) } else { (true, !0) };
            assert_eq!((ceiling.is_any_voter_full(), ceiling.data_cap()), expected);
        }
    }

    #[test]
    fn a_cache_fits_into_the_smallest_voter() {
        let bound = |limit, maxmemory: Option<usize>| {
            let ceiling = ceiling(&[(1 << 20, false), (limit, false)]);
            ceiling.cache_bytes(0, maxmemory.map(|megabytes| megabytes << 20), false) >> 20
        };
        let found = [64, 256, 512, 1024, 4096, 65_536].map(|limit| bound(limit, None));
        assert_eq!(found, [8, 115, 268, 576, 2419, 43_690]);
        assert_eq!([1, 700, 4096].map(|maxmemory| bound(1024, Some(maxmemory))), [1, 700, 760]);
        assert_eq!(ceiling(&[]).cache_bytes(0, None, false), usize::MAX);
    }

    #[test]
    fn headroom_shrinks_as_the_data_grows_and_never_vanishes() {
        let ceiling = ceiling(&[(1024, false)]);
        let found = [0, 400, 600, 896, 2000].map(|data| ceiling.headroom(data << 20) >> 20);
        assert_eq!(found, [768, 268, 74, HEADROOM_BYTES_MIN >> 20, HEADROOM_BYTES_MIN >> 20]);
    }
}
