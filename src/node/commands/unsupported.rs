//! Commands of Redis that have no meaning here. Each answers with an error that says why, or what
//! to use instead. Where a true answer is possible, it is given.

use super::{Arguments, NodeView, Session, help, subcommand, unknown_subcommand};
use crate::engine::command::NodeCommand;
use crate::engine::error::CommandError;
use crate::engine::reply::Reply;

/// The error for such a command. Precondition: it is one of [`NodeCommand::Unsupported`].
pub fn refusal(words: Arguments<'_, '_>) -> CommandError {
    let name = String::from_utf8_lossy(words[0]).to_lowercase();
    CommandError::text(match name.as_str() {
        "save" | "bgsave" => "ERR nothing can be saved: the data lives in the memory of the nodes",
        "bgrewriteaof" => "ERR there is no append only file: nothing is written to disk",
        "restore-asking" => "ERR slots do not move between nodes: use RESTORE",
        "pfdebug" | "pfselftest" => "ERR the internals of a HyperLogLog cannot be reached",
        _ => "ERR this command is not supported",
    })
}

/// LASTSAVE. Nothing is ever saved, so this is the start of the node.
pub fn last_save(view: &NodeView<'_>, reply: &mut Reply) {
    reply.integer((view.shared.started_unix_ms / 1000) as i64);
}

/// MODULE
pub fn module(
    words: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match subcommand(NodeCommand::Module, words, session)?.0 {
        "list" => reply.array(0),
        "help" => help(reply, "MODULE", HELP),
        "load" | "loadex" | "unload" => {
            return Err(CommandError::text("ERR modules cannot be loaded here"));
        }
        _ => return Err(unknown_subcommand(words)),
    }
    Ok(())
}

const HELP: &[&str] =
    &["LIST", "    Always empty: no module can be loaded.", "HELP", "    Prints this help."];
