//! Whether a node appears as a single server or as a node of Redis Cluster.
//!
//! It is both, since every node serves every key. Some clients ask CLUSTER because they were told
//! to use a cluster, and fail without an answer. Others ask it to find out whether there is a
//! cluster. If it answers, they refuse whatever a Redis Cluster cannot do, such as commands with
//! several keys, and databases.
//!
//! So HELLO and INFO tell of a single server, and **CLUSTER answers, unless its client has shown
//! that it only wants to find out**:
//!
//! | client | asks | shown before by |
//! |---|---|---|
//! | StackExchange.Redis | NODES | `CONFIG GET databases`: a Redis Cluster has only one |
//! | rueidis, valkey-go | SLOTS or SHARDS | the name of the library, or tracking with OPTIN |
//! | RedisInsight | SLOTS, then INFO | the name of the connection |
//! | redis-py, ioredis, node-redis, redis-rs for clusters | SLOTS | |
//! | Lettuce for clusters, redis-cli | NODES | |
//!
//! rueidis and valkey-go then go on without a cluster if they were given one address. With several,
//! they insist on one.
//!
//! `cluster-enabled` ends the guessing: with `yes` or `no`, each client is told the same by HELLO,
//! INFO, ROLE and CLUSTER.

use super::{Arguments, NodeView, Session, is_word};
use crate::engine::command::{NodeCommand, lookup, resolve, spec};
use crate::engine::error::CommandError;

/// Libraries that ask CLUSTER to find out whether there is one, by the names that they give. That
/// of StackExchange.Redis may have a suffix.
const LIBRARIES: [&[u8]; 3] = [b"rueidis", b"valkey", b"SE.Redis"];

/// A part of the names that RedisInsight gives its connections, also through other libraries.
const INSIGHT: &[u8] = b"redisinsight";

const DISABLED: CommandError = CommandError::text("ERR This instance has cluster support disabled");

/// Remembers whether a CONFIG command, which may have been denied, asks for the databases.
pub fn note_config(words: Arguments<'_, '_>, session: &mut Session) {
    if let [_, subcommand, names @ ..] = words {
        let asks = is_word(subcommand, "GET") && names.iter().any(|it| is_word(it, "databases"));
        session.asks_for_databases |= asks;
    }
}

/// Why a command of Redis Cluster is refused, if it is.
pub fn refusal(
    command: NodeCommand,
    words: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Option<CommandError> {
    let is_refused = match (view.settings.cluster_enabled(), command) {
        (Some(is_enabled), _) => !is_enabled,
        (None, NodeCommand::Cluster) => only_finds_out(session),
        (None, _) => false,
    };
    if !is_refused {
        return None;
    }
    // A missing or unknown subcommand is reported as such.
    let is_known = command != NodeCommand::Cluster
        || lookup(words[0]).is_some_and(|id| resolve(spec(id), &words[1..]).is_ok());
    is_known.then_some(DISABLED)
}

fn only_finds_out(session: &Session) -> bool {
    let library = &session.library_name;
    let is_known = LIBRARIES.iter().any(|name| match library.strip_prefix(*name) {
        Some(rest) => rest.is_empty() || rest.starts_with(b"-") && *name == b"SE.Redis",
        None => false,
    });
    // Before rueidis told its name, it was the only library that asked CLUSTER behind this.
    let is_nameless =
        library.is_empty() && session.tracking.as_ref().is_some_and(|tracking| tracking.opts_in());
    let is_insight = session.name.windows(INSIGHT.len()).any(|part| part == INSIGHT);
    is_known || is_nameless || is_insight || session.asks_for_databases
}
