//! Decides how far a cache must shrink while this node is short of memory, and lets it grow back
//! afterwards. A voter publishes the result in its memory report, which lowers the cache's bound.
//!
//! Resident memory follows eviction only after defragmentation, and may be high for a reason that
//! has nothing to do with the data. So the cap is cut once by the excess, and again only if memory
//! keeps growing or has had time to fall. It never takes a cache below half of its planned bound. A
//! cache that is smaller than that only stops growing. Nothing is cut for holes that are being
//! defragmented, since evicting would only make more. Holes show only in the measurement that finds
//! memory short, so the first cut waits for the defragmenter's survey, unless memory is exhausted.

use super::Pressure;
use super::rule::timers::{SETTLE_MS, SLOW_MS};
use crate::numbers::Millis;

#[derive(Debug, Default)]
pub(crate) struct DataCap {
    /// The memory that defragmentation is about to free, if it has been surveyed in this shortage.
    pub(crate) reclaiming_bytes: Option<u64>,
    bytes: Option<u64>,
    /// While memory is short: when the cap was last cut, and the resident memory at that time.
    last_cut: Option<(Millis, u64)>,
    next_raise_ms: Millis,
}

impl DataCap {
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.bytes
    }

    /// Whether the cache has shrunk to the cap, and memory is exhausted all the same.
    pub(crate) fn has_failed(&self, pressure: &Pressure, data: u64) -> bool {
        pressure.is_exhausted() && self.bytes.is_some_and(|cap| data <= cap + pressure.pools.step())
    }

    /// `data` is the size of the cache, and `planned` its bound without any cap, or 0 if the data
    /// is not a cache.
    pub(crate) fn adjust(&mut self, pressure: &Pressure, data: u64, planned: u64, now_ms: Millis) {
        if planned == 0 {
            return *self = Self::default();
        }
        let (taken, step) = (pressure.last_taken, pressure.pools.step());
        let target = pressure.enough_below().saturating_sub(step);
        if pressure.is_short() {
            let cap = self.bytes.unwrap_or(u64::MAX);
            let Some(reclaiming) = self.reclaiming_bytes.or(pressure.is_exhausted().then_some(0))
            else {
                return self.bytes = Some(cap.min(data).max(step));
            };
            let (size, excess) = match self.last_cut {
                None => (cap.min(data), taken.saturating_sub(target)),
                Some((at_ms, _)) if now_ms >= at_ms + SETTLE_MS => {
                    (cap, taken.saturating_sub(target))
                }
                Some((_, before)) if taken > before + step => (cap, taken - before),
                Some(_) => return,
            };
            let excess = excess.min(taken.saturating_sub(target + reclaiming));
            self.bytes = Some(size.saturating_sub(excess).max(size.min(planned / 2)).max(step));
            self.last_cut = Some((now_ms, taken));
        } else if let Some(cap) = self.bytes {
            self.last_cut = None;
            // New data may take a quarter more than its accounted size.
            let fitting = data + target.saturating_sub(taken) / 5 * 4;
            if now_ms >= self.next_raise_ms && fitting >= planned.min(cap + step) {
                self.next_raise_ms = now_ms + SLOW_MS;
                self.bytes = Some(fitting).filter(|bytes| *bytes < planned);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The caps of a node with 1,024 MB and a planned bound of 600 MB, after each observation of
    /// seconds, resident MB and data MB. It is short above 896 MB, and aims for 848 MB.
    fn caps<const N: usize>(observations: [(u64, u64, u64); N]) -> [Option<u64>; N] {
        let (mut pressure, mut cap) = (Pressure::new(1 << 30, 0), DataCap::default());
        cap.reclaiming_bytes = Some(0);
        observations.map(|(seconds, taken, data)| {
            pressure.judge(taken << 20);
            cap.adjust(&pressure, data << 20, 600 << 20, seconds * 1000);
            cap.bytes().map(|bytes| bytes >> 20)
        })
    }

    #[test]
    fn a_cut_is_repeated_only_if_memory_grows_or_has_had_time_to_fall() {
        let found =
            caps([(0, 890, 600), (1, 900, 600), (5, 900, 548), (6, 920, 548), (16, 880, 528)]);
        assert_eq!(found, [None, Some(548), Some(548), Some(528), Some(496)]);
    }

    #[test]
    fn pressure_from_another_cause_does_not_empty_the_cache() {
        let full = caps([(0, 1000, 600), (10, 1000, 448), (20, 1000, 300), (900, 1000, 299)]);
        assert_eq!(full, [448, 300, 300, 300].map(Some));
        assert_eq!(caps([(0, 1000, 50), (10, 1000, 49), (20, 1000, 0)]), [Some(50); 3]);
        assert_eq!(caps([(0, 1000, 0)]), [Some(16)]);
    }

    #[test]
    fn holes_cost_no_keys_unless_defragmentation_fails() {
        let (mut pressure, mut cap) = (Pressure::new(1 << 30, 0), DataCap::default());
        for (seconds, taken, holes, expected) in
            [(0, 900, 60, 600), (1, 940, 100, 600), (11, 900, 0, 548)]
        {
            pressure.judge(taken << 20);
            cap.reclaiming_bytes = Some(holes << 20);
            cap.adjust(&pressure, 600 << 20, 600 << 20, seconds * 1000);
            assert_eq!(cap.bytes(), Some(expected << 20));
        }
    }

    #[test]
    fn the_first_cut_waits_for_the_survey_unless_memory_is_exhausted() {
        for (taken, holes, before, after) in
            [(900, 60, 600, 600), (900, 0, 600, 548), (1000, 0, 448, 448)]
        {
            let (mut pressure, mut cap) = (Pressure::new(1 << 30, 0), DataCap::default());
            pressure.judge(taken << 20);
            for (reclaiming_bytes, expected) in [(None, before), (Some(holes << 20), after)] {
                cap.reclaiming_bytes = reclaiming_bytes;
                cap.adjust(&pressure, 600 << 20, 600 << 20, 0);
                assert_eq!(cap.bytes(), Some(expected << 20), "{taken}, {reclaiming_bytes:?}");
            }
        }
    }

    #[test]
    fn the_cache_grows_back_as_memory_becomes_free() {
        let found = caps([(0, 948, 600), (1, 840, 500), (2, 798, 500), (3, 700, 540)]);
        assert_eq!(found, [Some(500), Some(500), Some(540), None]);
    }
}
