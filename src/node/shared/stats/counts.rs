//! Counts the commands that a net role runs itself or rejects before they reach the engine, and
//! their errors.
//!
//! Each set of counters has a single writer, its net role, so an increment is a plain load and
//! store.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::lock;
use crate::engine::base::histogram::Histogram;
use crate::engine::command::stat_count;
use crate::engine::state::timing::Histograms;
use crate::engine::{CommandStats, count_error};
use crate::node::host::clock::nanoseconds;

/// The sampling interval for cheap commands. After the first [`TIMED_FIRST`] calls, only one call
/// in this many is timed, and its duration is weighted accordingly.
const SAMPLE: u64 = 16;
const TIMED_FIRST: u64 = 64 * SAMPLE;

pub(crate) struct NetCounts {
    /// Indexed by slot of the command table.
    commands: Box<[Count]>,
    /// Durations of the timed calls.
    histograms: Mutex<Histograms>,
    errors: Mutex<BTreeMap<String, u64>>,
    total_errors: AtomicU64,
    buffers: Mutex<BufferSizes>,
    /// When the buffer sizes were last updated. An idle role updates them too, so this serves as a
    /// heartbeat.
    buffers_updated_nanos: AtomicU64,
}

/// The sizes of client buffers in bytes, as of the net role's last update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BufferSizes {
    pub(crate) total: usize,
    pub(crate) input_max: usize,
    pub(crate) output_max: usize,
}

impl BufferSizes {
    /// Adds one client.
    pub(crate) fn add(&mut self, input: usize, output: usize) {
        self.total += input + output;
        self.input_max = self.input_max.max(input);
        self.output_max = self.output_max.max(output);
    }
}

#[derive(Default)]
struct Count {
    calls: AtomicU64,
    failed: AtomicU64,
    rejected: AtomicU64,
    nanos: AtomicU64,
}

/// The sums over all net roles.
pub(crate) struct Counted {
    pub(crate) commands: Vec<CommandStats>,
    pub(crate) histograms: Histograms,
    pub(crate) errors: BTreeMap<String, u64>,
    pub(crate) total_errors: u64,
    pub(crate) buffers: BufferSizes,
}

impl Default for Counted {
    fn default() -> Self {
        Self {
            commands: vec![CommandStats::default(); stat_count()],
            histograms: vec![None; stat_count()],
            ..Self::without_commands()
        }
    }
}

impl Counted {
    /// Sums only errors and buffers.
    pub(crate) fn without_commands() -> Self {
        Self {
            commands: Vec::new(),
            histograms: Vec::new(),
            errors: BTreeMap::new(),
            total_errors: 0,
            buffers: BufferSizes::default(),
        }
    }
}

impl Default for NetCounts {
    fn default() -> Self {
        let commands = std::iter::repeat_with(Count::default).take(stat_count());
        Self {
            commands: commands.collect(),
            histograms: Mutex::new(vec![None; stat_count()]),
            errors: Mutex::default(),
            total_errors: AtomicU64::new(0),
            buffers: Mutex::default(),
            buffers_updated_nanos: AtomicU64::new(0),
        }
    }
}

/// Only one role writes, so no update is lost.
#[inline]
fn add(counter: &AtomicU64, more: u64) {
    counter.store(counter.load(Relaxed) + more, Relaxed);
}

impl NetCounts {
    /// Counts the start of a call. Returns the weight to pass to [`Self::time`], or 0 if this call
    /// should not be timed.
    #[inline]
    pub(crate) fn call(&self, slot: u16, is_cheap: bool) -> u64 {
        let count = &self.commands[usize::from(slot)];
        let calls = count.calls.load(Relaxed);
        count.calls.store(calls + 1, Relaxed);
        match is_cheap {
            true if calls < TIMED_FIRST => 1,
            true if calls.is_multiple_of(SAMPLE) => SAMPLE,
            true => 0,
            false => 1,
        }
    }

    /// Records the duration of the last counted call, as if `weight` calls had taken that long.
    pub(crate) fn time(&self, slot: u16, nanos: u64, weight: u64, tracks: bool) {
        add(&self.commands[usize::from(slot)].nanos, nanos * weight);
        if tracks {
            let histograms = &mut *lock(&self.histograms);
            histograms[usize::from(slot)].get_or_insert_default().record(nanos, weight);
        }
    }

