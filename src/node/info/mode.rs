//! Standalone or cluster mode, and master or replica: how HELLO, INFO and ROLE present this node.

use std::sync::atomic::Ordering::Relaxed;

use super::NodeView;
use crate::node::stats::report::RaftReport;
use crate::raft::types::Member;

/// Whether the node presents itself to all clients as a Redis Cluster node.
pub fn is_of_cluster(view: &NodeView<'_>) -> bool {
    view.settings.cluster_enabled() == Some(true)
}

/// The mode in HELLO and INFO.
pub fn mode(view: &NodeView<'_>) -> &'static str {
    if is_of_cluster(view) { "cluster" } else { "standalone" }
}

/// Whether followers present themselves as replicas.
fn has_replicas(view: &NodeView<'_>) -> bool {
    is_of_cluster(view) || view.settings.get("follower-role") == "replica"
}

/// The role in HELLO. Clients check it to find a node that accepts writes, and every node does, so
/// it is `master` unless followers are configured to appear as replicas.
pub fn role(view: &NodeView<'_>) -> &'static str {
    let follows = has_replicas(view) && !view.shared.raft.leads.load(Relaxed);
    if follows { "replica" } else { "master" }
}

/// The leader, if this node presents itself as its replica, as followers do in CLUSTER replies.
pub fn master<'a>(raft: &'a RaftReport, view: &NodeView<'_>) -> Option<&'a Member> {
    let status = raft.status.as_ref().filter(|_| has_replicas(view))?;
    let leader = status.leader_id.filter(|leader| *leader != status.id)?;
    status.configuration.member(leader)
}
