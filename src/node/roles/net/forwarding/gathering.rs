//! Bounds the memory of replies that must be complete before any of them is sent, such as the parts
//! of an MGET.
//!
//! They may take half of the clients pool. A client reserves their likely size before it sends its
//! requests. If they turn out larger, one client at a time receives more, and the others leave
//! their replies with the owners. Those can fill an owner's pool, so the channels of the client
//! whose turn it is are *urgent*: its reads do not wait for room there. A modest reply needs
//! neither a reservation nor the turn if it gets a [loan](loans).

use std::collections::VecDeque;

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::engine::base::pools::Pool;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::Bound;
use crate::node::memory::rule::FREE_BYTES;
use crate::node::memory::rule::timers::STALL_MS;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::memory::pool::{ADMITTED_BYTES_MIN, SMALL_CLIENT_BYTES, is_granted};
use crate::numbers::Millis;

use super::loans;

#[derive(Default)]
pub(crate) struct Gathering {
    reservations: usize,
    /// A decaying maximum of what clients have gathered.
    recent_bytes: usize,
    waiting: VecDeque<Connection>,
    /// The current turn, or else the last.
    turn: Option<Turn>,
}

struct Turn {
    client: Connection,
    bytes: usize,
    ended_ms: Option<Millis>,
}

/// The bytes of a client's replies, after some have been written to its output.
pub(super) struct Progress {
    pub(crate) gathered: usize,
    pub(crate) written: usize,
    pub(crate) queued: usize,
    /// It has too much output left to read.
    pub(crate) is_behind: bool,
}

impl Gathering {
    /// Whether another client may [reserve](Self::reserve) memory.
    pub(crate) fn has_room(&self, env: &Env) -> bool {
        let reserved = self.reservations * self.recent_bytes.max(CLIENT_OUTPUT_SOFT_BYTES);
        is_granted(2 * env.mailboxes.nets.len() * reserved, env)
    }

    pub(super) fn reserve(&mut self) {
        self.reservations += 1;
    }

    pub(super) fn release(&mut self) {
        self.reservations -= 1;
        self.recent_bytes -= self.recent_bytes / 16;
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Updates a client's reservation, loan and turn.
    #[inline]
    pub(super) fn update(&mut self, ring: &Ring, client: &mut Client, now: Progress, env: &Env) {
        let (Some(plain), connection) = (&mut client.plain, client.connection) else { return };
        if plain.merge.is_active {
            plain.merged_bytes = plain.merged_bytes.max(Some(now.gathered.max(now.written)));
        }
        // A small client is not disconnected if it stalls, so nobody may wait for its loan.
        if plain.is_repaying() && now.queued <= SMALL_CLIENT_BYTES {
            plain.loan = None;
        }
        // A client that does not read must not hold up others.
        if now.is_behind {
            plain.stop_gathering(self);
        }
        if now.is_behind || now.written > 0 {
            self.end_turn(connection, env);
        }
        if !now.is_behind && !plain.awaits_turn {
            plain.awaits_turn =
                self.try_hold(connection, now.gathered, plain.borrowed_bytes(), env);
        }
        if plain.awaits_turn {
            self.skip_queue(ring, client, now.gathered, env);
        } else if plain.loan.is_some() && plain.merged_bytes > Some(loans::modest_bytes(env)) {
            // The guess was wrong, and the reply has got free memory or the turn instead.
            plain.loan = None;
        }
    }

    /// Returns whether a client that has gathered `bytes` must now wait for [`Self::pop_next`].
    #[inline]
    fn try_hold(&mut self, client: Connection, bytes: usize, borrowed: usize, env: &Env) -> bool {
        self.recent_bytes = self.recent_bytes.max(bytes);
        if bytes <= FREE_BYTES {
            self.end_turn(client, env);
        } else if let Some(turn) = self.turn_of(client) {
            turn.bytes = bytes;
        } else if bytes > borrowed && is_tight(bytes, env) {
            self.waiting.push_back(client);
            return true;
        }
        false
    }

    /// Ends the wait of a client that has gathered `bytes`, if it can borrow enough for more.
    #[cold]
    fn skip_queue(&mut self, ring: &Ring, client: &mut Client, bytes: usize, env: &Env) {
        let (Some(plain), modest) = (&mut client.plain, loans::modest_bytes(env)) else { return };
        let is_modest = bytes.max(plain.merged_bytes.unwrap_or(0)) < modest;
        plain.wanted_bytes = if is_modest { (2 * bytes).clamp(1, modest) } else { 0 };
        if is_modest
            && let Some(loan) = loans::ask(ring, client, env)
            && let Some(plain) = &mut client.plain
        {
            (plain.loan, plain.awaits_turn) = (Some(loan), false);
            self.waiting.retain(|it| *it != client.connection);
        }
    }

    #[inline]
    fn end_turn(&mut self, client: Connection, env: &Env) {
        if let Some(turn) = self.turn_of(client) {
            turn.ended_ms = Some(env.now.monotonic_ms);
        }
    }

    #[inline]
    pub(super) fn has_turn(&mut self, client: Connection) -> bool {
        self.turn_of(client).is_some()
    }

    #[inline]
    fn turn_of(&mut self, client: Connection) -> Option<&mut Turn> {
        self.turn.as_mut().filter(|it| it.client == client && it.ended_ms.is_none())
    }

    pub(super) fn remove(&mut self, client: Connection, env: &Env) {
        self.end_turn(client, env);
        self.waiting.retain(|it| *it != client);
    }

    /// The waiting client that may resume. It gets the memory of the last reply, once that is sent.
    pub(crate) fn pop_next(
        &mut self,
        ring: &Ring,
        clients: &mut Clients,
        env: &Env,
    ) -> Option<Connection> {
        let client = *self.waiting.front()?;
        if let Some(last) = &self.turn {
            let Some(ended_ms) = last.ended_ms else {
                return self.waiting.pop_front_if(|_| !is_tight(last.bytes, env));
            };
            // A slow client is disconnected when the next reply needs its memory, which must not
            // happen to one that is reading popped data.
            let now_ms = env.now.monotonic_ms;
            let mut is_reading_pops = || {
                let last = clients.get_mut(last.client).filter(|it| it.has_unread_pops(ring));
                last.is_some_and(|it| !it.has_stopped_reading(ring, now_ms))
            };
            if ring.queued_bytes(last.client) > 0
                && !is_granted(last.bytes, env)
                && (now_ms < ended_ms + STALL_MS || is_reading_pops())
            {
                return None;
            }
        }
        self.turn = Some(Turn { client, bytes: 0, ended_ms: None });
        self.waiting.pop_front()
    }
}

/// Other clients may be receiving too, so all that they hold counts as held.
pub(super) fn is_tight(bytes: usize, env: &Env) -> bool {
    !is_granted(bytes + env.shared.ledger.used(Pool::Clients), env)
}

/// Whether the node has the memory to merge replies of this size, which copies them.
#[inline]
pub(super) fn can_merge(bytes: usize, env: &Env) -> bool {
    bytes < ADMITTED_BYTES_MIN || env.shared.ledger.make_room(bytes, Bound::Limit)
}
