//! Decodes JSON into Lua values.

use std::sync::atomic::Ordering::Relaxed;

use super::super::call::{Call, Error, Result, Table, Text, Value, fail};
use super::super::meter::{Meter, SETUP_WORK};
use super::{Settings, array_metatable};
use crate::base::limits::SCRIPT_NESTING_MAX;
use crate::sys::lua::frame::{Builder, Draft};

/// Rounding a number with more digits than this may need arbitrary precision.
const SHORT_NUMBER_DIGITS: usize = 19;
const LONG_NUMBER_WORK: usize = 2000;

enum Token<'a> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Colon,
    Comma,
    End,
    Null,
    Boolean(bool),
    Number(f64),
    /// `None` if it has escape sequences, and is in [`Decoder::unescaped`].
    String(Option<&'a [u8]>),
    Invalid(&'static str),
}

impl Token<'_> {
    fn name(&self) -> &'static str {
        match self {
            Self::ObjectBegin => "T_OBJ_BEGIN",
            Self::ObjectEnd => "T_OBJ_END",
            Self::ArrayBegin => "T_ARR_BEGIN",
            Self::ArrayEnd => "T_ARR_END",
            Self::Colon => "T_COLON",
            Self::Comma => "T_COMMA",
            Self::End => "T_END",
            Self::Null => "T_NULL",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Number(_) => "T_NUMBER",
            Self::String(_) => "T_STRING",
            Self::Invalid(name) => name,
        }
    }
}

/// A table that is being filled.
struct Level<'a> {
    table: Draft<'a>,
    /// The key of the next value: a number in an array, and a string in an object.
    key: Value<'a>,
}

struct Decoder<'a> {
    call: &'a Call<'a>,
    text: &'a [u8],
    position: usize,
    /// The position of the last token, or of the error within it.
    token_position: usize,
    takes_invalid_numbers: bool,
    depth_max: usize,
    array_metatable: Option<Table<'a>>,
    builder: Builder<'a>,
    unescaped: Vec<u8>,
    meter: Meter<'a>,
}

pub(crate) fn decode(call: &Call<'_>, settings: &Settings, text: &[u8]) -> Result {
    if let [0, _, ..] | [_, 0, ..] = text {
        return Err(fail("JSON parser does not support UTF-16 or UTF-32"));
    }
    call.spend(text.len() / 2)?;
    let array_metatable = match settings.decode_array_with_array_mt.load(Relaxed) {
        true => array_metatable(call)?,
        false => None,
    };
    let mut decoder = Decoder {
        call,
        text,
        position: 0,
        token_position: 0,
        takes_invalid_numbers: settings.decode_invalid_numbers.load(Relaxed),
        depth_max: (settings.decode_max_depth.load(Relaxed) as usize).min(SCRIPT_NESTING_MAX),
        array_metatable,
        builder: call.builder(),
        unescaped: Vec::new(),
        meter: Meter::new(call),
    };
    let value = decoder.document()?;
    call.spend(SETUP_WORK)?;
    call.push(value)
}

