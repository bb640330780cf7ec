//! Encodes Lua values as JSON.

use std::sync::atomic::Ordering::Relaxed;
use std::vec;

use super::super::call::{Call, Error, Result, Table, Value, fail};
use super::super::convert;
use super::super::keys::{Key, Ranked, keys};
use super::super::meter::{self, Meter};
use super::{REFUSED, Settings, WRITTEN_AS_NULL, array_metatable};
use crate::base::limits::SCRIPT_NESTING_MAX;

/// The work of checking that one key is an array index, and of escaping one byte.
const INDEX_WORK: usize = 2;
const ESCAPE_WORK: usize = 3;

/// A metatable with this field marks an array.
const ARRAY_MARK: &str = "__is_cjson_array";

/// A table that is being written.
enum Level<'a> {
    Array {
        table: Table<'a>,
        next: i64,
        length: i64,
    },
    Object {
        table: Table<'a>,
        keys: vec::IntoIter<Ranked<'a>>,
        key_bytes: usize,
        is_first: bool,
        other: Option<&'static str>,
    },
}

struct Encoder<'a> {
    call: &'a Call<'a>,
    settings: &'a Settings,
    out: Vec<u8>,
    /// The total size of the keys of all open objects.
    held: usize,
    meter: Meter<'a>,
}

pub(crate) fn encode<'a>(call: &Call<'a>, settings: &Settings, value: Value<'a>) -> Result {
    let (out, mut levels) = (Vec::with_capacity(1024), Vec::new());
    let mut encoder = Encoder { call, settings, out, held: 0, meter: Meter::new(call) };
    encoder.value(value, &mut levels)?;
    while let Some(level) = levels.last_mut() {
        match encoder.advance(level)? {
            Some(value) => encoder.value(value, &mut levels)?,
            None => drop(levels.pop()),
        }
    }
    call.spend(meter::SETUP_WORK)?;
    call.push_bytes(&encoder.out)
}

fn refuse(type_name: &str, why: &str) -> Error {
    fail(format!("Cannot serialise {type_name}: {why}"))
}

fn refuse_key(type_name: &str) -> Error {
    refuse(type_name, "table key must be a number or string")
}

impl<'a> Encoder<'a> {
    /// Writes a scalar, or the opening of an array or object.
    #[inline(always)]
    fn value(&mut self, value: Value<'a>, levels: &mut Vec<Level<'a>>) -> Result {
        let before = self.out.len();
        match value {
            Value::Nil | Value::Null => self.out.extend_from_slice(b"null"),
            Value::Boolean(true) => self.out.extend_from_slice(b"true"),
            Value::Boolean(false) => self.out.extend_from_slice(b"false"),
            Value::Number(number) => self.number(number)?,
            Value::String(text) => self.string(text.as_ref())?,
            Value::Table(table) => levels.push(self.table(table, levels.len() + 1)?),
            other => return Err(refuse(other.type_name(), "type not supported")),
        }
        self.meter.value(self.out.len() - before)?;
        self.check_length(0)
    }

