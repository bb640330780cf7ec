//! Decides whether a client sees a standalone server or a Redis Cluster node.
//!
//! A node can act as either, since every node serves every key. Clients that are configured for a
//! cluster send CLUSTER and fail if it is rejected. Others send it only to probe for a cluster. If
//! it succeeds, they disable what Redis Cluster does not support, such as multi-key commands and
//! multiple databases.
//!
//! So HELLO and INFO report a standalone server, and **CLUSTER succeeds unless the client is
//! recognized as one that only probes**:
//!
//! | client | asks | recognized by |
//! |---|---|---|
//! | StackExchange.Redis | NODES | `CONFIG GET databases`: a Redis Cluster has only one |
//! | rueidis, valkey-go | SLOTS or SHARDS | the name of the library, or tracking with OPTIN |
//! | RedisInsight | SLOTS, then INFO | the name of the connection |
//! | redis-py, ioredis, node-redis, redis-rs for clusters | SLOTS | |
//! | Lettuce for clusters, redis-cli | NODES | |
//!
//! When CLUSTER is rejected, rueidis and valkey-go fall back to standalone mode if they were given
//! one address. With several addresses they require a cluster.
//!
//! Setting `cluster-enabled` to `yes` or `no` turns this heuristic off: HELLO, INFO, ROLE and
//! CLUSTER then report the same mode to every client. Without `plain-clients`, a shard ignores the
//! setting, and is always in cluster mode.

use super::{Arguments, NodeView, Session, is_keyword};
use crate::engine::base::error::CommandError;
use crate::engine::command::{NodeCommand, lookup, resolve, spec};
use crate::node::info::mode;

/// The `lib-name` of each library that probes with CLUSTER. StackExchange.Redis may add a suffix.
const LIBRARIES: [&[u8]; 3] = [b"rueidis", b"valkey", b"SE.Redis"];

/// A substring of RedisInsight's connection names, whichever client library it uses.
const INSIGHT: &[u8] = b"redisinsight";

const DISABLED: CommandError = CommandError::text("ERR This instance has cluster support disabled");

/// Records whether a CONFIG command asks for `databases`, even if the command is denied.
pub fn note_config(argv: Arguments<'_, '_>, session: &mut Session) {
    if let [_, subcommand, names @ ..] = argv {
        let asks =
            is_keyword(subcommand, "GET") && names.iter().any(|it| is_keyword(it, "databases"));
        session.asks_for_databases |= asks;
    }
}

/// The error for a Redis Cluster command, if this client is to see a standalone server.
pub fn cluster_refusal(
    command: NodeCommand,
    argv: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Option<CommandError> {
    let is_refused = match (mode::cluster_enabled(view), command) {
        _ if session.is_direct && mode::is_shard(view) => false,
        (Some(is_enabled), _) => !is_enabled,
        (None, NodeCommand::Cluster) => only_probes(session),
        (None, _) => false,
    };
    if !is_refused {
        return None;
    }
    // A missing or unknown subcommand is reported as such.
    let is_known = command != NodeCommand::Cluster
        || lookup(argv[0]).is_some_and(|id| resolve(spec(id), &argv[1..]).is_ok());
    is_known.then_some(DISABLED)
}

fn only_probes(session: &Session) -> bool {
    let library = &session.library_name;
    let is_known = LIBRARIES.iter().any(|name| match library.strip_prefix(*name) {
        Some(rest) => rest.is_empty() || rest.starts_with(b"-") && *name == b"SE.Redis",
        None => false,
    });
    // Old versions of rueidis send no `lib-name`, but no other library sends CLUSTER after enabling
    // OPTIN tracking.
    let is_nameless =
        library.is_empty() && session.tracking.as_ref().is_some_and(|tracking| tracking.opts_in());
    let is_insight = session.name.windows(INSIGHT.len()).any(|part| part == INSIGHT);
    is_known || is_nameless || is_insight || session.asks_for_databases
}
