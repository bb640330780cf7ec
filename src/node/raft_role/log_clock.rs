//! Supplies consensus with the time of the log clock, and watches the machine's wall clock.

use std::sync::atomic::Ordering;

use super::member::MemberState;
use crate::level::DELETIONS;
use crate::limits::SLOT_DELETION_PAUSE_MS_MAX;
use crate::node::host::clock::{Machine, Reading};
use crate::node::runtime::status::{ApplyStatus, RaftStatus};
use crate::numbers::{Index, Millis};
use crate::raft::{LogClock, Now, Raft};

pub(super) struct Timekeeper {
    machine: Machine,
    /// The current time of the log clock.
    log_ms: Millis,
    /// The wall clock at the same instant.
    wall_ms: Millis,
    /// The applied index when the last tick entry was appended.
    ticked_after: Index,
    /// The deletion step that is in flight, and when it was appended.
    deletion: Option<(Index, Millis)>,
    next_deletion_ms: Millis,
}

impl Timekeeper {
    pub fn new(now: Now) -> Self {
        Self {
            machine: Machine::default(),
            log_ms: now.unix_ms,
            wall_ms: now.unix_ms,
            ticked_after: Index::ZERO,
            deletion: None,
            next_deletion_ms: 0,
        }
    }

    /// Sets the time of consensus for this turn, with the log clock in place of the wall clock.
    ///
    /// Call it once all input of the turn has arrived. It reads the clocks itself, because the
    /// process may have been paused since `now`. A follower would count that pause twice, and a
    /// leader would backdate its entries. Either would end leases early.
    pub fn advance(
        &mut self,
        raft: &mut Raft,
        clock: &mut LogClock,
        status: &RaftStatus,
        now: Now,
    ) {
        let (reading, last_at_ms) = (Reading::after(now), raft.last_at_ms());
        self.wall_ms = reading.now.unix_ms;
        self.log_ms = match raft.is_leader() {
            true => clock.lead(reading.now, last_at_ms),
            false => clock.follow(reading.now, last_at_ms),
        };
        // Without an entry, the log clock is only this machine's wall clock.
        status.log_ms.store(if last_at_ms > 0 { self.log_ms } else { 0 }, Ordering::Relaxed);
        raft.set_now(Now { unix_ms: self.log_ms, ..now });
        raft.set_micros(reading.micros);
    }

    /// Reports jumps of the wall clock, and its offset from the log clock.
    pub fn tick(&mut self, status: &RaftStatus, now: Now) {
        if let Some(jump_ms) = self.machine.look(now) {
            status.clock_jumps.fetch_add(1, Ordering::Relaxed);
            log::warn!(
                "the clock of this machine has jumped by {:+.1} s; the cluster's clock does not \
                 jump, and converges on it by at most 0.1 s per second",
                jump_ms as f64 / 1000.0
            );
        }
        let offset_ms = self.log_ms.wrapping_sub(self.wall_ms) as i64;
        status.clock_offset_ms.store(offset_ms, Ordering::Relaxed);
    }

    /// The time until this member may have to append an entry of its own.
    pub fn until_deadline_ms(&self, raft: &Raft, apply: &ApplyStatus) -> Millis {
        match raft.is_leader() {
            true => apply.next_deadline_ms.load(Ordering::Acquire).saturating_sub(self.log_ms),
            false => Millis::MAX,
        }
    }

    /// On the leader, appends a tick entry if a deadline has passed and no entry has advanced the
    /// log clock beyond it, or if keys expire faster than the entries remove them.
    pub fn pass_deadlines(&mut self, member: &mut MemberState, apply: &ApplyStatus) {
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
    pub fn pace_deletion(&mut self, raft: &mut Raft, apply: &ApplyStatus, now_ms: Millis) {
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
