//! Decides how far the socket of a client on hold is read into its backlog.
//!
//! Normally only a small window is read. That is enough to see a disconnect, and beyond it the
//! backpressure reaches the sender. A client with a full window is watched until it makes progress:
//!
//! - If it hangs up, the rest of its input is read, which the socket's buffer bounds.
//! - If its wait has no deadline, reading continues as far as memory allows. Above all, that is a
//!   client that sends a whole pipeline before it reads any reply, and would otherwise deadlock.
//!   Reading also continues during the hold after a redirect, to see whether the client pauses.
//! - If memory allows no more, it waits. Once it counts as deadlocked, reading continues anyway,
//!   so that the `pool` disconnects the largest client.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::rule::timers::{CHECK_MS, STALL_MS, SURVEY_MS};
use crate::node::roles::net::client::waits::{Cause, Hold};
use crate::node::roles::net::client::{Client, Clients, Closing, Progress, Reading};
use crate::node::roles::net::env::Env;
use crate::numbers::Millis;

use super::pool;

const WINDOW_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct ReadAhead {
    /// The clients whose backlog fills the window.
    watched: HashMap<Connection, Progress>,
    next_check_ms: Millis,
}

impl ReadAhead {
    /// Adds bytes to the backlog of a client on hold.
    pub(crate) fn add(&mut self, ring: &mut Ring, client: &mut Client, bytes: &[u8], env: &Env) {
        client.backlog.push(bytes);
        let is_full = match client.reading {
            Reading::ToWindow => is_window_full(ring, client),
            Reading::ToRoom | Reading::ToLimit => {
                ring.pace(client.connection);
                is_at_limit(client, env) || client.reading == Reading::ToRoom && !may_read_on(env)
            }
            Reading::Stopped | Reading::ToEnd => false,
        };
        if is_full {
            set_reading(ring, client, Reading::Stopped, env);
            self.watched.entry(client.connection).or_default();
        }
    }

    /// A part of the client's backlog has been parsed.
    pub(crate) fn on_consumed(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) {
        match client.reading {
            Reading::ToWindow | Reading::ToEnd => {}
            _ if is_window_full(ring, client) => {
                set_reading(ring, client, Reading::Stopped, env);
            }
            _ => {
                set_reading(ring, client, Reading::ToWindow, env);
                self.watched.remove(&client.connection);
            }
        }
    }

    #[inline]
    pub(crate) fn is_check_due(&self, env: &Env) -> bool {
        !self.watched.is_empty() && env.now.monotonic_ms >= self.next_check_ms
    }

    /// Returns the clients that have hung up.
    #[cold]
    pub(crate) fn check(
        &mut self,
        ring: &mut Ring,
        clients: &mut Clients,
        env: &Env,
    ) -> Vec<Connection> {
        let now_ms = env.now.monotonic_ms;
        self.next_check_ms = now_ms + CHECK_MS;
        let mut hung_up = Vec::new();
        self.watched.retain(|&connection, progress| {
            let client = clients.get_mut(connection).filter(|_| ring.is_live(connection));
            let Some(client) = client else { return false };
            let stalled_ms = progress.stalled_ms(client.position(ring), now_ms);
            let is_stopped = client.reading == Reading::Stopped && client.closing == Closing::No;
            if is_stopped && stalled_ms > 0 && ring.has_hung_up(connection) {
                hung_up.push(connection);
                return true;
            }
            let is_stuck = ring.queued_bytes(connection) > 0 || client.session.is_blocked;
            let reads_on = matches!(client.hold(), Hold::Queued(Cause::Pause | Cause::Redirect));
            if !is_stopped || stalled_ms < SURVEY_MS || !is_stuck && !reads_on {
                return true;
            }
            let is_deadlocked = is_stuck && stalled_ms >= STALL_MS;
            let reading = if is_deadlocked { Reading::ToLimit } else { Reading::ToRoom };
            if !is_at_limit(client, env) && (is_deadlocked || may_read_on(env)) {
                ring.pace(connection);
                set_reading(ring, client, reading, env);
            } else if is_deadlocked {
                disconnect(ring, client, env);
            }
            true
        });
        hung_up
    }
}

/// Reads the rest of the input of a client that has hung up.
pub(crate) fn read_to_end(ring: &mut Ring, client: &mut Client, env: &Env) {
    set_reading(ring, client, Reading::ToEnd, env);
}

fn set_reading(ring: &mut Ring, client: &mut Client, reading: Reading, env: &Env) {
    client.reading = reading;
    if reading == Reading::Stopped {
        ring.pause(client.connection);
    } else if client.closing == Closing::No {
        // The client was not idle while the node did not listen.
        client.session.active_at_ms = env.now.monotonic_ms;
        ring.resume(client.connection);
    }
}

/// While memory is tight, one receive is enough.
fn is_window_full(ring: &Ring, client: &Client) -> bool {
    client.backlog.len() >= ring.receive_limit(client.connection).map_or(WINDOW_BYTES, |_| 1)
}

fn is_at_limit(client: &Client, env: &Env) -> bool {
    client.input_bytes() + client.session.queued_bytes() >= env.request_bytes_max()
        || !client.session.authenticated
}

/// Backlogs stop short of the limit, so that the replies to other clients still fit.
fn may_read_on(env: &Env) -> bool {
    !pool::exceeds_setting(CLIENT_OUTPUT_SOFT_BYTES, env)
        && pool::is_granted(CLIENT_OUTPUT_SOFT_BYTES, env)
}

/// Closes a client whose unprocessed input has reached its limit.
#[cold]
pub(crate) fn disconnect(ring: &mut Ring, client: &mut Client, env: &Env) {
    let session = &client.session;
    let cause = match session.authenticated {
        true => "client-query-buffer-limit exceeded",
        false => "too much input before authentication",
    };
    log::warn!(
        "closing client {}: {cause}: {} has sent or announced {} bytes that cannot run yet; send \
         smaller requests, transactions or pipelines, or read the replies while sending",
        session.id,
        session.shown(session.peer),
        client.input_bytes() + client.missing_bytes() + session.queued_bytes()
    );
    env.shared.clients.counters.query_limit_closed.fetch_add(1, Relaxed);
    client.disconnect(ring);
}
