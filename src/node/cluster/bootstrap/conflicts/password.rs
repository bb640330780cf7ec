//! Conflicts with a cluster that requires no password.

use crate::base::error_code::ErrorCode;
use crate::client::{Client, Reply};
use crate::engine::handlers::shard::exports_open_users;
use crate::node::shared::contact::Unreachable;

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
    if !is_open(&mut connect()?) {
        return Ok(false);
    }
    // Only this command tells untouched users from ones that were set to the defaults. If it fails,
    // the node finds out once it has the cluster's users.
    let content = connect()?.call(&["RAFT.SHARD", "EXPORT"]);
    Ok(matches!(content, Ok(Reply::Bulk(content)) if exports_open_users(&content)))
}

/// Whether the node has neither a password nor protected mode.
pub(super) fn serves_anyone(
    connect: impl Fn() -> Result<Client, Unreachable>,
) -> Result<bool, Unreachable> {
    let mut client = connect()?;
    let is_off = |items: &[Reply]| items.last() == Some(&Reply::Bulk(b"no".to_vec()));
    let mode = client.call(&["CONFIG", "GET", "protected-mode"])?;
    // A node that is still joining shows only the users of its own configuration.
    let has_data = |client: &mut Client| matches!(client.call(&["DBSIZE"]), Ok(Reply::Integer(_)));
    Ok(matches!(mode, Reply::Array(items) if is_off(&items))
        && has_data(&mut client)
        && is_open(&mut client))
}

/// Logs the client out. This needs no leader and, unlike a wrong password, leaves nothing in ACL
/// LOG.
fn is_open(client: &mut Client) -> bool {
    matches!(client.call(&["RESET"]), Ok(Reply::Simple(_)))
        && match client.call(&["ACL", "WHOAMI"]) {
            Ok(Reply::Error(error)) => ErrorCode::of(&error) == ErrorCode::NoPerm,
            reply => reply.is_ok(),
        }
}
