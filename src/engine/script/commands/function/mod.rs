//! FCALL, FCALL_RO and FUNCTION.

use super::{RUN_LOGGED, RUN_RO};
use crate::base::glob::{self, glob_match_nocase};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::command::Cost::{Metered, Product};
use crate::engine::command::Effect::{Journaled, Keyless};
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, KeySpec, Keys, State, access, container,
};
use crate::engine::handlers::Context;
use crate::engine::handlers::cost::sum;
use crate::engine::script::{self, FLAG_NAMES, Library, RestorePolicy};
use crate::engine::state::scripts::portable::for_redis;

type Result = std::result::Result<(), CommandError>;

fn fcall(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::fcall(context, arguments, false)
}

fn fcall_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::fcall(context, arguments, true)
}

/// An error that quotes one of the client's arguments.
fn refused(what: &str, arg: &[u8]) -> CommandError {
    CommandError::Text(format!("ERR {what}{}", String::from_utf8_lossy(arg)).into())
}

fn load(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (code, options) = arguments.split_last().ok_or(CommandError::Syntax)?;
    if let Some(option) = options.iter().find(|option| !is_word(option, "REPLACE")) {
        return Err(refused("Unknown option given: ", option));
    }
    script::load_library(context, code, !options.is_empty())
}

fn delete(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if !context.replicated.scripts.libraries.remove(arguments[0]) {
        return Err(CommandError::text("ERR Library not found"));
    }
    context.reply.ok();
    Ok(())
}

