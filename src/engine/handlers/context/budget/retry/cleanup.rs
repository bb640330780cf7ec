//! The only second run before [`Feature::Retries`](crate::level::Feature::Retries): a script gets
//! the free memory once, and must then shrink the data.

use super::super::account::{Account, LUA_BYTES_MAX};
use super::super::free::{free_bytes, lendable_bytes};
use super::{Retry, listed_bytes};
use crate::engine::base::pools::Pools;
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;

impl Retry {
    pub(super) fn note_cleanup(
        &mut self,
        context: &Context<'_>,
        pools: Pools,
        start_bytes: usize,
    ) -> bool {
        // A worker records its result before it reads the list of old jobs.
        let growth_max = context.entry.checkpoints.failure().map_or(pools.grace(), |_| 0);
        self.prepaid = 2 * context.keyspace.changed_key_bytes();
        self.cleanup_start.replace(start_bytes).is_none()
            && context.keyspace.memory() < start_bytes + growth_max
    }

    pub(super) fn cleanup_account(
        &self,
        keyspace: &Keyspace,
        pools: Pools,
        start_bytes: usize,
    ) -> Account {
        let free = free_bytes(keyspace, pools, start_bytes);
        let [bytes, lendable] = [
            free.min(listed_bytes(start_bytes)).min(LUA_BYTES_MAX),
            lendable_bytes(keyspace, pools, start_bytes),
        ]
        .map(|it| it.saturating_sub(self.prepaid));
        Account { bytes, lendable, start_bytes, growth_max: None, arguments: 0 }
    }
}
