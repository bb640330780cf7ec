//! Converts Lua values to command arguments and replies, as specified in
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion>.

use mlua::{Function, Table, Value};

use super::call::value_bytes;
use super::host::Host;
use crate::engine::base::number::format_double;
use crate::engine::base::reply::{Protocol, Reply};
use crate::sys;

/// The maximum nesting depth of a table returned as a reply.
const DEPTH_MAX: usize = 1000;

/// Lua prints numbers with 14 digits, so integers below this have no exponent.
const PLAIN_INTEGERS: f64 = 1e14;

/// Metered work for printing any other number.
const FLOAT_WORK: usize = 100;

/// Returns the number as an integer if both print the same in Lua. This excludes -0.
pub(crate) fn plain_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    let is_same = (integer as f64).to_bits() == number.to_bits();
    (is_same && number.abs() < PLAIN_INTEGERS).then_some(integer)
}

/// Formats a number as a command argument.
pub(crate) fn format_argument(out: &mut Vec<u8>, number: f64) {
    if plain_integer(number).is_some() {
        return format_number(out, number);
    }
    sys::lua::count(FLOAT_WORK);
    match number.is_nan() {
        true => out.extend_from_slice(b"-nan"),
        // Adding 0 drops the sign of -0.
        false => format_double(out, number + 0.0),
    }
}

/// Formats a double like `%.17g`.
pub(crate) fn format_number(out: &mut Vec<u8>, number: f64) {
    if let Some(integer) = plain_integer(number) {
        return out.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
    }
    sys::lua::count(FLOAT_WORK);
    let scientific = format!("{number:.16e}");
    let Some((digits, exponent)) = scientific.split_once('e') else {
        let text = match () {
            () if number.is_nan() => "nan",
            () if number > 0.0 => "inf",
            () => "-inf",
        };
        return out.extend_from_slice(text.as_bytes());
    };
    let exponent: i32 = exponent.parse().expect("invariant: as the format has it");
    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    if (-4..17).contains(&exponent) {
        let decimals = (16 - exponent) as usize;
        out.extend_from_slice(trim(&format!("{number:.decimals$}")).as_bytes());
    } else {
        let sign = if exponent < 0 { '-' } else { '+' };
        let text = format!("{}e{sign}{:02}", trim(digits), exponent.abs());
        out.extend_from_slice(text.as_bytes());
    }
}

/// Writes the result of a script as its reply.
pub(crate) struct Writer<'a> {
    pub(crate) reply: &'a mut Reply,
    pub(crate) host: &'a Host,
    /// Returns the keys of a table in order.
    pub(crate) keys_of: &'a Function,
    /// The sum of [`value_bytes`] over what has been written.
    pub(crate) bytes: usize,
}

/// The reply type that a table represents.
enum Tagged {
    Error(Vec<u8>),
    Status(mlua::String),
    Double(f64),
    Map(Table),
    Set(Table),
    BigNumber(mlua::String),
    Verbatim(mlua::String, mlua::String),
    Array,
}

impl Tagged {
    fn bytes(&self) -> usize {
        match self {
            Self::Error(text) => text.len(),
            Self::Status(text) | Self::BigNumber(text) | Self::Verbatim(_, text) => {
                text.as_bytes().len()
            }
            Self::Double(_) | Self::Map(_) | Self::Set(_) | Self::Array => 0,
        }
    }
}

