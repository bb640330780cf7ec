//! Decodes the CBOR (RFC 8949) that RedisJSON writes to RDB since Redis 8.8: definite lengths, and
//! the little-endian typed arrays of RFC 8746.

use super::build::{Builder, Built, Decoded};
use super::meter::Limit;
use super::number::{Number, half};
use super::packed::{self, Kind, View};
use super::print::{brackets, print_scalar};
use super::{DEPTH_MAX, DOCUMENT_BYTES_MAX};
use crate::engine::base::rdb::{Bytes, Input, RdbError, Result};

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// RedisJSON's own tag for an array of bfloat16.
const BFLOAT_TAG: u64 = 1 << 16;

impl From<Limit> for RdbError {
    fn from(limit: Limit) -> Self {
        if limit == Limit::Depth { Self::Format } else { Self::TooLarge }
    }
}

pub(super) fn decode(bytes: &[u8], has_room: &dyn Fn(usize) -> bool) -> Result<Decoded> {
    let builder = Builder::new(bytes.len(), has_room);
    let mut decoder = Decoder { input: Input::new(bytes), builder };
    let value = decoder.value()?;
    if decoder.input.is_empty() {
        Ok(decoder.builder.finish(value)?)
    } else {
        Err(RdbError::Format)
    }
}

struct Decoder<'a> {
    input: Input<'a>,
    builder: Builder<'a>,
}

impl Decoder<'_> {
    fn value(&mut self) -> Result<Built> {
        match token(&mut self.input)? {
            Token::Scalar(value) => Ok(self.builder.scalar(value)?),
            Token::Container(kind, len) => self.container(kind, len),
            Token::TypedArray(element, len) => self.typed_array(element, len),
        }
    }

    fn container(&mut self, kind: Kind, len: u64) -> Result<Built> {
        let mut open = self.builder.open(kind)?;
        for _ in 0..len {
            if kind == Kind::Object {
                self.builder.scalar(name(&mut self.input)?)?;
            }
            let value = self.value()?;
            self.builder.end_item(&mut open, value)?;
        }
        Ok(self.builder.close(open)?)
    }

    fn typed_array(&mut self, (width, read): Element, len: u64) -> Result<Built> {
        let bytes = take(&mut self.input, len * width as u64)?;
        let mut open = self.builder.open(Kind::Array)?;
        for element in bytes.chunks_exact(width) {
            let value = self.builder.scalar(finite(read(element)))?;
            self.builder.end_item(&mut open, value)?;
        }
        Ok(self.builder.close(open)?)
    }
}

/// Converts a document that arrives in pieces to JSON text.
#[derive(Default)]
pub(super) struct Transcoder {
    /// The end of the last piece, which may be an incomplete token.
    pub(crate) unread: Vec<u8>,
    open: Vec<Open>,
    is_complete: bool,
}

struct Open {
    kind: Kind,
    element: Option<Element>,
    /// The names and values that have not ended yet.
    left: u64,
}

impl Transcoder {
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut unread = std::mem::take(&mut self.unread);
        unread.extend_from_slice(bytes);
        let (mut input, mut text) = (Input::new(&unread), Vec::new());
        while self.has_token(&unread[unread.len() - input.unread()..])? {
            self.convert(&mut input, &mut text)?;
        }
        unread.drain(..unread.len() - input.unread());
        self.unread = unread;
        Ok(text)
    }

    pub(crate) fn finish(mut self) -> Result<Vec<u8>> {
        let unread = std::mem::take(&mut self.unread);
        let (mut input, mut text) = (Input::new(&unread), Vec::new());
        while !input.is_empty() || !self.is_complete {
            self.convert(&mut input, &mut text)?;
        }
        Ok(text)
    }

    /// Whether the bytes certainly include all of the next token.
    fn has_token(&self, bytes: &[u8]) -> Result<bool> {
        /// A typed array starts with two heads.
        const HEADS_BYTES_MAX: usize = 18;
        let is_typed = self.open.last().is_some_and(|open| open.element.is_some());
        let text_bytes = match head(&mut Input::new(bytes)) {
            Ok((TEXT, _, len)) if !is_typed => len,
            _ => 0,
        };
        if text_bytes > DOCUMENT_BYTES_MAX as u64 {
            return Err(RdbError::TooLarge);
        }
        Ok(bytes.len() >= HEADS_BYTES_MAX + text_bytes as usize)
    }

    /// Writes one token, and the punctuation that follows it.
    fn convert(&mut self, input: &mut Input<'_>, text: &mut Vec<u8>) -> Result<()> {
        let next = match self.open.last() {
            _ if self.is_complete || self.open.len() > DEPTH_MAX => return Err(RdbError::Format),
            Some(Open { element: Some((width, read)), .. }) => {
                Token::Scalar(finite(read(input.take(*width)?)))
            }
            Some(Open { kind: Kind::Object, left, .. }) if left % 2 == 0 => {
                Token::Scalar(name(input)?)
            }
            _ => token(input)?,
        };
        let (kind, element, len) = match next {
            Token::Scalar(value) => {
                print_scalar(text, value);
                self.end_value(text);
                return Ok(());
            }
            Token::Container(kind, len) => (kind, None, len),
            Token::TypedArray(element, len) => (Kind::Array, Some(element), len),
        };
        text.extend(brackets(kind)[0]);
        match len.checked_mul(if kind == Kind::Object { 2 } else { 1 }).ok_or(RdbError::Format)? {
            0 => {
                text.extend(brackets(kind)[1]);
                self.end_value(text);
            }
            left => self.open.push(Open { kind, element, left }),
        }
        Ok(())
    }

    fn end_value(&mut self, text: &mut Vec<u8>) {
        while let Some(Open { kind, left, .. }) = self.open.last_mut() {
            *left -= 1;
            if *left > 0 {
                return text.push(if *kind == Kind::Object && *left % 2 == 1 {
                    b':'
                } else {
                    b','
                });
            }
            text.extend(brackets(*kind)[1]);
            self.open.pop();
        }
        self.is_complete = true;
    }
}

