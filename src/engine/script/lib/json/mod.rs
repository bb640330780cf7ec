//! `cjson`: JSON, compatible with lua-cjson 2.1.

mod decode;
mod encode;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU8, Ordering::Relaxed};

use mlua::Lua;

use super::call::{Call, Result, Table, Value, bad_argument, set};

/// The registry key of [`array_metatable`].
pub(crate) const ARRAY_METATABLE: &str = "cjson.array_mt";

/// `cjson.new` ignores its arguments, but mlua's references to them are part of level 8's memory.
type Arguments = (mlua::Value, mlua::Value, mlua::Value, mlua::Value);

/// How to handle numbers that JSON cannot represent.
const REFUSED: u8 = 0;
const WRITTEN: u8 = 1;
const WRITTEN_AS_NULL: u8 = 2;

/// The settings of one instance. They are shared by its functions, which must be `Send`.
#[derive(Debug)]
pub(crate) struct Settings {
    encode_sparse_convert: AtomicBool,
    encode_sparse_ratio: AtomicI32,
    encode_sparse_safe: AtomicI32,
    encode_max_depth: AtomicI32,
    encode_invalid_numbers: AtomicU8,
    encode_number_precision: AtomicI32,
    encode_keep_buffer: AtomicBool,
    decode_invalid_numbers: AtomicBool,
    decode_max_depth: AtomicI32,
    decode_array_with_array_mt: AtomicBool,
}

impl Settings {
    fn new() -> Self {
        Self {
            encode_sparse_convert: AtomicBool::new(false),
            encode_sparse_ratio: AtomicI32::new(2),
            encode_sparse_safe: AtomicI32::new(10),
            encode_max_depth: AtomicI32::new(1000),
            encode_invalid_numbers: AtomicU8::new(REFUSED),
            encode_number_precision: AtomicI32::new(14),
            encode_keep_buffer: AtomicBool::new(true),
            decode_invalid_numbers: AtomicBool::new(true),
            decode_max_depth: AtomicI32::new(1000),
            decode_array_with_array_mt: AtomicBool::new(false),
        }
    }

    /// Restores the default settings.
    pub(crate) fn reset(&self) {
        let new = Self::new();
        self.encode_sparse_convert.store(new.encode_sparse_convert.into_inner(), Relaxed);
        self.encode_sparse_ratio.store(new.encode_sparse_ratio.into_inner(), Relaxed);
        self.encode_sparse_safe.store(new.encode_sparse_safe.into_inner(), Relaxed);
        self.encode_max_depth.store(new.encode_max_depth.into_inner(), Relaxed);
        self.encode_invalid_numbers.store(new.encode_invalid_numbers.into_inner(), Relaxed);
        self.encode_number_precision.store(new.encode_number_precision.into_inner(), Relaxed);
        self.encode_keep_buffer.store(new.encode_keep_buffer.into_inner(), Relaxed);
        self.decode_invalid_numbers.store(new.decode_invalid_numbers.into_inner(), Relaxed);
        self.decode_max_depth.store(new.decode_max_depth.into_inner(), Relaxed);
        self.decode_array_with_array_mt.store(new.decode_array_with_array_mt.into_inner(), Relaxed);
    }
}

/// The read-only metatable that marks decoded arrays, so that an empty one is encoded as `[]`.
fn array_metatable<'a>(call: &Call<'a>) -> Result<Option<Table<'a>>> {
    match call.field(call.registry(), ARRAY_METATABLE)? {
        Value::Table(table) => Ok(Some(table)),
        _ => Ok(None),
    }
}

/// Fails if there are more than `count` arguments.
fn at_most(call: &Call<'_>, count: usize) -> Result {
    if call.count() > count {
        return Err(bad_argument(count + 1, "found too many arguments"));
    }
    Ok(())
}

/// Sets an integer setting unless the argument is nil, and pushes its value.
fn integer(
    call: &Call<'_>,
    number: usize,
    setting: &AtomicI32,
    range: std::ops::RangeInclusive<i32>,
) -> Result {
    if !call.value(number).is_nil() {
        let given = call.integer(number)? as i32;
        if !range.contains(&given) {
            let (least, most) = (range.start(), range.end());
            // The error always names the first argument, no matter which one is wrong.
            let text = format!("expected integer between {least} and {most}");
            return Err(bad_argument(1, text));
        }
        setting.store(given, Relaxed);
    }
    call.push(Value::Number(f64::from(setting.load(Relaxed))))
}

