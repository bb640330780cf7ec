//! Server commands: those that flush, count and swap databases, and those about the node itself,
//! such as INFO, CONFIG and SHUTDOWN.

use super::Context;
use super::cost;
use super::options::check_database;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::number::unsigned;
use crate::engine::command::Cost::{Linear, Plain};
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand, State,
};
use crate::engine::state::flushes::FlushKind;

type Result = std::result::Result<(), CommandError>;

fn dbsize(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    context.reply.count(context.keyspace.visible(context.database).keys);
    Ok(())
}

fn flushdb(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    check_flush_option(arguments)?;
    context.flush(context.database, FlushKind::Database)?;
    context.replicated.waiting.handovers.forget_database(context.database);
    context.reply.ok();
    Ok(())
}

fn flushall(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if let [option, numbers @ ..] = arguments
        && is_word(option, "RESTORING")
    {
        return flush_for_restore(context, numbers);
    }
    check_flush_option(arguments)?;
    context.keyspace.numbers().try_for_each(|database| context.flush(database, FlushKind::All))?;
    context.replicated.waiting.handovers.forget_all();
    context.reply.ok();
    Ok(())
}

/// FLUSHALL RESTORING [database ...]. Without any, it flushes all of them.
fn flush_for_restore(context: &mut Context<'_>, numbers: &[&[u8]]) -> Result {
    let mut is_listed = vec![numbers.is_empty(); context.keyspace.numbers().count()];
    for digits in numbers {
        let number = unsigned(digits).and_then(|it| usize::try_from(it).ok());
        *number.and_then(|it| is_listed.get_mut(it)).ok_or(CommandError::Syntax)? = true;
    }
    context.keyspace.mark_entry_as_restoring();
    for database in context.keyspace.numbers().filter(|it| is_listed[usize::from(*it)]) {
        context.flush(database, FlushKind::Restoring)?;
        context.replicated.waiting.handovers.forget_database(database);
    }
    context.reply.ok();
    Ok(())
}

fn swapdb(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    const BAD: [CommandError; 2] = [
        CommandError::text("ERR invalid first DB index"),
        CommandError::text("ERR invalid second DB index"),
    ];
    context.refuse_in_cluster_mode("SWAPDB")?;
    let mut indices = [0; 2];
    for ((index, argument), bad) in indices.iter_mut().zip(arguments).zip(BAD) {
        let number = parse_integer(argument).and_then(|number| i32::try_from(number).ok());
        *index = number.ok_or(bad)?;
    }
    let ([first, second], count) = (indices, context.settings.databases());
    let (first, second) = (check_database(first, count)?, check_database(second, count)?);
    context.check_swap(first, second)?;
    context.keyspace.swap(first, second);
    context.replicated.waiting.handovers.swap_databases(first, second);
    if first != second {
        let index = context.keyspace.entry_index();
        context.replicated.swaps.extend([(first, index), (second, index)]);
    }
    context.reply.ok();
    Ok(())
}

/// SYNC and ASYNC behave the same: the data disappears immediately, and its memory is freed later.
fn check_flush_option(arguments: &[&[u8]]) -> Result {
    match arguments {
        [] => Ok(()),
        [option] if is_word(option, "SYNC") || is_word(option, "ASYNC") => Ok(()),
        _ => Err(CommandError::Syntax),
    }
}

const READ_FAST: Flags = Flags::of(&[Flags::READONLY, Flags::FAST]);
const WRITE_FAST: Flags = Flags::of(&[Flags::WRITE, Flags::FAST]);
const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE]);
const ROLE: Flags = Flags::of(&[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE, Flags::FAST]);
const TIME: Flags = Flags::of(&[Flags::LOADING, Flags::STALE, Flags::FAST]);
const SHUTDOWN: Flags = Flags::of(&[ADMIN, Flags::NO_MULTI, Flags::ALLOW_BUSY]);

