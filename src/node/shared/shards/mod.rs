//! What the roles share with each other, and with the background tasks, about shards.

pub mod bus;
pub mod shard_backlog;
pub mod sharding;
