//! Keeps the resident size of the node close to the size of its data.
//!
//! A few times a second it compares the two. If the allocator's sparse pages account for enough of
//! the difference, it sweeps over the keyspace and moves their blocks
//! ([`crate::engine::base::defrag`]), in slices of a fraction of a millisecond between passes. Then
//! the emptied pages are purged.
//!
//! Some blocks cannot be moved, such as those of the log and of Lua. So a sweep that gains little
//! is repeated only after a pause, and only if the data has changed.
//!
//! Evicted keys leave holes that values of another size cannot use. While a cache needs that
//! memory, a sweep is *urgent*: it overrides the configured effort, and slows down the writers
//! rather than let the cache shrink. So is a sweep for which a parked read waits, and one for the
//! holes that compression leaves in a store.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::reclaim;
use super::state_machine::StateMachine;
use crate::config::DefragSettings;
use crate::engine::base::defrag::Defrag;
use crate::engine::keyspace::{DefragCursor, Keyspace};
use crate::node::memory::{HUGE_PAGE_BYTES, Sizes, Stage, Trimmer, gauge};
use crate::node::shared::Shared;
use crate::node::shared::status::defrag_status::DefragStatus;
use crate::numbers::{Index, Millis};
use crate::sys::{self, allocator::SparsePages};

/// The interval between measurements.
const CHECK_MS: Millis = 200;

/// The interval is at least this multiple of the time that a measurement took, which grows with the
/// number of pages that have holes.
const CHECK_TIME_FACTOR: u32 = 100;

/// The work budget of one slice: a few thousand cache misses, or copying half a megabyte.
const SLICE_UNITS: usize = 2048;

/// How far a sweep may catch up on its share of the time, because an idle core sleeps for a tick.
const CATCH_UP: Duration = Duration::from_millis(2 * crate::base::limits::TICK_MS);

/// The pause after a sweep that gained little: a multiple of its CPU time, with a minimum.
const PAUSE_TIME_FACTOR: u32 = 16;
const PAUSE_MS_MIN: Millis = 2000;

/// The percentage of the time that an urgent sweep takes, and its longest run of slices.
const URGENT_EFFORT: u32 = 60;
const URGENT_RUN: Duration = Duration::from_millis(10);

pub(super) struct Defragmenter {
    trimmer: Trimmer,
    next_check_ms: Millis,
    /// Whether memory was short at the last check.
    was_short: bool,
    sweep: Option<Sweep>,
    /// Set while the latest sweep was one that gained little.
    setback: Option<Setback>,
}

struct Sweep {
    cursor: DefragCursor,
    pages: SparsePages,
    /// The percentage of the time that it may use.
    effort: u32,
    /// While it is urgent: what it can still free.
    urgent_bytes: Option<usize>,
    next_slice_at: Instant,
    cpu_time: Duration,
    has_moved: bool,
    began_ms: Millis,
    /// The applied index and the reclaimable bytes when it began.
    index: Index,
    reclaimable_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Setback {
    until_ms: Millis,
    /// The applied index when the sweep began.
    index: Index,
    /// What was still reclaimable after it.
    left_bytes: usize,
}

impl Setback {
    fn allows_sweep(&self, reclaimable_bytes: usize, index: Index, now_ms: Millis) -> bool {
        reclaimable_bytes / 2 > self.left_bytes || (now_ms >= self.until_ms && index != self.index)
    }
}

impl Defragmenter {
    pub(crate) fn new() -> Self {
        Self {
            trimmer: Trimmer::default(),
            next_check_ms: 0,
            was_short: false,
            sweep: None,
            setback: None,
        }
    }

    /// Measures, and runs a slice, if either is due. Returns whether it ran a slice.
    #[inline]
    pub(crate) fn work_if_due(
        &mut self,
        machine: &mut StateMachine,
        settings: &DefragSettings,
        shared: &Shared,
        now_ms: Millis,
    ) -> bool {
        // A cache waits for this check before it shrinks.
        let is_short = shared.raft.is_short_of_memory.load(Relaxed);
        if now_ms >= self.next_check_ms || is_short != self.was_short {
            self.was_short = is_short;
            let start = Instant::now();
            reclaim::observe(&mut machine.engine);
            self.check(machine, settings, shared, now_ms);
            let bytes = self.sweep.as_ref().and_then(|it| it.urgent_bytes).unwrap_or(0);
            let is_wanted = is_short || shared.apply.is_compressing_store();
            shared.apply.set_reclaiming_bytes(is_wanted.then_some(bytes as u64));
            self.next_check_ms = now_ms + CHECK_MS.max(millis(start.elapsed() * CHECK_TIME_FACTOR));
        }
        let Some(sweep) = self.sweep.as_mut().filter(|it| Instant::now() >= it.next_slice_at)
        else {
            return false;
        };
        if sweep.run(&mut machine.engine.keyspace, &shared.apply.defrag) {
            let left_bytes = SparsePages::survey().reclaimable_bytes();
            self.setback = sweep.setback(left_bytes, now_ms);
            self.end_sweep(shared, now_ms);
        }
        true
    }

