//! The RDB serialization of single values, as used by DUMP and RESTORE. This module knows nothing
//! about keys or RESP.
//!
//! ```text
//! type (1 byte), value, RDB version (2 bytes), CRC-64 of everything before it (8 bytes)
//! ```
//!
//! Values are written in the plain encodings, which Redis 7.0 and later can read and then compact
//! according to their own settings. The reader also accepts the compact encodings, whatever the
//! version. It rejects unknown types, and encodings that only release candidates wrote.
//! [`mod@file`] splits whole RDB files into such values. For any input, reading ends with a value
//! or an error, and uses no more memory than the input and its decoded form need.

pub(crate) mod backup;
pub(crate) mod facts;
pub mod file;
mod file_writer;
pub(crate) mod flush;
mod library;

pub(crate) use crate::engine::base::rdb::{FOOTER_BYTES, FieldDeadlines, RdbError};
pub(crate) use file_writer::FileWriter;
pub(crate) use library::{dump_libraries, load_libraries_within};

use std::borrow::Cow;

use crate::engine::base::rdb::{
    Allowance, Bytes, Input, Result, VERSION, VERSION_MEMBER_TTLS, VERSION_PRODUCERS,
    VERSION_TEMPLATES, VERSION_VALKEY, Writer, crc64, kind, module,
};
use crate::engine::keyspace::footprint_of;
use crate::engine::types::data_type::TypeInfo;
use crate::engine::types::value::{TYPES, Value, ValueRef};
use crate::numbers::Millis;

/// A decoded value.
#[derive(Debug)]
pub(crate) enum Loaded<'a> {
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
pub(crate) fn dump<'a>(value: impl Into<ValueRef<'a>>) -> Vec<u8> {
    let value = value.into();
    value.newer_dump().unwrap_or_else(|| value.dump_as(FieldDeadlines::Redis, VERSION))
}

/// Converts a payload from [`dump`] for Valkey, which accepts those of Redis 7.0 but has its own
/// encoding for hashes with field TTLs. Returns `None` if no conversion is needed.
pub(crate) fn for_valkey(payload: &[u8]) -> Option<Vec<u8>> {
    payload.first().filter(|first| **first == kind::HASH_METADATA)?;
    Some(load(payload).ok()?.view().dump_as(FieldDeadlines::Valkey, VERSION_VALKEY))
}

/// Like [`around_string`], for a string of `len` bytes in pieces.
pub(crate) fn around_pieces(
    len: usize,
    pieces: impl Iterator<Item: AsRef<[u8]>>,
) -> (Vec<u8>, [u8; FOOTER_BYTES]) {
    let mut head = Writer::default();
    head.begin(kind::STRING, len);
    let mut footer = [0; FOOTER_BYTES];
    let (version, crc) = footer.split_at_mut(2);
    version.copy_from_slice(&VERSION.to_le_bytes());
    let sum = pieces.fold(crc64::update(0, &head.bytes), |sum, it| crc64::update(sum, it.as_ref()));
    crc.copy_from_slice(&crc64::update(sum, version).to_le_bytes());
    (head.bytes, footer)
}

/// Decodes a payload made by [`dump`] or by Redis.
pub(crate) fn load(payload: &[u8]) -> Result<Value> {
    load_in_place(payload).map(Value::from)
}

/// Like [`load`], but borrows a string instead of copying it.
pub(crate) fn load_in_place(payload: &[u8]) -> Result<Loaded<'_>> {
    load_within(payload, usize::MAX)
}

/// Like [`load_libraries`], but limited to `room` bytes of memory.
pub(crate) fn load_within(payload: &[u8], room: usize) -> Result<Loaded<'_>> {
    load_allowing(payload, Allowance::of(room))
}

/// About the memory of a key with this payload, unless that is large or invalid.
pub(crate) fn footprint(key: &[u8], payload: &[u8]) -> Option<usize> {
    const KEY_OVERHEAD_BYTES: usize = 30;
    let bytes = match load_within(payload, 4 * file::PART_BYTES).ok()? {
        Loaded::String(string) => string.len(),
        Loaded::Other(value) => value.view().footprint(),
    };
    Some(KEY_OVERHEAD_BYTES + key.len() + bytes)
}

