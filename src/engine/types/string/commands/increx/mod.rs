//! INCREX: increments a number within bounds and sets the key's TTL. Meant for rate limits, quotas
//! and inventory.

use std::borrow::Cow;

use super::cost;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::long_double::LongDouble;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::engine::command::Cost::Linear;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{CommandSpec, Docs, Flags, Keys};
use crate::engine::handlers::Context;
use crate::engine::handlers::options::TimeForm;
use crate::engine::keyspace::Deadline;
use crate::engine::types::string::{Digits, StringRef, StringValue};
use crate::engine::types::value::Value;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// An integer or floating-point type.
trait Number: Copy + PartialOrd {
    const ZERO: Self;
    /// The minimum and maximum values, which are the default bounds.
    const LEAST: Self;
    const MOST: Self;
    /// The end of the error message for an invalid number.
    const INVALID: &'static str;
    /// The error for a difference that is out of range.
    const TOO_FAR: CommandError;
    const EVENT: &'static str;

    fn parse(text: &[u8]) -> Option<Self>;
    fn is_finite(self) -> bool;
    /// The sum, or `None` if it is out of range.
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Option<Self>;
    fn to_value(self) -> Value;
    fn write(self, reply: &mut Reply);

    /// Parses a number. `name` identifies it in errors.
    fn read(name: &str, text: &[u8]) -> Result<Self> {
        let invalid = || CommandError::Text(Cow::Owned(format!("ERR {name} {}", Self::INVALID)));
        Self::parse(text).ok_or_else(invalid)
    }
}

impl Number for i64 {
    const ZERO: Self = 0;
    const LEAST: Self = Self::MIN;
    const MOST: Self = Self::MAX;
    const INVALID: &'static str = "is not an integer or out of range";
    const TOO_FAR: CommandError = CommandError::text("ERR applied increment would overflow");
    const EVENT: &'static str = "incrby";

    fn parse(text: &[u8]) -> Option<Self> {
        parse_integer(text)
    }

    fn is_finite(self) -> bool {
        true
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.checked_sub(other)
    }

    fn to_value(self) -> Value {
        Value::String(StringValue::from_integer(self))
    }

    fn write(self, reply: &mut Reply) {
        reply.integer(self);
    }
}

impl Number for LongDouble {
    const ZERO: Self = Self::ZERO;
    const LEAST: Self = Self::MAX.negated();
    const MOST: Self = Self::MAX;
    const INVALID: &'static str = "is not a valid float";
    const TOO_FAR: CommandError = CommandError::text("ERR applied increment would be Infinity");
    const EVENT: &'static str = "incrbyfloat";

    fn parse(text: &[u8]) -> Option<Self> {
        Self::parse(text)
    }

    fn is_finite(self) -> bool {
        !self.is_infinite()
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.finite_sum(&other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.finite_sum(&other.negated())
    }

    fn to_value(self) -> Value {
        Value::string(self.to_string().as_bytes())
    }

    fn write(self, reply: &mut Reply) {
        reply.double_text(self.to_string().as_bytes());
    }
}

#[derive(Clone, Copy)]
enum Amount {
    Integer(i64),
    Float(LongDouble),
}

/// How the key's TTL changes.
#[derive(Clone, Copy)]
enum End<'a> {
    Kept,
    Removed,
    Set(TimeForm, &'a [u8]),
}

struct Options<'a> {
    amount: Option<Amount>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// Clamp a result that would cross a bound. Otherwise the value is left unchanged.
    saturates: bool,
    end: End<'a>,
    /// Set a TTL only if the key has none.
    only_without_deadline: bool,
}

