//! HOTKEYS GET and HELP. The engine runs the other subcommands.

use super::{Arguments, NodeView, Outcome, Session, Wait, help, subcommand};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::NodeCommand;

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    if subcommand(NodeCommand::Hotkeys, argv, session)?.0 == "help" {
        help(reply, "HOTKEYS", HELP);
        return Ok(Outcome::Replied);
    }
    match view.shared.lifecycle.state().refusal() {
        Some(refusal) => Err(CommandError::text(refusal)),
        None => Ok(Outcome::Wait(Wait::Hotkeys)),
    }
}

const HELP: &[&str] = &[
    "START METRICS <count> [CPU] [NET] [<option> ...]",
    "    Starts counting CPU time, network bytes or both per key, on all nodes. Options:",
    "    * COUNT <k>: the number of keys that GET shows, up to 64 (default: 10)",
    "    * DURATION <seconds>: stops by itself after this time",
    "    * SAMPLE <ratio>: counts one in <ratio> commands (default: 1)",
    "    * SLOTS <count> <slot> ...: counts only the keys in these hash slots",
    "STOP",
    "    Stops counting, and keeps the results.",
    "GET",
    "    Returns the hottest keys of the cluster, during or after a session.",
    "RESET",
    "    Discards the results of a session that has ended.",
    "HELP",
    "    Prints this help.",
];
