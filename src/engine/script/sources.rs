//! The Lua code that sets up a state.
//!
//! A fresh state's limits count the bytes and instructions of this code, so what a released level
//! runs must not change.

use mlua::{Lua, Table};

use super::vm::Kind;
use crate::level::{Feature, Level};
use crate::sys;

const PRELUDE: &str =
    concat!(include_str!("prelude.lua"), include_str!("direct.lua"), include_str!("exports.lua"));

const PRELUDE_METERED: &str = concat!(
    include_str!("prelude.lua"),
    include_str!("metered.lua"),
    include_str!("direct.lua"),
    include_str!("redis8.lua"),
    include_str!("exports.lua")
);

const PRELUDE_NATIVE: &str = concat!(
    include_str!("prelude.lua"),
    include_str!("direct.lua"),
    include_str!("redis8.lua"),
    include_str!("builtins.lua"),
    include_str!("exports.lua")
);

/// Runs after the prelude, and implements loading and calling function libraries.
const LIBRARY: &str = concat!(include_str!("library.lua"), include_str!("direct_library.lua"));

const LIBRARY_METERED: &str = concat!(
    include_str!("library.lua"),
    include_str!("redis8_library.lua"),
    include_str!("direct_library.lua")
);

const LIBRARY_NATIVE: &str = concat!(
    include_str!("library.lua"),
    include_str!("redis8_library.lua"),
    include_str!("frozen_library.lua")
);

/// The prelude and library code for [`Kind::FreshAtFirst`].
const PRELUDE_AT_FIRST: &str = concat!(include_str!("prelude.lua"), include_str!("exports.lua"));
const LIBRARY_AT_FIRST: &str = concat!(
    include_str!("library.lua"),
    "return { environment = environment, load = load, call = call }"
);

/// Runs after the prelude below level 5, and charges for pattern matching in advance.
pub const PATTERN: &str = include_str!("pattern.lua");

/// Returns the source of the prelude and of the library environment, and adds the C functions that
/// they need to `api`.
pub fn prepare(
    lua: &Lua,
    api: &Table,
    kind: Kind,
    level: Level,
) -> mlua::Result<(&'static str, &'static str)> {
    Ok(if kind == Kind::FreshAtFirst {
        (PRELUDE_AT_FIRST, LIBRARY_AT_FIRST)
    } else if level.has(Feature::NativeBuiltins) {
        api.set("builtins", sys::lua::builtins(lua)?)?;
        (PRELUDE_NATIVE, LIBRARY_NATIVE)
    } else if level.has(Feature::MeteredLua) {
        api.set("next", sys::lua::next_function(lua)?)?;
        (PRELUDE_METERED, LIBRARY_METERED)
    } else {
        (PRELUDE, LIBRARY)
    })
}
