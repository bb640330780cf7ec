//! The net role's side of [parking](crate::node::runtime::reply_room): it keeps reads movable, and
//! queues those that the apply role has returned.
//!
//! A read can run later only if nothing of its client follows it. Most clients wait for their
//! replies anyway, so their last reads are *sealed* at no cost: any further command is held until
//! those are answered. Clients that keep sending are sealed only while output overdraws the pool.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::pools::Pool;
use crate::net::ring::{Connection, Ring};
use crate::node::net_role::client::pipeline::Room;
use crate::node::net_role::client::waits::Hold;
use crate::node::net_role::client::{Client, Clients};
use crate::node::net_role::env::Env;
use crate::node::net_role::pass::Pass;
use crate::node::runtime::client_pressure::STALL_MS;
use crate::node::runtime::mailbox::Queued;
use crate::node::runtime::reply_room::{ReplyRoom, SMALL_REPLY_BYTES, Size};
use crate::numbers::Millis;

/// Nothing is sealed while the pool has this much room for every client.
const AMPLE_BYTES: usize = 16 << 20;

/// The queue of the remote sessions that the output of others waits for. Each link has at most one.
const URGENT: usize = 3;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Output {
    #[default]
    Ample,
    Limited,
    Overdrawn,
}

#[derive(Default)]
pub(crate) struct ParkedReads {
    output: Output,
    /// One queue for each size of reply, and [`URGENT`]. A client is in at most one, once.
    queues: [VecDeque<Queued<(Connection, usize)>>; 4],
    has_any: bool,
    /// When the queue of large reads was last empty or advanced.
    large_moved_ms: Millis,
    /// Counts the first large read among the starving ones.
    starving: Option<Queued<()>>,
}

impl ParkedReads {
    /// Follows the pool, and forgets closed clients.
    pub fn refresh(&mut self, ring: &Ring, clients: &Clients, env: &Env) {
        let (ledger, net) = (&env.shared.ledger, &env.shared.net);
        let count = env.shared.clients.connected.load(Relaxed) + net.remote_sessions.load(Relaxed);
        let is_large = net.pressure.output_bytes() as u64 > ledger.pools().size(Pool::Clients) / 2;
        self.output = match ledger.room(Pool::Clients) {
            room if room > count * AMPLE_BYTES => Output::Ample,
            _ if is_large && ledger.excess(Pool::Clients) > 0 => Output::Overdrawn,
            _ => Output::Limited,
        };
        for queue in &mut self.queues {
            queue.retain(|it| clients.get(it.content.0).is_some());
        }
        if self.queues[Size::Large as usize].is_empty() {
            self.large_moved_ms = env.now.monotonic_ms;
        }
        let held = clients.iter().map(|it| ring.held_bytes(it.connection));
        let is_starving = env.now.monotonic_ms >= self.large_moved_ms + STALL_MS
            && ReplyRoom::now(&env.shared, 0).is_crowded(held, env.mailboxes.nets.len());
        self.starving = is_starving.then(|| Queued::new((), 1, &net.pressure.starving_reads));
    }

    /// Call this before parsing a client's input. Returns whether to [`seal`] it afterwards.
    #[inline]
    pub fn prepare(&self, ring: &Ring, client: &mut Client) -> bool {
        match self.output {
            Output::Ample => false,
            Output::Limited => client.window.awaits_its_replies(client.outstanding),
            Output::Overdrawn => {
                client.window.make_reads_deferrable();
                // The replies to its writes could not be parked.
                if client.may_parse() && ring.queued_bytes(client.connection) > SMALL_REPLY_BYTES {
                    client.await_output();
                }
                true
            }
        }
    }

    #[inline]
    pub fn has_any(&self) -> bool {
        self.has_any
    }

    /// Returns whether the client's deferred reads need a grant. If so, they are now queued for it.
    /// Precondition: it has read its output, so that it will not sit on the grant.
    pub fn enqueue(&mut self, client: &mut Client, env: &Env) -> bool {
        if let Some(&Room::Needed(bytes)) = client.window.room() {
            client.window.set_room(Room::Awaited);
            let size = ReplyRoom::now(&env.shared, 0).size_of(bytes);
            let total = &env.shared.net.pressure.parked_bytes;
            let read = Queued::new((client.connection, bytes), bytes, total);
            let is_urgent = client.remote.is_some_and(|it| it.is_urgent);
            self.queues[if is_urgent { URGENT } else { size as usize }].push_back(read);
            self.has_any = true;
        }
        matches!(client.window.room(), Some(Room::Awaited))
    }

    pub fn set_urgent(&mut self, client: Option<&mut Client>, is_urgent: bool) {
        let Some(Client { connection, remote: Some(remote), .. }) = client else { return };
        remote.is_urgent = is_urgent;
        let [by_size @ .., urgent] = &mut self.queues;
        for queue in by_size.iter_mut().filter(|_| is_urgent) {
            let at = queue.iter().position(|it| it.content.0 == *connection);
            urgent.extend(at.and_then(|at| queue.remove(at)));
        }
    }

    /// Gives the next client its grant if there is room. Its reads must then be resubmitted.
    pub fn grant_next(&mut self, clients: &mut Clients, env: &Env) -> Option<Connection> {
        self.has_any = self.queues.iter().any(|it| !it.is_empty());
        let room = ReplyRoom::now(&env.shared, 0);
        let (grant, (connection, bytes)) =
            self.queues.iter_mut().enumerate().find_map(|(at, queue)| {
                Some((
                    room.grant(queue.front()?.content.1, at == URGENT)?,
                    queue.pop_front()?.content,
                ))
            })?;
        if room.size_of(bytes) == Size::Large {
            self.large_moved_ms = env.now.monotonic_ms;
        }
        if let Some(client) = clients.get_mut(connection) {
            let total = &env.shared.net.pressure.granted_bytes;
            client.window.set_room(Room::Granted(Queued::new((connection, grant), bytes, total)));
        }
        Some(connection)
    }
}

#[inline]
pub(crate) fn seal(client: &mut Client, pass: &mut Pass) {
    // With any other hold, the role itself may wait for the reply.
    if matches!(client.hold(), Hold::None | Hold::Barrier) {
        pass.seal_reads(client);
    }
}
