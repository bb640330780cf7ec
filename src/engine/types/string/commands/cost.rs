//! Work estimates for the commands of strings and bitmaps.

use super::VALUE_LEN_MAX;
use crate::engine::base::bytes::is_word;
use crate::engine::base::work::steps_of_bytes;
use crate::engine::handlers::Context;
use crate::engine::handlers::cost::{measure, size, sum, value};
use crate::engine::types::string::Digits;
use crate::engine::types::value::ValueRef;

/// The cost of reading a string, which is cheaper than copying it.
pub(crate) fn read(context: &Context<'_>, key: &[u8]) -> u64 {
    steps_of_bytes(measure(context, key).1) / 4
}

pub(crate) fn comparison(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let is_of_digest = |arg: &&[u8]| is_word(arg, "IFDEQ") || is_word(arg, "IFDNE");
    if arguments[1..].iter().any(is_of_digest) { read(context, arguments[0]) } else { 0 }
}

/// The cost of zero-padding a string up to `offset`.
fn growth(context: &Context<'_>, key: &[u8], offset: usize) -> u64 {
    match offset {
        // Short padding is not worth a lookup, and a string cannot be longer than 512 MiB.
        1024..=VALUE_LEN_MAX => steps_of_bytes(offset.saturating_sub(measure(context, key).1)),
        _ => 0,
    }
}

pub(crate) fn setrange(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    growth(context, arguments[0], size(arguments[1]))
}

pub(crate) fn setbit(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    growth(context, arguments[0], size(arguments[1]) / 8)
}

pub(crate) fn bitfield(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let writes =
        arguments.windows(3).filter(|it| is_word(it[0], "SET") || is_word(it[0], "INCRBY"));
    let offsets = writes.map(|it| match it[2].strip_prefix(b"#") {
        Some(index) => size(index).saturating_mul(size(it[1].get(1..).unwrap_or_default())) / 8,
        None => size(it[2]) / 8,
    });
    growth(context, arguments[0], offsets.max().unwrap_or(0))
}

pub(crate) fn bitop(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let lens = || arguments[2..].iter().map(|key| measure(context, key).1);
    let longest = lens().max().unwrap_or(0);
    // AND clears the part of the result beyond the end of a shorter source.
    let least = if is_word(arguments[0], "AND") { longest } else { 0 };
    steps_of_bytes(longest) + sum(lens().map(|len| steps_of_bytes(len.max(least)) / 4))
}

/// Converting a long double is quadratic in its digits, including the zeros implied by the
/// exponent.
fn float(text: &[u8]) -> u64 {
    let mark = text.iter().take(6000).rposition(|byte| matches!(byte | 0x20, b'e' | b'p'));
    let exponent = mark.map_or(0, |at| {
        let digits = text[at + 1..].iter().take(6000).filter(|byte| byte.is_ascii_digit());
        digits.fold(0, |sum, digit| (sum * 10 + u64::from(digit - b'0')).min(5000))
    });
    (text.len() as u64 + exponent).min(5000).pow(2) / 2000
}

/// The increment is the last argument. For a hash, the field precedes it.
pub(crate) fn floats(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let of_old = match value(context, arguments[0]).map(|it| context.keyspace.decoded(it)) {
        Some(ValueRef::String(string)) => float(string.head(&mut Digits::default())),
        Some(ValueRef::Hash(hash)) => hash.get(arguments[1]).map_or(0, float),
        _ => 0,
    };
    15 + of_old + float(arguments[arguments.len() - 1])
}

pub(crate) fn increx(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    if !arguments[1..].iter().any(|arg| is_word(arg, "BYFLOAT")) {
        return 0;
    }
    floats(context, arguments) + sum(arguments[1..].iter().map(|arg| float(arg)))
}

pub(crate) fn lcs(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let (a, b) = (measure(context, arguments[0]).1, measure(context, arguments[1]).1);
    // The command rejects a larger table, but only after copying the strings.
    let cells = (a + 1).saturating_mul(b + 1).min(VALUE_LEN_MAX / 4);
    cells as u64 / 32 + steps_of_bytes(a + b)
}
