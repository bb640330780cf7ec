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
//!
//! # Bindings
//!
//! Each library is written once, against the traits in [`call`]. From level 5, [`native`]
//! implements them with direct access to Lua's values. Lower levels use [`handles`], because they
//! count its overhead towards a script's limits. The sequence of operations that a library performs
//! is therefore part of those levels, and it may hold at most two values per level of nesting.

mod bit;
mod call;
mod convert;
mod handles;
mod json;
mod keys;
mod meter;
mod msgpack;
mod native;
mod pack;
mod pattern;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mlua::{Lua, Table};

use crate::level::{Feature, Level};

pub(in crate::engine::script) use handles::{WRAPPER_NAME, raised_message};
pub(in crate::engine::script) use json::Settings;
pub(in crate::engine::script) use pattern::{Search, weigh};

/// Installs the libraries as globals of a fresh state. Returns the settings that a script can
/// change, which must be reset before the next script.
pub(super) fn open(lua: &Lua, level: Level) -> mlua::Result<Arc<Settings>> {
    match level.has(Feature::NativeLibraries) {
        true => open_with(lua, level, &native::Native),
        false => open_with(lua, level, &handles::Handles::new(lua)?),
    }
}

fn open_with<B: call::Binding>(
    lua: &Lua,
    level: Level,
    binding: &B,
) -> mlua::Result<Arc<Settings>> {
    let settings = json::open::<B>(lua, level)?;
    msgpack::open(lua, binding)?;
    pack::open(lua, binding)?;
    bit::open(lua, binding)?;
    Ok(settings)
}

/// Sets the read-only metatable with which cjson marks decoded arrays.
pub(super) fn set_array_metatable(lua: &Lua, level: Level, metatable: Table) -> mlua::Result<()> {
    if level.has(Feature::NativeLibraries) {
        return lua.set_named_registry_value(native::ARRAY_METATABLE, metatable);
    }
    lua.set_app_data(handles::ArrayMetatable(metatable));
    Ok(())
}
