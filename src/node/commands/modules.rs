//! MODULE. Nothing can be loaded, but clients look here for JSON and Bloom filters.

use super::{Arguments, Session, help, subcommand, unknown_subcommand};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::{NodeCommand, describe};
use crate::engine::types::modules::{Module, Modules};

pub(super) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match subcommand(NodeCommand::Module, argv, session)?.0 {
        "list" => write_list(describe::modules(), reply),
        "help" => help(reply, "MODULE", HELP),
        "load" | "loadex" | "unload" => {
            return Err(CommandError::text(
                "ERR modules are not supported: modules cannot be loaded or unloaded",
            ));
        }
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(())
}

/// The reply to MODULE LIST, which HELLO includes too.
pub(super) fn write_list(modules: Modules, reply: &mut Reply) {
    reply.array(modules.iter().count());
    for module in modules.iter() {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(module.name().as_bytes());
        reply.bulk(b"ver");
        reply.integer(Module::VERSION);
        reply.bulk(b"path");
        reply.bulk(b"");
        reply.bulk(b"args");
        reply.array(0);
    }
}

const HELP: &[&str] = &[
    "LIST",
    "    Lists the Redis modules whose data types are built in.",
    "HELP",
    "    Prints this help.",
];
