//! COMMAND. It describes every command in this binary, whatever the cluster's level.

use super::{Arguments, Session, docs, help, subcommand, unknown_subcommand};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::{NodeCommand, describe};
use crate::level::Level;

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Command, argv, session)?;
    match name {
        "command" | "info" if arguments.is_empty() => describe::whole_table(reply),
        "docs" => docs::docs(arguments, reply),
        "help" => help(reply, "COMMAND", HELP),
        _ => describe::answer(name, arguments, Level::HIGHEST, reply)
            .ok_or_else(|| unknown_subcommand(argv))??,
    }
    Ok(())
}

const HELP: &[&str] = &[
    "(no subcommand)",
    "    Returns the details of all commands.",
    "COUNT",
    "    Returns the number of commands.",
    "DOCS [<command> ...]",
    "    Returns the documentation of the given commands (default: all).",
    "GETKEYS <command> [<arg> ...]",
    "    Returns the keys in a command.",
    "GETKEYSANDFLAGS <command> [<arg> ...]",
    "    Returns the keys in a command, with their access flags.",
    "INFO [<command> ...]",
    "    Returns the arity, flags and key positions of the given commands (default: all).",
    "LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]",
    "    Lists the names of commands.",
    "HELP",
    "    Prints this help.",
];
