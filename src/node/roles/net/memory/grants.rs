//! Grants clients the memory for their requests and parked reads, as the
//! [rule](crate::node::memory::rule) decides.
//!
//! Those that must wait share one queue. The first claims the memory that becomes free, and is
//! offered the turn. A grant from the share or by the turn is a *loan*, which ends with its
//! transfer. In a cache, a large upload also needs [room](super::room).

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{PRE_REPLICATION_BYTES_MIN, REPLY_UNCHECKED_BYTES};
use crate::net::ring::{Connection, Ring};
use crate::node::memory::rule::timers::{RELEASE_MS, SLOW_MS, STALL_MS};
use crate::node::memory::rule::{Ask, Decision, Demand, FREE_BYTES, Pace, Source, Turn, decide};
use crate::node::memory::unchecked_reply_bytes;
use crate::node::roles::net::client::pace::Transfer;
use crate::node::roles::net::client::pipeline;
use crate::node::roles::net::client::waits::{Cause, Hold};
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::shared::clients::client_pressure::Grant;
use crate::node::shared::mail::Queued;
use crate::numbers::Millis;

use super::pool::SMALL_CLIENT_BYTES;
use super::room::{Room, lane};

/// The rate at which the clients after the first are reconsidered.
const SCANNED_PER_MS: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Need {
    Input,
    Reply,
}

type Key = (Connection, Need);

#[derive(Default)]
pub(crate) struct Grants {
    /// Each has the time of its arrival, and the size of its reply. A client is here at most once
    /// for each need.
    queue: VecDeque<Queued<(Key, Millis)>>,
    /// The position of the current scan, and where it ends.
    scan: (usize, usize),
    next_scan_ms: Millis,
    claim: Option<Queued<()>>,
    /// Until then, the last grant to a waiting client may still end and free its memory.
    awaited_until_ms: Millis,
    /// Each has the size that it takes of the share.
    loans: HashMap<Key, Queued<Loan>>,
    /// One for each [`lane`].
    turns: [Option<Key>; 2],
}

#[derive(Clone, Copy)]
struct Loan {
    transfer: Transfer,
    source: Source,
    since_ms: Millis,
}

