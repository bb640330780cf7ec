//! The RDB serialization of single values, as used by DUMP and RESTORE. This module knows nothing
//! about keys or RESP.
//!
//! ```text
//! type (1 byte), value, RDB version (2 bytes), CRC-64 of everything before it (8 bytes)
//! ```
//!
//! Values are written in the plain encodings, which Redis 7.0 and later can read and then compact
//! according to their own settings. The reader also accepts the compact encodings of any Redis
//! since 2.6. It rejects zipmaps, module types, and encodings that only release candidates wrote.
//! [`file`] splits whole RDB files into such values. Numbers are little-endian unless noted
//! otherwise. For any input, reading ends with a value or an error, and uses no more memory than
//! the input and its decoded form need.

pub(crate) mod backup;
pub(crate) mod crc64;
pub mod file;
mod library;
mod packed;
mod read;
mod stream;
mod valkey;
mod write;

pub use library::{dump_libraries, load_libraries, load_libraries_within};
pub(in crate::engine) use stream::dump_newer_stream;
pub use valkey::for_valkey;
pub(in crate::engine) use valkey::{TOO_DISTANT, check_field_deadlines};
pub use write::{FieldDeadlines, FileWriter};

use std::borrow::Cow;

use crate::engine::types::value::{Value, ValueRef};
use crate::level::{Feature, Level};

/// The RDB version that we write. This is the version of Redis 7.0, which rejects newer ones.
const VERSION: u16 = 10;

/// The version of Redis 7.2, which added the active times of stream consumers.
const VERSION_ACTIVE_TIMES: u16 = 11;

/// The version for a hash with field TTLs, which Redis 7.4 introduced. Older servers reject it.
const VERSION_EXPIRING: u16 = 12;

/// The version of Redis 8.6, which added stream producers.
const VERSION_PRODUCERS: u16 = 13;

/// The version of Redis 8.8, which added released (XNACK) stream entries.
const VERSION_RELEASED_ENTRIES: u16 = 14;

/// The version of Redis 8.10, which added hash templates.
const VERSION_TEMPLATES: u16 = 15;

/// The newest Redis version of which we read files.
const VERSION_NEWEST: u16 = VERSION_TEMPLATES;

/// The version of Redis 8.12, which added member TTLs. We read only sets that have them.
const VERSION_MEMBER_TTLS: u16 = 17;

/// The version that Valkey 9.0 writes. It has its own encoding for hashes with field TTLs.
const VERSION_VALKEY: u16 = 80;

/// The newest Valkey version that we read. Types added after 9.0 are rejected.
const VERSION_VALKEY_NEWEST: u16 = 82;

/// The size of the version and checksum.
pub const FOOTER_BYTES: usize = 10;

