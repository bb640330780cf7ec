//! COMMAND, for clients. They are told of all commands that this program has.

use super::{Arguments, Session, docs, help, subcommand, unknown_subcommand};
use crate::engine::command::{NodeCommand, describe};
use crate::engine::error::CommandError;
use crate::engine::reply::Reply;
use crate::level::Level;

pub fn run(
    words: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Command, words, session)?;
    match name {
        "docs" => docs::docs(arguments, reply),
        "help" => help(reply, "COMMAND", HELP),
        _ => describe::answer(name, arguments, Level::HIGHEST, reply)
            .ok_or_else(|| unknown_subcommand(words))??,
    }
    Ok(())
}

const HELP: &[&str] = &[
    "(no subcommand)",
    "    Returns the details of all commands.",
    "COUNT",
    "    Returns the number of commands.",
    "DOCS [<command> ...]",
    "    Returns the documentation of all commands, or of those that are named.",
    "GETKEYS <command> [<arg> ...]",
    "    Returns the keys of a command line.",
    "GETKEYSANDFLAGS <command> [<arg> ...]",
    "    Returns the keys of a command line, and how each is used.",
    "INFO [<command> ...]",
    "    Returns arity, flags and key positions of all commands, or of those that are named.",
    "LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]",
    "    Lists the names of commands.",
    "HELP",
    "    Prints this help.",
];