/// The index of the first argument in `names`. A boolean selects one of the first two. Returns
/// `None` for nil, which leaves the setting unchanged.
fn choice(call: &Call<'_>, names: &[&str]) -> Result<Option<u8>> {
    match call.value(1) {
        Value::Nil => Ok(None),
        Value::Boolean(is_on) => Ok(Some(u8::from(is_on))),
        _ => {
            let given = call.string(1)?;
            let given = given.as_ref();
            // Names are C strings.
            let given = given.split(|&byte| byte == 0).next().unwrap_or_default();
            if let Some(place) = names.iter().position(|name| name.as_bytes() == given) {
                return Ok(Some(place as u8));
            }
            let text = [b"invalid option '", given, b"'"].concat();
            Err(bad_argument(1, text))
        }
    }
}

fn switch(call: &Call<'_>, setting: &AtomicBool) -> Result {
    if let Some(choice) = choice(call, &["off", "on"])? {
        setting.store(choice == 1, Relaxed);
    }
    call.push(Value::Boolean(setting.load(Relaxed)))
}

fn encode_invalid_numbers(call: &Call<'_>, settings: &Settings) -> Result {
    at_most(call, 1)?;
    let setting = &settings.encode_invalid_numbers;
    if let Some(choice) = choice(call, &["off", "on", "null"])? {
        setting.store(choice, Relaxed);
    }
    match setting.load(Relaxed) {
        WRITTEN_AS_NULL => call.push_bytes(b"null"),
        other => call.push(Value::Boolean(other == WRITTEN)),
    }
}

fn encode_sparse_array(call: &Call<'_>, settings: &Settings) -> Result {
    at_most(call, 3)?;
    switch(call, &settings.encode_sparse_convert)?;
    integer(call, 2, &settings.encode_sparse_ratio, 0..=i32::MAX)?;
    integer(call, 3, &settings.encode_sparse_safe, 0..=i32::MAX)
}

/// The only argument.
fn single<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    if call.count() > 1 {
        return Err(bad_argument(1, "expected 1 argument"));
    }
    Ok(call.value(1))
}

/// The table of an instance.
fn instance(lua: &Lua, settings: &Arc<Settings>) -> mlua::Result<mlua::Table> {
    let library = lua.create_table()?;
    let own = Arc::clone(settings);
    set(lua, &library, "encode", move |call| encode::encode(call, &own, single(call)?))?;
    let own = Arc::clone(settings);
    set(lua, &library, "decode", move |call| {
        single(call)?;
        decode::decode(call, &own, call.string(1)?.as_ref())
    })?;
    open_settings(lua, settings, &library)?;
    let own = Arc::clone(settings);
    set(lua, &library, "decode_array_with_array_mt", move |call| {
        at_most(call, 1)?;
        switch(call, &own.decode_array_with_array_mt)
    })?;
    let new = |lua: &Lua, _arguments: Arguments| instance(lua, &Arc::new(Settings::new()));
    library.raw_set("new", lua.create_function(new)?)?;
    library.raw_set("null", mlua::Value::NULL)?;
    library.raw_set("_NAME", "cjson")?;
    library.raw_set("_VERSION", "2.1.0")?;
    Ok(library)
}

fn open_settings(lua: &Lua, settings: &Arc<Settings>, library: &mlua::Table) -> mlua::Result<()> {
    let own = Arc::clone(settings);
    set(lua, library, "encode_sparse_array", move |call| encode_sparse_array(call, &own))?;
    let own = Arc::clone(settings);
    set(lua, library, "encode_max_depth", move |call| {
        at_most(call, 1)?;
        integer(call, 1, &own.encode_max_depth, 1..=i32::MAX)
    })?;
    let own = Arc::clone(settings);
    set(lua, library, "decode_max_depth", move |call| {
        at_most(call, 1)?;
        integer(call, 1, &own.decode_max_depth, 1..=i32::MAX)
    })?;
    let own = Arc::clone(settings);
    set(lua, library, "encode_number_precision", move |call| {
        at_most(call, 1)?;
        integer(call, 1, &own.encode_number_precision, 1..=14)
    })?;
    let own = Arc::clone(settings);
    set(lua, library, "encode_keep_buffer", move |call| {
        at_most(call, 1)?;
        switch(call, &own.encode_keep_buffer)
    })?;
    let own = Arc::clone(settings);
    set(lua, library, "encode_invalid_numbers", move |call| encode_invalid_numbers(call, &own))?;
    let own = Arc::clone(settings);
    set(lua, library, "decode_invalid_numbers", move |call| {
        at_most(call, 1)?;
        switch(call, &own.decode_invalid_numbers)
    })
}

/// Sets the global `cjson`. Returns its settings.
pub(crate) fn open(lua: &Lua) -> mlua::Result<Arc<Settings>> {
    let settings = Arc::new(Settings::new());
    lua.globals().raw_set("cjson", instance(lua, &settings)?)?;
    Ok(settings)
}
