//! Credit before input: while the clients pool is tight, requests stay with their senders.
//!
//! - Each connection is read by a small [`Window`] at a time, which is all that it holds for free.
//! - A larger request, or transaction, needs [`Credit`] for what it has announced, and waits for
//!   that in order of arrival. Input may take half of the pool, which leaves the rest to replies.
//! - One request at a time may *overdraw*, so that half-read requests cannot deadlock.
//! - Small requests can pass the queue (`express`).

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::pools::Pool;
use crate::limits::RING_BYTES;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::gauge;
use crate::node::net_role::client::waits::{Cause, Hold, Reason, Waits};
use crate::node::net_role::client::{Client, Clients, Progress};
use crate::node::net_role::env::Env;
use crate::node::runtime::client_pressure::STALL_MS;
use crate::node::runtime::reply_room::SPARED_SHARE;
use crate::numbers::Millis;

use super::pool::{ADMITTED_BYTES_MIN, SMALL_CLIENT_BYTES};

const WINDOW_BYTES_MIN: usize = 2 << 10;
pub(super) const WINDOW_BYTES_MAX: usize = 16 << 10;

/// About what a socket delivers after it has been paused, unless it has a window.
const IN_TRANSIT_BYTES: usize = 256 << 10;

/// A window widens only after this long, since each change touches every connection.
const WINDOW_MS: Millis = 1000;

/// While there is credit left, the overdraft passes on from a client that sends less than this in
/// so long.
const OVERDRAFT_BYTES: usize = 64 << 10;
const OVERDRAFT_MS: Millis = 10;

/// How much is read from a socket at a time.
#[derive(Default)]
pub(crate) struct Window {
    /// `None` while input borrows no memory, and there is room for all that can arrive at once.
    bytes: Option<usize>,
    until_ms: Millis,
}

impl Window {
    #[inline]
    pub fn bytes(&self) -> Option<usize> {
        self.bytes
    }

    /// Follows the pool. Precondition: all clients are in the table.
    pub fn adjust(&mut self, ring: &mut Ring, clients: &Clients, env: &Env) {
        let (ledger, now_ms) = (&env.shared.ledger, env.now.monotonic_ms);
        let remote = env.shared.net.remote_sessions.load(Relaxed);
        let count = (env.shared.clients.connected.load(Relaxed) + remote).max(1);
        let nets = env.mailboxes.nets.len();
        let of_two_passes = 2 * RING_BYTES as usize * nets;
        let size = ledger.pools().size(Pool::Clients) as usize;
        let is_tight = clients.bytes() * nets > size
            || ledger.room(Pool::Clients) < of_two_passes.min(count * IN_TRANSIT_BYTES);
        let share = size / 4 / count;
        let bytes = is_tight.then(|| 1 << share.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX).ilog2());
        if bytes.unwrap_or(usize::MAX) <= self.bytes.unwrap_or(usize::MAX)
            || now_ms >= self.until_ms
        {
            self.until_ms = now_ms + WINDOW_MS;
            if std::mem::replace(&mut self.bytes, bytes) != bytes {
                clients.iter().for_each(|client| ring.limit_receives(client.connection, bytes));
            }
        }
    }
}

/// Remote sessions do not queue behind plain clients, which may be waiting for their replies.
#[derive(Default)]
pub(crate) struct Credits([Credit; 2]);

impl Credits {
    #[inline]
    pub fn of(&mut self, cause: Cause) -> &mut Credit {
        &mut self.0[usize::from(cause == Cause::RemoteCredit)]
    }
}

/// The queue in which a client waits for credit.
#[inline]
pub(crate) fn cause_for(client: &Client) -> Cause {
    if client.remote.is_some() { Cause::RemoteCredit } else { Cause::Credit }
}

/// Whether slow uploads have all that they may take. The rest is for replies of medium size.
fn is_used_up(env: &Env) -> bool {
    let ledger = &env.shared.ledger;
    ledger.credit() <= ledger.pools().size(Pool::Clients) as usize / SPARED_SHARE
}

/// Whether requests wait for other clients to finish theirs.
pub(crate) fn is_stuck(waits: &Waits, env: &Env) -> bool {
    (waits.has(Cause::Credit) || waits.has(Cause::RemoteCredit)) && is_used_up(env)
}

