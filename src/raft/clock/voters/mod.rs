//! What time it is according to a majority of the voters.
//!
//! Each member reports its wall clock to the others. A report echoes the receiver's last one, as in
//! NTP, so the receiver knows between which two moments the clock was read. A delay or a pause only
//! widens those bounds, and can never look like a step.
//!
//! A clock is described by how far it is *ahead* of this member's monotonic clock, which stays the
//! same as time passes.

use std::ops::RangeInclusive;

use smallvec::SmallVec;

use super::ROUNDING_MICROS;
use crate::numbers::{MemberId, Millis};
use crate::raft::Now;

/// 2026-01-01. A clock that shows an earlier time has not been set, and has no vote.
pub(super) const EARLIEST_MS: Millis = 1_767_225_600_000;

/// A report counts for this long.
const REPORT_LIFETIME_MS: Millis = 1000;

/// A member slews toward its own clock while those of a majority are this close to it. An idle
/// member may take 100 ms to look at a report.
const AGREEMENT_MS: u64 = 250;

/// A smaller difference is slewed away, which takes at most ten seconds.
const STEP_MS_MIN: i64 = 1000;

/// For how long a majority must call for a step. It exceeds the lifetime of a report, so that one
/// machine's former error and another's present one do not add up to a majority.
const STEP_DELAY_MS: Millis = REPORT_LIFETIME_MS + 200;

/// These are built on every tick, which should not allocate.
type PerVoter<T> = SmallVec<[T; 8]>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClockReport {
    /// The sender's clocks.
    pub(crate) sent_ms: Millis,
    pub(crate) wall_ms: Millis,
    /// A time on the receiver's monotonic clock that precedes this report, or 0.
    pub(crate) echo_ms: Millis,
}

/// A majority of the clocks shows at least the first time, and a majority at most the second. If
/// all of an odd number are known exactly, both are the median.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Majority(i64, i64);

impl Majority {
    /// `known` has the bounds on some of `count` clocks. Returns `None` if they are too few.
    pub(crate) fn of(known: &[RangeInclusive<i64>], count: usize) -> Option<Self> {
        let sorted = |bound: fn(&RangeInclusive<i64>) -> &i64| {
            let mut all: PerVoter<_> = known.iter().map(|it| *bound(it)).collect();
            all.sort_unstable();
            all
        };
        let at_least = *sorted(RangeInclusive::start).iter().nth_back(count / 2)?;
        Some(Self(at_least, sorted(RangeInclusive::end)[count / 2]))
    }

    /// The time nearest to `ms` that no majority contradicts.
    pub(crate) fn nearest(self, ms: i64) -> i64 {
        ms.max(self.0).min(self.1)
    }
}

/// What a leader does about the cluster clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aim {
    /// Slew toward its own wall clock, which is the most precise that it has.
    OwnClock,
    /// Slew by this much, which may be nothing.
    Slew(i64),
    Step(i64),
}

struct Heard {
    from: MemberId,
    sent_ms: Millis,
    received_ms: Millis,
    ahead_ms: Option<RangeInclusive<i64>>,
}

#[derive(Default)]
pub(crate) struct VoterClocks {
    heard: Vec<Heard>,
    /// Since when a majority has called for a step, and in which direction.
    step_due: Option<(Millis, i64)>,
}

impl VoterClocks {
    /// Precondition: `now_ms` was read after the report arrived.
    pub(crate) fn on_report(&mut self, from: MemberId, report: ClockReport, now_ms: Millis) {
        let ClockReport { sent_ms, wall_ms, echo_ms } = report;
        let ahead = |read_ms: Millis| wall_ms as i64 - read_ms.min(now_ms) as i64;
        let ahead_ms = (wall_ms >= EARLIEST_MS).then(|| ahead(now_ms)..=ahead(echo_ms));
        self.heard.retain(|it| it.from != from);
        self.heard.push(Heard { from, sent_ms, received_ms: now_ms, ahead_ms });
    }

