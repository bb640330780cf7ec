//! MAXCOUNT and MAXSIZE, which limit a reply of XREAD or XREADGROUP across all its streams.
//!
//! The size decides which entries become pending, but only one node builds the reply. It is
//! therefore computed: the RESP2 encoding of the keys, ids and fields.

use super::Result;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::types::stream::{Entry, StreamId};

const UNLIMITED: usize = usize::MAX;

/// No entry counts as less, even if it has been deleted.
const ENTRY_BYTES_MIN: usize = 16;

/// What a reply may still take.
#[derive(Clone, Copy)]
pub(super) struct Caps {
    entries: usize,
    bytes: usize,
}

impl Caps {
    pub(crate) const NONE: Self = Self { entries: UNLIMITED, bytes: UNLIMITED };

    pub(crate) fn set_count(&mut self, argument: &[u8]) -> Result {
        self.entries = positive(argument, "ERR MAXCOUNT must be a positive integer")?;
        Ok(())
    }

    pub(crate) fn set_size(&mut self, argument: &[u8]) -> Result {
        self.bytes = positive(argument, "ERR MAXSIZE must be a positive integer")?;
        Ok(())
    }

    pub(crate) fn limit_size(&mut self, bytes: usize) {
        self.bytes = self.bytes.min(bytes);
    }

    /// The most entries that one stream can yield with this COUNT, where 0 means all.
    pub(crate) fn per_stream(self, count: usize) -> Result<usize> {
        if count > self.entries {
            return Err(CommandError::text("ERR MAXCOUNT must be greater than or equal to COUNT"));
        }
        let count = if count == 0 { self.entries } else { count };
        Ok(count.min(self.bytes.div_ceil(ENTRY_BYTES_MIN)))
    }

    pub(crate) fn are_reached(self) -> bool {
        self.entries == 0
    }

    /// Counts the header of a stream. Its first entry follows whatever the size.
    pub(crate) fn begin_stream(&mut self, key: &[u8]) {
        if self.bytes != UNLIMITED {
            self.bytes = self.bytes.saturating_sub(header_bytes(2) + bulk_bytes(key.len()));
        }
    }

    /// Counts an entry, unless the reply is full. As in Redis, the last one may exceed the size.
    #[inline]
    pub(crate) fn admit(&mut self, id: StreamId, entry: Option<&Entry<'_>>) -> bool {
        if self.are_reached() {
            return false;
        }
        if self.bytes != UNLIMITED {
            self.bytes = self.bytes.saturating_sub(entry_bytes(id, entry));
        }
        self.entries = if self.bytes == 0 { 0 } else { self.entries - 1 };
        true
    }
}

fn positive(argument: &[u8], error: &'static str) -> Result<usize> {
    usize::try_from(integer(argument)?).ok().filter(|it| *it > 0).ok_or(CommandError::text(error))
}

fn digits(number: u64) -> usize {
    number.max(1).ilog10() as usize + 1
}

fn header_bytes(len: usize) -> usize {
    digits(len as u64) + b"*\r\n".len()
}

fn bulk_bytes(len: usize) -> usize {
    header_bytes(len) + len + b"\r\n".len()
}

pub(super) fn entry_bytes(id: StreamId, entry: Option<&Entry<'_>>) -> usize {
    let of_fields = entry.map_or(b"*-1\r\n".len(), |entry| {
        let strings: usize = entry.fields().map(|field| bulk_bytes(field.len())).sum();
        header_bytes(entry.field_count()) + strings
    });
    header_bytes(2) + bulk_bytes(digits(id.ms) + 1 + digits(id.seq)) + of_fields
}
