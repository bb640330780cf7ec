//! Chooses how precisely other nodes learn of LRU access times.
//!
//! An LRU timestamp changes every second, so with many keys nearly every read changes one, and
//! merging all of them costs the other nodes a sizeable part of what the reads cost. Eviction needs
//! no such precision if keys stay for minutes. Time is therefore divided into periods, and only a
//! key's first read in each period is reported. Periods grow with the load, but stay short compared
//! with the time in which eviction replaces all keys.

/// A period has one second for each so many timestamps that change per second.
const CHANGES_PER_PERIOD_SECOND: u64 = 1024;

/// The longest period, and so the largest error of OBJECT IDLETIME.
const PERIOD_SECONDS_MAX: u64 = 64;

/// The fewest periods in the time that it takes to evict as many keys as there are.
const PERIODS_PER_TURNOVER_MIN: u64 = 32;

/// The state of the cache when a new second begins.
pub(crate) struct Turnover {
    /// The keys that may be evicted.
    pub(crate) keys: u64,
    /// The keys evicted so far.
    pub(crate) evicted: u64,
}

#[derive(Default)]
pub(super) struct Resolution {
    /// The base 2 logarithm of the period. A boundary between long periods is thus also one between
    /// short periods, and changing their length postpones no report indefinitely.
    shift: u32,
    /// When the period was last chosen, in seconds.
    chosen_at: u64,
    /// The timestamps changed since then, and the keys evicted until then.
    changes: u64,
    evicted: u64,
}

impl Resolution {
    /// Whether a read at `now` that has replaced the timestamp `old` with `new` must be reported.
    #[inline]
    pub(crate) fn admits(
        &mut self,
        (old, new): (u64, u64),
        now: u64,
        turnover: impl FnOnce() -> Turnover,
    ) -> bool {
        if now != self.chosen_at {
            self.choose(now, &turnover());
        }
        self.changes += 1;
        (old ^ new) >> self.shift != 0
    }

    #[cold]
    fn choose(&mut self, now: u64, turnover: &Turnover) {
        let elapsed = now.abs_diff(self.chosen_at);
        let wanted = self.changes / elapsed / CHANGES_PER_PERIOD_SECOND;
        let evicted = turnover.evicted.saturating_sub(self.evicted).div_ceil(elapsed);
        let allowed = (turnover.keys / PERIODS_PER_TURNOVER_MIN).checked_div(evicted);
        let period = wanted.min(allowed.unwrap_or(u64::MAX)).clamp(1, PERIOD_SECONDS_MAX);
        // Growing slowly keeps a short pause in evictions from causing a long period.
        let shift = period.ilog2().min(self.shift + 1);
        *self = Self { shift, chosen_at: now, changes: 0, evicted: turnover.evicted };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u64 = 200_000;

    /// Reads `reads` keys in each of these seconds, while `rate` keys are evicted per second.
    /// Returns the number of seconds whose reads were reported.
    fn run(it: &mut Resolution, seconds: std::ops::Range<u64>, reads: u64, rate: u64) -> u64 {
        let reported = seconds.map(|now| {
            let evicted = it.evicted + rate;
            let turnover = || Turnover { keys: KEYS, evicted };
            let is_reported = it.admits((now - 1, now), now, turnover);
            it.changes += reads - 1;
            u64::from(is_reported)
        });
        reported.sum()
    }

    #[test]
    fn periods_grow_with_the_load_and_shrink_with_the_turnover() {
        for (reads, evictions, period) in [
            (2000, 0, 1),
            (5000, 0, 4),
            (KEYS, 0, PERIOD_SECONDS_MAX),
            (KEYS, 700, 8),
            (KEYS, 4000, 1),
        ] {
            let mut resolution = Resolution::default();
            run(&mut resolution, 1000..1024, reads, evictions);
            assert_eq!(run(&mut resolution, 1024..1088, reads, evictions), 64 / period);
        }
    }

    #[test]
    fn full_precision_returns_as_soon_as_keys_are_evicted_or_the_load_ends() {
        for (start, evictions) in [(1025, KEYS / 10), (1301, 0)] {
            let mut resolution = Resolution::default();
            run(&mut resolution, 1000..1025, KEYS, 0);
            assert_eq!(run(&mut resolution, start..start + 1, KEYS, evictions), 1);
        }
    }
}
