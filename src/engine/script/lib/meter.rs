//! Charges scripts for library work and bytes that the VM does not count.

use super::call::{Call, Result};
use crate::limits::SCRIPT_TEXT_BYTES_MAX;

/// Steps are charged in batches of this size.
const CHARGED_AT_ONCE: u64 = 4096;

/// This many bytes are charged as one step.
const BYTES_PER_STEP: usize = 16;

/// The work of setting up a codec, or of one table.
pub const SETUP_WORK: usize = 12;

/// The costs that depend on the binding, in units of work. Lua adds those of strings and tables.
pub struct Weights {
    /// Encoding or decoding one value, not counting its bytes.
    pub value: usize,
    /// Whole steps for the same. If this is 0, the bytes cost no steps either.
    pub value_steps: u64,
    /// Listing one key, not counting its size.
    pub key: usize,
    /// Checking that one key is an array index.
    pub index: usize,
    /// Escaping one byte.
    pub escape: usize,
}

/// Counts the work of one call.
pub struct Meter<'a, C> {
    call: &'a C,
    unpaid: u64,
    text_bytes_max: usize,
}

impl<'a, C: Call> Meter<'a, C> {
    pub fn new(call: &'a C) -> Self {
        Self { call, unpaid: 0, text_bytes_max: text_bytes_max(call) }
    }

    pub fn is_too_long(&self, bytes: usize) -> bool {
        bytes > self.text_bytes_max
    }

    /// Whether a serializer holds too many bytes of keys, as when a table that contains itself is
    /// copied at each level. Keys beyond this size would not fit in the result anyway.
    pub fn holds_too_much(&self, key_bytes: usize) -> bool {
        key_bytes > 2 * self.text_bytes_max
    }

    /// Counts one value of this many bytes.
    #[inline(always)]
    pub fn value(&mut self, bytes: usize) -> Result {
        self.call.spend(C::WEIGHTS.value + bytes / 4)?;
        if C::WEIGHTS.value_steps == 0 {
            return Ok(());
        }
        self.unpaid += C::WEIGHTS.value_steps + (bytes / BYTES_PER_STEP) as u64;
        if self.unpaid < CHARGED_AT_ONCE {
            return Ok(());
        }
        self.call.charge(std::mem::take(&mut self.unpaid), 0)
    }

    /// Charges the unpaid remainder.
    pub fn finish(self) -> Result {
        self.call.charge(self.unpaid, SETUP_WORK)
    }
}

/// The error for results that exceed [`text_bytes_max`].
pub const TOO_LONG: &str = "Cannot serialise, the result is too long";

/// The length of the longest string that a library may produce.
pub fn text_bytes_max(call: &impl Call) -> usize {
    SCRIPT_TEXT_BYTES_MAX.min(call.spare_memory() / 2)
}
