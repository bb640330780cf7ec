//! The evaluator's values, and Lua's operations on them. Each function returns `None` if Lua would
//! raise an error or if Lua's result is uncertain.

use std::ops::Range;

use super::code::{Arithmetic, Literal};
use crate::base::limits::{SHORTCUT_TEXT_BYTES_MAX, SHORTCUT_VALUES_MAX};
use crate::engine::base::number::parse_integer;
use crate::engine::script::convert::plain_integer;
use crate::sys::lua::{Service, Token};

/// Every payload is a 64-bit integer, so that the compiler keeps a value in two CPU registers.
/// Copying a value with smaller fields causes pipeline stalls.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Value {
    Nil,
    False,
    True,
    /// The bits of a float that is not NaN.
    Number(u64),
    /// Strings, by position in the literals, KEYS, ARGV or the heap.
    Literal(usize),
    Key(usize),
    Argument(usize),
    Text(Span),
    /// An immutable table in the heap. None of its values is nil.
    List(Span),
    /// The table for a status reply such as OK.
    Status,
    Global(Global),
}

impl Value {
    pub(crate) fn is_true(self) -> bool {
        !matches!(self, Self::Nil | Self::False)
    }

    pub(crate) fn as_number(self) -> Option<f64> {
        if let Self::Number(bits) = self { Some(f64::from_bits(bits)) } else { None }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        if value { Self::True } else { Self::False }
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Number(number.to_bits())
    }
}

/// A range in the heap, with the start in the upper 32 bits and the end in the lower 32.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span(u64);

impl Span {
    /// Returns `None` if the range would extend beyond `max`.
    fn within(start: usize, len: usize, max: usize) -> Option<Self> {
        (start + len <= max).then_some(Self((start as u64) << 32 | (start + len) as u64))
    }

    fn range(self) -> Range<usize> {
        (self.0 >> 32) as usize..self.0 as u32 as usize
    }
}

/// The global tables and functions that the evaluator supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub(crate) enum Global {
    Environment,
    Keys,
    Arguments,
    Redis,
    /// `redis.call` and `redis.pcall`, which differ only in errors.
    Call,
    ToNumber,
    ToString,
    Math,
    Floor,
    Ceil,
    Min,
    Max,
}

impl Global {
    /// Looks up a name. Returns the table that holds it, and its value there.
    pub(crate) fn named(name: &[u8]) -> Option<(Self, Self)> {
        Some(match name {
            b"KEYS" => (Self::Environment, Self::Keys),
            b"ARGV" => (Self::Environment, Self::Arguments),
            b"redis" | b"server" => (Self::Environment, Self::Redis),
            b"tonumber" => (Self::Environment, Self::ToNumber),
            b"tostring" => (Self::Environment, Self::ToString),
            b"math" => (Self::Environment, Self::Math),
            b"call" | b"pcall" => (Self::Redis, Self::Call),
            b"floor" => (Self::Math, Self::Floor),
            b"ceil" => (Self::Math, Self::Ceil),
            b"min" => (Self::Math, Self::Min),
            b"max" => (Self::Math, Self::Max),
            _ => return None,
        })
    }
}

/// Results with lists nested deeper than this fall back to Lua.
const DEPTH_MAX: u32 = 4;

/// The strings and lists that a script has created.
#[derive(Default)]
pub(crate) struct Heap {
    texts: Vec<u8>,
    lists: Vec<Value>,
}

impl Heap {
    pub(crate) fn clear(&mut self) {
        self.texts.clear();
        self.lists.clear();
    }

    fn text(&mut self, text: &[u8]) -> Option<Value> {
        let span = Span::within(self.texts.len(), text.len(), SHORTCUT_TEXT_BYTES_MAX)?;
        self.texts.extend_from_slice(text);
        Some(Value::Text(span))
    }

    pub(crate) fn list(&mut self, values: &[Value]) -> Option<Value> {
        let span = Span::within(self.lists.len(), values.len(), SHORTCUT_VALUES_MAX)?;
        self.lists.extend_from_slice(values);
        values.iter().all(|it| !matches!(it, Value::Nil)).then_some(Value::List(span))
    }

    /// The value of the reply to the last command.
    pub(crate) fn reply(&mut self, service: &mut impl Service) -> Option<Value> {
        match service.next() {
            Token::Number(number) => Some(number.into()),
            Token::Boolean(value) => Some(value.into()),
            Token::Text(text) => self.text(text),
            Token::List(count) => {
                let span = Span::within(self.lists.len(), count, SHORTCUT_VALUES_MAX)?;
                self.lists.resize(span.range().end, Value::Nil);
                for at in span.range() {
                    self.lists[at] = self.reply(service)?;
                }
                Some(Value::List(span))
            }
            Token::Pairs(1) => {
                let is_status = service.next() == Token::Text(b"ok");
                service.next().text().filter(|_| is_status).map(|_| Value::Status)
            }
            Token::Nil | Token::Status(_) | Token::Pairs(_) | Token::Set(_) | Token::Other => None,
        }
    }
}

