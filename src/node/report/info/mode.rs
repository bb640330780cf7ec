//! How HELLO, INFO and ROLE present this node: its version and zone, standalone or cluster mode,
//! and master or replica.

use std::sync::atomic::Ordering::Relaxed;

use super::NodeView;
use crate::level::REDIS_VERSION;
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;
use crate::raft::types::Member;

/// The version by which clients detect features.
pub(crate) fn redis_version(view: &NodeView<'_>) -> String {
    let configured = view.settings.get("announce-redis-version");
    if configured.is_empty() { REDIS_VERSION.to_owned() } else { configured }
}

/// This node's `availability-zone`, if it has one.
pub(crate) fn zone(view: &NodeView<'_>) -> Option<String> {
    Some(view.settings.get("availability-zone")).filter(|zone| !zone.is_empty())
}

/// Whether this node belongs to a shard. Until it has joined, only its options can tell.
pub(crate) fn is_shard(&NodeView { shared, .. }: &NodeView<'_>) -> bool {
    let is_new = matches!(shared.lifecycle.state(), NodeState::Uninitialized | NodeState::Joining);
    shared.shards.own.get().is_some() || is_new && shared.shards.bus.options.is_some()
}

/// Whether only database 0 exists, as in Redis Cluster.
pub(crate) fn has_one_database(view: &NodeView<'_>) -> bool {
    is_shard(view) && view.settings.get("plain-clients") == "no"
}

/// Whether this node belongs to a shard that serves plain clients.
pub(crate) fn forwards(view: &NodeView<'_>) -> bool {
    is_shard(view) && !has_one_database(view)
}

/// Whether the node presents itself as a Redis Cluster node. A shard without `plain-clients`
/// overrides `cluster-enabled`, which cannot be changed at run time.
pub(crate) fn is_of_cluster(view: &NodeView<'_>) -> bool {
    has_one_database(view) || view.settings.get("cluster-enabled") == "yes"
}

/// The mode in HELLO and INFO.
pub(crate) fn mode(view: &NodeView<'_>) -> &'static str {
    if is_of_cluster(view) { "cluster" } else { "standalone" }
}

/// Whether followers present themselves as replicas.
fn has_replicas(view: &NodeView<'_>) -> bool {
    is_of_cluster(view) || view.settings.get("follower-role") == "replica"
}

/// The role in HELLO. Clients check it to find a node that accepts writes, and every node does, so
/// it is `master` unless followers are configured to appear as replicas.
pub(crate) fn role(view: &NodeView<'_>) -> &'static str {
    let follows = has_replicas(view) && !view.shared.raft.leads.load(Relaxed);
    if follows { "replica" } else { "master" }
}

/// The leader, if this node presents itself as its replica, as followers do in CLUSTER replies.
pub(crate) fn master<'a>(raft: &'a RaftReport, view: &NodeView<'_>) -> Option<&'a Member> {
    let status = raft.status.as_ref().filter(|_| has_replicas(view))?;
    let leader = status.leader_id.filter(|leader| *leader != status.id)?;
    status.configuration.member(leader)
}
