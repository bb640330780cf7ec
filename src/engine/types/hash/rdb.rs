//! The RDB encodings of hashes. Redis and Valkey each have their own for field TTLs.

use super::{Builder, FIELD_DEADLINE_LIMIT_MS, FIELD_DEADLINE_MAX_MS, Hash};
use crate::engine::base::error::CommandError;
use crate::engine::base::rdb::packed::{Items, Listpack, Ziplist, zipmap};
use crate::engine::base::rdb::{
    Bytes, FieldDeadlines, Input, RdbError, TEMPLATE_FIELD_BYTES, Writer, kind, new_only,
    template_format,
};
use crate::engine::types::expiring::{checked_deadline, deadline_after, listed_deadline};
use crate::engine::types::resume;
use crate::engine::types::value::Value;
use crate::numbers::Millis;

pub(crate) const TOO_DISTANT: CommandError = CommandError::text(
    "ERR a hash field expires after the year 10889, which is not supported. Shorten its TTL",
);

/// Rejects a decoded value with a field TTL from Valkey that the cluster cannot store.
pub(crate) fn check_field_deadlines(value: &Value) -> Result<(), CommandError> {
    let Value::Hash(hash) = value else { return Ok(()) };
    match hash.expiring_fields().map(|(_, at_ms)| at_ms).max().unwrap_or(0) {
        FIELD_DEADLINE_LIMIT_MS.. => Err(TOO_DISTANT),
        _ => Ok(()),
    }
}

/// A hash without field TTLs uses the plain encoding for every reader.
fn form_of(hash: &Hash, out: &Writer) -> FieldDeadlines {
    if hash.first_deadline() == 0 { FieldDeadlines::LeftOut } else { out.field_deadlines }
}

pub(super) fn write_head(hash: &Hash, out: &mut Writer) {
    match form_of(hash, out) {
        FieldDeadlines::LeftOut => out.begin(kind::HASH, hash.len()),
        FieldDeadlines::Valkey => out.begin(kind::HASH_DEADLINES, hash.len()),
        FieldDeadlines::Redis => {
            out.byte(kind::HASH_METADATA);
            out.raw(&hash.first_deadline().min(FIELD_DEADLINE_MAX_MS).to_le_bytes());
            out.length(hash.len() as u64);
        }
    }
}

/// Writes the fields from `index` on, as [`Writer::items`] does.
pub(super) fn write_fields(hash: &Hash, out: &mut Writer, index: &mut usize, goal: usize) -> bool {
    let (form, fields) = (form_of(hash, out), resume::fields(hash, *index));
    if form == FieldDeadlines::LeftOut {
        return out.items(fields, index, goal, |out, (field, value)| {
            out.string(field);
            out.string(value);
        });
    }
    // Redis rejects the later deadlines that may have come from Valkey.
    let first_ms = hash.first_deadline().min(FIELD_DEADLINE_MAX_MS);
    let relative = |at_ms: Millis| at_ms.min(FIELD_DEADLINE_MAX_MS) - first_ms + 1;
    let fields = fields.zip(hash.deadlines_from(*index).map(|it| it.ms()));
    out.items(fields, index, goal, |out, ((field, value), at_ms)| {
        let deadline = (at_ms != 0).then_some(at_ms);
        if form == FieldDeadlines::Redis {
            out.length(deadline.map_or(0, relative));
        }
        out.string(field);
        out.string(value);
        if form == FieldDeadlines::Valkey {
            out.raw(&deadline.map_or(-1, u64::cast_signed).to_le_bytes());
        }
    })
}

pub(super) fn read_plain(hash: &mut Hash, input: &mut Input<'_>, kind: u8) -> Result<(), RdbError> {
    let check_size = input.growth_check(if hash.is_empty() { 0 } else { hash.bytes() });
    let mut hash = Builder::new(hash);
    let mut set =
        |field: &[u8], value: &[u8]| new_only(hash.set(field, value)).and(check_size(hash.bytes()));
    match kind {
        kind::HASH => {
            let [field, value] = &mut [itoa::Buffer::new(); 2];
            for _ in 0..input.length()? {
                set(&input.element(field)?, &input.element(value)?)?;
            }
        }
        kind::HASH_ZIPMAP => zipmap(&input.string()?, &mut set)?,
        kind::HASH_ZIPLIST => Ziplist::items(&input.string()?)?.each_pair(&mut set)?,
        _ => Listpack::items(&input.string()?)?.each_pair(&mut set)?,
    }
    Ok(())
}

