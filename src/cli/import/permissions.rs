//! Checks that the user may write every key, before the first one is written.

use super::cluster::Cluster;
use super::store::{Request, Store, bytes, items, quote};
use super::writer::temporary_name;
use crate::cli::job::{Error, Result};
use crate::client::Reply;

/// Whether the user has `~* +@all` in every database of every shard, so that no key needs a check.
pub(super) fn are_unrestricted(target: &mut Cluster<'_>) -> Result<bool> {
    for shard in 0..target.shards().len() {
        let name = target.call(shard, &[b"ACL", b"WHOAMI"]);
        match name.and_then(|name| target.call(shard, &[b"ACL", b"GETUSER", bytes(&name)])) {
            Ok(user) if allows_all(items(&user)) => {}
            Ok(_) | Err(Error::Failed(_)) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// `user` is the reply to ACL GETUSER. Selectors can only add permissions.
fn allows_all(user: &[Reply]) -> bool {
    let rule = |name: &str| {
        let field = user.as_chunks().0.iter().find(|[field, _]| bytes(field) == name.as_bytes());
        field.map(|[_, value]| bytes(value))
    };
    rule("commands") == Some(b"+@all")
        && rule("keys") == Some(b"~*")
        && rule("databases").is_none_or(|it| it == b"alldbs")
}

/// Requests that need the same permissions as writing `key`, but change nothing: the payloads are
/// empty, and the temporary key does not exist.
pub(super) fn probes(key: &[u8], has_parts: bool) -> Result<Vec<Request>> {
    let restore = |command, key| Request::new(command, key, &[b"0", b""]);
    let mut probes = vec![restore("RESTORE", key), restore("RAFT.RESTORE", key)];
    if has_parts {
        let name = temporary_name(key)?;
        let bare = ["EXISTS", "PEXPIRETIME", "PERSIST", "UNLINK"];
        probes.extend([restore("RAFT.EXTEND", &name), Request::new("PEXPIREAT", &name, &[b"1"])]);
        probes.extend(bare.map(|command| Request::new(command, &name, &[])));
        probes.extend(["RENAME", "RENAMENX"].map(|command| Request::new(command, &name, &[key])));
    }
    Ok(probes)
}

/// Fails if one of the [`probes`] is denied.
pub(super) fn check(target: &mut Cluster<'_>, database: u64, probes: &[Request]) -> Result {
    for (probe, reply) in probes.iter().zip(target.run(database, probes)?) {
        if let Reply::Error(why) = reply
            && why.starts_with("NOPERM")
        {
            return Err(Error::Failed(format!(
                "cannot write key {}: {why}; use a user with ~* +@all",
                quote(probe.key())
            )));
        }
    }
    Ok(())
}
