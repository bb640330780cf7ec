//! Reads a string of any length in pieces, and decompresses it on the way.

use super::{Feed, FileError, Input, PART_BYTES, Result};
use crate::engine::base::rdb::{self, Bytes, Writer, form, kind};
use crate::engine::types::data_type::DataType;
use crate::engine::types::string::StringValue;

/// How far back LZF can refer, and the longest encoding of one run.
const WINDOW_BYTES: usize = 8192;
const RUN_BYTES_MAX: usize = 33;

/// The compressed bytes that are read at once. They expand at most 88 times.
const BLOCK_BYTES: usize = 4096;

#[derive(Default)]
pub(super) struct LongString {
    /// The decoded bytes that have been returned, and those that have not.
    offset: u64,
    left: u64,
    /// The bytes that are still in the file.
    unread: u64,
    is_compressed: bool,
    /// The end of the last block, which may be an incomplete run.
    packed: Vec<u8>,
    /// Decoded bytes. The first `returned` are kept only for back references.
    decoded: Vec<u8>,
    returned: usize,
}

impl LongString {
    pub(crate) fn begin<F: Feed>(input: &mut Input<F>) -> Result<Self, F> {
        let integer = |number: i32| {
            let decoded = number.to_string().into_bytes();
            Self { left: decoded.len() as u64, decoded, ..Self::default() }
        };
        Ok(match input.length_or_form()? {
            Ok(len) => Self { left: len, unread: len, ..Self::default() },
            Err(form::INT_8) => integer(i8::from_le_bytes(input.array()?).into()),
            Err(form::INT_16) => integer(i16::from_le_bytes(input.array()?).into()),
            Err(form::INT_32) => integer(i32::from_le_bytes(input.array()?)),
            Err(form::LZF) => {
                let (unread, left) = (input.length()?, input.length()?);
                Self { left, unread, is_compressed: true, ..Self::default() }
            }
            Err(_) => return Err(FileError::Damaged),
        })
    }

    /// Starts a string of the value that `input` is capturing. One of up to `whole_bytes` is
    /// captured too, and `None` is returned. A longer one ends the capture.
    pub(crate) fn begin_above<F: Feed>(
        input: &mut Input<F>,
        whole_bytes: usize,
    ) -> Result<Option<Self>, F> {
        let string = Self::begin(input)?;
        if string.left > whole_bytes as u64 {
            input.end_taking();
            return Ok(Some(string));
        }
        input.expansion += string.left.saturating_sub(string.unread) as usize;
        input.take(string.unread).map(|()| None)
    }

    /// Returns the body of a payload for a string value, and whether it is the last.
    pub(crate) fn read_part<F: Feed>(
        &mut self,
        input: &mut Input<F>,
    ) -> Result<(Vec<u8>, bool), F> {
        let offset = self.offset;
        if offset + self.left > rdb::STRING_BYTES_MAX as u64 {
            return Err(FileError::TooLarge(String::new()));
        }
        let (piece, mut out) = (self.next_piece(input)?, Writer::default());
        if offset == 0 {
            out.begin(kind::STRING, piece.len());
        } else {
            out = Writer::continuation(StringValue::CODE);
            out.length(offset);
        }
        out.raw(piece);
        Ok((out.bytes, self.is_finished()))
    }

    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.left == 0
    }

    /// About [`PART_BYTES`], or the rest.
    pub(crate) fn next_piece<F: Feed>(&mut self, input: &mut Input<F>) -> Result<&[u8], F> {
        let start = self.returned.min(WINDOW_BYTES);
        self.decoded.drain(..self.returned - start);
        while self.unread > 0 && self.decoded.len() < start + PART_BYTES {
            let (buffer, wanted) = match self.is_compressed {
                true => (&mut self.packed, BLOCK_BYTES),
                false => (&mut self.decoded, PART_BYTES),
            };
            let (end, len) = (buffer.len(), self.unread.min(wanted as u64));
            buffer.resize(end + len as usize, 0);
            input.fill(&mut buffer[end..])?;
            self.unread -= len;
            self.decompress().map_err(|_| FileError::Damaged)?;
        }
        self.returned = self.decoded.len();
        let left = self.left.checked_sub((self.returned - start) as u64);
        let ends_with_input = |left: &u64| (*left == 0) == (self.unread == 0);
        self.left = left.filter(ends_with_input).ok_or(FileError::Damaged)?;
        self.offset += (self.returned - start) as u64;
        Ok(&self.decoded[start..])
    }

    fn decompress(&mut self) -> rdb::Result<()> {
        let mut runs = rdb::Input::new(&self.packed);
        while runs.unread() >= if self.unread > 0 { RUN_BYTES_MAX } else { 1 } {
            runs.unpack_run(&mut self.decoded)?;
        }
        self.packed.drain(..self.packed.len() - runs.unread());
        Ok(())
    }
}
