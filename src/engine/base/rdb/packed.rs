//! Redis's compact collections: listpacks, ziplists (before 7.0), zipmaps (before 2.6) and
//! intsets.

use std::borrow::Cow;

use super::{Bytes, Input, RdbError, Result};

/// Iterates forward over a packed sequence.
pub(crate) trait Items: Sized {
    /// Checks the header of a sequence.
    fn items(bytes: &[u8]) -> Result<Sequence<'_, Self>>;

    /// The next item, or `None` at the end marker.
    fn next<'a>(input: &mut Input<'a>) -> Result<Option<Item<'a>>>;
}

/// A byte string, or an integer that represents its decimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Item<'a> {
    Bytes(&'a [u8]),
    Integer(i64),
}

impl<'a> Item<'a> {
    pub(crate) fn with<T>(self, read: impl FnOnce(&[u8]) -> T) -> T {
        read(self.bytes(&mut itoa::Buffer::new()))
    }

    /// Formats an integer in `digits`.
    #[inline(always)]
    pub(crate) fn bytes(self, digits: &'a mut itoa::Buffer) -> &'a [u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Integer(integer) => digits.format(integer).as_bytes(),
        }
    }

    #[inline]
    pub(crate) fn into_bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Bytes(bytes) => bytes.into(),
            Self::Integer(_) => self.with(<[u8]>::to_vec).into(),
        }
    }

    #[inline]
    pub(crate) fn integer(self) -> Result<i64> {
        match self {
            Self::Integer(integer) => Ok(integer),
            Self::Bytes(bytes) => {
                crate::engine::base::number::parse_integer(bytes).ok_or(RdbError::Format)
            }
        }
    }
}

/// A callback that receives an item as bytes.
pub(crate) type Visit<'v> = dyn FnMut(&[u8]) -> Result<()> + 'v;

/// A callback that receives a pair of items, such as a field and its value.
pub(crate) type VisitPair<'v> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'v;

pub(crate) struct Sequence<'a, T> {
    input: Input<'a>,
    form: std::marker::PhantomData<T>,
}

impl<'a, T: Items> Sequence<'a, T> {
    fn new(bytes: &'a [u8]) -> Self {
        Self { input: Input::new(bytes), form: std::marker::PhantomData }
    }

    /// The next item, or `None` at the end marker, which must be the last byte.
    #[inline(always)]
    pub(crate) fn next(&mut self) -> Result<Option<Item<'a>>> {
        match T::next(&mut self.input)? {
            None if !self.input.is_empty() => Err(RdbError::Format),
            item => Ok(item),
        }
    }

    /// The next item, which must exist.
    #[inline(always)]
    pub(crate) fn item(&mut self) -> Result<Item<'a>> {
        self.next()?.ok_or(RdbError::Format)
    }

    pub(crate) fn each(mut self, visit: &mut Visit<'_>) -> Result<()> {
        while let Some(item) = self.next()? {
            item.with(&mut *visit)?;
        }
        Ok(())
    }

    /// Visits each field with the next item as its value. There must be one item per field.
    pub(crate) fn each_with(mut self, fields: &[Vec<u8>], visit: &mut VisitPair<'_>) -> Result<()> {
        for field in fields {
            self.item()?.with(|value| visit(field, value))?;
        }
        if self.next()?.is_none() { Ok(()) } else { Err(RdbError::Format) }
    }

    pub(crate) fn each_pair(mut self, visit: &mut VisitPair<'_>) -> Result<()> {
        while let Some(first) = self.next()? {
            let second = self.item()?;
            first.with(|first| second.with(|second| visit(first, second)))?;
        }
        Ok(())
    }
}

const END: u8 = 0xff;

/// Layout: the total size (4 bytes), the item count (2 bytes, possibly "unknown"), the items, and
/// the byte 255. Each item is followed by its size, for backward traversal.
pub(crate) enum Listpack {}

impl Items for Listpack {
    fn items(bytes: &[u8]) -> Result<Sequence<'_, Self>> {
        header(bytes, 2).map(Sequence::new)
    }

    #[inline(always)]
    fn next<'a>(input: &mut Input<'a>) -> Result<Option<Item<'a>>> {
        // Most items are small integers or short strings, whose size takes one byte.
        match input.byte()? {
            first @ 0x00..0x80 => input.take(1).map(|_| Some(Item::Integer(first.into()))),
            first @ 0x80..0xc0 => {
                let len = usize::from(first & 0x3f);
                Ok(Some(Item::Bytes(&input.take(len + 1)?[..len])))
            }
            first => input.out_of_line(|input| Self::wide_item(first, input)),
        }
    }
}