impl<'a> Options<'a> {
    /// Parses the options. Each may be given once.
    fn parse(mut args: &[&'a [u8]]) -> Result<Self> {
        let mut options = Self {
            amount: None,
            lower: None,
            upper: None,
            saturates: false,
            end: End::Kept,
            only_without_deadline: false,
        };
        while let [arg, rest @ ..] = args {
            args = rest;
            let keeps = matches!(options.end, End::Kept);
            if is_word(arg, "SATURATE") && !options.saturates {
                options.saturates = true;
            } else if is_word(arg, "PERSIST") && keeps && !options.only_without_deadline {
                options.end = End::Removed;
            } else if is_word(arg, "ENX")
                && !options.only_without_deadline
                && !matches!(options.end, End::Removed)
            {
                options.only_without_deadline = true;
            } else if let [argument, rest @ ..] = args {
                args = rest;
                options.take(arg, argument)?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if options.only_without_deadline && matches!(options.end, End::Kept) {
            options.check_bounds()?;
            return Err(CommandError::text("ERR ENX flag requires an expiration"));
        }
        Ok(options)
    }

    /// Parses an option that takes a value.
    fn take(&mut self, arg: &[u8], argument: &'a [u8]) -> Result {
        if is_word(arg, "BYINT") && self.amount.is_none() {
            self.amount = Some(Amount::Integer(i64::read("Increment", argument)?));
        } else if is_word(arg, "BYFLOAT") && self.amount.is_none() {
            let amount = LongDouble::read("Increment", argument)?;
            if amount.is_infinite() {
                return Err(CommandError::text("ERR BYFLOAT increment cannot be Infinity"));
            }
            self.amount = Some(Amount::Float(amount));
        } else if is_word(arg, "LBOUND") && self.lower.is_none() {
            self.lower = Some(argument);
        } else if is_word(arg, "UBOUND") && self.upper.is_none() {
            self.upper = Some(argument);
        } else if let Some(form) = TimeForm::of_option(arg)
            && matches!(self.end, End::Kept)
        {
            self.end = End::Set(form, argument);
        } else {
            return Err(CommandError::Syntax);
        }
        Ok(())
    }

    fn check_bounds(&self) -> Result {
        match self.amount {
            Some(Amount::Float(_)) => self.bounds::<LongDouble>().map(drop),
            _ => self.bounds::<i64>().map(drop),
        }
    }

    fn bounds<N: Number>(&self) -> Result<(N, N)> {
        let lower = self.lower.map_or(Ok(N::LEAST), |text| N::read("LBOUND", text))?;
        let upper = self.upper.map_or(Ok(N::MOST), |text| N::read("UBOUND", text))?;
        if lower > upper {
            return Err(CommandError::text("ERR LBOUND can't be greater than UBOUND"));
        }
        Ok((lower, upper))
    }
}

fn increx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let options = Options::parse(&arguments[1..])?;
    match options.amount {
        Some(Amount::Float(amount)) => add(context, arguments[0], amount, &options),
        Some(Amount::Integer(amount)) => add(context, arguments[0], amount, &options),
        None => add(context, arguments[0], 1, &options),
    }
}

/// Increments the number, and replies with the result and the applied difference. If a bound
/// prevents any change, neither the key nor its TTL is modified.
fn add<N: Number>(
    context: &mut Context<'_>,
    key: &[u8],
    amount: N,
    options: &Options<'_>,
) -> Result {
    let (lower, upper) = options.bounds::<N>()?;
    let at_ms = match options.end {
        End::Set(form, time) => Some(form.deadline(time, context.now_ms, "increx")?),
        End::Kept | End::Removed => None,
    };
    let value = context.keyspace.read::<StringValue>(context.database, key)?;
    let read = |value: StringRef<'_>| N::read("value", value.head(&mut Digits::default()));
    let old = value.map_or(Ok(N::ZERO), read)?;
    if !old.is_finite() {
        return Err(CommandError::text("ERR value cannot be Infinity"));
    }
    let sum = old.plus(amount);
    let bound = match sum {
        None if amount >= N::ZERO => Some(upper),
        None => Some(lower),
        Some(sum) if sum > upper => Some(upper),
        Some(sum) if sum < lower => Some(lower),
        Some(_) => None,
    };
    let number = match bound {
        Some(_) if !options.saturates => {
            context.reply.array(2);
            old.write(context.reply);
            N::ZERO.write(context.reply);
            return Ok(());
        }
        bound => bound.or(sum).unwrap_or(old),
    };
    let added = number.minus(old).ok_or(N::TOO_FAR)?;
    context.reply.array(2);
    number.write(context.reply);
    added.write(context.reply);
    store(context, key, number, at_ms, options);
    Ok(())
}

fn store<N: Number>(
    context: &mut Context<'_>,
    key: &[u8],
    number: N,
    at_ms: Option<u64>,
    options: &Options<'_>,
) {
    let entry = context.keyspace.peek(context.database, key);
    let is_volatile = entry.is_some_and(|entry| entry.deadline_ms != 0);
    let at_ms = at_ms.filter(|_| !(options.only_without_deadline && is_volatile));
    if at_ms.is_some_and(|at_ms| at_ms <= context.keyspace.clock_ms()) {
        if context.keyspace.remove(context.database, key) {
            context.notify(EventClasses::GENERIC, "del", key);
        }
        return;
    }
    let deadline = match (at_ms, options.end) {
        (Some(at_ms), End::Set(form, _)) => context.deadline(form, at_ms),
        (_, End::Removed) => Deadline::Clear,
        _ => Deadline::Keep,
    };
    context.keyspace.store(context.database, key, number.to_value(), deadline);
    context.keyspace.drop_events(EventClasses::OVERWRITTEN);
    context.notify(EventClasses::STRING, N::EVENT, key);
    match deadline {
        Deadline::At(_) | Deadline::Absolute(_) => {
            context.notify(EventClasses::GENERIC, "expire", key)
        }
        Deadline::Clear if is_volatile => context.notify(EventClasses::GENERIC, "persist", key),
        _ => {}
    }
}

const GROW_FAST: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST]);

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("increx", -2, GROW_FAST, Keys::FIRST, increx,
        Docs::new("string", "8.8.0", "O(1)",
            "Increments a number within bounds, and sets its TTL."))
        .takes("key:key#0 increment:oneof?(increment:double='BYFLOAT' increment:integer='BYINT') \
            saturate:token?='SATURATE' lowerbound:string?='LBOUND' upperbound:string?='UBOUND' \
            expiration:oneof?(seconds:integer='EX' milliseconds:integer='PX' \
            unix-time-seconds:time='EXAT' unix-time-milliseconds:time='PXAT' \
            persist:token='PERSIST') enx:token?='ENX'")
        .notifies(&["incrby", "incrbyfloat", "expire", "persist", "del"])
        .costs(Linear(cost::increx)).sends(Journaled).samples(&["k EX 5"]),
];

#[cfg(test)]
mod tests;
