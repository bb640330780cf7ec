//! Records, reports and merges the access data that eviction goes by.

use crate::engine::keyspace::adaptive::{Adaptive, Population};
use crate::engine::keyspace::sharing::{self, Turnover, UsageReport};
use crate::engine::keyspace::usage::IDLE_TICK_MS;
use crate::engine::keyspace::{EntryRef, Keyspace};
use crate::numbers::Millis;

impl Keyspace {
    /// The usage bits for a key that is about to be inserted.
    #[inline]
    pub(super) fn usage_of_inserted(&mut self, database: u8, hash: u64) -> u64 {
        if self.usage.adaptive.is_none() {
            return self.usage.of_new();
        }
        self.tick_adaptive_if(Adaptive::count_insertion);
        self.usage.of_inserted(database, hash)
    }

    /// Counts the eviction of a key of this size that has just been removed.
    pub(in crate::engine) fn count_eviction(&mut self, database: u8, bytes: usize) {
        self.counters.count_eviction(database);
        let keys = self.adaptive_key_bytes().map_or(1, |mean| (bytes / mean).max(1));
        self.tick_adaptive_if(|adaptive| adaptive.count_eviction(keys, bytes));
    }

    /// The age below which an adaptive policy protects keys.
    pub(in crate::engine::keyspace) fn protected_ticks(&self) -> u32 {
        let Some(adaptive) = &self.usage.adaptive else { return 0 };
        let evictable_bytes =
            |it| self.memory_in(it).div_ceil(self.len(it).max(1)) * self.candidates(it);
        adaptive.protected_ticks(self.memory(), self.numbers().map(evictable_bytes).sum())
    }

    /// The mean size of a key, under an adaptive policy that considers sizes.
    pub(in crate::engine::keyspace) fn adaptive_key_bytes(&self) -> Option<usize> {
        let mean = || (self.memory() / self.databases.key_count().max(1)).max(1);
        self.usage.adaptive.is_some().then(mean)
    }

    /// Starts log entry `index`. Precondition: the log clock has not been moved to `at_ms` yet.
    #[inline]
    pub(in crate::engine) fn begin_usage(&mut self, index: u64, at_ms: Millis) {
        self.usage.begin(index, at_ms);
        let clock_ms = self.log_clock_ms();
        self.tick_adaptive_if(|_| clock_ms != 0 && at_ms / IDLE_TICK_MS > clock_ms / IDLE_TICK_MS);
    }

    #[inline]
    fn tick_adaptive_if(&mut self, is_due: impl FnOnce(&mut Adaptive) -> bool) {
        if self.usage.adaptive.as_deref_mut().is_some_and(is_due) {
            let keys = self.databases.key_count();
            let evictable = self.candidate_count();
            let bytes_max = self.bound().unwrap_or(usize::MAX);
            let population = Population { keys, evictable, bytes: self.memory(), bytes_max };
            let seconds = self.usage.now_ms() / 1000;
            self.usage.adaptive.iter_mut().for_each(|it| it.tick(population, seconds));
        }
    }

    /// The logical clock of the adaptive policy, if one is set. It is the same on all nodes.
    pub(crate) fn adaptive_clock(&self) -> Option<u64> {
        self.usage.adaptive.as_ref().map(|adaptive| adaptive.clock())
    }

    /// Restores the logical clock from a snapshot. Does nothing unless an adaptive policy is set.
    pub(crate) fn set_adaptive_clock(&mut self, clock: u64) {
        if let Some(adaptive) = &mut self.usage.adaptive {
            **adaptive = Adaptive::from_clock(clock);
        }
    }

    /// Advances the LRU clock. The replicated state does not depend on it.
    #[inline]
    pub(crate) fn move_usage_clock(&self, unix_ms: Millis) {
        self.usage.move_to(unix_ms);
    }

    /// Sets whether reads leave LRU/LFU data untouched. Returns the previous setting.
    #[inline]
    pub(crate) fn hide_usage(&self, hides: bool) -> bool {
        self.usage.hide(hides)
    }

    /// Seconds since the last access, or `None` under an LFU or adaptive policy.
    pub(crate) fn idle_seconds(&self, entry: EntryRef<'_>) -> Option<u64> {
        (!self.usage.counts).then(|| self.usage.idle_seconds(entry.stamp))
    }

    /// The logarithmic access counter, or `None` in LRU mode.
    pub(crate) fn use_counter(&self, entry: EntryRef<'_>) -> Option<u64> {
        self.usage.use_counter(entry.stamp)
    }

    /// Sets the idle time of a live key. Does nothing under an LFU or adaptive policy.
    pub(crate) fn set_idle_seconds(&self, database: u8, key: &[u8], seconds: u64) {
        if let Some(entry) = self.peek(database, key).filter(|_| !self.usage.counts) {
            self.usage.set_idle_seconds(entry.stamp, seconds);
        }
    }

    /// Sets the access counter of a live key. Does nothing in LRU mode.
    pub(crate) fn set_use_counter(&self, database: u8, key: &[u8], counter: u8) {
        if let Some(entry) = self.peek(database, key).filter(|_| self.usage.counts) {
            self.usage.set_counter(entry.stamp, counter);
        }
    }

    /// Whether local reads are reported.
    #[inline]
    pub(crate) fn shares_usage(&self) -> bool {
        self.sharing.is_enabled
    }

    /// The time that an access gets now.
    pub(crate) fn usage_clock_ms(&self) -> Millis {
        self.usage.now_ms()
    }

    /// Sets whether the following commands are reads that run on this node only.
    #[inline]
    pub fn set_local_reads(&mut self, are_local: bool) {
        self.usage.is_local = are_local;
    }

    pub(in crate::engine) fn are_reads_local(&self) -> bool {
        self.usage.is_local
    }

    /// Records that an access has changed a key's usage bits, unless all nodes have seen it.
    #[inline]
    pub(in crate::engine) fn report_usage(&self, database: u8, key: &[u8], change: (u64, u64)) {
        if self.sharing.is_enabled && self.usage.is_local {
            self.sharing.report(
                &self.usage,
                change,
                || self.turnover(),
                || (database, self.hash(key)),
            );
        }
    }

    #[cold]
    fn turnover(&self) -> Turnover {
        let keys = self.candidate_count() as u64;
        Turnover { keys, evicted: self.stats().evicted }
    }

    /// The reports recorded since the last [`Keyspace::clear_usage_reports`].
    #[inline]
    pub fn usage_reports(&mut self) -> &[UsageReport] {
        self.sharing.reports()
    }

    /// Discards the pending reports. Returns how many others did not fit since the last call.
    pub(crate) fn clear_usage_reports(&mut self) -> u64 {
        self.sharing.clear()
    }

    /// Merges another member's reports. Those for unknown databases or keys are ignored.
    pub fn merge_usage(&self, reports: &[UsageReport]) {
        sharing::merge(reports, &self.usage, &self.databases, &self.hasher);
    }
}
