//! Snapshots: a node's entire state as a sequence of chunks, for a member that needs entries that
//! have been compacted.
//!
//! PURE. [`write()`] serializes an engine into chunks, and [`Reader`] rebuilds an engine that
//! answers every command identically. The chunks therefore contain the keys, the values with their
//! replicated order and encoding, expiration times, versions, the clock, the register, the hash
//! seed, users, settings, locks, the import state, and whether active expiration is on. The Raft
//! state ([`crate::raft::SnapshotState`]) is sent first, in its own chunk ([`write_consensus`],
//! [`read_consensus`]).
//!
//! The chunks also contain each key's LRU/LFU data (`usage`), compressed strings as they are
//! stored, and their dictionaries (`compression`). A snapshot for a member also has the `receipts`
//! of remote sessions.
//!
//! # Chunks
//! A chunk is one rkyv archive in a [`crate::raft::types::Payload`], so it has a checksum and is
//! sent from and received into a single aligned buffer. It carries the format version and a
//! sequence number, and consists of whole records. A record holds all or part of one key's value. A
//! value with many items (elements, members, fields, entries, or pieces of a long string) spans
//! several records, so that a chunk never grows much beyond `CHUNK_BYTES`.
//!
//! Each key is written only once, and a long key or item is split across chunks.
//!
//! # Taking a snapshot without stopping the engine
//! All chunks reflect the state at the moment the [`Writer`] was created, but the engine is neither
//! copied nor stopped. The writer iterates over the keyspace incrementally
//! ([`crate::engine::keyspace::Keyspace::begin_walk`]), with copy-on-write per key: if a key is
//! changed or removed before the iterator reaches it, its old entry is saved, written with
//! priority, and then dropped. The sender thus holds only the in-flight chunks and the saved
//! entries, and the node bounds both. A write costs at most one copy of the old value per
//! key and snapshot, and less if it replaces or removes the whole value.
//!
//! A large value is written over several calls, at the receiver's pace. A large collection that
//! changes meanwhile shares its chunks with the snapshot, and copies only those that it modifies. A
//! string is copied whole. If the node lacks the memory for a copy, the snapshot is aborted
//! ([`crate::engine::keyspace::Keyspace::limit_walk`]).
//!
//! A 16-byte key with a 64-byte value takes about 112 bytes in a snapshot. Apart from the state it
//! is building, the receiver holds only the in-flight chunks.
//!
//! # Invariants
//! - All input is untrusted. Corruption yields a [`SnapshotError`], never a panic, and the caller
//!   only has to drop the [`Reader`].
//! - The loaded keyspace has the same digest as the one that was written.

mod compression;
mod format;
mod handovers;
mod hotkeys;
mod import;
mod libraries;
mod locks;
mod quarantine;
mod reader;
mod receipts;
mod safety;
mod scripts;
mod settings;
mod shard;
mod subscribers;
mod swaps;
#[cfg(test)]
mod tests;
mod usage;
mod users;
mod writer;

pub(crate) use format::SnapshotError;
pub(crate) use format::is_last_chunk;
pub use format::{read_consensus, write_consensus};
pub(crate) use reader::Loaded;
pub use reader::{Progress as ReadProgress, Reader};
pub use writer::{Progress as WriteProgress, Writer, write};