/// Value types, stored in the first byte.
mod kind {
    pub const STRING: u8 = 0;
    pub const LIST: u8 = 1;
    pub const SET: u8 = 2;
    /// Scores are decimal strings.
    pub const ZSET: u8 = 3;
    pub const HASH: u8 = 4;
    /// Scores are 8-byte doubles.
    pub const ZSET_2: u8 = 5;
    pub const MODULE_PRERELEASE: u8 = 6;
    /// Starts with the id of the module type.
    pub const MODULE: u8 = 7;
    pub const LIST_ZIPLIST: u8 = 10;
    pub const SET_INTSET: u8 = 11;
    pub const ZSET_ZIPLIST: u8 = 12;
    pub const HASH_ZIPLIST: u8 = 13;
    pub const LIST_QUICKLIST: u8 = 14;
    pub const STREAM_LISTPACKS: u8 = 15;
    pub const HASH_LISTPACK: u8 = 16;
    pub const ZSET_LISTPACK: u8 = 17;
    pub const LIST_QUICKLIST_2: u8 = 18;
    pub const STREAM_LISTPACKS_2: u8 = 19;
    pub const SET_LISTPACK: u8 = 20;
    pub const STREAM_LISTPACKS_3: u8 = 21;
    /// Valkey's hash with field TTLs: each value is followed by an 8-byte deadline, or -1 for none.
    /// Redis release candidates used this number for something else.
    pub const HASH_DEADLINES: u8 = 22;
    /// A hash with field TTLs: the earliest deadline (8 bytes), then for each field its deadline
    /// minus the earliest plus 1, or 0 for none.
    pub const HASH_METADATA: u8 = 24;
    /// A listpack hash with field TTLs: the earliest deadline (8 bytes), then fields, values and
    /// deadlines.
    pub const HASH_LISTPACK_EX: u8 = 25;
    /// Adds the producers after the groups.
    pub const STREAM_LISTPACKS_4: u8 = 26;
    /// Also adds each group's released (XNACK) entries after its consumers.
    pub const STREAM_LISTPACKS_5: u8 = 27;
    /// Only in payloads: the field names (see [`super::template_format`]), then a listpack of an
    /// unused template id and the values.
    pub const HASH_TEMPLATE_LISTPACK: u8 = 29;
    /// Only in files: a listpack of a template's id and the values.
    pub const HASH_TEMPLATE_LISTPACK_REF: u8 = 30;
    /// Only in payloads: the field names, then a string for each value.
    pub const HASH_TEMPLATE_ARRAY: u8 = 31;
    /// Only in files: a template's id, then a string for each value.
    pub const HASH_TEMPLATE_ARRAY_REF: u8 = 32;
    /// A listpack set with member TTLs: as [`HASH_LISTPACK_EX`], without the values.
    pub const SET_LISTPACK_EX: u8 = 34;
    /// A set with member TTLs: as [`HASH_METADATA`], without the values.
    pub const SET_METADATA: u8 = 35;
}

/// The number that precedes the field names of a template hash, and gives their encoding.
mod template_format {
    pub const LISTPACK: u64 = 0;
    /// A count, and that many strings.
    pub const STRINGS: u64 = 1;
}

/// The memory that a template's field name takes, in addition to its bytes.
const TEMPLATE_FIELD_BYTES: usize = 64;

/// Length encodings, identified by the top two bits of the first byte, or by all eight.
mod length {
    pub const BITS_6: u8 = 0;
    pub const BITS_14: u8 = 1;
    /// Followed by 4 big-endian bytes.
    pub const BITS_32: u8 = 0x80;
    /// Followed by 8 big-endian bytes.
    pub const BITS_64: u8 = 0x81;
    /// The other six bits select a special string encoding.
    pub const STRING_FORM: u8 = 3;
}

/// A byte source that can decode numbers and RDB lengths.
trait Bytes {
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
mod form {
    pub const INT_8: u8 = 0;
    pub const INT_16: u8 = 1;
    pub const INT_32: u8 = 2;
    pub const LZF: u8 = 3;
}

/// Why a payload cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RdbError {
    #[error("the version or the checksum is wrong")]
    Footer,
    #[error("the value is damaged, or in a form that is not known")]
    Format,
    #[error("the value needs more memory than there is")]
    TooLarge,
}

type Result<T> = std::result::Result<T, RdbError>;

/// A decoded value.
#[derive(Debug)]
pub enum Loaded<'a> {
    /// A string, which can be as long as the payload and is therefore borrowed unless it had to be
    /// decoded.
    String(Cow<'a, [u8]>),
    Other(Value),
}

impl From<Loaded<'_>> for Value {
    fn from(loaded: Loaded<'_>) -> Self {
        match loaded {
            Loaded::String(bytes) => Self::string(&bytes),
            Loaded::Other(value) => value,
        }
    }
}

/// Serializes a value with its type, version and checksum.
pub fn dump<'a>(value: impl Into<ValueRef<'a>>) -> Vec<u8> {
    let value = value.into();
    let version = match value {
        _ if value.field_deadline() == 0 => VERSION,
        ValueRef::Set(_) => VERSION_MEMBER_TTLS,
        _ => VERSION_EXPIRING,
    };
    close(write::value(value), version)
}

