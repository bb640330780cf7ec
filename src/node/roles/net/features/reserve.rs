//! Connections beyond `maxclients`, so that clients cannot keep a node from rejoining its cluster,
//! or an operator from seeing its state.
//!
//! Such a connection starts as a *candidate*, and its first bytes decide. An ordinary client gets
//! Redis's error. A node or one of Mayfly's tools is served, and takes a reserved slot once it has
//! authenticated. Both lists are bounded, and a newcomer displaces the oldest entry, so nobody can
//! keep others out by holding on to a connection. Candidates never displace reserved connections.

use std::collections::VecDeque;
use std::time::Instant;

use crate::base::limits::{
    RESERVE_CANDIDATE_MS, RESERVE_CANDIDATES_MAX, RESERVED_CLIENTS_MAX, RESERVED_IDLE_MS,
};
use crate::client::RESERVE_REQUEST;
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::client::{Client, Clients, Closing};
use crate::node::roles::net::env::Env;

use super::access;

pub(crate) const MAX_CLIENTS: &str = "ERR max number of clients reached";

#[derive(Default)]
pub(crate) struct Reserve {
    /// Oldest first.
    candidates: VecDeque<Connection>,
    reserved: Vec<Connection>,
}

impl Reserve {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.candidates.is_empty() && self.reserved.is_empty()
    }

    /// Precondition: the connection is in `clients`.
    pub(crate) fn add(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        clients: &mut Clients,
        env: &Env,
    ) {
        self.sweep(ring, clients, env);
        if self.candidates.len() >= share(RESERVE_CANDIDATES_MAX, env)
            && let Some(oldest) = self.candidates.pop_front().and_then(|it| clients.get_mut(it))
        {
            reject(ring, oldest, env);
        }
        self.candidates.push_back(connection);
    }

    /// Promotes the candidates that have authenticated, and closes connections that have timed out.
    #[cold]
    pub(crate) fn sweep(&mut self, ring: &mut Ring, clients: &mut Clients, env: &Env) {
        let now_ms = env.now.monotonic_ms;
        self.candidates.retain(|connection| {
            let open =
                clients.get_mut(*connection).filter(|it| it.closing != Closing::AfterReplies);
            let Some(client) = open else { return false };
            if client.has_sent && client.session.authenticated {
                self.reserved.push(*connection);
            } else if now_ms.saturating_sub(client.session.connected_at_ms) > RESERVE_CANDIDATE_MS {
                reject(ring, client, env);
            } else {
                return true;
            }
            false
        });
        self.reserved.retain(|connection| clients.get(*connection).is_some());
        self.reserved.sort_by_key(|it| clients.get(*it).map(|client| client.session.active_at_ms));
        let excess = self.reserved.len().saturating_sub(share(RESERVED_CLIENTS_MAX, env));
        self.reserved.drain(..excess).for_each(|connection| ring.close(connection));
        let is_idle = |client: &Client| {
            let idle_ms = now_ms.saturating_sub(client.session.active_at_ms);
            idle_ms > RESERVED_IDLE_MS && *client.hold() == Hold::None && client.outstanding == 0
        };
        let idle = self.reserved.extract_if(.., |it| clients.get(*it).is_some_and(is_idle));
        idle.for_each(|connection| ring.close(connection));
    }
}

/// This net role's part of a limit for the whole node.
fn share(limit: usize, env: &Env) -> usize {
    (limit / env.mailboxes.nets.len()).max(1)
}

/// Rejects a candidate unless its first bytes show that it is a node or one of Mayfly's tools.
#[cold]
pub(crate) fn screen(ring: &mut Ring, client: &mut Client, bytes: &[u8], env: &Env) {
    if !client.session.is_peer && !asks_for_reserve(bytes) {
        reject(ring, client, env);
    }
}

/// A RAFT command counts too, because redis-cli sends no [`RESERVE_REQUEST`].
fn asks_for_reserve(bytes: &[u8]) -> bool {
    let name = bytes.split(|byte| *byte == b'\n').nth(2).filter(|_| bytes.starts_with(b"*"));
    let prefix = name.and_then(|name| name.first_chunk::<5>());
    bytes.starts_with(RESERVE_REQUEST) || prefix.is_some_and(|it| it.eq_ignore_ascii_case(b"RAFT."))
}

fn reject(ring: &mut Ring, client: &mut Client, env: &Env) {
    if std::mem::replace(&mut client.closing, Closing::AfterReplies) == Closing::AfterReplies {
        return;
    }
    env.shared.net.refused.note_refusal(Instant::now());
    access::reject(ring, client.connection, MAX_CLIENTS, env);
    // The error would have to wait for the handshake, and hold a file descriptor meanwhile.
    if ring.awaits_handshake(client.connection) {
        ring.close(client.connection);
    }
}

#[test]
fn only_the_request_or_a_raft_command_asks_for_the_reserve() {
    for bytes in ["*0\r\n*2\r\n$4\r\nAUTH\r\n", "*2\r\n$15\r\nraft.wait_ready\r\n$1\r\n1\r\n"] {
        assert!(asks_for_reserve(bytes.as_bytes()), "{bytes}");
    }
    let data = ["*2\r\n$3\r\nGET\r\n$6\r\nRAFT.x\r\n", "*2\r\n$4\r\nRAFT\r\n$4\r\nPING\r\n"];
    for bytes in ["", "*", "PING\r\nPING\r\nRAFT.NODE\r\n"].into_iter().chain(data) {
        assert!(!asks_for_reserve(bytes.as_bytes()), "{bytes}");
    }
}
