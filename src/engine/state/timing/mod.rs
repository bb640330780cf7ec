//! Times commands, and selects those for the logs of slow commands and large replies.
//!
//! Reading the clock is a large part of the cost of a small command. So brief commands are timed in
//! runs of up to [`RUN_MAX`], and each is charged an equal share: totals are exact, but a single
//! command's time is the average of its run. All other commands are timed individually. So is every
//! command while the slow log threshold is below [`ALONE_NANOS_MIN`], for a while after a slow
//! run, and while HOTKEYS counts it.
//!
//! The node supplies the clock. Nothing here is replicated.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::hotkeys::{Session, Tracker};
use super::stats::{CommandStats, EngineStats};
use crate::engine::base::histogram::Histogram;
use crate::engine::command::batch::Command;
use crate::engine::command::{Traits, stat_slot};
use crate::engine::keyspace::SessionId;
use crate::numbers::Millis;

/// The most commands that share one measurement.
pub(crate) const RUN_MAX: usize = 32;

/// A command with more arguments is always timed individually.
const ARGUMENTS_BRIEF_MAX: usize = 64;

/// Below this slow log threshold every command is timed individually, since a run of brief commands
/// can take this long.
pub(crate) const ALONE_NANOS_MIN: u64 = 1_000_000;

/// How many commands are timed individually after a slow run.
const ALONE_AFTER_SLOW_RUN: u32 = 4096;

/// The time that individually timed commands take between two calls of the busy hook.
const BUSY_HOOK_NANOS: u64 = 5_000_000;

/// One in this many nested commands is timed.
const NESTED_SAMPLE: u64 = 8;

/// How many arguments the slow log keeps, and how many bytes of each, as in Redis.
const EXCERPT_ARGUMENTS_MAX: usize = 32;
const EXCERPT_BYTES_MAX: usize = 128;

/// The duration and reply size at which a command is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Thresholds {
    /// `u64::MAX` disables this threshold.
    pub(crate) nanos: u64,
    /// `usize::MAX` disables this threshold.
    pub(crate) reply_bytes: usize,
    /// Whether to keep latency histograms.
    pub(crate) tracks: bool,
}

impl Thresholds {
    pub(crate) const NONE: Self = Self { nanos: u64::MAX, reply_bytes: usize::MAX, tracks: false };
}

/// A command that was slow or had a large reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notable {
    /// Name and arguments, truncated by [`excerpt`].
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) nanos: u64,
    pub(crate) reply_bytes: usize,
    /// Whether the command has the `FAST` flag.
    pub(crate) is_fast: bool,
}

impl Notable {
    fn of(command: &Command<'_>, nanos: u64, reply_bytes: usize) -> Self {
        let spec = crate::engine::command::spec(command.id);
        let is_fast = spec.flags.contains(crate::engine::command::Flags::FAST);
        let name = command.name();
        let words = std::iter::once(&*name).chain(command.arguments.iter().copied());
        let words = excerpt(words, command.arguments.len() + 1);
        Self { words, nanos, reply_bytes, is_fast }
    }
}

/// The stopwatch of an engine.
#[derive(Clone, Debug)]
pub(crate) struct Timing {
    /// A monotonic clock in nanoseconds. Without one, nothing is timed.
    clock: Option<fn() -> u64>,
    thresholds: Thresholds,
    /// The current commands come from this node's clients.
    is_own: bool,
    /// The current commands are all timed individually.
    is_all_alone: bool,
    /// The current commands count for HOTKEYS.
    pub(in crate::engine) counts_keys: bool,
    pub(in crate::engine) hotkeys: Tracker,
    /// The duration of the last command that was timed individually.
    pub(in crate::engine) last_nanos: u64,
    /// The time up to which commands have been charged.
    pub(in crate::engine) mark: u64,
    pub(in crate::engine) busy_hook: fn(),
    nanos_since_hook: u64,
    run: [u16; RUN_MAX],
    run_len: usize,
    alone_left: u32,
    nested: u64,
    notable: Vec<Notable>,
    /// The local command that has blocked last, until the node takes it.
    pub(in crate::engine) blocked: Option<Notable>,
    /// The duration of the successful retry of each local client that has just been unblocked.
    pub(in crate::engine) retry_nanos: BTreeMap<SessionId, u64>,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            clock: None,
            thresholds: Thresholds::NONE,
            is_own: false,
            is_all_alone: false,
            counts_keys: false,
            hotkeys: Tracker::default(),
            last_nanos: 0,
            mark: 0,
            busy_hook: || {},
            nanos_since_hook: 0,
            run: [0; RUN_MAX],
            run_len: 0,
            alone_left: 0,
            nested: 0,
            notable: Vec::new(),
            blocked: None,
            retry_nanos: BTreeMap::new(),
        }
    }
}