/// The bytes that precede and follow a long string in its [`dump`] payload.
pub fn around_string(bytes: &[u8]) -> (Vec<u8>, [u8; FOOTER_BYTES]) {
    let head = write::head_of_string(bytes.len());
    let mut footer = [0; FOOTER_BYTES];
    let (version, crc) = footer.split_at_mut(2);
    version.copy_from_slice(&VERSION.to_le_bytes());
    let parts = [&head, bytes, version];
    let sum = parts.into_iter().fold(0, crc64::update);
    crc.copy_from_slice(&sum.to_le_bytes());
    (head, footer)
}

/// Appends the version and checksum to a payload body.
fn close(mut bytes: Vec<u8>, version: u16) -> Vec<u8> {
    bytes.extend_from_slice(&version.to_le_bytes());
    bytes.extend_from_slice(&crc64::checksum(&bytes).to_le_bytes());
    bytes
}

/// Decodes a payload made by [`dump`] or by Redis.
pub fn load(payload: &[u8]) -> Result<Value> {
    load_in_place(payload).map(Value::from)
}

/// Like [`load`], but borrows a string instead of copying it.
pub fn load_in_place(payload: &[u8]) -> Result<Loaded<'_>> {
    load_within(payload, usize::MAX)
}

/// Like [`load_libraries`], but limited to `room` bytes of memory.
pub fn load_within(payload: &[u8], room: usize) -> Result<Loaded<'_>> {
    let (body, version) = body_of(payload)?;
    if body.first().is_some_and(|kind| !has_kind(version, *kind)) {
        return Err(RdbError::Format);
    }
    read::value(body, room)
}

/// Whether this type number has the meaning that we expect in this version. From 22 on, Redis and
/// Valkey use the same numbers for different types.
fn has_kind(version: u16, kind: u8) -> bool {
    match kind {
        ..kind::HASH_DEADLINES => true,
        kind::HASH_DEADLINES => version >= VERSION_VALKEY,
        kind::SET_LISTPACK_EX | kind::SET_METADATA => version == VERSION_MEMBER_TTLS,
        kind::HASH_TEMPLATE_LISTPACK..=kind::HASH_TEMPLATE_ARRAY_REF => {
            version == VERSION_TEMPLATES
        }
        kind::STREAM_LISTPACKS_4.. => (VERSION_PRODUCERS..=VERSION_NEWEST).contains(&version),
        _ => version <= VERSION_VALKEY,
    }
}

/// Returns the payload, unless some nodes at this cluster level would reject its version.
pub fn at_level(payload: &[u8], level: Level) -> Result<&[u8]> {
    let [v0, v1, ..] = *payload.last_chunk::<FOOTER_BYTES>().ok_or(RdbError::Footer)?;
    let is_known = match u16::from_le_bytes([v0, v1]) {
        0..=VERSION_EXPIRING | VERSION_VALKEY => true,
        VERSION_TEMPLATES => level.has(Feature::Rdb15),
        VERSION_MEMBER_TTLS => level.has(Feature::MemberExpiry),
        _ => level.has(Feature::NewerSources),
    };
    if is_known { Ok(payload) } else { Err(RdbError::Footer) }
}

/// Verifies a payload's version and checksum, and returns its body and version.
fn body_of(payload: &[u8]) -> Result<(&[u8], u16)> {
    let Some((body, footer)) = payload.split_last_chunk::<FOOTER_BYTES>() else {
        return Err(RdbError::Footer);
    };
    let [v0, v1, crc @ ..] = *footer;
    let summed = &payload[..body.len() + 2];
    let version = u16::from_le_bytes([v0, v1]);
    let is_known = match version {
        VERSION_MEMBER_TTLS => matches!(body, [kind::SET_LISTPACK_EX | kind::SET_METADATA, ..]),
        _ => matches!(version, 0..=VERSION_NEWEST | VERSION_VALKEY..=VERSION_VALKEY_NEWEST),
    };
    // Redis replicates HIMPORT as a RESTORE without a checksum.
    let has_checksum = version != VERSION_TEMPLATES || crc != [0; 8];
    if !is_known || (has_checksum && crc64::checksum(summed) != u64::from_le_bytes(crc)) {
        return Err(RdbError::Footer);
    }
    Ok((body, version))
}

#[cfg(test)]
mod tests;
