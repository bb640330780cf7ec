//! Decodes JSON text with serde_json, straight into the packed form.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::build::{Builder, Built, Decoded};
use super::long_strings::{Literals, unescape};
use super::meter::Limit;
use super::number::{Number, Precision};
use super::packed::{Kind, View};
use crate::engine::base::error::CommandError;

pub(super) enum ParseError {
    Syntax(serde_json::Error),
    Limit(Limit),
}

impl From<ParseError> for CommandError {
    fn from(error: ParseError) -> Self {
        match error {
            ParseError::Syntax(error) => Self::Text(format!("ERR {error}").into()),
            ParseError::Limit(limit) => limit.into(),
        }
    }
}

/// With a `precision`, the numbers at the start of each array become floats that are rounded to it.
pub(super) fn parse(
    text: &str,
    precision: Option<Precision>,
    ignores_rest: bool,
    has_room: &dyn Fn(usize) -> bool,
) -> Result<Decoded, ParseError> {
    parse_around((Literals::default(), text.into()), text.len(), precision, ignores_rest, has_room)
}

/// Takes less memory than [`parse`], but the positions in its syntax errors are wrong.
pub(super) fn parse_stored(
    text: &str,
    has_room: &dyn Fn(usize) -> bool,
) -> Result<Decoded, ParseError> {
    parse_around(Literals::extract(text), text.len(), None, false, has_room)
}

fn parse_around(
    (literals, text): (Literals<'_>, Cow<'_, str>),
    whole_len: usize,
    precision: Option<Precision>,
    ignores_rest: bool,
    has_room: &dyn Fn(usize) -> bool,
) -> Result<Decoded, ParseError> {
    // A string with escapes is first copied into the parser's own buffer, which grows by doubling.
    let has_room = |bytes| has_room(bytes + 2 * whole_len);
    if !has_room(0) {
        return Err(ParseError::Limit(Limit::Memory));
    }
    let builder = Builder::new(text.len(), &has_room);
    let mut state = State { builder, literals, precision, rounding: None, exceeded: None };
    let mut parser = serde_json::Deserializer::from_str(&text);
    let value = (&mut state).deserialize(&mut parser);
    match value.and_then(|it| if ignores_rest { Ok(it) } else { parser.end().map(|()| it) }) {
        Ok(value) => state.builder.finish(value).map_err(ParseError::Limit),
        Err(error) => Err(state.exceeded.map_or(ParseError::Syntax(error), ParseError::Limit)),
    }
}

struct State<'a> {
    builder: Builder<'a>,
    literals: Literals<'a>,
    precision: Option<Precision>,
    /// The precision for the next value, if that is a number.
    rounding: Option<Precision>,
    exceeded: Option<Limit>,
}

impl<'a> State<'a> {
    #[inline]
    fn build<T, E: de::Error>(
        &mut self,
        step: impl FnOnce(&mut Builder<'a>) -> Result<T, Limit>,
    ) -> Result<T, E> {
        step(&mut self.builder).map_err(|limit| {
            self.exceeded = Some(limit);
            E::custom("over the limit")
        })
    }

    #[inline]
    fn scalar<E: de::Error>(&mut self, value: View<'_>) -> Result<Built, E> {
        self.rounding = None;
        self.build(|it| it.scalar(value))
    }

    #[cold]
    fn literal<E: de::Error>(&mut self, literal: &str) -> Result<Built, E> {
        let mut len = 0;
        unescape(literal, |step| len += step.len()).map_err(E::custom)?;
        self.build(|it| it.begin_long_string(len))?;
        unescape(literal, |step| self.builder.continue_string(step)).map_err(E::custom)?;
        Ok(None)
    }

    #[inline]
    fn number<E: de::Error>(&mut self, mut number: Number) -> Result<Built, E> {
        if let Some(precision) = self.rounding {
            let error = || E::custom(format_args!("value out of range for {}", precision.name));
            number = Number::Float(precision.round(number.to_f64()).ok_or_else(error)?);
        }
        self.build(|it| it.scalar(View::Number(number)))
    }
}

impl<'de> DeserializeSeed<'de> for &mut State<'_> {
    type Value = Built;

    #[inline]
    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Built, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut State<'_> {
    type Value = Built;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Built, E> {
        self.scalar(View::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<Built, E> {
        self.scalar(View::Boolean(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Built, E> {
        self.number(Number::Integer(value))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Built, E> {
        self.number(value.into())
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Built, E> {
        self.number(Number::Float(value))
    }

    #[inline]
    fn visit_str<E: de::Error>(self, value: &str) -> Result<Built, E> {
        match self.literals.take() {
            Some(literal) => self.literal(literal),
            None => self.scalar(View::String(value.as_bytes())),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Built, A::Error> {
        let mut open = self.build(|it| it.open(Kind::Array))?;
        self.rounding = self.precision;
        while let Some(value) = elements.next_element_seed(&mut *self)? {
            self.build(|it| it.end_item(&mut open, value))?;
        }
        self.rounding = None;
        self.build(|it| it.close(open))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Built, A::Error> {
        let mut open = self.build(|it| it.open(Kind::Object))?;
        self.rounding = None;
        while members.next_key_seed(&mut *self)?.is_some() {
            let value = members.next_value_seed(&mut *self)?;
            self.build(|it| it.end_item(&mut open, value))?;
        }
        self.build(|it| it.close(open))
    }
}
