//! Supplies consensus with the time of the log clock, and keeps the cluster clock at the time of
//! a majority of the voters.

use std::sync::atomic::Ordering;

use super::member::MemberState;
use crate::base::limits::SLOT_DELETION_PAUSE_MS_MAX;
use crate::level::{DELETIONS, Feature, STEPS_BACK, STEPS_FORWARD};
use crate::node::host::clock::{Machine, Reading};
use crate::node::shared::Shared;
use crate::node::shared::status::{ApplyStatus, RaftStatus};
use crate::numbers::{Index, Millis, Seq};
use crate::raft::{Aim, LogClock, Now, Raft};

/// What a leader slews the log clock toward: one of the machine's clocks, plus some milliseconds.
#[derive(Clone, Copy)]
enum Target {
    Wall(i64),
    Monotonic(i64),
}

pub(super) struct Timekeeper {
    machine: Machine,
    /// The current time of the log clock.
    log_ms: Millis,
    /// The machine's clocks at the same instant, once this node is a member.
    reading: Option<Now>,
    target: Target,
    /// By how much a majority, of the voters or of the listed nodes at the bootstrap, has outvoted
    /// this machine's clock since it last jumped. It applies while this node is the only voter, as
    /// after a forced recovery or while it loads a backup.
    correction_ms: i64,
    /// The applied index when the last tick entry was appended.
    ticked_after: Index,
    /// The deletion step that is in flight, and when it was appended.
    deletion: Option<(Index, Millis)>,
    next_deletion_ms: Millis,
}

