//! Request timeouts: every request from this node's clients that a fault holds up is aborted
//! within a bounded time.
//!
//! Only time during which this member is running counts, because after a long pause it has yet to
//! read the messages that arrived meanwhile. A batch's timeout starts when its predecessor commits,
//! since a long queue that makes progress is not a failure. Larger batches get more time.
//! The monitor of slow members stops the clock altogether while requests wait only because of load.

use super::Raft;
use super::quorum::reached_by_quorum;
use super::role::Role;
use crate::numbers::Millis;

/// A link slower than 10 MB/s is treated as broken.
pub(super) const SLOW_LINK_BYTES_PER_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RequestClock {
    /// How long this member has been running, excluding pauses.
    pub(super) awake_ms: Millis,
    ticked_ms: Millis,
    /// The clock is stopped until this time.
    paused_until_ms: Millis,
    /// Unlike a pause, this does not keep lost requests from being sent again.
    pub(super) is_stopped: bool,
}

impl RequestClock {
    pub(super) fn new(now: Millis) -> Self {
        Self { ticked_ms: now, ..Self::default() }
    }

    /// Advances the clock by the time since the last tick, capped at `longest_ms`.
    fn tick(&mut self, now: Millis, longest_ms: Millis) {
        let since_ms = self.ticked_ms.max(self.paused_until_ms);
        if !self.is_stopped {
            self.awake_ms += now.saturating_sub(since_ms).min(longest_ms);
        }
        self.ticked_ms = now;
    }
}

impl Raft {
    /// Whether a batch that is submitted now would stay on this node until a leader responds.
    pub(crate) fn awaits_leader(&self) -> bool {
        self.leader_id().is_none() || self.is_leader_stalled()
    }

    /// When this member last heard from its leader or, as the leader, from a majority.
    pub(crate) fn last_contact_ms(&self) -> Millis {
        let Role::Leader(leader) = &self.role else { return self.leader_contact_ms };
        reached_by_quorum(self.configuration(), |id| {
            let heard_ms =
                leader.peers.iter().find(|it| it.id == id).and_then(|it| it.last_heard_ms);
            // A peer that has not responded yet has been silent since the election at most.
            if id == self.id {
                self.now.monotonic_ms
            } else {
                heard_ms.unwrap_or(self.leader_contact_ms)
            }
        })
    }

    /// The time on the clock by which requests time out.
    pub(crate) fn request_clock_ms(&self) -> Millis {
        self.request_clock.awake_ms
    }

    /// Pauses request timeouts for one election timeout, because another member is applying a long
    /// entry that local requests must wait for. That member will send another message within this
    /// time.
    pub(super) fn pause_timeouts(&mut self) {
        self.request_clock.paused_until_ms =
            self.now.monotonic_ms + self.config.election_timeout_ms;
    }

    /// Resends overdue requests to the leader and aborts those that have timed out.
    pub(super) fn tick_waiting(&mut self) {
        let now = self.now.monotonic_ms;
        self.request_clock.tick(now, self.config.election_timeout_ms);
        if self.leaderless_ms.is_none() {
            if self.leader_busy_since_ms.is_some() || now < self.request_clock.paused_until_ms {
                // Requests sent to a busy leader are not lost, so they need no resending.
                self.origin.discount_pause(Millis::MAX, now);
            }
            let stalled = self.origin.rewind_stalled(self.config.election_timeout_ms, now);
            let overdue = self.own_reads.ask_again_if_overdue(now);
            self.dirty |= stalled || overdue;
        }
        let timeout = self.config.no_leader_timeout_ms;
        let is_leaderless = self.leaderless_ms.is_some_and(|since_ms| now - since_ms >= timeout);
        let (timeout, bytes_per_ms) = match is_leaderless {
            true => (timeout, u64::MAX),
            // Allow more time: the leader may be waiting for an unresponsive voter, or an election
            // may be needed.
            false => (self.quorum_loss_timeout_ms(), SLOW_LINK_BYTES_PER_MS),
        };
        let awake_ms = self.request_clock.awake_ms;
        let given_up = &mut self.out.given_up;
        let before = given_up.len();
        self.origin.abort(timeout, bytes_per_ms, awake_ms, given_up);
        self.own_reads.abort(timeout, awake_ms, given_up);
        self.dirty |= given_up.len() > before;
    }
}
