//! Connections that are closed because of who is behind them: web pages and, in protected mode,
//! other machines.

use crate::net::ring::Ring;
use crate::numbers::Millis;

use super::{Client, Ending, NetRole};
use crate::node::session::{Face, Session};

/// Clients look for the words up to the colon, which are Redis's.
pub(super) const PROTECTED: &str = "DENIED Redis is running in protected mode: the default user \
    has no password, so this node serves only clients on its own machine. Set a password by CONFIG \
    SET requirepass, or end this there by CONFIG SET protected-mode no.";

/// The pause between two warnings of one role.
const WARNING_MS: Millis = 60_000;

/// Whether a request is a line of HTTP. Any web page can have its reader's browser send a request
/// to a local port, with commands in the body. Lines that the page does not choose come first:
/// `POST`, or for other methods `Host:`.
pub(super) fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

impl NetRole {
    /// Closes the connection of a browser. No later line of it is run.
    #[cold]
    pub(super) fn drop_browser(&mut self, ring: &mut Ring, client: &mut Client) {
        if self.now.monotonic_ms >= self.next_browser_warning_ms {
            self.next_browser_warning_ms = self.now.monotonic_ms + WARNING_MS;
            // Redis's own line, by which tools find it.
            log::warn!(
                "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or \
                 Host: commands to Redis. This is likely due to an attacker attempting to use \
                 Cross Protocol Scripting to compromise your Redis instance. Connection from {} \
                 aborted.",
                client.session.peer
            );
        }
        client.ending = Ending::Now;
        ring.close(client.connection);
    }

    /// Whether protected mode refuses a new client. The discovery port stays open, as that of a
    /// Redis Sentinel does.
    pub(super) fn keeps_out(&self, session: &Session) -> bool {
        self.settings.protected_mode
            && session.face == Face::Data
            && !session.peer.ip().to_canonical().is_loopback()
            && self.users.now.default_user().needs_no_password()
    }
}

#[cfg(test)]
mod tests {
    use super::is_http;

    #[test]
    fn lines_of_browsers_are_known_in_any_case() {
        for name in ["POST", "post", "Host:", "HOST:"] {
            assert!(is_http(name.as_bytes()), "{name}");
        }
        for name in ["GET", "PUT", "HOST", "POSTS", "PING", ""] {
            assert!(!is_http(name.as_bytes()), "{name}");
        }
    }
}