impl<'a> Decoder<'a> {
    fn document(&mut self) -> Result<Value<'a>> {
        let mut levels = Vec::new();
        loop {
            let Some(mut value) = self.value(&mut levels)? else { continue };
            // Adds the value to its level, and closes the levels that end with it.
            loop {
                let Some(level) = levels.last_mut() else {
                    return self.expect(0, "the end").map(|()| value);
                };
                let is_last = self.add(level, value)?;
                let Some(closed) = levels.pop_if(|_| is_last) else { break };
                value = Value::Table(self.builder.finish(closed.table)?);
            }
        }
    }

    /// Parses a value. Returns `None` if it opens a non-empty array or object.
    #[inline(always)]
    fn value(&mut self, levels: &mut Vec<Level<'a>>) -> Result<Option<Value<'a>>> {
        let value = match self.token() {
            Token::Null => Value::Null,
            Token::Boolean(is_true) => Value::Boolean(is_true),
            Token::Number(number) => {
                if self.position - self.token_position > SHORT_NUMBER_DIGITS + 1 {
                    self.call.spend(LONG_NUMBER_WORK)?;
                }
                Value::Number(number)
            }
            Token::String(text) => {
                let text = text.unwrap_or(&self.unescaped);
                self.meter.value(text.len())?;
                Value::String(self.call.create_string(text)?)
            }
            Token::ArrayBegin => return self.descend(levels, true),
            Token::ObjectBegin => return self.descend(levels, false),
            token => return Err(self.unexpected("value", &token)),
        };
        self.meter.value(0)?;
        Ok(Some(value))
    }

    /// Opens an array or object, and returns it if it is empty.
    fn descend(
        &mut self,
        levels: &mut Vec<Level<'a>>,
        is_array: bool,
    ) -> Result<Option<Value<'a>>> {
        let depth = levels.len() + 1;
        if depth > self.depth_max {
            let position = self.position;
            return Err(fail(format!(
                "Found too many nested data structures ({depth}) at character {position}"
            )));
        }
        self.meter.value(0)?;
        let metatable = self.array_metatable.filter(|_| is_array);
        let table = self.builder.begin(metatable);
        if self.accept(if is_array { b']' } else { b'}' }) {
            return Ok(Some(Value::Table(self.builder.finish(table)?)));
        }
        let key = if is_array { Value::Number(1.0) } else { Value::String(self.key()?) };
        levels.push(Level { table, key });
        Ok(None)
    }

    /// Parses a key and the colon after it.
    fn key(&mut self) -> Result<Text<'a>> {
        let key = match self.token() {
            Token::String(key) => key,
            token => return Err(self.unexpected("object key string", &token)),
        };
        self.meter.value(key.unwrap_or(&self.unescaped).len())?;
        self.expect(b':', "colon")?;
        self.call.create_string(key.unwrap_or(&self.unescaped))
    }

    /// Adds a value to an array or object, and returns whether that ends here.
    #[inline(always)]
    fn add(&mut self, level: &mut Level<'a>, value: Value<'a>) -> Result<bool> {
        let index = if let Value::Number(index) = level.key { Some(index) } else { None };
        self.builder.set(&mut level.table, level.key, value)?;
        let is_last = !self.accept(b',');
        match (index, is_last) {
            (Some(index), false) => level.key = Value::Number(index + 1.0),
            (None, false) => level.key = Value::String(self.key()?),
            (Some(_), true) => self.expect(b']', "comma or array end")?,
            (None, true) => self.expect(b'}', "comma or object end")?,
        }
        Ok(is_last)
    }

    /// Skips whitespace, and returns the byte after it.
    #[inline(always)]
    fn peek(&mut self) -> u8 {
        loop {
            match self.at(self.position) {
                b' ' | b'\t' | b'\n' | b'\r' => self.position += 1,
                byte => return byte,
            }
        }
    }

    /// Consumes the next token if it is this byte.
    #[inline(always)]
    fn accept(&mut self, mark: u8) -> bool {
        let is_next = self.peek() == mark;
        self.position += usize::from(is_next);
        is_next
    }

    #[inline(always)]
    fn expect(&mut self, mark: u8, name: &str) -> Result {
        if self.accept(mark) { Ok(()) } else { Err(self.missing(name)) }
    }

    #[cold]
    fn missing(&mut self, expected: &str) -> Error {
        let token = self.token();
        self.unexpected(expected, &token)
    }

    fn unexpected(&self, expected: &str, token: &Token<'_>) -> Error {
        let (found, position) = (token.name(), self.token_position + 1);
        let text = format!("Expected {expected} but found {found} at character {position}");
        fail(text)
    }

    /// The byte at a position, or 0 past the end. A NUL counts as the end of the input.
    fn at(&self, position: usize) -> u8 {
        self.text.get(position).copied().unwrap_or(0)
    }

    #[inline(always)]
    fn token(&mut self) -> Token<'a> {
        let byte = self.peek();
        self.token_position = self.position;
        let mark = match byte {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b':' => Token::Colon,
            b',' => Token::Comma,
            0 => return Token::End,
            b'"' => return self.string(),
            b'-' | b'0'..=b'9' => {
                if !self.takes_invalid_numbers && self.is_invalid_number() {
                    return Token::Invalid("invalid number");
                }
                return self.number();
            }
            _ => return self.word(),
        };
        self.position += 1;
        mark
    }

    fn word(&mut self) -> Token<'a> {
        let words = [
            (b"true".as_slice(), Token::Boolean(true)),
            (b"false", Token::Boolean(false)),
            (b"null", Token::Null),
        ];
        for (word, token) in words {
            if self.text[self.position..].starts_with(word) {
                self.position += word.len();
                return token;
            }
        }
        let starts_number = matches!(self.at(self.position), b'+' | b'i' | b'I' | b'n' | b'N');
        if starts_number && self.takes_invalid_numbers && self.is_invalid_number() {
            return self.number();
        }
        Token::Invalid("invalid token")
    }

    /// Whether the text looks like a number that JSON forbids: hexadecimal, with a leading zero or
    /// `+`, infinite, or NaN.
    fn is_invalid_number(&self) -> bool {
        if self.at(self.position) == b'+' {
            return true;
        }
        let start = self.position + usize::from(self.at(self.position) == b'-');
        match self.at(start) {
            b'0' => matches!(self.at(start + 1), b'x' | b'X' | b'0'..=b'9'),
            _ => {
                let rest = &self.text[start..];
                let word = rest.get(..3).unwrap_or_default();
                word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"nan")
            }
        }
    }

    fn number(&mut self) -> Token<'a> {
        match leading_number(&self.text[self.position..]) {
            Some((number, length)) => {
                self.position += length;
                Token::Number(number)
            }
            None => Token::Invalid("invalid number"),
        }
    }

    /// Records a token error at this position.
    fn invalid(&mut self, position: usize, what: &'static str) -> Token<'a> {
        self.token_position = position;
        Token::Invalid(what)
    }

    fn string(&mut self) -> Token<'a> {
        let (text, first) = (self.text, self.position + 1);
        let mut start = first;
        self.unescaped.clear();
        loop {
            let end = start + plain_length(&text[start..]);
            let piece = &text[start..end];
            match self.at(end) {
                b'"' => {
                    self.position = end + 1;
                    if start == first {
                        return Token::String(Some(piece));
                    }
                    self.unescaped.extend_from_slice(piece);
                    return Token::String(None);
                }
                b'\\' => {
                    self.unescaped.reserve(256);
                    self.unescaped.extend_from_slice(piece);
                    match self.escape(end) {
                        Ok(next) => start = next,
                        Err(what) => return self.invalid(end, what),
                    }
                }
                _ => return self.invalid(end, "unexpected end of string"),
            }
        }
    }

    /// Appends the character for the escape sequence at `position`, and returns where the sequence
    /// ends.
    fn escape(&mut self, position: usize) -> std::result::Result<usize, &'static str> {
        let byte = match self.at(position + 1) {
            byte @ (b'"' | b'\\' | b'/') => byte,
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                let (character, next) =
                    self.unicode(position).ok_or("invalid unicode escape code")?;
                self.unescaped.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                return Ok(next);
            }
            _ => return Err("invalid escape code"),
        };
        self.unescaped.push(byte);
        Ok(position + 2)
    }

    fn unicode(&self, position: usize) -> Option<(char, usize)> {
        let first = self.utf16(position)?;
        if let Some(character) = char::from_u32(u32::from(first)) {
            return Some((character, position + 6));
        }
        let second = self.utf16(position + 6)?;
        let mut pair = char::decode_utf16([first, second]);
        match (pair.next()?.ok()?, pair.next()) {
            (character, None) => Some((character, position + 12)),
            _ => None,
        }
    }

    /// Parses the UTF-16 code unit of `\uXXXX`.
    fn utf16(&self, position: usize) -> Option<u16> {
        let digits = self.text.get(position..position + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, &digit| {
            let digit = char::from(digit).to_digit(16)?;
            Some(unit << 4 | digit as u16)
        })
    }
}

