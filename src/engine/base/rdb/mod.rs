//! The primitives of Redis's RDB format, from which each data type builds its encoding. Numbers are
//! little-endian unless noted otherwise.

pub(crate) mod crc64;
mod input;
pub(crate) mod module;
pub(crate) mod packed;
mod writer;

pub(crate) use input::Input;
pub(crate) use input::{Allowance, STRING_BYTES_MAX};
pub(crate) use writer::Window;
pub(crate) use writer::{FieldDeadlines, Writer};

/// The RDB version that we write. This is the version of Redis 7.0, which rejects newer ones.
pub(crate) const VERSION: u16 = 10;

/// The version of Redis 7.2, which added the active times of stream consumers.
pub(crate) const VERSION_ACTIVE_TIMES: u16 = 11;

/// The version for a hash with field TTLs, which Redis 7.4 introduced. Older servers reject it.
pub(crate) const VERSION_EXPIRING: u16 = 12;

/// The version of Redis 8.6, which added stream producers.
pub(crate) const VERSION_PRODUCERS: u16 = 13;

/// The version of Redis 8.8, which added released (XNACK) stream entries.
pub(crate) const VERSION_RELEASED_ENTRIES: u16 = 14;

/// The version of Redis 8.10, which added hash templates.
pub(crate) const VERSION_TEMPLATES: u16 = 15;

/// The version of Redis 8.12, which added member TTLs.
pub(crate) const VERSION_MEMBER_TTLS: u16 = 17;

/// The version that Valkey 9.0 writes. It has its own encoding for hashes with field TTLs. All
/// higher versions are Valkey's too.
pub(crate) const VERSION_VALKEY: u16 = 80;

/// From this size, an element or a payload is worth the effort of avoiding a copy.
pub(crate) const OVERSIZED_BYTES: usize = 2 << 20;

/// The size of the version and checksum.
pub(crate) const FOOTER_BYTES: usize = 10;

/// Value types, stored in the first byte.
pub(crate) mod kind {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    /// Scores are decimal strings.
    pub(crate) const ZSET: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    /// Scores are 8-byte doubles.
    pub(crate) const ZSET_2: u8 = 5;
    pub(crate) const MODULE_PRERELEASE: u8 = 6;
    /// Starts with the id of the module type.
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const ZSET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_QUICKLIST: u8 = 14;
    pub(crate) const STREAM_LISTPACKS: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const ZSET_LISTPACK: u8 = 17;
    pub(crate) const LIST_QUICKLIST_2: u8 = 18;
    pub(crate) const STREAM_LISTPACKS_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_LISTPACKS_3: u8 = 21;
    /// Valkey's hash with field TTLs: each value is followed by an 8-byte deadline, or -1 for none.
    /// Redis release candidates used this number for something else.
    pub(crate) const HASH_DEADLINES: u8 = 22;
    /// A hash with field TTLs: the earliest deadline (8 bytes), then for each field its deadline
    /// minus the earliest plus 1, or 0 for none.
    pub(crate) const HASH_METADATA: u8 = 24;
    /// A listpack hash with field TTLs: the earliest deadline (8 bytes), then fields, values and
    /// deadlines.
    pub(crate) const HASH_LISTPACK_EX: u8 = 25;
    /// Adds the producers after the groups.
    pub(crate) const STREAM_LISTPACKS_4: u8 = 26;
    /// Also adds each group's released (XNACK) entries after its consumers.
    pub(crate) const STREAM_LISTPACKS_5: u8 = 27;
    /// Only in payloads: the field names (see [`super::template_format`]), then a listpack of an
    /// unused template id and the values.
    pub(crate) const HASH_TEMPLATE_LISTPACK: u8 = 29;
    /// Only in files: a listpack of a template's id and the values.
    pub(crate) const HASH_TEMPLATE_LISTPACK_REF: u8 = 30;
    /// Only in payloads: the field names, then a string for each value.
    pub(crate) const HASH_TEMPLATE_ARRAY: u8 = 31;
    /// Only in files: a template's id, then a string for each value.
    pub(crate) const HASH_TEMPLATE_ARRAY_REF: u8 = 32;
    /// A listpack set with member TTLs: as [`HASH_LISTPACK_EX`], without the values.
    pub(crate) const SET_LISTPACK_EX: u8 = 34;
    /// A set with member TTLs: as [`HASH_METADATA`], without the values.
    pub(crate) const SET_METADATA: u8 = 35;
    /// Mayfly's own, and only in payloads: see [`crate::engine::export::stored`].
    pub(crate) const STORED: u8 = 98;
    /// Mayfly's own, and only for RAFT.EXTEND: the code of a data type, the next piece of a value
    /// in that type's format, and a byte that says whether it is the last.
    pub(crate) const CONTINUATION: u8 = 99;
}

