//! What a large request allocates before it enters a pass. If that does not fit, it gets `-OOM`.

use crate::engine::command::{Handler, NodeCommand, lookup, spec};
use crate::net::resp::arguments_max;
use crate::node::commands;
use crate::node::roles::net::client::Client;
use crate::node::shared::session::Subscriptions;

/// Parsing takes two references to each argument, and running a request as many again.
const REFERENCE_BYTES: usize = 2 * size_of::<&[u8]>();

/// The memory for parsing the request at the start of `input`.
pub(crate) fn reference_bytes(input: &[u8]) -> usize {
    REFERENCE_BYTES * arguments_max(input)
}

/// The memory for running a parsed request of this size. Its batch and that batch's archive each
/// have a copy, except of the attachments. The batch is gone by the time that the request runs.
#[cold]
pub(crate) fn copy_bytes(client: &Client, argv: &[&[u8]], bytes: usize) -> usize {
    // Each argument may become a subscription or a tracked prefix.
    let is_indexed = lookup(argv[0]).is_some_and(|id| match spec(id).handler {
        Handler::Node(it) => it == NodeCommand::Client || commands::is_subscription(it),
        _ => false,
    });
    let indexed = argv.iter().filter(|_| is_indexed).map(|name| Subscriptions::bytes_of(name));
    let copy = bytes - client.parse.long_bytes();
    copy + copy.max(REFERENCE_BYTES * argv.len()) + indexed.sum::<usize>()
}
