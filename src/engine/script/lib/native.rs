//! Binds the libraries to Lua from level 5, through [`frame`]. Errors are plain Lua strings.

use std::ops::Deref;

use mlua::Lua;

use super::call::{ARRAY_MARK, Binding, Call, Error, Failure, Result, Value};
use super::keys::Key;
use super::meter::Weights;
use crate::engine::script::host::Host;
use crate::sys::lua::frame::{self, Builder, Draft, Exceeded, Frame, Local, Raise, Table, Text};

/// The registry key of [`Call::array_metatable`].
pub const ARRAY_METATABLE: &str = "cjson.array_mt";

/// The work of a call, on top of what Lua counts for any C function.
const CALL_WORK: usize = 8;

/// The work of formatting an error.
const ERROR_WORK: usize = 100;

impl From<Exceeded> for Error {
    #[cold]
    fn from(_: Exceeded) -> Self {
        mlua::Error::MemoryError(String::new()).into()
    }
}

pub struct Native;

impl Binding for Native {
    type Call<'a> = NativeCall<'a>;

    fn set<F>(lua: &Lua, library: &mlua::Table, name: &'static str, body: F) -> mlua::Result<()>
    where
        F: Fn(&NativeCall<'_>) -> Result + Send + Sync + 'static,
    {
        library.raw_set(name, function(lua, false, body)?)
    }

    fn set_multi<F>(
        lua: &Lua,
        library: &mlua::Table,
        name: &'static str,
        body: F,
    ) -> mlua::Result<()>
    where
        F: Fn(&NativeCall<'_>) -> Result + Send + Sync + 'static,
    {
        Self::set(lua, library, name, body)
    }

    fn set_variadic<F>(
        &self,
        lua: &Lua,
        library: &mlua::Table,
        name: &'static str,
        body: F,
    ) -> mlua::Result<()>
    where
        F: Fn(&NativeCall<'_>) -> Result + Send + Sync + 'static,
    {
        library.raw_set(name, function(lua, true, body)?)
    }
}

fn function(
    lua: &Lua,
    is_variadic: bool,
    body: impl Fn(&NativeCall<'_>) -> Result + Send + Sync + 'static,
) -> mlua::Result<mlua::Function> {
    let host = lua.app_data_ref::<Host>().map(|host| host.clone());
    frame::function(lua, move |frame| {
        frame.spend(CALL_WORK).map_err(|_| Raise::Exceeded)?;
        body(&NativeCall { frame, host: &host, is_variadic })
            .map_err(|error| message(frame, *error).map_or(Raise::Exceeded, Raise::Message))
    })
}

#[cold]
fn message<'a>(frame: &Frame<'a>, failure: Failure) -> Result<Text<'a>> {
    let text = failure.into_text(|| frame.name(), || frame.caller())?;
    frame.spend(ERROR_WORK + text.len() / 2)?;
    Ok(frame.create_string(&text)?)
}

pub struct NativeCall<'a> {
    frame: &'a Frame<'a>,
    host: &'a Option<Host>,
    is_variadic: bool,
}

impl<'a> NativeCall<'a> {
    fn field(&self, table: Table<'a>, name: &str) -> Result<Local<'a>> {
        Ok(table.get(Value::String(self.create_string(name.as_bytes())?)))
    }
}

impl<'a> Call for NativeCall<'a> {
    type String = Text<'a>;
    type Table = Table<'a>;
    type Name = Text<'a>;
    type Builder = Builder<'a>;
    type Draft = Draft<'a>;

    const WEIGHTS: Weights = Weights { value: 4, value_steps: 0, key: 0, index: 2, escape: 3 };

    #[inline]
    fn count(&self) -> usize {
        let mut count = self.frame.count();
        while !self.is_variadic && count > 0 && self.frame.argument(count).is_nil() {
            count -= 1;
        }
        count
    }

    fn is_variadic(&self) -> bool {
        self.is_variadic
    }

    #[inline(always)]
    fn value(&self, number: usize) -> Result<Local<'a>> {
        Ok(self.frame.argument(number))
    }

    #[inline(always)]
    fn push(&self, value: Local<'a>) -> Result {
        Ok(self.frame.push(value)?)
    }

    fn push_bytes(&self, bytes: &[u8]) -> Result {
        self.push(Value::String(self.create_string(bytes)?))
    }

    fn push_first(&self, number: f64) -> Result {
        Ok(self.frame.push_first(Value::Number(number))?)
    }

    fn expect_many_results(&self) -> Result {
        Ok(())
    }

    #[inline]
    fn create_string(&self, bytes: &[u8]) -> Result<Text<'a>> {
        Ok(self.frame.create_string(bytes)?)
    }

    #[inline]
    fn bytes(text: &Text<'a>) -> impl Deref<Target = [u8]> {
        text.as_ref()
    }

    fn name(text: &Text<'a>) -> Text<'a> {
        *text
    }

    fn parse_number(&self, text: Text<'a>) -> Result<Option<f64>> {
        // Lua counts the work, but the same long string may be passed thousands of times.
        self.spend(0)?;
        Ok(text.to_number())
    }

    #[inline(always)]
    fn get(table: &Table<'a>, key: &Key<Text<'a>>) -> Result<Local<'a>> {
        Ok(table.get(match *key {
            Key::Number(number) => Value::Number(number),
            Key::Boolean(is_true) => Value::Boolean(is_true),
            Key::String(text) => Value::String(text),
        }))
    }

    #[inline(always)]
    fn for_each(
        table: &Table<'a>,
        mut visit: impl FnMut(Local<'a>, Local<'a>) -> Result<bool>,
    ) -> Result {
        for (key, value) in table.pairs() {
            if !visit(key, value)? {
                break;
            }
        }
        Ok(())
    }

    fn array_metatable(&self) -> Result<Option<Table<'a>>> {
        match self.field(self.frame.registry(), ARRAY_METATABLE)? {
            Value::Table(table) => Ok(Some(table)),
            _ => Ok(None),
        }
    }

    #[inline]
    fn marked_length(&self, table: &Table<'a>) -> Result<Option<usize>> {
        let Some(metatable) = table.metatable() else { return Ok(None) };
        let is_marked = self.array_metatable()? == Some(metatable)
            || !matches!(self.field(metatable, ARRAY_MARK)?, Value::Nil | Value::Boolean(false));
        Ok(is_marked.then(|| table.length()))
    }

    #[inline]
    fn builder(&self) -> Builder<'a> {
        Builder::new(self.frame)
    }

    #[inline]
    fn begin(builder: &mut Builder<'a>, metatable: Option<&Table<'a>>) -> Result<Draft<'a>> {
        Ok(builder.begin(metatable.copied()))
    }

    #[inline(always)]
    fn set(
        builder: &mut Builder<'a>,
        draft: &mut Draft<'a>,
        key: Local<'a>,
        value: Local<'a>,
    ) -> Result {
        Ok(builder.set(draft, key, value)?)
    }

    #[inline]
    fn finish(builder: &mut Builder<'a>, draft: Draft<'a>) -> Result<Table<'a>> {
        Ok(builder.finish(draft)?)
    }

    #[inline]
    fn spend(&self, units: usize) -> Result {
        Ok(self.frame.spend(units)?)
    }

    #[inline]
    fn charge(&self, _: u64, units: usize) -> Result {
        if units == 0 { Ok(()) } else { self.spend(units) }
    }

    #[inline]
    fn spare_memory(&self) -> usize {
        self.host.as_ref().map_or(usize::MAX, Host::spare_memory)
    }
}
