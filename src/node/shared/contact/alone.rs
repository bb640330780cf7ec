//! The rule for a node that [bootstraps alone](crate::config::Start::bootstraps_alone).
//!
//! Without a disk, such a node cannot tell its first start from a restart during which its cluster
//! is unreachable. A cluster that it has created therefore never gets a second member. It can still
//! be a member of a larger one, which an earlier version has grown or which it has rejoined.
//! Refusing it there would block an upgrade, so it only warns.

use crate::numbers::MemberId;

/// The reply to a node that asks for admission.
pub(crate) const REFUSAL: &str = "ERR the cluster's only node admits no members: with --init, \
    --init-now or a peer list of only itself, it could bootstrap a second cluster after a restart. \
    Start all nodes with the same --peers list, or start the first without these options and send \
    it RAFT.CLUSTER INIT once. To keep its data: if the option is in its configuration file, \
    replace it there with the full peer list, which needs no restart. If it is on the command \
    line, stop the writers, run 'mayfly backup FOLDER', and start all nodes again with --peers \
    and --load FOLDER";

/// The risk for a member of a larger cluster, after the node's name.
pub(crate) const RISK: &str = "has --init, --init-now or a peer list of only itself, so after a \
    restart it can bootstrap a second, empty cluster";

pub(crate) const ADVICE: &str =
    "Before its next start, replace that option with a --peers list of all voters, or with --join";

/// Whether such a node refuses applicants: it has created its cluster, and is the only member.
pub(crate) fn admits_nobody(id: MemberId, members: usize) -> bool {
    id == MemberId(1) && members == 1
}

/// The warning of a member of a larger cluster.
pub(crate) fn warning() -> String {
    format!("this node {RISK}. {ADVICE}")
}
