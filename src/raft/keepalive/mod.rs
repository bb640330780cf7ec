//! Keepalives: a member that is busy running a long command still counts as alive.
//!
//! When Raft shares a core with the state machine, a command that runs longer than the election
//! timeout blocks the member's heartbeats and responses. Deposing such a leader gains nothing,
//! because its successor has to run the same entry. So a separate thread sends keepalives
//! ([`Body::Busy`](super::message::Body::Busy)) on the member's behalf. A keepalive only shows
//! liveness: it acknowledges no entry and confirms no read.
//!
//! A busy leader is applying committed entries, which every member has to apply. Its keepalive
//! carries the commit index, so that followers can apply them in parallel. With leader-first apply
//! (the rear guard), followers apply them after the leader, and client timeouts are paused during
//! both runs.
//!
//! The busy member receives nothing in the meantime. Before delivering any message from that
//! period, the caller reports the length of the pause with [`Raft::resume`], so that the member
//! does not mistake it for silence from its peers.

use super::Raft;
use super::role::Role;
use super::types::{Index, MemberId, Millis};

/// Each long pass still counts as `1 / PASS_SHARE` of an election timeout, so that timeouts expire
/// even if every pass is long.
const PASS_SHARE: Millis = 4;

impl Raft {
    /// Reports that this member did not run for the last `ms`, because it was busy or suspended.
    /// Call it after [`Raft::set_now`] and before delivering any message from that period.
    pub fn resume(&mut self, ms: Millis) {
        let ms = ms.saturating_sub(self.config.election_timeout_ms / PASS_SHARE);
        if ms == 0 {
            return;
        }
        let now = self.now.monotonic_ms;
        let later = |time_ms: Millis| (time_ms + ms).min(now);
        self.election_deadline_ms += ms;
        self.leader_contact_ms = later(self.leader_contact_ms);
        // The leader's messages from that period have not been delivered yet.
        self.contact_regained_ms = Some(now);
        self.leaderless_ms = self.leaderless_ms.map(later);
        self.heard_leaderless.iter_mut().for_each(|(_, heard_ms)| *heard_ms = later(*heard_ms));
        self.origin.discount_pause(ms, now);
        if let Role::Leader(leader) = &mut self.role {
            leader.elected_ms = later(leader.elected_ms);
            for peer in &mut leader.peers {
                peer.alive_ms = peer.alive_ms.map(later);
                peer.created_ms = later(peer.created_ms);
            }
        }
    }

    /// Handles a keepalive. `leads` is true if the sender is the leader of the message's term.
    pub(super) fn on_busy(&mut self, from: MemberId, leads: bool, commit_index: Index) {
        let now = self.now.monotonic_ms;
        if leads {
            let since_ms = self.leader_busy_since_ms.unwrap_or(now);
            if self.on_leader_contact(from) {
                self.leader_busy_since_ms = Some(since_ms);
                // This is the same rule as for an append request.
                let committed = commit_index.min(self.verified_index);
                if !self.rear_guard.is_on {
                    self.commit_index = self.commit_index.max(committed);
                } else if committed > self.commit_index {
                    self.pause_timeouts();
                }
            }
        } else if let Some(peer) = self.peer_mut(from) {
            peer.alive_ms = Some(now);
            if self.rear_guard.is_on && self.configuration().is_voter(from) {
                self.pause_timeouts();
            }
        }
    }

    /// Whether the leader has been busy for so long that requests are held locally until it
    /// responds again. Sending them would only fill the outbound queues, and every aborted request
    /// would add more.
    pub(super) fn is_leader_stalled(&self) -> bool {
        let timeout_ms = self.config.election_timeout_ms;
        self.leader_busy_since_ms.is_some_and(|ms| self.now.monotonic_ms >= ms + timeout_ms)
    }

    /// When `id` last sent a response or a keepalive. `None` if it has sent neither in this term,
    /// or if this member is not the leader.
    pub fn last_alive_ms(&self, id: MemberId) -> Option<Millis> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.peers.iter().find(|peer| peer.id == id)?.alive_ms
    }
}

#[cfg(test)]
mod tests;
