//! The calling convention for library functions. It supports any number of arguments, which
//! [`mlua`] alone does not, and errors with the same texts and positions as Lua's own libraries.

use std::fmt;

use mlua::{Function, Lua, Table, Value};

use super::convert;

/// Up to this many arguments are passed directly.
const DIRECT: usize = 4;

/// The maximum number of results per call. Lua 5.1 allows 8000 arguments and results in total.
pub const RESULTS_MAX: usize = 7900;

/// Creates the wrapper for one library function. `raw` receives the argument count, followed by the
/// arguments or, if there are more than four, a table of them.
const WRAPPER: &str = "
local select = select
return function(raw)
    return function(...)
        local count = select('#', ...)
        if count <= 4 then
            return raw(count, ...)
        end
        return raw(count, { ... })
    end
end";

/// The chunk name of the functions made by [`Wrapper`], which makes them look like host functions
/// on the stack.
pub const WRAPPER_NAME: &str = "=[C]";

/// The error of a library function: a Lua string.
#[derive(Debug, thiserror::Error)]
#[error("{}", String::from_utf8_lossy(.0))]
pub struct Raised(Vec<u8>);

/// The text of an error raised by a library function, or `None` for any other error.
pub fn raised_message(error: &mlua::Error) -> Option<&[u8]> {
    match error {
        mlua::Error::CallbackError { cause, .. } => raised_message(cause),
        _ => error.downcast_ref::<Raised>().map(|raised| raised.0.as_slice()),
    }
}

/// The position of a library function on the call stack.
#[derive(Clone, Copy, Debug)]
pub enum CallSite {
    /// Called directly by the script.
    Direct,
    /// Called through a [`Wrapper`], under this name.
    Wrapped(&'static str),
}

impl CallSite {
    /// The stack level of the function that the script calls.
    fn level(self) -> usize {
        match self {
            Self::Direct => 0,
            Self::Wrapped(_) => 1,
        }
    }

    /// An error prefixed with the caller's position.
    pub fn fail(self, lua: &Lua, text: impl AsRef<[u8]>) -> mlua::Error {
        let position = lua.inspect_stack(self.level() + 1, |caller| {
            let line = caller.current_line()?;
            let source = caller.source();
            Some(format!("{}:{line}: ", source.short_src.as_deref().unwrap_or("?")))
        });
        let mut message = position.flatten().unwrap_or_default().into_bytes();
        message.extend_from_slice(text.as_ref());
        mlua::Error::external(Raised(message))
    }

    /// An error about argument `number`, counted from 1.
    pub fn bad_argument(self, lua: &Lua, number: usize, text: impl fmt::Display) -> mlua::Error {
        let name = self.name(lua);
        self.fail(lua, format!("bad argument #{number} to '{name}' ({text})"))
    }

    /// Like [`CallSite::bad_argument`], for a message that need not be UTF-8.
    pub fn bad_argument_bytes(self, lua: &Lua, number: usize, text: &[u8]) -> mlua::Error {
        let mut message = format!("bad argument #{number} to '{}' (", self.name(lua)).into_bytes();
        message.extend_from_slice(text);
        message.push(b')');
        self.fail(lua, message)
    }

    /// The name under which the function was called.
    fn name(self, lua: &Lua) -> String {
        let name = lua.inspect_stack(self.level(), |called| {
            called.names().name.map(|name| name.into_owned())
        });
        if let Some(name) = name.flatten() {
            return name;
        }
        // A tail call to a wrapper leaves no name on the stack.
        let is_tail_call = lua
            .inspect_stack(self.level() + 1, |caller| caller.source().what == "tail")
            .unwrap_or(false);
        match self {
            Self::Wrapped(name) if is_tail_call => name.to_owned(),
            _ => "?".to_owned(),
        }
    }

    pub fn type_error(self, lua: &Lua, number: usize, expected: &str, found: &str) -> mlua::Error {
        self.bad_argument(lua, number, format_args!("{expected} expected, got {found}"))
    }
}

/// The arguments of a call.
pub struct Args<'a> {
    lua: &'a Lua,
    call_site: CallSite,
    count: usize,
    direct: [Value; DIRECT],
}

