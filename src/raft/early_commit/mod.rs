//! Early commit: a follower commits its own batch as soon as the leader has sent it back, which
//! saves the round trip for the commit index.
//!
//! If the follower and the leader form a quorum, as with three voters, an entry of the current term
//! that both have is committed. Two other rules depend on the leader being the first to know that:
//!
//! - **Reads.** A read index must also cover the entries that a follower may have committed
//!   ([`Raft::read_index_for`]).
//! - **The rear guard.** Some voter must have the entry without applying it. So a follower commits
//!   early only entries that it has not acknowledged, and acknowledges them once it has survived
//!   them. The leader applies them only if the follower has, or if the third voter has them.

use super::Raft;
use super::quorum::is_quorum;
use super::role::Role;
use super::types::{Configuration, EntryBody, Index, MemberId};

impl Raft {
    /// Sets whether followers commit their own batches early. It has an effect only together with
    /// [`Self::set_rear_guard`]. A follower may turn it on only if its leader has, or reads could
    /// miss acknowledged writes.
    pub fn commit_early(&mut self, is_on: bool) {
        self.is_early_commit_on = is_on;
    }

    /// On a follower, commits the own batches that directly follow the commit index. Returns
    /// whether there were any.
    pub(super) fn commit_own_batches(&mut self) -> bool {
        let Role::Follower { leader_id: Some(leader_id) } = self.role else { return false };
        let may_commit = self.verified_index > self.commit_index
            && self.acknowledged_index <= self.commit_index
            && self.may_commit_early(leader_id, self.id, self.commit_index);
        if !may_commit {
            return false;
        }
        let end = self.end_of_batches(self.id, self.commit_index, self.verified_index);
        if end == self.commit_index {
            return false;
        }
        self.commit_index = end;
        self.rear_guard.note_commit(end);
        true
    }

    /// Whether `follower` commits its batches that follow `known`, its commit index, if its log is
    /// the same as this member's.
    pub(super) fn may_commit_early(
        &self,
        leader: MemberId,
        follower: MemberId,
        known: Index,
    ) -> bool {
        // A commit in this term shows that the leader has survived the entries of earlier terms.
        self.commits_early()
            && self.log.term_at(known) == Some(self.term)
            && self.configuration_index() <= known
            && are_quorum(self.configuration(), leader, follower)
            && !self.may_followers_lease()
    }

    /// On the leader, an index that covers every committed entry, except those that only `reader`
    /// knows to be committed.
    pub(super) fn read_index_for(&self, reader: MemberId) -> Index {
        let Some(EntryBody::Batch { origin, .. }) =
            self.log.get(self.commit_index.next()).map(|entry| &entry.body)
        else {
            return self.commit_index;
        };
        // The follower may not have any later configuration yet.
        let committed = self.possible_configurations().next();
        let may_be_committed = self.commits_early()
            && ![reader, self.id].contains(origin)
            && committed.is_some_and(|configuration| are_quorum(configuration, self.id, *origin))
            && !(self.may_followers_lease() && self.may_grant_leases());
        match may_be_committed {
            true => self.end_of_batches(*origin, self.commit_index, self.log.last_index()),
            false => self.commit_index,
        }
    }

    pub(super) fn commits_early(&self) -> bool {
        self.is_early_commit_on && self.rear_guard.is_on
    }

    /// The last of the consecutive batches from `origin` that follow `after`, up to `through`.
    pub(super) fn end_of_batches(&self, origin: MemberId, after: Index, through: Index) -> Index {
        let batches = self.log.range(after, through).take_while(|entry| match entry.body {
            EntryBody::Batch { origin: from, .. } => from == origin,
            _ => false,
        });
        batches.last().map_or(after, |entry| entry.index)
    }

    /// On the leader, notes which entries each follower is expected to commit by itself, so that it
    /// is sent no commit notification for them. `sent_before` lists where each peer's requests of
    /// this pass began. If a guess is wrong, the next append request notifies the follower.
    pub(super) fn expect_early_commits(&mut self, sent_before: &[(MemberId, Index)]) {
        for (id, sent_before) in sent_before.iter().copied() {
            let Some(peer) = self.peer_mut(id) else { continue };
            let (known, sent) =
                (peer.commit_notified.max(peer.early_index), peer.next_index.previous());
            if known == sent_before && sent > known && self.may_commit_early(self.id, id, known) {
                let end = self.end_of_batches(id, known, sent);
                self.peer_mut(id).into_iter().for_each(|peer| peer.early_index = end);
            }
        }
    }
}

fn are_quorum(configuration: &Configuration, leader: MemberId, follower: MemberId) -> bool {
    configuration.is_voter(follower)
        && is_quorum(configuration, |id| id == leader || id == follower)
}

#[cfg(test)]
mod tests;
