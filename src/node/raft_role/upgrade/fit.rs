//! Checks that the data fits the limits of levels 4 and 5, so that raising the level neither
//! evicts keys nor makes the cluster refuse writes.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::ceiling::{Ceiling, MemoryReport};
use crate::engine::base::pools::Pools;
use crate::level::{Feature, Level, Obstacle};
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::numbers::MemberId;

const MEGABYTE: usize = 1 << 20;

/// The advised `maxmemory` exceeds the data by this share, as a divisor, since the data may grow.
const MARGIN_SHARE: usize = 32;

#[derive(Clone, Copy)]
pub(super) struct Fit {
    /// The size of the data as level 4 counts it, and as the current level does.
    footprint: usize,
    logical: usize,
    maxmemory: Option<usize>,
    evicts: bool,
    /// The ceiling. Below level 4, only this node's memory limit is known.
    limit_bytes: u64,
    metadata_bytes: usize,
    exceeds_quotas: bool,
    can_make_room: bool,
    /// Whether the bounds are those of level 5.
    counts_state: bool,
}

impl Fit {
    pub fn of(shared: &Shared, live: &Live) -> Self {
        let setting = |name| live.shared().get(name);
        Self {
            footprint: shared.apply.footprint.load(Relaxed) + shared.apply.overcount.load(Relaxed),
            logical: shared.apply.data_bytes.load(Relaxed),
            maxmemory: setting("maxmemory").parse().ok().filter(|bytes| *bytes > 0),
            evicts: setting("maxmemory-policy") != "noeviction",
            limit_bytes: shared
                .ledger
                .limits()
                .planned
                .min(shared.apply.ceiling_bytes.load(Relaxed)),
            metadata_bytes: shared.apply.metadata_bytes.load(Relaxed),
            exceeds_quotas: shared.apply.exceeds_quotas.load(Relaxed),
            can_make_room: shared.apply.can_make_room.load(Relaxed),
            counts_state: true,
        }
    }

    /// The highest level above `now`, up to `next`, at which the state fits.
    pub fn highest_level(self, now: Level, next: Level) -> Result<Level, Obstacle> {
        let gains = |feature| next.has(feature) && !now.has(feature);
        let stop_at = |level, obstacle| if now < level { Ok(level) } else { Err(obstacle) };
        let data_alone = Self { metadata_bytes: 0, counts_state: false, ..self };
        if gains(Feature::RealMemory)
            && let Some(obstacle) = data_alone.obstacle()
        {
            return stop_at(Level::THIRD_RELEASE, obstacle);
        }
        // No data counts for more at level 5 than at level 4, so only a lower bound matters.
        let obstacle = if self.exceeds_quotas {
            let data_megabytes = (self.footprint + self.metadata_bytes).div_ceil(MEGABYTE);
            Some(Obstacle::Memory { data_megabytes, fitting_megabytes: None })
        } else {
            // At level 4, a cache with nothing to evict grows as if it had no policy.
            let before = Self { evicts: self.evicts && self.can_make_room, ..data_alone };
            self.obstacle().filter(|_| self.bound(self.maxmemory) < before.bound(self.maxmemory))
        };
        let obstacle = obstacle.filter(|_| gains(Feature::CountedState));
        obstacle.map_or(Ok(next), |obstacle| stop_at(Level::FOURTH_RELEASE, obstacle))
    }

    fn obstacle(self) -> Option<Obstacle> {
        let Self { footprint, logical, maxmemory, .. } = self;
        let bound = self.bound(maxmemory);
        // Data that already exceeds `maxmemory` loses nothing if it counts for less.
        if footprint <= bound || (Some(bound) == maxmemory && footprint <= logical) {
            return None;
        }
        // The new `maxmemory` takes effect before the level rises, so both sizes must fit.
        let needed = footprint.max(logical);
        let megabytes = (needed + needed / MARGIN_SHARE).div_ceil(MEGABYTE);
        let fits = self.bound(Some(megabytes * MEGABYTE)) >= footprint;
        Some(Obstacle::Memory {
            data_megabytes: footprint.div_ceil(MEGABYTE),
            fitting_megabytes: fits.then_some(megabytes),
        })
    }