/// SYNC and ASYNC behave the same.
fn flush(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    match arguments {
        [] => {}
        [option] if is_word(option, "SYNC") || is_word(option, "ASYNC") => {}
        [_] => {
            return Err(CommandError::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
        }
        _ => return Err(container::unknown_options("FUNCTION", "FLUSH")),
    }
    context.replicated.scripts.libraries = script::Libraries::default();
    context.reply.ok();
    Ok(())
}

fn list(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (mut pattern, mut with_code) = (None, false);
    let mut args = arguments.iter();
    while let Some(arg) = args.next() {
        if !with_code && is_word(arg, "WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && is_word(arg, "LIBRARYNAME") {
            let missing = CommandError::text("ERR library name argument was not given");
            pattern = Some(*args.next().ok_or(missing)?);
        } else {
            return Err(refused("Unknown argument ", arg));
        }
    }
    let fits = |library: &&Library| {
        pattern.is_none_or(|pattern| glob_match_nocase(pattern, library.name.as_bytes()))
    };
    let libraries = &context.replicated.scripts.libraries;
    context.reply.array(libraries.iter().filter(fits).count());
    for library in libraries.iter().filter(fits) {
        let reply = &mut *context.reply;
        reply.map(if with_code { 4 } else { 3 });
        reply.bulk(b"library_name");
        reply.bulk(library.name.as_bytes());
        reply.bulk(b"engine");
        reply.bulk(b"LUA");
        reply.bulk(b"functions");
        reply.array(library.functions.len());
        for function in &library.functions {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(function.name.as_bytes());
            reply.bulk(b"description");
            match &function.description {
                Some(description) => reply.bulk(description),
                None => reply.null(),
            }
            reply.bulk(b"flags");
            let flags = FLAG_NAMES.iter().filter(|(_, flag)| function.flags.contains(*flag));
            reply.set(flags.clone().count());
            flags.for_each(|(name, _)| reply.simple(name));
        }
        if with_code {
            reply.bulk(b"library_code");
            reply.bulk(&library.code);
        }
    }
    Ok(())
}

/// Never reports a running function, since this command cannot run at the same time as one.
fn stats(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let libraries = &context.replicated.scripts.libraries;
    let reply = &mut *context.reply;
    reply.map(2);
    reply.bulk(b"running_script");
    reply.null();
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    reply.bulk(b"libraries_count");
    reply.count(libraries.len());
    reply.bulk(b"functions_count");
    reply.count(libraries.function_count());
    Ok(())
}

fn dump(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    context.reply.bulk(&script::payload_of(&context.replicated.scripts.libraries));
    Ok(())
}

fn restore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let policy = match arguments {
        [_] => RestorePolicy::Append,
        [_, word] if is_word(word, "APPEND") => RestorePolicy::Append,
        [_, word] if is_word(word, "REPLACE") => RestorePolicy::Replace,
        [_, word] if is_word(word, "FLUSH") => RestorePolicy::Flush,
        [_, _] => {
            return Err(CommandError::text(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        _ => return Err(container::unknown_options("FUNCTION", "RESTORE")),
    };
    script::restore(context, arguments[0], policy)
}

fn help(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    const LINES: &[&str] = &[
        "DELETE <library>",
        "    Removes a library with its functions.",
        "DUMP",
        "    Returns all libraries in the form that RESTORE takes.",
        "FLUSH [ASYNC|SYNC]",
        "    Removes all libraries.",
        "KILL",
        "    Ends the function that runs: none does when this is looked at.",
        "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
        "    Lists the libraries, with their functions, and their code if it is asked for.",
        "LOAD [REPLACE] <code>",
        "    Takes in a library, in the place of that of its name if that is asked for.",
        "RESTORE <payload> [FLUSH|APPEND|REPLACE]",
        "    Takes in the libraries of a payload: in the place of all, beside the others, or in",
        "    the place of those of the same names. APPEND is the default. All of them or none.",
        "STATS",
        "    Shows how many libraries and functions there are.",
        "HELP",
        "    Prints this help.",
        "A library is run anew for each call: its local variables last no longer.",
    ];
    container::help(context.reply, "FUNCTION", LINES);
    Ok(())
}

/// Never called: the command table rejects FUNCTION without a subcommand.
fn function(_: &mut Context<'_>, _: &[&[u8]]) -> Result {
    Err(CommandError::Arity("function".into()))
}

const QUERY: Flags = Flags::NOSCRIPT;
const QUERY_BUSY: Flags = Flags::NOSCRIPT.union(Flags::ALLOW_BUSY);
const CHANGE: Flags = Flags::NOSCRIPT.union(Flags::WRITE);
const ADD: Flags = CHANGE.union(Flags::DENYOOM);
const HELP: Flags = Flags::LOADING.union(Flags::STALE);

const DEPENDS: &str = "Depends on the function that is executed.";

fn function_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    if !is_word(arguments[0], "LIST") {
        return 0;
    }
    let pattern = arguments.windows(2).find(|pair| is_word(pair[0], "LIBRARYNAME"));
    let pattern = pattern.map_or(&b""[..], |pair| pair[1]);
    let passes = glob::passes(pattern);
    let names = context.replicated.scripts.libraries.iter().map(|library| library.name.len());
    sum(names.map(|len| len.saturating_mul(passes).saturating_add(pattern.len()) as u64 / 32))
}

fn send_loaded(context: &mut Context<'_>, arguments: &[&[u8]]) {
    let code = for_redis(arguments[arguments.len() - 1]);
    context.keyspace.send_to_replicas(&[b"FUNCTION", b"LOAD", b"REPLACE"], &[&code]);
}

fn send_deleted(context: &mut Context<'_>, arguments: &[&[u8]]) {
    context.keyspace.send_to_replicas(&[b"FUNCTION"], arguments);
}

/// Sends source code, since a replica might reject the version of a RESTORE payload.
fn send_all(context: &mut Context<'_>, _: &[&[u8]]) {
    context.keyspace.send_to_replicas(&[b"FUNCTION", b"FLUSH"], &[]);
    for library in context.replicated.scripts.libraries.iter() {
        context.keyspace.send_to_replicas(&[b"FUNCTION", b"LOAD"], &[&for_redis(&library.code)]);
    }
}

const fn docs(complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("scripting", "7.0.0", complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("fcall", -3, RUN_LOGGED, Keys::NONE, fcall,
        docs(DEPENDS, "Calls a function."))
        .takes("function:string numkeys:integer key:key#0?* arg:string?*")
        .keys_at(&[KeySpec::counted(2, access::READ_UPDATE)])
        .costs(Metered).sends(Journaled).samples(&["f1 1 k v | FUNCTION LOAD <library>"]),
    CommandSpec::engine("fcall_ro", -3, RUN_RO, Keys::NONE, fcall_ro,
        docs(DEPENDS, "Calls a read-only function."))
        .takes("function:string numkeys:integer key:key#0?* arg:string?*")
        .keys_at(&[KeySpec::counted(2, access::READ)])
        .costs(Metered).samples(&["r1 0 | FUNCTION LOAD <library>"]),
    CommandSpec::container("function", -2, Flags::empty(), Handler::Engine(function), SUBCOMMANDS,
        docs("Depends on the subcommand.", "Manages function libraries."))
        .touches(State::Scripts).costs(Product(function_steps)).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("delete", 3, CHANGE, Keys::NONE, delete,
        docs("O(N) where N is the number of functions.", "Deletes a library."))
        .takes("library-name:string")
        .sends(Keyless(send_deleted)).samples(&["l1 | FUNCTION LOAD <library>"])
        .forwards(Forward::Change),
    CommandSpec::engine("dump", 2, QUERY, Keys::NONE, dump,
        docs("O(N) where N is the number of functions.",
            "Serialises all libraries into one payload."))
        .samples(&[""]),
    CommandSpec::engine("flush", -2, CHANGE, Keys::NONE, flush,
        docs("O(N) where N is the number of functions.", "Deletes all libraries."))
        .takes("async:oneof?(async:token='ASYNC' sync:token='SYNC')")
        .sends(Keyless(send_all)).samples(&["| FUNCTION LOAD <library>"]).forwards(Forward::Change),
    CommandSpec::engine("help", 2, HELP, Keys::NONE, help,
        docs("O(1)", "Lists the subcommands."))
        .samples(&[""]),
    CommandSpec::engine("kill", 2, QUERY_BUSY, Keys::NONE, super::kill,
        docs("O(1)", "Stops the running read-only function."))
        .samples(&["!"]).forwards(Forward::Kill),
    CommandSpec::engine("list", -2, QUERY, Keys::NONE, list,
        docs("O(N) where N is the number of functions.", "Lists the libraries."))
        .takes("library-name-pattern:string?='LIBRARYNAME' withcode:token?='WITHCODE'")
        .samples(&[""]),
    CommandSpec::engine("load", -3, ADD, Keys::NONE, load,
        docs("O(1), without the time that the library takes.", "Loads a library."))
        .takes("replace:token?='REPLACE' function-code:string")
        .sends(Keyless(send_loaded)).samples(&["<library>"]).forwards(Forward::Change),
    CommandSpec::engine("restore", -3, ADD, Keys::NONE, restore,
        docs("O(N) where N is the number of functions.", "Loads the libraries in a payload."))
        .takes("serialized-value:string policy:oneof?(flush:token='FLUSH' append:token='APPEND' \
            replace:token='REPLACE')")
        .in_categories(Categories::SCRIPTING.union(Categories::DANGEROUS))
        .amplifies().sends(Keyless(send_all)).samples(&["<libraries>"]).forwards(Forward::Change),
    CommandSpec::engine("stats", 2, QUERY_BUSY, Keys::NONE, stats,
        docs("O(1)", "Counts the libraries and functions."))
        .samples(&[""]),
];

#[cfg(test)]
mod tests;