/// The number of bytes before the first quote, backslash or NUL.
#[inline]
fn plain_length(text: &[u8]) -> usize {
    // Most strings end before a vectorized search would pay off.
    let (head, tail) = text.split_at(text.len().min(16));
    head.iter()
        .position(|byte| matches!(byte, b'"' | b'\\' | 0))
        .unwrap_or_else(|| head.len() + memchr::memchr3(b'"', b'\\', 0, tail).unwrap_or(tail.len()))
}

/// Parses a leading number like C's `strtod`, and returns it with its length.
fn leading_number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let (magnitude, length) = leading_magnitude(&text[sign..])?;
    let number = if text[0] == b'-' { -magnitude } else { magnitude };
    Some((number, sign + length))
}

fn leading_magnitude(text: &[u8]) -> Option<(f64, usize)> {
    let whole = digits(text, u8::is_ascii_digit);
    let is_integer = !matches!(text.get(whole), Some(b'.' | b'e' | b'E' | b'x' | b'X'));
    if is_integer && (1..SHORT_NUMBER_DIGITS).contains(&whole) {
        let number = text[..whole].iter().fold(0, |high, low| 10 * high + i64::from(low - b'0'));
        return Some((number as f64, whole));
    }
    let starts_with =
        |word: &[u8]| text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    if starts_with(b"infinity") {
        return Some((f64::INFINITY, 8));
    }
    if starts_with(b"inf") {
        return Some((f64::INFINITY, 3));
    }
    if starts_with(b"nan") {
        return Some((f64::NAN, 3 + nan_tag(&text[3..])));
    }
    if starts_with(b"0x")
        && let Some((number, length)) = leading_hexadecimal(&text[2..])
    {
        return Some((number, 2 + length));
    }
    let mut length = whole;
    let mut decimals = 0;
    if text.get(length) == Some(&b'.') {
        decimals = digits(&text[length + 1..], u8::is_ascii_digit);
        length += 1 + decimals;
    }
    if whole + decimals == 0 {
        return None;
    }
    length += exponent(&text[length..], b'e');
    let number = std::str::from_utf8(&text[..length]).ok()?.parse().ok()?;
    Some((number, length))
}