/// The width of the numbers in a typed array, and how to read one.
type Element = (usize, fn(&[u8]) -> Number);

/// A scalar, or the start of this many items.
enum Token<'a> {
    Scalar(View<'a>),
    Container(Kind, u64),
    TypedArray(Element, u64),
}

fn token<'a>(input: &mut Input<'a>) -> Result<Token<'a>> {
    Ok(Token::Scalar(match head(input)? {
        (UNSIGNED, _, number) => View::Number(number.into()),
        (NEGATIVE, _, number) => {
            View::Number(Number::Integer(!i64::try_from(number).map_err(|_| RdbError::Format)?))
        }
        (TEXT, _, len) => View::String(
            str::from_utf8(take(input, len)?).map_err(|_| RdbError::Format)?.as_bytes(),
        ),
        (ARRAY, _, len) => return Ok(Token::Container(Kind::Array, len)),
        (MAP, _, len) => return Ok(Token::Container(Kind::Object, len)),
        (TAG, _, tag) => return typed_array(input, tag),
        (SIMPLE, 0, value @ (20 | 21)) => View::Boolean(value == 21),
        (SIMPLE, 0, 22) => View::Null,
        (SIMPLE, width @ 2.., bits) => finite(float(width, bits)),
        _ => return Err(RdbError::Format),
    }))
}

fn name<'a>(input: &mut Input<'a>) -> Result<View<'a>> {
    let Token::Scalar(name @ View::String(_)) = token(input)? else { return Err(RdbError::Format) };
    Ok(name)
}

fn typed_array(input: &mut Input<'_>, tag: u64) -> Result<Token<'static>> {
    let element: Element = match tag {
        64 | 69..=71 => (1 << (tag & 3), |it| unsigned(it).into()),
        72 | 77..=79 => (1 << (tag & 3), |it| Number::Integer(packed::signed(it))),
        84..=86 => (2 << (tag & 3), |it| float(it.len(), unsigned(it))),
        BFLOAT_TAG => (2, |it| float(4, unsigned(it) << 16)),
        _ => return Err(RdbError::Format),
    };
    let width = element.0 as u64;
    match head(input)? {
        (BYTES, _, len) if len.is_multiple_of(width) => Ok(Token::TypedArray(element, len / width)),
        _ => Err(RdbError::Format),
    }
}

/// The major type, the bytes that the argument has after the first, and the argument.
fn head(input: &mut Input<'_>) -> Result<(u8, usize, u64)> {
    let first = input.byte()?;
    match first & 0x1f {
        small @ ..24 => Ok((first >> 5, 0, small.into())),
        size @ 24..28 => {
            let bytes = input.take(1 << (size - 24))?;
            let argument = bytes.iter().fold(0, |high, byte| high << 8 | u64::from(*byte));
            Ok((first >> 5, bytes.len(), argument))
        }
        _ => Err(RdbError::Format),
    }
}

fn take<'a>(input: &mut Input<'a>, len: u64) -> Result<&'a [u8]> {
    input.take(usize::try_from(len).map_err(|_| RdbError::Format)?)
}

/// RedisJSON also reads NaN and the infinities as null.
fn finite(number: Number) -> View<'static> {
    if number.to_f64().is_finite() { View::Number(number) } else { View::Null }
}

fn unsigned(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |high, byte| high << 8 | u64::from(*byte))
}

fn float(width: usize, bits: u64) -> Number {
    Number::Float(match width {
        2 => half(bits as u16),
        4 => f32::from_bits(bits as u32).into(),
        _ => f64::from_bits(bits),
    })
}
