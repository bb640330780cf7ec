//! Gives every member the cluster key before the level requires it ([`Feature::ClusterKey`]).
//!
//! The leader announces the key in the log, and raises the level only once every member has those
//! entries. From then on no leader can lack or replace the key, and a node that is admitted gets it
//! in the reply. So no member is ever locked out. A new cluster takes the same steps, because it
//! starts at the lowest level.
//!
//! Announcements belong to consensus, not to the state: no client, script or backup can see them.

use crate::level::{CLUSTER_KEY, Feature, LEVELS, Level, Obstacle};
use crate::net::peer::{ClusterKey, KeyState, Links};
use crate::net::ring::Ring;
use crate::node::shared::{Shared, random_id};
use crate::numbers::{Index, Seq, Term};
use crate::raft::Raft;

fn in_log(raft: &Raft) -> Option<ClusterKey> {
    let parts = CLUSTER_KEY.map(|channel| raft.announced(channel).0);
    (!parts.contains(&0)).then_some(ClusterKey(parts))
}

/// The key for a node that is admitted now. Below the level, it gets the key from the log.
pub(in crate::node::roles::raft) fn for_admission(raft: &Raft) -> Option<ClusterKey> {
    in_log(raft).filter(|_| Level::announced(raft.announced(LEVELS)).has(Feature::ClusterKey))
}

/// Passes the key to the links. This must run before the output of consensus is sent, so that the
/// leader has a member's proof by the time that it learns that the member has the key.
#[inline]
pub(in crate::node::roles::raft) fn follow(
    ring: &mut Ring,
    raft: &Raft,
    links: &mut Links,
    shared: &Shared,
) {
    if !links.requires_key()
        && let Some(key) = in_log(raft)
    {
        // A raise that is only in the log may be dropped, and then older nodes can still join.
        let is_required = shared.level().has(Feature::ClusterKey);
        let state = if is_required { KeyState::Required(key) } else { KeyState::Optional(key) };
        links.set_key(ring, state);
    }
}

#[derive(Default)]
pub(super) struct Distribution {
    /// While this node leads in this term, a member that has this entry has the key.
    mark: Option<(Term, Index)>,
}

impl Distribution {
    /// On the leader: announces the key if there is none, and checks that all members have it.
    pub(super) fn advance(&mut self, raft: &mut Raft) -> Result<(), Obstacle> {
        if in_log(raft).is_none() {
            // While a member is loading a snapshot, an operator may still return to an older
            // version, which does not know these channels.
            all_have(raft, Index(1))?;
            // An earlier leader may have announced some parts.
            for channel in CLUSTER_KEY {
                if raft.announced(channel) == Seq(0) {
                    // An announcement has 62 bits, and zero means none.
                    raft.announce(channel, Seq((random_id() as u64 >> 2).max(1)));
                }
            }
        }
        // A leader that is handing over appends nothing.
        in_log(raft).ok_or(Obstacle::Behind(raft.id()))?;
        self.mark.take_if(|(term, _)| *term != raft.term());
        let (_, index) = *self.mark.get_or_insert((raft.term(), raft.last_log_id().index));
        all_have(raft, index)
    }
}

fn all_have(raft: &Raft, index: Index) -> Result<(), Obstacle> {
    let peers = raft.status().peers;
    let has = |id| peers.iter().any(|peer| peer.id == id && peer.match_index >= index);
    let mut members = raft.configuration().members.iter().map(|member| member.id);
    members.find(|id| *id != raft.id() && !has(*id)).map_or(Ok(()), |id| Err(Obstacle::Behind(id)))
}
