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
use crate::engine::base::reply::Reply;
use crate::level::{Feature, Level};
use crate::node::info::mode;
use crate::node::runtime::client_sources::{Evidence, Kind};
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
        None if !view.shared.level().has(Feature::ClientSources) => {
            // Only this tells an upgrade from the first level apart from a new cluster.
            if view.shared.state().refusal().is_none() && !session.is_direct {
                known.note_upgrade();
            }
            Scope::Node
        }
        None if session.knows_nodes || session.is_direct => Scope::Node,
        None => {
            let (address, is_alone) =
                (session.peer.ip(), view.shared.other_members.get().is_empty());
            let kind = known.kind_of(session.source(), session.connected_at_ms);
            match kind {
                Kind::Cluster if !is_alone => known.note_guess(address, view.now_ms),
                Kind::Doubtful if !session.is_interactive => known.note_doubt(address, view.now_ms),
                _ => {}
            }
            if kind == Kind::Cluster { Scope::Node } else { Scope::Cluster }
        }
    }
}

/// READONLY. Cluster clients send it on each connection to a replica, so it reveals those that got
/// their slot map before an upgrade. Otherwise it is ignored, since Valkey's ordinary clients may
/// send it too.
pub(super) fn readonly(session: &Session, view: &NodeView<'_>, reply: &mut Reply) {
    let known = &view.shared.net.cluster_clients;
    if known.is_upgraded() && !session.is_interactive && !session.redirects {
        known.observe(session.source(), Evidence::Certain, view.now_ms);
    }
    reply.ok();
}

fn widest(view: &NodeView<'_>) -> Scope {
    if view.shared.level().has(Feature::ClusterClients) { Scope::Cluster } else { Scope::Node }
}