    #[cold]
    fn check(
        &mut self,
        machine: &StateMachine,
        settings: &DefragSettings,
        shared: &Shared,
        now_ms: Millis,
    ) {
        let keyspace = &machine.engine.keyspace;
        let resident = gauge::resident().saturating_sub(gauge::spare_bytes()) as usize;
        let data = keyspace.memory();
        let sizes = Sizes { resident, data, maxmemory: keyspace.bound() };
        if shared.apply.has_cluster_settings.load(Relaxed) {
            let limit = shared.ledger.pools().limit() as usize;
            sys::allow_huge_pages(self.trimmer.allows_huge_pages(sizes, limit, *HUGE_PAGE_BYTES));
        }
        if self.trimmer.should_purge(sizes, now_ms) {
            shared.raft.memory_returns.fetch_add(1, Relaxed);
        }
        // A reply is copied as it grows, and keeps a margin.
        let wanted = 3 * shared.net.pressure.parked_bytes.load(Relaxed) as u64;
        let is_awaited = wanted > 0 && shared.ledger.stage_with(wanted) >= Stage::Short;
        if !settings.is_enabled && !is_awaited {
            return self.end_sweep(shared, now_ms);
        }
        // Pages may be partly untouched, so the survey can promise more than is resident.
        let excess = resident.saturating_sub(data);
        let is_needed = is_awaited
            || (keyspace.can_make_room() || shared.apply.is_compressing_store())
                && (shared.ledger.stage_with(keyspace.reservations().bytes() as u64)
                    >= Stage::Tight
                    || shared.net.pressure.displacing_bytes.load(Relaxed) > 0);
        if self.sweep.is_none()
            && !is_needed
            && (data == 0 || effort(settings, excess, data).is_none())
        {
            return;
        }
        let pages = SparsePages::survey();
        let (reclaimable_bytes, index) = (pages.reclaimable_bytes(), machine.applied_index());
        let (gain, step) = (reclaimable_bytes.min(excess), shared.ledger.pools().step() as usize);
        let is_urgent = is_needed && gain >= step;
        // The last sweep may have gained little only because eviction kept making new holes.
        self.setback.take_if(|it| is_urgent && reclaimable_bytes >= it.left_bytes + step);
        let effort = effort(settings, gain, data).or(is_urgent.then_some(URGENT_EFFORT));
        if let Some(sweep) = &mut self.sweep {
            // The effort does not fall with progress, or the end of a sweep would take very long.
            let highest = settings.efforts[0].max(settings.efforts[1]) as u32;
            sweep.effort = sweep.effort.max(effort.unwrap_or(0)).min(highest);
            sweep.pages = pages;
        } else if let Some(effort) = effort
            && self.setback.is_none_or(|it| it.allows_sweep(reclaimable_bytes, index, now_ms))
        {
            self.sweep = Some(Sweep::begin(pages, effort, index, now_ms));
        }
        if let Some(sweep) = &mut self.sweep {
            sweep.urgent_bytes = is_urgent.then_some(gain);
            sweep.effort = sweep.effort.max(if is_urgent { URGENT_EFFORT } else { 0 });
            shared.apply.defrag.effort.store(sweep.effort.into(), Relaxed);
            shared.apply.defrag.current_ms.store(now_ms - sweep.began_ms, Relaxed);
        }
    }

    fn end_sweep(&mut self, shared: &Shared, now_ms: Millis) {
        let Some(sweep) = self.sweep.take() else { return };
        let status = &shared.apply.defrag;
        status.effort.store(0, Relaxed);
        status.current_ms.store(0, Relaxed);
        status.finished_ms.fetch_add(now_ms - sweep.began_ms, Relaxed);
        if sweep.has_moved {
            shared.raft.memory_returns.fetch_add(1, Relaxed);
        }
    }
}

impl Sweep {
    fn begin(pages: SparsePages, effort: u32, index: Index, now_ms: Millis) -> Self {
        Self {
            cursor: DefragCursor::default(),
            reclaimable_bytes: pages.reclaimable_bytes(),
            pages,
            effort,
            urgent_bytes: None,
            next_slice_at: Instant::now(),
            cpu_time: Duration::ZERO,
            has_moved: false,
            began_ms: now_ms,
            index,
        }
    }

