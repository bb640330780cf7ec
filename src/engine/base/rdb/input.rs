//! Reads RDB lengths and strings from a payload, within a memory limit.

use std::borrow::Cow;

use super::{Bytes, RdbError, Result, form, length};

/// The maximum decoded string length, which is Redis's default `proto-max-bulk-len`.
pub(crate) const STRING_BYTES_MAX: usize = 512 << 20;

/// The memory that a value may use beyond the size of its payload: four maximum-length strings. A
/// few bytes can expand enormously, which would otherwise crash every node at once.
const UNPACKED_BYTES_MAX: usize = 4 * STRING_BYTES_MAX;

pub(crate) struct Input<'a> {
    rest: &'a [u8],
    /// How much of [`UNPACKED_BYTES_MAX`] is left.
    unpacked_left: usize,
    /// The memory that the caller has left for the value.
    room: usize,
    verbatim: usize,
}

/// The memory for decoding one payload.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    /// For the value and the working memory.
    pub(crate) room: usize,
    /// The size that the value may have in any case.
    pub(crate) floor: usize,
    /// How much it may have on top of that, for long elements that are only copied.
    pub(crate) verbatim: usize,
}

impl Allowance {
    pub(crate) fn of(room: usize) -> Self {
        Self { room, floor: 0, verbatim: 0 }
    }

    /// A growing collection needs up to twice its size, and its decompressed input needs as much
    /// again.
    pub(crate) fn for_collection(self) -> Self {
        Self { room: self.room / 3, ..self }
    }

    pub(crate) fn input(self, bytes: &[u8]) -> Input<'_> {
        Input { verbatim: self.verbatim, ..Input::within(bytes, self.room.max(self.floor)) }
    }
}

