//! EVAL and its variants, and SCRIPT.

pub(crate) mod function;

use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::command::Cost::{Metered, Plain};
use crate::engine::command::Effect::{Journaled, Nothing};
use crate::engine::command::{
    CommandSpec, Docs, Flags, Forward, Handler, KeySpec, Keys, State, access, container,
};
use crate::engine::handlers::Context;
use crate::engine::script::{self, Sha};

type Result = std::result::Result<(), CommandError>;

fn eval(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::eval(context, arguments, false)
}

fn eval_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::eval(context, arguments, true)
}

fn evalsha(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::evalsha(context, arguments, false)
}

fn evalsha_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::evalsha(context, arguments, true)
}

fn load(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    script::load(context, arguments[0])
}

fn exists(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.reply.array(arguments.len());
    for argument in arguments {
        let script = Sha::parse(argument).and_then(|sha| context.replicated.scripts.get(&sha));
        context.reply.integer(script.is_some().into());
    }
    Ok(())
}

fn show(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let script = Sha::parse(arguments[0]).and_then(|sha| context.replicated.scripts.get(&sha));
    let script = script.ok_or(CommandError::text("NOSCRIPT No matching script."))?;
    context.reply.bulk(&script.source);
    Ok(())
}

/// SYNC and ASYNC behave the same.
fn flush(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    match arguments {
        [] => {}
        [option] if is_word(option, "SYNC") || is_word(option, "ASYNC") => {}
        _ => {
            return Err(CommandError::text("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
        }
    }
    context.replicated.scripts.flush();
    context.local.runtime.clear();
    context.reply.ok();
    Ok(())
}

pub(crate) const NOT_BUSY: CommandError =
    CommandError::text("NOTBUSY No scripts in execution right now.");

/// There is never a script to kill here, since this handler cannot run at the same time as one.
pub(super) fn kill(_: &mut Context<'_>, _: &[&[u8]]) -> Result {
    Err(NOT_BUSY)
}

fn debug(_: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    match ["YES", "SYNC", "NO"].iter().any(|arg| is_word(arguments[0], arg)) {
        true => Err(CommandError::text("ERR Scripts cannot be debugged on a cluster")),
        false => Err(CommandError::text("ERR Use SCRIPT DEBUG YES/SYNC/NO")),
    }
}

fn help(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    const LINES: &[&str] = &[
        "EXISTS <sha1> [<sha1> ...]",
        "    Shows which scripts are in the cache.",
        "FLUSH [ASYNC|SYNC]",
        "    Empties the cache.",
        "KILL",
        "    Ends the script that runs: none does when this is looked at.",
        "LOAD <script>",
        "    Puts a script into the cache without running it.",
        "SHOW <sha1>",
        "    Returns the source of a script in the cache.",
        "HELP",
        "    Prints this help.",
    ];
    container::help(context.reply, "SCRIPT", LINES);
    Ok(())
}

/// Never called: the command table rejects SCRIPT without a subcommand.
fn script(_: &mut Context<'_>, _: &[&[u8]]) -> Result {
    Err(CommandError::Arity("script".into()))
}

/// The flags of commands that run scripts and functions.
const RUN: Flags = Flags::of(&[
    Flags::NOSCRIPT,
    Flags::STALE,
    Flags::SKIP_MONITOR,
    Flags::NO_MANDATORY_KEYS,
    Flags::MOVABLE_KEYS,
]);
pub(super) const RUN_LOGGED: Flags = RUN.union(Flags::LOGGED);
pub(super) const RUN_RO: Flags = RUN.union(Flags::READONLY);
const QUERY: Flags = Flags::NOSCRIPT;
const CHANGE: Flags = Flags::NOSCRIPT.union(Flags::LOGGED);
const LOAD: Flags = CHANGE.union(Flags::STALE);
const KILL: Flags = Flags::NOSCRIPT.union(Flags::ALLOW_BUSY);
const HELP: Flags = Flags::LOADING.union(Flags::STALE);

const DEPENDS: &str = "Depends on the script that is executed.";

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("scripting", since, complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("eval", -3, RUN_LOGGED, Keys::NONE, eval,
        docs("2.6.0", DEPENDS, "Runs a script."))
        .takes("script:string numkeys:integer key:key#0?* arg:string?*")
        .keys_at(&[KeySpec::counted(2, access::READ_UPDATE)]).costs(Metered).sends(Journaled)
        .samples(&[r#""return {}" 0"#, r#""return redis.error_reply(ARGV[1])" 0 code !"#,
            r#""redis.call('DEL', 'none') redis.call('SET', KEYS[1], 1)" 1 k"#,
            r##""#!lua flags=allow-oom\nredis.call('SET', KEYS[1], 1)" 1 k"##]),
    CommandSpec::engine("eval_ro", -3, RUN_RO, Keys::NONE, eval_ro,
        docs("7.0.0", DEPENDS, "Runs a read-only script."))
        .takes("script:string numkeys:integer key:key#0?* arg:string?*")
        .keys_at(&[KeySpec::counted(2, access::READ)])
        .costs(Metered).samples(&[r#""return {}" 0"#]),
    CommandSpec::engine("evalsha", -3, RUN_LOGGED, Keys::NONE, evalsha,
        docs("2.6.0", DEPENDS, "Runs a cached script."))
        .takes("sha1:string numkeys:integer key:key#0?* arg:string?*")
        .keys_at(&[KeySpec::counted(2, access::READ_UPDATE)])
        .costs(Metered).sends(Journaled).samples(&["<sha> 1 k v | SCRIPT LOAD <script>"]),
    CommandSpec::engine("evalsha_ro", -3, RUN_RO, Keys::NONE, evalsha_ro,
        docs("7.0.0", DEPENDS, "Runs a cached read-only script."))
        .takes("sha1:string numkeys:integer key:key#0?* arg:string?*")
        .keys_at(&[KeySpec::counted(2, access::READ)])
        .costs(Metered).samples(&["<sha> 1 k v | SCRIPT LOAD <script>"]),
    CommandSpec::container("script", -2, Flags::empty(), Handler::Engine(script), SUBCOMMANDS,
        docs("2.6.0", "Depends on the subcommand.",
            "Manages the script cache."))
        .touches(State::Scripts).costs(Plain).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("debug", 3, QUERY, Keys::NONE, debug,
        docs("3.2.0", "O(1)", "Not supported: there is no script debugger."))
        .takes("mode:oneof(yes:token='YES' sync:token='SYNC' no:token='NO')").samples(&["NO !"]),
    CommandSpec::engine("exists", -3, QUERY, Keys::NONE, exists,
        docs("2.6.0", "O(N log M) where N is the number of digests, and M that of scripts.",
            "Checks which scripts are cached."))
        .takes("sha1:string*").samples(&["1"]).forwards(Forward::ScriptExists),
    CommandSpec::engine("flush", -2, CHANGE, Keys::NONE, flush,
        docs("2.6.0", "O(N) where N is the number of scripts.", "Empties the script cache."))
        .takes("async:oneof?^6.2.0(async:token='ASYNC' sync:token='SYNC')")
        .sends(Nothing).samples(&["| SCRIPT LOAD <script>"]).forwards(Forward::ScriptFlush),
    CommandSpec::engine("help", 2, HELP, Keys::NONE, help,
        docs("5.0.0", "O(1)", "Lists the subcommands."))
        .samples(&[""]),
    CommandSpec::engine("kill", 2, KILL, Keys::NONE, kill,
        docs("2.6.0", "O(1)", "Stops the running read-only script."))
        .samples(&["!"]).forwards(Forward::Kill),
    CommandSpec::engine("load", 3, LOAD, Keys::NONE, load,
        docs("2.6.0", "O(N) where N is the length of the script.", "Adds a script to the cache."))
        .takes("script:string").sends(Nothing).samples(&[r#""return {}""#])
        .forwards(Forward::ScriptLoad),
    CommandSpec::engine("show", 3, QUERY, Keys::NONE, show,
        docs("8.0.0", "O(1)", "Returns the source of a cached script."))
        .takes("sha1:string").samples(&["<sha> | SCRIPT LOAD <script>"]).forwards(Forward::Find),
];

#[cfg(test)]
mod tests;
