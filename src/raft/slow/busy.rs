//! Tells a busy member from a slow one.
//!
//! A member is *occupied* while committed entries wait for its engine. That alone proves nothing:
//! it may be running its own clients' reads, or a slow entry that the leader has run before. It
//! counts as *busy* unless it was already behind, is starved of CPU, or takes several times as long
//! as the leader for the same entries. The lag of a busy member leads to no verdict and to no
//! error.
//!
//! Flow control counts bytes, which says little about time. So while a busy voter has a backlog of
//! work, the leader also *rests* in proportion to its own work. That costs a lightly loaded cluster
//! nothing, and lets every member that is not slow catch up with a saturated one.
//!
//! The leader waits for a busy member because a snapshot would lose the replies to its clients'
//! writes.

use std::collections::VecDeque;

use super::timers::Time;
use super::{BEHIND_UNITS, Local, Member, Monitor, SUSTAINED_UNITS, Vitals};
use crate::base::limits::BUSY_MS_MAX;
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::Raft;

/// A member is slow if it takes this many times as long as the leader.
const SLOWDOWN_MAX: Millis = 3;

/// A comparison starts over after this many units of work, so that it follows a change of speed.
const COMPARISON_UNITS: Millis = 4 * SUSTAINED_UNITS;

/// A member is occupied once an entry has waited, or a pass has taken, this fraction of a unit.
const WAIT_SHARE: Millis = 4;

/// The leader rests while a busy voter's backlog is more than this fraction of a unit of work.
const BACKLOG_SHARE: Millis = 2;

/// The leader's work is sampled at this fraction of a unit. The oldest samples are dropped.
const SAMPLE_SHARE: Millis = 8;
const SAMPLES_MAX: usize = 2048;

/// An index, and when it last changed.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    index: Index,
    since_ms: Millis,
}

impl Mark {
    fn follow(&mut self, index: Index, time: Time) {
        if index != self.index {
            *self = Self { index, since_ms: time.now_ms };
        }
    }

    fn age_ms(self, time: Time) -> Millis {
        time.now_ms - self.since_ms
    }
}

/// The progress of this member and of its leader.
#[derive(Debug, Default)]
pub(super) struct Workload {
    committed: Mark,
    /// An earlier commit index, which is replaced once it is applied.
    awaited: Mark,
    applied: Mark,
    occupied_until_ms: Millis,
    leader: LeaderWork,
    rest_ms: Millis,
    is_holding_back: bool,
}

impl Workload {
    /// Returns whether this member is occupied. That outlasts its cause, so that the next vitals
    /// report it.
    pub(crate) fn update(&mut self, raft: &Raft, local: &Local, time: Time) -> bool {
        self.is_holding_back = raft.rear_guard.is_holding_back;
        self.committed.follow(raft.commit_index(), time);
        self.applied.follow(local.applied, time);
        if local.applied >= self.awaited.index {
            self.awaited = Mark { index: raft.commit_index(), since_ms: time.now_ms };
        }
        let waited_ms = self.awaited.age_ms(time).max(time.step_ms);
        if waited_ms > time.unit_ms / WAIT_SHARE && local.is_up && !self.is_stuck(time) {
            self.occupied_until_ms = time.now_ms + time.unit_ms / 2;
        }
        time.now_ms < self.occupied_until_ms
    }

    /// Whether the engine waits for memory, or has been blocked for longer than any command should
    /// take.
    fn is_stuck(&self, time: Time) -> bool {
        self.is_holding_back
            || self.awaited.age_ms(time).min(self.applied.age_ms(time)) > BUSY_MS_MAX
    }
}

/// How long the leader had worked by the time that it had applied each index.
#[derive(Debug, Default)]
struct LeaderWork {
    id: Option<MemberId>,
    samples: VecDeque<(Index, Millis)>,
    latest: (Index, Millis),
}

impl LeaderWork {
    /// Returns the work since the last call.
    fn record(&mut self, &Vitals { applied, work_ms, .. }: &Vitals, time: Time) -> Millis {
        let (_, before_ms) = std::mem::replace(&mut self.latest, (applied, work_ms));
        let is_due = |last: &(_, Millis)| work_ms > last.1 + time.unit_ms / SAMPLE_SHARE;
        if self.samples.back().is_none_or(is_due) {
            if self.samples.len() == SAMPLES_MAX {
                self.samples.pop_front();
            }
            self.samples.push_back(self.latest);
        }
        work_ms.saturating_sub(before_ms)
    }

    /// A lower bound of the work up to `index`.
    fn before_ms(&self, index: Index) -> Option<Millis> {
        let earlier = self.samples.partition_point(|it| it.0 < index);
        Some(self.samples[earlier.checked_sub(1)?].1)
    }

    /// An upper bound of the work up to the entry that follows `index`.
    fn after_ms(&self, index: Index) -> Option<Millis> {
        let later = self.samples.get(self.samples.partition_point(|it| it.0 <= index));
        Some(later.unwrap_or(&self.latest)).filter(|it| it.0 > index).map(|it| it.1)
    }