impl Timekeeper {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            machine: Machine::default(),
            log_ms: now.unix_ms,
            reading: None,
            target: Target::Wall(0),
            correction_ms: 0,
            ticked_after: Index::ZERO,
            deletion: None,
            next_deletion_ms: 0,
        }
    }

    /// Makes a new cluster start this far ahead of the machine's clock.
    pub(crate) fn correct(&mut self, correction_ms: i64, status: &RaftStatus) {
        // The load of a backup begins before the first tick.
        status.clock_offset_ms.store(correction_ms, Ordering::Relaxed);
        (self.correction_ms, self.target) = (correction_ms, Target::Wall(correction_ms));
    }

    /// A reading of the machine's clocks, with the correction.
    pub(crate) fn corrected(&self, now: Now) -> Now {
        Now { unix_ms: now.unix_ms.saturating_add_signed(self.correction_ms), ..now }
    }

    /// Sets the time of consensus for this turn, with the log clock in place of the wall clock.
    ///
    /// Call it once all input of the turn has arrived. It reads the clocks itself, because the
    /// process may have been paused since `now`. A follower would count that pause twice, and a
    /// leader would backdate its entries. Either would end leases early.
    pub(crate) fn advance(
        &mut self,
        raft: &mut Raft,
        clock: &mut LogClock,
        status: &RaftStatus,
        now: Now,
    ) {
        let (reading, last_at_ms) = (Reading::after(now), raft.last_at_ms());
        self.reading = Some(reading.now);
        let unix_ms = match self.target {
            Target::Wall(ms) => reading.now.unix_ms.saturating_add_signed(ms),
            Target::Monotonic(ms) => reading.now.monotonic_ms.saturating_add_signed(ms),
        };
        let target = Now { unix_ms, ..reading.now };
        self.log_ms = match raft.is_leader() {
            true => clock.lead(target, last_at_ms),
            false => clock.follow(target, last_at_ms),
        };
        // Without an entry, the log clock is only this machine's wall clock.
        status.log_ms.store(if last_at_ms > 0 { self.log_ms } else { 0 }, Ordering::Relaxed);
        raft.set_now(Now { unix_ms: self.log_ms, ..now });
        raft.set_micros(reading.micros);
    }

    /// Reports jumps of the wall clock, and compares the cluster clock with those of the voters.
    pub(crate) fn tick(&mut self, member: &mut MemberState, shared: &Shared, now: Now) {
        let (status, raft) = (&shared.raft, &mut member.raft);
        if let Some(jump_ms) = self.machine.look(now) {
            status.clock_jumps.fetch_add(1, Ordering::Relaxed);
            self.correction_ms = 0;
            log::warn!(
                "the clock of this machine has jumped by {:+.1} s; the cluster clock follows \
                 only a majority of the voters",
                jump_ms as f64 / 1000.0
            );
        }
        let Some(reading) = self.reading else { return };
        let steps_ms = raft.announced(STEPS_FORWARD).0 as i64 - raft.announced(STEPS_BACK).0 as i64;
        let cluster_ms = self.log_ms.saturating_add_signed(steps_ms);
        let offset_ms = cluster_ms.wrapping_sub(reading.unix_ms) as i64;
        status.clock_offset_ms.store(offset_ms, Ordering::Relaxed);
        if raft.last_at_ms() == 0 {
            return;
        }
        let (voters, clocks) = (&raft.configuration().voters, &mut member.voter_clocks);
        let (own, applied_ms) = match voters.len() {
            1 => (self.corrected(reading), self.correction_ms),
            _ => (reading, 0),
        };
        let ahead_ms = self.log_ms.wrapping_sub(own.monotonic_ms) as i64;
        let aim = clocks.judge(raft.id(), voters, own, cluster_ms);
        self.correction_ms =
            clocks.correction_ms(raft.id(), voters, reading, cluster_ms, self.correction_ms);
        self.target = match aim {
            Aim::OwnClock => Target::Wall(applied_ms - steps_ms),
            Aim::Step(step_ms) if shared.level().has(Feature::ClockSteps) => {
                announce_step(raft, &shared.apply, step_ms);
                Target::Monotonic(ahead_ms)
            }
            Aim::Slew(by_ms) | Aim::Step(by_ms) => {
                Target::Monotonic(ahead_ms.saturating_add(by_ms))
            }
        };
    }

    /// The time until this member may have to append an entry of its own.
    pub(crate) fn until_deadline_ms(&self, raft: &Raft, apply: &ApplyStatus) -> Millis {
        match raft.is_leader() {
            true => apply.next_deadline_ms.load(Ordering::Acquire).saturating_sub(self.log_ms),
            false => Millis::MAX,
        }
    }

    /// On the leader, appends a tick entry if a deadline has passed and no entry has advanced the
    /// log clock beyond it, or if keys expire faster than the entries remove them.
    pub(crate) fn pass_deadlines(&mut self, member: &mut MemberState, apply: &ApplyStatus) {
        if apply.next_deadline_ms.load(Ordering::Acquire) <= self.log_ms
            && member.tick_asked_at_ms != self.log_ms
            && member.raft.is_leader()
            && let applied = Index(apply.applied_index.load(Ordering::Acquire))
            && (member.raft.commit_index() == applied
                || applied > self.ticked_after && apply.is_expiry_behind.load(Ordering::Relaxed))
        {
            (member.tick_asked_at_ms, self.ticked_after) = (self.log_ms, applied);
            member.raft.tick_entry();
        }
    }

    /// On the leader of a shard, appends the next step in deleting the keys of lost slots. Only one
    /// is in flight at a time.
    #[inline]
    pub(crate) fn pace_deletion(&mut self, raft: &mut Raft, apply: &ApplyStatus, now_ms: Millis) {
        if !apply.has_garbage.load(Ordering::Relaxed) || !raft.is_leader() {
            self.deletion = None;
        } else if let Some((index, appended_ms)) = self.deletion {
            if apply.applied_index.load(Ordering::Acquire) >= index.0 {
                let pause_ms = now_ms.saturating_sub(appended_ms).min(SLOT_DELETION_PAUSE_MS_MAX);
                (self.deletion, self.next_deletion_ms) = (None, now_ms + pause_ms.max(1));
            }
        } else if now_ms >= self.next_deletion_ms {
            let number = raft.announced(DELETIONS).next();
            if raft.announce(DELETIONS, number) {
                self.deletion = Some((raft.last_log_id().index, now_ms));
            }
        }
    }
}

/// Does nothing unless this member leads.
fn announce_step(raft: &mut Raft, apply: &ApplyStatus, step_ms: i64) {
    // A step back removes all expired keys at once, so there must be few.
    if step_ms < 0 && apply.is_expiry_behind.load(Ordering::Relaxed) {
        return;
    }
    let channel = if step_ms > 0 { STEPS_FORWARD } else { STEPS_BACK };
    if raft.announce(channel, Seq(raft.announced(channel).0.saturating_add(step_ms.unsigned_abs())))
    {
        log::warn!(
            "stepping the cluster clock by {:+.1} s, to the time of a majority of the voters",
            step_ms as f64 / 1000.0
        );
    }
}
