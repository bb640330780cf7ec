//! The part of the parser for numbers and quoted strings.

use std::borrow::Cow;

use super::Parser;
use crate::engine::types::json::dialect::Fix;
use crate::engine::types::json::number::Number;

impl<'a> Parser<'a> {
    /// Takes an integer without leading zeros, if there is one.
    fn integer(&mut self) -> Option<&'a str> {
        let sign = usize::from(self.peek()? == b'-');
        let digits = match &self.rest.as_bytes()[sign..] {
            [b'0', ..] => 1,
            digits => digits.iter().take_while(|byte| byte.is_ascii_digit()).count(),
        };
        let integer;
        (integer, self.rest) = self.rest.split_at(if digits > 0 { sign + digits } else { 0 });
        (digits > 0).then_some(integer)
    }

    pub(super) fn index(&mut self) -> Option<i64> {
        let digits = self.integer()?;
        Some(digits.parse().unwrap_or(if digits.starts_with('-') { i64::MIN } else { i64::MAX }))
    }

    pub(super) fn number(&mut self) -> Option<Number> {
        let start = self.rest;
        self.integer()?;
        if let [b'.', b'0'..=b'9', ..] = self.rest.as_bytes() {
            self.rest = &self.rest[1..];
            self.take_while(|it| it.is_ascii_digit());
        }
        if let Some(exponent) = self.rest.strip_prefix(['e', 'E'])
            && self.admits_standard()
        {
            self.rest = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
            self.take_while(|it| it.is_ascii_digit());
        }
        let text = &start[..start.len() - self.rest.len()];
        let integer = text.parse().map(Number::Integer);
        let integer = integer.or_else(|_| text.parse().map(Number::Unsigned));
        integer.or_else(|_| text.parse().map(Number::Float)).ok()
    }

    pub(super) fn quoted_name(&mut self) -> Option<Cow<'a, str>> {
        let is_raw = self.nesting == 0 && self.dialect.lacks(Fix::Escapes);
        self.string(if is_raw { "\\\"'" } else { "" })
    }

    pub(super) fn string_literal(&mut self) -> Option<Cow<'a, str>> {
        self.string(if self.dialect.lacks(Fix::Escapes) { "\"'" } else { "" })
    }

    /// The characters in `raw` keep their backslash.
    fn string(&mut self, raw: &str) -> Option<Cow<'a, str>> {
        let quote = self.peek().filter(|byte| matches!(byte, b'"' | b'\''))?;
        self.rest = &self.rest[1..];
        if self.dialect.is_like_redis() {
            self.take_while(|byte| byte == b' ');
        }
        self.is_portable &= !self.rest.starts_with(' ');
        let is_plain = |byte| byte != quote && byte != b'\\';
        let mut string = Cow::Borrowed(self.take_while(is_plain));
        while let [b'\\', letter, ..] = *self.rest.as_bytes() {
            let (escaped, len) = match letter {
                _ if !is_plain(letter) => (letter.into(), 2),
                _ if self.admits_standard() => standard_escape(self.rest)?,
                _ => return None,
            };
            self.rest = &self.rest[len..];
            if raw.contains(escaped) {
                string.to_mut().push('\\');
            }
            string.to_mut().push(escaped);
            string.to_mut().push_str(self.take_while(is_plain));
        }
        self.rest = self.rest.strip_prefix(char::from(quote))?;
        Some(string)
    }
}

/// The character for the escape that starts the text, and the length of that escape.
fn standard_escape(text: &str) -> Option<(char, usize)> {
    if let Some(at) = b"bfnrt/".iter().position(|it| *it == text.as_bytes()[1]) {
        return Some((b"\x08\x0c\n\r\t/"[at].into(), 2));
    }
    let units = [0..6, 6..12].into_iter().map_while(|range| {
        let digits = text.get(range)?.strip_prefix("\\u").filter(|it| !it.starts_with('+'))?;
        u16::from_str_radix(digits, 16).ok()
    });
    let escaped = char::decode_utf16(units).next()?.ok()?;
    Some((escaped, 6 * escaped.len_utf16()))
}
