//! The interface between the libraries and Lua: arguments, values, results, charges and errors.

use mlua::Lua;

use super::convert;
use crate::engine::script::host::Host;
use crate::sys::lua::frame::{self, Builder, Exceeded, Frame, Raise};
pub(crate) use crate::sys::lua::frame::{Table, Text, Value};

/// The work of a call, on top of what Lua counts for any C function.
const CALL_WORK: usize = 8;

/// The work of formatting an error.
const ERROR_WORK: usize = 100;

/// The maximum number of results per call. Lua 5.1 allows 8000 arguments and results in total.
pub(crate) const RESULTS_MAX: usize = 7900;

/// Why a library function fails. The texts and positions are those of Lua's own libraries.
pub(crate) enum Failure {
    /// A text that is prefixed with the caller's position.
    Message(Vec<u8>),
    /// The same, about an argument, counted from 1.
    Argument(usize, Vec<u8>),
    /// An error like those that the VM raises itself, without a position.
    Bare(&'static str),
    /// The script has hit a limit.
    Limit,
}

pub(crate) type Error = Box<Failure>;
pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

impl From<Exceeded> for Error {
    #[cold]
    fn from(_: Exceeded) -> Self {
        Box::new(Failure::Limit)
    }
}

impl Failure {
    /// The Lua string to raise.
    #[cold]
    fn into_text<'a>(self, frame: &Frame<'a>) -> Result<Text<'a>> {
        let with_position = |text: &[u8]| {
            let position = frame.caller().map(|(source, line)| format!("{source}:{line}: "));
            [position.unwrap_or_default().as_bytes(), text].concat()
        };
        let text = match self {
            Self::Limit => return Err(Exceeded.into()),
            Self::Bare(text) => text.into(),
            Self::Message(text) => with_position(&text),
            Self::Argument(number, text) => {
                let name = frame.name().unwrap_or_else(|| "?".to_owned());
                let start = format!("bad argument #{number} to '{name}' (");
                with_position(&[start.as_bytes(), &text, b")"].concat())
            }
        };
        frame.spend(ERROR_WORK + text.len() / 2)?;
        Ok(frame.create_string(&text)?)
    }
}

#[cold]
pub(crate) fn fail(text: impl Into<Vec<u8>>) -> Error {
    Box::new(Failure::Message(text.into()))
}

#[cold]
pub(crate) fn bad_argument(number: usize, text: impl Into<Vec<u8>>) -> Error {
    Box::new(Failure::Argument(number, text.into()))
}

