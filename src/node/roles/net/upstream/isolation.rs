//! Keeps a slow shard from delaying the requests for other shards.
//!
//! Requests that wait for it can use up the memory for large requests, or for merging. So a request
//! passes either limit if none of its shards is awaited by a request under that limit. This exceeds
//! a limit by about one request for each shard, and gives no owner more replies to keep.

use super::topology::ShardId;

/// Shards may share a bit, which only makes them wait for each other.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ShardSet(u64);

impl ShardSet {
    pub(crate) const EMPTY: Self = Self(0);
    pub(crate) const ALL: Self = Self(u64::MAX);
}

/// `None` stands for the slots without an owner.
impl FromIterator<Option<ShardId>> for ShardSet {
    fn from_iter<T: IntoIterator<Item = Option<ShardId>>>(shards: T) -> Self {
        let bit = |shard: Option<ShardId>| 1u64.rotate_left(shard.unwrap_or(ShardId::MAX).into());
        Self(shards.into_iter().fold(0, |all, shard| all | bit(shard)))
    }
}

/// A client's part in one of the two limits.
#[derive(Default)]
pub(crate) struct Share {
    /// It has started a request that the limit applies to.
    pub(crate) is_active: bool,
    /// The shard that it is counted as waiting for, if any.
    counted: ShardSet,
}

impl Share {
    /// Whether [`Awaited::recount`] has nothing to do.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_active && self.counted == ShardSet::EMPTY
    }
}

/// The shards that the requests under one limit are waiting for.
pub(crate) struct Awaited {
    clients: [u32; u64::BITS as usize],
    shards: ShardSet,
    /// A shard has left the set, and the clients on hold have yet to get their turn at it.
    pub(crate) has_shrunk: bool,
}

impl Awaited {
    pub(crate) fn new() -> Self {
        Self { clients: [0; _], shards: ShardSet::EMPTY, has_shrunk: false }
    }

    /// Updates what a client is counted for. `awaited` has at most one shard.
    pub(crate) fn recount(&mut self, share: &mut Share, awaited: ShardSet) {
        let new = if share.is_active { awaited } else { ShardSet::EMPTY };
        if let Some(clients) = self.clients.get_mut(new.0.trailing_zeros() as usize) {
            *clients += 1;
            self.shards.0 |= new.0;
        }
        self.remove(share);
        share.counted = new;
    }

    pub(crate) fn remove(&mut self, &Share { counted: old, .. }: &Share) {
        if let Some(clients) = self.clients.get_mut(old.0.trailing_zeros() as usize) {
            *clients -= 1;
            if *clients == 0 {
                self.shards.0 &= !old.0;
                self.has_shrunk = true;
            }
        }
    }

    /// Whether a request for these shards may pass the limit.
    pub(crate) fn lets_pass(&self, needed: ShardSet) -> bool {
        !self.has_shrunk && self.shards.0 & needed.0 == 0
    }
}
