//! Tracks which commits a member cannot have seen, and which entries it may act on, so that a side
//! effect at one member can be revoked safely.
//!
//! Some entries have a side effect at a single member, such as delivering an element to a client
//! that is blocked there. If that member fails to do so, another may do it instead, but never both.
//! So the leader must know which commits a member cannot have seen, and the member must know that
//! no later entry revokes the side effect.
//!
//! - The leader sends new commit indexes to a member only while it is responsive, and records the
//!   last one sent ([`Raft::known_to`]).
//! - [`Raft::revoke`] appends an entry that revokes the member's side effects after that index. The
//!   member is never sent a commit index between that index and the revoking entry.
//! - A member acts only on entries up to [`Raft::settled_index`].

use super::Raft;
use super::progress::ProgressState;
use super::role::Role;
use super::types::{EntryBody, Index, MemberId, Payload, Stream};

impl Raft {
    /// Sets whether this member, as leader, withholds new commit indexes from unresponsive members.
    /// [`Self::revoke`] requires this.
    pub fn withhold_commits(&mut self, withholds: bool) {
        self.withholds_commits = withholds;
    }

    /// While commits are withheld, these members learn that an entry is committed only after they
    /// have acknowledged it. A dead member therefore cannot have seen any commit of an entry
    /// appended after its death.
    pub fn await_receipts(&mut self, members: Vec<MemberId>) {
        self.awaited = members;
    }

    /// Sends the commit index to the chosen members now, instead of with the next entry or
    /// heartbeat.
    pub fn tell_commits(&mut self, is_chosen: impl Fn(MemberId) -> bool) {
        let released = self.released_index();
        let Role::Leader(leader) = &mut self.role else { return };
        for peer in &mut leader.peers {
            let follows = peer.state == ProgressState::Replicate;
            if follows && peer.commit_sent < self.commit_index && is_chosen(peer.id) {
                peer.owe_commit(self.commit_index, released);
                self.dirty = true;
            }
        }
    }

    /// The highest index that `id` may have acted on. `None` if this member is not the leader or
    /// does not know `id`.
    pub fn known_to(&self, id: MemberId) -> Option<Index> {
        let Role::Leader(leader) = &self.role else { return None };
        let departed = leader.departed.iter().find(|(departed, _)| *departed == id);
        let reported = match leader.peers.iter().find(|peer| peer.id == id) {
            Some(peer) => peer.commit_notified,
            None => departed?.1,
        };
        // Earlier leaders may have sent it a commit index for any entry from their terms.
        Some(reported.max(leader.noop_index.previous()))
    }

    /// The members removed during this leader's term.
    pub fn departed(&self) -> impl Iterator<Item = MemberId> {
        let leader = match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        };
        leader.into_iter().flat_map(|leader| leader.departed.iter().map(|(id, _)| *id))
    }

    /// Appends an announcement ([`Raft::announce`]) that revokes member `id`'s side effects of all
    /// entries after a certain index. `payload` is called with that index. Returns whether the
    /// entry was appended.
    pub fn revoke(
        &mut self,
        id: MemberId,
        stream: Stream,
        payload: impl FnOnce(Index) -> Payload,
    ) -> bool {
        let may_revoke = self.withholds_commits && self.accepts_proposals();
        let Some(known) = self.known_to(id).filter(|_| may_revoke) else { return false };
        let seq = self.announced(stream).next();
        let (origin, payload) = (MemberId::NONE, payload(known));
        let index = self.append(EntryBody::Batch { origin, stream, seq, payload });
        if let Some(peer) = self.peer_mut(id) {
            peer.withheld_until = index;
        }
        true
    }

    /// The highest index up to which this member may act on applied entries. Any entry that revokes
    /// one of these side effects is either at or below this index, or will never be committed.
    pub fn settled_index(&self) -> Index {
        match &self.role {
            Role::Leader(_) if self.log.term_at(self.commit_index) == Some(self.term) => {
                self.commit_index
            }
            _ => self.settled_index,
        }
    }

    /// Records that the current leader reported `told` as committed. Entries up to it are settled
    /// once this member has that entry, but only if it is from the current term: a new leader may
    /// not yet know what its predecessor committed.
    pub(super) fn note_settled(&mut self, told: Index) {
        if self.settling == Index::ZERO {
            self.settling = told;
        }
        for goal in [self.settling, told] {
            if goal > self.commit_index {
                continue;
            }
            if self.log.term_at(goal) == Some(self.term) {
                self.settled_index = self.settled_index.max(goal);
            }
            if goal == self.settling {
                self.settling = Index::ZERO;
            }
        }
    }
}

#[cfg(test)]
mod tests;
