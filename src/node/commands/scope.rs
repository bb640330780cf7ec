//! Decides whether a command covers the clients of this node or of the whole cluster.
//!
//! In cluster mode, PUBSUB and CLIENT LIST, KILL, PAUSE and UNPAUSE cover one node, because Redis
//! Cluster clients send them to every node and add up the replies. A standalone server has no
//! nodes, so there they cover all. Client ids are looked for on all nodes, and MONITOR covers one.
//! A shard's widest scope is the shard; forwarding reaches the others.
//!
//! `SCOPE CLUSTER` or `SCOPE NODE` at the end of a CLIENT command or MONITOR overrides the default.
//! These two arguments do not count toward the arity, which stays that of Redis.

use super::{Arguments, NodeView, Session, is_keyword};
use crate::node::report::info::mode;
use crate::node::shared::mail::survey::Scope;

/// Splits the SCOPE option off a command that accepts it.
pub(crate) fn split<'a, 'b>(argv: Arguments<'a, 'b>) -> (Arguments<'a, 'b>, Option<Scope>) {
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

/// The scope in which clients with these ids are to be found.
pub(crate) fn of_ids(ids: &[u64], view: &NodeView<'_>) -> Scope {
    let are_local = ids.iter().all(|id| view.shared.net.client_ids.contains(*id));
    if are_local { Scope::Node } else { Scope::Cluster }
}

/// The scope of a command that names neither a scope nor client ids.
pub(crate) fn default(session: &Session, view: &NodeView<'_>) -> Scope {
    // The entry node forwards a command only if it is to cover all nodes.
    let is_forwarded = session.forwarded_for.is_some();
    if mode::is_of_cluster(view) && !is_forwarded { Scope::Node } else { Scope::Cluster }
}
