//! CL.THROTTLE, the rate limiter of redis-cell and Dragonfly: the generic cell rate algorithm.
//!
//! Each token takes one *interval* of time on credit. The key holds the time at which all credit is
//! paid back, and expires then. A request is refused if it would take the debt beyond
//! `max_burst + 1` intervals. The time is that of the log entry, so all nodes decide alike, and a
//! new leader continues where the old one stopped.
//!
//! The value is `time count interval`: the Unix time in ticks, and the [`Rate`]. With the rate, a
//! debt is a number of tokens, which stays the same if the next call has another rate. Version 0.5,
//! redis-cell and Dragonfly store only the time, in nanoseconds.
//!
//! Once the cluster clock has stepped, the value ends in `@` and the sum of the steps so far, in
//! milliseconds. That lets a debt keep its length across later steps, like the key's TTL.

use super::{GROW_FAST, Result};
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::{self, integer};
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{CommandSpec, Docs, Keys};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Deadline;
use crate::engine::types::string::{Digits, StringValue};
use crate::level::Feature;

const NANOS_PER_MS: u128 = 1_000_000;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The latest time that a limiter can hold, which is in the year 2262.
const NANOS_MAX: u128 = i64::MAX as u128;

/// Enough for any time and rate.
const VALUE_BYTES_MAX: usize = 100;

/// `count` tokens in `interval` nanoseconds. Time is measured in *ticks* of `1 / count`
/// nanoseconds, so one token takes exactly `interval` ticks.
///
/// Invariant: both are positive and fit in 64 bits.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Rate {
    count: u128,
    interval: u128,
}

impl Rate {
    fn parse(count: &[u8], period: &[u8]) -> Result<Self> {
        let (count, period) = (unsigned(count)?, unsigned(period)?.checked_mul(NANOS_PER_SECOND));
        let period = period.filter(|_| count > 0).ok_or(CommandError::NotInteger)?;
        // Most intervals are whole nanoseconds, which make a shorter value.
        match if period.is_multiple_of(count) { (1, period / count) } else { (count, period) } {
            (_, 0) => Err(CommandError::text("ERR zero rates are not supported")),
            (count, interval) => Ok(Self { count: count.into(), interval: interval.into() }),
        }
    }

    /// Rounds up, so that a client that waits this long is not early.
    fn seconds(self, ticks: u128) -> i64 {
        ticks.div_ceil(self.count * u128::from(NANOS_PER_SECOND)) as i64
    }

    /// The longest debt that can start at `now`, which is in nanoseconds.
    fn debt_max(self, now: u128) -> u128 {
        (NANOS_MAX - now) * self.count
    }

    /// The debt for as many tokens as `debt` is at the old rate.
    fn converted(self, debt: u128, old: Self) -> u128 {
        if old == self {
            return debt;
        }
        let fraction = debt % old.interval * self.interval / old.interval;
        (debt / old.interval).saturating_mul(self.interval).saturating_add(fraction)
    }
}

fn unsigned(argument: &[u8]) -> Result<u64> {
    u64::try_from(integer(argument)?).map_err(|_| CommandError::NotInteger)
}

/// The text of a value, which is written from its end.
struct Text {
    bytes: [u8; VALUE_BYTES_MAX],
    start: usize,
}

impl Text {
    /// What follows the time.
    #[inline(always)]
    fn of_rate(rate: Rate, steps_ms: i64) -> Self {
        let mut text = Self { bytes: [b' '; _], start: VALUE_BYTES_MAX };
        if steps_ms != 0 {
            text.put(itoa::Buffer::new().format(steps_ms).as_bytes());
            text.put(b"@");
        }
        for number in [rate.interval, rate.count] {
            text.prepend(number);
            text.start -= 1;
        }
        text
    }

    #[inline(always)]
    fn put(&mut self, bytes: &[u8]) {
        self.start -= bytes.len();
        self.bytes[self.start..][..bytes.len()].copy_from_slice(bytes);
    }

    #[inline(always)]
    fn prepend(&mut self, number: u128) {
        match u64::try_from(number) {
            Ok(digit @ 0..10) => self.put(&[b'0' + digit as u8]),
            Ok(narrow) => self.put(itoa::Buffer::new().format(narrow).as_bytes()),
            Err(_) => self.put(itoa::Buffer::new().format(number).as_bytes()),
        }
    }

