//! The DEBUG subcommands that Redis's test suites use and that apply to Mayfly. Those that inspect
//! values are reads. POPULATE, SET-ACTIVE-EXPIRE, LEAK and CRASH-IN-APPLY go through the log, so
//! that they affect all nodes. The client's node answers the rest.
//!
//! DEBUG is disabled unless `enable-debug-command` allows it. The client's node checks this.

use super::Context;
use super::cost;
use crate::base::limits::{POPULATE_BYTES_MAX, POPULATE_KEYS_MAX};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::command::Cost::Product;
use crate::engine::command::Effect::{Journaled, Nothing};
use crate::engine::command::{
    CommandSpec, Docs, EngineHandler, Flags, Forward, Handler, Keys, NodeCommand, State,
};
use crate::engine::export::rdb;
use crate::engine::keyspace::{Entry, Keyspace, database_among};
use crate::engine::types::hash::HashEncoding;
use crate::engine::types::set::SetEncoding;
use crate::engine::types::value::{Value, ValueRef};

type Result<T = ()> = std::result::Result<T, CommandError>;

/// DEBUG OBJECT key, in the format that tools parse. The address and last access time are always 0:
/// values have no address to show, and access times are not part of a value.
fn object(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let entry = context.keyspace.peek(context.database, arguments[0]);
    let entry = entry.ok_or(CommandError::NoSuchKey)?;
    context.room().check(entry.dump_bytes())?;
    let value = entry.value;
    // Exclude the dump's type byte, version and checksum.
    let bytes = rdb::dump(value).len().saturating_sub(1 + rdb::FOOTER_BYTES);
    let text = format!(
        "Value at:0x0 refcount:1 encoding:{} serializedlength:{bytes} lru:0 lru_seconds_idle:0",
        value.encoding_name(context.settings)
    );
    context.reply.simple(&text);
    Ok(())
}

/// DEBUG DIGEST: a digest of all databases, or all zeros if there are no keys.
fn digest(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let digest = context.keyspace.digest_of_values();
    context.reply.simple(&hexadecimal(digest));
    Ok(())
}

/// DEBUG DIGEST-VALUE key...
fn digest_value(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.reply.array(arguments.len());
    for key in arguments {
        let entry = context.keyspace.peek(context.database, key);
        let digest = entry.map_or(0, Keyspace::digest_of_value);
        context.reply.simple(&hexadecimal(digest));
    }
    Ok(())
}

/// Formats 40 digits, the length of a Redis digest, by repeating the first 8 at the end.
fn hexadecimal(digest: u128) -> String {
    let digits = format!("{digest:032x}");
    format!("{digits}{}", &digits[..8])
}

/// DEBUG HTSTATS database
fn table_stats(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let database = database_among(integer(arguments[0])?, context.settings.databases());
    let database = database.ok_or(CommandError::text("ERR Out of range database"))?;
    let stats = context.keyspace.table_stats(database);
    let text = format!(
        "[Dictionary HT]\n table size: {}\n number of elements: {}\n segments: {}\n largest \
         segment: {}\n[Expires HT]\n number of elements: {}\n",
        stats.capacity, stats.keys, stats.segments, stats.largest, stats.volatile
    );
    context.reply.verbatim(&text);
    Ok(())
}

/// DEBUG HTSTATS-KEY key
fn table_stats_of_key(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let entry = context.keyspace.peek(context.database, arguments[0]);
    let len = match context.keyspace.decoded(entry.ok_or(CommandError::NoSuchKey)?.value) {
        ValueRef::Hash(hash) if hash.encoding() != HashEncoding::Listpack => hash.len(),
        ValueRef::Set(set) if set.encoding() == SetEncoding::Hashtable => set.len(),
        _ => {
            return Err(CommandError::text(
                "ERR The value stored at the specified key is not represented using an hash table",
            ));
        }
    };
    context.reply.verbatim(&format!(" number of elements: {len}\n"));
    Ok(())
}

/// DEBUG POPULATE count `[prefix] [size]`: creates the keys that do not exist yet. A single log
/// entry creates all of them, so their number and size are limited. A shard creates only its own.
fn populate(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let number = |arg: &[u8]| {
        let number = parse_integer(arg).and_then(|number| usize::try_from(number).ok());
        number.ok_or(CommandError::MustBePositive)
    };
    let count = number(arguments[0])?;
    let prefix = arguments.get(1).copied().unwrap_or(b"key");
    let size = arguments.get(2).map(|size| number(size)).transpose()?.filter(|size| *size > 0);
    let bytes = size.unwrap_or(0).saturating_add(prefix.len()).saturating_mul(count);
    if count > POPULATE_KEYS_MAX || bytes > POPULATE_BYTES_MAX {
        let text = format!(
            "ERR at most {POPULATE_KEYS_MAX} keys and {POPULATE_BYTES_MAX} bytes at a time"
        );
        return Err(CommandError::Text(text.into()));
    }
    context.check_growth()?;
    context.room().check(bytes + count * 2 * size_of::<Entry>())?;
    for number in 0..count {
        let key = [prefix, b":", number.to_string().as_bytes()].concat();
        let is_served = context.replicated.sharding.serves_key(context.database, &key);
        if is_served && context.keyspace.peek(context.database, &key).is_none() {
            let mut value = format!("value:{number}").into_bytes();
            value.resize(size.unwrap_or(value.len()), 0);
            context.keyspace.insert(context.database, &key, Value::string(&value));
        }
    }
    context.reply.ok();
    Ok(())
}

