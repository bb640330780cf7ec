//! The memory that the buffers of all clients take together. Above its bound, clients are closed
//! that hold most, as by Redis's `maxmemory-clients`.
//!
//! The bound is that setting. Without it there is one only while the node is short of memory, when
//! it would otherwise refuse the writes of everybody.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use crate::limits::CLIENTS_MEMORY_SHARE;
use crate::net::resp::ParseState;
use crate::net::ring::Ring;

use super::long_words::Arriving;
use super::{Client, NetRole};

impl NetRole {
    /// Bytes that all clients of the node may hold together, if there is a bound now.
    fn buffer_bytes_max(&self) -> Option<u64> {
        let is_short = || self.shared.raft.is_short_of_memory.load(Relaxed);
        let share = || is_short().then(|| self.shared.memory.limit.bytes / CLIENTS_MEMORY_SHARE);
        self.settings.maxmemory_clients.or_else(share)
    }

    /// A client holds much: has the buffers summed up in the next turn if there is a bound.
    pub(super) fn note_large_buffer(&mut self) {
        if self.buffer_bytes_max().is_some() {
            self.next_sweep_ms = 0;
        }
    }

    /// Closes clients of this role, which hold `own` bytes, if all clients hold too much.
    pub(super) fn bound_buffers(&mut self, ring: &mut Ring, own: u64) {
        let change = own.wrapping_sub(std::mem::replace(&mut self.buffer_bytes, own));
        let all = self.shared.clients.buffer_bytes.fetch_add(change, Relaxed).wrapping_add(change);
        let Some(max) = self.buffer_bytes_max() else { return };
        // If all roles are within their parts, so is the sum.
        let part = max / self.mailboxes.nets.len() as u64;
        let excess = all.saturating_sub(max).min(own.saturating_sub(part));
        if excess > 0 {
            self.evict_clients(ring, excess);
        }
    }

    #[cold]
    fn evict_clients(&mut self, ring: &mut Ring, excess: u64) {
        let is_spared = |client: &Client| client.session.no_evict || client.session.is_replica();
        let clients = self.clients.iter_mut().flatten().filter(|it| !is_spared(it));
        let held = |client: &Client| client.held_input() + ring.queued_bytes(client.connection);
        let mut holders: Vec<_> = clients.map(|client| (held(client), client)).collect();
        holders.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
        let mut freed = 0;
        for (bytes, client) in holders {
            if freed >= excess || bytes == 0 {
                break;
            }
            log::warn!(
                "closing client {}, which holds {bytes} bytes, since all clients hold too much",
                client.session.id
            );
            self.shared.clients.evicted.fetch_add(1, Relaxed);
            client.forget_input();
            ring.close(client.connection);
            freed += bytes as u64;
        }
    }
}

impl Client {
    /// Bytes of its requests that are not run yet.
    pub(super) fn held_input(&self) -> usize {
        let arriving = self.arriving.as_ref().map_or(0, Arriving::bytes);
        self.input.len() + arriving + self.parse.long_bytes() + self.ahead.kept_bytes()
    }

    fn forget_input(&mut self) {
        self.input = Vec::new();
        self.arriving = None;
        self.parse = ParseState::default();
        self.ahead.forget_undone();
    }
}
