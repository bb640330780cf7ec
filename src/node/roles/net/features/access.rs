//! Access control for connections: TLS, protected mode, HTTP requests from browsers, and the
//! commands that `rename-command` hides from scripts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::net::ring::{Connection, Ring};
use crate::node::commands;
use crate::node::roles::net::client::{Client, Closing};
use crate::node::roles::net::env::Env;
use crate::node::shared::session::{Credential, ListenerKind, Session};
use crate::numbers::Millis;
use crate::tls::{Gate, Port};

use super::users::Users;

/// Clients match on the text up to the colon, which is Redis's.
pub(crate) const PROTECTED_MODE: &str = "DENIED Redis is running in protected mode: the default \
    user has no password, so this node accepts only local connections. Connect from the same \
    machine and either set a password with CONFIG SET requirepass, or disable protected mode with \
    CONFIG SET protected-mode no.";

/// The minimum interval between a role's warnings about HTTP requests.
const HTTP_WARNING_INTERVAL_MS: Millis = 60_000;

/// The TLS policy for a connection to `local`. The discovery port uses TLS if the client port that
/// it advertises does.
pub(crate) fn tls_gate(kind: ListenerKind, local: SocketAddr, env: &Env) -> Gate {
    let keys = env.settings.locks.keys();
    let has_tls = match kind {
        ListenerKind::Data => keys.options.port != 0 && keys.options.port == local.port(),
        ListenerKind::Discovery => keys.options.announces_tls,
    };
    keys.gate(if has_tls { Port::Tls } else { Port::Plain })
}

/// Whether protected mode rejects a new client that has no certificate or secret.
pub(crate) fn protected_mode_denies(session: &Session, users: &Users, env: &Env) -> bool {
    // The discovery port may have a password of its own, or explicitly none.
    let is_open = |kind| users.for_listener(kind).default_user().admits_anyone();
    // A node that is not bound to loopback sees its own machine's clients at its own address.
    let source = session.peer.ip().to_canonical();
    let is_local = source.is_loopback() || source == session.local.ip().to_canonical();
    env.settings.protected_mode && !is_local && is_open(ListenerKind::Data) && is_open(session.face)
}

/// Sends an error and closes the connection.
pub(crate) fn reject(ring: &mut Ring, connection: Connection, error: &str, env: &Env) {
    env.shared.clients.counters.rejected.fetch_add(1, Relaxed);
    if let Some(output) = ring.output(connection) {
        output.extend_from_slice(format!("-{error}\r\n").as_bytes());
    }
    ring.close_after_flush(connection);
}

/// Applies protected mode to a client, and authenticates it by its certificate. Called before its
/// first command, when any handshake is complete.
#[cold]
pub(crate) fn identify(ring: &mut Ring, client: &mut Client, users: &Users, env: &Env) {
    let tls = ring.session(client.connection);
    let is_verified = tls.as_ref().is_some_and(|it| it.lock().certificate().is_some());
    if !is_verified && protected_mode_denies(&client.session, users, env) {
        client.closing = Closing::AfterReplies;
        return reject(ring, client.connection, PROTECTED_MODE, env);
    }
    let Some(tls) = tls else { return };
    let (tls, session, keys) = (tls.lock(), &mut client.session, env.settings.locks.keys());
    (session.is_peer, session.is_node) = (tls.is_node(), keys.identifies_node(&tls));
    if session.is_node {
        // The same proof lets it join the cluster, and so read and change everything.
        (session.authenticated, session.is_restricted) = (true, false);
    }
    let field = keys.options.user_field;
    let Some(field) = field.filter(|_| !session.is_peer && session.face == ListenerKind::Data)
    else {
        return;
    };
    let names = tls.names(field);
    let mut named = names.iter().filter_map(|name| users.for_listener(session.face).get(name));
    if let Some(user) = named.find(|user| user.is_on()) {
        (session.authenticated, session.credential) = (true, Credential::Certificate);
        session.logged_in_at_ms = env.now.monotonic_ms;
        session.become_user(user);
    } else if let Some(name) = names.first() {
        commands::deny_login(b"AUTH", name, session, &users.view(env));
    }
}

/// The user name followed by the renamed commands that a script could otherwise call, if any.
///
/// A script runs on all nodes, and `rename-command` may differ between them. So scripts cannot use
/// the new names, and their log entry lists the original names that they must not use.
pub(crate) fn script_user(session: &Session, env: &Env) -> Option<Arc<[u8]>> {
    let mut names = vec![session.user.name.as_slice()];
    let hidden = env.settings.renames.commands().filter(|it| it.is_scriptable());
    names.extend(hidden.map(|it| it.name.as_bytes()));
    (names.len() > 1).then(|| names.join(&b' ').into())
}

/// Defends against cross-protocol scripting: any web page can make a browser send an HTTP request
/// to a local port, with commands in its body.
#[derive(Default)]
pub(crate) struct HttpGuard {
    /// When the next warning may be logged, on the monotonic clock.
    next_warning_ms: Millis,
}

impl HttpGuard {
    /// If the command `name` is really a line of HTTP, closes the connection without running any
    /// later line. Returns whether it did.
    pub(crate) fn close_if_http(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        name: &[u8],
        env: &Env,
    ) -> bool {
        if !is_http(name) {
            return false;
        }
        if env.now.monotonic_ms >= self.next_warning_ms {
            self.next_warning_ms = env.now.monotonic_ms + HTTP_WARNING_INTERVAL_MS;
            // Redis's exact text, which tools search for.
            log::warn!(
                "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or \
                 Host: commands to Redis. This is likely due to an attacker attempting to use \
                 Cross Protocol Scripting to compromise your Redis instance. Connection from {} \
                 aborted.",
                client.session.peer
            );
        }
        client.closing = Closing::AfterReplies;
        ring.close(client.connection);
        true
    }
}

/// A browser always sends `POST` or `Host:` before the body that the page controls.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

#[cfg(test)]
mod tests {
    use super::is_http;

    #[test]
    fn http_lines_are_detected_case_insensitively() {
        for name in ["POST", "post", "Host:", "HOST:"] {
            assert!(is_http(name.as_bytes()), "{name}");
        }
        for name in ["GET", "PUT", "HOST", "POSTS", "PING", ""] {
            assert!(!is_http(name.as_bytes()), "{name}");
        }
    }
}