const DEPENDS: &str = "Depends on the subcommand.";
const ALL_KEYS: &str = "O(N) where N is the number of keys.";
const ALL_COMMANDS: &str = "O(N) where N is the number of commands.";

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("server", since, complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("command", -1, QUERY, Handler::Node(NodeCommand::Command), COMMAND,
        docs("2.8.13", ALL_COMMANDS, "Describes the available commands."))
        .in_categories(Categories::CONNECTION).unordered()
        .costs(Linear(|_, args| 200 + 4 * cost::bytes_of(args) as u64)).forwards(Forward::Local),
    CommandSpec::container("config", -2, Flags::empty(), Handler::Node(NodeCommand::Config), CONFIG,
        docs("2.0.0", DEPENDS, "Reads or changes settings."))
        .forwards(Forward::Local),
    CommandSpec::engine("dbsize", 1, READ_FAST, Keys::NONE, dbsize,
        docs("1.0.0", "O(1)", "Counts the keys of the database."))
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .costs(Plain).samples(&[""]).forwards(Forward::Size),
    CommandSpec::engine("flushall", -1, Flags::WRITE, Keys::NONE, flushall,
        docs("1.0.0", ALL_KEYS, "Deletes all keys in all databases."))
        .takes("async:oneof?(async:token^4.0.0='ASYNC' sync:token^6.2.0='SYNC')")
        .in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .touches(State::Databases).costs(Linear(cost::flush)).sends(Journaled).samples(&["ASYNC"])
        .forwards(Forward::Flush),
    CommandSpec::engine("flushdb", -1, Flags::WRITE, Keys::NONE, flushdb,
        docs("1.0.0", ALL_KEYS, "Deletes all keys in the database."))
        .takes("async:oneof?(async:token^4.0.0='ASYNC' sync:token^6.2.0='SYNC')")
        .in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .touches(State::Databases).costs(Linear(cost::flush)).sends(Journaled).samples(&[""])
        .forwards(Forward::Flush),
    CommandSpec::node("info", -1, QUERY, NodeCommand::Info,
        docs("1.0.0", "O(1)", "Shows the node's state and statistics."))
        .takes("section:string?*")
        .in_categories(Categories::DANGEROUS)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .costs(Linear(|_, _| 20)).forwards(Forward::Info),
    CommandSpec::node("role", 1, ROLE, NodeCommand::Role,
        docs("2.8.12", "O(1)", "Shows the node's replication role."))
        .in_categories(Categories::ADMIN).varies().forwards(Forward::Local),
    CommandSpec::node("shutdown", -1, SHUTDOWN, NodeCommand::Shutdown,
        docs("1.0.0", "O(1)", "Shuts the node down."))
        .takes("nosave_save:oneof?(nosave:token='NOSAVE' save:token='SAVE') \
            now:token?^7.0.0='NOW' force:token?^7.0.0='FORCE' safe:token?^9.0.0='SAFE' \
            failover:token?^9.0.0='FAILOVER' abort:token?^7.0.0='ABORT'")
        .forwards(Forward::Local),
    CommandSpec::engine("swapdb", 3, WRITE_FAST, Keys::NONE, swapdb,
        docs("4.0.0", "O(1)", "Swaps the contents of two databases."))
        .takes("index1:integer index2:integer")
        .in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS)).touches(State::Databases)
        .costs(Linear(cost::flush)).sends(Journaled).samples(&["0 1", "15 0"])
        .forwards(Forward::Local),
    CommandSpec::node("time", 1, TIME, NodeCommand::Time,
        docs("2.6.0", "O(1)", "Returns the current time."))
        .varies().forwards(Forward::Local),
];

#[rustfmt::skip]
static COMMAND: &[CommandSpec] = &[
    CommandSpec::node("count", 2, QUERY, NodeCommand::Command,
        docs("2.8.13", "O(1)", "Counts the commands."))
        .in_categories(Categories::CONNECTION),
    CommandSpec::node("docs", -2, QUERY, NodeCommand::Command,
        docs("7.0.0", ALL_COMMANDS, "Returns the documentation of commands."))
        .takes("command-name:string?*")
        .in_categories(Categories::CONNECTION).unordered(),
    CommandSpec::node("getkeys", -3, QUERY, NodeCommand::Command,
        docs("2.8.13", "O(N) where N is the number of arguments.",
            "Finds the keys among a command's arguments."))
        .takes("command:string arg:string?*")
        .in_categories(Categories::CONNECTION),
    CommandSpec::node("getkeysandflags", -3, QUERY, NodeCommand::Command,
        docs("7.0.0", "O(N) where N is the number of arguments.",
            "Finds the keys among a command's arguments, with their access flags."))
        .takes("command:string arg:string?*")
        .in_categories(Categories::CONNECTION),
    CommandSpec::node("help", 2, QUERY, NodeCommand::Command,
        docs("5.0.0", "O(1)", "Lists the subcommands."))
        .in_categories(Categories::CONNECTION),
    CommandSpec::node("info", -2, QUERY, NodeCommand::Command,
        docs("2.8.13", ALL_COMMANDS, "Returns the arity, flags and key positions of commands."))
        .takes("command-name:string?*")
        .in_categories(Categories::CONNECTION).unordered(),
    CommandSpec::node("list", -2, QUERY, NodeCommand::Command,
        docs("7.0.0", ALL_COMMANDS, "Lists the names of commands."))
        .takes("filterby:oneof?='FILTERBY'(module-name:string='MODULE' category:string='ACLCAT' \
            pattern:pattern='PATTERN')")
        .in_categories(Categories::CONNECTION).unordered(),
];

#[rustfmt::skip]
static CONFIG: &[CommandSpec] = &[
    CommandSpec::node("get", -3, ADMIN, NodeCommand::Config,
        docs("2.0.0", "O(N) where N is the number of settings.", "Reads settings."))
        .takes("parameter:block*(parameter:string)"),
    CommandSpec::node("help", 2, QUERY, NodeCommand::Config,
        docs("5.0.0", "O(1)", "Lists the subcommands.")),
    CommandSpec::node("resetstat", 2, ADMIN, NodeCommand::Config,
        docs("2.0.0", "O(1)", "Resets the node's statistics."))
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .forwards(Forward::Log(1)),
    CommandSpec::node("rewrite", 2, ADMIN, NodeCommand::Config,
        docs("2.8.0", "O(N) where N is the number of settings.",
            "Writes the settings into the configuration file.")),
    CommandSpec::node("set", -4, ADMIN, NodeCommand::Config,
        docs("2.0.0", "O(N) where N is the number of settings.", "Changes settings."))
        .takes("parameter_value:block*(parameter:string value:string)")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .notifies(&["set", "expire"]).forwards(Forward::Settings),
];
