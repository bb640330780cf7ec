//! Redis commands that do not apply to Mayfly. Each gives a truthful reply if there is one, and
//! otherwise an error that explains why or what to use instead.

use super::{Arguments, NodeView, Session, help, subcommand, unknown_subcommand};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::NodeCommand;

/// Precondition: the command's handler is [`NodeCommand::Unsupported`].
pub fn refusal(argv: Arguments<'_, '_>) -> CommandError {
    let name = String::from_utf8_lossy(argv[0]).to_lowercase();
    CommandError::text(match name.as_str() {
        "save" | "bgsave" => {
            "ERR data is kept in memory only: use redis-cli --rdb to take a backup"
        }
        "bgrewriteaof" => "ERR there is no append-only file: data is kept in memory only",
        "pfdebug" | "pfselftest" => "ERR HyperLogLog debugging commands are not supported",
        _ => "ERR this command is not supported",
    })
}

/// LASTSAVE. Nothing is ever saved, so this returns the node's start time.
pub fn last_save(view: &NodeView<'_>, reply: &mut Reply) {
    reply.integer((view.shared.started_unix_ms / 1000) as i64);
}

/// MODULE
pub fn module(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match subcommand(NodeCommand::Module, argv, session)?.0 {
        "list" => reply.array(0),
        "help" => help(reply, "MODULE", HELP),
        "load" | "loadex" | "unload" => {
            return Err(CommandError::text("ERR modules are not supported"));
        }
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(())
}

const HELP: &[&str] = &[
    "LIST",
    "    Returns an empty list: modules are not supported.",
    "HELP",
    "    Prints this help.",
];
