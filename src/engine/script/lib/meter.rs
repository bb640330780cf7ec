//! Charges scripts for library work and bytes that the VM does not count.

use mlua::Lua;

use crate::engine::script::host::Host;
use crate::limits::SCRIPT_TEXT_BYTES_MAX;
use crate::sys;

/// Work is charged in batches of this size.
const CHARGED_AT_ONCE: u64 = 4096;

/// Processing one value takes as long as this many VM instructions.
const INSTRUCTIONS_PER_VALUE: u64 = 16;

/// This many bytes are as much work as one instruction.
const BYTES_PER_INSTRUCTION: usize = 16;

/// Counts the work of one call.
pub struct Meter<'a> {
    lua: &'a Lua,
    unpaid: u64,
    text_bytes_max: usize,
}

impl<'a> Meter<'a> {
    pub fn new(lua: &'a Lua) -> Self {
        Self { lua, unpaid: 0, text_bytes_max: text_bytes_max(lua) }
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
    ///
    /// # Errors
    ///
    /// See [`charge`](super::super::charge).
    pub fn value(&mut self, bytes: usize) -> mlua::Result<()> {
        // The unpaid remainder is lost if the call fails, so charge part of it to the VM's meter
        // now.
        sys::lua::spend(10 + bytes / 4)?;
        self.unpaid += INSTRUCTIONS_PER_VALUE + (bytes / BYTES_PER_INSTRUCTION) as u64;
        if self.unpaid < CHARGED_AT_ONCE {
            return Ok(());
        }
        super::super::charge(self.lua, std::mem::take(&mut self.unpaid))
    }

    /// Charges the unpaid remainder.
    ///
    /// # Errors
    ///
    /// See [`charge`](super::super::charge).
    pub fn finish(self) -> mlua::Result<()> {
        super::super::charge(self.lua, self.unpaid)
    }
}

/// The error for results that exceed [`text_bytes_max`].
pub const TOO_LONG: &str = "Cannot serialise, the result is too long";

/// The length of the longest string that a library may produce.
pub fn text_bytes_max(lua: &Lua) -> usize {
    let spare = lua.app_data_ref::<Host>().map_or(usize::MAX, |host| host.spare_memory());
    SCRIPT_TEXT_BYTES_MAX.min(spare / 2)
}
