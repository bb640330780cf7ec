//! Generic key commands: existence, renaming, expiry and scanning.

use super::Context;
use super::collection::{parse_cursor, unknown_scan_option};
use super::cost;
use super::cursor::CursorTag;
use super::options::{TimeForm, database};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::work::{Scope, Work};
use crate::engine::command::Cost::{Linear, Plain};
use crate::engine::command::Effect::{Journaled, Whole};
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, KeySpec, Keys, Split, access,
};
use crate::engine::keyspace::{Deadline, EntryRef};

/// SCAN's default COUNT.
const SCAN_COUNT_DEFAULT: usize = 10;

type Result = std::result::Result<(), CommandError>;

fn del(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.keyspace.warm_words(context.database, arguments, 1);
    let mut removed = 0;
    for key in arguments {
        let is_removed = context.keyspace.remove(context.database, key);
        if is_removed {
            context.notify(EventClasses::GENERIC, "del", key);
        }
        removed += usize::from(is_removed);
    }
    context.reply.count(removed);
    Ok(())
}

/// EXISTS does not update LRU/LFU data.
fn exists(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hidden = context.keyspace.hide_usage(true);
    count_present(context, arguments);
    context.keyspace.hide_usage(hidden);
    Ok(())
}

/// TOUCH updates LRU/LFU data even with CLIENT NO-TOUCH.
fn touch(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let hidden = context.keyspace.hide_usage(false);
    count_present(context, arguments);
    context.keyspace.hide_usage(hidden);
    Ok(())
}

fn count_present(context: &mut Context<'_>, arguments: &[&[u8]]) {
    context.keyspace.warm_words(context.database, arguments, 1);
    let is_present = |key: &&&[u8]| context.keyspace.entry(context.database, key).is_some();
    let present = arguments.iter().filter(is_present).count();
    context.reply.count(present);
}

fn type_of(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let entry = context.keyspace.peek_or_miss(context.database, arguments[0]);
    context.reply.simple(entry.map_or("none", |entry| entry.value.type_name()));
    Ok(())
}

/// The conditions that EXPIRE and its variants place on the existing deadline.
#[derive(Default)]
struct ExpireOptions {
    if_none: bool,
    if_any: bool,
    if_later: bool,
    if_earlier: bool,
}

