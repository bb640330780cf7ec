//! Records: the exact serialized form of keys and values, for snapshots and slot migrations.
//!
//! Records are stored in two columns, like a batch: `shape` holds 32-bit words, and `blob` holds
//! the concatenated bytes of keys and items. A record has this layout:
//!
//! ```text
//! head         type | encoding << 8 | database << 16 | flags << 24
//! key length
//! if FIRST:    deadline (2 words), version (2), and the type's header
//! items        how many follow
//! per item     what the type writes: words, the lengths of its strings, and numbers
//! ```
//!
//! A 64-bit number takes two words, low word first. With the flag USED, the high 20 bits of the
//! version are the key's LRU/LFU data.
//!
//! A record without FIRST continues the previous one. With [`Layout::Snapshot`], such a record has
//! an empty key, streams use the "sent again" item, and the start of a blob may be sent ahead in
//! chunks of its own. With [`Layout::Migration`], it repeats the key and everything that follows
//! "if FIRST".

mod read;
mod write;

use rkyv::rend::u32_le;
use rkyv::{Archive, Serialize};

use crate::engine::base::records::{CHUNK_BYTES, Malformed, Words, require};
use crate::engine::keyspace::USAGE_BITS;
use crate::engine::types::data_type::DataType;
use crate::engine::types::string::StringValue;

pub(crate) use read::{Partial, Stamp, read_stamp};
pub(crate) use write::{Bookmark, Layout, Sink, write};

const VERSION_BITS: u32 = u64::BITS - USAGE_BITS;

#[derive(Archive, Serialize, Default)]
pub(crate) struct Records {
    pub(crate) shape: Vec<u32_le>,
    pub(crate) blob: Vec<u8>,
}

impl Records {
    /// Keeps the buffers for the next chunk, unless a long item has enlarged them.
    pub(crate) fn clear(&mut self) {
        self.shape.clear();
        self.blob.clear();
        self.blob.shrink_to(4 * CHUNK_BYTES);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shape.len() * size_of::<u32_le>() + self.blob.len()
    }
}

/// The record is the first of its key.
pub(crate) const FIRST: u8 = 1;
/// More items of the key follow in the next record.
pub(crate) const CONTINUES: u8 = 2;
/// The high bits of the version are the key's usage bits. Only with [`FIRST`].
pub(crate) const USED: u8 = 4;

/// A value's type and encoding, as stored in a record's head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind {
    code: u8,
    encoding: u8,
}

impl Kind {
    /// A string that has not been changed in place.
    pub(crate) const STRING: Self = Self { code: StringValue::CODE, encoding: 0 };

    /// The stored bytes of a compressed string. Only snapshots have it.
    pub(crate) const COMPRESSED: Self = Self { code: StringValue::CODE, encoding: 2 };
}

/// The first word of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) kind: Kind,
    pub(crate) database: u8,
    pub(crate) flags: u8,
}

impl Head {
    fn to_word(self) -> u32 {
        u32::from_le_bytes([self.kind.code, self.kind.encoding, self.database, self.flags])
    }

    /// [`Partial::begin`] validates the kind.
    pub(crate) fn read(words: &mut Words<'_>) -> Result<Self, Malformed> {
        let [code, encoding, database, flags] = words.word()?.to_le_bytes();
        require(flags & !CONTINUES == FIRST | USED || flags & !(FIRST | CONTINUES) == 0)?;
        Ok(Self { kind: Kind { code, encoding }, database, flags })
    }
}