    /// Counts a command that ran and returned this error.
    #[cold]
    pub(crate) fn fail(&self, slot: u16, text: &str) {
        add(&self.commands[usize::from(slot)].failed, 1);
        self.error(text);
    }

    /// Counts a command that was rejected before it ran.
    #[cold]
    pub(crate) fn reject(&self, slot: u16, text: &str) {
        add(&self.commands[usize::from(slot)].rejected, 1);
        self.error(text);
    }

    /// Counts an error that belongs to no known command.
    #[cold]
    pub(crate) fn error(&self, text: &str) {
        add(&self.total_errors, 1);
        count_error(&mut lock(&self.errors), text);
    }

    pub(crate) fn set_buffers(&self, buffers: BufferSizes) {
        *lock(&self.buffers) = buffers;
        self.buffers_updated_nanos.store(nanoseconds(), Relaxed);
    }

    pub(crate) fn silence(&self) -> Duration {
        Duration::from_nanos(nanoseconds().saturating_sub(self.buffers_updated_nanos.load(Relaxed)))
    }

    pub(crate) fn add_to(&self, counted: &mut Counted) {
        for (count, sum) in self.commands.iter().zip(&mut counted.commands) {
            sum.add(&CommandStats {
                calls: count.calls.load(Relaxed),
                failed: count.failed.load(Relaxed),
                rejected: count.rejected.load(Relaxed),
                nanos: count.nanos.load(Relaxed),
            });
        }
        add_histograms(&mut counted.histograms, &lock(&self.histograms));
        for (code, count) in lock(&self.errors).iter() {
            *counted.errors.entry(code.clone()).or_default() += count;
        }
        counted.total_errors += self.total_errors.load(Relaxed);
        let BufferSizes { total, input_max, output_max } = *lock(&self.buffers);
        let buffers = &mut counted.buffers;
        buffers.total += total;
        buffers.input_max = buffers.input_max.max(input_max);
        buffers.output_max = buffers.output_max.max(output_max);
    }

    pub(crate) fn reset(&self) {
        for count in &self.commands {
            for counter in [&count.calls, &count.failed, &count.rejected, &count.nanos] {
                counter.store(0, Relaxed);
            }
        }
        lock(&self.histograms).fill(None);
        lock(&self.errors).clear();
        self.total_errors.store(0, Relaxed);
    }
}

pub(crate) fn add_histograms(sums: &mut Histograms, more: &Histograms) {
    for (sum, more) in sums.iter_mut().zip(more) {
        if let Some(more) = more {
            let sum: &mut Box<Histogram> = sum.get_or_insert_default();
            sum.add(more);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cheap_commands_are_timed_by_weighted_samples() {
        let counts = NetCounts::default();
        let weights = |count: u64| (0..count).map(|_| counts.call(3, true)).collect::<Vec<_>>();
        assert_eq!(weights(TIMED_FIRST), vec![1; TIMED_FIRST as usize]);
        let sampled = weights(3 * SAMPLE);
        assert_eq!(sampled.iter().sum::<u64>(), 3 * SAMPLE);
        assert_eq!(sampled.iter().filter(|weight| **weight > 0).count(), 3);
        assert_eq!((0..10).map(|_| counts.call(4, false)).sum::<u64>(), 10);
        counts.time(3, 100, SAMPLE, true);
        counts.time(4, 7, 1, false);
        counts.fail(4, "ERR no");
        counts.reject(4, "NOAUTH no");
        counts.error("ERR never heard of");
        counts.error("ERR\r\nraft_state:up of a script");
        let mut counted = Counted::default();
        counts.add_to(&mut counted);
        counts.add_to(&mut counted);
        let of = counted.commands[4];
        assert_eq!((of.calls, of.failed, of.rejected, of.nanos), (20, 2, 2, 14));
        assert_eq!(counted.commands[3].nanos, 2 * 100 * SAMPLE);
        assert_eq!(counted.histograms[3].as_ref().unwrap().total(), 2 * SAMPLE);
        assert!(counted.histograms[4].is_none());
        assert_eq!((counted.errors.len(), counted.errors["ERR"]), (2, 6));
        assert_eq!(counted.total_errors, 8);
        counts.reset();
        let mut counted = Counted::default();
        counts.add_to(&mut counted);
        assert_eq!((counted.commands[4], counted.total_errors), (CommandStats::default(), 0));
    }
}
