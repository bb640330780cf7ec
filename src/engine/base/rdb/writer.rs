//! Writes RDB lengths and strings.

use std::ops::Range;

use super::{form, kind, length};
use crate::engine::base::number::parse_integer;

/// Integers with more digits than an `i32` are written as text.
const INTEGER_LEN_MAX: usize = 11;

/// Which encoding of hash field TTLs the reader supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FieldDeadlines {
    #[default]
    LeftOut,
    /// The encoding of Redis 7.4 and later.
    Redis,
    /// The encoding of Valkey 9.0 and later.
    Valkey,
}

#[derive(Default)]
pub(crate) struct Writer {
    pub(crate) bytes: Vec<u8>,
    pub(crate) field_deadlines: FieldDeadlines,
    pub(crate) window: Option<Window>,
}

/// Keeps only a range of the output. An item that is too large to copy is written several times,
/// with a window that moves over it.
#[derive(Clone, Default)]
pub(crate) struct Window {
    pub(crate) range: Range<usize>,
    /// The length of the whole output so far.
    pub(crate) offered: usize,
}

impl Window {
    #[cold]
    fn copy(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        let within = |at: usize| at.saturating_sub(self.offered).min(bytes.len());
        out.extend_from_slice(&bytes[within(self.range.start)..within(self.range.end)]);
        self.offered += bytes.len();
    }
}

impl Writer {
    pub(crate) fn new(field_deadlines: FieldDeadlines) -> Self {
        Self { bytes: Vec::new(), field_deadlines, window: None }
    }

    /// Makes room for a payload of about this size. Growing would briefly take twice as much
    /// memory, whereas untouched capacity takes none.
    pub(crate) fn reserve_payload(&mut self, bytes: usize) {
        self.bytes.reserve(bytes + bytes / 16 + 2 * super::FOOTER_BYTES);
    }

    /// The length of what `write` writes.
    pub(crate) fn measure(write: impl FnOnce(&mut Self)) -> usize {
        let mut out = Self { window: Some(Window::default()), ..Self::default() };
        write(&mut out);
        out.window.map_or(0, |it| it.offered)
    }

    /// Starts a [`kind::CONTINUATION`] for the data type with this code.
    pub(crate) fn continuation(code: u8) -> Self {
        Self { bytes: vec![kind::CONTINUATION, code], ..Self::default() }
    }

    /// Writes and counts items until the output reaches `goal` bytes. Returns whether all were
    /// written.
    pub(crate) fn items<T>(
        &mut self,
        items: impl Iterator<Item = T>,
        count: &mut usize,
        goal: usize,
        mut write: impl FnMut(&mut Self, T),
    ) -> bool {
        for (position, item) in items.enumerate() {
            if position > 0 && self.bytes.len() >= goal {
                return false;
            }
            write(self, item);
            *count += 1;
        }
        true
    }

    pub(crate) fn begin(&mut self, kind: u8, len: usize) {
        self.byte(kind);
        self.length(len as u64);
    }

    #[inline]
    pub(crate) fn byte(&mut self, byte: u8) {
        self.raw(&[byte]);
    }

    pub(crate) fn length(&mut self, length: u64) {
        match length {
            0..0x40 => self.byte(length::BITS_6 << 6 | length as u8),
            0x40..0x4000 => {
                self.byte(length::BITS_14 << 6 | (length >> 8) as u8);
                self.byte(length as u8);
            }
            _ => match u32::try_from(length) {
                Ok(length) => {
                    self.byte(length::BITS_32);
                    self.raw(&length.to_be_bytes());
                }
                Err(_) => {
                    self.byte(length::BITS_64);
                    self.raw(&length.to_be_bytes());
                }
            },
        }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Writes bytes without a length prefix.
    #[inline(always)]
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        // Separate copies keep the length of an array constant, so that it needs no function call.
        match &mut self.window {
            None => self.bytes.extend_from_slice(bytes),
            Some(window) => window.copy(bytes, &mut self.bytes),
        }
    }

    #[inline(always)]
    pub(crate) fn string(&mut self, bytes: &[u8]) {
        let integer = Some(bytes).filter(|bytes| bytes.len() <= INTEGER_LEN_MAX);
        let integer = integer.and_then(parse_integer).and_then(|number| i32::try_from(number).ok());
        if let Some(integer) = integer {
            return self.integer(integer);
        }
        match bytes.len() {
            len @ 0..0x40 => self.byte(len as u8),
            len @ 0x40..0x4000 => self.raw(&[length::BITS_14 << 6 | (len >> 8) as u8, len as u8]),
            len => self.length(len as u64),
        }
        self.raw(bytes);
    }

    /// Equivalent to [`Self::string`] with the integer's digits.
    #[inline]
    pub(crate) fn digits(&mut self, integer: i64) {
        match i32::try_from(integer) {
            Ok(integer) => self.integer(integer),
            Err(_) => self.string(itoa::Buffer::new().format(integer).as_bytes()),
        }
    }

    #[inline]
    fn integer(&mut self, integer: i32) {
        let ([a, b, c, d], special) = (integer.to_le_bytes(), length::STRING_FORM << 6);
        match integer {
            -0x80..0x80 => self.raw(&[special | form::INT_8, a]),
            -0x8000..0x8000 => self.raw(&[special | form::INT_16, a, b]),
            _ => self.raw(&[special | form::INT_32, a, b, c, d]),
        }
    }
}
