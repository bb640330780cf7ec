//! The parser of paths. Spaces may appear between any two tokens.
//!
//! ```text
//! segments = (name | "*")? segment*
//! segment  = ("." | "..") (name | "*" | bracket) | bracket
//! bracket  = "[" (slice | index ("," index)* | string ("," string)* | "*" | "?" filter) "]"
//! slice    = index? ":" index? (":" step?)?
//! filter   = test (("&&" | "||") test)*
//! test     = "(" filter ")" | operand (operator operand)?
//! operand  = ("@" | "$") segments | number | string | "true" | "false" | "null"
//! ```

use std::borrow::Cow;

use smallvec::{SmallVec, smallvec};

use super::filter::{Filter, Operand, Operator, Test};
use super::{Path, Segment};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::Node;
use crate::engine::types::json::number::Number;
use crate::engine::types::json::packed::View;

const PATH_BYTES_MAX: usize = 32 << 10;

/// The deepest nesting of filters and parentheses. It bounds the stack that a selection needs.
const NESTING_MAX: usize = 16;

/// More than the memory that a byte of a path takes once it is parsed.
const PARSED_BYTES_PER_BYTE: usize = 64;

const OPERATORS: [(&str, Operator); 7] = [
    (">=", Operator::AtLeast),
    (">", Operator::Above),
    ("<=", Operator::AtMost),
    ("<", Operator::Below),
    ("==", Operator::Equal),
    ("!=", Operator::Unequal),
    ("=~", Operator::Matches),
];

impl<'a> Path<'a> {
    pub fn parse(text: &'a str, meter: &Meter) -> Result<Self, CommandError> {
        let is_legacy = !matches!(text.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..]);
        if matches!(text, "$" | ".") {
            return Ok(Self { is_legacy, segments: Vec::new() });
        }
        if text.len() > PATH_BYTES_MAX {
            return Err(CommandError::text("ERR JSON path is longer than 32 KiB"));
        }
        meter.spend(text.len())?;
        meter.allocate(text.len() * PARSED_BYTES_PER_BYTE)?;
        let mut parser = Parser { rest: if is_legacy { text } else { &text[1..] }, nesting: 0 };
        let segments = parser.segments(is_legacy && !text.starts_with('.'));
        match segments.filter(|_| parser.peek().is_none()) {
            Some(segments) => Ok(Self { is_legacy, segments }),
            None if parser.nesting > NESTING_MAX => {
                Err(CommandError::text("ERR JSON path nests more than 16 filters or parentheses"))
            }
            None => {
                let position = text.len() - parser.rest.len();
                Err(CommandError::Text(
                    format!("ERR invalid JSON path at offset {position}").into(),
                ))
            }
        }
    }
}

