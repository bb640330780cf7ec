//! What it means for the engine to be a shard. [`crate::shard`] decides which slots are served and
//! which are hidden, and this module enforces it.
//!
//! - `routing` rejects the commands whose keys are not served here.
//! - `handlers::shard::change` is the only way to modify the state. When slots are lost, it
//!   redirects their blocked clients, fails their watches, and invalidates client-side caches.
//! - `handlers::shard::keyless` has the rules for commands that routing does not cover.
//! - `run::shard_cleanup` deletes the keys of lost slots.
//!
//! The keyspace hides keys, and scripts check the keys of their own commands.

pub(crate) mod routing;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::handover::Taken;
use super::pubsub::forwarding::{Forwarding, Positions};
use super::sessions::Sessions;
use crate::engine::base::slot::SlotBits;
use crate::engine::keyspace::digest_of;
use crate::shard::{ByteSet, Layout, Revision, Shard, SlotSet, View};

pub(crate) use routing::{CROSS_SLOT, redirection};
pub use routing::{Route, route};

/// The state of a shard, with what is derived from it.
#[derive(Default)]
pub struct Sharding {
    /// Shared with other threads. Every change makes a new `Arc`.
    pub(in crate::engine) shard: Option<Arc<Shard>>,
    pub(in crate::engine) deletion: Deletion,
    /// A new shard copies it before it enrolls.
    pub(crate) revision: Revision,
    pub(crate) sessions: Sessions,
    pub(in crate::engine) slots: Slots,
    pub(in crate::engine) served: Box<SlotBits>,
    pub(in crate::engine) layout: Layout,
    /// The databases that exist and are not closed.
    pub(in crate::engine) open: ByteSet,
    pub(in crate::engine) news: News,
    /// The view of a shard that is looking for the Raft cluster with this id. Not replicated.
    call: Option<(View, u128)>,
}

/// How far a shard has come with what all shards exchange: the reply to RAFT.SHARD STANDING.
#[derive(Archive, Serialize, Deserialize, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) messages: Positions,
    pub(crate) revision: Revision,
}

/// What an entry has left for the node to do. It is not replicated.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct News {
    pub(crate) deleted: Option<Deleted>,
    /// Elements that blocked clients never received, and whose slots now belong to another shard.
    /// The last one was popped first.
    pub(crate) strays: Vec<Taken>,
}

/// The sets of the same names in [`Shard`]. An unsharded cluster serves all slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slots {
    pub served: SlotSet,
    pub held: SlotSet,
    pub(crate) hidden: SlotSet,
    pub(crate) garbage: SlotSet,
}

impl Default for Slots {
    fn default() -> Self {
        let none = SlotSet::default;
        Self { served: SlotSet::all(), held: none(), hidden: none(), garbage: none() }
    }
}

impl Slots {
    fn of(shard: &Shard) -> Self {
        let (served, held, hidden) = (shard.served(), shard.held(), shard.hidden());
        Self { served, held, hidden, garbage: shard.garbage().clone() }
    }

    /// The slots that are served or frozen.
    pub(crate) fn owned(&self) -> SlotSet {
        self.served.union(&self.held).without(&self.hidden)
    }
}

impl Sharding {
    /// `None` if the cluster is not sharded.
    #[inline]
    pub fn shard(&self) -> Option<&Arc<Shard>> {
        self.shard.as_ref()
    }

    /// For counters and progress only, from which nothing here is derived.
    pub(in crate::engine) fn shard_mut(&mut self) -> Option<&mut Shard> {
        self.shard.as_mut().map(Arc::make_mut)
    }

    /// Whether this is a shard without `plain-clients`.
    pub(in crate::engine) fn is_cluster_mode(&self) -> bool {
        self.shard.is_some() && !self.layout.is_plain()
    }

    /// Whether the keys of a database can be on different shards.
    pub(in crate::engine) fn spreads(&self, database: u8) -> bool {
        self.shard.is_some() && self.layout.whole_slot(database).is_none()
    }

    pub(crate) fn standing(&self, forwarding: &Forwarding) -> Standing {
        Standing { messages: forwarding.positions.clone(), revision: self.revision }
    }

    pub fn slots(&self) -> &Slots {
        &self.slots
    }

    /// Whether keys are being deleted, which takes further entries.
    #[inline]
    pub(crate) fn has_garbage(&self) -> bool {
        !self.slots.garbage.is_empty()
    }

    pub(crate) fn deletion(&self) -> Deletion {
        self.deletion
    }

    #[inline]
    pub(crate) fn has_news(&self) -> bool {
        self.news.deleted.is_some() || !self.news.strays.is_empty() || self.call.is_some()
    }

    /// Keeps a view that was sent to the cluster `to`, while this one may be its successor.
    pub(in crate::engine) fn note_call(&mut self, view: &View, to: u128) {
        let may_succeed = |shard: &Arc<Shard>| {
            shard.is_discovering() && shard.view().own().incarnation.cluster != to
        };
        if self.shard().is_none_or(may_succeed) && view.is_valid() {
            self.call = Some((view.clone(), to));
        }
    }

    pub(crate) fn take_call(&mut self) -> Option<(View, u128)> {
        self.call.take()
    }

    pub(crate) fn take_news(&mut self) -> News {
        std::mem::take(&mut self.news)
    }

    /// 0 if the cluster is not sharded.
    pub(in crate::engine) fn digest(&self) -> u128 {
        let revision = if self.revision.number == 0 { 0 } else { digest_of(&self.revision) };
        revision
            ^ self.sessions.digest()
            ^ self.shard.as_ref().map_or(0, |shard| digest_of(&(shard, self.deletion)))
    }

    /// Replaces the state, and returns the previous slots.
    pub(in crate::engine) fn replace(&mut self, shard: Shard) -> Slots {
        let old = std::mem::replace(&mut self.slots, Slots::of(&shard));
        *self.served = SlotBits::of(&self.slots.served);
        self.layout = shard.layout();
        self.open = self.layout.databases() & !shard.closed_databases();
        self.shard = Some(Arc::new(shard));
        old
    }
}

/// The progress of a deletion. It is replicated, and all zero while there is no garbage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Deletion {
    /// The hash of the next key to visit. It wraps around, since slots can be added at any time.
    pub(crate) cursor: u64,
    pub(crate) deleted_keys: u64,
}

/// A finished deletion, for the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Deleted {
    pub(crate) slots: SlotSet,
    pub(crate) keys: u64,
}
