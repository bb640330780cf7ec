//! `cmsgpack`: MessagePack, compatible with lua-cmsgpack 0.4.

use mlua::Lua;
use rmp::Marker;
use rmp::encode::{self, ByteBuf};

use super::call::{
    Call, Failure, RESULTS_MAX, Result, Table, Value, bad_argument, fail, set, set_variadic,
};
use super::keys::{Key, Ranked, keys};
use super::meter::{Meter, SETUP_WORK};
use crate::base::limits::SCRIPT_NESTING_MAX;
use crate::sys::lua::frame::{Builder, Draft};

/// Tables nested deeper than this are packed as nil.
const NESTING_MAX: usize = 16;

/// The stack slots available to a Lua 5.1 function, including its arguments and results.
const STACK_SLOTS: usize = 8000;

const TOO_MANY_RESULTS: &str = "stack overflow (too many return values at once; \
     use unpack_one or unpack_limit instead.)";
const TOO_DEEP_ARRAY: &str = "stack overflow (in function mp_decode_to_lua_array)";

/// Unwraps the result of a write into memory.
fn written<T>(result: std::result::Result<T, impl std::fmt::Debug>) -> T {
    result.expect("invariant: a write into memory does not fail")
}

struct Packer<'a> {
    call: &'a Call<'a>,
    out: ByteBuf,
    /// The total size of the keys of all open maps.
    held: usize,
    meter: Meter<'a>,
}

impl<'a> Packer<'a> {
    fn value(&mut self, value: Value<'a>, depth: usize) -> Result {
        let before = self.out.as_slice().len();
        match value {
            Value::String(text) => {
                let text = text.as_ref();
                if self.meter.is_too_long(before + text.len()) {
                    return Err(self.meter.too_long());
                }
                self.string(text);
            }
            Value::Boolean(is_true) => written(encode::write_bool(&mut self.out, is_true)),
            Value::Number(number) => self.number(number),
            Value::Table(table) if depth < NESTING_MAX => return self.table(table, depth + 1),
            _ => written(encode::write_nil(&mut self.out)),
        }
        let length = self.out.as_slice().len();
        self.meter.value(length - before)?;
        if self.meter.is_too_long(length) { Err(self.meter.too_long()) } else { Ok(()) }
    }

    fn string(&mut self, text: &[u8]) {
        // No longer than SCRIPT_TEXT_BYTES_MAX.
        written(encode::write_str_len(&mut self.out, text.len() as u32));
        self.out.as_mut_vec().extend_from_slice(text);
    }

    fn number(&mut self, number: f64) {
        // The integer limits are exactly representable as doubles. The upper one is exclusive.
        let is_integer = is_i64(number) && number as i64 as f64 == number;
        if is_integer {
            written(encode::write_sint(&mut self.out, number as i64));
        } else if f64::from(number as f32) == number {
            written(encode::write_f32(&mut self.out, number as f32));
        } else {
            written(encode::write_f64(&mut self.out, number));
        }
    }

    #[inline(never)]
    fn table(&mut self, table: Table<'a>, depth: usize) -> Result {
        let found = keys(self.call, table)?;
        self.call.spend(SETUP_WORK)?;
        self.meter.value(0)?;
        if found.is_sequence {
            let length = found.ordered.len();
            drop(found);
            written(encode::write_array_len(&mut self.out, length as u32));
            for index in 1..=length {
                self.value(table.get(Value::Number(index as f64)), depth)?;
            }
            return Ok(());
        }
        self.held += found.bytes;
        if self.meter.holds_too_much(self.held) {
            return Err(self.meter.too_long());
        }
        let length = found.ordered.len() + found.others;
        written(encode::write_map_len(&mut self.out, length as u32));
        for &Ranked { key, .. } in &found.ordered {
            self.key(key, depth)?;
            self.value(table.get(key.into()), depth)?;
        }
        if found.others > 0 {
            self.others(table, depth)?;
        }
        self.held -= found.bytes;
        Ok(())
    }

    fn key(&mut self, key: Key<'a>, depth: usize) -> Result {
        match key {
            Key::Number(number) => self.value(Value::Number(number), depth),
            Key::Boolean(is_true) => self.value(Value::Boolean(is_true), depth),
            Key::String(text) => {
                let text = text.as_ref();
                self.meter.value(text.len())?;
                self.string(text);
                Ok(())
            }
        }
    }