/// The storage that the values of one run refer to.
pub(crate) struct Values<'a> {
    pub(crate) literals: &'a [Literal],
    pub(crate) keys: &'a [&'a [u8]],
    pub(crate) arguments: &'a [&'a [u8]],
    pub(crate) heap: &'a mut Heap,
}

impl Values<'_> {
    #[inline]
    pub(crate) fn token(&self, value: Value) -> Token<'_> {
        match value {
            Value::Nil => Token::Nil,
            Value::False | Value::True => Token::Boolean(value.is_true()),
            Value::Number(bits) => Token::Number(f64::from_bits(bits)),
            Value::Literal(at) => Token::Text(&self.literals[at].text),
            Value::Key(at) => Token::Text(self.keys[at]),
            Value::Argument(at) => Token::Text(self.arguments[at]),
            Value::Text(span) => Token::Text(&self.heap.texts[span.range()]),
            Value::List(_) | Value::Status | Value::Global(_) => Token::Other,
        }
    }

    /// Converts a number, or a string of decimal digits, to a float.
    pub(crate) fn number(&self, value: Value) -> Option<f64> {
        if let Some(number) = value.as_number() {
            return Some(number);
        }
        let text = self.token(value).text()?;
        parse_integer(text).map(|integer| integer as f64).or_else(|| {
            let is_decimal = text.len() < 32 && text.iter().all(|it| b"-.0123456789".contains(it));
            str::from_utf8(text).ok().filter(|_| is_decimal)?.parse().ok()
        })
    }

    #[inline]
    pub(crate) fn length(&self, value: Value) -> Option<usize> {
        match value {
            Value::Global(Global::Keys) => Some(self.keys.len()),
            Value::Global(Global::Arguments) => Some(self.arguments.len()),
            Value::List(span) => Some(span.range().len()),
            _ => self.token(value).text().map(<[u8]>::len),
        }
    }

    #[inline(always)]
    pub(crate) fn index(&self, table: Value, key: Value) -> Option<Value> {
        let at = match (table, key) {
            (Value::Global(table), Value::Literal(name)) => {
                let (holder, named) = self.literals[name].names?;
                return (holder == table).then_some(Value::Global(named));
            }
            _ => usize::try_from(plain_integer(key.as_number()?)? - 1).ok()?,
        };
        match table {
            _ if at >= self.length(table)? => Some(Value::Nil),
            Value::Global(Global::Keys) => Some(Value::Key(at)),
            Value::Global(Global::Arguments) => Some(Value::Argument(at)),
            Value::List(span) => Some(self.heap.lists[span.range()][at]),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn are_equal(&self, left: Value, right: Value) -> Option<bool> {
        match (self.token(left), self.token(right)) {
            (Token::Other, Token::Other) => None,
            (left, right) => Some(left == right),
        }
    }

    pub(crate) fn calculate(
        &self,
        arithmetic: Arithmetic,
        left: Value,
        right: Value,
    ) -> Option<Value> {
        let (left, right) = (self.number(left)?, self.number(right)?);
        let result = match arithmetic {
            Arithmetic::Sum => left + right,
            Arithmetic::Difference => left - right,
            Arithmetic::Product => left * right,
            Arithmetic::Quotient => left / right,
            Arithmetic::Remainder => left - (left / right).floor() * right,
        };
        (!result.is_nan()).then_some(result.into())
    }

    /// Lua's operator `..`.
    pub(crate) fn join(&mut self, parts: &[Value]) -> Option<Value> {
        let (mut joined, mut digits) = (Vec::new(), itoa::Buffer::new());
        for part in parts {
            let text = match self.token(*part) {
                Token::Number(number) => digits.format(plain_integer(number)?).as_bytes(),
                token => token.text()?,
            };
            Span::within(joined.len(), text.len(), SHORTCUT_TEXT_BYTES_MAX)?;
            joined.extend_from_slice(text);
        }
        self.heap.text(&joined)
    }

    /// Calls a function that does not run a command.
    pub(crate) fn call(&mut self, function: Global, arguments: &[Value]) -> Option<Value> {
        Some(Value::from(match (function, arguments) {
            (Global::ToString, [_]) => return self.join(arguments),
            (Global::ToNumber, [Value::Nil | Value::False]) => return Some(Value::Nil),
            (Global::ToNumber, [value]) => self.number(*value)?,
            (Global::Floor, [value]) => self.number(*value)?.floor(),
            (Global::Ceil, [value]) => self.number(*value)?.ceil(),
            (Global::Min | Global::Max, [first, second]) => {
                // Lua returns the first argument if one is 0 and the other -0.
                let (first, second) = (self.number(*first)?, self.number(*second)?);
                let wins = if function == Global::Min { second < first } else { second > first };
                if wins { second } else { first }
            }
            _ => return None,
        }))
    }

    /// Passes the script's result to the service. Returns whether the service accepted all of it.
    pub(crate) fn give(&self, value: Value, service: &mut impl Service, depth: u32) -> bool {
        let Value::List(span) = value else { return service.take(self.token(value)) };
        let list = &self.heap.lists[span.range()];
        depth < DEPTH_MAX
            && service.take(Token::List(list.len()))
            && list.iter().all(|value| self.give(*value, service, depth + 1))
    }
}