#[derive(Default)]
pub(crate) struct Credit {
    overdraft: Option<Overdraft>,
    /// When the first waiting client became the first.
    waiting_since_ms: Millis,
}

struct Overdraft {
    connection: Connection,
    progress: Progress,
    /// How much of its request had arrived at the last check. It has ended once that is less.
    request_bytes: usize,
}

impl Credit {
    /// Decides whether the client may receive more of its request.
    #[inline]
    pub fn admit(
        &mut self,
        client: &Client,
        window: &Window,
        waits: &Waits,
        env: &Env,
    ) -> Result<(), Reason> {
        let overdraws = self.is_overdrawn_by(client);
        let missing = client.missing_bytes();
        let is_reserved = client.partial_argument.is_some()
            || missing == 0 && client.parse.cut().is_some_and(|it| it.len() > WINDOW_BYTES_MAX);
        let is_admitted = overdraws
            || is_reserved
            || client.request_bytes() + missing <= window.bytes.unwrap_or(WINDOW_BYTES_MAX)
            || client.is_own_thread
            || self.grant_in_turn(client, waits, env);
        if is_admitted { Ok(()) } else { Err(cause_for(client).into()) }
    }

    fn grant_in_turn(&mut self, client: &Client, waits: &Waits, env: &Env) -> bool {
        if waits.has_earlier(cause_for(client)) {
            return false;
        }
        self.waiting_since_ms = env.now.monotonic_ms;
        self.grant(client, env)
    }

    /// Returns whether the first waiting client may go on.
    pub fn grant_to_first(&mut self, first: Connection, clients: &Clients, env: &Env) -> bool {
        let holder = self.overdraft.as_ref().and_then(|it| clients.get(it.connection));
        let holder = holder.filter(|it| self.is_overdrawn_by(it));
        self.overdraft.take_if(|it| {
            let Some(holder) = holder else { return true };
            let position = ((it.request_bytes / OVERDRAFT_BYTES) as u64, holder.may_parse().into());
            it.progress.stalled_ms(position, env.now.monotonic_ms) >= OVERDRAFT_MS
                && !matches!(
                    holder.hold(),
                    Hold::Queued(
                        Cause::Backpressure
                            | Cause::Forwarding
                            | Cause::Gathering
                            | Cause::UploadRoom
                            | Cause::Room
                            | Cause::RoomTurn
                    )
                )
                && env.shared.ledger.excess(Pool::Clients) == 0
                // A small client is not disconnected if it stalls, so nobody may wait for it.
                && (!is_used_up(env) || holder.size_without_output() <= SMALL_CLIENT_BYTES)
        });
        clients.get(first).is_none_or(|client| self.grant(client, env))
    }

    #[inline]
    fn is_overdrawn_by(&mut self, client: &Client) -> bool {
        let own = self.overdraft.as_mut().filter(|it| it.connection == client.connection);
        let Some(Overdraft { request_bytes, .. }) = own else { return false };
        let before = std::mem::replace(request_bytes, client.request_bytes());
        self.overdraft.take_if(|it| it.request_bytes < before).is_none()
    }

    fn grant(&mut self, client: &Client, env: &Env) -> bool {
        let (ledger, bytes, now_ms) =
            (&env.shared.ledger, client.missing_bytes(), env.now.monotonic_ms);
        if ledger.used(Pool::Clients) + 2 * bytes > ledger.credit() {
            let usable = ledger.pools().short_above(u64::MAX);
            // Waiting cannot help a request that never fits. The pool then disconnects its client.
            let may_overdraw = bytes < ADMITTED_BYTES_MIN
                || bytes as u64 > usable
                || now_ms >= self.waiting_since_ms + STALL_MS
                || gauge::in_use() + bytes as u64 <= usable
                || ledger.admits(Pool::Clients, bytes);
            if self.overdraft.is_some() || !may_overdraw {
                return false;
            }
            let (connection, request_bytes) = (client.connection, client.request_bytes());
            self.overdraft =
                Some(Overdraft { connection, progress: Progress::default(), request_bytes });
        }
        self.waiting_since_ms = now_ms;
        true
    }
}
