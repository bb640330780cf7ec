//! Hash commands.

mod effects;
pub(crate) mod field_expiry;

use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::long_double::LongDouble;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::Cost::{Linear, Metered, Plain};
use crate::engine::command::Effect::{Parts, Verbatim};
use crate::engine::command::batch::Arguments;
use crate::engine::command::{CommandSpec, Docs, Family, Flags, Keys, Members, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::collection::{
    Matches, Picks, ScanOptions, begin_scan, notify_if_gone, parse_cursor,
};
use crate::engine::handlers::cost;
use crate::engine::handlers::cursor::CursorTag;
use crate::engine::types::hash::View;
use crate::engine::types::string::commands::cost::floats;

type Result<T = ()> = std::result::Result<T, CommandError>;

fn read<'a>(context: &'a Context<'_>, key: &[u8]) -> Result<Option<View<'a>>> {
    context.keyspace.read_hash(context.database, key)
}

/// Sets all fields, and counts the new ones.
fn set_fields(context: &mut Context<'_>, arguments: &[&[u8]], name: &'static str) -> Result<usize> {
    if arguments.len().is_multiple_of(2) {
        return Err(CommandError::Arity(name.into()));
    }
    let added = context.keyspace.change_or_create_hash(context.database, arguments[0], |hash| {
        hash.set_all(&arguments[1..])
    })?;
    let fields = arguments[1..].chunks_exact(2).map(|pair| pair[0]);
    context.notify_fields(EventClasses::HASH, "hset", arguments[0], fields);
    Ok(added)
}

fn hset(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let added = set_fields(context, arguments, "hset")?;
    context.reply.count(added);
    Ok(())
}

fn hmset(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_fields(context, arguments, "hmset")?;
    context.reply.ok();
    Ok(())
}

fn hsetnx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if read(context, arguments[0])?.is_some_and(|hash| hash.contains(arguments[1])) {
        context.reply.integer(0);
        return Ok(());
    }
    context.keyspace.change_or_create_hash(context.database, arguments[0], |hash| {
        hash.set(arguments[1], arguments[2])
    })?;
    context.notify_fields(EventClasses::HASH, "hset", arguments[0], [arguments[1]]);
    context.reply.integer(1);
    Ok(())
}

fn write_value(reply: &mut Reply, value: Option<&[u8]>) {
    match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    }
}

fn hget(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hash = context.keyspace.read_hash(context.database, arguments[0])?;
    write_value(context.reply, hash.and_then(|hash| hash.get(arguments[1])));
    Ok(())
}

fn hmget(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hash = context.keyspace.read_hash(context.database, arguments[0])?;
    context.reply.array(arguments.len() - 1);
    for field in &arguments[1..] {
        write_value(context.reply, hash.and_then(|hash| hash.get(field)));
    }
    Ok(())
}

fn hgetall(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hash = context.keyspace.read_hash(context.database, arguments[0])?;
    context.reply.map(hash.map_or(0, |hash| hash.len()));
    for (field, value) in hash.into_iter().flat_map(|hash| hash.iter()) {
        context.reply.bulk(field);
        context.reply.bulk(value);
    }
    Ok(())
}

fn hkeys(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hash = context.keyspace.read_hash(context.database, arguments[0])?;
    context.reply.array(hash.map_or(0, |hash| hash.len()));
    hash.into_iter().flat_map(|hash| hash.iter()).for_each(|(field, _)| context.reply.bulk(field));
    Ok(())
}

fn hvals(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hash = context.keyspace.read_hash(context.database, arguments[0])?;
    context.reply.array(hash.map_or(0, |hash| hash.len()));
    hash.into_iter().flat_map(|hash| hash.iter()).for_each(|(_, value)| context.reply.bulk(value));
    Ok(())
}

fn hlen(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let len = read(context, arguments[0])?.map_or(0, |hash| hash.len());
    context.reply.count(len);
    Ok(())
}

fn hstrlen(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let value = read(context, arguments[0])?.and_then(|hash| hash.get(arguments[1]));
    let len = value.map_or(0, <[u8]>::len);
    context.reply.count(len);
    Ok(())
}

fn hexists(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let is_there = read(context, arguments[0])?.is_some_and(|hash| hash.contains(arguments[1]));
    context.reply.integer(i64::from(is_there));
    Ok(())
}

fn hdel(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, fields) = (arguments[0], &arguments[1..]);
    let hash = read(context, key)?;
    // If no field is removed, WATCH must not see a change.
    if !hash.is_some_and(|hash| fields.iter().any(|field| hash.contains(field))) {
        context.reply.integer(0);
        return Ok(());
    }
    let mut removed = Arguments::new();
    context.keyspace.change_hash(context.database, key, |hash| {
        removed.extend(fields.iter().copied().filter(|field| hash.remove(field)));
    })?;
    context.reply.count(removed.len());
    context.notify_fields(EventClasses::HASH, "hdel", key, removed);
    notify_if_gone(context, key);
    Ok(())
}