fn digits(text: &[u8], is_digit: impl Fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| is_digit(byte)).count()
}

/// The length of `(tag)`, if there is one.
fn nan_tag(text: &[u8]) -> usize {
    if text.first() != Some(&b'(') {
        return 0;
    }
    let length = digits(&text[1..], |byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    if text.get(1 + length) == Some(&b')') { length + 2 } else { 0 }
}

/// The length of an exponent, if there is one.
fn exponent(text: &[u8], mark: u8) -> usize {
    if !text.first().is_some_and(|byte| byte.eq_ignore_ascii_case(&mark)) {
        return 0;
    }
    let sign = usize::from(matches!(text.get(1), Some(b'-' | b'+')));
    match digits(&text[1 + sign..], u8::is_ascii_digit) {
        0 => 0,
        count => 1 + sign + count,
    }
}

/// Parses the hexadecimal number after `0x`, and returns it with its length.
fn leading_hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let whole = digits(text, u8::is_ascii_hexdigit);
    let mut length = whole;
    let mut fraction: &[u8] = &[];
    if text.get(length) == Some(&b'.') {
        let decimals = digits(&text[length + 1..], u8::is_ascii_hexdigit);
        fraction = &text[length + 1..length + 1 + decimals];
        length += 1 + decimals;
    }
    if whole + fraction.len() == 0 {
        return None;
    }
    let (mut mantissa, mut scale) = (0u64, -4 * fraction.len() as i64);
    for &digit in text[..whole].iter().chain(fraction) {
        let digit = u64::from(char::from(digit).to_digit(16)?);
        if mantissa >> 58 == 0 {
            mantissa = mantissa << 4 | digit;
        } else {
            // Digits beyond a double's precision only set the sticky bit.
            mantissa |= u64::from(digit != 0);
            scale += 4;
        }
    }
    let power = exponent(&text[length..], b'p');
    if power > 0 {
        let digits = std::str::from_utf8(&text[length + 1..length + power]).ok()?;
        let limit = if digits.starts_with('-') { i64::MIN / 2 } else { i64::MAX / 2 };
        scale = scale.saturating_add(digits.parse().unwrap_or(limit));
    }
    let number = libm::scalbn(mantissa as f64, scale.clamp(-5000, 5000) as i32);
    Some((number, length + power))
}
