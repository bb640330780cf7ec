//! The extra libraries available to scripts: cjson, cmsgpack, struct and bit.
//!
//! Each is a module whose `open` creates the library's table and sets it as a global in a fresh
//! state. After that the table never changes, and is read-only to scripts.
//!
//! One Lua state runs many scripts, so anything that a library keeps between calls (the cjson
//! settings) must be reset for each script ([`Settings::reset`]). The settings of a `cjson.new`
//! instance live as long as the instance.
//!
//! Nothing here may expose addresses, address-dependent table order, the clock or randomness. The
//! order of string and number keys in a table's slots must not be exposed either, since it
//! depends on the table's history; use [`keys`] instead.
//!
//! A result that can be larger than the script's own data, such as the serialization of a table
//! with shared parts, is charged through [`meter`] and limited in size and depth.

mod bit;
mod call;
mod convert;
mod json;
mod keys;
mod meter;
mod msgpack;
mod pack;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mlua::{Lua, Table};

pub(in crate::engine::script) use json::Settings;

/// Installs the libraries as globals of a fresh state. Returns the settings that a script can
/// change, which must be reset before the next script.
pub(super) fn open(lua: &Lua) -> mlua::Result<Arc<Settings>> {
    let settings = json::open(lua)?;
    msgpack::open(lua)?;
    pack::open(lua)?;
    bit::open(lua)?;
    Ok(settings)
}

/// Sets the read-only metatable with which cjson marks decoded arrays.
pub(super) fn set_array_metatable(lua: &Lua, metatable: Table) -> mlua::Result<()> {
    lua.set_named_registry_value(json::ARRAY_METATABLE, metatable)
}