    /// Returns whether the sweep has reached the end of the keyspace. A busy pass takes far longer
    /// than a slice, so an urgent sweep needs several in a row to get its share of the time.
    fn run(&mut self, keyspace: &mut Keyspace, status: &DefragStatus) -> bool {
        let end = Instant::now() + URGENT_RUN;
        while !self.run_slice(keyspace, status) {
            if self.urgent_bytes.is_none() || !(self.next_slice_at..end).contains(&Instant::now()) {
                return false;
            }
        }
        true
    }

    fn run_slice(&mut self, keyspace: &mut Keyspace, status: &DefragStatus) -> bool {
        let start = Instant::now();
        let (is_complete, has_moved) = run_slice(keyspace, &mut self.cursor, &self.pages, status);
        self.has_moved |= has_moved;
        let took = start.elapsed();
        self.cpu_time += took;
        let late = start.saturating_duration_since(self.next_slice_at).min(CATCH_UP);
        self.next_slice_at = start + took * 100 / self.effort - late;
        is_complete
    }

    /// `None` if the sweep has reclaimed at least a quarter of what it set out to.
    fn setback(&self, left_bytes: usize, now_ms: Millis) -> Option<Setback> {
        let until_ms = now_ms + PAUSE_MS_MIN.max(millis(self.cpu_time * PAUSE_TIME_FACTOR));
        let gained_little = !self.has_moved || left_bytes > self.reclaimable_bytes / 4 * 3;
        gained_little.then_some(Setback { until_ms, index: self.index, left_bytes })
    }
}

/// Returns whether the cursor has reached the end of the keyspace, and whether a block was moved.
pub(super) fn run_slice(
    keyspace: &mut Keyspace,
    cursor: &mut DefragCursor,
    pages: &SparsePages,
    status: &DefragStatus,
) -> (bool, bool) {
    let is_sparse = |address, bytes| pages.contains(address, bytes);
    let mut defrag = Defrag::new(&is_sparse, SLICE_UNITS);
    let is_complete = keyspace.defragment(cursor, &mut defrag);
    status.hits.fetch_add(defrag.hits, Relaxed);
    status.misses.fetch_add(defrag.misses, Relaxed);
    status.key_hits.fetch_add(defrag.key_hits, Relaxed);
    status.key_misses.fetch_add(defrag.key_misses, Relaxed);
    (is_complete, defrag.hits > 0)
}

/// The percentage of CPU time that `reclaimable_bytes` are worth; `None` below the thresholds.
fn effort(settings: &DefragSettings, reclaimable_bytes: usize, data_bytes: usize) -> Option<u32> {
    let DefragSettings { ignore_bytes, thresholds: [lower, upper], efforts: [min, max], .. } =
        *settings;
    let percent = reclaimable_bytes.saturating_mul(100) / data_bytes.max(1);
    if reclaimable_bytes < ignore_bytes.max(1) || percent < lower {
        return None;
    }
    let span = max.saturating_sub(min);
    let above = if percent >= upper { span } else { span * (percent - lower) / (upper - lower) };
    Some((min + above) as u32)
}

fn millis(duration: Duration) -> Millis {
    duration.as_millis() as Millis
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    const MB: usize = 1 << 20;

    #[test]
    fn the_effort_rises_from_the_lower_threshold_to_the_upper() {
        let defaults = Settings::default().tunables().defrag;
        let efforts = [49, 50, 150, 250, 9000].map(|it| effort(&defaults, it * MB, 1000 * MB));
        assert_eq!(efforts, [None, Some(5), Some(15), Some(25), Some(25)]);
        assert_eq!([3, 4].map(|it| effort(&defaults, it * MB, MB)), [None, Some(25)]);
        // Each setting is checked on its own, so the pairs may be in any order.
        for thresholds in [[0, 0], [50, 10]] {
            let odd = DefragSettings { ignore_bytes: 0, thresholds, efforts: [9, 2], ..defaults };
            assert_eq!([0, MB].map(|it| effort(&odd, it, MB)), [None, Some(9)]);
        }
    }

    #[test]
    fn a_sweep_that_gains_little_is_repeated_only_if_there_is_a_reason() {
        let mut sweep = Sweep::begin(SparsePages::default(), 25, Index(7), 0);
        sweep.reclaimable_bytes = 100 * MB;
        assert!(sweep.setback(0, 0).is_some(), "the gain is not due to the sweep");
        (sweep.has_moved, sweep.cpu_time) = (true, Duration::from_secs(1));
        assert!(sweep.setback(75 * MB, 0).is_none());
        let setback = sweep.setback(80 * MB, 1000).unwrap();
        for (megabytes, index, now_ms, is_allowed) in [
            (80, 7, 99_000, false),
            (80, 8, 16_999, false),
            (80, 8, 17_000, true),
            (161, 7, 1000, true),
        ] {
            assert_eq!(setback.allows_sweep(megabytes * MB, Index(index), now_ms), is_allowed);
        }
    }
}