impl Bytes for Input<'_> {
    type Error = RdbError;
    const DAMAGED: RdbError = RdbError::Format;

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(RdbError::Format)?;
        self.rest = rest;
        Ok(*array)
    }
}

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self::within(bytes, usize::MAX)
    }

    pub(crate) fn within(bytes: &'a [u8], room: usize) -> Self {
        Self { rest: bytes, unpacked_left: UNPACKED_BYTES_MAX, room, verbatim: 0 }
    }

    /// Accounts for memory that is about to be allocated.
    pub(crate) fn allocate(&mut self, bytes: usize) -> Result<()> {
        self.room = self.room.checked_sub(bytes).ok_or(RdbError::TooLarge)?;
        Ok(())
    }

    /// Returns a function that checks the accounted size of a collection being read.
    pub(crate) fn size_check(&self) -> impl Fn(usize) -> Result<()> + use<> {
        self.growth_check(0)
    }

    /// Like [`Self::size_check`], but the first `old_bytes` do not count.
    pub(crate) fn growth_check(&self, old_bytes: usize) -> impl Fn(usize) -> Result<()> + use<> {
        let room = self.room.saturating_add(self.verbatim + old_bytes);
        move |bytes| if bytes <= room { Ok(()) } else { Err(RdbError::TooLarge) }
    }

    pub(crate) fn verbatim(&self) -> usize {
        self.verbatim
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn unread(&self) -> usize {
        self.rest.len()
    }

    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(RdbError::Format)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Calls a function that is not inlined with a copy, so that this input can stay in registers.
    #[inline(always)]
    pub(super) fn out_of_line<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        let mut copy = Self { ..*self };
        let result = read(&mut copy);
        *self = copy;
        result
    }

    /// Accounts for decoded bytes that are not in the input.
    pub(crate) fn unpack(&mut self, len: usize) -> Result<()> {
        self.unpacked_left = self.unpacked_left.checked_sub(len).ok_or(RdbError::Format)?;
        self.allocate(len)
    }

    fn size(&mut self) -> Result<usize> {
        usize::try_from(self.length()?).map_err(|_| RdbError::Format)
    }

    #[inline(always)]
    pub(crate) fn string(&mut self) -> Result<Cow<'a, [u8]>> {
        // Most elements have a length of 6 or 14 bits.
        let (len, rest) = match self.rest {
            [len @ 0..0x40, rest @ ..] => (usize::from(*len), rest),
            [high @ 0x40..0x80, low, rest @ ..] => {
                (usize::from(high & 0x3f) << 8 | usize::from(*low), rest)
            }
            _ => return self.any_string(),
        };
        self.rest = rest;
        self.take(len).map(Cow::Borrowed)
    }

    /// Like [`Self::string`], but formats an integer in `digits` instead of allocating.
    #[inline(always)]
    pub(crate) fn element<'b>(&mut self, digits: &'b mut itoa::Buffer) -> Result<Cow<'b, [u8]>>
    where
        'a: 'b,
    {
        match self.integer() {
            Some(integer) => Ok(Cow::Borrowed(digits.format(integer).as_bytes())),
            None => self.string(),
        }
    }

    /// Reads the next string if it is encoded as an integer.
    #[inline(always)]
    pub(crate) fn integer(&mut self) -> Option<i32> {
        let (first, rest) = self.rest.split_first()?;
        let (integer, rest) = match (first.checked_sub(length::STRING_FORM << 6)?, rest) {
            (form::INT_8, [a, rest @ ..]) => (a.cast_signed().into(), rest),
            (form::INT_16, [a, b, rest @ ..]) => (i16::from_le_bytes([*a, *b]).into(), rest),
            (form::INT_32, [a, b, c, d, rest @ ..]) => (i32::from_le_bytes([*a, *b, *c, *d]), rest),
            _ => return None,
        };
        self.rest = rest;
        Some(integer)
    }

    fn any_string(&mut self) -> Result<Cow<'a, [u8]>> {
        if let Some(integer) = self.integer() {
            return Ok(Cow::Owned(integer.to_string().into_bytes()));
        }
        Ok(match self.length_or_form()? {
            Ok(len) => {
                let len = usize::try_from(len).map_err(|_| RdbError::Format)?;
                if len > STRING_BYTES_MAX {
                    return Err(RdbError::Format);
                }
                Cow::Borrowed(self.take(len)?)
            }
            Err(form::LZF) => {
                let (packed_len, len) = (self.size()?, self.size()?);
                self.unpack(len)?;
                Cow::Owned(unpack_lzf(self.take(packed_len)?, len)?)
            }
            Err(_) => return Err(RdbError::Format),
        })
    }

    /// Decompresses one literal run or back reference of LZF.
    #[inline]
    pub(crate) fn unpack_run(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let control = usize::from(self.byte()?);
        if control < 0x20 {
            out.extend_from_slice(self.take(control + 1)?);
        } else {
            let mut count = control >> 5;
            if count == 7 {
                count += usize::from(self.byte()?);
            }
            let distance = (control & 0x1f) << 8 | usize::from(self.byte()?);
            let start = out.len().checked_sub(distance + 1).ok_or(RdbError::Format)?;
            // A back reference may overlap its own output, which repeats the data.
            let end = out.len() + count + 2;
            while out.len() < end {
                let len = (end - out.len()).min(out.len() - start);
                out.extend_from_within(start..start + len);
            }
        }
        Ok(())
    }
}

/// LZF's maximum expansion ratio: 3 bytes can expand to 264.
const UNPACKED_SHARE_MAX: usize = 88;

/// Decompresses LZF, which consists of literal runs and back references. The result has no spare
/// capacity, since a long string value keeps the allocation.
fn unpack_lzf(packed: &[u8], len: usize) -> Result<Vec<u8>> {
    if len > STRING_BYTES_MAX.min(packed.len().saturating_mul(UNPACKED_SHARE_MAX)) {
        return Err(RdbError::Format);
    }
    let mut out = Vec::with_capacity(len);
    let mut input = Input::new(packed);
    while !input.is_empty() {
        input.unpack_run(&mut out)?;
        if out.len() > len {
            return Err(RdbError::Format);
        }
    }
    if out.len() == len { Ok(out) } else { Err(RdbError::Format) }
}
