//! What the roles share with each other, and with the background tasks, about shards.

pub(crate) mod bus;
pub(crate) mod shard_backlog;
pub(crate) mod sharding;