/// The exact memory of a key whose payload is a valid, short string. `None` for any other key.
pub(crate) fn short_string_footprint(
    key: &[u8],
    payload: &[u8],
    deadline_ms: Option<Millis>,
) -> Option<usize> {
    const BYTES_MAX: usize = 32 << 10;
    payload.first().filter(|it| **it == kind::STRING && key.len() + payload.len() <= BYTES_MAX)?;
    let value = Value::from(load_within(payload, BYTES_MAX).ok()?);
    Some(footprint_of(key, value.view(), deadline_ms.is_some()))
}

/// The code of a payload's data type, its RDB type, and what follows that.
pub(in crate::engine) fn open(payload: &[u8]) -> Result<(u8, u8, &[u8])> {
    match body_of(payload)? {
        (body @ [kind, rest @ ..], version) if has_kind(version, *kind) => {
            Ok((type_of(body).ok_or(RdbError::Format)?.code, *kind, rest))
        }
        _ => Err(RdbError::Format),
    }
}

pub(in crate::engine) fn load_allowing(payload: &[u8], allowance: Allowance) -> Result<Loaded<'_>> {
    let (body, version) = body_of(payload)?;
    if body.first().is_some_and(|kind| !has_kind(version, *kind)) {
        return Err(RdbError::Format);
    }
    let is_string = body.first() == Some(&kind::STRING);
    let mut input = if is_string { allowance } else { allowance.for_collection() }.input(body);
    let value = match input.byte()? {
        kind::STRING => Loaded::String(input.string()?),
        kind => Loaded::Other((type_of(body).ok_or(RdbError::Format)?.read_rdb)(kind, &mut input)?),
    };
    if input.is_empty() { Ok(value) } else { Err(RdbError::Format) }
}

/// A payload of the type [`kind::CONTINUATION`].
pub(in crate::engine) struct Continuation<'a> {
    pub(crate) code: u8,
    pub(crate) piece: &'a [u8],
    pub(crate) is_last: bool,
}

impl<'a> Continuation<'a> {
    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        // Spare other types a second checksum.
        payload.first().filter(|first| **first == kind::CONTINUATION)?;
        let [_, code, piece @ .., is_last] = body_of(payload).ok()?.0 else { return None };
        Some(Self { code: *code, piece, is_last: *is_last != 0 })
    }
}

/// The data type that can read a payload.
fn type_of(payload: &[u8]) -> Option<&'static TypeInfo> {
    match payload.split_first()? {
        (&kind::MODULE, rest) => TypeInfo::named(&module::name(Input::new(rest).length().ok()?)),
        (kind, _) => TYPES.iter().find(|it| it.rdb_types.contains(kind)),
    }
}

/// Whether this type number has the meaning that we expect in this version. From 22 on, Redis and
/// Valkey use the same numbers for different types.
fn has_kind(version: u16, kind: u8) -> bool {
    let is_redis_from = |first| (first..VERSION_VALKEY).contains(&version);
    match kind {
        ..kind::HASH_DEADLINES => true,
        kind::HASH_DEADLINES => version >= VERSION_VALKEY,
        kind::SET_LISTPACK_EX | kind::SET_METADATA => is_redis_from(VERSION_MEMBER_TTLS),
        kind::HASH_TEMPLATE_LISTPACK..=kind::HASH_TEMPLATE_ARRAY_REF => {
            is_redis_from(VERSION_TEMPLATES)
        }
        kind::STREAM_LISTPACKS_4.. => is_redis_from(VERSION_PRODUCERS),
        _ => version <= VERSION_VALKEY,
    }
}

/// Verifies a payload's checksum, and returns its body and version.
pub(super) fn body_of(payload: &[u8]) -> Result<(&[u8], u16)> {
    let Some((body, footer)) = payload.split_last_chunk::<FOOTER_BYTES>() else {
        return Err(RdbError::Footer);
    };
    let [v0, v1, crc @ ..] = *footer;
    let summed = &payload[..body.len() + 2];
    let version = u16::from_le_bytes([v0, v1]);
    // Redis replicates HIMPORT as a RESTORE without a checksum.
    let is_template =
        matches!(body, [kind::HASH_TEMPLATE_LISTPACK | kind::HASH_TEMPLATE_ARRAY, ..]);
    let may_lack_checksum =
        version == VERSION_TEMPLATES || is_template && has_kind(version, body[0]);
    let has_checksum = !may_lack_checksum || crc != [0; 8];
    if has_checksum && crc64::checksum(summed) != u64::from_le_bytes(crc) {
        return Err(RdbError::Footer);
    }
    Ok((body, version))
}

#[cfg(test)]
mod tests;
