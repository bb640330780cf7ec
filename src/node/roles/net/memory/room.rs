//! Has a cache evict for large requests, through this role's
//! [reservation](crate::engine::base::reservations).
//!
//! 1. Such a request arrives in the memory that a full cache leaves free. If that runs out, the
//!    reservation *covers* its buffers, and it waits for a [grant](super::grants) whenever eviction
//!    falls behind. Uploads are covered one at a time, unless they are slow. Otherwise, each would
//!    take the room of the others, and none would finish before the cache is empty.
//! 2. Once it is complete, it waits for its turn, and for the room to run in.
//! 3. The command that ends its turn goes just ahead of it into the same entry, so that no other
//!    write can take the room.
//!
//! The reservation is proposed again until it is applied, which covers leader changes and
//! snapshots. If eviction cannot make room, a request runs with its usual budget.
//!
//! It goes through the log because every node needs the room, and the request's budget depends on
//! it. It lowers only the size to which the leader evicts, so it cannot make another write fail.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{BATCH_WRITTEN_BYTES_MAX, MEMORY_REPORT_MS};
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Pool;
use crate::engine::base::reservations::{Holder, Readiness, Reservation};
use crate::engine::command::demand::Demand;
use crate::net::ring::Connection;
use crate::node::memory::Bound;
use crate::node::memory::rule::timers::{EVICTION_MS, SLOW_MS, STALL_MS};
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Hold, Waits};
use crate::node::roles::net::client::{Client, Clients, PROGRESS_BYTES, Progress};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::{Pass, proposals};
use crate::node::shared::Shared;
use crate::numbers::Millis;

#[derive(Default)]
pub(crate) struct Room {
    covered: HashMap<Connection, Progress>,
    turn: Option<Turn>,
    last_number: u64,
    /// What the covered uploads add to the reservation of the turn.
    upload_bytes: usize,
    /// For each [`lane`]: an upload that is not slow is covered.
    is_covering: [bool; 2],
    /// The last proposal and its time, until nothing is wanted or reserved.
    proposed: Option<(Reservation, Millis)>,
    /// The request whose turn it is in the cluster.
    first: Option<(Holder, Reservation)>,
    /// When keys were last being evicted for a reservation, or a request had its turn.
    busy_ms: Millis,
}

/// The complete request for which this role has asked.
struct Turn {
    connection: Connection,
    size: Size,
    reservation: Reservation,
    readiness: Readiness,
    deadline_ms: Millis,
    /// Since when the keys are evicted.
    evicted_ms: Option<Millis>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Size {
    bytes: usize,
    /// What this role allocates to submit the request.
    copies: usize,
}

/// Requests that are still arriving.
impl Room {
    /// Whether the cache has room for more of a request that has waited in vain from `since_ms` on.
    /// If not, the cache may begin to evict for it.
    pub(super) fn admits(&mut self, client: &Client, since_ms: Millis, env: &Env) -> bool {
        let claimed = self.first.map_or(0, |(_, it)| it.growth + it.working) as usize;
        let fits = |left: usize| is_free(next_bytes(client) + claimed + left, env);
        if !is_large(client, env) || !self.covers(client) && fits(reservable_bytes(env)) {
            return true;
        }
        if env.now.monotonic_ms >= since_ms + STALL_MS || !self.is_covering[lane(client)] {
            self.covered.entry(client.connection).or_default();
            self.is_covering[lane(client)] = true;
        }
        self.covers(client) && fits(0)
    }

    pub(super) fn covers(&self, client: &Client) -> bool {
        self.covered.contains_key(&client.connection)
    }

    /// The last time at which the cache has worked for a request that waits from `since_ms` on.
    pub(super) fn evicted_until_ms(&self, since_ms: Millis) -> Millis {
        self.busy_ms.clamp(since_ms, since_ms + EVICTION_MS)
    }
}

/// Complete requests.
impl Room {
    /// Decides on a large command that is about to enter the pass.
    pub(crate) fn check_command(
        &mut self,
        client: &Client,
        request: Request<'_>,
        waits: &Waits,
        env: &Env,
    ) -> Verdict {
        let Request { spec, argv, bytes, .. } = request;
        let size = Size { bytes, copies: 2 * (bytes - client.parse.long_bytes()) };
        let demand = || spec.changes(argv).then(|| Demand::of_command(spec, &argv[1..]));
        self.check(client.connection, size, demand, waits, env)
    }

    #[inline]
    pub(crate) fn check_exec(&mut self, client: &Client, waits: &Waits, env: &Env) -> Verdict {
        let Some(queued) = client.session.transaction.as_deref() else { return Ok(()) };
        let bytes = queued.bytes();
        if bytes < BATCH_WRITTEN_BYTES_MAX || queued.aborted || client.is_plain() {
            return Ok(());
        }
        let size = Size { bytes, copies: bytes - queued.commands.attached_bytes() };
        let demand = || queued.writes.then(|| Demand::of_transaction(queued.commands.commands()));
        self.check(client.connection, size, demand, waits, env)
    }