    /// The size above which keys would be evicted or writes refused.
    fn bound(self, maxmemory: Option<usize>) -> usize {
        let report =
            MemoryReport { limit_bytes: self.limit_bytes, is_short: false, data_cap: None };
        let mut ceiling = Ceiling::from_reports([(MemberId::NONE, report)].into());
        ceiling.deduction = Pools::of(self.limit_bytes).deduction(self.metadata_bytes);
        match self.evicts {
            true => ceiling.cache_bytes(maxmemory),
            false if self.counts_state => {
                ceiling.store_bytes().min(maxmemory.unwrap_or(usize::MAX))
            }
            false => ceiling.data_bytes_max().min(maxmemory.unwrap_or(usize::MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL_CACHE: Fit = Fit {
        footprint: 577 << 20,
        logical: 577 << 20,
        maxmemory: None,
        evicts: true,
        limit_bytes: 1 << 30,
        metadata_bytes: 1 << 20,
        exceeds_quotas: false,
        can_make_room: true,
        counts_state: true,
    };

    #[test]
    fn level_5_is_held_only_if_counting_the_metadata_would_cost_keys_or_writes() {
        let (fourth, fifth) = (Level::FOURTH_RELEASE, Feature::CountedState.level());
        let raise = |fit: Fit| fit.highest_level(fourth, fifth).map_err(|it| it.to_string());
        assert_eq!(raise(FULL_CACHE), Ok(fifth));
        let with_locks = Fit { metadata_bytes: 40 << 20, ..FULL_CACHE };
        assert!(raise(with_locks).unwrap_err().ends_with("set maxmemory to 596mb"));
        assert_eq!(raise(Fit { maxmemory: Some(596 << 20), ..with_locks }), Ok(fifth));
        let unevictable = Fit { can_make_room: false, ..FULL_CACHE };
        assert!(raise(unevictable).unwrap_err().ends_with("set maxmemory to 596mb"));
        let small =
            Fit { footprint: 200 << 20, limit_bytes: 256 << 20, evicts: false, ..unevictable };
        assert!(raise(small).unwrap_err().ends_with("more memory"));
        let over_quota = Fit { footprint: 0, exceeds_quotas: true, ..with_locks };
        assert!(raise(over_quota).unwrap_err().ends_with("more memory"));
        assert_eq!(over_quota.highest_level(Level::FIRST, fifth), Ok(fourth));
    }

    /// The advice on a node with 1,024 MB. All sizes are in MB.
    fn advice(footprint: usize, logical: usize, maxmemory: usize, evicts: bool) -> Option<String> {
        let [footprint, logical, maxmemory] = [footprint, logical, maxmemory].map(|it| it << 20);
        let maxmemory = Some(maxmemory).filter(|bytes| *bytes > 0);
        let fit = Fit { footprint, logical, maxmemory, evicts, ..FULL_CACHE };
        Some(fit.obstacle()?.to_string().split_once("; ")?.1.to_owned())
    }

    #[test]
    fn the_level_is_held_only_if_raising_it_would_cost_keys_or_writes() {
        for evicts in [true, false] {
            assert_eq!(advice(90, 100, 100, evicts), None);
            assert_eq!(advice(110, 120, 100, evicts), None);
            assert_eq!(advice(128, 100, 100, evicts).unwrap(), "set maxmemory to 132mb");
            assert_eq!(advice(128, 100, 132, evicts), None);
            assert!(advice(900, 700, 0, evicts).unwrap().ends_with("more memory"));
        }
        assert_eq!(advice(600, 640, 0, false), None);
        assert_eq!(advice(600, 640, 0, true).unwrap(), "set maxmemory to 660mb");
        assert_eq!(advice(600, 640, 660, true), None);
    }
}
