//! Ties a scan cursor to the order in which it is a position.
//!
//! That order does not survive a move to another shard. Each shard has its own hash seed, and the
//! writes during a migration may leave a collection's elements in other places. So on a shard, a
//! cursor includes the epoch of its slot, which every move raises. A cursor of another epoch
//! restarts the scan.

use super::Context;
use crate::engine::keyspace::SHORT_CURSOR_BASE;

/// The bits of a cursor between its position and [`SHORT_CURSOR_BASE`].
const TAG_SHIFT: u32 = 32;
const TAG_MASK: u64 = SHORT_CURSOR_BASE - (1 << TAG_SHIFT);

/// The number of distinct tags. With more, Lua would print a cursor with an exponent.
const TAGS: u64 = 6897;
const _: () = assert!(SHORT_CURSOR_BASE + ((TAGS + 1) << TAG_SHIFT) < 10_u64.pow(14));

/// The bits that identify an order, or 0 if cursors have none.
#[derive(Clone, Copy)]
pub(in crate::engine) struct CursorTag(u64);

impl CursorTag {
    /// For the elements of a collection.
    pub(crate) fn of_key(context: &Context<'_>, key: &[u8]) -> Self {
        let shard = context.replicated.sharding.shard();
        let slot = || context.keyspace.layout().slot(context.database, key);
        let claim = shard.and_then(|shard| shard.view().map.claim_on(slot()));
        Self(claim.map_or(0, |claim| (1 + claim.epoch % TAGS) << TAG_SHIFT))
    }

    /// For the keys of the selected database. A spread one has no single order, so the node that
    /// combines the shards' replies tags its cursors.
    pub(crate) fn of_database(context: &Context<'_>) -> Self {
        let is_spread = context.keyspace.layout().whole_slot(context.database).is_none();
        if is_spread { Self(0) } else { Self::of_key(context, b"") }
    }

    /// Where a client's cursor continues: at 0 if it belongs to another order.
    pub(crate) fn resume(self, cursor: u64) -> u64 {
        if self.0 == 0 || cursor & TAG_MASK == self.0 { cursor - self.0 } else { 0 }
    }

    /// The cursor for the client.
    pub(crate) fn attach(self, next: u64) -> u64 {
        if next == 0 { 0 } else { next + self.0 }
    }
}