    #[cold]
    fn check(
        &mut self,
        connection: Connection,
        size: Size,
        demand: impl FnOnce() -> Option<Demand>,
        waits: &Waits,
        env: &Env,
    ) -> Verdict {
        self.turn.take_if(|it| it.connection == connection && it.size != size);
        if let Some(turn) = self.turn.as_ref().filter(|it| it.connection == connection) {
            return match turn.readiness {
                Readiness::Evicting => Err(Cause::Room.into()),
                Readiness::Ready => Ok(()),
                Readiness::Short => check_unreserved(size.bytes, env),
            };
        }
        let large = env.shared.apply.room.large_bytes();
        let demand = large.and_then(|large| demand().filter(|it| it.growth + it.undo >= large));
        let Some(demand) = demand else { return check_unreserved(size.bytes, env) };
        if self.turn.is_some() || waits.has_earlier(Cause::RoomTurn) {
            return Err(Cause::RoomTurn.into());
        }
        self.last_number += 1;
        let reservation = Reservation {
            // The copies are gone before the request runs.
            input: (size.bytes + size.copies.saturating_sub(demand.working_bytes())) as u64,
            request: self.last_number,
            growth: demand.growth as u64,
            working: demand.working_bytes() as u64,
        };
        let (readiness, deadline_ms) = (Readiness::Evicting, env.now.monotonic_ms + EVICTION_MS);
        self.turn =
            Some(Turn { connection, size, reservation, readiness, deadline_ms, evicted_ms: None });
        Err(Cause::Room.into())
    }

    /// Whether the first client in the queue of [`Cause::Room`] or [`Cause::RoomTurn`] resumes.
    pub(crate) fn is_due(&self, cause: Cause, env: &Env) -> bool {
        let is_decided = |it: &Turn| cause == Cause::Room && it.readiness != Readiness::Evicting;
        // In an outage, an earlier check holds or refuses the request.
        self.turn.as_ref().is_none_or(is_decided) || !can_propose(env)
    }
}

/// The reservation.
impl Room {
    /// Ends the client's turn, if it has one. Its request must be the next to enter the pass.
    #[inline]
    pub(crate) fn redeem(&mut self, client: &Client, pass: &mut Pass, env: &Env) {
        if self.turn.take_if(|it| it.connection == client.connection).is_some() {
            self.covered.remove(&client.connection);
            self.propose(pass, env);
        }
    }

    /// Whether it needs [updates](Self::update). One of the applied reservations may be its own.
    #[inline]
    pub(crate) fn is_active(&self, env: &Env) -> bool {
        env.shared.apply.room.has_reservations()
            || self.turn.is_some()
            || self.proposed.is_some()
            || !self.covered.is_empty()
    }

    /// Follows the clients and the applied state. Precondition: all clients are in the table.
    #[cold]
    pub(crate) fn update(&mut self, clients: &Clients, pass: &mut Pass, env: &Env) {
        let now_ms = env.now.monotonic_ms;
        let own =
            Holder { member: env.shared.raft.member.load(Relaxed), stream: env.stream.into() };
        let (applied, first, readiness) = {
            let (all, readiness) = &*env.shared.apply.room.applied();
            (all.of(own), all.first(), *readiness)
        };
        let id = |it: (Holder, Reservation)| (it.0, it.1.request);
        let has_advanced = std::mem::replace(&mut self.first, first).map(id) != first.map(id);
        if first.is_some() || applied.input > 0 && readiness == Readiness::Evicting {
            self.busy_ms = now_ms;
        }
        self.turn.take_if(|turn| !clients.get(turn.connection).is_some_and(|it| turn.is_of(it)));
        if let Some(turn) = &mut self.turn {
            if has_advanced {
                turn.deadline_ms = now_ms + EVICTION_MS;
            }
            let is_first = first.map(id) == Some((own, turn.reservation.request));
            turn.follow(is_first.then_some(readiness), env);
        }
        self.measure_uploads(clients, env);
        let wanted = self.wanted();
        let (last, at_ms) = self.proposed.unwrap_or_default();
        let is_overdue = now_ms >= at_ms + MEMORY_REPORT_MS;
        if (wanted != last || wanted != applied && is_overdue) && can_propose(env) {
            self.propose(pass, env);
        } else if [wanted, last, applied] == [Reservation::default(); 3] {
            self.proposed = None;
        }
    }