    fn as_bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

/// Returns the stored time and rate, and how far the clock has stepped since. Parses only the time
/// if the rest has not changed. `steps_ms` is the sum of all steps, or `None` below level 9.
#[inline]
fn decode_expecting(
    text: &[u8],
    rate: Rate,
    suffix: &Text,
    steps_ms: Option<i64>,
) -> Option<(u128, Rate, i64)> {
    if let Some(time) = text.strip_suffix(suffix.as_bytes()).and_then(number::unsigned) {
        return Some((time.into(), rate, 0));
    }
    let mark = steps_ms.and_then(|_| text.iter().take(VALUE_BYTES_MAX).position(|it| *it == b'@'));
    let (text, old_steps_ms) = match mark {
        Some(at) => (&text[..at], integer(&text[at + 1..]).ok()?),
        None => (text, 0),
    };
    let (time, rate) = decode(text)?;
    Some((time, rate, steps_ms.unwrap_or(0).saturating_sub(old_steps_ms)))
}

/// The time in nanoseconds without a step of `step_ms`, as far as the key's deadline has moved.
///
/// Neither is enough alone. The value may come from another shard or cluster, which had other
/// steps, and EXPIRE and `max-ttl` also separate the deadline from `paid_at`.
#[cold]
fn before_step(context: &Context<'_>, key: &[u8], step_ms: i64, paid_at: u128, rate: Rate) -> u128 {
    let now = u128::from(context.now_ms) * NANOS_PER_MS;
    let deadline_ms = context.keyspace.peek(context.database, key).map_or(0, |it| it.deadline_ms);
    let moved_ms = i128::from(deadline_ms) - paid_at.div_ceil(rate.count * NANOS_PER_MS) as i128;
    let moved_ms = moved_ms.clamp(step_ms.min(0).into(), step_ms.max(0).into());
    now.saturating_add_signed(-moved_ms * NANOS_PER_MS as i128).min(NANOS_MAX)
}

/// Parses a value that includes its rate.
fn decode(text: &[u8]) -> Option<(u128, Rate)> {
    let text = Some(text).filter(|it| it.len() <= VALUE_BYTES_MAX)?;
    // The rate is shorter than the time, so this looks at fewer bytes than a search from the start.
    let mut numbers = text.rsplitn(3, |byte| *byte == b' ').map(|digits| {
        // Parsing 128 bits is slow, and rarely needed.
        number::unsigned(digits)
            .map(u128::from)
            .or_else(|| str::from_utf8(digits).ok()?.parse().ok())
    });
    let mut positive = || numbers.next()?.filter(|it| (1..=u64::MAX.into()).contains(it));
    let rate = Rate { interval: positive()?, count: positive()? };
    Some((numbers.next()??, rate))
}

fn throttle(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, now) = (arguments[0], (u128::from(context.now_ms) * NANOS_PER_MS).min(NANOS_MAX));
    let limit = unsigned(arguments[1])? + 1;
    let rate = Rate::parse(arguments[2], arguments[3])?;
    let credit = rate.interval * u128::from(limit);
    let limit = i64::try_from(limit).ok().filter(|_| credit <= rate.debt_max(now));
    let limit = limit.ok_or(CommandError::NotInteger)?;
    let quantity = match arguments[4..] {
        [] => 1,
        [quantity] => integer(quantity)?,
        _ => return Err(CommandError::Syntax),
    };
    let stored = context.keyspace.read::<StringValue>(context.database, key)?;
    let steps_ms =
        context.level.has(Feature::ClockSteps).then(|| context.keyspace.steps.offset_ms());
    let mut digits = Digits::default();
    let mut text = Text::of_rate(rate, steps_ms.unwrap_or(0));
    let (old_debt, is_new_rate) = match stored {
        None => (0, false),
        Some(value)
            if let Some((paid_at, old, step_ms)) =
                decode_expecting(value.head(&mut digits), rate, &text, steps_ms) =>
        {
            let then = match step_ms {
                0 => now,
                _ => before_step(context, key, step_ms, paid_at, old),
            };
            let debt = rate.converted(paid_at.saturating_sub(then * old.count), old);
            (debt.min(rate.debt_max(now)), old != rate)
        }
        Some(value) => {
            let paid_at = value.integer().ok_or(CommandError::NotInteger)?.max(0) as u128;
            let debt = paid_at.saturating_sub(now) * rate.count;
            // Its rate is unknown, and may have been far lower.
            (debt.min(credit), true)
        }
    };
    let cost = rate.interval * u128::from(quantity.unsigned_abs());
    let (debt, excess) = match (old_debt + cost).saturating_sub(credit) {
        _ if quantity < 0 => (old_debt.saturating_sub(cost), 0),
        0 => (old_debt + cost, 0),
        excess => (old_debt, excess),
    };
    // Even a refused call changes the rate, or its retry would come too early.
    if debt > 0 && (debt != old_debt || is_new_rate) {
        store(context, key, now * rate.count + debt, rate, &mut text);
    } else if debt != old_debt {
        context.keyspace.remove(context.database, key);
        context.notify(EventClasses::GENERIC, "del", key);
    }
    // Waiting does not help a request that exceeds the whole credit.
    let retry_after = if excess > 0 && cost <= credit { rate.seconds(excess) } else { -1 };
    let remaining = credit.saturating_sub(debt) / rate.interval;
    context.reply.array(5);
    for number in [(excess > 0).into(), limit, remaining as i64, retry_after, rate.seconds(debt)] {
        context.reply.integer(number);
    }
    Ok(())
}

fn store(context: &mut Context<'_>, key: &[u8], paid_at: u128, rate: Rate, text: &mut Text) {
    text.prepend(paid_at);
    let deadline = Deadline::At(paid_at.div_ceil(rate.count * NANOS_PER_MS) as u64);
    context.keyspace.store_string(context.database, key, text.as_bytes(), deadline);
    context.notify(EventClasses::STRING, "set", key);
    context.notify(EventClasses::GENERIC, "expire", key);
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("cl.throttle", -5, GROW_FAST, Keys::FIRST, throttle,
        Docs::new("string", "1.0.0", "O(1)",
            "Takes tokens from a rate limit, and reports whether that has failed."))
        .takes("key:key#0 max-burst:integer count:integer period:integer quantity:integer?")
        .notifies(&["set", "expire", "del"])
        .costs(Plain).sends(Journaled)
        .samples(&["k 999 1 60", "new 9 10 60 2", "new 9 1 60 -1 | CL.THROTTLE new 9 1 60"]),
];

#[cfg(test)]
mod tests;