/// Its methods return `None` for a syntax error, which is then at `rest`.
struct Parser<'a> {
    rest: &'a str,
    nesting: usize,
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_`~+#%$^/:".contains(&byte)
}

impl<'a> Parser<'a> {
    /// Skips spaces, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte == b' ');
        self.rest.bytes().next()
    }

    /// Precondition: `is_wanted` treats all bytes outside ASCII alike.
    fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'a str {
        let len = self.rest.bytes().take_while(|byte| is_wanted(*byte)).count();
        let taken;
        (taken, self.rest) = self.rest.split_at(len);
        taken
    }

    fn takes(&mut self, token: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.takes(token).then_some(())
    }

    /// A legacy path without a leading dot is read as if it had one.
    fn segments(&mut self, implies_dot: bool) -> Option<Vec<Segment<'a>>> {
        let mut segments = Vec::new();
        if implies_dot || self.peek().is_some_and(|byte| byte == b'*' || is_in_name(byte)) {
            segments.push(self.selector()?);
        }
        loop {
            if self.takes("..") {
                segments.push(Segment::Descendants);
            } else if !self.takes(".") && self.peek() != Some(b'[') {
                return Some(segments);
            }
            segments.push(self.selector()?);
        }
    }

    fn selector(&mut self) -> Option<Segment<'a>> {
        if self.takes("*") {
            return Some(Segment::Children);
        }
        if self.takes("[") {
            let segment = self.in_brackets()?;
            return self.expect("]").map(|()| segment);
        }
        let name = self.take_while(is_in_name);
        (!name.is_empty()).then(|| Segment::Names(smallvec![name.into()]))
    }

    fn in_brackets(&mut self) -> Option<Segment<'a>> {
        if self.takes("*") {
            return Some(Segment::Children);
        }
        if self.takes("?") {
            return self.filter().map(Segment::Filter);
        }
        if matches!(self.peek()?, b'"' | b'\'') {
            let first = self.string()?;
            return self.list(first, Self::string).map(Segment::Names);
        }
        let start = self.index();
        if !self.takes(":") {
            return self.list(start?, Self::index).map(Segment::Indexes);
        }
        let (start, end) = (start.unwrap_or(0), self.index().unwrap_or(i64::MAX));
        let step = match self.takes(":") && matches!(self.peek()?, b'1'..=b'9') {
            true => usize::try_from(self.index()?).ok()?,
            false => 1,
        };
        Some(Segment::Slice { start, end, step })
    }

    fn list<T>(&mut self, first: T, next: fn(&mut Self) -> Option<T>) -> Option<SmallVec<[T; 1]>> {
        let mut items = smallvec![first];
        while self.takes(",") {
            items.push(next(self)?);
        }
        Some(items)
    }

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

    fn index(&mut self) -> Option<i64> {
        let digits = self.integer()?;
        Some(digits.parse().unwrap_or(if digits.starts_with('-') { i64::MIN } else { i64::MAX }))
    }

    /// Only the quote and the backslash can be escaped. As in RedisJSON, leading spaces are
    /// dropped.
    fn string(&mut self) -> Option<Cow<'a, str>> {
        let quote = self.peek().filter(|byte| matches!(byte, b'"' | b'\''))?;
        self.rest = self.rest[1..].trim_start_matches(' ');
        let is_plain = |byte| byte != quote && byte != b'\\';
        let mut string = Cow::Borrowed(self.take_while(is_plain));
        while let [b'\\', escaped, ..] = *self.rest.as_bytes()
            && !is_plain(escaped)
        {
            self.rest = &self.rest[2..];
            string.to_mut().push(escaped.into());
            string.to_mut().push_str(self.take_while(is_plain));
        }
        self.rest = self.rest.strip_prefix(char::from(quote))?;
        Some(string)
    }

    fn filter(&mut self) -> Option<Filter<'a>> {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return None;
        }
        let (mut any, mut all) = (Vec::new(), vec![self.test()?]);
        loop {
            if self.takes("||") {
                any.push(std::mem::replace(&mut all, vec![self.test()?]));
            } else if self.takes("&&") {
                all.push(self.test()?);
            } else {
                any.push(all);
                self.nesting -= 1;
                return Some(Filter(any));
            }
        }
    }

    fn test(&mut self) -> Option<Test<'a>> {
        if self.takes("(") {
            let filter = self.filter()?;
            return self.expect(")").map(|()| Test::Group(filter));
        }
        let left = self.operand()?;
        Some(match OPERATORS.iter().find(|(token, _)| self.takes(token)) {
            Some((_, operator)) => Test::Compare(left, *operator, self.operand()?),
            None => Test::Exists(left),
        })
    }

    fn operand(&mut self) -> Option<Operand<'a>> {
        let literal = |value: View<'_>| Operand::Literal(Node::scalar(value));
        Some(match self.peek()? {
            _ if self.takes("@") => Operand::Relative(self.segments(false)?),
            _ if self.takes("$") => Operand::Absolute(self.segments(false)?),
            _ if self.takes("true") => literal(View::Boolean(true)),
            _ if self.takes("false") => literal(View::Boolean(false)),
            _ if self.takes("null") => literal(View::Null),
            b'"' | b'\'' => literal(View::String(self.string()?.as_bytes())),
            _ => literal(View::Number(self.number()?)),
        })
    }

    fn number(&mut self) -> Option<Number> {
        let start = self.rest;
        self.integer()?;
        if let [b'.', b'0'..=b'9', ..] = self.rest.as_bytes() {
            self.rest = self.rest[1..].trim_start_matches(|it: char| it.is_ascii_digit());
        }
        let text = &start[..start.len() - self.rest.len()];
        text.parse().map(Number::Integer).or_else(|_| text.parse().map(Number::Float)).ok()
    }
}