impl Listpack {
    fn wide_item<'a>(first: u8, input: &mut Input<'a>) -> Result<Option<Item<'a>>> {
        let (head, item) = match first {
            0xc0..0xe0 => {
                let bits = i16::from(first & 0x1f) << 8 | i16::from(input.byte()?);
                (2, Item::Integer((bits << 3 >> 3).into()))
            }
            0xe0..0xf0 => {
                let len = usize::from(first & 0x0f) << 8 | usize::from(input.byte()?);
                (2, Item::Bytes(input.take(len)?))
            }
            0xf0 => {
                let len = u32::from_le_bytes(input.array()?);
                (5, Item::Bytes(input.take(len as usize)?))
            }
            0xf1 => (3, Item::Integer(i16::from_le_bytes(input.array()?).into())),
            0xf2 => (4, Item::Integer(integer_24(input.array()?))),
            0xf3 => (5, Item::Integer(i32::from_le_bytes(input.array()?).into())),
            0xf4 => (9, Item::Integer(i64::from_le_bytes(input.array()?))),
            END => return Ok(None),
            _ => return Err(RdbError::Format),
        };
        let size = match item {
            Item::Bytes(bytes) => head + bytes.len(),
            Item::Integer(_) => head,
        };
        input.take(back_len(size))?;
        Ok(Some(item))
    }
}

/// The number of bytes in an item's trailing size field.
#[inline]
fn back_len(size: usize) -> usize {
    match size {
        0..128 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

/// Layout: the total size (4 bytes), the offset of the last item (4), the item count (2), the
/// items, and the byte 255. Each item is preceded by the size of the previous one.
pub(crate) enum Ziplist {}

impl Items for Ziplist {
    fn items(bytes: &[u8]) -> Result<Sequence<'_, Self>> {
        header(bytes, 6).map(Sequence::new)
    }

    fn next<'a>(input: &mut Input<'a>) -> Result<Option<Item<'a>>> {
        match input.byte()? {
            END => return Ok(None),
            0xfe => drop(input.take(4)?),
            _ => {}
        }
        let first = input.byte()?;
        Ok(Some(match first {
            0x00..0x40 => Item::Bytes(input.take(first.into())?),
            0x40..0x80 => {
                let len = usize::from(first & 0x3f) << 8 | usize::from(input.byte()?);
                Item::Bytes(input.take(len)?)
            }
            0x80 => {
                let len = u32::from_be_bytes(input.array()?);
                Item::Bytes(input.take(len as usize)?)
            }
            0xc0 => Item::Integer(i16::from_le_bytes(input.array()?).into()),
            0xd0 => Item::Integer(i32::from_le_bytes(input.array()?).into()),
            0xe0 => Item::Integer(i64::from_le_bytes(input.array()?)),
            0xf0 => Item::Integer(integer_24(input.array()?)),
            0xfe => Item::Integer(i8::from_le_bytes(input.array()?).into()),
            0xf1..=0xfd => Item::Integer(i64::from(first & 0x0f) - 1),
            _ => return Err(RdbError::Format),
        }))
    }
}

/// Skips a header that consists of the total size and `more` further bytes.
fn header(bytes: &[u8], more: usize) -> Result<&[u8]> {
    let mut input = Input::new(bytes);
    if u32::from_le_bytes(input.array()?) as usize != bytes.len() {
        return Err(RdbError::Format);
    }
    input.take(more)?;
    Ok(&bytes[4 + more..])
}

fn integer_24([low, middle, high]: [u8; 3]) -> i64 {
    i64::from(i32::from_le_bytes([0, low, middle, high]) >> 8)
}

/// Layout: the member size (4 bytes), the member count (4 bytes), and the members in ascending
/// order.
pub(crate) fn intset(bytes: &[u8], mut visit: impl FnMut(i64) -> Result<()>) -> Result<()> {
    let mut input = Input::new(bytes);
    let size = u32::from_le_bytes(input.array()?);
    for _ in 0..u32::from_le_bytes(input.array()?) {
        let member = match size {
            2 => i16::from_le_bytes(input.array()?).into(),
            4 => i32::from_le_bytes(input.array()?).into(),
            8 => i64::from_le_bytes(input.array()?),
            _ => return Err(RdbError::Format),
        };
        visit(member)?;
    }
    if input.is_empty() { Ok(()) } else { Err(RdbError::Format) }
}

/// Layout: an unreliable count (1 byte), the pairs, and the byte 255. A pair is a length and a
/// field, then a length, a count of unused bytes (1 byte), a value, and the unused bytes.
pub(crate) fn zipmap(bytes: &[u8], visit: &mut VisitPair<'_>) -> Result<()> {
    let length = |input: &mut Input<'_>| match input.byte()? {
        END => Ok(None),
        0xfe => input.array().map(|long| Some(u32::from_le_bytes(long) as usize)),
        short => Ok(Some(short.into())),
    };
    let mut input = Input::new(bytes);
    input.byte()?;
    while let Some(len) = length(&mut input)? {
        let field = input.take(len)?;
        let (len, unused) = (length(&mut input)?.ok_or(RdbError::Format)?, input.byte()?);
        visit(field, input.take(len)?)?;
        input.take(unused.into())?;
    }
    if input.is_empty() { Ok(()) } else { Err(RdbError::Format) }
}

