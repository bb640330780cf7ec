//! Errors raised in a Lua state: their text, their position, and whether a script may catch them.

use mlua::{Error, Lua, Table, Value};

use super::convert::format_number;
use super::host::{Host, Stop};
use super::vm::PRELUDE_NAME;
use crate::sys;

/// Lua's message for a failed allocation.
const NO_MEMORY: &str = "not enough memory";

/// Errors are not attributed to a chunk to which `loadstring` has given the name of host functions.
const HOST_NAME: &str = "=[C]";

pub(crate) fn is_memory(error: &Error) -> bool {
    match error {
        Error::MemoryError(_) => true,
        Error::CallbackError { cause, .. } => is_memory(cause),
        _ => false,
    }
}

/// Whether the error aborts the script: either an allocation failed, or the kept state hit a depth
/// limit that may differ in a fresh state.
pub(crate) fn is_final(host: &Host, raised: &Value) -> bool {
    if let Value::String(text) = raised {
        sys::lua::count(text.as_bytes().len() / 16);
    }
    match raised {
        Value::String(text) if *text == NO_MEMORY => true,
        Value::String(text) => host.defers_to_fresh() && is_about_depth(&text.as_bytes()),
        Value::Error(error) => is_memory(error),
        _ => false,
    }
}

/// Whether a Lua error message is about excessive nesting.
pub(crate) fn is_about_depth(message: &[u8]) -> bool {
    let known = ["stack overflow", "error in error handling", "too many syntax levels"];
    known.iter().any(|text| memchr::memmem::find(message, text.as_bytes()).is_some())
}

/// Converts the error that ended a script into a table with its text and source position.
pub(crate) fn failure(lua: &Lua, error: Value) -> mlua::Result<Table> {
    if let Some(host) = lua.app_data_ref::<Host>()
        && is_final(&host, &error)
    {
        host.stop(Stop::Memory);
    }
    let failure = lua.create_table()?;
    let text = match &error {
        Value::Table(table) => match table.raw_get("err")? {
            Value::String(text) => text.as_bytes().to_vec(),
            _ => b"ERR unknown error".to_vec(),
        },
        other => [b"ERR ", &*message_of(lua, other)].concat(),
    };
    failure.raw_set("err", lua.create_string(text)?)?;
    let mut level = 1;
    while let Some(found) = lua.inspect_stack(level, |debug| {
        let origin = debug.source();
        let is_ours = |name: &str| name == PRELUDE_NAME || name == HOST_NAME;
        let source = origin.source.filter(|source| origin.what != "C" && !is_ours(source));
        source.zip(debug.current_line()).map(|(source, line)| format!(", on {source}:{line}."))
    }) {
        if let Some(trace) = found {
            failure.raw_set("trace", trace)?;
            break;
        }
        // Each tail call counts as a stack level.
        sys::lua::spend(20)?;
        level += 1;
    }
    Ok(failure)
}

/// The text of a raised value.
pub(crate) fn message_of(lua: &Lua, error: &Value) -> Vec<u8> {
    match error {
        Value::Nil => b"nil".to_vec(),
        Value::Boolean(value) => value.to_string().into_bytes(),
        Value::String(text) => text.as_bytes().to_vec(),
        Value::Integer(number) => number.to_string().into_bytes(),
        Value::Number(number) => {
            let mut text = Vec::new();
            format_number(&mut text, *number);
            text
        }
        Value::Error(error) => {
            let text = cause_of(error).into_bytes();
            if let Some(host) = lua.app_data_ref::<Host>()
                && let Error::CallbackError { traceback, .. } = &**error
            {
                host.note_error(text.len() + traceback.len());
            }
            text
        }
        _ => b"unknown error".to_vec(),
    }
}

pub(crate) fn cause_of(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => cause_of(cause),
        Error::RuntimeError(text) => text.clone(),
        Error::ExternalError(error) => error.to_string(),
        other => other.to_string(),
    }
}