impl Writer<'_> {
    /// The error text, if the script's return value is an error reply.
    pub(crate) fn error_of(value: &Value) -> mlua::Result<Option<Vec<u8>>> {
        let Value::Table(table) = value else { return Ok(None) };
        Ok(match tag_of(table)? {
            Tagged::Error(text) => Some(text),
            _ => None,
        })
    }

    pub(crate) fn write(&mut self, value: &Value) -> mlua::Result<()> {
        self.write_at(value, 0)
    }

    fn write_at(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.host.charge(4)?;
        self.bytes += value_bytes(value.as_string().map_or(0, |text| text.as_bytes().len()));
        match value {
            Value::String(text) => {
                self.host.charge(text.as_bytes().len() as u64 / 16)?;
                self.reply.bulk(&text.as_bytes());
            }
            Value::Integer(number) => self.reply.integer(*number),
            Value::Number(number) => self.reply.integer(truncate(*number)),
            Value::Boolean(value) => match (self.host.protocol(), value) {
                (Protocol::Resp3, _) => self.reply.boolean(*value),
                (Protocol::Resp2, true) => self.reply.integer(1),
                (Protocol::Resp2, false) => self.reply.null(),
            },
            Value::Table(_) if depth == DEPTH_MAX => {
                self.reply.error_text("ERR reached lua stack limit");
            }
            Value::Table(table) => self.write_table(table, depth)?,
            _ => self.reply.null(),
        }
        Ok(())
    }

    fn write_table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let tagged = tag_of(table)?;
        sys::lua::spend(tagged.bytes())?;
        self.bytes += tagged.bytes();
        match tagged {
            Tagged::Error(text) => self.reply.error_bytes(&text),
            Tagged::Status(text) => self.reply.simple_bytes(&text.as_bytes()),
            Tagged::Double(number) => self.reply.double(number),
            Tagged::Map(map) => {
                let keys: Table = self.keys_of.call(&map)?;
                self.reply.map(keys.raw_len());
                for at in 1..=keys.raw_len() {
                    let key: Value = keys.raw_get(at)?;
                    self.write_at(&key, depth + 1)?;
                    self.write_at(&map.raw_get(key)?, depth + 1)?;
                }
            }
            Tagged::Set(set) => {
                let keys: Table = self.keys_of.call(&set)?;
                self.reply.set(keys.raw_len());
                for at in 1..=keys.raw_len() {
                    self.write_at(&keys.raw_get(at)?, depth + 1)?;
                }
            }
            Tagged::BigNumber(digits) => self.reply.big_number(&digits.as_bytes()),
            Tagged::Verbatim(format, text) => {
                self.reply.verbatim_bytes(&format.as_bytes(), &text.as_bytes());
            }
            Tagged::Array => {
                let header = self.reply.defer();
                let mut count = 0;
                loop {
                    let value: Value = table.raw_get(count + 1)?;
                    if value.is_nil() {
                        break;
                    }
                    self.write_at(&value, depth + 1)?;
                    count += 1;
                }
                self.reply.fill_array(header, count);
            }
        }
        Ok(())
    }
}

/// Converts like a C cast from double to a 64-bit integer on x86.
pub(crate) fn truncate(number: f64) -> i64 {
    let range = -9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0;
    if range.contains(&number) { number as i64 } else { i64::MIN }
}

fn tag_of(table: &Table) -> mlua::Result<Tagged> {
    if let Some(text) = string(table, "err")? {
        return Ok(Tagged::Error(text.as_bytes().to_vec()));
    }
    if let Some(text) = string(table, "ok")? {
        return Ok(Tagged::Status(text));
    }
    match table.raw_get("double")? {
        Value::Number(number) => return Ok(Tagged::Double(number)),
        Value::Integer(number) => return Ok(Tagged::Double(number as f64)),
        _ => {}
    }
    if let Value::Table(map) = table.raw_get("map")? {
        return Ok(Tagged::Map(map));
    }
    if let Value::Table(set) = table.raw_get("set")? {
        return Ok(Tagged::Set(set));
    }
    if let Some(digits) = string(table, "big_number")? {
        return Ok(Tagged::BigNumber(digits));
    }
    if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
        && let (Some(format), Some(text)) =
            (string(&verbatim, "format")?, string(&verbatim, "string")?)
    {
        return Ok(Tagged::Verbatim(format, text));
    }
    Ok(Tagged::Array)
}

fn string(table: &Table, field: &str) -> mlua::Result<Option<mlua::String>> {
    Ok(match table.raw_get(field)? {
        Value::String(text) => Some(text),
        _ => None,
    })
}
