//! Per-key access data, for eviction, OBJECT IDLETIME and OBJECT FREQ.
//!
//! A read runs on one node only, and the others learn of it late or not at all (`sharing`). This
//! data therefore differs between nodes, and nothing in the replicated state may depend on it.
//!
//! Each entry has [`USAGE_BITS`] bits for it. Under an LFU policy, the low 8 bits hold Redis's
//! logarithmic counter and the rest hold the minute of its last update. The adaptive policies have
//! their own layout (`adaptive`). Otherwise the bits hold the second of the last access. Both
//! timestamps wrap around, making an idle key look recently accessed: after 12 days for LRU, and
//! after 68 hours for LFU.
//!
//! Under an LRM policy, only writes count as accesses. The bits then serve only OBJECT IDLETIME:
//! eviction goes by the keys' versions, which are exact and do not wrap around.

use std::cell::Cell;

use super::Stamp;
use super::adaptive::Adaptive;
use crate::base::random::Random;
use crate::engine::base::settings::{SettingKey, Settings};
use crate::numbers::Millis;

/// The bits of an entry's stamp that hold LRU/LFU data. The rest hold its version.
pub(crate) const USAGE_BITS: u32 = 20;
pub(super) const USAGE_MASK: u64 = (1 << USAGE_BITS) - 1;

const COUNTER_BITS: u32 = 8;
const COUNTER_MAX: u64 = (1 << COUNTER_BITS) - 1;
const MINUTES_MASK: u64 = USAGE_MASK >> COUNTER_BITS;

/// The initial LFU counter, which gives a new key a chance to be accessed again before it is
/// evicted.
const COUNTER_NEW: u64 = 5;

/// The table by key prefix counts a key as idle after an hour without an access. Under an adaptive
/// policy it also does once this share of the cache has been replaced, as a divisor.
const IDLE_SECONDS: u64 = 3600;
const IDLE_SHARE: usize = 5;

/// The adaptive clock also ticks with the log clock, so that a cache without insertions still
/// learns which keys are recent.
pub(super) const IDLE_TICK_MS: Millis = 10 * 60 * 1000;

/// The LRU clock, the LFU settings and the state of an adaptive policy.
pub(super) struct Usage {
    /// Seconds since the Unix epoch. Never decreases.
    seconds: Cell<u64>,
    /// In LRU mode, the usage bits for an entry that is accessed now.
    now_bits: Cell<u64>,
    /// The policy is LFU or adaptive.
    pub(crate) counts: bool,
    pub(crate) adaptive: Option<Box<Adaptive>>,
    pub(crate) evicts_by_size: bool,
    log_factor: u64,
    decay_minutes: u64,
    /// The policy is LRM.
    pub(crate) is_lrm: bool,
    /// CLIENT NO-TOUCH: the current client's commands do not count as accesses.
    is_hidden: Cell<bool>,
    /// Derived from `is_lrm` and `is_hidden`, so that an access tests only one flag.
    skips_reads: Cell<bool>,
    skips_writes: Cell<bool>,
    /// The current commands are reads that run on this node only.
    pub(crate) is_local: bool,
    /// The RNG states for probabilistic counter increments, for log entries and for local reads.
    entry_random: Cell<u64>,
    local_random: Cell<u64>,
}

impl Default for Usage {
    fn default() -> Self {
        Self {
            seconds: Cell::new(0),
            now_bits: Cell::new(0),
            counts: false,
            adaptive: None,
            evicts_by_size: true,
            log_factor: 10,
            decay_minutes: 1,
            is_lrm: false,
            is_hidden: Cell::new(false),
            skips_reads: Cell::new(false),
            skips_writes: Cell::new(false),
            is_local: false,
            entry_random: Cell::new(0),
            local_random: Cell::new(1),
        }
    }
}

/// The timestamp of an LFU counter.
fn minute_bits(seconds: u64) -> u64 {
    ((seconds / 60) & MINUTES_MASK) << COUNTER_BITS
}

/// Distinguishes keys of the same name in different databases.
fn key_id(database: u8, hash: u64) -> u64 {
    hash ^ u64::from(database) << 24
}