    /// Precondition: the monotonic clock was read before the wall clock.
    pub(crate) fn report(&self, to: MemberId, now: Now) -> ClockReport {
        let heard = self.heard.iter().find(|it| it.from == to);
        let echo_ms =
            heard.map_or(0, |it| it.sent_ms + now.monotonic_ms.saturating_sub(it.received_ms));
        ClockReport { sent_ms: now.monotonic_ms, wall_ms: now.unix_ms, echo_ms }
    }

    /// The bounds on the clocks that have a vote.
    fn known(&self, own: MemberId, voters: &[MemberId], now: Now) -> PerVoter<RangeInclusive<i64>> {
        let own_ms = now.unix_ms.wrapping_sub(now.monotonic_ms) as i64;
        let has_vote = voters.contains(&own) && now.unix_ms >= EARLIEST_MS;
        let others = self.heard.iter().filter(|it| voters.contains(&it.from));
        others
            .filter_map(|it| it.ahead_ms.clone())
            .chain(has_vote.then_some(own_ms..=own_ms))
            .collect()
    }

    /// What this member must add to its clock because a majority has outvoted it. `old_ms` is the
    /// previous result. A tie or a lost majority does not clear it, since a member passes through
    /// those before it becomes the only voter.
    ///
    /// Precondition: [`VoterClocks::judge`] has just dropped the old reports.
    pub(crate) fn correction_ms(
        &self,
        own: MemberId,
        voters: &[MemberId],
        now: Now,
        cluster_ms: Millis,
        old_ms: i64,
    ) -> i64 {
        let majority = Majority::of(&self.known(own, voters, now), voters.len());
        let Some(majority) = majority.filter(|_| voters.len() > 1) else { return old_ms };
        let ahead = |time_ms: Millis| time_ms.wrapping_sub(now.monotonic_ms) as i64;
        let error = |time_ms| majority.nearest(ahead(time_ms)).saturating_sub(ahead(now.unix_ms));
        let is_large = |ms: &i64| ms.unsigned_abs() > AGREEMENT_MS;
        let is_outvoted = old_ms != 0 || is_large(&error(now.unix_ms));
        // The bounds may be wide, and the cluster clock is the best guess within them.
        Some(error(cluster_ms)).filter(|ms| is_outvoted && is_large(ms)).unwrap_or(0)
    }

    /// Compares the cluster clock, which shows `cluster_ms`, with those of the voters. Call it
    /// many times per second.
    pub(crate) fn judge(
        &mut self,
        own: MemberId,
        voters: &[MemberId],
        now: Now,
        cluster_ms: Millis,
    ) -> Aim {
        let now_ms = now.monotonic_ms;
        self.heard.retain(|it| now_ms < it.received_ms + REPORT_LIFETIME_MS);
        let ahead = |time_ms: Millis| time_ms.wrapping_sub(now_ms) as i64;
        let (own_ms, cluster_ms) = (ahead(now.unix_ms), ahead(cluster_ms));
        let known = self.known(own, voters, now);
        let majority = Majority::of(&known, voters.len());
        let error_ms = majority.map_or(0, |it| it.nearest(cluster_ms).saturating_sub(cluster_ms));
        // Wide bounds confirm nothing, so both must be close.
        let is_close = |ms: &i64| ms.abs_diff(own_ms) <= AGREEMENT_MS;
        let agreeing = known.iter().filter(|it| is_close(it.start()) && is_close(it.end())).count();
        let is_confirmed = agreeing > voters.len() / 2;
        if error_ms.abs() < STEP_MS_MIN {
            self.step_due = None;
            // While the two agree, following its own clock only avoids errors of rounding.
            let is_in_step = error_ms == 0 && own_ms.abs_diff(cluster_ms) <= ROUNDING_MICROS / 1000;
            return if is_confirmed || is_in_step { Aim::OwnClock } else { Aim::Slew(error_ms) };
        }
        self.step_due.take_if(|(_, direction)| *direction != error_ms.signum());
        let (since_ms, _) = *self.step_due.get_or_insert((now_ms, error_ms.signum()));
        match now_ms >= since_ms + STEP_DELAY_MS {
            true if is_confirmed => Aim::Step(own_ms.saturating_sub(cluster_ms)),
            true => Aim::Step(error_ms),
            false => Aim::Slew(0),
        }
    }
}

#[cfg(test)]
mod tests;
