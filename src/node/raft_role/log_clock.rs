//! The clock of the log, which the raft role keeps.

use std::sync::atomic::Ordering;

use super::RaftRole;
use crate::node::raft_role::member::MemberState;
use crate::numbers::Millis;
use crate::raft::Now;

impl RaftRole {
    /// Gives consensus the time of the log, and not that of this machine. `away_ms` is how long the
    /// pass before this one took.
    pub(super) fn tell_time(&mut self, away_ms: Millis) {
        let Some(MemberState { raft, clock, .. }) = &mut self.member else { return };
        let (awake, last_at_ms) = (self.machine.awake(self.now), raft.last_at_ms());
        self.log_ms = match raft.is_leader() {
            true => clock.lead(awake, last_at_ms),
            false => clock.follow(awake, last_at_ms),
        };
        self.shared.raft.log_ms.store(self.log_ms, Ordering::Relaxed);
        raft.set_now(Now { unix_ms: self.log_ms, ..self.now });
        raft.resume(away_ms);
    }

    /// Once per tick, reports jumps of this machine's clock and its distance from that of the log.
    pub(super) fn watch_clock(&mut self) {
        if let Some(jump_ms) = self.machine.look(self.now) {
            self.shared.raft.clock_jumps.fetch_add(1, Ordering::Relaxed);
            log::warn!(
                "the clock of this machine has jumped by {:+.1} s; the clock of the cluster goes \
                 on, and approaches it by at most a tenth of the time that passes",
                jump_ms as f64 / 1000.0
            );
        }
        let offset_ms = self.log_ms.wrapping_sub(self.now.unix_ms) as i64;
        self.shared.raft.clock_offset_ms.store(offset_ms, Ordering::Relaxed);
    }

    /// As leader, adds a tick entry if keys have expired and no entry has moved the clock past
    /// them.
    pub(super) fn move_clock(&mut self) {
        let Some(member) = &mut self.member else { return };
        let deadline = self.shared.apply.next_deadline_ms.load(Ordering::Acquire);
        if deadline <= self.log_ms
            && member.tick_asked_at_ms != self.log_ms
            && member.raft.is_leader()
            && member.raft.commit_index().0
                == self.shared.apply.applied_index.load(Ordering::Acquire)
        {
            member.tick_asked_at_ms = self.log_ms;
            member.raft.tick_entry();
        }
    }
}
