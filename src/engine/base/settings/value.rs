//! Parses and formats the numbers, sizes, durations and choices of all settings, both cluster-wide
//! and node-local. Each value becomes a number, for fast lookup.

use std::fmt;

use crate::engine::base::event::{EventClasses, UnknownClass};
use crate::engine::base::number::parse_integer;

// Log entries may contain these suffixes, so all releases must agree on them. `config` converts any
// others before it proposes a value.
const MILLISECONDS: [(&str, i64); 4] = [("", 1), ("ms", 1), ("s", 1000), ("m", 60_000)];
#[rustfmt::skip]
const SIZES: [(&str, i64); 8] = [
    ("", 1), ("k", 1000), ("m", 1_000_000), ("g", 1_000_000_000),
    ("b", 1), ("kb", 1 << 10), ("mb", 1 << 20), ("gb", 1 << 30),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Number {
        min: i64,
        max: i64,
    },
    /// With Redis's suffixes: `1k` is 1000, `1kb` is 1024.
    Bytes {
        min: i64,
        max: i64,
    },
    /// `5s` and `2m` are understood too.
    Milliseconds {
        min: i64,
        max: i64,
    },
    YesNo,
    /// Stored as the index of the choice.
    OneOf(&'static [&'static str]),
    /// Stored as the bits of [`EventClasses`].
    Events,
}

/// Why a value cannot be parsed. Uses Redis's error text where there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("argument couldn't be parsed into an integer")]
    NotAnInteger,
    #[error("argument must be between {min} and {max} inclusive")]
    OutOfRange { min: i64, max: i64 },
    #[error("argument must be 'yes' or 'no'")]
    NotYesOrNo,
    #[error("argument must be a memory value")]
    NotBytes,
    #[error("argument must be a time in milliseconds, such as 5000, 500ms or 5s")]
    NotMilliseconds,
    #[error("argument(s) must be one of the following: {}", .0.join(", "))]
    NotOneOf(&'static [&'static str]),
    #[error(transparent)]
    NotEvents(#[from] UnknownClass),
}

impl Kind {
    pub(crate) fn placeholder(self) -> &'static str {
        match self {
            Self::Number { .. } => "number",
            Self::Bytes { .. } => "bytes",
            Self::Milliseconds { .. } => "ms",
            Self::YesNo => "yes|no",
            Self::OneOf(_) => "choice",
            Self::Events => "letters",
        }
    }

    /// Parses a value. A choice becomes its index, and yes and no become 1 and 0.
    pub(crate) fn parse(self, text: &str) -> Result<i64, ValueError> {
        let within = |number: i64, min: i64, max: i64| match (min..=max).contains(&number) {
            true => Ok(number),
            false => Err(ValueError::OutOfRange { min, max }),
        };
        match self {
            Self::Number { min, max } => {
                within(parse_integer(text.as_bytes()).ok_or(ValueError::NotAnInteger)?, min, max)
            }
            Self::Bytes { min, max } => {
                within(parse_bytes(text).ok_or(ValueError::NotBytes)?, min, max)
            }
            Self::Milliseconds { min, max } => {
                within(parse_milliseconds(text).ok_or(ValueError::NotMilliseconds)?, min, max)
            }
            Self::YesNo => match text {
                _ if text.eq_ignore_ascii_case("yes") => Ok(1),
                _ if text.eq_ignore_ascii_case("no") => Ok(0),
                _ => Err(ValueError::NotYesOrNo),
            },
            Self::OneOf(choices) => {
                let place = choices.iter().position(|choice| choice.eq_ignore_ascii_case(text));
                place.map(|place| place as i64).ok_or(ValueError::NotOneOf(choices))
            }
            Self::Events => Ok(EventClasses::parse(text.as_bytes())?.bits().into()),
        }
    }

    pub(super) fn write(self, number: i64, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number { .. } | Self::Bytes { .. } | Self::Milliseconds { .. } => {
                write!(formatter, "{number}")
            }
            Self::YesNo => formatter.write_str(if number != 0 { "yes" } else { "no" }),
            Self::OneOf(choices) => formatter.write_str(choices[number as usize]),
            Self::Events => {
                formatter.write_str(&EventClasses::from_bits_truncate(number as u32).text())
            }
        }
    }
}

/// Parses a size with one of Redis's suffixes: `1k` is 1000 and `1kb` is 1024 bytes.
pub(crate) fn parse_bytes(text: &str) -> Option<i64> {
    parse_scaled(text, &SIZES)?.try_into().ok()
}

fn parse_milliseconds(text: &str) -> Option<i64> {
    parse_scaled(text, &MILLISECONDS)?.try_into().ok()
}

/// Parses digits followed by one of `suffixes`, and multiplies them by its factor.
pub(crate) fn parse_scaled(text: &str, suffixes: &[(&str, i64)]) -> Option<i128> {
    let (digits, suffix) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let (_, factor) = suffixes.iter().find(|(name, _)| name.eq_ignore_ascii_case(suffix))?;
    Some(i128::from(digits.parse::<i64>().ok()?) * i128::from(*factor))
}
