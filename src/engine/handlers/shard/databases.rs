//! The databases of a shard: changes to their layout, and the commands that use two of them.

use super::Result;
use crate::engine::base::error::CommandError;
use crate::engine::base::work::Scope;
use crate::engine::handlers::Context;
use crate::engine::state::sharding::routing::LAYOUT_CHANGING;
use crate::shard::{ByteSet, Layout, LayoutError};

impl From<LayoutError> for CommandError {
    fn from(error: LayoutError) -> Self {
        Self::Text(error.to_string().into())
    }
}

impl Context<'_> {
    /// The databases that have keys, even hidden ones, or may get some from an import.
    pub(super) fn occupied_databases(&self) -> ByteSet {
        match self.replicated.import.is_active() {
            true => self.replicated.sharding.layout.databases(),
            false => self.keyspace.numbers().filter(|it| !self.keyspace.is_empty(*it)).collect(),
        }
    }

    /// Does nothing if the cluster is not sharded, or already has this layout.
    pub(in crate::engine) fn change_layout(&mut self, layout: Layout) -> Result {
        let sharding = &self.replicated.sharding;
        if sharding.shard().is_none() || sharding.layout == layout {
            return Ok(());
        }
        // The state of a shard cannot be rolled back, and an importer has chosen its keys.
        if self.request.work.scope != Scope::Command || self.replicated.import.is_active() {
            return Err(CommandError::text(
                "ERR the layout of the databases cannot change in a transaction or an import",
            ));
        }
        let occupied = self.occupied_databases();
        Ok(self.change_shard(|state| {
            state.iter_mut().try_for_each(|shard| shard.propose_layout(layout, occupied))
        })?)
    }

    /// Refuses a command that needs a second database where there is only one.
    pub(in crate::engine) fn refuse_in_cluster_mode(&self, name: &str) -> Result {
        if self.replicated.sharding.is_cluster_mode() {
            return Err(CommandError::Text(
                format!("ERR {name} is not allowed in cluster mode").into(),
            ));
        }
        Ok(())
    }

    pub(in crate::engine) fn check_swap(&self, first: u8, second: u8) -> Result {
        if self.replicated.sharding.shard().is_some() && first != second {
            return Err(CommandError::text(
                "ERR SWAPDB is not allowed with shards, where it cannot be atomic; let the clients \
                 select the other database instead",
            ));
        }
        Ok(())
    }

    /// Refuses to move or copy a key to a database in which it would have another slot.
    pub(in crate::engine) fn check_transfer(&self, target: u8) -> Result {
        let sharding = &self.replicated.sharding;
        if sharding.shard().is_none() || target == self.database {
            Ok(())
        } else if !sharding.open.contains(target) {
            Err(LAYOUT_CHANGING)
        } else if sharding.spreads(self.database) && sharding.spreads(target) {
            Ok(())
        } else {
            Err(CommandError::text(
                "CROSSSLOT With shards, MOVE and COPY work only between spread databases. Use DUMP \
                 and RESTORE",
            ))
        }
    }
}