    /// Packs the keys that have no natural order, sorted by the packed bytes of key and value.
    fn others(&mut self, table: Table<'a>, depth: usize) -> Result {
        let start = self.out.as_slice().len();
        let mut pairs: Vec<Vec<u8>> = Vec::new();
        let mut failure = None;
        for (key, value) in table.pairs() {
            let is_other = !matches!(key, Value::Number(_) | Value::Boolean(_) | Value::String(_));
            // Even after a failure, the remaining slots are visited, which is metered work.
            if is_other && failure.is_none() {
                let begin = self.out.as_slice().len();
                let packed = self.value(key, depth).and_then(|()| self.value(value, depth));
                failure = packed.err();
                pairs.push(self.out.as_slice()[begin..].to_vec());
            }
        }
        if let Some(failure) = failure {
            return Err(failure);
        }
        let bytes = self.out.as_slice().len() - start;
        self.call.spend(bytes / 4 + pairs.len() * (10 + 4 * pairs.len().ilog2() as usize))?;
        pairs.sort_unstable();
        let out = self.out.as_mut_vec();
        out.truncate(start);
        pairs.iter().for_each(|pair| out.extend_from_slice(pair));
        Ok(())
    }
}

fn is_i64(number: f64) -> bool {
    (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&number)
}

fn pack(call: &Call<'_>) -> Result {
    if call.count() == 0 {
        return Err(bad_argument(0, "MessagePack pack needs input."));
    }
    if 2 * call.count() > STACK_SLOTS {
        return Err(bad_argument(0, "Too many arguments for MessagePack pack."));
    }
    let out = ByteBuf::with_capacity(256);
    let mut packer = Packer { call, out, held: 0, meter: Meter::new(call) };
    for number in 1..=call.count() {
        packer.value(call.value(number), 0)?;
    }
    call.spend(SETUP_WORK)?;
    call.push_bytes(packer.out.as_slice())
}

/// A scalar value, or the header of an array or map.
enum Token<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    String(&'a [u8]),
    Array(u32),
    Map(u32),
}

/// A table that is being filled.
struct Level<'a> {
    table: Draft<'a>,
    /// Values of an array, or keys and values of a map, that are still to come.
    missing: u64,
    /// The last index that is set in an array.
    index: u32,
    is_map: bool,
    key: Option<Value<'a>>,
}

struct Reader<'a> {
    call: &'a Call<'a>,
    builder: Builder<'a>,
    rest: &'a [u8],
    meter: Meter<'a>,
}

impl<'a> Reader<'a> {
    #[inline(always)]
    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) =
            self.rest.split_at_checked(count).ok_or_else(|| fail("Missing bytes in input."))?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline(always)]
    fn unsigned(&mut self, bytes: usize) -> Result<u64> {
        let taken = self.take(bytes)?;
        Ok(taken.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    #[inline(always)]
    fn integer(&mut self, bytes: u32) -> Result<Token<'a>> {
        let unused = 64 - 8 * bytes;
        let number = self.unsigned(bytes as usize)?;
        Ok(Token::Number(((number << unused) as i64 >> unused) as f64))
    }

    #[inline(always)]
    fn string(&mut self, length_bytes: usize) -> Result<Token<'a>> {
        // A truncated string yields no partial value, and the same error as any other truncation.
        let length = self.unsigned(length_bytes)? as usize;
        self.take(length).map(Token::String)
    }

    #[inline(always)]
    fn token(&mut self) -> Result<Token<'a>> {
        let marker = Marker::from_u8(self.unsigned(1)? as u8);
        match marker {
            Marker::FixPos(number) => Ok(Token::Number(f64::from(number))),
            Marker::FixNeg(number) => Ok(Token::Number(f64::from(number))),
            Marker::Null => Ok(Token::Nil),
            Marker::False => Ok(Token::Boolean(false)),
            Marker::True => Ok(Token::Boolean(true)),
            Marker::U8 => self.unsigned(1).map(|number| Token::Number(number as f64)),
            Marker::U16 => self.unsigned(2).map(|number| Token::Number(number as f64)),
            Marker::U32 => self.unsigned(4).map(|number| Token::Number(number as f64)),
            // Unsigned 64-bit numbers above `i64::MAX` wrap to negative.
            Marker::U64 | Marker::I64 => self.integer(8),
            Marker::I8 => self.integer(1),
            Marker::I16 => self.integer(2),
            Marker::I32 => self.integer(4),
            Marker::F32 => {
                let bits = self.unsigned(4)? as u32;
                Ok(Token::Number(f64::from(f32::from_bits(bits))))
            }
            Marker::F64 => self.unsigned(8).map(|bits| Token::Number(f64::from_bits(bits))),
            Marker::FixStr(length) => self.take(usize::from(length)).map(Token::String),
            Marker::Str8 => self.string(1),
            Marker::Str16 => self.string(2),
            Marker::Str32 => self.string(4),
            Marker::FixArray(length) => Ok(Token::Array(u32::from(length))),
            Marker::Array16 => self.unsigned(2).map(|length| Token::Array(length as u32)),
            Marker::Array32 => self.unsigned(4).map(|length| Token::Array(length as u32)),
            Marker::FixMap(length) => Ok(Token::Map(u32::from(length))),
            Marker::Map16 => self.unsigned(2).map(|length| Token::Map(length as u32)),
            Marker::Map32 => self.unsigned(4).map(|length| Token::Map(length as u32)),
            // The library does not support binary data, extensions or reserved markers.
            _ => Err(fail("Bad data format in input.")),
        }
    }

    /// Reads one value, including everything nested in it.
    fn value(&mut self) -> Result<Value<'a>> {
        let mut levels: Vec<Level<'a>> = Vec::new();
        loop {
            let token = self.token()?;
            self.meter.value(0)?;
            let mut value = match token {
                Token::Nil => Value::Nil,
                Token::Boolean(is_true) => Value::Boolean(is_true),
                Token::Number(number) => Value::Number(number),
                Token::String(text) => Value::String(self.call.create_string(text)?),
                Token::Array(length) | Token::Map(length) => {
                    let level = self.level(levels.len(), length, matches!(token, Token::Map(_)))?;
                    if length > 0 {
                        levels.push(level);
                        continue;
                    }
                    Value::Table(self.builder.finish(level.table)?)
                }
            };
            // Close the completed tables, adding each to its parent.
            loop {
                let Some(level) = levels.last_mut() else { return Ok(value) };
                level.add(&mut self.builder, value)?;
                let Some(full) = levels.pop_if(|level| level.missing == 0) else { break };
                value = Value::Table(self.builder.finish(full.table)?);
            }
        }
    }

    #[inline]
    fn level(&mut self, depth: usize, length: u32, is_map: bool) -> Result<Level<'a>> {
        if depth >= SCRIPT_NESTING_MAX {
            return Err(fail(if is_map { TOO_MANY_RESULTS } else { TOO_DEEP_ARRAY }));
        }
        let table = self.builder.begin(None);
        let missing = u64::from(length) << u8::from(is_map);
        Ok(Level { table, missing, index: 0, is_map, key: None })
    }
}