impl Grants {
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        !self.queue.is_empty() || !self.loans.is_empty()
    }

    /// Returns whether the client may receive more of its request. If not, it is now queued.
    #[inline(never)]
    pub(crate) fn ask_for_input(
        &mut self,
        ring: &Ring,
        client: &Client,
        room: &mut Room,
        env: &Env,
    ) -> bool {
        let key = (client.connection, Need::Input);
        if self.loans.get(&key).is_some_and(|it| !it.content.transfer.is_unfinished(ring, client)) {
            self.end_loan(key);
        }
        let is_granted = self.ask(ring, client, (Need::Input, 0), None, room, env).is_some();
        if !is_granted {
            self.enqueue(key, 0, env);
        }
        is_granted
    }

    /// Returns whether the client's deferred reads need a grant. If so, they are now queued for it.
    /// Precondition: it has read its output, so that it will not sit on the grant.
    pub(crate) fn enqueue_reads(&mut self, client: &mut Client, env: &Env) -> bool {
        let key = (client.connection, Need::Reply);
        if let Some(&pipeline::Room::Needed(bytes)) = client.window.room() {
            client.window.set_room(pipeline::Room::Awaited);
            self.end_loan(key);
            self.enqueue(key, bytes, env);
        }
        matches!(client.window.room(), Some(pipeline::Room::Awaited))
    }

    fn enqueue(&mut self, key: Key, bytes: usize, env: &Env) {
        if self.queue.len() < SCANNED_PER_MS {
            self.next_scan_ms = 0;
        }
        let parked = &env.shared.net.pressure.parked_bytes;
        self.queue.push_back(Queued::new((key, env.now.monotonic_ms), bytes, parked));
    }

    /// Ends the loans that are repaid, and starts a series of [`Self::grant_next`].
    pub(crate) fn begin_scan(&mut self, ring: &Ring, clients: &Clients, env: &Env) {
        let (usage, now_ms) = (env.shared.memory_usage(0), env.now.monotonic_ms);
        let count = self.loans.len();
        self.loans.retain(|key, Queued { content: loan, .. }| {
            let Some(client) = clients.get(key.0) else { return false };
            // A small client is not disconnected if it stalls, so nobody may wait for its turn.
            let is_forgivable = usage.used <= usage.threshold
                || loan.source != Source::Share && client.size(ring) <= SMALL_CLIENT_BYTES;
            loan.transfer.is_unfinished(ring, client)
                && !(is_forgivable && now_ms >= loan.since_ms + SLOW_MS)
        });
        self.turns = self.turns.map(|turn| turn.filter(|key| self.loans.contains_key(key)));
        self.scan = (0, if self.loans.len() < count { SCANNED_PER_MS } else { 1 });
        if now_ms >= self.next_scan_ms {
            self.next_scan_ms = now_ms + 1 + (self.queue.len() / SCANNED_PER_MS) as Millis;
            self.scan.1 = self.queue.len();
        }
    }

    /// Gives the next client its grant. The caller must then resume it.
    pub(crate) fn grant_next(
        &mut self,
        ring: &Ring,
        clients: &mut Clients,
        room: &mut Room,
        env: &Env,
    ) -> Option<Key> {
        let pressure = &env.shared.net.pressure;
        while let Some(waiter) = self.queue.get(self.scan.0).filter(|_| self.scan.0 < self.scan.1) {
            let (((connection, need), _), bytes, at) =
                (waiter.content, waiter.bytes(), self.scan.0);
            let waits =
                |it: &&mut Client| need == Need::Reply || *it.hold() == Hold::Queued(Cause::Credit);
            let Some(client) = clients.get_mut(connection).filter(waits) else {
                self.remove(at);
                continue;
            };
            let Some(source) = self.ask(ring, client, (need, bytes), Some(at), room, env) else {
                self.scan.0 += 1;
                continue;
            };
            self.remove(at);
            self.awaited_until_ms = match source {
                Source::Share => self.awaited_until_ms,
                Source::FreeMemory | Source::Turn => env.now.monotonic_ms + STALL_MS,
                // Otherwise, requests that are all too large would wait one after the other.
                Source::LastResort => env.now.monotonic_ms + RELEASE_MS,
            };
            if need == Need::Reply {
                let (grant, bytes) = match source {
                    Source::LastResort => (Grant::Final, 0),
                    _ => (Grant::Reserved(bytes), bytes),
                };
                let grant = Queued::new((connection, grant), bytes, &pressure.granted_bytes);
                client.window.set_room(pipeline::Room::Granted(grant));
            }
            return Some((connection, need));
        }
        None
    }

    fn remove(&mut self, at: usize) {
        self.queue.remove(at);
        self.claim.take_if(|_| at == 0);
    }

    fn end_loan(&mut self, key: Key) {
        self.loans.remove(&key);
        self.turns = self.turns.map(|turn| turn.filter(|it| *it != key));
    }

    /// Asks the rule, and records a loan or a claim. `at` is the client's position in the queue.
    fn ask(
        &mut self,
        ring: &Ring,
        client: &Client,
        (need, reply_bytes): (Need, usize),
        at: Option<usize>,
        room: &mut Room,
        env: &Env,
    ) -> Option<Source> {
        let (key, mut usage) = ((client.connection, need), env.shared.memory_usage(0));
        let (bytes, held, working) = match need {
            Need::Input => (client.missing_bytes(), client.request_bytes(), 0),
            Need::Reply if reply_bytes < unchecked_reply_bytes() => (reply_bytes, 0, 0),
            // A buffer is copied as it grows, and keeps a margin.
            Need::Reply => (reply_bytes, 0, (reply_bytes + REPLY_UNCHECKED_BYTES) / 4 * 5),
        };
        let earlier = self.loans.get(&key);
        usage.share_used -= earlier.map_or(0, Queued::bytes);
        usage.claimed = if at == Some(0) { 0 } else { usage.claimed };
        let pressure = &env.shared.net.pressure;
        usage.claimed += pressure.paused_bytes.load(Relaxed);
        if need == Need::Input && held + bytes >= PRE_REPLICATION_BYTES_MIN {
            // It may be copied, and each of the other nodes may be sending such a write here.
            usage.claimed += (1 + env.shared.clients.other_members.get().len()) * (held + bytes);
            usage.used += pressure.copy_bytes.load(Relaxed);
        }
        let since_ms = at.map_or(env.now.monotonic_ms, |at| self.queue[at].content.1);
        // Time in which the cache has evicted was not spent in vain.
        let since_ms = if need == Need::Input { room.evicted_until_ms(since_ms) } else { since_ms };
        let turn = match earlier.map(|it| it.content.source) {
            Some(Source::LastResort) => Turn::Overdue,
            _ => self.turn_for(client, (at, since_ms), usage.backlog_min(), room, env),
        };
        let pace = match held + bytes {
            ..=FREE_BYTES if need == Need::Reply => Pace::Fast,
            total => client.pace_for(ring, total),
        };
        let ask = Ask { bytes, held, working, pace, turn };
        let decision = match need {
            Need::Input if client.is_own_thread => Decision::Grant(Source::FreeMemory),
            _ => decide(&usage, Demand::Client(ask)),
        };
        let source = match (decision, need == Need::Reply || room.admits(client, since_ms, env)) {
            (Decision::Grant(source), true) => source,
            (_, false) if turn == Turn::Overdue => Source::LastResort,
            _ if at != Some(0) => return None,
            _ => {
                // No client is disconnected for one that waits only for eviction.
                let wanted = reply_bytes.max(client.request_bytes() + client.missing_bytes());
                let claimed = if decision == Decision::Wait { wanted } else { 0 };
                self.claim = Some(Queued::new((), claimed, &pressure.claimed_bytes));
                return None;
            }
        };
        if source != Source::FreeMemory {
            let transfer = match need {
                Need::Input => Transfer::input(client),
                Need::Reply => Transfer::output(ring, client, bytes),
            };
            let since_ms = earlier.map_or(env.now.monotonic_ms, |it| it.content.since_ms);
            let shared = if source == Source::Share { held + bytes } else { 0 };
            let loan = Loan { transfer, source, since_ms };
            self.loans.insert(key, Queued::new(loan, shared, &pressure.share_bytes));
            if source != Source::Share {
                self.turns[lane(client)].get_or_insert(key);
            }
        }
        Some(source)
    }

    fn turn_for(
        &self,
        client: &Client,
        (at, since_ms): (Option<usize>, Millis),
        backlog_min: usize,
        room: &Room,
        env: &Env,
    ) -> Turn {
        // Output cannot drain before the urgent session of its link has been served.
        let is_urgent = client.remote.is_some_and(|it| it.is_urgent);
        let is_offered = match self.turns[lane(client)] {
            // The cache evicts for it, so it takes nothing from the client that has the turn.
            _ if room.covers(client) => true,
            Some((holder, _)) => holder == client.connection,
            // If the first does not fit, the half-read requests of others may be the reason.
            None => {
                at == Some(0)
                    || self.queue.is_empty()
                    || self.claim.is_some()
                        && (client.remote.is_some() || client.request_bytes() > FREE_BYTES)
            }
        };
        let pressure = &env.shared.net.pressure;
        let [draining, granted, shared] =
            [&pressure.draining_bytes, &pressure.granted_bytes, &pressure.share_bytes]
                .map(|it| it.load(Relaxed));
        // A remote session that waited for forwarded requests could be waiting for its own.
        let forwarded = client.remote.map_or(0, |_| pressure.forwarded_bytes.load(Relaxed));
        let is_alone =
            draining + granted <= shared + forwarded + backlog_min + client.size_without_output();
        match (is_urgent || is_offered, is_urgent || is_alone) {
            (false, _) => Turn::None,
            (true, false) => Turn::Offered,
            _ if env.now.monotonic_ms < self.awaited_until_ms.max(since_ms + STALL_MS) => {
                Turn::Alone
            }
            _ => Turn::Overdue,
        }
    }
}
