//! Binds the libraries to Lua below level 5, through [`mlua`]'s handles.
//!
//! What mlua allocates and calls counts towards a script's limits, so each operation here is part
//! of the released levels.
//!
//! A Lua 5.1 state supports fewer than 8000 live handles, and exceeding that terminates the
//! process. Long lists of arguments and results are therefore passed in a table.

use std::cell::{OnceCell, RefCell};
use std::ops::Deref;

use mlua::{Function, IntoLua, Lua, Table, Variadic};

use super::call::{ARRAY_MARK, Binding, Call, Result, Value};
use super::keys::Key;
use super::meter::Weights;
use crate::engine::script::host::Host;
use crate::sys;

/// Up to this many arguments are passed directly.
const DIRECT: usize = 4;

pub type Arguments = (mlua::Value, mlua::Value, mlua::Value, mlua::Value);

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

/// The chunk name of the functions made by [`WRAPPER`], which makes them look like host functions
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

/// See [`Call::array_metatable`].
pub struct ArrayMetatable(pub Table);

pub struct Handles {
    wrapper: Function,
}

impl Handles {
    pub fn new(lua: &Lua) -> mlua::Result<Self> {
        Ok(Self { wrapper: lua.load(WRAPPER).set_name(WRAPPER_NAME).eval()? })
    }
}

impl Binding for Handles {
    type Call<'a> = HandleCall<'a>;

