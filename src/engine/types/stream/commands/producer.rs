//! Idempotent producers: XADD's IDMP and IDMPAUTO options, which let a stream detect duplicate
//! entries, and XCFGSET. MIGRATE omits the remembered entry names.

use xxhash_rust::xxh3::xxh3_128;

use super::Result;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::handlers::Context;
use crate::engine::types::stream::{Limits, Producers, Stream, StreamId};
use crate::numbers::Millis;

/// An entry's producer, and the name (idempotent id) that the producer gave it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Label<'a> {
    pub(crate) producer: &'a [u8],
    /// `None` if the name is derived from the fields.
    name: Option<&'a [u8]>,
}

const TWICE: CommandError =
    CommandError::text("ERR syntax error, IDMP/IDMPAUTO specified multiple times");

pub(super) const ID_GIVEN: CommandError =
    CommandError::text("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");

impl<'b> Label<'b> {
    /// Parses IDMP or IDMPAUTO at the start of `args`. Returns `None` if neither is there.
    pub(crate) fn take<'a>(
        label: &mut Option<Self>,
        args: &'a [&'b [u8]],
    ) -> Result<Option<&'a [&'b [u8]]>> {
        let (read, rest) = match args {
            [word, producer, rest @ ..] if is_word(word, "IDMPAUTO") => {
                let error = "ERR syntax error, IDMPAUTO requires a non-empty producer ID";
                (Self { producer: not_empty(producer, error)?, name: None }, rest)
            }
            [word, producer, name, rest @ ..] if is_word(word, "IDMP") => {
                let error = "ERR syntax error, IDMP requires a non-empty producer ID";
                let producer = not_empty(producer, error)?;
                let error = "ERR syntax error, IDMP requires a non-empty idempotent ID";
                let name = not_empty(name, error)?;
                (Self { producer, name: Some(name) }, rest)
            }
            _ => return Ok(None),
        };
        if label.replace(read).is_some() { Err(TWICE) } else { Ok(Some(rest)) }
    }

    /// The name of an entry with these fields. Their order does not matter.
    pub(crate) fn name(&self, fields: &[&[u8]]) -> Vec<u8> {
        match self.name {
            Some(name) => name.to_vec(),
            None => content_hash(fields).to_vec(),
        }
    }

    /// Looks up the entry that was already added under `name`, which comes from [`Label::name`].
    pub(crate) fn find(
        &self,
        producers: &mut Producers,
        name: &[u8],
        fields: &[&[u8]],
        now_ms: Millis,
    ) -> Option<StreamId> {
        let found = producers.find(self.producer, name, now_ms);
        if found.is_some() || self.name.is_some() {
            return found;
        }
        // A stream may still have names that versions before 0.4 derived.
        producers.find(self.producer, &old_content_hash(fields), now_ms)
    }
}

/// The name that Redis derives for IDMPAUTO. Names are imported and dumped, so with any other hash
/// a retry after a migration would not be recognized.
fn content_hash(fields: &[&[u8]]) -> [u8; 16] {
    let (mut low_sum, mut high_sum, mut xor) = (0u64, 0u64, 0);
    for [field, value] in fields.as_chunks::<2>().0 {
        let hash = xxh3_128(&[field, &(field.len() as u64).to_le_bytes()[..], value].concat());
        low_sum = low_sum.wrapping_add(hash as u64);
        high_sum = high_sum.wrapping_add((hash >> 64) as u64);
        xor ^= hash;
    }
    let low = low_sum ^ ((xor >> 64) as u64).rotate_left(1);
    let high = high_sum ^ (xor as u64).rotate_left(1);
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

fn old_content_hash(fields: &[&[u8]]) -> [u8; 16] {
    let of_pair = |pair: &[&[u8]; 2]| {
        let len = (pair[0].len() as u64).to_le_bytes();
        xxh3_128(&[&len, pair[0], pair[1]].concat())
    };
    fields.as_chunks::<2>().0.iter().map(of_pair).fold(0, u128::wrapping_add).to_le_bytes()
}

fn not_empty<'a>(arg: &'a [u8], error: &'static str) -> Result<&'a [u8]> {
    if arg.is_empty() { Err(CommandError::text(error)) } else { Ok(arg) }
}

/// Parses a limit, which must be at least 1.
fn limit(arg: &[u8], name: &str, max: u64, unit: &str) -> Result<u64> {
    let value = u64::try_from(integer(arg)?).ok().filter(|value| (1..=max).contains(value));
    value.ok_or_else(|| {
        CommandError::Text(format!("ERR {name} must be between 1 and {max} {unit}").into())
    })
}

pub(super) fn xcfgset(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let stream = context.keyspace.read::<Stream>(context.database, arguments[0])?;
    stream.ok_or(CommandError::NoSuchKey)?;
    let once = |old: Option<u64>, name: &str| match old {
        Some(_) => Err(CommandError::Text(format!("ERR {name} specified multiple times").into())),
        None => Ok(()),
    };
    let (mut seconds, mut names) = (None, None);
    let mut rest = &arguments[1..];
    while let [arg, tail @ ..] = rest {
        rest = match tail {
            [value, tail @ ..] if is_word(arg, "IDMP-DURATION") => {
                once(seconds, "IDMP-DURATION")?;
                seconds = Some(limit(value, "IDMP-DURATION", Limits::SECONDS_MAX, "seconds")?);
                tail
            }
            [value, tail @ ..] if is_word(arg, "IDMP-MAXSIZE") => {
                once(names, "IDMP-MAXSIZE")?;
                names = Some(limit(value, "IDMP-MAXSIZE", Limits::NAMES_MAX, "entries")?);
                tail
            }
            _ => return Err(CommandError::Syntax),
        };
    }
    if seconds.or(names).is_none() {
        return Err(CommandError::text("ERR At least one parameter must be specified"));
    }
    context.check_growth()?;
    let stream = context.keyspace.change_quietly::<Stream>(context.database, arguments[0])?;
    let producers = stream.ok_or(CommandError::NoSuchKey)?.producers_mut();
    let limits = producers.limits();
    producers.set_limits(Limits {
        seconds: seconds.unwrap_or(limits.seconds),
        names: names.unwrap_or(limits.names),
    });
    context.keyspace.tell_trackers(arguments[0]);
    context.reply.ok();
    Ok(())
}
