//! Decides whether a command covers the clients of this node or of the whole cluster.
//!
//! | command | scope |
//! |---|---|
//! | any that names client ids | cluster |
//! | CLIENT LIST, PUBSUB | node for Redis Cluster clients, and cluster for all others |
//! | CLIENT KILL, PAUSE and UNPAUSE, MONITOR | node |
//!
//! Cluster clients ask every node and add up the replies to CLIENT LIST and PUBSUB. With
//! `cluster-enabled`, all clients are of one kind. Otherwise, cluster clients are recognized by
//! their [source](crate::node::runtime::client_sources). A shard's widest scope is the shard.
//!
//! `SCOPE CLUSTER` or `SCOPE NODE` at the end of a CLIENT command or MONITOR overrides the default.
//! These two arguments do not count toward the arity, which stays that of Redis.

use super::{Arguments, NodeView, Session, failure, is_keyword};
use crate::engine::base::error::CommandError;
use crate::level::{Feature, Level};
use crate::node::info::mode;
use crate::node::runtime::survey::Scope;

/// Splits the SCOPE option off a command that accepts it.
pub fn split<'a, 'b>(argv: Arguments<'a, 'b>) -> (Arguments<'a, 'b>, Option<Scope>) {
    let [rest @ .., option, value] = argv else { return (argv, None) };
    let is_accepted = match rest {
        [name] => is_keyword(name, "monitor"),
        [name, subcommand, ..] if is_keyword(name, "client") => {
            ["kill", "list", "pause", "unpause"].iter().any(|it| is_keyword(subcommand, it))
        }
        _ => false,
    };
    match is_accepted && is_keyword(option, "SCOPE") {
        true if is_keyword(value, "CLUSTER") => (rest, Some(Scope::Cluster)),
        true if is_keyword(value, "NODE") => (rest, Some(Scope::Node)),
        _ => (argv, None),
    }
}

/// Refuses an explicit scope that the cluster does not support yet.
pub fn check(scope: Option<Scope>, view: &NodeView<'_>) -> Result<(), CommandError> {
    let refusal = view.shared.refuse_below(Level::FOURTH_RELEASE, "SCOPE CLUSTER");
    refusal.filter(|_| scope == Some(Scope::Cluster)).map_or(Ok(()), |text| Err(failure(text)))
}

/// The scope in which clients with these ids are to be found.
pub fn of_ids(ids: &[u64], view: &NodeView<'_>) -> Scope {
    let are_local = ids.iter().all(|id| view.shared.net.client_ids.contains(*id));
    if are_local { Scope::Node } else { widest(view) }
}

/// The default scope of CLIENT LIST and PUBSUB.
pub fn of_listings(session: &Session, view: &NodeView<'_>) -> Scope {
    let known = &view.shared.net.cluster_clients;
    match mode::cluster_enabled(view) {
        Some(false) => widest(view),
        _ if mode::forwards(view) => widest(view),
        Some(true) => Scope::Node,
        // Older nodes do not announce their cluster clients.
        None if !view.shared.level().has(Feature::ClientSources) => Scope::Node,
        None if session.knows_nodes || session.is_direct => Scope::Node,
        None if known.contains(session.source()) => {
            if !view.shared.other_members.get().is_empty() {
                known.note_guess(session.peer.ip(), view.now_ms);
            }
            Scope::Node
        }
        None => Scope::Cluster,
    }
}

fn widest(view: &NodeView<'_>) -> Scope {
    if view.shared.level().has(Feature::ClusterClients) { Scope::Cluster } else { Scope::Node }
}
