//! While the clients pool is tight, requests stay with their senders. Each connection is read by a
//! small window at a time, which is all that it holds without a grant.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::RING_BYTES;
use crate::engine::base::pools::Pool;
use crate::net::ring::Ring;
use crate::node::memory::rule::FREE_BYTES;
use crate::node::memory::rule::timers::SLOW_MS;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::numbers::Millis;

const WINDOW_BYTES_MIN: usize = 2 << 10;

/// About what a socket delivers after it has been paused, unless it has a window.
const IN_TRANSIT_BYTES: usize = 256 << 10;

/// How much is read from a socket at a time.
#[derive(Default)]
pub(crate) struct Window {
    /// `None` while input borrows no memory, and there is room for all that can arrive at once.
    bytes: Option<usize>,
    /// It widens only after this, since each change touches every connection.
    until_ms: Millis,
}

impl Window {
    #[inline]
    pub(crate) fn bytes(&self) -> Option<usize> {
        self.bytes
    }

    /// Whether the client may receive more of its request without a further grant.
    #[inline]
    pub(crate) fn covers(&self, client: &Client) -> bool {
        let (held, missing) = (client.request_bytes(), client.missing_bytes());
        // Spare capacity could otherwise let any number of long arguments pass.
        let is_first_long = |it: &Range<usize>| {
            it.len() > FREE_BYTES && held - client.input.len() + it.start <= FREE_BYTES
        };
        held + missing <= self.bytes.unwrap_or(FREE_BYTES)
            || client.partial_argument.is_some()
            || missing == 0 && client.parse.cut().is_some_and(is_first_long)
    }

    /// Follows the pool. Precondition: all clients are in the table.
    pub(crate) fn adjust(&mut self, ring: &mut Ring, clients: &Clients, env: &Env) {
        let (ledger, now_ms) = (&env.shared.ledger, env.now.monotonic_ms);
        let remote = env.shared.net.remote_sessions.load(Relaxed);
        let count = (env.shared.clients.counters.connected.load(Relaxed) + remote).max(1);
        let nets = env.mailboxes.nets.len();
        let of_two_passes = 2 * RING_BYTES as usize * nets;
        let size = ledger.pools().size(Pool::Clients) as usize;
        let is_tight = clients.bytes() * nets > size
            || env.shared.net.pressure.claimed_bytes.load(Relaxed) > 0
            || ledger.room(Pool::Clients) < of_two_passes.min(count * IN_TRANSIT_BYTES);
        let share = size / 4 / count;
        let bytes = is_tight.then(|| 1 << share.clamp(WINDOW_BYTES_MIN, FREE_BYTES).ilog2());
        if bytes.unwrap_or(usize::MAX) <= self.bytes.unwrap_or(usize::MAX)
            || now_ms >= self.until_ms
        {
            self.until_ms = now_ms + SLOW_MS;
            if std::mem::replace(&mut self.bytes, bytes) != bytes {
                clients.iter().for_each(|client| ring.limit_receives(client.connection, bytes));
            }
        }
    }
}
