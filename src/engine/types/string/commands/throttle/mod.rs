//! CL.THROTTLE, the rate limiter of redis-cell and Dragonfly: the generic cell rate algorithm.
//!
//! Each request takes one *interval* of time on credit. The key holds the time at which all credit
//! is paid back, in Unix nanoseconds as with those two, and expires then. A request is refused if
//! it would take the debt beyond `max_burst + 1` intervals. The time is that of the log entry, so
//! all nodes decide alike, and a new leader continues where the old one stopped.

use super::{GROW_FAST, Result};
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{CommandSpec, Docs, Keys};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Deadline;
use crate::engine::types::string::StringValue;
use crate::level::Feature;

const NANOS_PER_MS: u64 = 1_000_000;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Times are in nanoseconds.
struct Rate {
    /// The most requests that may come at once.
    limit: u64,
    interval: u64,
    /// The highest debt. Invariant: the current time plus this fits in an `i64`.
    credit: u64,
}

impl Rate {
    fn parse(max_burst: &[u8], count: &[u8], period: &[u8], now: u64) -> Result<Self> {
        let (limit, count) = (unsigned(max_burst)? + 1, unsigned(count)?);
        let period = unsigned(period)?.checked_mul(NANOS_PER_SECOND);
        let interval = period.and_then(|it| it.checked_div(count));
        let interval = interval.ok_or(CommandError::NotInteger)?;
        let credit = interval.saturating_mul(limit);
        match i64::try_from(now.saturating_add(credit)) {
            _ if interval == 0 => Err(CommandError::text("ERR zero rates are not supported")),
            Ok(_) => Ok(Self { limit, interval, credit }),
            Err(_) => Err(CommandError::NotInteger),
        }
    }
}

fn unsigned(argument: &[u8]) -> Result<u64> {
    u64::try_from(integer(argument)?).map_err(|_| CommandError::NotInteger)
}

/// Rounds up, so that a client that waits this long is not early.
fn seconds(nanos: u64) -> i64 {
    nanos.div_ceil(NANOS_PER_SECOND) as i64
}

fn throttle(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, now) = (arguments[0], context.now_ms.saturating_mul(NANOS_PER_MS));
    let Rate { limit, interval, credit } =
        Rate::parse(arguments[1], arguments[2], arguments[3], now)?;
    let cost = match arguments[4..] {
        [] => interval,
        [quantity] => interval.saturating_mul(unsigned(quantity)?),
        _ => return Err(CommandError::Syntax),
    };
    let paid_at = match context.keyspace.read::<StringValue>(context.database, key)? {
        Some(value) => value.integer().ok_or(CommandError::NotInteger)?.max(0).unsigned_abs(),
        None => 0,
    };
    let mut debt = paid_at.saturating_sub(now);
    let excess = debt.saturating_add(cost).saturating_sub(credit);
    if excess == 0 && cost > 0 {
        debt += cost;
        store(context, key, now + debt);
    }
    // Waiting does not help a request that exceeds the whole credit.
    let retry_after = if excess > 0 && cost <= credit { seconds(excess) } else { -1 };
    let remaining = credit.saturating_sub(debt) / interval;
    context.reply.array(5);
    for number in [(excess > 0).into(), limit as i64, remaining as i64, retry_after, seconds(debt)]
    {
        context.reply.integer(number);
    }
    Ok(())
}

fn store(context: &mut Context<'_>, key: &[u8], paid_at: u64) {
    let (mut digits, deadline) =
        (itoa::Buffer::new(), Deadline::At(paid_at.div_ceil(NANOS_PER_MS)));
    let digits = digits.format(paid_at).as_bytes();
    context.keyspace.store_string(context.database, key, digits, deadline);
    context.notify(EventClasses::STRING, "set", key);
    context.notify(EventClasses::GENERIC, "expire", key);
}

#[rustfmt::skip]
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("cl.throttle", -5, GROW_FAST, Keys::FIRST, throttle,
        Docs::new("string", "1.0.0", "O(1)",
            "Takes tokens from a rate limit, and reports whether that has failed."))
        .takes("key:key#0 max-burst:integer count:integer period:integer quantity:integer?")
        .notifies(&["set", "expire"]).since(Feature::Throttle.level())
        .costs(Plain).sends(Journaled).samples(&["k 999 1 60", "new 9 10 60 2"]),
];

#[cfg(test)]
mod tests;
