//! The typed value of an INFO field. [`fmt::Display`] gives its INFO text.

use std::borrow::Cow;
use std::fmt;

/// Nearly all of INFO's hundreds of names are constants, which need no allocation.
pub(crate) type Name = Cow<'static, str>;

/// The fields of a section, or the parts of a record, in output order.
pub(crate) type Fields = Vec<(Name, Value)>;

/// Builds [`Fields`] from `(name, value)` pairs whose values have different types.
macro_rules! fields {
    ($(($name:expr, $value:expr)),* $(,)?) => {
        vec![$(($crate::node::report::info::Name::from($name),
            $crate::node::report::info::Value::from($value))),*]
    };
}
pub(super) use fields;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    /// Wide enough for both `u64` and `i64`.
    Integer(i128),
    Float {
        value: f64,
        decimals: usize,
    },
    /// `yes` or `no`. Flags that Redis reports as 1 or 0 are integers.
    Flag(bool),
    /// `up` or `down`.
    Link(bool),
    Text(String),
    /// `name=value,name=value`.
    Record(Fields),
}

impl Value {
    pub(super) fn float(value: f64, decimals: usize) -> Self {
        Self::Float { value, decimals }
    }

    /// An integer that may be absent, which Redis reports as -1.
    pub(super) fn optional(number: Option<u64>) -> Self {
        Self::Integer(number.map_or(-1, i128::from))
    }

    /// The value as an integer or float, with 1 or 0 for a flag. `None` for text and records.
    pub(crate) fn as_number(&self) -> Option<Self> {
        match self {
            Self::Integer(_) | Self::Float { .. } => Some(self.clone()),
            Self::Flag(is_set) | Self::Link(is_set) => Some(u8::from(*is_set).into()),
            Self::Text(_) | Self::Record(_) => None,
        }
    }

    /// The named part of a record.
    pub(crate) fn part(&self, name: &str) -> Option<&Self> {
        let Self::Record(parts) = self else { return None };
        parts.iter().find(|(part, _)| part == name).map(|(_, value)| value)
    }

    /// Appends the INFO text. Most values are a single digit or plain text.
    #[inline]
    pub(super) fn append_to(&self, out: &mut String) {
        match self {
            Self::Integer(digit @ 0..10) => out.push(char::from(b'0' + *digit as u8)),
            Self::Text(text) => out.push_str(text),
            _ => self.write(out).expect("invariant: a string accepts any text"),
        }
    }

    /// Avoids the formatting machinery where it can, since INFO has hundreds of values.
    fn write(&self, out: &mut impl fmt::Write) -> fmt::Result {
        match self {
            Self::Integer(number) => match i64::try_from(*number) {
                Ok(number) => out.write_str(itoa::Buffer::new().format(number)),
                Err(_) => write!(out, "{number}"),
            },
            Self::Float { value, decimals } => write_float(out, *value, *decimals),
            Self::Flag(is_set) => out.write_str(if *is_set { "yes" } else { "no" }),
            Self::Link(is_up) => out.write_str(if *is_up { "up" } else { "down" }),
            Self::Text(text) => out.write_str(text),
            Self::Record(parts) => {
                parts.iter().enumerate().try_for_each(|(position, (name, value))| {
                    let head = [if position == 0 { "" } else { "," }, name, "="];
                    head.into_iter().try_for_each(|text| out.write_str(text))?;
                    value.write(out)
                })
            }
        }
    }
}

/// Equivalent to `{value:.decimals$}`, but several times faster for the usual values.
fn write_float(out: &mut impl fmt::Write, value: f64, decimals: usize) -> fmt::Result {
    let scale = 10_u64.pow(decimals.min(6) as u32);
    let scaled = value * scale as f64;
    let fraction = scaled - scaled as u64 as f64;
    // The product is off by less than 0.001, which matters only near a tie.
    let is_clear = value.is_sign_positive() && scaled < 1e12 && (fraction - 0.5).abs() > 0.001;
    if !is_clear || !(1..=6).contains(&decimals) {
        return write!(out, "{value:.decimals$}");
    }
    let (rounded, mut digits) = (scaled as u64 + u64::from(fraction > 0.5), itoa::Buffer::new());
    out.write_str(digits.format(rounded / scale))?;
    out.write_char('.')?;
    out.write_str(&digits.format(scale + rounded % scale)[1..])
}

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(out)
    }
}

macro_rules! from_integers {
    ($($integer:ty),*) => {$(
        impl From<$integer> for Value {
            fn from(number: $integer) -> Self {
                Self::Integer(number as i128)
            }
        }
    )*};
}
from_integers!(u8, u16, u32, u64, usize, i32, i64);

impl From<bool> for Value {
    fn from(is_set: bool) -> Self {
        Self::Flag(is_set)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<Fields> for Value {
    fn from(parts: Fields) -> Self {
        Self::Record(parts)
    }
}

#[test]
fn each_type_is_written_in_the_format_of_info() {
    let record = Value::Record(fields![
        ("a", u64::MAX),
        ("b", Value::optional(None)),
        ("c", Value::float(1.0, 2)),
        ("d", true),
        ("e", Value::Link(false)),
        ("f", "007"),
    ]);
    assert_eq!(record.to_string(), "a=18446744073709551615,b=-1,c=1.00,d=yes,e=down,f=007");
    let number = |name| record.part(name)?.as_number().map(|it| it.to_string());
    assert_eq!(["c", "d", "e"].map(|name| number(name).unwrap()), ["1.00", "1", "0"]);
    assert_eq!(number("f"), None);
}

#[test]
fn floats_are_rounded_as_by_the_standard_library() {
    let mut random = crate::base::random::Random::new(1);
    let usual =
        (0..9000).map(|at| (random.next() >> (at % 64)) as f64 / [1e3, 1024.0, 1e7][at % 3]);
    for value in usual.chain([0.0, -0.0, -1.5, 0.125, 0.999_999_9, f64::NAN, f64::INFINITY]) {
        for decimals in [0, 2, 3, 6, 7] {
            assert_eq!(Value::float(value, decimals).to_string(), format!("{value:.decimals$}"));
        }
    }
}
