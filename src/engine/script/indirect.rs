//! The path from scripts to commands through mlua, for clusters with first-release nodes.

use mlua::{Lua, Value};
use smallvec::SmallVec;

use super::call::Caller;
use super::convert::{format_argument, value_of};
use super::host::{Host, Stop};
use crate::limits::SCRIPT_MEMORY_MAX;

/// Runs a command, and returns its reply as a value or its error text. The arguments are either
/// `count` values or a table of that many. With `asks`, only checks whether the client may run the
/// command.
pub fn answer(
    lua: &Lua,
    host: &Host,
    caller: &mut Caller<'_, '_>,
    asks: bool,
    (count, values): (usize, &[Value]),
) -> mlua::Result<(Value, Option<mlua::String>)> {
    let failed = |text: &[u8]| Ok((Value::Nil, Some(lua.create_string(text)?)));
    if count == 0 {
        return failed(b"ERR Please specify at least one argument for this redis lib call");
    }
    let (mut blob, mut ends) = (Vec::new(), SmallVec::<[usize; 8]>::new());
    for at in 0..count {
        let is_word = match values {
            [Value::Table(table)] if count > 1 => {
                push_arg(host, &mut blob, &table.raw_get::<Value>(at + 1)?)
            }
            values => push_arg(host, &mut blob, &values[at]),
        };
        if !is_word {
            return failed(b"ERR Lua redis lib command arguments must be strings or integers");
        }
        // The same long string may be passed thousands of times.
        if blob.len() > 2 * SCRIPT_MEMORY_MAX {
            return Err(host.stop(Stop::Memory));
        }
        ends.push(blob.len());
    }
    let mut words = SmallVec::<[&[u8]; 8]>::new();
    let mut start = 0;
    for end in ends {
        words.push(&blob[start..end]);
        start = end;
    }
    if asks {
        let known = caller.find_valid(&words);
        return match known {
            Some(id) => Ok((Value::Boolean(caller.is_permitted(id, &words)), None)),
            None => failed(b"ERR Invalid command passed to redis.acl_check_cmd()"),
        };
    }
    caller.run(host, &words)?;
    let mut reply = caller.reply();
    match reply {
        [b'-', text @ .., b'\r', b'\n'] => failed(text),
        _ => Ok((value_of(lua, &mut reply)?, None)),
    }
}

/// Appends a command argument. Returns false if the value is not a valid argument.
fn push_arg(host: &Host, blob: &mut Vec<u8>, value: &Value) -> bool {
    match value {
        Value::String(text) => blob.extend_from_slice(&text.as_bytes()),
        Value::Integer(number) => format_argument(host, blob, *number as f64),
        Value::Number(number) => format_argument(host, blob, *number),
        _ => return false,
    }
    true
}
