//! Charges scripts for library work and bytes that the VM does not count.

use super::call::{Call, Error, Result, fail};
use crate::base::limits::SCRIPT_TEXT_BYTES_MAX;

/// The work of encoding or decoding one value, not counting its bytes. Lua adds that of creating
/// strings and tables.
const VALUE_WORK: usize = 4;

/// The work of setting up a codec, or of one table.
pub(crate) const SETUP_WORK: usize = 12;

/// Counts the work of one call.
pub(crate) struct Meter<'a> {
    call: &'a Call<'a>,
    text_bytes_max: usize,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(call: &'a Call<'a>) -> Self {
        Self { call, text_bytes_max: text_bytes_max(call) }
    }

    pub(crate) fn is_too_long(&self, bytes: usize) -> bool {
        bytes > self.text_bytes_max
    }

    /// Whether a serializer holds too many bytes of keys, as when a table that contains itself is
    /// copied at each level. Keys beyond this size would not fit in the result anyway.
    pub(crate) fn holds_too_much(&self, key_bytes: usize) -> bool {
        key_bytes > 2 * self.text_bytes_max
    }

    pub(crate) fn too_long(&self) -> Error {
        self.call.too_long(fail("Cannot serialise, the result is too long"))
    }

    /// Counts one value of this many bytes.
    #[inline(always)]
    pub(crate) fn value(&self, bytes: usize) -> Result {
        self.call.spend(VALUE_WORK + bytes / 4)
    }
}

/// The length of the longest string that a library may produce.
pub(crate) fn text_bytes_max(call: &Call<'_>) -> usize {
    SCRIPT_TEXT_BYTES_MAX.min(call.spare_memory() / 2)
}
