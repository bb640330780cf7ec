//! What a follower costs the others, as the leader sees it. The leader waits for more than a
//! quorum in two cases: commits wait for the holders of read leases, and flow control waits for
//! all voters.

use super::timers::{Backoff, Debounce, Time};
use super::{BEHIND_UNITS, Member};
use crate::numbers::{Index, Millis};
use crate::raft::Raft;
use crate::raft::progress::{Progress, ProgressState};
use crate::raft::role::Role;

/// On average, a lease holder may acknowledge this fraction of a unit later than a quorum does, in
/// addition to its usual round trip and half as much jitter.
const LATENESS_SHARE: Millis = 40;

/// A member that is not busy, and yet is this late most of the time, has a saturated link.
const QUEUED_MS: Millis = 2;

/// Flow control may wait for a voter two thirds of the time, with this many units of slack.
const HELD_UNITS: Millis = 2;

/// Waits that clients notice, of more than an eighth of a unit, may take only this fraction of the
/// time, with one unit of slack.
const STALLED_SHARE: Millis = 16;

/// For how many units a verdict outlasts its cause: the first time, and after many relapses.
const PROBATION_UNITS: (Millis, Millis) = (10, 80);

#[derive(Debug, Default)]
pub(super) struct Drag {
    /// The lateness above the allowance, integrated over time.
    lateness: u64,
    queued: Debounce,
    late: Backoff,
    /// The slack used up by all waits and, times [`STALLED_SHARE`], by the long ones.
    held_ms: Millis,
    stalled: u64,
    /// The length of the current wait.
    stretch_ms: Millis,
    /// The least lag since the member was last silent, busy, joining or out of step. Lag from such
    /// a time says nothing about its speed.
    least_lag_ms: Option<Millis>,
    /// Why it was first found to be too slow, as a clause for the log.
    pub(crate) verdict: Option<&'static str>,
    too_slow: Backoff,
}

pub(super) fn measure(members: &mut [Member], raft: &Raft, time: Time) {
    let Role::Leader(leader) = &raft.role else {
        return members.iter_mut().for_each(|it| it.drag = Drag::default());
    };
    let quorum = raft.quorum_index(leader);
    let age_ms = |after: Index| {
        raft.log.get(after.next()).map_or(0, |it| raft.log_time_ms().saturating_sub(it.at_ms))
    };
    for member in members {
        let Some(peer) = leader.peers.iter().find(|it| it.id == member.id) else { continue };
        let follows =
            peer.state == ProgressState::Replicate && raft.configuration().may_serve(peer.id);
        // The lease of a silent member expires anyway.
        let counts = follows && !member.is_behind && is_heard(peer, raft, time.unit_ms / 2);
        let late_ms = age_ms(peer.match_index)
            .saturating_sub(age_ms(quorum) + member.path.usual_ms() * 3 / 2);
        let is_idle = member.vitals.is_some_and(|it| !it.load.is_busy());
        member.drag.queued.update(counts && is_idle && late_ms >= QUEUED_MS, time, 2);
        member.drag.add_lateness(if counts { late_ms } else { 0 }, time);

        let holds = !peer.is_busy && raft.is_held_only_by(peer, quorum);
        let lag_ms = (follows && !peer.is_busy && member.fresh_vitals(time).is_some())
            .then_some(member.lag_ms);
        let has_caught_up = follows && !member.is_behind && !member.starved.is_on();
        let drag = &mut member.drag;
        let has_held = drag.add_hold(holds, time);
        if drag.has_fallen_behind(lag_ms, time) || has_held {
            drag.verdict.get_or_insert(if has_held { "it held up writes" } else { "its lag grew" });
            start_probation(&mut drag.too_slow, time);
        } else if member.starved.is_on() && follows {
            drag.verdict.get_or_insert("it was starved");
        } else if has_caught_up && !drag.too_slow.is_waiting(time.now_ms) {
            drag.verdict.take_if(|_| !raft.is_beyond_lag_limit(peer));
        }
    }
}

fn is_heard(peer: &Progress, raft: &Raft, within_ms: Millis) -> bool {
    peer.last_heard_ms.is_some_and(|ms| raft.now.monotonic_ms < ms + within_ms)
}

fn start_probation(backoff: &mut Backoff, time: Time) {
    backoff.start(time.now_ms, PROBATION_UNITS.0 * time.unit_ms, PROBATION_UNITS.1 * time.unit_ms);
}

impl Drag {
    pub(crate) fn is_late(&self, time: Time) -> bool {
        self.late.is_waiting(time.now_ms)
    }

    pub(crate) fn is_too_slow(&self) -> bool {
        self.verdict.is_some()
    }

    /// The limit is about two stalls of half a unit in quick succession.
    fn add_lateness(&mut self, late_ms: Millis, time: Time) {
        let (unit_ms, limit) = (time.unit_ms, time.unit_ms.saturating_pow(2) / 6);
        let step_ms = time.step_ms.min(unit_ms / 8);
        let sum = self.lateness.saturating_add(late_ms.min(unit_ms / 4) * step_ms);
        self.lateness = sum.saturating_sub(unit_ms / LATENESS_SHARE * step_ms).min(limit);
        if self.lateness == limit || self.queued.is_on() {
            start_probation(&mut self.late, time);
        }
    }

    /// Returns whether flow control has waited for too long.
    fn add_hold(&mut self, holds: bool, time: Time) -> bool {
        // The follower is not to blame for a long pass of the leader.
        let step_ms = time.step_ms.min(time.unit_ms / 8);
        (self.held_ms, self.stretch_ms) = match holds {
            true => (self.held_ms + step_ms, self.stretch_ms + step_ms),
            false => (self.held_ms.saturating_sub(2 * time.step_ms), 0),
        };
        self.stalled = match self.stretch_ms > time.unit_ms / 8 {
            true => self.stalled + STALLED_SHARE * step_ms,
            false => self.stalled.saturating_sub(time.step_ms),
        };
        self.stalled / STALLED_SHARE > time.unit_ms * 7 / 8
            || self.held_ms > HELD_UNITS * time.unit_ms
    }

    fn has_fallen_behind(&mut self, lag_ms: Option<Millis>, time: Time) -> bool {
        self.least_lag_ms = lag_ms.map(|ms| self.least_lag_ms.map_or(ms, |least| least.min(ms)));
        let growth_ms = lag_ms.zip(self.least_lag_ms).map_or(0, |(ms, least_ms)| ms - least_ms);
        growth_ms > (BEHIND_UNITS + 1) * time.unit_ms
    }
}