    /// The work that awaits a member, apart from the entry that it may be running.
    fn backlog_ms(&self, applied: Index) -> Millis {
        self.after_ms(applied).map_or(0, |ms| self.latest.1.saturating_sub(ms))
    }
}

/// What this member knows about the engine of one member.
#[derive(Debug, Default)]
pub(super) struct Occupation {
    until_ms: Millis,
    /// All of its lag has built up while it was occupied, and working at a fair speed.
    is_excused: bool,
    /// Its work and the leader's at the start of the comparison.
    baseline_ms: Option<(Millis, Millis)>,
    pub(crate) is_busy: bool,
}

impl Occupation {
    pub(crate) fn extend(&mut self, time: Time) {
        self.until_ms = time.now_ms + BEHIND_UNITS * time.unit_ms;
    }

    fn is_on(&self, time: Time) -> bool {
        time.now_ms < self.until_ms
    }

    fn is_much_slower(&mut self, vitals: &Vitals, leader: &LeaderWork, time: Time) -> bool {
        let Some((own_ms, leader_ms)) = self.baseline_ms else {
            self.baseline_ms = leader.before_ms(vitals.applied).map(|ms| (vitals.work_ms, ms));
            return false;
        };
        // Nothing can be compared until the leader has reported some work.
        let Some(total_ms @ 1..) = leader.after_ms(vitals.applied) else { return false };
        let took_ms = vitals.work_ms.saturating_sub(own_ms);
        self.baseline_ms.take_if(|_| took_ms > COMPARISON_UNITS * time.unit_ms);
        took_ms > SLOWDOWN_MAX * total_ms.saturating_sub(leader_ms) + SUSTAINED_UNITS * time.unit_ms
    }
}

impl Member {
    fn judge_occupation(&mut self, leader: &LeaderWork, time: Time) {
        let state = &mut self.occupation;
        if !state.is_on(time) {
            return *state = Occupation::default();
        }
        let is_slow = self.vitals.is_some_and(|it| state.is_much_slower(&it, leader, time));
        state.is_excused = (state.is_excused || !self.is_behind) && !is_slow;
        state.is_busy = state.is_excused && !self.is_deprived && !self.drag.is_too_slow();
    }
}

impl Monitor {
    /// Sets the total time that this member has spent on entries. Call it before each tick.
    pub(crate) fn set_work_ms(&mut self, work_ms: Millis) {
        self.own.work_ms = work_ms;
    }

    /// A member whose only core is running a command sends keepalives instead of vitals.
    pub(crate) fn on_keepalive(&mut self, from: MemberId) {
        let senders = self.members.iter_mut().filter(|it| it.id == from);
        senders.for_each(|it| it.occupation.extend(self.time));
    }

    pub(crate) fn is_busy(&self, id: MemberId) -> bool {
        self.member(id).is_some_and(|it| it.occupation.is_busy)
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.workload.is_stuck(self.time)
    }

    /// Whether the leader should append no batches until the next tick.
    pub(crate) fn is_resting(&self) -> bool {
        self.workload.rest_ms > 0
    }

    pub(super) fn find_busy_members(&mut self, raft: &mut Raft) {
        let (time, id) = (self.time, raft.leader_id());
        let vitals = id.and_then(|id| self.member(id)?.vitals);
        let Workload { leader, rest_ms, .. } = &mut self.workload;
        if leader.id != id {
            *leader = LeaderWork { id, ..LeaderWork::default() };
            self.members.iter_mut().for_each(|it| it.occupation.baseline_ms = None);
        }
        let worked_ms = vitals.map_or(0, |it| leader.record(&it, time));
        let mut backlog_ms = 0;
        for member in &mut self.members {
            member.judge_occupation(leader, time);
            let is_busy = member.occupation.is_busy;
            let Some(peer) = raft.peer_mut(member.id) else { continue };
            raft.dirty |= std::mem::replace(&mut peer.is_busy, is_busy) != is_busy;
            if let Some(it) =
                member.vitals.filter(|_| is_busy && raft.configuration().is_voter(member.id))
            {
                backlog_ms = backlog_ms.max(leader.backlog_ms(it.applied));
            }
        }
        let owed_ms = (*rest_ms + SLOWDOWN_MAX * worked_ms).saturating_sub(time.step_ms);
        *rest_ms = match backlog_ms > time.unit_ms / BACKLOG_SHARE {
            true => owed_ms.min(SUSTAINED_UNITS * time.unit_ms),
            false => 0,
        };
    }

    /// Whether this member's requests can only be waiting their turn: the leader is alive, and the
    /// log either advances or waits for an engine.
    pub(super) fn is_cluster_working(&self, raft: &Raft) -> bool {
        let (time, leader) = (self.time, raft.leader_id().and_then(|id| self.member(id)));
        let is_occupied = |it: &Member| it.occupation.is_on(time);
        leader.is_some_and(|it| it.fresh_vitals(time).is_some() || is_occupied(it))
            && (self.workload.committed.age_ms(time) < time.unit_ms
                || self.members.iter().any(is_occupied))
            && !self.is_too_stale
    }
}
