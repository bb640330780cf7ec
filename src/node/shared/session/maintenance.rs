//! Maintenance notifications: whether a client is told to reconnect before its node stops, and
//! where to.
//!
//! The protocol is Redis Enterprise's. A RESP3 client sends CLIENT MAINT_NOTIFICATIONS ON, and
//! later receives the push message `MOVING <id> <seconds> <host:port>`. It finishes its commands in
//! flight and connects to that endpoint. If the endpoint is null, it reconnects to its configured
//! address after half of the seconds.
//!
//! Libraries differ in ways that can make a notification worse than a closed connection:
//!
//! | library | behaviour | consequence |
//! |---|---|---|
//! | redis-py | ignores the endpoint's port | it is sent only to nodes with this node's port |
//! | redis-py, go-redis | reuse a closed connection with unread data | notified only as they read |
//! | Lettuce, node-redis | reconnect at once, even in a transaction | nobody is notified in one |
//! | node-redis | throws on a null endpoint that it did not ask for | it is not notified then |
//! | | only repeats its handshake on the new connection | nor if it has other state |
//!
//! A client that does not name its library is treated like node-redis.
//!
//! Two hazards are beyond the server's control: a notification can cross a WATCH or MULTI on the
//! wire, and node-redis never reconnects again once it has moved. So
//! `maint-notifications-libraries` selects only redis-py by default.

use super::Session;
use crate::config::HostPort;
use crate::engine::base::reply::Protocol;
use crate::node::shared::mail::payloads::moving::Destination;

/// The `lib-name` prefixes of libraries that accept a null endpoint, and that reconnect after a
/// notification as they do after a failure: they subscribe again and drop their caches.
const RECONNECTING: [&[u8]; 3] = [REDIS_PY, GO_REDIS, b"Lettuce"];

const REDIS_PY: &[u8] = b"redis-py";
const GO_REDIS: &[u8] = b"go-redis";

/// The state of a client that has turned notifications on.
#[derive(Clone, Debug)]
pub(crate) struct Maintenance {
    /// False for the endpoint type `none`.
    pub(crate) wants_endpoint: bool,
    /// The database and the user at the end of the client's handshake.
    pub(crate) database: u8,
    pub(crate) user: Vec<u8>,
    pub(crate) is_notified: bool,
}

/// What a stopping node does about a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice<'a> {
    /// Nothing: the connection is closed like any other.
    Never,
    /// It is notified after its transaction.
    Later,
    /// It is notified, with this endpoint.
    Moving(Option<&'a HostPort>),
}

impl Session {
    pub(crate) fn notice<'a>(&self, destination: &'a Destination) -> Notice<'a> {
        let Some(maintenance) = &self.maintenance else { return Notice::Never };
        if self.protocol != Protocol::Resp3 {
            return Notice::Never;
        }
        let endpoint = self.endpoint(destination).filter(|_| maintenance.wants_endpoint);
        let reconnects = RECONNECTING.iter().any(|name| self.library_name.starts_with(name));
        let would_lose_state = !self.subscriptions.is_empty()
            || self.monitors
            || self.tracking.is_some()
            || self.locks
            || self.database != maintenance.database
            || self.user.name != maintenance.user;
        if !reconnects && (would_lose_state || endpoint.is_none() && maintenance.wants_endpoint) {
            Notice::Never
        } else if self.watches || self.transaction.is_some() {
            Notice::Later
        } else {
            Notice::Moving(endpoint)
        }
    }

    /// Whether the client reads from its connection only while it expects something. Such a
    /// client acts on a notification only when it returns the connection to its pool.
    pub(crate) fn reads_on_demand(&self) -> bool {
        (self.is_redis_py() || self.library_name.starts_with(GO_REDIS))
            && self.subscriptions.is_empty()
    }

    fn is_redis_py(&self) -> bool {
        self.library_name.starts_with(REDIS_PY)
    }

    fn endpoint<'a>(&self, destination: &'a Destination) -> Option<&'a HostPort> {
        match destination {
            Destination::Configured => None,
            Destination::Fixed(endpoint) => Some(endpoint),
            // With both a TLS and a plain port, nodes advertise only one.
            Destination::Nodes { local_port, .. } if self.local.port() != *local_port => None,
            Destination::Nodes { others, advertised_port, .. } => {
                let fits = |it: &&HostPort| !self.is_redis_py() || it.port == *advertised_port;
                let count = others.iter().filter(fits).count() as u64;
                others.iter().filter(fits).nth(self.id.checked_rem(count)? as usize)
            }
        }
    }
}