impl Timing {
    pub(crate) fn set_clock(&mut self, clock: fn() -> u64) {
        self.clock = Some(clock);
    }

    pub(in crate::engine) fn is_own(&self) -> bool {
        self.is_own
    }

    /// Charges the time since the last measurement to no command.
    pub(in crate::engine) fn skip_elapsed(&mut self) {
        self.mark = self.clock.map_or(0, |clock| clock());
    }

    /// Decides whether the following commands count for HOTKEYS.
    #[inline]
    pub(in crate::engine) fn follow_hotkeys(&mut self, session: Option<&Session>, now_ms: Millis) {
        self.counts_keys = self.is_own && self.hotkeys.is_counting(session, now_ms);
        self.is_all_alone = self.counts_keys || self.thresholds.nanos < ALONE_NANOS_MIN;
    }

    #[inline]
    pub(crate) fn has_notable(&self) -> bool {
        !self.notable.is_empty()
    }

    /// The commands that have exceeded a threshold since the last call.
    #[inline]
    pub(crate) fn take_notable(&mut self) -> Vec<Notable> {
        std::mem::take(&mut self.notable)
    }
}

impl EngineStats {
    /// Starts timing consecutive commands.
    pub(in crate::engine) fn begin_timing(&mut self, is_own: bool, thresholds: Thresholds) {
        let timing = &mut self.timing;
        timing.is_own = is_own;
        timing.thresholds = thresholds;
        timing.run_len = 0;
        if let Some(clock) = timing.clock {
            timing.mark = clock();
        }
    }

    /// Charges the commands of the unfinished run.
    pub(in crate::engine) fn end_timing(&mut self) {
        if self.timing.run_len > 0 {
            self.end_run();
        }
    }

    /// Whether the next command is timed individually. If so, ends the current run.
    #[inline(always)]
    pub(in crate::engine) fn is_timed_alone(
        &mut self,
        command: &Command<'_>,
        traits: &Traits,
    ) -> bool {
        let timing = &self.timing;
        let alone = !traits.is_brief
            || command.arguments.len() > ARGUMENTS_BRIEF_MAX
            || timing.is_all_alone
            || timing.alone_left > 0;
        if timing.clock.is_none() {
            return false;
        }
        if alone && timing.run_len > 0 {
            self.end_run();
        }
        alone
    }

    /// Records a command that has just run.
    #[inline(always)]
    pub(in crate::engine) fn record_command(
        &mut self,
        command: &Command<'_>,
        traits: &Traits,
        alone: bool,
        reply_bytes: usize,
    ) {
        let timing = &mut self.timing;
        if timing.clock.is_none() {
            return;
        }
        let slot = traits.stat_slot(command.arguments.first());
        if alone {
            self.record_alone(command, slot, reply_bytes);
        } else {
            timing.run[timing.run_len] = slot;
            timing.run_len += 1;
            let is_large = reply_bytes >= timing.thresholds.reply_bytes && timing.is_own;
            if timing.run_len == RUN_MAX || is_large {
                self.end_run();
            }
            if is_large {
                self.record_notable(command, 0, reply_bytes);
            }
        }
    }

    fn record_alone(&mut self, command: &Command<'_>, slot: u16, reply_bytes: usize) {
        let nanos = self.elapsed();
        self.add(slot, nanos, 1);
        let timing = &mut self.timing;
        timing.last_nanos = nanos;
        timing.alone_left = timing.alone_left.saturating_sub(1);
        let thresholds = timing.thresholds;
        let is_notable = nanos >= thresholds.nanos || reply_bytes >= thresholds.reply_bytes;
        if is_notable && timing.is_own {
            self.record_notable(command, nanos, reply_bytes);
        }
        self.timing.nanos_since_hook += nanos;
        if self.timing.nanos_since_hook >= BUSY_HOOK_NANOS {
            self.timing.nanos_since_hook = 0;
            (self.timing.busy_hook)();
            self.timing.skip_elapsed();
        }
    }

    /// Nanoseconds since the last call.
    fn elapsed(&mut self) -> u64 {
        let timing = &mut self.timing;
        let Some(clock) = timing.clock else { return 0 };
        let now = clock();
        now.saturating_sub(std::mem::replace(&mut timing.mark, now))
    }