    fn measure_uploads(&mut self, clients: &Clients, env: &Env) {
        let (mut held, mut next, now_ms) = (0, [0; 2], env.now.monotonic_ms);
        let large = env.shared.apply.room.large_bytes();
        self.is_covering = [false; 2];
        self.covered.retain(|&connection, progress| {
            let Some(client) = clients.get(connection) else { return false };
            let position = ((client.request_bytes() / PROGRESS_BYTES) as u64, 0);
            // A forwarded request keeps its buffers until it is answered.
            let forwarded = client.plain.as_ref().map_or(0, |it| it.counted_bytes);
            let is_kept = (is_large(client, env) || large.is_some_and(|it| forwarded >= it))
                && (progress.stalled_ms(position, now_ms) < STALL_MS
                    || matches!(client.hold(), Hold::Queued(_)));
            if is_kept {
                let lane = lane(client);
                self.is_covering[lane] |= client.transfer_ms(now_ms) < SLOW_MS;
                held += client.request_capacity() + forwarded;
                if self.turn.as_ref().is_none_or(|it| it.connection != connection) {
                    next[lane] = next_bytes(client).max(next[lane]);
                }
            }
            is_kept
        });
        // If the turn's request is not covered, only the other nodes need its part.
        let of_turn = self.turn.as_ref().map_or(0, |it| it.size.bytes);
        let bytes = (held + next[0] + next[1]).saturating_sub(of_turn);
        // Each change takes a log entry.
        let step = large.unwrap_or(1);
        self.upload_bytes = bytes.next_multiple_of(step).min(2 * env.cache_request_bytes());
    }

    fn wanted(&self) -> Reservation {
        let of_turn = self.turn.as_ref().map(|it| it.reservation).unwrap_or_default();
        Reservation { input: of_turn.input + self.upload_bytes as u64, ..of_turn }
    }

    fn propose(&mut self, pass: &mut Pass, env: &Env) {
        self.proposed = Some((self.wanted(), env.now.monotonic_ms));
        proposals::reserve(self.wanted(), pass, env);
    }
}

impl Turn {
    /// Whether the client still has the request, and waits only for the cluster.
    fn is_of(&self, client: &Client) -> bool {
        matches!(client.hold(), Hold::Queued(_) | Hold::PreReplication | Hold::Barrier)
            && client.request_bytes() >= self.size.bytes
    }

    /// `applied` is `None` while it is not the first in the cluster.
    fn follow(&mut self, applied: Option<Readiness>, env: &Env) {
        let now_ms = env.now.monotonic_ms;
        let is_short = env.shared.apply.is_any_voter_short.load(Relaxed);
        self.readiness = match applied {
            // Other writes do not take the room back, but a voter that is short of memory does.
            Some(applied)
                if self.readiness == Readiness::Ready
                    && (applied == Readiness::Ready || !is_short) =>
            {
                Readiness::Ready
            }
            Some(Readiness::Ready)
                if now_ms >= *self.evicted_ms.get_or_insert(now_ms) + STALL_MS
                    || is_free(self.size.copies.max(self.reservation.working as usize), env) =>
            {
                Readiness::Ready
            }
            Some(Readiness::Short) => Readiness::Short,
            _ if now_ms >= self.deadline_ms => Readiness::Short,
            _ => Readiness::Evicting,
        };
    }
}

/// Only reserved room justifies a request beyond `client-query-buffer-limit`.
fn check_unreserved(bytes: usize, env: &Env) -> Verdict {
    let is_extended = env.request_bytes_max() > env.settings.client_query_buffer_limit;
    match is_extended && bytes > env.settings.client_query_buffer_limit {
        true => Err(CommandError::OverBudget.into()),
        false => Ok(()),
    }
}

fn can_propose(env: &Env) -> bool {
    env.is_serving()
        && env.leaderless_ms.is_none()
        && !env.shared.raft.is_stale.load(Relaxed)
        && !env.shared.apply.waits_for_memory.load(Relaxed)
        && !env.shared.jobs.long_script.is_refusing()
}

/// Nothing is evicted for a request that is going to be cut off, or is larger than the cache.
#[inline]
fn is_large(client: &Client, env: &Env) -> bool {
    env.shared.apply.room.large_bytes().is_some_and(|large| {
        let bytes = client.request_capacity() + client.missing_bytes();
        let cache_bytes = env.shared.apply.planned_bound.load(Relaxed);
        bytes >= large && bytes <= env.request_bytes_max().min(cache_bytes)
    })
}

/// Remote sessions take turns among themselves, since plain clients may be waiting for them.
pub(super) fn lane(client: &Client) -> usize {
    usize::from(client.remote.is_some())
}

/// What the client may allocate next: its argument, and a copy of a buffer that has to grow.
fn next_bytes(client: &Client) -> usize {
    let attached = client.session.transaction.as_ref().map_or(0, |it| it.commands.attached_bytes());
    client.missing_bytes() + client.input.len() + client.session.queued_bytes() - attached
}

/// The free memory that is left to the data and the reservations.
fn reservable_bytes(env: &Env) -> usize {
    let Shared { apply, ledger, .. } = &*env.shared;
    let unused = apply.planned_bound.load(Relaxed).saturating_sub(apply.data_bytes.load(Relaxed));
    unused + ledger.pools().size(Pool::Clients) as usize
}

fn is_free(bytes: usize, env: &Env) -> bool {
    let ledger = &env.shared.ledger;
    ledger.make_room(bytes, Bound::Process(ledger.pools().short_above(u64::MAX)))
}
