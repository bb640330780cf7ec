//! Writes RDB lengths and strings.

use std::ops::Range;

use super::{form, kind, length};
use crate::engine::base::number::parse_integer;

/// Integers with more digits than an `i32` are written as text.
const INTEGER_LEN_MAX: usize = 11;

/// Which encoding of hash field TTLs the reader supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldDeadlines {
    #[default]
    LeftOut,
    /// The encoding of Redis 7.4 and later.
    Redis,
    /// The encoding of Valkey 9.0 and later.
    Valkey,
}

#[derive(Default)]
pub struct Writer {
    pub bytes: Vec<u8>,
    pub field_deadlines: FieldDeadlines,
    pub(crate) window: Option<Window>,
}

/// Keeps only a range of the output. An item that is too large to copy is written several times,
/// with a window that moves over it.
#[derive(Clone, Default)]
pub(crate) struct Window {
    pub range: Range<usize>,
    /// The length of the whole output so far.
    pub offered: usize,
}

impl Window {
    fn clip<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let within = |at: usize| at.saturating_sub(self.offered).min(bytes.len());
        let kept = &bytes[within(self.range.start)..within(self.range.end)];
        self.offered += bytes.len();
        kept
    }
}

impl Writer {
    pub fn new(field_deadlines: FieldDeadlines) -> Self {
        Self { bytes: Vec::new(), field_deadlines, window: None }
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
    pub fn items<T>(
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

    pub fn begin(&mut self, kind: u8, len: usize) {
        self.byte(kind);
        self.length(len as u64);
    }

    pub fn byte(&mut self, byte: u8) {
        self.raw(&[byte]);
    }

    pub fn length(&mut self, length: u64) {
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

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Writes bytes without a length prefix.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(self.window.as_mut().map_or(bytes, |it| it.clip(bytes)));
    }

    pub fn string(&mut self, bytes: &[u8]) {
        let integer = Some(bytes).filter(|bytes| bytes.len() <= INTEGER_LEN_MAX);
        let integer = integer.and_then(parse_integer).and_then(|number| i32::try_from(number).ok());
        if let Some(integer) = integer {
            return self.integer(integer);
        }
        self.length(bytes.len() as u64);
        self.raw(bytes);
    }

    fn integer(&mut self, integer: i32) {
        let (form, len) = match integer {
            -0x80..0x80 => (form::INT_8, 1),
            -0x8000..0x8000 => (form::INT_16, 2),
            _ => (form::INT_32, 4),
        };
        self.byte(length::STRING_FORM << 6 | form);
        self.raw(&integer.to_le_bytes()[..len]);
    }
}
