//! What the roles share with each other, and with the background tasks, about shards.

pub(crate) mod bus;
pub(crate) mod shard_backlog;
pub(crate) mod sharding;

use self::bus::Bus;
use self::sharding::Sharding;

/// This node's shard, and its links to the others.
#[derive(Default)]
pub(crate) struct Shards {
    pub(crate) own: Sharding,
    pub(crate) bus: Bus,
}