impl ExpireOptions {
    fn parse(options: &[&[u8]]) -> std::result::Result<Self, CommandError> {
        let mut parsed = Self::default();
        for option in options {
            let flag = match option {
                _ if is_word(option, "NX") => &mut parsed.if_none,
                _ if is_word(option, "XX") => &mut parsed.if_any,
                _ if is_word(option, "GT") => &mut parsed.if_later,
                _ if is_word(option, "LT") => &mut parsed.if_earlier,
                _ => {
                    let shown = String::from_utf8_lossy(option);
                    let text = format!("ERR Unsupported option {shown}");
                    return Err(CommandError::Text(text.into()));
                }
            };
            *flag = true;
        }
        if parsed.if_none && (parsed.if_any || parsed.if_later || parsed.if_earlier) {
            return Err(CommandError::text(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        if parsed.if_later && parsed.if_earlier {
            return Err(CommandError::text(
                "ERR GT and LT options at the same time are not compatible",
            ));
        }
        Ok(parsed)
    }

    /// Whether the new deadline may replace the old one. 0 means no TTL and is treated as never
    /// expiring.
    fn allow(&self, old_ms: u64, new_ms: i64) -> bool {
        let old = if old_ms == 0 { i128::MAX } else { i128::from(old_ms) };
        let new = i128::from(new_ms);
        !(self.if_none && old_ms != 0
            || self.if_any && old_ms == 0
            || self.if_later && new <= old
            || self.if_earlier && new >= old)
    }
}

fn expire(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_deadline(context, arguments, TimeForm::SecondsFromNow, "expire")
}

fn pexpire(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_deadline(context, arguments, TimeForm::MillisFromNow, "pexpire")
}

fn expireat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_deadline(context, arguments, TimeForm::UnixSeconds, "expireat")
}

fn pexpireat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_deadline(context, arguments, TimeForm::UnixMillis, "pexpireat")
}

fn set_deadline(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    form: TimeForm,
    command: &'static str,
) -> Result {
    let key = arguments[0];
    let options = ExpireOptions::parse(&arguments[2..])?;
    let deadline_ms = form.absolute(arguments[1], context.now_ms, command)?;
    let old = context.keyspace.peek(context.database, key).map(|entry| entry.deadline_ms);
    let applies = old.is_some_and(|old_ms| options.allow(old_ms, deadline_ms));
    if applies {
        match u64::try_from(deadline_ms) {
            Ok(at_ms) if at_ms > context.keyspace.clock_ms() => {
                let deadline = context.deadline(form, at_ms);
                context.keyspace.set_deadline(context.database, key, deadline);
                context.notify(EventClasses::GENERIC, "expire", key);
            }
            _ => {
                context.keyspace.remove(context.database, key);
                context.notify(EventClasses::GENERIC, "del", key);
            }
        }
    }
    context.reply.integer(applies.into());
    Ok(())
}

fn persist(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    let entry = context.keyspace.peek(context.database, key);
    let is_volatile = entry.is_some_and(|entry| entry.deadline_ms != 0);
    if is_volatile {
        context.keyspace.set_deadline(context.database, key, Deadline::Clear);
        context.notify(EventClasses::GENERIC, "persist", key);
    }
    context.reply.integer(is_volatile.into());
    Ok(())
}

fn ttl(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let now_ms = context.now_ms;
    reply_deadline(context, arguments, |at_ms| (at_ms.saturating_sub(now_ms) + 500) / 1000)
}

fn pttl(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let now_ms = context.now_ms;
    reply_deadline(context, arguments, |at_ms| at_ms.saturating_sub(now_ms))
}

fn expiretime(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    reply_deadline(context, arguments, |at_ms| (at_ms + 500) / 1000)
}

fn pexpiretime(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    reply_deadline(context, arguments, |at_ms| at_ms)
}

/// Replies with the deadline, converted by `form`. As in Redis, -2 means no key and -1 means no
/// TTL.
fn reply_deadline(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    form: impl FnOnce(u64) -> u64,
) -> Result {
    let reported = match context.keyspace.peek_or_miss(context.database, arguments[0]) {
        None => -2,
        Some(EntryRef { deadline_ms: 0, .. }) => -1,
        Some(entry) => form(entry.deadline_ms) as i64,
    };
    context.reply.integer(reported);
    Ok(())
}

fn rename(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (from, to) = (arguments[0], arguments[1]);
    if context.keyspace.peek(context.database, from).is_none() {
        return Err(CommandError::NoSuchKey);
    }
    if from != to {
        rename_to(context, from, to)?;
    }
    context.reply.ok();
    Ok(())
}

fn renamenx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (from, to) = (arguments[0], arguments[1]);
    if context.keyspace.peek(context.database, from).is_none() {
        return Err(CommandError::NoSuchKey);
    }
    let is_free = context.keyspace.peek(context.database, to).is_none();
    if is_free {
        rename_to(context, from, to)?;
    }
    context.reply.integer(is_free.into());
    Ok(())
}

fn rename_to(context: &mut Context<'_>, from: &[u8], to: &[u8]) -> Result {
    if to.len() > from.len() && context.keyspace.peek(context.database, to).is_none() {
        context.check_growth()?;
    }
    let old_type = context.keyspace.overwritten_type(context.database, to);
    context.keyspace.rename(context.database, from, to);
    context.notify(EventClasses::GENERIC, "rename_from", from);
    context.notify(EventClasses::GENERIC, "rename_to", to);
    context.keyspace.notify_overwritten(context.database, to, old_type);
    Ok(())
}

const SAME_OBJECT: CommandError =
    CommandError::text("ERR source and destination objects are the same");

