//! PFADD, PFCOUNT and PFMERGE, on strings in Redis's HyperLogLog format.
//!
//! Unlike in Redis, PFCOUNT never writes, because reads are not replicated. It uses the cached
//! estimate in the header if that is valid, but keeps new ones in the node's own cache.

use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::Cost::{Bounded, Product};
use crate::engine::command::Effect::{Verbatim, Whole};
use crate::engine::command::{CommandSpec, Docs, Family, Flags, KeySpec, Keys, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::cost::{measure, value};
use crate::engine::keyspace::Keyspace;
use crate::engine::types::hyperloglog::{self, Corrupted, Union};
use crate::engine::types::string::{Digits, StringValue};
use crate::engine::types::value::{Readable, Value, ValueRef};

const NOT_ONE: CommandError =
    CommandError::text("WRONGTYPE Key is not a valid HyperLogLog string value.");

impl From<Corrupted> for CommandError {
    fn from(_: Corrupted) -> Self {
        Self::text("INVALIDOBJ Corrupted HLL object detected")
    }
}

type Result<T = ()> = std::result::Result<T, CommandError>;

fn estimate(keyspace: &Keyspace, database: u8, key: &[u8]) -> Result<u64> {
    let Some(value) = keyspace.read::<StringValue>(database, key)? else { return Ok(0) };
    let mut digits = Digits::default();
    let bytes = checked(value.head(&mut digits))?;
    Ok(value
        .buffer()
        .map_or_else(|| hyperloglog::estimate(bytes), |it| keyspace.estimates.of(it))?)
}

/// Keeps the estimate of an unchanged string, which gets a new address when borrowed for writing.
fn keep_estimate(keyspace: &Keyspace, database: u8, key: &[u8], count: u64) {
    let string = keyspace.peek(database, key).and_then(|it| StringValue::read(it.value).ok());
    if let Some(buffer) = string.and_then(|it| it.buffer()) {
        keyspace.estimates.insert(buffer, count);
    }
}

fn checked(bytes: &[u8]) -> Result<&[u8]> {
    if hyperloglog::is_one(bytes) { Ok(bytes) } else { Err(NOT_ONE) }
}

/// Returns the HyperLogLog at a key for writing, whether it is new, and its cached estimate. The
/// caller must notify the key's watchers.
fn change_or_create<'a>(
    keyspace: &'a mut Keyspace,
    database: u8,
    key: &[u8],
) -> Result<(&'a mut Vec<u8>, bool, Option<u64>)> {
    let entry = keyspace.peek(database, key);
    let (is_new, mut cached) = (entry.is_none(), None);
    if let Some(entry) = entry {
        let string = StringValue::read(entry.value)?;
        checked(string.head(&mut Digits::default()))?;
        cached = string.buffer().and_then(|it| keyspace.estimates.get(it));
    } else {
        let value = Value::String(StringValue::from_vec(hyperloglog::empty()));
        keyspace.insert(database, key, value);
    }
    let value = keyspace.change_or_create_quietly::<StringValue>(database, key)?;
    Ok((value.bytes_mut(), is_new, cached))
}

fn pfadd(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, elements) = (arguments[0], &arguments[1..]);
    let (bytes, is_new, cached) = change_or_create(context.keyspace, context.database, key)?;
    let mut changed = is_new;
    for element in elements {
        context.request.work.add(hyperloglog::sparse_len(bytes) as u64 / 32);
        changed |= hyperloglog::add(bytes, element)?;
    }
    if changed {
        hyperloglog::invalidate(bytes);
        context.keyspace.tell(context.database, key);
        context.notify(EventClasses::STRING, "pfadd", key);
    } else if let Some(count) = cached {
        keep_estimate(context.keyspace, context.database, key, count);
    }
    context.reply.integer(changed.into());
    Ok(())
}

fn pfcount(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (keyspace, database) = (&*context.keyspace, context.database);
    let estimate = match arguments {
        [key] => estimate(keyspace, database, key)?,
        keys => union(keyspace, database, keys)?.estimate(),
    };
    context.reply.integer(estimate as i64);
    Ok(())
}

fn pfmerge(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    // The destination is also a source.
    let union = union(context.keyspace, context.database, arguments)?;
    let (target, ..) = change_or_create(context.keyspace, context.database, arguments[0])?;
    union.store(target)?;
    context.keyspace.tell(context.database, arguments[0]);
    context.notify(EventClasses::STRING, "pfadd", arguments[0]);
    context.reply.ok();
    Ok(())
}

fn union(keyspace: &Keyspace, database: u8, keys: &[&[u8]]) -> Result<Union> {
    let mut union = Union::default();
    for key in keys {
        if let Some(value) = keyspace.read::<StringValue>(database, key)? {
            union.add(checked(value.head(&mut Digits::default()))?)?;
        }
    }
    Ok(union)
}

/// Each element is looked up by a linear search in a sparse HyperLogLog. PFADD converts one to
/// the dense encoding while it is short, but SET can store any length.
fn pfadd_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let Some(Some(ValueRef::String(string))) =
        (arguments.len() > 1000).then(|| value(context, arguments[0]))
    else {
        return 0;
    };
    match hyperloglog::sparse_len(string.head(&mut Digits::default())) {
        ..4096 => 0,
        _ => (arguments.len() as u64).saturating_mul(string.len() as u64 / 32),
    }
}

/// The cost of reading HyperLogLog registers.
fn registers(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    keys.iter().map(|key| 5 + measure(context, key).1 as u64 / 32).sum()
}

fn pfcount_steps(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    registers(context, keys) + if keys.len() > 1 { 200 } else { 0 }
}

/// Redis's PFCOUNT may write, so clients expect these flags.
const READ_REPLICATED: Flags = Flags::of(&[Flags::READONLY, Flags::MAY_REPLICATE]);
const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);
const GROW_FAST: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST]);

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("hyperloglog", since, complexity, summary)
}

pub(in crate::engine) static FAMILY: Family =
    Family::new(&[COMMANDS], &["PFADD k {} a{} b{} c{} d{} e{} f{} g{} h{} i{} j{} k{} l{}"]);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("pfadd", -2, GROW_FAST, Keys::FIRST, pfadd,
        docs("2.8.9", "O(1) for each element.",
            "Adds elements to a HyperLogLog, creating it if needed."))
        .takes("key:key#0 element:string?*")
        .uses(access::INSERT).notifies(&["pfadd"])
        .costs(Bounded(pfadd_steps)).sends(Verbatim).samples(&["k new", "new 1"]),
    CommandSpec::engine("pfcount", -2, READ_REPLICATED, Keys::ALL, pfcount,
        docs("2.8.9", "O(N) where N is the number of keys.",
            "Estimates the number of distinct elements in HyperLogLogs."))
        .takes("key:key#0*")
        .uses(access::READ_AND_CACHE).costs(Product(pfcount_steps)).samples(&["k"]),
    CommandSpec::engine("pfmerge", -2, GROW, Keys::ALL, pfmerge,
        docs("2.8.9", "O(N) where N is the number of keys.",
            "Stores the union of HyperLogLogs."))
        .takes("destkey:key#0 sourcekey:key#1?*")
        .keys_at(&[KeySpec::at(1, access::READ_INSERT), KeySpec::rest(2, access::READ)]).misses()
        .notifies(&["pfadd"]).costs(Product(|it, args| 1000 + registers(it, args))).sends(Whole)
        .samples(&["k j | PFADD j new"]),
];

#[cfg(test)]
mod tests;
