//! Replication to Redis and Valkey replicas. Any node can feed them from the entries that it
//! applies.
//!
//! 1. A client sends SYNC or PSYNC. Its net role first runs a command through consensus, so that
//!    the snapshot contains every write acknowledged so far, and then hands the client to the apply
//!    role.
//! 2. The apply role writes one snapshot at a time in the background, no faster than the replica
//!    reads it. A snapshot for a cluster member has priority and aborts one for a replica.
//! 3. From the snapshot on, the [effects](crate::engine::export::effects) of each entry are
//!    appended to the replica's backlog as one transaction. They are the same whichever node leads.
//! 4. Each replica has its own replication id and offsets. The backlog outlives a broken connection
//!    for a while, so PSYNC can resume at the same node.
//!
//! A replica that would miss a change is disconnected, and then asks for a new snapshot. So is
//! one that may lack the module for a key, and it is refused while such a key exists.

mod backlog;
mod feeds;
pub(crate) mod migrate;
mod replica;
#[cfg(test)]
mod tests;

pub(crate) use feeds::Feeds;

/// Builds the error for a request that cannot be served now. With any code other than NOMASTERLINK
/// or LOADING, a redis-server discards its position and falls back to SYNC.
pub(crate) fn refusal(reason: &str) -> String {
    format!("NOMASTERLINK {reason}")
}