/// The number that precedes the field names of a template hash, and gives their encoding.
pub(crate) mod template_format {
    pub(crate) const LISTPACK: u64 = 0;
    /// A count, and that many strings.
    pub(crate) const STRINGS: u64 = 1;
}

/// The memory that a template's field name takes, in addition to its bytes.
pub(crate) const TEMPLATE_FIELD_BYTES: usize = 64;

/// Length encodings, identified by the top two bits of the first byte, or by all eight.
pub(crate) mod length {
    pub(crate) const BITS_6: u8 = 0;
    pub(crate) const BITS_14: u8 = 1;
    /// Followed by 4 big-endian bytes.
    pub(crate) const BITS_32: u8 = 0x80;
    /// Followed by 8 big-endian bytes.
    pub(crate) const BITS_64: u8 = 0x81;
    /// The other six bits select a special string encoding.
    pub(crate) const STRING_FORM: u8 = 3;
}

/// A byte source that can decode numbers and RDB lengths.
pub(crate) trait Bytes {
    type Error;
    /// The error for malformed input.
    const DAMAGED: Self::Error;

    fn array<const N: usize>(&mut self) -> std::result::Result<[u8; N], Self::Error>;

    fn byte(&mut self) -> std::result::Result<u8, Self::Error> {
        self.array().map(|[byte]| byte)
    }

    /// Reads a length, or a special string encoding.
    fn length_or_form(&mut self) -> std::result::Result<std::result::Result<u64, u8>, Self::Error> {
        let first = self.byte()?;
        Ok(Ok(match (first >> 6, first) {
            (length::BITS_6, _) => first.into(),
            (length::BITS_14, _) => u64::from(first & 0x3f) << 8 | u64::from(self.byte()?),
            (length::STRING_FORM, _) => return Ok(Err(first & 0x3f)),
            (_, length::BITS_32) => u32::from_be_bytes(self.array()?).into(),
            (_, length::BITS_64) => u64::from_be_bytes(self.array()?),
            _ => return Err(Self::DAMAGED),
        }))
    }

    fn length(&mut self) -> std::result::Result<u64, Self::Error> {
        self.length_or_form()?.map_err(|_| Self::DAMAGED)
    }
}

/// The special string encodings.
pub(crate) mod form {
    pub(crate) const INT_8: u8 = 0;
    pub(crate) const INT_16: u8 = 1;
    pub(crate) const INT_32: u8 = 2;
    pub(crate) const LZF: u8 = 3;
}

/// Why a payload cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RdbError {
    #[error("the version or the checksum is wrong")]
    Footer,
    #[error("the value is damaged, or in a form that is not known")]
    Format,
    #[error("the value needs more memory than there is")]
    TooLarge,
}

pub(crate) type Result<T> = std::result::Result<T, RdbError>;

/// Appends the version and checksum to a payload body.
pub(crate) fn close(mut bytes: Vec<u8>, version: u16) -> Vec<u8> {
    bytes.extend_from_slice(&version.to_le_bytes());
    bytes.extend_from_slice(&crc64::checksum(&bytes).to_le_bytes());
    bytes
}

/// A duplicate or invalid element means that the payload is corrupt.
pub(crate) fn new_only(is_new: bool) -> Result<()> {
    if is_new { Ok(()) } else { Err(RdbError::Format) }
}
