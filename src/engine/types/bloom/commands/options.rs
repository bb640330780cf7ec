//! The options of BF.RESERVE and BF.INSERT.
//!
//! Both parsers are as lenient as those of Redis, which replicates these commands as they were
//! typed. An import would otherwise stop at one that its source has accepted.

use std::ops::RangeInclusive;

use super::Result;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{parse_float, parse_integer};
use crate::engine::types::bloom::Scaling;
use crate::engine::types::bloom::layer::Fields;

const CAPACITIES: RangeInclusive<i64> = 1..=1 << 30;
const EXPANSIONS: RangeInclusive<i64> = 0..=32768;

/// A higher error rate is lowered to this.
const ERROR_RATE_MAX: f64 = 0.25;

/// What a new filter is made from.
#[derive(Clone, Copy)]
pub(super) struct Parameters {
    capacity: i64,
    error_rate: f64,
    expansion: i64,
    is_nonscaling: bool,
}

impl Parameters {
    pub(crate) const DEFAULT: Self =
        Self { capacity: 100, error_rate: 0.01, expansion: 2, is_nonscaling: false };

    pub(crate) fn scaling(self) -> Scaling {
        let is_fixed = self.is_nonscaling || self.expansion == 0;
        Scaling { expansion: self.expansion as u32, is_fixed, is_rounded: false }
    }

    pub(crate) fn first_layer(self) -> Fields {
        let share = if self.scaling().is_fixed { 1.0 } else { 0.5 };
        Fields::new(self.capacity as u64, self.error_rate * share, false)
    }

    /// Parses what follows the key of BF.RESERVE. Unknown options are ignored.
    pub(crate) fn of_reserve(arguments: &[&[u8]]) -> Result<Self> {
        let [error_rate, capacity, options @ ..] = arguments else { return Err(arity("reserve")) };
        if options.len() > 3 {
            return Err(arity("reserve"));
        }
        let error_rate = parse_float(error_rate).ok_or(CommandError::text("ERR bad error rate"))?;
        let error_rate = capped(error_rate).ok_or(CommandError::text(
            "ERR error rate must be in the range (0.000000, 1.000000)",
        ))?;
        let capacity = parse_integer(capacity).ok_or(CommandError::text("ERR bad capacity"))?;
        if !CAPACITIES.contains(&capacity) {
            return Err(CommandError::text("ERR capacity must be in the range [1, 1073741824]"));
        }
        let is_nonscaling = options.iter().any(|option| is_word(option, "NONSCALING"));
        let parameters = Self { capacity, error_rate, is_nonscaling, ..Self::DEFAULT };
        let Some(at) = options.iter().position(|option| is_word(option, "EXPANSION")) else {
            return Ok(parameters);
        };
        let expansion = options.get(at + 1).ok_or(CommandError::text("ERR no expansion"))?;
        match parse_integer(expansion).ok_or(CommandError::text("ERR bad expansion"))? {
            expansion if expansion != 0 && is_nonscaling => {
                Err(CommandError::text("Nonscaling filters cannot expand"))
            }
            expansion if EXPANSIONS.contains(&expansion) => Ok(Self { expansion, ..parameters }),
            _ => Err(CommandError::text("ERR expansion must be in the range [0, 32768]")),
        }
    }
}

/// Items to add.
#[derive(Clone, Copy)]
pub(super) struct Insertion<'a> {
    /// `None` if the filter must exist.
    pub(crate) parameters: Option<Parameters>,
    pub(crate) items: &'a [&'a [u8]],
}

impl<'a> Insertion<'a> {
    pub(crate) fn of_items(items: &'a [&'a [u8]]) -> Self {
        Self { parameters: Some(Parameters::DEFAULT), items }
    }

    /// Parses what follows the key of BF.INSERT. An option is recognized by its first letters.
    pub(crate) fn parse(mut rest: &'a [&'a [u8]]) -> Result<Self> {
        let (mut parameters, mut creates) = (Parameters::DEFAULT, true);
        loop {
            let option = rest.split_off_first().ok_or_else(|| arity("insert"))?;
            let letters = [0, 1, 2].map(|at| option.get(at).map_or(0, u8::to_ascii_uppercase));
            let mut value = || rest.split_off_first().ok_or_else(|| arity("insert"));
            match letters {
                [b'I', ..] => break,
                [b'E', b'R', _] => {
                    let rate = parse_float(value()?).and_then(capped);
                    parameters.error_rate = rate.ok_or(CommandError::text("Bad error rate"))?;
                }
                [b'E', ..] => parameters.expansion = among(value()?, EXPANSIONS, "Bad expansion")?,
                [b'C', ..] => parameters.capacity = among(value()?, CAPACITIES, "Bad capacity")?,
                [b'N', _, b'C'] => creates = false,
                [b'N', ..] => parameters.is_nonscaling = true,
                _ => return Err(CommandError::text("Unknown argument received")),
            }
        }
        match rest {
            [] => Err(arity("insert")),
            items => Ok(Self { parameters: creates.then_some(parameters), items }),
        }
    }
}

fn capped(error_rate: f64) -> Option<f64> {
    (error_rate > 0.0 && error_rate < 1.0).then_some(error_rate.min(ERROR_RATE_MAX))
}

fn among(argument: &[u8], range: RangeInclusive<i64>, error: &'static str) -> Result<i64> {
    parse_integer(argument).filter(|it| range.contains(it)).ok_or(CommandError::text(error))
}

pub(super) fn arity(command: &str) -> CommandError {
    CommandError::Arity(format!("bf.{command}").into())
}
