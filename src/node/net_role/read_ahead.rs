//! Decides how far the socket of a client on hold is read into its backlog.
//!
//! Normally only a small window is read. That is enough to see a disconnect, and beyond it the
//! backpressure reaches the sender. A client with a full window is watched until it makes progress:
//!
//! - If it hangs up, the rest of its input is read, which the socket's buffer bounds.
//! - If its wait has no deadline, reading continues as far as memory allows. Above all, that is a
//!   client that sends a whole pipeline before it reads any reply, and would otherwise deadlock.
//! - If memory allows no more, the largest such client is disconnected.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::ceiling::reserve;
use crate::limits::CLIENTS_MEMORY_SHARE;
use crate::net::ring::{Connection, Ring};
use crate::numbers::Millis;

use super::NetRole;
use super::clients::{Client, Clients, Closing, Hold};
use super::env::Env;

const WINDOW_BYTES: usize = 16 << 10;

const CHECK_MS: Millis = 20;

/// Reading continues beyond the window after this long without progress.
const STALL_MS: Millis = 100;

/// After this long without progress, a client that has no room left counts as deadlocked.
const DEADLOCK_MS: Millis = 2000;

/// On a node that is nearly full, all backlogs together may take its memory divided by this.
const TIGHT_MEMORY_SHARE: u64 = 64;

/// How far a client's socket is read while the client is on hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    ToWindow,
    Stopped,
    ToLimit,
    ToEnd,
}

#[derive(Default)]
pub(super) struct ReadAhead {
    /// The clients whose backlog fills the window.
    watched: HashMap<Connection, Progress>,
    next_check_ms: Millis,
}

/// Tracks when a client last ran a command or read output.
#[derive(Default)]
pub(super) struct Progress(Option<((u64, u64), Millis)>);

impl Progress {
    /// For how long the client's [`Client::position`] has been the same at each call.
    pub fn stalled_ms(&mut self, position: (u64, u64), now_ms: Millis) -> Millis {
        self.0.take_if(|(seen, _)| *seen != position);
        now_ms - self.0.get_or_insert((position, now_ms)).1
    }
}

impl ReadAhead {
    /// Adds bytes to the backlog of a client on hold.
    pub fn add(&mut self, ring: &mut Ring, client: &mut Client, bytes: &[u8], env: &Env) {
        client.backlog.push(bytes, &env.shared.net.backlog_bytes);
        let is_full = match client.reading {
            Reading::ToWindow => client.backlog.len() >= WINDOW_BYTES,
            Reading::ToLimit => {
                ring.pace(client.connection);
                reached_limit(client, env).is_some()
            }
            Reading::Stopped | Reading::ToEnd => false,
        };
        if is_full {
            set_reading(ring, client, Reading::Stopped, env);
            self.watched.entry(client.connection).or_default();
        }
    }

    /// A part of the client's backlog has been parsed.
    pub fn on_consumed(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) {
        match client.reading {
            Reading::ToWindow | Reading::ToEnd => {}
            _ if client.backlog.len() >= WINDOW_BYTES => {
                set_reading(ring, client, Reading::Stopped, env);
            }
            _ => {
                set_reading(ring, client, Reading::ToWindow, env);
                self.watched.remove(&client.connection);
            }
        }
    }

    /// Returns the clients that have hung up.
    #[cold]
    fn check(&mut self, ring: &mut Ring, clients: &mut Clients, env: &Env) -> Vec<Connection> {
        let now_ms = env.now.monotonic_ms;
        self.next_check_ms = now_ms + CHECK_MS;
        let (mut hung_up, mut stuck, mut lacks_memory) = (Vec::new(), Vec::new(), false);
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
            if stalled_ms < STALL_MS || !is_stuck && client.hold != Hold::Paused {
                return true;
            }
            match reached_limit(client, env) {
                _ if !is_stopped => {}
                None => {
                    ring.pace(connection);
                    set_reading(ring, client, Reading::ToLimit, env);
                }
                Some(_) if !is_stuck || stalled_ms < DEADLOCK_MS => {}
                Some(Limit::Client) => disconnect(ring, client, Limit::Client, env),
                Some(Limit::Node) => lacks_memory = true,
            }
            stuck.extend(is_stuck.then_some((client.backlog.len(), connection)));
            true
        });
        if lacks_memory
            && is_node_full(env)
            && let Some((_, largest)) = stuck.into_iter().max_by_key(|(bytes, _)| *bytes)
            && let Some(client) = clients.get_mut(largest)
        {
            disconnect(ring, client, Limit::Node, env);
        }
        hung_up
    }
}

impl NetRole {
    #[inline]
    pub(super) fn check_stalled(&mut self, ring: &mut Ring) {
        let Self { read_ahead, clients, env, .. } = self;
        if read_ahead.watched.is_empty() || env.now.monotonic_ms < read_ahead.next_check_ms {
            return;
        }
        for connection in read_ahead.check(ring, clients, env) {
            let Some(mut client) = self.clients.take(connection) else { continue };
            self.on_hang_up(ring, &mut client);
            set_reading(ring, &mut client, Reading::ToEnd, &self.env);
            self.clients.put_back(client);
        }
    }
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

#[derive(Clone, Copy)]
pub(super) enum Limit {
    Client,
    Node,
}

fn reached_limit(client: &Client, env: &Env) -> Option<Limit> {
    let is_over = client.input_bytes() >= env.settings.client_query_buffer_limit;
    match is_over || !client.session.authenticated {
        true => Some(Limit::Client),
        false => is_node_full(env).then_some(Limit::Node),
    }
}

/// Whether the backlogs of all clients have used up their memory. They stop growing before the node
/// would have to refuse writes or evict keys for them.
fn is_node_full(env: &Env) -> bool {
    let (shared, settings) = (&*env.shared, &env.settings);
    let limit = shared.memory.limit.bytes;
    let is_tight = (shared.raft.memory_headroom.load(Relaxed) as u64) < reserve(limit) / 2 * 3;
    let bytes_max = match is_tight || shared.raft.is_short_of_memory.load(Relaxed) {
        true => limit / TIGHT_MEMORY_SHARE,
        false => (limit / CLIENTS_MEMORY_SHARE).max(settings.client_query_buffer_limit as u64),
    };
    let bytes_max = bytes_max.min(settings.maxmemory_clients.unwrap_or(u64::MAX));
    shared.net.backlog_bytes.load(Relaxed) as u64 >= bytes_max
}

/// Closes a client whose unprocessed input has reached a limit.
#[cold]
pub(super) fn disconnect(ring: &mut Ring, client: &mut Client, limit: Limit, env: &Env) {
    let (session, counters) = (&client.session, &env.shared.clients);
    let (cause, counter) = match limit {
        Limit::Client if !session.authenticated => {
            ("too much input before authentication", &counters.query_limit_closed)
        }
        Limit::Client => ("client-query-buffer-limit exceeded", &counters.query_limit_closed),
        Limit::Node => ("no memory is left for pipelined requests", &counters.evicted),
    };
    log::warn!(
        "closing client {}: {cause}: {} has sent {} bytes that cannot run yet; send smaller \
         requests or pipelines, or read the replies while sending",
        session.id,
        session.shown(session.peer),
        client.input_bytes()
    );
    counter.fetch_add(1, Relaxed);
    client.discard_input();
    ring.close(client.connection);
}