pub(super) fn read_template(
    hash: &mut Hash,
    input: &mut Input<'_>,
    kind: u8,
) -> Result<(), RdbError> {
    let fields = template_fields(input)?;
    let check_size = input.growth_check(if hash.is_empty() { 0 } else { hash.bytes() });
    let mut hash = Builder::new(hash);
    let mut set =
        |field: &[u8], value: &[u8]| new_only(hash.set(field, value)).and(check_size(hash.bytes()));
    if kind == kind::HASH_TEMPLATE_ARRAY {
        fields.iter().try_for_each(|field| set(field, &input.string()?))?;
    } else {
        let bytes = input.string()?;
        let mut values = Listpack::items(&bytes)?;
        let _template_id = values.item()?;
        values.each_with(&fields, &mut set)?;
    }
    Ok(())
}

fn template_fields(input: &mut Input<'_>) -> Result<Vec<Vec<u8>>, RdbError> {
    let mut fields = Vec::new();
    let mut push = |input: &mut Input<'_>, field: &[u8]| {
        input.unpack(TEMPLATE_FIELD_BYTES + field.len()).map(|()| fields.push(field.to_vec()))
    };
    match input.length()? {
        template_format::LISTPACK => {
            Listpack::items(&input.string()?)?.each(&mut |field| push(input, field))?;
        }
        template_format::STRINGS => {
            for _ in 0..input.length()? {
                let field = input.string()?;
                push(input, &field)?;
            }
        }
        _ => return Err(RdbError::Format),
    }
    Ok(fields)
}

/// Past deadlines are accepted, and left for the caller, which knows the time.
pub(super) fn read_expiring(
    hash: &mut Hash,
    input: &mut Input<'_>,
    kind: u8,
) -> Result<(), RdbError> {
    let first = match kind {
        kind::HASH_DEADLINES => 0,
        _ => Millis::from_le_bytes(input.array()?),
    };
    let check_size = input.growth_check(if hash.is_empty() { 0 } else { hash.bytes() });
    let mut hash = Builder::new(hash);
    let mut set = |field: &[u8], value: &[u8], at_ms: Option<Millis>| {
        new_only(hash.set(field, value)).and(check_size(hash.bytes()))?;
        let deadline = match at_ms {
            // Valkey has no maximum; see `check_field_deadlines`.
            Some(at_ms @ 1..) if kind == kind::HASH_DEADLINES => {
                Some(at_ms.min(FIELD_DEADLINE_LIMIT_MS))
            }
            _ => checked_deadline(at_ms)?,
        };
        hash.expire(field, deadline);
        Ok::<_, RdbError>(())
    };
    if kind == kind::HASH_DEADLINES {
        for _ in 0..input.length()? {
            let (field, value) = (input.string()?, input.string()?);
            let at_ms = i64::from_le_bytes(input.array()?);
            set(&field, &value, Millis::try_from(at_ms).ok())?;
        }
    } else if kind == kind::HASH_METADATA {
        let [field, value] = &mut [itoa::Buffer::new(); 2];
        for _ in 0..input.length()? {
            let at_ms = deadline_after(input, first)?;
            set(&input.element(field)?, &input.element(value)?, at_ms)?;
        }
    } else {
        let bytes = input.string()?;
        let mut items = Listpack::items(&bytes)?;
        while let Some(field) = items.next()? {
            let (value, at_ms) = (items.item()?, items.item()?.integer()?);
            let at_ms = listed_deadline(at_ms)?;
            field.with(|field| value.with(|value| set(field, value, at_ms)))?;
        }
    }
    Ok(())
}
