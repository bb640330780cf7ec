//! DUMP and RESTORE, using Redis's serialization format.

use std::borrow::Cow;

use super::Context;
use super::cost;
use crate::base::shared_bytes::SHARED_LEN_MIN;
use crate::engine::base::bytes::{SmallBytes, is_word};
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::rdb::Allowance;
use crate::engine::command::Cost::Linear;
use crate::engine::command::Effect::Whole;
use crate::engine::command::{Categories, CommandSpec, Docs, Flags, Keys, access};
use crate::engine::export::rdb::{self, Loaded, RdbError};
use crate::engine::export::stored::{NO_DICTIONARY, Stored};
use crate::engine::handlers::options::TimeForm;
use crate::engine::keyspace::{Deadline, Unusable};
use crate::engine::types::hash::rdb::check_field_deadlines;
use crate::engine::types::stream;
use crate::engine::types::string::Digits;
use crate::engine::types::string::StringValue;
use crate::engine::types::value::{Value, ValueRef};
use crate::level::{Feature, Level};
use crate::numbers::Millis;

type Result<T = ()> = std::result::Result<T, CommandError>;

fn dump(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Some(entry) = context.keyspace.entry(context.database, arguments[0]) else {
        context.reply.null();
        return Ok(());
    };
    match entry.value {
        ValueRef::String(string) if string.len() >= SHARED_LEN_MIN => {
            let (len, mut digits) = (string.len(), Digits::default());
            let (head, footer) = rdb::around_pieces(len, string.pieces(0..len, &mut digits));
            context.reply.long_string(&head, string, &footer);
        }
        value => {
            context.room().check(entry.dump_bytes())?;
            context.reply.bulk(&match value {
                ValueRef::Stream(it) => stream::rdb::dump(it),
                _ => payload(value, context.keyspace.clock_ms()),
            });
        }
    }
    Ok(())
}

/// The DUMP payload of a value. Fields and members that have expired at `clock_ms` are omitted.
pub(super) fn payload(value: ValueRef<'_>, clock_ms: Millis) -> Vec<u8> {
    if !(1..=clock_ms).contains(&value.field_deadline()) {
        return rdb::dump(value);
    }
    let mut shown = value.to_value();
    remove_due(&mut shown, clock_ms);
    rdb::dump(&shown)
}

/// Removes the expired fields or members of a value. Returns whether that leaves it empty.
fn remove_due(value: &mut Value, clock_ms: Millis) -> bool {
    value.expiring_fields_mut().is_some_and(|fields| {
        fields.remove_due(clock_ms, usize::MAX);
        fields.is_empty()
    })
}

#[derive(Default)]
struct Options {
    replaces: bool,
    keeps_lock: bool,
    is_absolute: bool,
    /// The Unix time ends a TTL or a lease, so it moves with a step of the cluster clock.
    is_lease: bool,
    idle_seconds: Option<u64>,
    use_counter: Option<u8>,
}