const HEADER_BYTES: usize = 6;

/// Enough for most listpacks.
const INITIAL_BYTES: usize = 8192;

/// Writes a [`Listpack`].
pub(crate) struct ListpackWriter<'a> {
    /// Long strings, and where they belong in `bytes`.
    borrowed: Vec<(usize, &'a [u8])>,
    bytes: Vec<u8>,
    count: usize,
}

impl<'a> ListpackWriter<'a> {
    pub(crate) fn new() -> Self {
        let mut bytes = Vec::with_capacity(INITIAL_BYTES);
        bytes.resize(HEADER_BYTES, 0);
        Self { borrowed: Vec::new(), bytes, count: 0 }
    }

    #[inline(always)]
    pub(crate) fn integer(&mut self, integer: i64) {
        if !(0..0x80).contains(&integer) {
            return self.wide_integer(integer);
        }
        self.bytes.extend_from_slice(&[integer as u8, 1]);
        self.count += 1;
    }

    #[inline(always)]
    pub(crate) fn integers<const N: usize>(&mut self, integers: [i64; N]) {
        let (mut items, mut bits) = ([[0, 1]; N], 0);
        for at in 0..N {
            (items[at][0], bits) = (integers[at] as u8, bits | integers[at]);
        }
        if !(0..0x80).contains(&bits) {
            return integers.iter().for_each(|integer| self.integer(*integer));
        }
        self.bytes.extend_from_slice(items.as_flattened());
        self.count += N;
    }

    /// Precondition: the first item and its replacement are integers below 128.
    pub(crate) fn replace_first(&mut self, integer: u8) {
        self.bytes[HEADER_BYTES] = integer;
    }

    fn wide_integer(&mut self, integer: i64) {
        let start = self.bytes.len();
        let bytes = integer.to_le_bytes();
        match integer {
            -0x1000..0x1000 => self.bytes.extend([0xc0 | bytes[1] & 0x1f, bytes[0]]),
            _ => {
                let (first, len) = match integer {
                    -0x8000..0x8000 => (0xf1, 2),
                    -0x80_0000..0x80_0000 => (0xf2, 3),
                    -0x8000_0000..0x8000_0000 => (0xf3, 4),
                    _ => (0xf4, 8),
                };
                self.bytes.push(first);
                self.bytes.extend_from_slice(&bytes[..len]);
            }
        }
        self.end_item(self.bytes.len() - start);
    }

    #[inline(always)]
    pub(crate) fn string(&mut self, string: &[u8]) {
        let start = self.bytes.len();
        match string.len() {
            len @ 0..0x40 => self.bytes.push(0x80 | len as u8),
            len @ 0x40..0x1000 => self.bytes.extend([0xe0 | (len >> 8) as u8, len as u8]),
            len => {
                self.bytes.push(0xf0);
                self.bytes.extend_from_slice(&(len as u32).to_le_bytes());
            }
        }
        self.bytes.extend_from_slice(string);
        self.end_item(self.bytes.len() - start);
    }

    /// Like [`Self::string`], but does not copy a long one.
    #[inline(always)]
    pub(crate) fn borrow(&mut self, string: &'a [u8]) {
        if string.len() < 0x1000 {
            return self.string(string);
        }
        self.bytes.push(0xf0);
        self.bytes.extend_from_slice(&(string.len() as u32).to_le_bytes());
        self.borrowed.push((self.bytes.len(), string));
        self.end_item(5 + string.len());
    }

    /// Writes the item's size with 7 bits per byte, setting the high bit in all but the first.
    #[inline(always)]
    fn end_item(&mut self, size: usize) {
        self.count += 1;
        if size < 0x80 {
            return self.bytes.push(size as u8);
        }
        let len = back_len(size);
        for position in (0..len).rev() {
            let mark = if position + 1 == len { 0 } else { 0x80 };
            self.bytes.push((size >> (7 * position)) as u8 & 0x7f | mark);
        }
    }

    /// Precondition: nothing is borrowed.
    #[cfg(test)]
    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.close();
        self.bytes
    }

    /// Writes the listpack as an RDB string.
    pub(crate) fn write_to(mut self, out: &mut super::Writer) {
        out.length(self.close() as u64);
        let mut start = 0;
        for (end, string) in self.borrowed {
            out.raw(&self.bytes[start..end]);
            out.raw(string);
            start = end;
        }
        out.raw(&self.bytes[start..]);
    }

    /// Returns the total size.
    fn close(&mut self) -> usize {
        self.bytes.push(END);
        let len = self.bytes.len() + self.borrowed.iter().map(|it| it.1.len()).sum::<usize>();
        self.bytes[..4].copy_from_slice(&(len as u32).to_le_bytes());
        let count = u16::try_from(self.count).unwrap_or(u16::MAX);
        self.bytes[4..6].copy_from_slice(&count.to_le_bytes());
        len
    }
}
