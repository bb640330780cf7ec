//! Detects that the node is about to run out of memory, early enough to evict keys or to refuse
//! commands that need more. Otherwise the OOM killer would end the process and lose its data.

use super::rule::timers::RELEASE_MS;
use super::{Stage, gauge};
use crate::base::limits::MEMORY_CHECK_MS;
use crate::engine::base::pools::Pools;
use crate::numbers::Millis;
use crate::sys::lua::arena;

#[derive(Debug)]
pub(crate) struct Pressure {
    outstanding: u64,
    pub(crate) pools: Pools,
    /// Bytes in use that do not make memory short.
    excused: u64,
    /// What clients hold beyond their pool. No stage counts it, since they must give it back.
    borrowed: u64,
    /// A recent peak of that, and when its memory will have returned to the system.
    released: (u64, Millis),
    /// Bytes in use at the last measurement.
    pub(super) last_taken: u64,
    next_look_ms: Millis,
    stage: Stage,
}

impl Pressure {
    /// `limit` is the memory limit of the process. `outstanding` is the most bytes of writes that
    /// it may already have accepted when it starts refusing.
    pub(crate) fn new(limit: u64, outstanding: u64) -> Self {
        Self {
            outstanding,
            pools: Pools::of(limit),
            excused: 0,
            borrowed: 0,
            released: (0, 0),
            last_taken: 0,
            next_look_ms: 0,
            stage: Stage::Ample,
        }
    }

    /// Disregards buffers, so that neither a burst nor a backlog makes a write fail. Memory still
    /// becomes short a step before it is exhausted, since they may be there to stay.
    pub(crate) fn excuse(&mut self, transient_bytes: u64) {
        let top = self.pools.shed_above().saturating_sub(self.pools.step());
        self.excused =
            transient_bytes.min(top.saturating_sub(self.pools.short_above(self.outstanding)));
    }

    pub(crate) fn set_borrowed(&mut self, bytes: u64, now_ms: Millis) {
        if bytes >= self.released.0 || now_ms >= self.released.1 {
            self.released = (bytes.min(self.pools.margin() / 2), now_ms + RELEASE_MS);
        }
        self.borrowed = bytes.max(self.released.0);
    }

    /// A running script does not count either: its memory is free again before the next write runs.
    #[inline]
    fn in_use(&self) -> u64 {
        gauge::in_use().saturating_sub(self.borrowed + arena::total_bytes() as u64)
    }

    #[inline]
    fn stage_at(&self, in_use: u64) -> Stage {
        match Stage::of(self.pools, in_use, self.outstanding) {
            Stage::Short if in_use <= self.short_above() => Stage::Tight,
            stage => stage,
        }
    }

    fn short_above(&self) -> u64 {
        self.pools.short_above(self.outstanding) + self.excused
    }

    /// Memory that is short stays so until it falls below this.
    pub(super) fn enough_below(&self) -> u64 {
        self.short_above().saturating_sub(2 * self.pools.step())
    }

    /// Measures if that is due; returns whether memory is short, but only when that changes.
    pub(crate) fn look(&mut self, now_ms: Millis) -> Option<bool> {
        if now_ms < self.next_look_ms && !self.has_risen() {
            return None;
        }
        self.next_look_ms = now_ms + MEMORY_CHECK_MS;
        gauge::measure();
        if self.has_risen() {
            // Without a rate limit: buffers that were just freed must not cause a refusal.
            gauge::purge_and_measure();
        }
        self.judge(self.in_use())
    }

    /// Whether the process has passed its next threshold since the last measurement.
    #[inline]
    pub(crate) fn has_risen(&self) -> bool {
        self.stage_at(self.in_use()) > self.stage.max(Stage::Tight) && !self.is_exhausted()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.stage >= Stage::Exhausted
    }

    pub(super) fn judge(&mut self, taken: u64) -> Option<bool> {
        self.last_taken = taken;
        let was_short = self.is_short();
        // A stage ends only well below where it began.
        let lasting = self.stage_at(taken + self.pools.step());
        let lasting = if taken > self.enough_below() { lasting.max(Stage::Short) } else { lasting };
        self.stage = self.stage_at(taken).max(self.stage.min(lasting));
        (self.is_short() != was_short).then_some(self.is_short())
    }

    /// Bytes that were left below the limit at the last measurement.
    pub(crate) fn headroom(&self) -> usize {
        usize::try_from(self.pools.limit().saturating_sub(self.last_taken)).unwrap_or(usize::MAX)
    }

    /// Whether memory is short, or the next writes could make it so.
    pub(crate) fn is_crowded(&self) -> bool {
        self.last_taken > self.enough_below()
    }

    pub(crate) fn is_short(&self) -> bool {
        self.stage >= Stage::Short
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn memory_is_short_in_time_and_enough_again_after_a_part_is_free() {
        let mut pressure = Pressure::new(400 * MB, 6 * MB);
        let seen = [100, 343, 345, 350, 340, 330, 340, 345].map(|taken| pressure.judge(taken * MB));
        let (short, enough) = (Some(true), Some(false));
        assert_eq!(seen, [None, None, short, None, None, enough, None, short]);
        assert_eq!(pressure.headroom() as u64, 55 * MB);
        let large = Pressure::new(1 << 40, 64 * MB);
        assert!(
            large.stage_at((1 << 40) - 1200 * MB) < Stage::Short,
            "a large machine gives up little"
        );
    }

    #[test]
    fn buffers_make_memory_short_only_just_before_it_is_exhausted() {
        for (taken, buffers, stage) in [
            (900, 0, Stage::Short),
            (900, 10, Stage::Tight),
            (910, 10, Stage::Short),
            (944, 500, Stage::Tight),
            (945, 500, Stage::Short),
            (961, 500, Stage::Exhausted),
        ] {
            let mut pressure = Pressure::new(1024 * MB, 0);
            pressure.excuse(buffers * MB);
            assert_eq!(pressure.stage_at(taken * MB), stage, "{taken}, {buffers}");
        }
    }
}
