//! Decodes the CBOR (RFC 8949) that RedisJSON writes to RDB since Redis 8.8: definite lengths, and
//! the little-endian typed arrays of RFC 8746.

use super::build::{Builder, Built, Decoded};
use super::meter::Limit;
use super::number::{Number, half};
use super::packed::{self, Kind, View};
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

impl<'a> Decoder<'a> {
    /// The major type, the bytes that the argument has after the first, and the argument.
    fn head(&mut self) -> Result<(u8, usize, u64)> {
        let first = self.input.byte()?;
        match first & 0x1f {
            small @ ..24 => Ok((first >> 5, 0, small.into())),
            size @ 24..28 => {
                let bytes = self.input.take(1 << (size - 24))?;
                let argument = bytes.iter().fold(0, |high, byte| high << 8 | u64::from(*byte));
                Ok((first >> 5, bytes.len(), argument))
            }
            _ => Err(RdbError::Format),
        }
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8]> {
        self.input.take(usize::try_from(len).map_err(|_| RdbError::Format)?)
    }

    fn string(&mut self, len: u64) -> Result<Built> {
        let text = str::from_utf8(self.take(len)?).map_err(|_| RdbError::Format)?;
        Ok(self.builder.scalar(View::String(text.as_bytes()))?)
    }

    fn number(&mut self, number: Number) -> Result<Built> {
        // RedisJSON also reads NaN and the infinities as null.
        let value = if number.to_f64().is_finite() { View::Number(number) } else { View::Null };
        Ok(self.builder.scalar(value)?)
    }

    fn value(&mut self) -> Result<Built> {
        match self.head()? {
            (UNSIGNED, _, number) => self.number(number.into()),
            (NEGATIVE, _, number) => {
                self.number(Number::Integer(!i64::try_from(number).map_err(|_| RdbError::Format)?))
            }
            (TEXT, _, len) => self.string(len),
            (ARRAY, _, len) => self.container(Kind::Array, len),
            (MAP, _, len) => self.container(Kind::Object, len),
            (TAG, _, tag) => self.typed_array(tag),
            (SIMPLE, 0, value @ (20 | 21)) => {
                Ok(self.builder.scalar(View::Boolean(value == 21))?)
            }
            (SIMPLE, 0, 22) => Ok(self.builder.scalar(View::Null)?),
            (SIMPLE, width @ 2.., bits) => self.number(float(width, bits)),
            _ => Err(RdbError::Format),
        }
    }

    fn container(&mut self, kind: Kind, len: u64) -> Result<Built> {
        let mut open = self.builder.open(kind)?;
        for _ in 0..len {
            if kind == Kind::Object {
                let (TEXT, _, len) = self.head()? else { return Err(RdbError::Format) };
                self.string(len)?;
            }
            let value = self.value()?;
            self.builder.end_item(&mut open, value)?;
        }
        Ok(self.builder.close(open)?)
    }

    fn typed_array(&mut self, tag: u64) -> Result<Built> {
        let (width, read): (usize, fn(&[u8]) -> Number) = match tag {
            64 | 69..=71 => (1 << (tag & 3), |it| unsigned(it).into()),
            72 | 77..=79 => (1 << (tag & 3), |it| Number::Integer(packed::signed(it))),
            84..=86 => (2 << (tag & 3), |it| float(it.len(), unsigned(it))),
            BFLOAT_TAG => (2, |it| float(4, unsigned(it) << 16)),
            _ => return Err(RdbError::Format),
        };
        let bytes = match self.head()? {
            (BYTES, _, len) if len.is_multiple_of(width as u64) => self.take(len)?,
            _ => return Err(RdbError::Format),
        };
        let mut open = self.builder.open(Kind::Array)?;
        for element in bytes.chunks_exact(width) {
            let value = self.number(read(element))?;
            self.builder.end_item(&mut open, value)?;
        }
        Ok(self.builder.close(open)?)
    }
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
