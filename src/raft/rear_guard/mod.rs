//! Leader-first apply (the rear guard): followers apply an entry only after the leader has applied
//! it without crashing.
//!
//! An entry that crashes every process that applies it therefore kills one leader at a time, until
//! no quorum is left to commit it. The remaining voters have every acknowledged write and can
//! recover without that entry ([`Raft::force_recover_skipping`]). The protocol is unchanged: the
//! leader just reports a lower commit index, which is always safe.
//!
//! A follower may take the leader's place for its own batches ([`Raft::commit_early`]).

use super::Raft;
use super::role::Role;
use super::types::Index;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RearGuard {
    pub(super) is_on: bool,
    /// The last entry that the caller has applied.
    pub(super) applied_index: Index,
    /// The last entry that this member committed by itself, and is therefore the first to apply.
    pub(super) tried_index: Index,
    /// Whether a leader has since applied that entry, so that it cannot be fatal.
    is_survived: bool,
    /// Whether the caller applies no entries for lack of memory.
    pub(super) is_holding_back: bool,
    /// Whether the previous output deferred its append requests to the next one.
    has_deferred: bool,
}

impl RearGuard {
    pub(super) fn note_commit(&mut self, index: Index) {
        if self.is_on {
            (self.tried_index, self.is_survived) = (index, false);
        }
    }

    /// A leader has reported `index` as committed.
    pub(super) fn note_released(&mut self, index: Index) {
        self.is_survived |= self.is_at_risk() && index >= self.tried_index;
    }

    /// Whether this member may still crash on an entry that no other member has survived.
    pub(super) fn is_at_risk(&self) -> bool {
        self.is_on && self.applied_index < self.tried_index && !self.is_survived
    }
}

impl Raft {
    /// Turns leader-first apply on or off. While it is on, the caller must report progress through
    /// [`Self::set_applied`], or this member's followers never learn of a commit. It protects the
    /// cluster only if all members enable it.
    pub fn set_rear_guard(&mut self, is_on: bool) {
        self.rear_guard.is_on = is_on;
    }

    /// Reports that the caller has applied all entries up to `index`.
    pub fn set_applied(&mut self, index: Index) {
        if index > self.rear_guard.applied_index {
            self.dirty |= self.awaits_applied();
            self.rear_guard.applied_index = index;
        }
    }

    /// Reports whether the caller has stopped applying entries for lack of memory.
    pub(crate) fn set_holding_back(&mut self, is_holding_back: bool) {
        self.rear_guard.is_holding_back = is_holding_back;
    }

    /// Whether a message is waiting for the next [`Self::set_applied`].
    pub fn awaits_applied(&self) -> bool {
        let applied_index = self.rear_guard.applied_index;
        match &self.role {
            Role::Leader(leader) => leader.peers.iter().any(|it| it.commit_owed > applied_index),
            _ => self.rear_guard.is_at_risk(),
        }
    }

    /// Defers this pass's append requests to the next pass if this pass `commits` entries that a
    /// follower is waiting for. If the caller applies them in between, the commit index is
    /// piggybacked on the new entries and needs no separate message. Returns whether the requests
    /// were deferred.
    pub(super) fn defer_appends(&mut self, commits: bool) -> bool {
        let defers =
            commits && !self.rear_guard.has_deferred && self.is_leader() && self.awaits_applied();
        self.rear_guard.has_deferred = defers;
        self.dirty |= defers;
        defers
    }

    /// The commit index that a leader may report to other members.
    pub(super) fn released_index(&self) -> Index {
        match self.rear_guard.is_on {
            true => self.commit_index.min(self.rear_guard.applied_index),
            false => self.commit_index,
        }
    }

    /// Whether this leader is still applying the entries from earlier terms. One that holds them
    /// back is not: it needs a new member to take over.
    pub(super) fn is_on_probation(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.released_index() < leader.noop_index)
            && !self.rear_guard.is_holding_back
    }
}

#[cfg(test)]
mod tests;
