//! A node's statistics: command counts, slow and large commands, latency, rates, MONITOR, and the
//! reports that INFO is built from. None of it is replicated.

pub(crate) mod activity;
pub(crate) mod commandlog;
pub(crate) mod counts;
pub(crate) mod durations;
pub(crate) mod key_search;
pub(crate) mod latency;
pub(crate) mod monitor;
pub(crate) mod prefixes;
pub(crate) mod rates;
pub(crate) mod redaction;
pub(crate) mod report;
pub(crate) mod sampling;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::config::Tunables;
use crate::engine::command::{lookup, stat_slot};
use crate::engine::state::timing::Thresholds;
use crate::node::host::clock::nanoseconds;

use activity::Activity;
use commandlog::{CommandLog, LogKind};
use counts::NetCounts;
use latency::Latency;
use monitor::Monitoring;
use rates::Rates;
use sampling::Sampling;

#[derive(Default)]
pub(crate) struct Observed {
    logs: [Mutex<CommandLog>; LogKind::ALL.len()],
    latency: Mutex<Latency>,
    rates: Mutex<Rates>,
    /// The counts of each net role.
    nets: Mutex<Vec<Arc<NetCounts>>>,
    recording: Recording,
    pub(crate) monitoring: Monitoring,
    pub(crate) sampling: Sampling,
    pub(crate) activity: Activity,
}

/// A copy of the settings that control what is recorded, for roles without access to the settings.
struct Recording {
    /// Negative disables the slow log.
    slow_micros: AtomicI64,
    /// Negative disables the log of large replies.
    reply_bytes: AtomicI64,
    /// 0 disables the latency monitor.
    spike_ms: AtomicU64,
    tracks: AtomicBool,
}

impl Default for Recording {
    /// Records nothing.
    fn default() -> Self {
        Self {
            slow_micros: AtomicI64::new(-1),
            reply_bytes: AtomicI64::new(-1),
            spike_ms: AtomicU64::new(0),
            tracks: AtomicBool::new(false),
        }
    }
}

impl Observed {
    /// Applies changed settings.
    pub(crate) fn set(&self, tunables: &Tunables) {
        let recording = &self.recording;
        recording.slow_micros.store(tunables.log_slower_than_micros, Ordering::Relaxed);
        recording.reply_bytes.store(tunables.log_reply_larger_than, Ordering::Relaxed);
        recording.spike_ms.store(tunables.latency_monitor_threshold_ms, Ordering::Relaxed);
        recording.tracks.store(tunables.latency_tracking, Ordering::Relaxed);
        for (log, len_max) in self.logs.iter().zip(tunables.command_log_len_max) {
            lock(log).set_len_max(len_max);
        }
    }

    /// The thresholds above which the engine reports a command for the command logs or the latency
    /// monitor.
    pub(crate) fn thresholds(&self) -> Thresholds {
        let slow = u64::try_from(self.recording.slow_micros.load(Ordering::Relaxed));
        let slow_nanos = slow.map_or(u64::MAX, |micros| micros.saturating_mul(1000));
        let spike_nanos = self.spike_ms().map_or(u64::MAX, |ms| ms.saturating_mul(1_000_000));
        let reply_bytes = usize::try_from(self.recording.reply_bytes.load(Ordering::Relaxed));
        Thresholds {
            nanos: slow_nanos.min(spike_nanos),
            reply_bytes: reply_bytes.unwrap_or(usize::MAX),
            tracks: self.recording.tracks.load(Ordering::Relaxed),
        }
    }

    /// Whether a command that took this long belongs in the slow log.
    pub(crate) fn is_slow(&self, nanos: u64) -> bool {
        let micros = self.recording.slow_micros.load(Ordering::Relaxed);
        u64::try_from(micros).is_ok_and(|micros| nanos / 1000 >= micros)
    }

    pub(crate) fn watches_spikes(&self) -> bool {
        self.spike_ms().is_some()
    }

    fn spike_ms(&self) -> Option<u64> {
        Some(self.recording.spike_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0)
    }

    pub(crate) fn log(&self, kind: LogKind) -> MutexGuard<'_, CommandLog> {
        lock(&self.logs[kind as usize])
    }

    pub(crate) fn latency(&self) -> MutexGuard<'_, Latency> {
        lock(&self.latency)
    }

    /// Records an event that took `nanos`, if that reaches the latency monitor's threshold.
    #[inline]
    pub(crate) fn note_latency(
        &self,
        event: &'static str,
        nanos: u64,
        unix_seconds: impl Fn() -> u64,
    ) {
        if let Some(spike_ms) = self.spike_ms()
            && nanos / 1_000_000 >= spike_ms
        {
            self.latency().note(event, nanos / 1_000_000, unix_seconds());
        }
    }

    pub(crate) fn rates(&self) -> MutexGuard<'_, Rates> {
        lock(&self.rates)
    }

    /// Creates the counts of a new net role.
    pub(crate) fn new_counts(&self) -> Arc<NetCounts> {
        let counts = Arc::<NetCounts>::default();
        lock(&self.nets).push(Arc::clone(&counts));
        counts
    }

    /// The combined counts of all net roles.
    pub(crate) fn counts(&self) -> counts::Counted {
        self.add_counts(counts::Counted::default())
    }

    pub(crate) fn add_counts(&self, mut counted: counts::Counted) -> counts::Counted {
        for net in lock(&self.nets).iter() {
            net.add_to(&mut counted);
        }
        counted
    }

    /// The longest time since any net role last ran its client housekeeping.
    pub(crate) fn net_silence(&self) -> Duration {
        lock(&self.nets).iter().map(|net| net.silence()).max().unwrap_or_default()
    }

    /// CONFIG RESETSTAT. The call itself is counted after the reset.
    pub(crate) fn reset_counts(&self) {
        let start = nanoseconds();
        let nets = lock(&self.nets);
        for net in nets.iter() {
            net.reset();
        }
        *self.rates() = Rates::default();
        if let Some(net) = nets.first() {
            let config = lookup(b"config").expect("invariant: the node knows CONFIG");
            let slot = stat_slot(config, Some(&&b"resetstat"[..]));
            let weight = net.call(slot, false);
            let nanos = nanoseconds().saturating_sub(start);
            net.time(slot, nanos, weight, self.thresholds().tracks);
        }
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No update leaves the data inconsistent, so a poisoned lock is safe to use.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
