//! Replicas of Redis's kind, which any node feeds from the entries that it applies.
//!
//! 1. A client sends SYNC or PSYNC. Its net role first runs a command through consensus, so that
//!    the snapshot has every write that was acknowledged before. Then it hands the client to apply.
//! 2. Apply writes snapshots one at a time, as background work, and no faster than they are read.
//!    A snapshot for a member goes first, and ends that for a replica.
//! 3. From the moment of its snapshot on, the [effects](crate::engine::effects) of each entry are
//!    added to the replica's backlog, as one transaction. They depend on no leader.
//! 4. Each replica has a stream of its own, with its own id and offsets. The backlog outlives a
//!    broken connection for a while, so that PSYNC can go on at the same node.
//!
//! A replica that would miss anything is closed, and asks for a new snapshot.

pub use super::compat::export::*;

mod backlog;
mod feeds;
pub mod migrate;
mod replica;
#[cfg(test)]
mod tests;

pub use feeds::Feeds;

/// The error for a request that cannot be served now. At any code but this one and LOADING, a
/// redis-server forgets its position and tries SYNC.
pub fn refusal(reason: &str) -> String {
    format!("NOMASTERLINK {reason}")
}