/// Sets `library[name]` to a function that ignores trailing nils among its arguments.
pub(crate) fn set<F>(lua: &Lua, library: &mlua::Table, name: &str, body: F) -> mlua::Result<()>
where
    F: Fn(&Call<'_>) -> Result + Send + Sync + 'static,
{
    library.raw_set(name, function(lua, false, body)?)
}

/// Like [`set`], but all arguments count.
pub(crate) fn set_variadic<F>(
    lua: &Lua,
    library: &mlua::Table,
    name: &str,
    body: F,
) -> mlua::Result<()>
where
    F: Fn(&Call<'_>) -> Result + Send + Sync + 'static,
{
    library.raw_set(name, function(lua, true, body)?)
}

fn function(
    lua: &Lua,
    is_variadic: bool,
    body: impl Fn(&Call<'_>) -> Result + Send + Sync + 'static,
) -> mlua::Result<mlua::Function> {
    let host = lua.app_data_ref::<Host>().map(|host| host.clone());
    frame::function(lua, move |frame| {
        frame.spend(CALL_WORK).map_err(|_| Raise::Exceeded)?;
        body(&Call { frame, host: &host, is_variadic })
            .map_err(|failure| failure.into_text(frame).map_or(Raise::Exceeded, Raise::Message))
    })
}

/// The running call of a library function.
pub(crate) struct Call<'a> {
    frame: &'a Frame<'a>,
    host: &'a Option<Host>,
    is_variadic: bool,
}

impl<'a> Call<'a> {
    /// The number of arguments. Trailing nils count only in a variadic function.
    #[inline]
    pub(crate) fn count(&self) -> usize {
        let mut count = self.frame.count();
        while !self.is_variadic && count > 0 && self.value(count).is_nil() {
            count -= 1;
        }
        count
    }

    /// Argument `number`, counted from 1, or nil if it is missing.
    #[inline(always)]
    pub(crate) fn value(&self, number: usize) -> Value<'a> {
        self.frame.argument(number)
    }

    /// An argument that is a number, or a string that converts to one.
    #[inline(always)]
    pub(crate) fn number(&self, number: usize) -> Result<f64> {
        match self.value(number) {
            Value::Number(found) => Ok(found),
            other => self.coerce_to_number(number, other),
        }
    }

    /// The integer part of a number.
    pub(crate) fn integer(&self, number: usize) -> Result<i64> {
        Ok(convert::to_integer(self.number(number)?))
    }

    /// Returns `default` if the argument is missing or nil.
    #[inline]
    pub(crate) fn integer_or(&self, number: usize, default: i64) -> Result<i64> {
        if self.value(number).is_nil() { Ok(default) } else { self.integer(number) }
    }

    /// An argument that is a string, or a number converted to a string.
    #[inline(always)]
    pub(crate) fn string(&self, number: usize) -> Result<Text<'a>> {
        match self.value(number) {
            Value::String(text) => Ok(text),
            other => self.coerce_to_string(number, other),
        }
    }

    /// Appends a result.
    #[inline(always)]
    pub(crate) fn push(&self, value: Value<'a>) -> Result {
        Ok(self.frame.push(value)?)
    }

    /// Appends a string result.
    #[inline]
    pub(crate) fn push_bytes(&self, bytes: &[u8]) -> Result {
        self.push(Value::String(self.create_string(bytes)?))
    }

    /// Inserts a result before all others.
    pub(crate) fn push_first(&self, number: f64) -> Result {
        Ok(self.frame.push_first(Value::Number(number))?)
    }

    #[inline]
    pub(crate) fn create_string(&self, bytes: &[u8]) -> Result<Text<'a>> {
        Ok(self.frame.create_string(bytes)?)
    }

    /// Converts a string as Lua's arithmetic does.
    pub(crate) fn parse_number(&self, text: Text<'a>) -> Result<Option<f64>> {
        // Lua counts the work, but the same long string may be passed thousands of times.
        self.spend(0)?;
        Ok(text.to_number())
    }

    pub(crate) fn field(&self, table: Table<'a>, name: &str) -> Result<Value<'a>> {
        Ok(table.get(Value::String(self.create_string(name.as_bytes())?)))
    }

    pub(crate) fn registry(&self) -> Table<'a> {
        self.frame.registry()
    }

    #[inline]
    pub(crate) fn builder(&self) -> Builder<'a> {
        Builder::new(self.frame)
    }

    /// Charges units of work to Lua's meter, and fails once the budget is exhausted.
    #[inline]
    pub(crate) fn spend(&self, units: usize) -> Result {
        Ok(self.frame.spend(units)?)
    }

    /// The amount from which the limits on allocations outside Lua are derived.
    #[inline]
    pub(crate) fn spare_memory(&self) -> usize {
        self.host.as_ref().map_or(usize::MAX, Host::spare_memory)
    }

    /// Returns `error`, which is about a result that exceeds the spare memory.
    #[cold]
    pub(crate) fn too_long(&self, error: Error) -> Error {
        self.host.as_ref().inspect(|it| it.note_long_text());
        error
    }

    #[cold]
    fn coerce_to_number(&self, number: usize, value: Value<'a>) -> Result<f64> {
        let parsed = if let Value::String(text) = value { self.parse_number(text)? } else { None };
        parsed.ok_or_else(|| self.type_error(number, "number", value.type_name()))
    }

    #[cold]
    fn coerce_to_string(&self, number: usize, value: Value<'a>) -> Result<Text<'a>> {
        let Value::Number(found) = value else {
            return Err(self.type_error(number, "string", value.type_name()));
        };
        let mut text = Vec::new();
        self.spend(convert::write_general(&mut text, found, 14))?;
        self.create_string(&text)
    }

    fn type_error(&self, number: usize, expected: &str, found: &str) -> Error {
        let found = if self.is_variadic && number > self.count() { "no value" } else { found };
        bad_argument(number, format!("{expected} expected, got {found}"))
    }
}