    /// Ends the run of brief commands and divides its time among them.
    fn end_run(&mut self) {
        let nanos = self.elapsed();
        let (run, len) = (self.timing.run, std::mem::take(&mut self.timing.run_len));
        let share = nanos / len as u64;
        for same in run[..len].chunk_by(|one, next| one == next) {
            self.add(same[0], share, same.len() as u64);
        }
        if nanos >= self.timing.thresholds.nanos {
            self.timing.alone_left = ALONE_AFTER_SLOW_RUN;
        }
    }

    #[inline]
    fn add(&mut self, slot: u16, nanos: u64, calls: u64) {
        let slot = usize::from(slot);
        self.commands[slot].nanos += nanos * calls;
        if self.timing.thresholds.tracks {
            self.histograms[slot].get_or_insert_default().record(nanos, calls);
        }
    }

    #[cold]
    fn record_notable(&mut self, command: &Command<'_>, nanos: u64, reply_bytes: usize) {
        self.timing.notable.push(Notable::of(command, nanos, reply_bytes));
    }

    /// Keeps a command that has blocked as its client sent it, since retries have other arguments.
    #[cold]
    pub(in crate::engine) fn record_blocked(&mut self, command: &Command<'_>, alone: bool) {
        if self.timing.is_own {
            let nanos = if alone { self.elapsed() } else { 0 };
            self.timing.blocked = Some(Notable::of(command, nanos, 0));
        }
    }

    /// Starts timing the retry of a blocked command.
    pub(in crate::engine) fn begin_retry(&mut self) -> u64 {
        self.end_timing();
        // A timer can cause a retry long after the last measurement.
        self.timing.skip_elapsed();
        self.timing.mark
    }

    /// Records a successful retry. `local` is its session if that is on this node.
    pub(in crate::engine) fn end_retry(
        &mut self,
        began: u64,
        command: &Command<'_>,
        local: Option<SessionId>,
    ) {
        self.end_group(began, command);
        if let Some(session) = local {
            self.timing.retry_nanos.insert(session, self.timing.mark.saturating_sub(began));
        }
    }

    /// Starts timing a transaction. Its commands are also timed separately.
    pub(in crate::engine) fn begin_group(&mut self) -> u64 {
        self.end_timing();
        self.timing.mark
    }

    /// Charges EXEC with the time of all its commands. The slow log lists the commands, not the
    /// EXEC.
    pub(in crate::engine) fn end_group(&mut self, began: u64, exec: &Command<'_>) {
        if self.timing.clock.is_some() {
            self.end_timing();
            self.elapsed();
            let slot = stat_slot(exec.id, exec.arguments.first());
            self.add(slot, self.timing.mark.saturating_sub(began), 1);
        }
    }

    /// The start time of a nested command, if it is sampled.
    pub(in crate::engine) fn begin_nested(&mut self) -> Option<u64> {
        let clock = self.timing.clock?;
        self.timing.nested += 1;
        self.timing.nested.is_multiple_of(NESTED_SAMPLE).then(clock)
    }

    pub(in crate::engine) fn end_nested(&mut self, began: Option<u64>, command: &Command<'_>) {
        if let (Some(began), Some(clock)) = (began, self.timing.clock) {
            let slot = stat_slot(command.id, command.arguments.first());
            self.add(slot, clock().saturating_sub(began), NESTED_SAMPLE);
        }
    }
}

impl CommandStats {
    pub fn add(&mut self, other: &Self) {
        self.calls += other.calls;
        self.failed += other.failed;
        self.rejected += other.rejected;
        self.nanos += other.nanos;
    }
}

/// Latency histograms, indexed by [`stat_slot`]. `None` until the command is first timed.
pub(crate) type Histograms = Vec<Option<Box<Histogram>>>;

/// Truncates a command for the slow log, in both the number and the length of its arguments.
/// `count` includes the command's name.
pub(crate) fn excerpt<'a>(args: impl Iterator<Item = &'a [u8]>, count: usize) -> Vec<Vec<u8>> {
    let kept = if count > EXCERPT_ARGUMENTS_MAX { EXCERPT_ARGUMENTS_MAX - 1 } else { count };
    let mut excerpt: Vec<Vec<u8>> = args.take(kept).map(|it| truncate(it).into_owned()).collect();
    if count > kept {
        excerpt.push(format!("... ({} more arguments)", count - kept).into_bytes());
    }
    excerpt
}

fn truncate(argument: &[u8]) -> Cow<'_, [u8]> {
    match argument.split_at_checked(EXCERPT_BYTES_MAX) {
        Some((head, rest)) if !rest.is_empty() => {
            let tail = format!("... ({} more bytes)", rest.len());
            Cow::Owned([head, tail.as_bytes()].concat())
        }
        _ => Cow::Borrowed(argument),
    }
}

#[cfg(test)]
mod tests;
