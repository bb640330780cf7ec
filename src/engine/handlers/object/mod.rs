//! OBJECT: a value's encoding and its LRU/LFU data.

use super::Context;
use crate::engine::base::error::CommandError;
use crate::engine::command::Cost::Plain;
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Handler, Keys, access, container};

type Result = std::result::Result<(), CommandError>;

fn encoding(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    match context.keyspace.peek(context.database, arguments[0]) {
        None => context.reply.null(),
        Some(entry) => {
            let encoding = entry.value.encoding_name(context.settings);
            context.reply.bulk(encoding.as_bytes());
        }
    }
    Ok(())
}

fn refcount(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    match context.keyspace.peek(context.database, arguments[0]) {
        None => context.reply.null(),
        Some(_) => context.reply.integer(1),
    }
    Ok(())
}

/// Replies with this node's counter, which learns of reads on other nodes a little later.
fn freq(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Some(entry) = context.keyspace.peek(context.database, arguments[0]) else {
        context.reply.null();
        return Ok(());
    };
    let counter = context.keyspace.use_counter(entry).ok_or(CommandError::text(
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note \
         that when switching between policies at runtime LRU and LFU data will take some time to \
         adjust.",
    ))?;
    context.reply.count(counter as usize);
    Ok(())
}

/// Reads on other nodes count only while an eviction policy is set.
fn idletime(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Some(entry) = context.keyspace.peek(context.database, arguments[0]) else {
        context.reply.null();
        return Ok(());
    };
    let seconds = context.keyspace.idle_seconds(entry).ok_or(CommandError::text(
        "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when \
         switching between policies at runtime LRU and LFU data will take some time to adjust.",
    ))?;
    context.reply.count(seconds as usize);
    Ok(())
}

fn help(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    const LINES: &[&str] = &[
        "ENCODING <key>",
        "    Tell in what form the value of <key> is held.",
        "FREQ <key>",
        "    Tell how often <key> is used, on a logarithmic scale, while the policy counts that.",
        "IDLETIME <key>",
        "    Tell how many seconds <key> was not used, as far as this node knows.",
        "REFCOUNT <key>",
        "    Tell how many references the value of <key> has: one.",
        "HELP",
        "    Print this help.",
    ];
    container::help(context.reply, "OBJECT", LINES);
    Ok(())
}

/// Never called: the command table rejects OBJECT without a subcommand.
fn object(_: &mut Context<'_>, _: &[&[u8]]) -> Result {
    Err(CommandError::Arity("object".into()))
}

const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("generic", since, complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("object", -2, Flags::empty(), Handler::Engine(object), SUBCOMMANDS,
        docs("2.2.3", "Depends on the subcommand.", "Inspects how values are stored."))
        .costs(Plain).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("encoding", 3, Flags::READONLY, SECOND, encoding,
        docs("2.2.3", "O(1)", "Returns a value's encoding."))
        .takes("key:key#0")
        .uses(access::LOOK).varies().samples(&["k"]),
    CommandSpec::engine("freq", 3, Flags::READONLY, SECOND, freq,
        docs("4.0.0", "O(1)", "Returns a key's logarithmic access counter."))
        .takes("key:key#0")
        .uses(access::LOOK).varies()
        .samples(&["k | RAFT.SETTING SET maxmemory-policy volatile-lfu"]),
    CommandSpec::engine("help", 2, QUERY, Keys::NONE, help,
        docs("6.2.0", "O(1)", "Lists the subcommands."))
        .samples(&[""]),
    CommandSpec::engine("idletime", 3, Flags::READONLY, SECOND, idletime,
        docs("2.2.3", "O(1)", "Returns the seconds since a key was last accessed."))
        .takes("key:key#0")
        .uses(access::LOOK).varies().samples(&["k"]),
    CommandSpec::engine("refcount", 3, Flags::READONLY, SECOND, refcount,
        docs("2.2.3", "O(1)", "Returns a value's reference count."))
        .takes("key:key#0")
        .uses(access::LOOK).varies().samples(&["k"]),
];

#[cfg(test)]
mod tests;
