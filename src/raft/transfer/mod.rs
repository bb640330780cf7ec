//! Leadership transfer (dissertation 3.10): the leader stops accepting proposals, brings the target
//! up to date, and tells it to start an election immediately.

use std::cmp::Reverse;

use thiserror::Error;

use super::message::Body;
use super::progress::Progress;
use super::role::Role;
use super::slow::Slowness;
use super::types::{MemberId, Millis};
use super::{Config, Raft};

/// A slow leader gets this many election timeouts to bring the target up to date, instead of one.
const SLOW_TIMEOUTS: Millis = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum TransferError {
    #[error("not the leader")]
    NotLeader { leader: Option<MemberId> },
    #[error("another transfer is in progress")]
    InProgress,
    #[error("the target is not another voter")]
    InvalidTarget,
    #[error("the target did not take over in time")]
    TimedOut,
    #[error("the transfer was aborted")]
    Aborted,
    #[error("member {leader} took over instead")]
    DifferentLeader { leader: MemberId },
}

/// Invariant: while this is set, the leader accepts no proposals. It stays set after stepping down,
/// until the next leader is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transfer {
    pub(crate) target: MemberId,
    pub(crate) deadline_ms: Millis,
}

impl Raft {
    /// Transfers leadership to `target`, or to the most up-to-date voter. The result is reported in
    /// a later output.
    pub fn transfer_leadership(&mut self, target: Option<MemberId>) -> Result<(), TransferError> {
        if !self.is_leader() {
            return Err(TransferError::NotLeader { leader: self.leader_id() });
        }
        if self.transfer.is_some() {
            return Err(TransferError::InProgress);
        }
        let target = target.or_else(|| self.best_successor());
        let is_valid = |id: &MemberId| *id != self.id && self.configuration().voters.contains(id);
        let target = target.filter(is_valid).ok_or(TransferError::InvalidTarget)?;
        let timeouts = if self.slowness(self.id) == Slowness::None { 1 } else { SLOW_TIMEOUTS };
        let deadline_ms = self.now.monotonic_ms + timeouts * self.config.election_timeout_ms;
        self.transfer = Some(Transfer { target, deadline_ms });
        self.dirty = true;
        self.review_leases();
        self.send_timeout_now();
        Ok(())
    }

    /// The other voter with the highest match index, preferring the one that responded last on a
    /// tie. A voter that is shutting down or slow is chosen only if there is no other.
    pub(super) fn best_successor(&self) -> Option<MemberId> {
        let Role::Leader(leader) = &self.role else { return None };
        let voters = &self.configuration().voters;
        let candidates = leader.peers.iter().filter(|peer| voters.contains(&peer.id));
        let rank = |peer: &&Progress| {
            (
                !self.is_ending(peer.id),
                Reverse(self.slowness(peer.id)),
                peer.match_index,
                peer.last_heard_ms,
            )
        };
        candidates.max_by_key(rank).map(|peer| peer.id)
    }

    /// Sends `TimeoutNow` as soon as the target can win, and again on each of its responses in case
    /// the message is lost. Stops near the deadline, so that the target does not act after the
    /// transfer has been aborted.
    pub(super) fn send_timeout_now(&mut self) {
        let Some(Transfer { target, deadline_ms }) = self.transfer else { return };
        if self.now.monotonic_ms + self.transfer_margin_ms() >= deadline_ms {
            return;
        }
        // Otherwise the target would have to wait for the leases to expire.
        if self.announced_lease_ms() > 0 {
            return;
        }
        let last_index = self.log.last_index();
        if self.peer_mut(target).is_some_and(|peer| peer.match_index == last_index) {
            self.send(target, Body::TimeoutNow);
        }
    }

    /// How long after its last contact with the leader the target still honors `TimeoutNow`. The
    /// leader stops sending it this long before the deadline, so the transfer is still active when
    /// the target acts.
    pub(super) fn transfer_margin_ms(&self) -> Millis {
        let Config { heartbeat_interval_ms, election_timeout_ms, .. } = self.config;
        (2 * heartbeat_interval_ms).min(election_timeout_ms / 2)
    }

    pub(super) fn tick_transfer(&mut self) {
        if self.transfer.is_some_and(|transfer| self.now.monotonic_ms >= transfer.deadline_ms) {
            self.end_transfer(Err(TransferError::TimedOut));
        }
    }

    /// Aborts a leadership transfer in progress. This member remains the leader, unless the target
    /// has already received `TimeoutNow` and wins the election.
    pub fn abort_transfer(&mut self) -> bool {
        let is_in_flight = self.is_leader() && self.transfer.is_some();
        if is_in_flight {
            self.end_transfer(Err(TransferError::Aborted));
        }
        is_in_flight
    }

    /// Completes a pending transfer now that a leader is known.
    pub(super) fn on_leader_known(&mut self, leader_id: MemberId) {
        let Some(Transfer { target, .. }) = self.transfer else { return };
        self.end_transfer(if target == leader_id {
            Ok(())
        } else {
            Err(TransferError::DifferentLeader { leader: leader_id })
        });
    }

    fn end_transfer(&mut self, result: Result<(), TransferError>) {
        self.transfer = None;
        self.out.transfer = Some(result);
        self.dirty = true;
    }
}

#[cfg(test)]
mod tests;