impl<'a> Args<'a> {
    pub fn lua(&self) -> &'a Lua {
        self.lua
    }

    /// The number of arguments. For a function with a fixed number, trailing nils do not count.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Argument `number`, counted from 1, or nil if it is missing.
    pub fn value(&self, number: usize) -> mlua::Result<Value> {
        if number > self.count {
            return Ok(Value::Nil);
        }
        match &self.direct[0] {
            Value::Table(all) if self.count > DIRECT => all.raw_get(number),
            _ => Ok(self.direct[number - 1].clone()),
        }
    }

    fn type_error(&self, number: usize, expected: &str, found: &Value) -> mlua::Error {
        let is_missing = matches!(self.call_site, CallSite::Wrapped(_)) && number > self.count;
        let found = if is_missing { "no value" } else { convert::type_name(found) };
        self.call_site.type_error(self.lua, number, expected, found)
    }

    /// A number, or a string that converts to one.
    pub fn number(&self, number: usize) -> mlua::Result<f64> {
        let value = self.value(number)?;
        match convert::to_number(self.lua, &value)? {
            Some(found) => Ok(found),
            None => Err(self.type_error(number, "number", &value)),
        }
    }

    /// The integer part of a number.
    pub fn integer(&self, number: usize) -> mlua::Result<i64> {
        Ok(convert::to_integer(self.number(number)?))
    }

    /// Returns `default` if the argument is missing or nil.
    pub fn integer_or(&self, number: usize, default: i64) -> mlua::Result<i64> {
        if self.value(number)?.is_nil() { Ok(default) } else { self.integer(number) }
    }

    /// A string, or a number converted to a string.
    pub fn string(&self, number: usize) -> mlua::Result<mlua::String> {
        let value = self.value(number)?;
        match convert::to_string(self.lua, &value)? {
            Some(found) => Ok(found),
            None => Err(self.type_error(number, "string", &value)),
        }
    }

    pub fn fail(&self, text: impl AsRef<[u8]>) -> mlua::Error {
        self.call_site.fail(self.lua, text)
    }

    /// An error like those that the VM raises itself, without a position prefix.
    pub fn fail_in_vm(&self, text: &str) -> mlua::Error {
        mlua::Error::external(Raised(text.into()))
    }

    pub fn bad_argument(&self, number: usize, text: impl fmt::Display) -> mlua::Error {
        self.call_site.bad_argument(self.lua, number, text)
    }

    pub fn bad_argument_bytes(&self, number: usize, text: &[u8]) -> mlua::Error {
        self.call_site.bad_argument_bytes(self.lua, number, text)
    }
}

type Direct = (Value, Value, Value, Value);

/// Sets `library[name]` to a function of at most four arguments. The function cannot distinguish a
/// missing argument from nil.
pub fn set<R: mlua::IntoLuaMulti>(
    lua: &Lua,
    library: &Table,
    name: &'static str,
    body: impl Fn(&Args<'_>) -> mlua::Result<R> + Send + 'static,
) -> mlua::Result<()> {
    let function = lua.create_function(move |lua, direct: Direct| {
        let direct = <[Value; DIRECT]>::from(direct);
        let count = direct.iter().rposition(|value| !value.is_nil()).map_or(0, |last| last + 1);
        body(&Args { lua, call_site: CallSite::Direct, count, direct })
    })?;
    library.raw_set(name, function)
}

/// Wraps library functions that take any number of arguments. If such a function is tail-called,
/// its errors lack the caller's position, because Lua has discarded it.
#[derive(Clone)]
pub struct Wrapper(Function);

impl Wrapper {
    pub fn new(lua: &Lua) -> mlua::Result<Self> {
        Ok(Self(lua.load(WRAPPER).set_name(WRAPPER_NAME).eval()?))
    }

    /// Sets `library[name]`.
    pub fn set<R: mlua::IntoLuaMulti>(
        &self,
        lua: &Lua,
        library: &Table,
        name: &'static str,
        body: impl Fn(&Args<'_>) -> mlua::Result<R> + Send + 'static,
    ) -> mlua::Result<()> {
        let raw = lua.create_function(move |lua, (count, direct): (usize, Direct)| {
            body(&Args { lua, call_site: CallSite::Wrapped(name), count, direct: direct.into() })
        })?;
        library.raw_set(name, self.0.call::<Function>(raw)?)
    }
}
