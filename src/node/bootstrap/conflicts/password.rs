//! A node that is configured with a password must not adopt users that need none.

use crate::client::{Client, Reply};
use crate::engine::handlers::shard::exports_open_users;
use crate::error_code::ErrorCode;
use crate::node::runtime::contact::Unreachable;

#[derive(Debug, thiserror::Error)]
#[error(
    "this node is configured with a password, but the cluster requires none, and keeps the users \
     that it already has. Run 'CONFIG SET requirepass PASSWORD' on a running node (on shards: \
     'mayfly shard apply CONFIG SET requirepass PASSWORD'), then start this node again. In a new \
     cluster, give all nodes the same password and users"
)]
pub(crate) struct OpenCluster;

/// Whether the cluster has users of its own, and these let anyone in. A cluster without any takes
/// the users of the first node that brings some.
pub(super) fn would_be_ignored(
    connect: impl Fn() -> Result<Client, Unreachable>,
) -> Result<bool, Unreachable> {
    // This needs no leader and, unlike a wrong password, leaves nothing in ACL LOG.
    let mut anonymous = connect()?;
    let reply = anonymous.call(&["RESET"]).and_then(|_| anonymous.call(&["ACL", "WHOAMI"]));
    let is_open = match reply {
        Ok(Reply::Error(error)) => ErrorCode::of(&error) == ErrorCode::NoPerm,
        reply => reply.is_ok(),
    };
    if !is_open {
        return Ok(false);
    }
    // Only this command tells untouched users from ones that were set to the defaults. If it fails,
    // the node finds out once it has the cluster's users.
    let content = connect()?.call(&["RAFT.SHARD", "EXPORT"]);
    Ok(matches!(content, Ok(Reply::Bulk(content)) if exports_open_users(&content)))
}
