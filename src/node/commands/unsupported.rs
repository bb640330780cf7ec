//! Redis commands that do not apply to Mayfly. Each gives a truthful reply if there is one, and
//! otherwise an error that explains why or what to use instead.

use super::{Arguments, NodeView};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;

/// Precondition: the command's handler is `NodeCommand::Unsupported`.
pub fn refusal(argv: Arguments<'_, '_>) -> CommandError {
    let name = String::from_utf8_lossy(argv[0]).to_lowercase();
    CommandError::text(match name.as_str() {
        "save" | "bgsave" => {
            "ERR data is kept in memory only: use redis-cli --rdb to take a backup, or \
             'mayfly backup'"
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