/// DEBUG SET-ACTIVE-EXPIRE 0 | 1. With 0, expired keys are hidden from reads but stay in memory
/// until a write finds them.
fn set_active_expire(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    // Redis treats a non-numeric argument as 0.
    let is_active = parse_integer(arguments[0]).is_some_and(|number| number != 0);
    context.keyspace.set_active_expire(is_active);
    context.reply.ok();
    Ok(())
}

/// A way to crash that cannot be caught.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    Segfault,
    Kill,
}

/// DEBUG CRASH-IN-APPLY PANIC | SEGV | KILL: crashes every node that applies it, as a bug would.
fn crash_in_apply(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let crash = match arguments[0] {
        word if is_word(word, "PANIC") => panic!("DEBUG CRASH-IN-APPLY PANIC"),
        word if is_word(word, "SEGV") => Crash::Segfault,
        word if is_word(word, "KILL") => Crash::Kill,
        _ => return Err(CommandError::Syntax),
    };
    (context.local.crash)(crash);
    Err(CommandError::text("ERR this engine has no process to crash"))
}

/// DEBUG LEAK bytes `[FORCE]`: leaks memory that no pool accounts for on every node, as a bug
/// would. With FORCE, it does so even while growth is refused.
fn leak(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let bytes =
        usize::try_from(integer(arguments[0])?).map_err(|_| CommandError::MustBePositive)?;
    match arguments {
        [_] => context.keyspace.growth_refusal().map_or(Ok(()), Err)?,
        [_, option] if is_word(option, "FORCE") => {}
        _ => return Err(CommandError::Syntax),
    }
    if bytes > LEAK_BYTES_MAX {
        return Err(CommandError::text("ERR at most 1 MiB at a time"));
    }
    std::hint::black_box(vec![1_u8; bytes].leak());
    context.reply.ok();
    Ok(())
}

const LEAK_BYTES_MAX: usize = 1 << 20;

const FLAGS: Flags =
    Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE, Flags::PROTECTED]);
const READ: Flags = Flags::of(&[FLAGS, Flags::READONLY]);
const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };
const FROM_SECOND: Keys = Keys { first: 2, last: -1, step: 1 };

const fn docs(summary: &'static str) -> Docs {
    Docs::new("server", "1.0.0", "Depends on the subcommand.", summary)
}

const fn engine(
    name: &'static str,
    arity: i16,
    flags: Flags,
    keys: Keys,
    run: EngineHandler,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec::engine(name, arity, flags, keys, run, docs(summary))
}

const fn node(name: &'static str, arity: i16, summary: &'static str) -> CommandSpec {
    CommandSpec::node(name, arity, FLAGS, NodeCommand::Debug, docs(summary))
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("debug", -2, FLAGS, Handler::Node(NodeCommand::Debug), SUBCOMMANDS,
        docs("Provides testing aids, if enable-debug-command allows it."))
        .of_system().touches(State::Administration).costs(Product(cost::union))
        .forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    engine("crash-in-apply", 3, FLAGS.union(Flags::LOGGED), Keys::NONE, crash_in_apply,
        "Crashes every node that applies the command.")
        .takes("how:string").sends(Nothing).samples(&["KILL !"]),
    engine("digest", 2, READ, Keys::NONE, digest, "Returns a digest of all keys and values.")
        .samples(&[""]),
    engine("digest-value", -2, READ, FROM_SECOND, digest_value,
        "Returns digests of the given keys' values.")
        .takes("key:key*").samples(&["k"]),
    node("error", 3, "Replies with an error.")
        .takes("text:string"),
    node("help", 2, "Lists the subcommands."),
    engine("htstats", 3, READ, Keys::NONE, table_stats, "Shows a database's hash table statistics.")
        .takes("database:integer").samples(&["1"]),
    engine("htstats-key", 3, READ, SECOND, table_stats_of_key, "Shows how a value is stored.")
        .takes("key:key").samples(&["s | SADD s <library>"]),
    engine("leak", -3, FLAGS.union(Flags::LOGGED), Keys::NONE, leak, "Leaks memory on every node.")
        .takes("bytes:integer force:string?").sends(Nothing).samples(&["0"]),
    node("loadaof", 2, "Has no effect: there is no file to load."),
    node("log", 3, "Writes a line to the node's log.")
        .takes("text:string"),
    engine("object", 3, READ, SECOND, object, "Summarises how a value is stored.")
        .takes("key:key").samples(&["k"]),
    node("pause-cron", 3, "Has no effect: there is no such timer.")
        .takes("paused:integer"),
    engine("populate", -3, FLAGS.union(Flags::WRITE), Keys::NONE, populate,
        "Creates many test keys.")
        .takes("count:integer prefix:string? size:integer?")
        .amplifies().sends(Journaled).samples(&["1 prefix"]),
    node("protocol", 3, "Replies with a value of the given RESP type.")
        .takes("type:string"),
    node("quicklist-packed-threshold", 3, "Has no effect: lists use another encoding.")
        .takes("size:integer"),
    node("reload", -2, "Has no effect: a reload would produce the same data.")
        .takes("option:string?*"),
    engine("set-active-expire", 3, FLAGS.union(Flags::LOGGED), Keys::NONE, set_active_expire,
        "Turns active expiry on or off.")
        .takes("active:integer").sends(Nothing).samples(&["0"]),
    node("sleep", 3, "Blocks the client's thread for some seconds.")
        .takes("seconds:double"),
];

#[cfg(test)]
mod tests;
