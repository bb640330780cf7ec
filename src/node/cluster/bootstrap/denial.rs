//! Explains why another node rejects the credentials of a node that wants to join it.

use crate::node::shared::contact::Credentials;

/// Adds the cause and the fix to `failure`, which is an error reply or the reason why a connection
/// failed. Returns `None` if it has nothing to do with credentials.
pub(crate) fn explain(failure: &str, credentials: &Credentials) -> Option<String> {
    // RAFT.NODE ADD has more arguments than a client may send before it has authenticated.
    let is_too_long = failure.starts_with("ERR Protocol error: unauthenticated");
    let failure = if is_too_long { "NOAUTH Authentication required." } else { failure };
    let can_authenticate = credentials.locks.keys().for_nodes().is_some();
    let advice = match failure.split(' ').next() {
        Some("DENIED") => {
            return Some(
                "its default user has no password, so protected mode refuses other machines; run \
                 'CONFIG SET requirepass PASSWORD' on its machine, and give all nodes the same \
                 requirepass, or 'protected-mode no' on a trusted network"
                    .to_owned(),
            );
        }
        Some("NOAUTH") if credentials.locks.keys().has_unmarked_certificate() => {
            "it requires a valid password as well as a certificate; start this node with the \
             cluster's requirepass, or with masteruser and masterauth, or set tls-cluster-name on \
             all nodes"
        }
        // The reply to a failed AUTH is ignored, because the next request may not need it.
        Some("NOAUTH") if credentials.command().is_none() => {
            "it requires a password, and this node has none; start this node with the cluster's \
             requirepass, or with masteruser and masterauth"
        }
        Some("NOAUTH") => {
            "it rejected this node's password; start this node with the cluster's requirepass, or \
             with a valid masteruser and masterauth"
        }
        Some("NOPERM") if !failure.contains("cluster-secret") => {
            "this node's user may not run the RAFT commands; set masteruser and masterauth to a \
             user that may"
        }
        Some("NOPERM") if !can_authenticate => {
            "it requires peer authentication, and this node has none; start this node with the \
             cluster's cluster-secret, or with tls-cluster and a certificate"
        }
        // With `cluster-auth optional`, a request without proof follows a failed handshake.
        Some("NOPERM") => {
            "it rejected this node's cluster-secret or certificate; start this node with the same \
             one as the other nodes"
        }
        _ if failure.contains("cluster-secret") => {
            let advice = "give all nodes the same cluster-secret and TLS settings";
            return Some(format!("{failure}; {advice}"));
        }
        _ => return None,
    };
    Some(format!("{advice} ({})", failure.trim_end_matches('.')))
}