impl Usage {
    /// Starts a log entry. All nodes draw the same numbers for it: if each counted a write
    /// independently, [`Usage::merge`] would keep the luckiest result and inflate the counter.
    #[inline]
    pub(crate) fn begin(&self, index: u64, at_ms: Millis) {
        self.entry_random.set(index);
        self.move_to(at_ms);
    }

    #[inline]
    pub(crate) fn move_to(&self, unix_ms: Millis) {
        let seconds = unix_ms / 1000;
        if seconds > self.seconds.get() {
            self.seconds.set(seconds);
            self.now_bits.set(seconds & USAGE_MASK);
        }
    }

    /// The LRU clock, with a resolution of one second.
    pub(crate) fn now_ms(&self) -> Millis {
        self.seconds.get() * 1000
    }

    /// Applies new settings when the log clock is at `clock_ms`.
    pub(crate) fn follow_settings(&mut self, settings: &Settings, clock_ms: Millis) {
        let policy = settings.policy();
        if !policy.is_adaptive() {
            self.adaptive = None;
        } else if self.adaptive.is_none() {
            let seconds = clock_ms / 1000;
            let former_bits = if self.counts { minute_bits(seconds) } else { seconds & USAGE_MASK };
            self.adaptive = Some(Box::new(Adaptive::succeeding(former_bits)));
        }
        self.counts = policy.is_lfu() || policy.is_adaptive();
        self.is_lrm = policy.is_lrm();
        self.hide(self.is_hidden.get());
        self.evicts_by_size = settings.number(SettingKey::EvictBySize) != 0;
        self.log_factor = settings.amount(SettingKey::LfuLogFactor);
        self.decay_minutes = settings.amount(SettingKey::LfuDecayTime);
    }

    /// The usage bits for an entry without a history.
    #[inline]
    pub(crate) fn of_new(&self) -> u64 {
        match &self.adaptive {
            _ if !self.counts => self.now_bits.get(),
            Some(adaptive) => adaptive.with_counter(0),
            None => self.counter_bits(COUNTER_NEW),
        }
    }

