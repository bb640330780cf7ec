//! Up to 0.8, any certificate of `tls-cluster` replaced the password. A node that relies on that
//! would be locked out once the others are upgraded.

use crate::base::error_code::ErrorCode;
use crate::client::{Client, Reply};
use crate::node::shared::contact::Credentials;

/// Whether the other node serves this one, but would not if the certificate did not count.
pub(super) fn is_only_login(client: &mut Client, credentials: &Credentials) -> bool {
    // A node that is still joining knows only the users of its own configuration.
    if !matches!(client.call(&["DBSIZE"]), Ok(Reply::Integer(_))) {
        return false;
    }
    // The connection has already tried the credentials, and is the default user's if they failed.
    let Ok(Reply::Bulk(user)) = client.call(&["ACL", "WHOAMI"]) else { return false };
    let user = String::from_utf8_lossy(&user);
    let permission = client.call(&["ACL", "DRYRUN", &user, "RAFT.NODE", "ADD", "0", "a:1"]);
    let login = client.call(&["AUTH", &user, &credentials.password]);
    matches!(permission, Ok(Reply::Bulk(_)))
        || matches!(login, Ok(Reply::Error(it)) if ErrorCode::of(&it) == ErrorCode::WrongPass)
}