fn copy(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (from, to) = (arguments[0], arguments[1]);
    let (mut target, mut replaces) = (context.database, false);
    let mut options = &arguments[2..];
    while let [option, rest @ ..] = options {
        options = rest;
        if is_word(option, "REPLACE") {
            replaces = true;
        } else if is_word(option, "DB")
            && let [argument, rest @ ..] = options
        {
            let has_one = context.replicated.sharding.is_cluster_mode();
            target = database(argument, if has_one { 1 } else { context.settings.databases() })?;
            options = rest;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if target == context.database && from == to {
        return Err(SAME_OBJECT);
    }
    context.check_transfer(target)?;
    let is_free = replaces || context.keyspace.peek(target, to).is_none();
    let source = context.keyspace.entry(context.database, from).filter(|_| is_free);
    let Some(entry) = source else {
        context.reply.integer(0);
        return Ok(());
    };
    // Allow for overhead beyond the accounted size.
    context.room().check(entry.bytes() + entry.bytes() / 4)?;
    let value = entry.value.to_value();
    let deadline = entry.deadline().into();
    let old_type = context.keyspace.overwritten_type(target, to);
    // Remove the old value first, so that the key counts as new.
    context.keyspace.remove(target, to);
    context.keyspace.store(target, to, value, deadline);
    context.notify_of(EventClasses::GENERIC, "copy_to", target, to);
    context.keyspace.notify_overwritten(target, to, old_type);
    context.reply.integer(1);
    Ok(())
}

fn move_key(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.refuse_in_cluster_mode("MOVE")?;
    let (key, target) = (arguments[0], database(arguments[1], context.settings.databases())?);
    if target == context.database {
        return Err(SAME_OBJECT);
    }
    context.check_transfer(target)?;
    let is_free = context.keyspace.peek(target, key).is_none();
    // The other database lacks the dictionary, so the value becomes plain.
    let value = context.keyspace.held_value(context.database, key);
    if is_free && value.is_some_and(|it| it.compressed().is_some()) {
        context.check_growth()?;
    }
    let moves = is_free && context.keyspace.relocate(context.database, key, target, key);
    if moves {
        context.notify(EventClasses::GENERIC, "move_from", key);
        context.notify_of(EventClasses::GENERIC, "move_to", target, key);
    }
    context.reply.integer(moves.into());
    Ok(())
}

fn randomkey(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    // A script can store the key, and a transaction's reply can count towards its budget.
    let picked = match context.request.work.scope {
        Scope::Command => context.keyspace.sample_key(context.database, context.random),
        _ => context.keyspace.random_key(context.database, context.random),
    };
    match picked {
        Some(entry) => context.reply.bulk(entry.key),
        None => context.reply.null(),
    }
    Ok(())
}

/// The work of hashing and sorting one key that KEYS returns.
const SORTED_KEY_STEPS: u64 = 3;

fn keys(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let header = context.reply.defer();
    let mut count = 0;
    let mut matcher = context.matcher(Some(arguments[0]).filter(|pattern| *pattern != b"*"));
    let mut sorted = Vec::new();
    context.keyspace.each_key(context.database, |key| {
        if matcher.matches(key) {
            count += 1;
            match context.keyspace.must_read_alike() {
                true => sorted.push((context.keyspace.hash(key), key)),
                false => context.reply.bulk(key),
            }
        }
    });
    sorted.sort_unstable();
    sorted.into_iter().for_each(|(_, key)| context.reply.bulk(key));
    context.reply.fill_array(header, count);
    matcher.finish(&context.request.work)?;
    // If the matcher has failed, the count differs between nodes.
    context.request.work.add(SORTED_KEY_STEPS * count as u64);
    Ok(())
}

fn scan(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let tag = CursorTag::of_database(context);
    let cursor = tag.resume(parse_cursor(arguments[0])?);
    let mut count = SCAN_COUNT_DEFAULT;
    let mut pattern: Option<&[u8]> = None;
    let mut type_name: Option<&[u8]> = None;
    for option in arguments[1..].chunks(2) {
        match option {
            [name, value] if is_word(name, "COUNT") => match integer(value)? {
                ..=0 => return Err(CommandError::Syntax),
                number => count = number as usize,
            },
            [name, value] if is_word(name, "MATCH") => {
                // `*` matches every key, including the empty one, which no other pattern matches.
                pattern = Some(*value).filter(|pattern| *pattern != *b"*");
            }
            [name, value] if is_word(name, "TYPE") => type_name = Some(value),
            _ => return Err(unknown_scan_option(option[0])),
        }
    }
    // The keys go straight into the reply, whose memory is bounded.
    let (header, mut found) = (context.reply.defer(), 0);
    let mut matcher = context.matcher(pattern);
    let next = context.keyspace.scan_for_client(context.database, cursor, count, |entry| {
        let name = entry.value.type_name();
        let is_wanted = matcher.matches(entry.key)
            && type_name.is_none_or(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()));
        if is_wanted {
            context.reply.bulk(entry.key);
            found += 1;
        }
    });
    // Outside a script, the keys visited differ between nodes, so a transaction must not be charged
    // for them.
    let uncounted = Work::default();
    matcher.finish(if context.request.work.scope == Scope::Script {
        &context.request.work
    } else {
        &uncounted
    })?;
    context.reply.fill_scan(header, tag.attach(next), found);
    Ok(())
}

const READ_FAST: Flags = Flags::of(&[Flags::READONLY, Flags::FAST]);
const READ_ANY: Flags = Flags::of(&[Flags::READONLY, Flags::TOUCHES_ARBITRARY_KEYS]);
const WRITE_FAST: Flags = Flags::of(&[Flags::WRITE, Flags::FAST]);
const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);
const BOTH: Keys = Keys { first: 1, last: 2, step: 1 };

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("generic", since, complexity, summary)
}