    /// Records that a key has left the keyspace with these usage bits.
    #[inline]
    pub(crate) fn note_removal(&mut self, database: u8, hash: u64, bits: u64) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.removed(key_id(database, hash), bits);
        }
    }

    #[inline]
    pub(crate) fn hide(&self, hides: bool) -> bool {
        self.skips_reads.set(hides || self.is_lrm);
        self.skips_writes.set(hides && !self.is_lrm);
        self.is_hidden.replace(hides)
    }

    /// Records a read of an entry. Returns whether its bits have changed.
    #[inline]
    pub(crate) fn note_read(&self, stamp: &Stamp) -> bool {
        !self.skips_reads.get() && self.note(stamp)
    }

    #[inline]
    pub(crate) fn note_write(&self, stamp: &Stamp) {
        if !self.skips_writes.get() {
            self.note(stamp);
        }
    }

    #[inline]
    fn note(&self, stamp: &Stamp) -> bool {
        let bits = if self.counts { self.counted(stamp) } else { self.now_bits.get() };
        let is_changed = stamp.usage() != bits;
        // Skipping redundant stores keeps the cache line clean.
        if is_changed {
            stamp.set_usage(bits);
        }
        is_changed
    }

    /// Records an access on another node, which left the entry with `bits` there. The access is
    /// recent, so it gets this node's time: a timestamp from a clock that is slightly ahead would
    /// wrap around and look ancient.
    #[inline]
    pub(crate) fn merge(&self, stamp: &Stamp, bits: u64) {
        stamp.set_usage(match &self.adaptive {
            _ if !self.counts => self.now_bits.get(),
            Some(adaptive) => adaptive.merged(stamp.usage(), bits),
            None => self.counter_bits(self.counter(stamp).max(bits & COUNTER_MAX)),
        });
    }

    fn counter_bits(&self, counter: u64) -> u64 {
        minute_bits(self.seconds.get()) | counter
    }

    fn random(&self) -> u64 {
        let state = if self.is_local { &self.local_random } else { &self.entry_random };
        let pick = Random::new(state.get()).next();
        state.set(pick);
        pick
    }

    /// An entry's LFU counter, after applying the decay since its last update.
    fn counter(&self, stamp: &Stamp) -> u64 {
        let periods = self.idle_minutes(stamp).checked_div(self.decay_minutes).unwrap_or(0);
        (stamp.usage() & COUNTER_MAX).saturating_sub(periods)
    }

    /// Under an LFU policy, how many minutes ago an entry was last used.
    fn idle_minutes(&self, stamp: &Stamp) -> u64 {
        (self.seconds.get() / 60).wrapping_sub(stamp.usage() >> COUNTER_BITS) & MINUTES_MASK
    }

    /// The bits after one more access. The higher the counter, the less likely it is to be
    /// incremented. With the default LFU factor, 255 corresponds to about a million accesses.
    #[inline(never)]
    fn counted(&self, stamp: &Stamp) -> u64 {
        let pick = self.random();
        if let Some(adaptive) = &self.adaptive {
            return adaptive.accessed(stamp.usage(), pick);
        }
        let counter = self.counter(stamp);
        let above = counter.saturating_sub(COUNTER_NEW);
        let odds = above.saturating_mul(self.log_factor).saturating_add(1);
        // A number that increments a counter also increments all lower ones, so the counters of
        // different nodes converge.
        let grows = counter < COUNTER_MAX && pick.checked_mul(odds).is_some();
        self.counter_bits(counter + u64::from(grows))
    }

    /// How many seconds ago an entry was last used.
    pub(crate) fn idle_seconds(&self, stamp: &Stamp) -> u64 {
        self.seconds.get().wrapping_sub(stamp.usage()) & USAGE_MASK
    }

    /// Whether an entry has not been used lately; `None` if that is not recorded.
    pub(crate) fn is_idle(&self, stamp: &Stamp, data_bytes: usize) -> Option<bool> {
        Some(match &self.adaptive {
            _ if self.is_lrm => return None,
            _ if !self.counts => self.idle_seconds(stamp) >= IDLE_SECONDS,
            Some(adaptive) => {
                // The access may have been up to a tick before the end of its tick.
                let since = self.seconds.get().saturating_sub(IDLE_SECONDS - IDLE_TICK_MS / 1000);
                adaptive.is_unused_since(stamp.usage(), since, (data_bytes / IDLE_SHARE) as u64)?
            }
            None => self.idle_minutes(stamp) >= IDLE_SECONDS / 60,
        })
    }

    /// The eviction score of an entry. Higher scores are evicted first, and all fit in 32 bits.
    #[inline]
    pub(crate) fn eviction_score(
        &self,
        stamp: &Stamp,
        protected_ticks: u32,
        bytes: impl FnOnce() -> usize,
    ) -> u64 {
        match &self.adaptive {
            _ if !self.counts => self.idle_seconds(stamp),
            Some(adaptive) => adaptive.eviction_score(stamp.usage(), protected_ticks, bytes).into(),
            None => COUNTER_MAX - self.counter(stamp),
        }
    }

    /// The usage bits for a new key under an adaptive policy.
    #[inline]
    pub(crate) fn of_inserted(&mut self, database: u8, hash: u64) -> u64 {
        let random = self.random();
        let adaptive = self.adaptive.as_mut();
        adaptive.map_or(0, |adaptive| adaptive.inserted(key_id(database, hash), random))
    }

    pub(crate) fn use_counter(&self, stamp: &Stamp) -> Option<u64> {
        match &self.adaptive {
            Some(adaptive) => Some(adaptive.counter(stamp.usage())),
            None => self.counts.then(|| self.counter(stamp)),
        }
    }

    pub(crate) fn set_idle_seconds(&self, stamp: &Stamp, seconds: u64) {
        let longest = seconds.min(USAGE_MASK);
        stamp.set_usage(self.seconds.get().wrapping_sub(longest) & USAGE_MASK);
    }

    pub(crate) fn set_counter(&self, stamp: &Stamp, counter: u8) {
        stamp.set_usage(match &self.adaptive {
            Some(adaptive) => adaptive.with_counter(counter),
            None => self.counter_bits(counter.into()),
        });
    }
}
