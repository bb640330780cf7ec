//! The methods of [`Keyspace`](super::Keyspace), by topic. Each coordinates several components, for
//! example the table, the snapshot iterator and the undo log for a write.

pub(super) mod adoption;
pub(super) mod clients;
pub(super) mod compressed_hashes;
pub(super) mod compression;
pub(super) mod databases;
pub(super) mod expiry;
pub(super) mod fields;
pub(super) mod flushed;
pub(super) mod journal;
pub(super) mod memory;
pub(super) mod prefetch;
mod read;
pub(super) mod reseed;
pub(super) mod scan;
mod shard;
mod snapshot;
mod step;
pub(super) mod undo;
mod usage;
mod write;
