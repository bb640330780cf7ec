//! The host functions and values from which the prelude builds the script environment.

use mlua::{Lua, Table, Value};

use super::Sha;
use super::errors::{failure, is_final, message_of};
use super::host::{Host, Stop};
use super::vm::{Lines, compile};
use crate::engine::base::reply::Protocol;
use crate::engine::state::scripts::portable::VALKEY_CONSTANTS;
use crate::engine::state::scripts::shebang;
use crate::level::REDIS_VERSION;
use crate::sys;

/// The maximum number of lines that one script may log. The rest are dropped.
const LOG_LINES_MAX: usize = 100;

/// Longer lines are truncated.
const LOG_LINE_BYTES_MAX: usize = 4096;

/// The functions and values that the prelude gets from the host.
pub(crate) fn host_api(lua: &Lua, host: &Host) -> mlua::Result<Table> {
    let api = lua.create_table()?;
    add_limits(lua, host, &api)?;
    let globals = lua.globals();
    let libraries = lua.create_table()?;
    for name in ["cjson", "cmsgpack", "struct", "bit"] {
        if let Value::Table(library) = globals.raw_get(name)? {
            libraries.raw_set(name, library)?;
        }
    }
    api.set("libraries", libraries)?;
    api.set("math", mathematics(lua)?)?;
    let flags = lua.create_table()?;
    for (name, flag) in shebang::NAMES {
        flags.set(name, flag.bits())?;
    }
    api.set("flags", flags)?;
    let parts = REDIS_VERSION.split('.').filter_map(|part| part.parse::<u32>().ok());
    api.set("version", REDIS_VERSION)?;
    api.set("version_number", parts.fold(0, |number, part| number << 8 | part))?;
    api.set("failure", sys::lua::error_handler(lua, failure)?)?;
    let message = |lua: &Lua, error: Value| lua.create_string(message_of(lua, &error));
    api.set("message", lua.create_function(message)?)?;
    let sha1hex = |_: &Lua, text: mlua::String| Ok(Sha::of(&text.as_bytes()).to_string());
    api.set("sha1hex", lua.create_function(sha1hex)?)?;
    api.set("compile", lua.create_function(compile)?)?;
    let truncate = |_: &Lua, number: f64| Ok(number as i64 as f64);
    api.set("truncate", lua.create_function(truncate)?)?;
    // Nothing calls this, but at level 8 it counts towards the limits of a fresh state.
    api.set("weigh", lua.create_function(|_, (): ()| Ok(()))?)?;
    api.set("valkey", lua.load(format!("return {{{VALKEY_CONSTANTS}}}")).eval::<Table>()?)?;
    api.set("string_metatable", lua.load("return getmetatable('')").eval::<Table>()?)?;
    Ok(api)
}

fn add_limits(lua: &Lua, host: &Host, api: &Table) -> mlua::Result<()> {
    let of = host.clone();
    let charge = move |_: &Lua, instructions: f64| of.charge(instructions as u64);
    api.set("charge", lua.create_function(charge)?)?;
    let of = host.clone();
    // Lets `pcall` check whether an error aborts the whole script.
    let stopped = move |_: &Lua, raised: Value| {
        if is_final(&of, &raised) {
            of.stop(Stop::Memory);
        }
        Ok(of.stopped().is_some())
    };
    api.set("stopped", lua.create_function(stopped)?)?;
    let of = host.clone();
    api.set("draw", lua.create_function(move |_: &Lua, (): ()| Ok(of.draw()))?)?;
    let of = host.clone();
    let seed = move |_: &Lua, seed: f64| {
        of.seed(seed as i64 as u32);
        Ok(())
    };
    api.set("seed", lua.create_function(seed)?)?;
    let of = host.clone();
    let set_protocol = move |_: &Lua, version: i64| {
        of.set_protocol(if version == 3 { Protocol::Resp3 } else { Protocol::Resp2 });
        Ok(())
    };
    api.set("set_protocol", lua.create_function(set_protocol)?)?;
    let of = host.clone();
    api.set("clock", lua.create_function(move |_: &Lua, (): ()| of.clock())?)?;
    let of = host.clone();
    let log = move |lua: &Lua, (level, line): (i64, mlua::String)| {
        of.note_logged();
        if let Some(mut lines) = lua.app_data_mut::<Lines>()
            && lines.0.len() < LOG_LINES_MAX
        {
            let line = line.as_bytes();
            let line = String::from_utf8_lossy(&line[..line.len().min(LOG_LINE_BYTES_MAX)]);
            lines.0.push((level, line.into_owned()));
        }
        Ok(())
    };
    api.set("log", lua.create_function(log)?)
}

/// Math functions. All take two numbers, but most use only the first.
fn mathematics(lua: &Lua) -> mlua::Result<Table> {
    type Named = (&'static str, fn(f64, f64) -> f64);
    const FUNCTIONS: [Named; 14] = [
        ("acos", |number, _| libm::acos(number)),
        ("asin", |number, _| libm::asin(number)),
        ("atan", |number, _| libm::atan(number)),
        ("atan2", libm::atan2),
        ("cos", |number, _| libm::cos(number)),
        ("cosh", |number, _| libm::cosh(number)),
        ("exp", |number, _| libm::exp(number)),
        ("log", |number, _| libm::log(number)),
        ("log10", |number, _| libm::log10(number)),
        ("pow", libm::pow),
        ("sin", |number, _| libm::sin(number)),
        ("sinh", |number, _| libm::sinh(number)),
        ("tan", |number, _| libm::tan(number)),
        ("tanh", |number, _| libm::tanh(number)),
    ];
    let table = lua.create_table()?;
    for (name, of) in FUNCTIONS {
        table.set(name, lua.create_function(move |_, (x, y): (f64, f64)| Ok(of(x, y)))?)?;
    }
    Ok(table)
}