impl<'a> Level<'a> {
    #[inline(always)]
    fn add(&mut self, builder: &mut Builder<'a>, value: Value<'a>) -> Result {
        self.missing -= 1;
        if !self.is_map {
            self.index += 1;
            return Ok(builder.set(&mut self.table, Value::Number(self.index.into()), value)?);
        }
        match self.key.take() {
            None => {
                self.key = Some(value);
                Ok(())
            }
            Some(Value::Nil) => Err(Failure::Bare("table index is nil").into()),
            Some(Value::Number(key)) if key.is_nan() => {
                Err(Failure::Bare("table index is NaN").into())
            }
            Some(key) => Ok(builder.set(&mut self.table, key, value)?),
        }
    }
}

fn unpack(call: &Call<'_>, limit: i64, offset: i64) -> Result {
    let input = call.string(1)?;
    let input = input.as_ref();
    let (limit, offset) = (limit as i32, offset as i32);
    let takes_all = limit == 0 && offset == 0;
    if limit < 0 || offset < 0 {
        let length = input.len();
        return Err(fail(format!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        )));
    }
    let Some(rest) = input.get(offset as usize..) else {
        return Err(fail(format!(
            "Start offset {offset} greater than input length {}.",
            input.len()
        )));
    };
    let limit = if takes_all { usize::MAX } else { limit as usize };
    let mut reader = Reader { call, builder: call.builder(), rest, meter: Meter::new(call) };
    let mut count = 0;
    while !reader.rest.is_empty() && count < limit {
        if count >= RESULTS_MAX {
            return Err(fail(TOO_MANY_RESULTS));
        }
        call.push(reader.value()?)?;
        count += 1;
    }
    let next = match reader.rest.len() {
        _ if takes_all => None,
        0 => Some(-1.0),
        left => Some((input.len() - left) as f64),
    };
    call.spend(SETUP_WORK)?;
    next.map_or(Ok(()), |next| call.push_first(next))
}

/// Sets the global `cmsgpack`.
pub(crate) fn open(lua: &Lua) -> mlua::Result<()> {
    let library = lua.create_table()?;
    library.raw_set("_NAME", "cmsgpack")?;
    library.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    library.raw_set("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo")?;
    library.raw_set("_DESCRIPTION", "MessagePack C implementation for Lua")?;
    set_variadic(lua, &library, "pack", pack)?;
    set(lua, &library, "unpack", |call| unpack(call, 0, 0))?;
    set(lua, &library, "unpack_one", |call| unpack(call, 1, call.integer_or(2, 0)?))?;
    set(lua, &library, "unpack_limit", |call| {
        let limit = call.integer(2)?;
        unpack(call, limit, call.integer_or(3, 0)?)
    })?;
    lua.globals().raw_set("cmsgpack", library)
}
