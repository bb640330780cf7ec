//! The packed encoding. It exists only in memory, so its readers trust it.
//!
//! Each value has exactly one encoding, which starts with a tag:
//!
//! | Tag | Value |
//! |---|---|
//! | `00` to `7f` | A string of that many bytes |
//! | `80` to `8f` | An array or object. Three bits and the next byte are the length of its body |
//! | `90` | A string with a 32-bit length |
//! | `91` to `93` | Null, false, true |
//! | `94`, `95` | A float in 4 bytes if that is exact, or else in 8 |
//! | `96` | An integer above `i64::MAX` |
//! | `98` to `9f` | An integer in 1 to 8 bytes |
//! | `a0` to `ff` | The integers 0 to 95 |
//!
//! A body is a sequence of *items*: the elements of an array, or the members of an object, each as
//! a string and a value.

use super::number::Number;

pub(super) const BODY_BYTES_MAX: usize = (1 << 11) - 1;
pub(super) const HEADER_BYTES: usize = 2;

const ARRAY: u8 = 0x80;
const OBJECT: u8 = 0x88;
const LONG_STRING: u8 = 0x90;
const NULL: u8 = 0x91;
const FALSE: u8 = 0x92;
const TRUE: u8 = 0x93;
const SINGLE: u8 = 0x94;
const DOUBLE: u8 = 0x95;
const UNSIGNED: u8 = 0x96;
const INTEGER: u8 = 0x98;
const ZERO: u8 = 0xa0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    #[default]
    Array,
    Object,
}

/// A value without its items.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum View<'a> {
    Null,
    Boolean(bool),
    Number(Number),
    /// Valid UTF-8.
    String(&'a [u8]),
    Container(Kind),
}

pub(super) fn header(kind: Kind, body_bytes: usize) -> [u8; HEADER_BYTES] {
    debug_assert!(body_bytes <= BODY_BYTES_MAX);
    let tag = if kind == Kind::Array { ARRAY } else { OBJECT };
    [tag | (body_bytes >> 8) as u8, body_bytes as u8]
}

/// Appends a value. An array or object is empty. Most callers know the variant, so little of this
/// remains once it is inlined.
#[inline(always)]
pub(super) fn write(out: &mut Vec<u8>, value: View<'_>) {
    let mut tagged = |tag, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match value {
        View::Null => out.push(NULL),
        View::Boolean(value) => out.push(if value { TRUE } else { FALSE }),
        View::Number(Number::Integer(number @ 0..96)) => out.push(ZERO + number as u8),
        View::Number(Number::Integer(number)) => {
            let len = (72 - (number ^ number >> 63).leading_zeros()) / 8;
            tagged(INTEGER + len as u8 - 1, &number.to_le_bytes()[..len as usize]);
        }
        View::Number(Number::Unsigned(number)) => tagged(UNSIGNED, &number.to_le_bytes()),
        View::Number(Number::Float(number)) => match number as f32 {
            single if f64::from(single) == number => tagged(SINGLE, &single.to_le_bytes()),
            _ => tagged(DOUBLE, &number.to_le_bytes()),
        },
        View::String(string) if string.len() < ARRAY.into() => tagged(string.len() as u8, string),
        View::String(string) => {
            begin_long_string(out, string.len());
            out.extend_from_slice(string);
        }
        View::Container(kind) => out.extend_from_slice(&header(kind, 0)),
    }
}

/// Precondition: the length does not fit into a tag.
pub(super) fn begin_long_string(out: &mut Vec<u8>, len: usize) {
    out.push(LONG_STRING);
    out.extend_from_slice(&(len as u32).to_le_bytes());
}

/// The encoded length of a string.
pub(super) fn string_bytes(len: usize) -> usize {
    len + if len < ARRAY.into() { 1 } else { 5 }
}

fn payload<const N: usize>(value: &[u8]) -> [u8; N] {
    *value[1..].first_chunk().expect("invariant: a whole value")
}

/// Precondition: `value` is exactly one value.
#[inline]
pub(super) fn view(value: &[u8]) -> View<'_> {
    match value[0] {
        ..ARRAY | LONG_STRING => View::String(string(value)),
        ARRAY..OBJECT => View::Container(Kind::Array),
        OBJECT..LONG_STRING => View::Container(Kind::Object),
        NULL => View::Null,
        tag @ (FALSE | TRUE) => View::Boolean(tag == TRUE),
        SINGLE => View::Number(Number::Float(f32::from_le_bytes(payload(value)).into())),
        DOUBLE => View::Number(Number::Float(f64::from_le_bytes(payload(value)))),
        UNSIGNED => View::Number(Number::Unsigned(u64::from_le_bytes(payload(value)))),
        tag @ ZERO.. => View::Number(Number::Integer((tag - ZERO).into())),
        _ => View::Number(Number::Integer(signed(&value[1..]))),
    }
}

/// Decodes a little-endian integer of 1 to 8 bytes.
#[inline]
pub(super) fn signed(bytes: &[u8]) -> i64 {
    let (highest, lower) = bytes.split_last().expect("invariant: at least one byte");
    lower.iter().rfold(i64::from(highest.cast_signed()), |high, byte| high << 8 | i64::from(*byte))
}

#[inline]
fn string(value: &[u8]) -> &[u8] {
    &value[if value[0] == LONG_STRING { 5 } else { 1 }..]
}

/// Splits off the first value.
#[inline(always)]
fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(match bytes[0] {
        len @ ..ARRAY => 1 + usize::from(len),
        tag @ ARRAY..LONG_STRING => {
            HEADER_BYTES + (usize::from(tag & 7) << 8 | usize::from(bytes[1]))
        }
        LONG_STRING => 5 + u32::from_le_bytes(payload(bytes)) as usize,
        SINGLE => 5,
        DOUBLE | UNSIGNED => 9,
        tag @ INTEGER..ZERO => 2 + usize::from(tag - INTEGER),
        _ => 1,
    })
}

/// The name at the start of an item, and the bytes after it. An element has an empty name.
#[inline]
pub(super) fn split_name(kind: Kind, bytes: &[u8]) -> (&[u8], &[u8]) {
    match kind {
        Kind::Array => (&[], bytes),
        Kind::Object => {
            let (name, rest) = split(bytes);
            (string(name), rest)
        }
    }
}

/// Yields the name and the value of each item.
#[derive(Clone, Copy, Default)]
pub(super) struct Items<'a> {
    pub(crate) kind: Kind,
    pub(crate) rest: &'a [u8],
}

impl<'a> Items<'a> {
    /// A scalar has no items.
    #[inline]
    pub(crate) fn of(value: &'a [u8]) -> Self {
        match value[0] {
            ARRAY..OBJECT => Self { kind: Kind::Array, rest: &value[HEADER_BYTES..] },
            OBJECT..LONG_STRING => Self { kind: Kind::Object, rest: &value[HEADER_BYTES..] },
            _ => Self::default(),
        }
    }

    #[inline]
    pub(crate) fn skipping(mut self, count: usize) -> Self {
        self.by_ref().take(count).for_each(drop);
        self
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let (name, rest) = split_name(self.kind, self.rest);
        let value;
        (value, self.rest) = split(rest);
        Some((name, value))
    }
}