fn hincrby(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let [key, field, increment] = *arguments else {
        return Err(CommandError::Arity("hincrby".into()));
    };
    let increment = integer(increment)?;
    let old = match read(context, key)?.and_then(|hash| hash.get(field)) {
        Some(value) => {
            parse_integer(value).ok_or(CommandError::text("ERR hash value is not an integer"))?
        }
        None => 0,
    };
    let sum = old.checked_add(increment).ok_or(CommandError::Overflow)?;
    context.keyspace.change_or_create_hash(context.database, key, |hash| {
        hash.set_value(field, itoa::Buffer::new().format(sum).as_bytes())
    })?;
    context.notify_fields(EventClasses::HASH, "hincrby", key, [field]);
    context.reply.integer(sum);
    Ok(())
}

fn hincrbyfloat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let [key, field, increment] = *arguments else {
        return Err(CommandError::Arity("hincrbyfloat".into()));
    };
    let zero = LongDouble::parse(b"0").expect("invariant: zero is a number");
    let increment = LongDouble::parse(increment)
        .ok_or(CommandError::NotFloat)?
        .finite_sum(&zero)
        .ok_or(CommandError::text("ERR value is NaN or Infinity"))?;
    let old = match read(context, key)?.and_then(|hash| hash.get(field)) {
        Some(value) => {
            LongDouble::parse(value).ok_or(CommandError::text("ERR hash value is not a float"))?
        }
        None => zero,
    };
    let sum = old
        .finite_sum(&increment)
        .ok_or(CommandError::text("ERR increment would produce NaN or Infinity"))?
        .to_string();
    context.keyspace.change_or_create_hash(context.database, key, |hash| {
        hash.set_value(field, sum.as_bytes())
    })?;
    context.notify_fields(EventClasses::HASH, "hincrbyfloat", key, [field]);
    context.reply.bulk(sum.as_bytes());
    Ok(())
}

fn hrandfield(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    let Some(count) = arguments.get(1) else {
        let hash = context.keyspace.read_hash(context.database, key)?;
        let pick = hash.and_then(|hash| hash.at(context.random.below(hash.len())));
        write_value(context.reply, pick.map(|(field, _)| field));
        return Ok(());
    };
    let picks = Picks::parse(count)?;
    let with_values = match arguments[2..] {
        [] => false,
        [word] if is_word(word, "WITHVALUES") => true,
        _ => return Err(CommandError::Syntax),
    };
    if with_values {
        Picks::parse_pairs(count)?;
    }
    let Some(hash) = context.keyspace.read_hash(context.database, key)? else {
        context.reply.array(0);
        return Ok(());
    };
    let indices = picks.draw(context.random, hash.len());
    let live = hash.live_positions();
    let at = |index: usize| hash.stored().at(live.get(index)?);
    let (count, pairs) = (indices.len(), indices.filter_map(at));
    let reply = &mut *context.reply;
    match (with_values, reply.protocol) {
        (false, _) => {
            reply.array(count);
            pairs.for_each(|(field, _)| reply.bulk(field));
        }
        (true, Protocol::Resp2) => {
            reply.array(count * 2);
            pairs.for_each(|(field, value)| {
                reply.bulk(field);
                reply.bulk(value);
            });
        }
        (true, Protocol::Resp3) => {
            reply.array(count);
            pairs.for_each(|(field, value)| {
                reply.array(2);
                reply.bulk(field);
                reply.bulk(value);
            });
        }
    }
    Ok(())
}

fn hscan(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let tag = CursorTag::of_key(context, arguments[0]);
    let cursor = tag.resume(parse_cursor(arguments[1])?);
    let Some(hash) = context.keyspace.read_hash(context.database, arguments[0])? else {
        begin_scan(context.reply, 0, 0);
        return Ok(());
    };
    let options = ScanOptions::parse(&arguments[2..], Some("NOVALUES"))?;
    let mut matcher = context.matcher(options.pattern);
    let (next, pairs) = hash.scan(cursor, options.count);
    let width = if options.names_only { 1 } else { 2 };
    let mut matches = Matches::default();
    pairs.for_each(|(field, _)| matches.push(matcher.matches(field)));
    matcher.finish(&context.request.work)?;
    begin_scan(context.reply, tag.attach(next), width * matches.count());
    let mut is_match = matches.into_filter();
    for (field, value) in hash.scan(cursor, options.count).1.filter(|_| is_match()) {
        [field, value][..width].iter().for_each(|it| context.reply.bulk(it));
    }
    Ok(())
}

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const GROW_FAST: Flags = WRITE_FAST.union(Flags::DENYOOM);

const fn command(
    name: &'static str,
    arity: i16,
    flags: Flags,
    handler: crate::engine::command::EngineHandler,
    since: &'static str,
    complexity: &'static str,
    summary: &'static str,
) -> CommandSpec {
    let docs = Docs::new("hash", since, complexity, summary);
    CommandSpec::engine(name, arity, flags, Keys::FIRST, handler, docs)
}

const PER_FIELD: &str = "O(N) where N is the number of fields given.";
const PER_SIZE: &str = "O(N) where N is the number of fields in the hash.";
const PER_RETURNED: &str = "O(N) where N is the number of fields returned.";
const PER_CALL: &str = "O(1) for every call. O(N) for all calls of one iteration.";

pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS, field_expiry::COMMANDS],
    &["HSET k {} {}", "HSET k {} {} | HEXPIRE k 900 FIELDS 2 1 2"],
);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    command("hdel", -3, WRITE_FAST, hdel, "2.0.0", PER_FIELD,
        "Deletes fields, and the hash once it is empty.")
        .takes("key:key#0 field:string*")
        .uses(access::DELETE).notifies(&["hdel", "del"]).members(Members::Each)
        .costs(Plain).sends(Verbatim).samples(&["k 1"]),
    command("hexists", 3, READ_FAST, hexists, "2.0.0", "O(1)", "Checks whether a field exists.")
        .takes("key:key#0 field:string")
        .uses(access::LOOK).members(Members::Each).costs(Plain).samples(&["k 1"]),
    command("hget", 3, READ_FAST, hget, "2.0.0", "O(1)", "Reads the value of a field.")
        .takes("key:key#0 field:string")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    command("hgetall", 2, Flags::READONLY, hgetall, "2.0.0", PER_SIZE,
        "Reads all fields with their values.")
        .takes("key:key#0")
        .unordered().costs(Linear(cost::expired_fields)).samples(&["k"]),
    command("hincrby", 4, GROW_FAST, hincrby, "2.0.0", "O(1)",
        "Adds an integer to the value of a field.")
        .takes("key:key#0 field:string increment:integer").notifies(&["hincrby"])
        .members(Members::BeforeValues)
        .costs(Plain).sends(Parts(effects::pairs)).samples(&["k 1 5"]),
    command("hincrbyfloat", 4, GROW_FAST, hincrbyfloat, "2.6.0", "O(1)",
        "Adds a float to the value of a field.")
        .takes("key:key#0 field:string increment:double").notifies(&["hincrbyfloat"])
        .members(Members::BeforeValues)
        .costs(Linear(floats)).sends(Parts(effects::pairs)).samples(&["k 1 5"]),
    command("hkeys", 2, Flags::READONLY, hkeys, "2.0.0", PER_SIZE, "Reads all fields.")
        .takes("key:key#0")
        .unordered().costs(Linear(cost::expired_fields)).samples(&["k"]),
    command("hlen", 2, READ_FAST, hlen, "2.0.0", "O(1)", "Counts the fields.")
        .takes("key:key#0")
        .uses(access::LOOK).costs(Linear(cost::expired_fields)).samples(&["k"]),
    command("hmget", -3, READ_FAST, hmget, "2.0.0", PER_FIELD,
        "Reads the values of several fields.")
        .takes("key:key#0 field:string*")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    command("hmset", -4, GROW_FAST, hmset, "2.0.0", PER_FIELD, "Sets several fields.")
        .takes("key:key#0 field_value:block*(field:string value:string)")
        .uses(access::UPDATE).superseded("4.0.0", "`HSET` with multiple field-value pairs")
        .notifies(&["hset"]).members(Members::BeforeValues)
        .costs(Plain).sends(Parts(effects::pairs)).samples(&["k 1 5"]),
    command("hrandfield", -2, Flags::READONLY, hrandfield, "6.2.0", PER_RETURNED,
        "Picks fields at random.")
        .takes("key:key#0 options:block?(count:integer withvalues:token?='WITHVALUES')")
        .varies().costs(Linear(cost::picks)).samples(&["k"]),
    command("hscan", -3, Flags::READONLY, hscan, "2.8.0", PER_CALL, "Scans a hash with a cursor.")
        .takes("key:key#0 cursor:integer pattern:pattern?='MATCH' count:integer?='COUNT' \
            novalues:token?^7.4.0='NOVALUES'")
        .varies().costs(Metered).samples(&["k 1"]),
    command("hset", -4, GROW_FAST, hset, "2.0.0", PER_FIELD,
        "Sets fields, creating the hash if needed.")
        .takes("key:key#0 field_value:block*(field:string value:string)")
        .uses(access::UPDATE).notifies(&["hset"]).members(Members::BeforeValues)
        .in_effects().costs(Plain).sends(Parts(effects::pairs)).samples(&["k 1 5"]),
    command("hsetnx", 4, GROW_FAST, hsetnx, "2.0.0", "O(1)", "Sets a field unless it exists.")
        .takes("key:key#0 field:string value:string")
        .uses(access::INSERT).notifies(&["hset"]).members(Members::BeforeValues)
        .costs(Plain).sends(Parts(effects::pairs)).samples(&["k new 1"]),
    command("hstrlen", 3, READ_FAST, hstrlen, "3.2.0", "O(1)",
        "Returns the length of a field's value.")
        .takes("key:key#0 field:string")
        .uses(access::LOOK).members(Members::Each).costs(Plain).samples(&["k 1"]),
    command("hvals", 2, Flags::READONLY, hvals, "2.0.0", PER_SIZE, "Reads all values.")
        .takes("key:key#0")
        .unordered().costs(Linear(cost::expired_fields)).samples(&["k"]),
];

#[cfg(test)]
mod tests;