    fn set<F>(lua: &Lua, library: &Table, name: &'static str, body: F) -> mlua::Result<()>
    where
        F: Fn(&HandleCall<'_>) -> Result + Send + Sync + 'static,
    {
        let function = move |lua: &Lua, direct| Ok(HandleCall::new(lua, direct).run(&body)?.pop());
        library.raw_set(name, lua.create_function(function)?)
    }

    fn set_multi<F>(lua: &Lua, library: &Table, name: &'static str, body: F) -> mlua::Result<()>
    where
        F: Fn(&HandleCall<'_>) -> Result + Send + Sync + 'static,
    {
        let function = move |lua: &Lua, direct| HandleCall::new(lua, direct).run(&body);
        library.raw_set(name, lua.create_function(function)?)
    }

    /// If the wrapper is tail-called, errors lack the caller's position, which Lua has discarded.
    fn set_variadic<F>(
        &self,
        lua: &Lua,
        library: &Table,
        name: &'static str,
        body: F,
    ) -> mlua::Result<()>
    where
        F: Fn(&HandleCall<'_>) -> Result + Send + Sync + 'static,
    {
        let raw = lua.create_function(move |lua, (count, direct): (usize, Arguments)| {
            let call = HandleCall { count, wrapped: Some(name), ..HandleCall::new(lua, direct) };
            Ok(call.run(&body)?.pop())
        })?;
        library.raw_set(name, self.wrapper.call::<Function>(raw)?)
    }
}

type Held = Value<mlua::String, Table>;

fn from_mlua(value: &mlua::Value) -> Held {
    match value {
        mlua::Value::Nil => Value::Nil,
        mlua::Value::Boolean(is_true) => Value::Boolean(*is_true),
        mlua::Value::Integer(number) => Value::Number(*number as f64),
        mlua::Value::Number(number) => Value::Number(*number),
        mlua::Value::String(text) => Value::String(text.clone()),
        mlua::Value::Table(table) => Value::Table(table.clone()),
        mlua::Value::Function(_) => Value::Function,
        mlua::Value::Thread(_) => Value::Thread,
        null if null.is_null() => Value::Null,
        _ => Value::Userdata,
    }
}

fn to_mlua(value: Held) -> mlua::Value {
    match value {
        Value::Null => mlua::Value::NULL,
        Value::Boolean(is_true) => mlua::Value::Boolean(is_true),
        Value::Number(number) => mlua::Value::Number(number),
        Value::String(text) => mlua::Value::String(text),
        Value::Table(table) => mlua::Value::Table(table),
        Value::Nil | Value::Function | Value::Thread | Value::Userdata => mlua::Value::Nil,
    }
}

impl IntoLua for &Key<Box<[u8]>> {
    fn into_lua(self, lua: &Lua) -> mlua::Result<mlua::Value> {
        match self {
            Key::Number(number) => Ok(mlua::Value::Number(*number)),
            Key::Boolean(is_true) => Ok(mlua::Value::Boolean(*is_true)),
            Key::String(text) => lua.create_string(text).map(mlua::Value::String),
        }
    }
}

/// A result that has not been pushed yet.
enum Returned {
    Value(Held),
    Bytes(Vec<u8>),
    /// An index into the table of all results, so that they share one handle.
    Element(Table, usize),
}

impl IntoLua for Returned {
    fn into_lua(self, lua: &Lua) -> mlua::Result<mlua::Value> {
        match self {
            Self::Value(value) => Ok(to_mlua(value)),
            Self::Bytes(bytes) => lua.create_string(bytes).map(mlua::Value::String),
            Self::Element(all, index) => all.raw_get(index),
        }
    }
}

pub struct HandleCall<'a> {
    lua: &'a Lua,
    /// The function's name, if it is called through a wrapper.
    wrapped: Option<&'static str>,
    count: usize,
    direct: [mlua::Value; DIRECT],
    results: RefCell<Variadic<Returned>>,
    result_table: OnceCell<Table>,
}

impl<'a> HandleCall<'a> {
    fn new(lua: &'a Lua, direct: Arguments) -> Self {
        let direct = <[mlua::Value; DIRECT]>::from(direct);
        let count = direct.iter().rposition(|value| !value.is_nil()).map_or(0, |last| last + 1);
        let (results, result_table) = (RefCell::new(Variadic::new()), OnceCell::new());
        Self { lua, wrapped: None, count, direct, results, result_table }
    }

    fn run(self, body: &dyn Fn(&Self) -> Result) -> mlua::Result<Variadic<Returned>> {
        let Err(failure) = body(&self) else { return Ok(self.results.into_inner()) };
        let text = failure.into_text(|| self.called_name(), || self.caller())?;
        Err(mlua::Error::external(Raised(text)))
    }

    /// The stack level of the function that the script has called.
    fn level(&self) -> usize {
        usize::from(self.is_variadic())
    }

    fn caller(&self) -> Option<(String, usize)> {
        self.lua.inspect_stack(self.level() + 1, |caller| {
            let line = caller.current_line()?;
            Some((caller.source().short_src.as_deref().unwrap_or("?").to_owned(), line))
        })?
    }

    fn called_name(&self) -> Option<String> {
        let (lua, level) = (self.lua, self.level());
        let name = lua.inspect_stack(level, |called| called.names().name.map(String::from));
        name.flatten().or_else(|| {
            // A tail call to a wrapper leaves no name on the stack.
            let is_tail = lua.inspect_stack(level + 1, |caller| caller.source().what == "tail")?;
            self.wrapped.filter(|_| is_tail).map(String::from)
        })
    }
}

impl<'a> Call for HandleCall<'a> {
    type String = mlua::String;
    type Table = Table;
    type Name = Box<[u8]>;
    type Builder = &'a Lua;
    type Draft = Table;

    const WEIGHTS: Weights = Weights { value: 10, value_steps: 16, key: 20, index: 10, escape: 8 };

    fn count(&self) -> usize {
        self.count
    }

    fn is_variadic(&self) -> bool {
        self.wrapped.is_some()
    }

    fn value(&self, number: usize) -> Result<Held> {
        Ok(match &self.direct[0] {
            _ if number > self.count => Value::Nil,
            mlua::Value::Table(all) if self.count > DIRECT => from_mlua(&all.raw_get(number)?),
            _ => from_mlua(&self.direct[number - 1]),
        })
    }

    fn push(&self, value: Held) -> Result {
        let mut results = self.results.borrow_mut();
        let index = results.len() + 1;
        results.push(match self.result_table.get() {
            Some(all) => {
                all.raw_set(index, to_mlua(value))?;
                Returned::Element(all.clone(), index)
            }
            None => Returned::Value(value),
        });
        Ok(())
    }

    fn push_bytes(&self, bytes: &[u8]) -> Result {
        self.results.borrow_mut().push(Returned::Bytes(bytes.to_vec()));
        Ok(())
    }

    fn push_first(&self, number: f64) -> Result {
        self.results.borrow_mut().insert(0, Returned::Value(Value::Number(number)));
        Ok(())
    }

    fn expect_many_results(&self) -> Result {
        let all = self.lua.create_table()?;
        self.result_table.get_or_init(|| all);
        Ok(())
    }

    fn create_string(&self, bytes: &[u8]) -> Result<mlua::String> {
        Ok(self.lua.create_string(bytes)?)
    }

    fn bytes(text: &mlua::String) -> impl Deref<Target = [u8]> {
        text.as_bytes()
    }

    fn name(text: &mlua::String) -> Box<[u8]> {
        (*text.as_bytes()).into()
    }

    fn parse_number(&self, text: mlua::String) -> Result<Option<f64>> {
        Ok(self.lua.coerce_number(mlua::Value::String(text))?)
    }

    fn get(table: &Table, key: &Key<Box<[u8]>>) -> Result<Held> {
        Ok(from_mlua(&table.raw_get(key)?))
    }

    fn for_each(table: &Table, mut visit: impl FnMut(Held, Held) -> Result<bool>) -> Result {
        let mut visited = Ok(true);
        let iterated = table.for_each(|key, value| {
            visited = visit(from_mlua(&key), from_mlua(&value));
            // This error only serves to stop the iteration.
            if matches!(visited, Ok(true)) { Ok(()) } else { Err(mlua::Error::StackError) }
        });
        if visited? { Ok(iterated?) } else { Ok(()) }
    }

    fn array_metatable(&self) -> Result<Option<Table>> {
        Ok(self.lua.app_data_ref::<ArrayMetatable>().map(|shared| shared.0.clone()))
    }

    fn marked_length(&self, table: &Table) -> Result<Option<usize>> {
        let Some(metatable) = table.metatable() else { return Ok(None) };
        let is_marked = self.array_metatable()?.is_some_and(|shared| shared == metatable)
            || metatable.raw_get(ARRAY_MARK)?;
        Ok(is_marked.then(|| table.raw_len()))
    }

    fn builder(&self) -> &'a Lua {
        self.lua
    }

    fn begin(lua: &mut &'a Lua, metatable: Option<&Table>) -> Result<Table> {
        let table = lua.create_table()?;
        if metatable.is_some() {
            table.set_metatable(metatable.cloned())?;
        }
        Ok(table)
    }

    fn set(_: &mut &'a Lua, table: &mut Table, key: Held, value: Held) -> Result {
        Ok(table.raw_set(to_mlua(key), to_mlua(value))?)
    }

    fn finish(_: &mut &'a Lua, table: Table) -> Result<Table> {
        Ok(table)
    }

    fn spend(&self, units: usize) -> Result {
        Ok(sys::lua::spend(units)?)
    }

    fn charge(&self, steps: u64, _: usize) -> Result {
        if steps == 0 { Ok(()) } else { Ok(super::super::charge(self.lua, steps)?) }
    }

    fn spare_memory(&self) -> usize {
        self.lua.app_data_ref::<Host>().map_or(usize::MAX, |host| host.spare_memory())
    }
}
