//! The interface between the libraries and Lua: arguments, values, results, charges and errors.

use std::fmt;
use std::ops::Deref;

use mlua::{Lua, Table};

use super::convert;
use super::keys::Key;
use super::meter::Weights;
pub use crate::sys::lua::frame::Value;

/// The maximum number of results per call. Lua 5.1 allows 8000 arguments and results in total.
pub const RESULTS_MAX: usize = 7900;

/// Why a library function fails. The texts and positions are those of Lua's own libraries.
pub enum Failure {
    /// A text that is prefixed with the caller's position.
    Message(Vec<u8>),
    /// The same, about an argument, counted from 1.
    Argument(usize, Vec<u8>),
    /// An error like those that the VM raises itself, without a position.
    Bare(&'static str),
    /// The script has hit a limit.
    Limit(mlua::Error),
}

pub type Error = Box<Failure>;
pub type Result<T = ()> = std::result::Result<T, Error>;

impl From<mlua::Error> for Error {
    #[cold]
    fn from(error: mlua::Error) -> Self {
        Box::new(Failure::Limit(error))
    }
}

impl Failure {
    /// The text to raise, given the function's name and its caller's chunk and line.
    pub fn into_text<L: fmt::Display>(
        self,
        name: impl FnOnce() -> Option<String>,
        caller: impl FnOnce() -> Option<(String, L)>,
    ) -> mlua::Result<Vec<u8>> {
        let text = match self {
            Self::Limit(error) => return Err(error),
            Self::Bare(text) => return Ok(text.into()),
            Self::Message(text) => text,
            Self::Argument(number, text) => {
                let name = name().unwrap_or_else(|| "?".to_owned());
                [format!("bad argument #{number} to '{name}' (").as_bytes(), &text, b")"].concat()
            }
        };
        let position = caller().map(|(source, line)| format!("{source}:{line}: "));
        Ok([position.unwrap_or_default().into_bytes(), text].concat())
    }
}

#[cold]
pub fn fail(text: impl Into<Vec<u8>>) -> Error {
    Box::new(Failure::Message(text.into()))
}

#[cold]
pub fn bad_argument(number: usize, text: impl Into<Vec<u8>>) -> Error {
    Box::new(Failure::Argument(number, text.into()))
}

pub type ValueOf<C> = Value<<C as Call>::String, <C as Call>::Table>;

/// The running call of a library function.
pub trait Call: Sized {
    type String;
    type Table;
    /// A string key. Unlike strings and tables, any number of these can be held.
    type Name: AsRef<[u8]>;
    /// Builds nested tables. Only the innermost draft can be added to or finished.
    type Builder;
    type Draft;

    const WEIGHTS: Weights;

    /// The number of arguments. Trailing nils count only in a variadic function.
    fn count(&self) -> usize;
    fn is_variadic(&self) -> bool;
    /// Argument `number`, counted from 1, or nil if it is missing.
    fn value(&self, number: usize) -> Result<ValueOf<Self>>;

    /// Appends a result.
    fn push(&self, value: ValueOf<Self>) -> Result;
    /// Appends a string result. There can be any number of these.
    fn push_bytes(&self, bytes: &[u8]) -> Result;
    /// Inserts a result before all others.
    fn push_first(&self, number: f64) -> Result;
    /// Lets [`Call::push`] take any number of strings and tables. Must precede the first result.
    fn expect_many_results(&self) -> Result;

    fn create_string(&self, bytes: &[u8]) -> Result<Self::String>;
    fn bytes(text: &Self::String) -> impl Deref<Target = [u8]>;
    fn name(text: &Self::String) -> Self::Name;
    /// Converts a string as Lua's arithmetic does.
    fn parse_number(&self, text: Self::String) -> Result<Option<f64>>;

    fn get(table: &Self::Table, key: &Key<Self::Name>) -> Result<ValueOf<Self>>;
    /// Visits the pairs in the order of their slots, as long as `visit` returns true.
    fn for_each(
        table: &Self::Table,
        visit: impl FnMut(ValueOf<Self>, ValueOf<Self>) -> Result<bool>,
    ) -> Result;
    /// The read-only metatable that marks decoded arrays, so that an empty one is encoded as `[]`.
    fn array_metatable(&self) -> Result<Option<Self::Table>>;
    /// The length of a table that has that metatable, or one with the field [`ARRAY_MARK`].
    fn marked_length(&self, table: &Self::Table) -> Result<Option<usize>>;