const PER_KEY: &str = "O(N) where N is the number of keys.";
const ALL_KEYS: &str = "O(N) where N is the number of keys in the database.";

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("copy", -3, GROW, BOTH, copy,
        docs("6.2.0", "O(N) where N is the number of elements.",
            "Copies a key's value and TTL to another key."))
        .takes("source:key#0 destination:key#1 destination-db:integer?='DB' \
            replace:token?='REPLACE'")
        .keys_at(&[KeySpec::at(1, access::READ), KeySpec::at(2, access::OVERWRITE)]).misses()
        .notifies(&["copy_to"])
        .amplifies().costs(Linear(|it, args| cost::pass(it, args[0]))).sends(Whole)
        .samples(&["k new", "k k DB 1", "k s REPLACE | SET s 1"]),
    CommandSpec::engine("del", -2, Flags::WRITE, Keys::ALL, del,
        docs("1.0.0", PER_KEY, "Deletes keys."))
        .takes("key:key#0*")
        .uses(access::REMOVE).brief()
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"]).notifies(&["del"])
        .in_effects().costs(Plain).sends(Journaled).samples(&["k"])
        .forwards(Forward::Split(Split::Count)),
    CommandSpec::engine("exists", -2, READ_FAST, Keys::ALL, exists,
        docs("1.0.0", PER_KEY, "Counts how many of the keys exist."))
        .takes("key:key#0*")
        .uses(access::LOOK).tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .costs(Plain).samples(&["k"]).forwards(Forward::Split(Split::Count)),
    CommandSpec::engine("expire", -3, WRITE_FAST, Keys::FIRST, expire,
        docs("1.0.0", "O(1)", "Sets a key's TTL in seconds."))
        .takes("key:key#0 seconds:integer condition:oneof?^7.0.0(nx:token='NX' xx:token='XX' \
            gt:token='GT' lt:token='LT')")
        .uses(access::UPDATE).notifies(&["expire", "del"])
        .costs(Plain).sends(Journaled).samples(&["k 100"]),
    CommandSpec::engine("expireat", -3, WRITE_FAST, Keys::FIRST, expireat,
        docs("1.2.0", "O(1)", "Expires a key at a Unix time in seconds."))
        .takes("key:key#0 unix-time-seconds:time condition:oneof?^7.0.0(nx:token='NX' \
            xx:token='XX' gt:token='GT' lt:token='LT')")
        .uses(access::UPDATE).notifies(&["expire", "del"])
        .costs(Plain).sends(Journaled).samples(&["k 4000000000"]),
    CommandSpec::engine("expiretime", 2, READ_FAST, Keys::FIRST, expiretime,
        docs("7.0.0", "O(1)", "Returns when a key expires, in Unix seconds."))
        .takes("key:key#0").costs(Plain).samples(&["k"]),
    CommandSpec::engine("keys", 2, Flags::READONLY, Keys::NONE, keys,
        docs("1.0.0", ALL_KEYS, "Lists all keys that match a pattern."))
        .takes("pattern:pattern")
        .in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .costs(Linear(|it, _| cost::key_count(it) / 4)).samples(&["1"]).forwards(Forward::Keys),
    CommandSpec::engine("move", 3, WRITE_FAST, Keys::FIRST, move_key,
        docs("1.0.0", "O(1)", "Moves a key to another database, unless it exists there."))
        .takes("key:key#0 db:integer").notifies(&["move_from", "move_to"])
        .costs(Plain).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("persist", 2, WRITE_FAST, Keys::FIRST, persist,
        docs("2.2.0", "O(1)", "Removes a key's TTL."))
        .takes("key:key#0")
        .uses(access::UPDATE).notifies(&["persist"])
        .in_effects().costs(Plain).sends(Journaled).samples(&["k | EXPIRE k 100"]),
    CommandSpec::engine("pexpire", -3, WRITE_FAST, Keys::FIRST, pexpire,
        docs("2.6.0", "O(1)", "Sets a key's TTL in milliseconds."))
        .takes("key:key#0 milliseconds:integer condition:oneof?^7.0.0(nx:token='NX' xx:token='XX' \
            gt:token='GT' lt:token='LT')")
        .uses(access::UPDATE).notifies(&["expire", "del"])
        .costs(Plain).sends(Journaled).samples(&["k -1"]),
    CommandSpec::engine("pexpireat", -3, WRITE_FAST, Keys::FIRST, pexpireat,
        docs("2.6.0", "O(1)", "Expires a key at a Unix time in milliseconds."))
        .takes("key:key#0 unix-time-milliseconds:time condition:oneof?^7.0.0(nx:token='NX' \
            xx:token='XX' gt:token='GT' lt:token='LT')")
        .uses(access::UPDATE).notifies(&["expire", "del"])
        .in_effects().costs(Plain).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("pexpiretime", 2, READ_FAST, Keys::FIRST, pexpiretime,
        docs("7.0.0", "O(1)", "Returns when a key expires, in Unix milliseconds."))
        .takes("key:key#0").costs(Plain).samples(&["k"]),
    CommandSpec::engine("pttl", 2, READ_FAST, Keys::FIRST, pttl,
        docs("2.6.0", "O(1)", "Returns a key's TTL in milliseconds."))
        .takes("key:key#0")
        .varies().costs(Plain).samples(&["k"]),
    CommandSpec::engine("randomkey", 1, READ_ANY, Keys::NONE, randomkey,
        docs("1.0.0", "O(1)", "Picks a key at random."))
        .tips(&["request_policy:all_shards", "nondeterministic_output"])
        .costs(Linear(cost::random_key)).samples(&[""]).forwards(Forward::RandomKey),
    CommandSpec::engine("rename", 3, Flags::WRITE, BOTH, rename,
        docs("1.0.0", "O(1)", "Renames a key, replacing any key with the new name."))
        .takes("key:key#0 newkey:key#1")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::OVERWRITE)])
        .notifies(&["rename_from", "rename_to"]).in_effects().costs(Plain).sends(Journaled)
        .samples(&["k l | RPUSH l 1", "k{} k | SET k{} 1", "k{} r{} | SET k{} 1"]),
    CommandSpec::engine("renamenx", 3, WRITE_FAST, BOTH, renamenx,
        docs("1.0.0", "O(1)", "Renames a key unless the new name exists."))
        .takes("key:key#0 newkey:key#1")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::MAKE)])
        .notifies(&["rename_from", "rename_to"])
        .costs(Plain).sends(Journaled).samples(&["k new", "k{} r{} | SET k{} 1"]),
    CommandSpec::engine("scan", -2, READ_ANY, Keys::NONE, scan,
        docs("2.8.0", "O(1) per call, O(N) for all N keys.", "Scans the keys with a cursor."))
        .takes("cursor:integer pattern:pattern?='MATCH' count:integer?='COUNT' \
            type:string?^6.0.0='TYPE'")
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .costs(Linear(cost::scan)).samples(&["1"]).forwards(Forward::Scan),
    CommandSpec::engine("touch", -2, READ_FAST, Keys::ALL, touch,
        docs("3.2.1", PER_KEY, "Counts how many of the keys exist."))
        .takes("key:key#0*")
        .uses(access::LOOK).tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .costs(Plain).samples(&["k"]).forwards(Forward::Split(Split::Count)),
    CommandSpec::engine("ttl", 2, READ_FAST, Keys::FIRST, ttl,
        docs("1.0.0", "O(1)", "Returns a key's TTL in seconds."))
        .takes("key:key#0")
        .varies().costs(Plain).samples(&["k"]),
    CommandSpec::engine("type", 2, READ_FAST, Keys::FIRST, type_of,
        docs("1.0.0", "O(1)", "Returns the type of a key's value."))
        .takes("key:key#0")
        .uses(access::LOOK).costs(Plain).samples(&["k"]),
    CommandSpec::engine("unlink", -2, WRITE_FAST, Keys::ALL, del,
        docs("4.0.0", PER_KEY, "Deletes keys."))
        .takes("key:key#0*")
        .uses(access::REMOVE).tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .notifies(&["del"]).costs(Plain).sends(Journaled).samples(&["k"])
        .forwards(Forward::Split(Split::Count)),
];

#[cfg(test)]
mod tests;
