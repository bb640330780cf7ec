//! JSON numbers and their arithmetic, which gives the same bits on every CPU.

use std::cmp::Ordering;

use super::dialect::{Dialect, Fix};
use crate::engine::base::error::CommandError;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    Integer(i64),
    /// Above `i64::MAX`. It prints as an integer, but counts as a float in arithmetic.
    Unsigned(u64),
    Float(f64),
}

#[derive(Clone, Copy)]
pub(super) enum Operation {
    Add,
    Multiply,
    Raise,
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        i64::try_from(number).map_or(Self::Unsigned(number), Self::Integer)
    }
}

impl Number {
    pub(crate) fn to_f64(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Unsigned(number) => number as f64,
            Self::Float(number) => number,
        }
    }

    /// RedisJSON compares as floats unless both fit an `i64`.
    pub(crate) fn compare(self, other: Self, dialect: Dialect) -> Option<Ordering> {
        if let (Self::Integer(one), Self::Integer(other)) = (self, other) {
            return Some(one.cmp(&other));
        }
        let whole = |number| match number {
            Self::Integer(it) => i128::from(it),
            Self::Unsigned(it) => i128::from(it),
            Self::Float(it) => it as i128,
        };
        // Rounding keeps the order, and can only make large whole numbers look equal.
        match self.to_f64().partial_cmp(&other.to_f64())? {
            Ordering::Equal if !dialect.is_like_redis() => Some(whole(self).cmp(&whole(other))),
            order => Some(order),
        }
    }

    pub(crate) fn apply(
        self,
        operation: Operation,
        operand: Self,
        dialect: Dialect,
    ) -> Result<Self, CommandError> {
        if let (Self::Integer(left), Self::Integer(right)) = (self, operand) {
            let wraps = dialect.lacks(Fix::Overflow);
            let result = match operation {
                Operation::Add if wraps => Some(left.wrapping_add(right)),
                Operation::Multiply if wraps => Some(left.wrapping_mul(right)),
                Operation::Raise if wraps => Some(left.wrapping_pow(right as u32)),
                Operation::Add => left.checked_add(right),
                Operation::Multiply => left.checked_mul(right),
                Operation::Raise => u32::try_from(right).ok().and_then(|it| left.checked_pow(it)),
            };
            return result.map(Self::Integer).ok_or(CommandError::text("ERR numeric overflow"));
        }
        let (left, right) = (self.to_f64(), operand.to_f64());
        let result = match operation {
            Operation::Add => left + right,
            Operation::Multiply => left * right,
            Operation::Raise => libm::pow(left, right),
        };
        match result.is_finite() {
            true => Ok(Self::Float(result)),
            false => Err(CommandError::text("ERR result is not a number")),
        }
    }
}

/// A binary floating-point format of IEEE 754.
#[derive(Clone, Copy)]
pub(super) struct Precision {
    pub(crate) name: &'static str,
    /// The stored bits of the significand.
    fraction_bits: i32,
    exponent_max: i32,
}

impl Precision {
    pub(crate) const HALF: Self = Self { name: "F16", fraction_bits: 10, exponent_max: 15 };
    pub(crate) const BFLOAT: Self = Self { name: "BF16", fraction_bits: 7, exponent_max: 127 };
    pub(crate) const SINGLE: Self = Self { name: "F32", fraction_bits: 23, exponent_max: 127 };
    pub(crate) const DOUBLE: Self = Self { name: "F64", fraction_bits: 52, exponent_max: 1023 };

    /// The nearest number of this format, or `None` if it is out of range.
    pub(crate) fn round(self, number: f64) -> Option<f64> {
        if self.fraction_bits == Self::DOUBLE.fraction_bits {
            return Some(number);
        }
        // RedisJSON rounds twice as well.
        let number = f64::from(number as f32);
        let exponent = libm::ilogb(number).clamp(1 - self.exponent_max, self.exponent_max);
        let unit = libm::ldexp(1.0, exponent - self.fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        (rounded.abs() < libm::ldexp(2.0, self.exponent_max)).then_some(rounded)
    }
}

/// Decodes a number of the format [`Precision::HALF`].
pub(super) fn half(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff));
    let magnitude = match exponent {
        0 => libm::ldexp(fraction, -24),
        0x1f => f64::INFINITY,
        _ => libm::ldexp(1024.0 + fraction, exponent - 25),
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}