    fn builder(&self) -> Self::Builder;
    fn begin(builder: &mut Self::Builder, metatable: Option<&Self::Table>) -> Result<Self::Draft>;
    /// Precondition: the key is neither nil nor NaN.
    fn set(
        builder: &mut Self::Builder,
        draft: &mut Self::Draft,
        key: ValueOf<Self>,
        value: ValueOf<Self>,
    ) -> Result;
    fn finish(builder: &mut Self::Builder, draft: Self::Draft) -> Result<Self::Table>;

    /// Charges units of work to Lua's meter, and fails once the budget is exhausted.
    fn spend(&self, units: usize) -> Result;
    /// Charges `steps` below level 5. They pay for the overhead of handles, and hide smaller costs,
    /// which are charged as `units` of work from level 5.
    fn charge(&self, steps: u64, units: usize) -> Result;
    /// The amount from which the limits on allocations outside Lua are derived.
    fn spare_memory(&self) -> usize;

    /// An argument that is a number, or a string that converts to one.
    #[inline(always)]
    fn number(&self, number: usize) -> Result<f64> {
        match self.value(number)? {
            Value::Number(found) => Ok(found),
            other => coerce_to_number(self, number, other),
        }
    }

    /// The integer part of a number.
    fn integer(&self, number: usize) -> Result<i64> {
        Ok(convert::to_integer(self.number(number)?))
    }

    /// Returns `default` if the argument is missing or nil.
    #[inline]
    fn integer_or(&self, number: usize, default: i64) -> Result<i64> {
        if self.value(number)?.is_nil() { Ok(default) } else { self.integer(number) }
    }

    /// An argument that is a string, or a number converted to a string.
    #[inline(always)]
    fn string(&self, number: usize) -> Result<Self::String> {
        match self.value(number)? {
            Value::String(text) => Ok(text),
            other => coerce_to_string(self, number, other),
        }
    }
}

/// See [`Call::marked_length`].
pub const ARRAY_MARK: &str = "__is_cjson_array";

#[cold]
fn coerce_to_number<C: Call>(call: &C, number: usize, value: ValueOf<C>) -> Result<f64> {
    let found = value.type_name();
    let parsed = if let Value::String(text) = value { call.parse_number(text)? } else { None };
    parsed.ok_or_else(|| type_error(call, number, "number", found))
}

#[cold]
fn coerce_to_string<C: Call>(call: &C, number: usize, value: ValueOf<C>) -> Result<C::String> {
    let Value::Number(found) = value else {
        return Err(type_error(call, number, "string", value.type_name()));
    };
    let mut text = Vec::new();
    call.charge(0, convert::write_general(&mut text, found, 14))?;
    call.create_string(&text)
}

fn type_error(call: &impl Call, number: usize, expected: &str, found: &str) -> Error {
    let found = if call.is_variadic() && number > call.count() { "no value" } else { found };
    bad_argument(number, format!("{expected} expected, got {found}"))
}

/// Turns Rust functions into the Lua functions of a library.
pub trait Binding: 'static {
    type Call<'a>: Call;

    /// Sets `library[name]` to a function with at most four arguments and one result.
    fn set<F>(lua: &Lua, library: &Table, name: &'static str, body: F) -> mlua::Result<()>
    where
        F: Fn(&Self::Call<'_>) -> Result + Send + Sync + 'static;

    /// Like [`Binding::set`], with any number of results.
    fn set_multi<F>(lua: &Lua, library: &Table, name: &'static str, body: F) -> mlua::Result<()>
    where
        F: Fn(&Self::Call<'_>) -> Result + Send + Sync + 'static;

    /// Like [`Binding::set`], with any number of arguments.
    fn set_variadic<F>(
        &self,
        lua: &Lua,
        library: &Table,
        name: &'static str,
        body: F,
    ) -> mlua::Result<()>
    where
        F: Fn(&Self::Call<'_>) -> Result + Send + Sync + 'static;
}
