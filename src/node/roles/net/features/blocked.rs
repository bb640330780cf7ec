//! Clients that are blocked in a command such as BLPOP.
//!
//! The engine pops an element for a blocked client when it applies an entry, on every node. If the
//! client has disconnected by the time the element gets here, the element is returned to its key
//! through the log.

use crate::engine::state::blocked::{Served, UNBLOCKED, WaitEnd};
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::client::Clients;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::{Pass, proposals};
use crate::node::shared::mail::Undelivered;

#[derive(Default)]
pub(crate) struct BlockedClients {
    /// Blocked commands whose end the apply role has yet to report. Those of closed connections are
    /// included, since each may still leave an element to return.
    count: usize,
    /// Elements whose return has yet to be proposed.
    undelivered: Vec<Undelivered>,
}

impl BlockedClients {
    /// Whether no command is blocked and no element is left to return.
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0 && self.undelivered.is_empty()
    }

    /// Records that a command has blocked.
    #[inline]
    pub(crate) fn add(&mut self) {
        self.count += 1;
    }

    /// Records the end of a blocked command. Returns whether the client can still get the reply;
    /// if not, its elements are queued to be returned.
    #[inline]
    pub(crate) fn remove(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        served: &Served,
        clients: &Clients,
    ) -> bool {
        self.count = self.count.saturating_sub(1);
        // Another node's entry may unblock the client before the ring reports its disconnect.
        let takes_elements = matches!(served.end, WaitEnd::Elements { .. });
        let is_open = clients.get(connection).is_some()
            && ring.output(connection).is_some()
            && !(takes_elements && ring.has_hung_up(connection));
        if let WaitEnd::Elements { index, .. } = served.end
            && !is_open
        {
            self.undelivered.push(Undelivered { session: served.session.number, index });
        }
        is_open
    }

    pub(crate) fn add_undelivered(&mut self, elements: impl IntoIterator<Item = Undelivered>) {
        self.undelivered.extend(elements);
    }

    /// Adds the return of the undelivered elements to the pass.
    #[inline]
    pub(crate) fn return_undelivered(&mut self, pass: &mut Pass, env: &Env) {
        if self.undelivered.is_empty() {
            return;
        }
        let undelivered = std::mem::take(&mut self.undelivered);
        // Once this node is no longer a member, the others decide what happens to its elements.
        if env.is_serving() {
            proposals::return_elements(undelivered, pass, env);
        }
    }
}

/// Whether the reply is the UNBLOCKED error, which carries no result.
pub(crate) fn is_cancelled(reply: &[u8]) -> bool {
    reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(UNBLOCKED.as_bytes()))
}