    fn check_length(&self, more: usize) -> Result {
        if self.meter.is_too_long(self.out.len() + more) {
            return Err(self.meter.too_long());
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result {
        let precision = self.settings.encode_number_precision.load(Relaxed) as usize;
        if !number.is_finite() {
            match self.settings.encode_invalid_numbers.load(Relaxed) {
                REFUSED => return Err(refuse("number", "must not be NaN or Inf")),
                WRITTEN_AS_NULL => self.out.extend_from_slice(b"null"),
                _ if number.is_nan() => self.out.extend_from_slice(b"nan"),
                _ if number > 0.0 => self.out.extend_from_slice(b"inf"),
                _ => self.out.extend_from_slice(b"-inf"),
            }
            return Ok(());
        }
        self.call.spend(convert::write_general(&mut self.out, number, precision))
    }

    fn string(&mut self, text: &[u8]) -> Result {
        self.check_length(text.len())?;
        self.out.push(b'"');
        let mut rest = text;
        while let Some(place) = rest.iter().position(|&byte| IS_ESCAPED[usize::from(byte)]) {
            self.out.extend_from_slice(&rest[..place]);
            self.escape(rest[place]);
            self.call.spend(ESCAPE_WORK)?;
            self.check_length(0)?;
            rest = &rest[place + 1..];
        }
        self.out.extend_from_slice(rest);
        self.out.push(b'"');
        Ok(())
    }

    fn escape(&mut self, byte: u8) {
        let short = match byte {
            b'"' | b'\\' | b'/' => byte,
            0x08 => b'b',
            b'\t' => b't',
            b'\n' => b'n',
            0x0c => b'f',
            b'\r' => b'r',
            _ => {
                let [high, low] = [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[it as usize]);
                self.out.extend_from_slice(&[b'\\', b'u', b'0', b'0', high, low]);
                return;
            }
        };
        self.out.extend_from_slice(&[b'\\', short]);
    }

    fn table(&mut self, table: Table<'a>, depth: usize) -> Result<Level<'a>> {
        let max = self.settings.encode_max_depth.load(Relaxed) as usize;
        if depth > max.min(SCRIPT_NESTING_MAX) {
            return Err(fail(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        self.call.spend(meter::SETUP_WORK)?;
        let marked = self.marked_length(table)?;
        let length = marked.map_or_else(|| self.array_length(table), |length| Ok(length as i64))?;
        if marked.is_some() || length > 0 {
            self.out.push(b'[');
            return Ok(Level::Array { table, next: 1, length });
        }
        self.out.push(b'{');
        let found = keys(self.call, table)?;
        self.held += found.bytes;
        if self.meter.holds_too_much(self.held) {
            return Err(self.meter.too_long());
        }
        let (keys, key_bytes) = (found.ordered.into_iter(), found.bytes);
        Ok(Level::Object { table, keys, key_bytes, is_first: true, other: found.other_type })
    }

    /// The length of a table that its metatable marks as an array.
    #[inline]
    fn marked_length(&self, table: Table<'a>) -> Result<Option<usize>> {
        let Some(metatable) = table.metatable() else { return Ok(None) };
        let is_marked = array_metatable(self.call)? == Some(metatable)
            || !matches!(
                self.call.field(metatable, ARRAY_MARK)?,
                Value::Nil | Value::Boolean(false)
            );
        Ok(is_marked.then(|| table.length()))
    }

    /// The highest index if the table is to be written as an array, and 0 or less otherwise.
    fn array_length(&self, table: Table<'a>) -> Result<i64> {
        let (mut length, mut items) = (0i64, 0i64);
        for (key, _) in table.pairs() {
            match key {
                Value::Number(index) if index >= 1.0 && f64::from(index as i32) == index => {
                    length = length.max(index as i64);
                }
                _ => return Ok(-1),
            }
            items += 1;
            self.call.spend(INDEX_WORK)?;
        }
        let ratio = i64::from(self.settings.encode_sparse_ratio.load(Relaxed));
        let safe = i64::from(self.settings.encode_sparse_safe.load(Relaxed));
        if ratio > 0 && length > items * ratio && length > safe {
            if !self.settings.encode_sparse_convert.load(Relaxed) {
                return Err(refuse("table", "excessively sparse array"));
            }
            return Ok(-1);
        }
        Ok(length)
    }

    /// Writes what precedes the next value of a table and returns that value, or writes the end.
    #[inline(always)]
    fn advance(&mut self, level: &mut Level<'a>) -> Result<Option<Value<'a>>> {
        match level {
            Level::Array { next, length, .. } if *next > *length => {
                self.out.push(b']');
                Ok(None)
            }
            Level::Array { table, next, .. } => {
                if *next > 1 {
                    self.out.push(b',');
                }
                let value = table.get(Value::Number(*next as f64));
                *next += 1;
                Ok(Some(value))
            }
            Level::Object { table, keys, key_bytes, is_first, other } => {
                let Some(Ranked { key, .. }) = keys.next() else {
                    self.out.push(b'}');
                    self.held -= *key_bytes;
                    return other.map_or(Ok(None), |other| Err(refuse_key(other)));
                };
                if !std::mem::take(is_first) {
                    self.out.push(b',');
                }
                self.key(key)?;
                Ok(Some(table.get(key.into())))
            }
        }
    }

    #[inline]
    fn key(&mut self, key: Key<'a>) -> Result {
        match key {
            Key::Number(number) => {
                self.out.push(b'"');
                self.number(number)?;
                self.out.push(b'"');
            }
            Key::Boolean(_) => return Err(refuse_key("boolean")),
            Key::String(text) => self.string(text.as_ref())?,
        }
        self.out.push(b':');
        Ok(())
    }
}

static IS_ESCAPED: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0u8);
    while byte <= 0x7f {
        table[byte as usize] = matches!(byte, 0..=0x1f | b'"' | b'\\' | b'/' | 0x7f);
        byte += 1;
    }
    table
};
