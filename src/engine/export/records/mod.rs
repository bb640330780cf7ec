//! Records: the exact serialized form of keys and values, for snapshots and slot migrations.
//!
//! Records are stored in two columns, as in [`crate::engine::command::batch`]: `shape` holds 32-bit words,
//! and `blob` holds the concatenated bytes of keys and items. A record has this layout:
//!
//! ```text
//! head         kind | encoding << 8 | database << 16 | flags << 24
//! key length
//! if FIRST:    deadline (2 words), version (2), and for a stream its counters (10)
//! items        how many follow
//! per item     string, list, set: its length; hash: the lengths of field and value;
//!              expiring set or hash: the same, then the deadline or 0 (2);
//!              sorted set: the length of the member, the bits of the score (2);
//!              stream: the kind of item, then
//!                entry: the id (4), the number of fields and values, the length of each
//!                group: the length of the name, the last id (4), the entries read (2)
//!                consumer of that group: the length of the name, seen time (2), active time (2)
//!                pending for that consumer: the id (4), delivery time (2), delivery count (2)
//!                producers: the limits (4), the counts (4)
//!                sent: the id (4), the lengths of producer and name, the time (2)
//!                sent again: the id (4), the id of the producer's earlier entry (4),
//!                  the length of the name, the time (2)
//! ```
//!
//! A 64-bit number takes two words, low word first. A string's items are its pieces. With the flag
//! USED, the high 20 bits of the version are the key's LRU/LFU data.
//!
//! A record without FIRST continues the previous one. With [`Feature::LinearSnapshots`], such a
//! record has an empty key, streams use the "sent again" item, and the start of a blob may be sent
//! ahead in chunks of its own. With [`Layout::is_resumable`], it repeats the key and everything
//! that follows "if FIRST".
//!
//! [`Feature::LinearSnapshots`]: crate::level::Feature::LinearSnapshots

mod read;
mod write;

use rkyv::rend::u32_le;
use rkyv::{Archive, Serialize};

use crate::engine::keyspace::USAGE_BITS;
use crate::engine::types::hash::HashEncoding;
use crate::engine::types::set::SetEncoding;
use crate::engine::types::sorted_set::SortedSetEncoding;

pub use read::{Malformed, Partial, Stamp, Words, string_of};
pub use write::{Bookmark, Layout, Sink, write};

/// A chunk is closed once it reaches this size. A large keyspace then has a few hundred thousand
/// chunks, and one chunk delays a heartbeat on the same link by at most a millisecond.
pub const CHUNK_BYTES: usize = 128 << 10;

const VERSION_BITS: u32 = u64::BITS - USAGE_BITS;

#[derive(Archive, Serialize, Default)]
pub struct Records {
    pub shape: Vec<u32_le>,
    pub blob: Vec<u8>,
}

impl Records {
    /// Keeps the buffers for the next chunk, unless a long item has enlarged them.
    pub fn clear(&mut self) {
        self.shape.clear();
        self.blob.clear();
        self.blob.shrink_to(4 * CHUNK_BYTES);
    }

    pub fn bytes(&self) -> usize {
        self.shape.len() * size_of::<u32_le>() + self.blob.len()
    }
}

/// The record is the first of its key.
pub const FIRST: u8 = 1;
/// More items of the key follow in the next record.
pub const CONTINUES: u8 = 2;
/// The high bits of the version are the key's usage bits. Only with [`FIRST`], since level 4.
pub const USED: u8 = 4;

/// The kind of an item of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamItem {
    Entry = 0,
    Group = 1,
    Consumer = 2,
    Pending = 3,
    /// The settings and counters of idempotent producers.
    Producers = 4,
    /// An entry that a producer added with an idempotency id.
    Sent = 5,
    /// Like `Sent`, but for the producer of an earlier entry, whose name is not repeated.
    SentAgain = 6,
}

impl StreamItem {
    pub fn from_word(word: u32) -> Option<Self> {
        let of_groups = [Self::Group, Self::Consumer, Self::Pending];
        let of_producers = [Self::Producers, Self::Sent, Self::SentAgain];
        let mut all = [Self::Entry].into_iter().chain(of_producers).chain(of_groups);
        all.find(|item| *item as u32 == word)
    }
}

/// Marks a stream's count or timestamp as unknown.
pub const UNKNOWN: u64 = u64::MAX;

/// A value's type and encoding, as stored in a record's head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    String,
    /// A string that has been changed in place.
    GrowingString,
    List,
    Set(SetEncoding),
    /// A set that has had member TTLs, which is never an intset. From level 4.
    ExpiringSet(SetEncoding),
    Hash(HashEncoding),
    /// A hash with at least one field that expires.
    ExpiringHash(HashEncoding),
    SortedSet(SortedSetEncoding),
    Stream,
}

const KINDS: [(u16, Kind); 15] = [
    (0x0000, Kind::String),
    (0x0100, Kind::GrowingString),
    (0x0001, Kind::List),
    (0x0002, Kind::Set(SetEncoding::Intset)),
    (0x0102, Kind::Set(SetEncoding::Listpack)),
    (0x0202, Kind::Set(SetEncoding::Hashtable)),
    (0x0302, Kind::ExpiringSet(SetEncoding::Listpack)),
    (0x0402, Kind::ExpiringSet(SetEncoding::Hashtable)),
    (0x0003, Kind::Hash(HashEncoding::Listpack)),
    (0x0103, Kind::Hash(HashEncoding::Hashtable)),
    (0x0203, Kind::ExpiringHash(HashEncoding::Listpack)),
    (0x0303, Kind::ExpiringHash(HashEncoding::Hashtable)),
    (0x0004, Kind::SortedSet(SortedSetEncoding::Listpack)),
    (0x0104, Kind::SortedSet(SortedSetEncoding::Skiplist)),
    (0x0005, Kind::Stream),
];

/// The first word of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub kind: Kind,
    pub database: u8,
    pub flags: u8,
}

impl Head {
    pub fn to_word(self) -> u32 {
        let found = KINDS.iter().find(|(_, kind)| *kind == self.kind);
        let (code, _) = found.expect("invariant: every kind has a code");
        u32::from(*code) | u32::from(self.database) << 16 | u32::from(self.flags) << 24
    }

    pub fn from_word(word: u32) -> Option<Self> {
        let (_, kind) = KINDS.iter().find(|(code, _)| *code == word as u16)?;
        let flags = (word >> 24) as u8;
        (flags & !CONTINUES == FIRST | USED || flags & !(FIRST | CONTINUES) == 0).then_some(Self {
            kind: *kind,
            database: (word >> 16) as u8,
            flags,
        })
    }
}