impl Options {
    fn parse(mut args: &[&[u8]], level: Level) -> Result<Self> {
        let mut options = Self::default();
        while let [arg, rest @ ..] = args {
            args = rest;
            if is_word(arg, "REPLACE") {
                options.replaces = true;
            } else if is_word(arg, "KEEPLOCK") {
                options.keeps_lock = true;
            } else if is_word(arg, "LEASE") && level.has(Feature::ClockSteps) {
                options.is_lease = true;
            } else if is_word(arg, "ABSTTL") {
                options.is_absolute = true;
            } else if is_word(arg, "IDLETIME")
                && let [seconds, rest @ ..] = rest
                && options.use_counter.is_none()
            {
                let error = CommandError::text("ERR Invalid IDLETIME value, must be >= 0");
                let seconds = u64::try_from(integer(seconds)?).map_err(|_| error)?;
                options.idle_seconds = Some(seconds);
                args = rest;
            } else if is_word(arg, "FREQ")
                && let [count, rest @ ..] = rest
                && options.idle_seconds.is_none()
            {
                let error = CommandError::text("ERR Invalid FREQ value, must be >= 0 and <= 255");
                let count = u8::try_from(integer(count)?).map_err(|_| error)?;
                options.use_counter = Some(count);
                args = rest;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

fn restore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    restore_within(context, arguments, Ok(Allowance::of(context.room().bytes())))
}

/// A lack of `allowance` matters only if the key is to be written.
pub(super) fn restore_within(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    allowance: Result<Allowance>,
) -> Result {
    let (key, payload) = (arguments[0], arguments[2]);
    let options = Options::parse(&arguments[3..], context.level)?;
    let is_lock = || {
        context.replicated.locks.grants().contains_key(&(context.database, SmallBytes::new(key)))
    };
    let replaces = options.replaces && !(options.keeps_lock && is_lock());
    if !replaces && context.keyspace.peek(context.database, key).is_some() {
        return Err(CommandError::text("BUSYKEY Target key name already exists."));
    }
    let Ok(ttl_ms) = u64::try_from(integer(arguments[1])?) else {
        return Err(CommandError::text("ERR Invalid TTL value, must be >= 0"));
    };
    let mut value = load(context, payload, allowance?)?;
    check_field_deadlines(&value)?;
    context.mark_decoded(&mut value);
    context.request.work.add_result(value.view().element_count(), 0);
    let deadline = match ttl_ms {
        0 => Deadline::Clear,
        at_ms if options.is_absolute && options.is_lease => Deadline::At(at_ms),
        at_ms if options.is_absolute => context.deadline(TimeForm::UnixMillis, at_ms),
        ttl_ms => {
            let at_ms = context.now_ms + ttl_ms;
            i64::try_from(at_ms).map_err(|_| CommandError::InvalidExpire("restore"))?;
            Deadline::At(at_ms)
        }
    };
    let clock_ms = context.keyspace.clock_ms();
    let is_over = remove_due(&mut value, clock_ms);
    let is_due = deadline.time().is_some_and(|at_ms| at_ms <= clock_ms);
    let old_type = context.keyspace.overwritten_type(context.database, key);
    // Remove the old value first, so that the key counts as new.
    let is_removed = context.keyspace.remove(context.database, key);
    if !is_due && !is_over {
        context.keyspace.store(context.database, key, value, deadline);
        context.notify(EventClasses::GENERIC, "restore", key);
        context.keyspace.notify_overwritten(context.database, key, old_type);
    } else if is_removed {
        context.notify(EventClasses::GENERIC, "del", key);
    }
    if let Some(seconds) = options.idle_seconds {
        context.keyspace.set_idle_seconds(context.database, key, seconds);
    }
    if let Some(counter) = options.use_counter {
        context.keyspace.set_use_counter(context.database, key, counter);
    }
    context.reply.ok();
    Ok(())
}

fn load(context: &mut Context<'_>, payload: &[u8], allowance: Allowance) -> Result<Value> {
    if Stored::is_type_of(payload)
        && context.level.has(Feature::StoredPayloads)
        && let Some(stored) = Stored::decode(payload)
    {
        let adopted = context.keyspace.adopt(context.database, stored, allowance.room);
        return adopted.map_err(|error| match error {
            Unusable::NoDictionary => CommandError::text(NO_DICTIONARY),
            Unusable::Invalid => BAD_FORMAT,
            Unusable::TooLarge => CommandError::OverBudget,
        });
    }
    let loaded = rdb::load_allowing(payload, allowance).map_err(|error| match error {
        RdbError::Footer => CommandError::text("ERR DUMP payload version or checksum are wrong"),
        RdbError::Format => BAD_FORMAT,
        RdbError::TooLarge => CommandError::OverBudget,
    })?;
    Ok(match loaded {
        Loaded::String(Cow::Borrowed(bytes)) => Value::String(context.keyspace.string_of(bytes)),
        Loaded::String(Cow::Owned(bytes)) => Value::String(StringValue::from_shared(bytes.into())),
        Loaded::Other(value) => value,
    })
}

const BAD_FORMAT: CommandError = CommandError::text("ERR Bad data format");
const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);
const COST: &str = "O(N) where N is the number of elements and bytes.";

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("dump", 2, Flags::READONLY, Keys::FIRST, dump,
        Docs::new("generic", "2.6.0", COST, "Serialises a value for RESTORE."))
        .takes("key:key#0")
        .varies().costs(Linear(|it, args| cost::pass(it, args[0]))).samples(&["k"]),
    CommandSpec::engine("restore", -4, GROW, Keys::FIRST, restore,
        Docs::new("generic", "2.6.0", COST, "Creates a key from a DUMP payload."))
        .takes("key:key#0 ttl:integer serialized-value:string replace:token?^3.0.0='REPLACE' \
            absttl:token?^5.0.0='ABSTTL' seconds:integer?^5.0.0='IDLETIME' \
            frequency:integer?^5.0.0='FREQ'")
        .uses(access::OVERWRITE).in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .notifies(&["restore", "del"])
        .amplifies()
        .costs(Linear(|_, args| cost::restore(args[2]))).sends(Whole).samples(&["new 0 <dump>"]),
];

#[cfg(test)]
mod tests;
