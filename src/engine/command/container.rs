//! Replies shared by all container commands, whether the engine or the node runs them.

use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;

/// Writes the reply to a HELP subcommand. `lines` describe the subcommands.
pub(crate) fn help(reply: &mut Reply, container: &str, lines: &[&str]) {
    reply.array(lines.len() + 1);
    reply.simple(&format!("{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    lines.iter().for_each(|line| reply.simple(line));
}

/// The error for a subcommand with too many or unknown arguments.
pub(crate) fn unknown_options(container: &str, subcommand: &str) -> CommandError {
    let text = format!(
        "ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {container} \
         HELP."
    );
    CommandError::Text(text.into())
}
