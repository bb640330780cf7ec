//! Payloads for Valkey, which accepts those of Redis 7.0 but has its own encoding for hashes with
//! field TTLs.

use super::write::Writer;
use super::{FieldDeadlines, VERSION_VALKEY, close, kind, load};
use crate::engine::base::error::CommandError;
use crate::engine::types::hash::{FIELD_DEADLINE_LIMIT_MS, FIELD_DEADLINE_MAX_MS};
use crate::engine::types::value::Value;
use crate::level::{Feature, Level};

pub const TOO_DISTANT: CommandError = CommandError::text(
    "ERR a hash field expires after the year 10889, which is not supported. Shorten its TTL",
);

/// Rejects a decoded value with a field TTL from Valkey that the cluster cannot store.
pub fn check_field_deadlines(value: &Value, level: Level) -> Result<(), CommandError> {
    let Value::Hash(hash) = value else { return Ok(()) };
    match hash.expiring_fields().map(|(_, at_ms)| at_ms).max().unwrap_or(0) {
        ..=FIELD_DEADLINE_MAX_MS => Ok(()),
        _ if !level.has(Feature::Redis8) => Err(CommandError::text("ERR Bad data format")),
        FIELD_DEADLINE_LIMIT_MS.. => Err(TOO_DISTANT),
        _ => Ok(()),
    }
}

/// Converts a payload from [`super::dump`] to Valkey's encoding. Returns `None` if no conversion is
/// needed.
pub fn for_valkey(payload: &[u8]) -> Option<Vec<u8>> {
    payload.first().filter(|first| **first == kind::HASH_METADATA)?;
    let mut out = Writer::default();
    out.value(load(payload).ok()?.view(), FieldDeadlines::Valkey);
    Some(close(out.into_bytes(), VERSION_VALKEY))
}
