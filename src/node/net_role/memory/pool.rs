//! Keeps the memory of all clients within the clients pool and `maxmemory-clients`.
//!
//! The client table counts what each client holds, and the ring counts their output, both as it
//! changes. The sum is charged and checked whenever it has grown by [`STEP_BYTES`], and a large
//! allocation is [admitted](ClientMemory::admit) first. Input waits for `credit`, fan-out for
//! `push_credit`, and reads are parked. While any of them waits, clients that make no progress are
//! disconnected. If there is too much all the same:
//!
//! 1. Buffers that are kept for reuse are freed.
//! 2. Clients that waiting cannot cure are disconnected, largest first. If the node is about to run
//!    out of memory, so are others. Each net role publishes the size of its largest, and leaves
//!    this step to a role that has a larger one.
//! 3. If only small clients are left, new connections are treated as beyond `maxclients`.
//!
//! CLIENT NO-EVICT exempts a client from `maxmemory-clients`, but not from the pool. The output of
//! Redis replicas belongs to the replication pool.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::pools::Pool;
use crate::engine::base::reply::Reply;
use crate::limits::BATCH_BYTES_MAX;
use crate::net::resp::Arguments;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::{Charge, Stage, gauge};
use crate::node::net_role::client::{Client, Clients, Reading};
use crate::node::net_role::env::Env;
use crate::node::net_role::features::monitor::Monitor;
use crate::node::net_role::pass::Pass;
use crate::node::runtime::client_pressure::STALL_MS;
use crate::numbers::Millis;

use super::credit::Window;

/// How much a role's clients may grow between two checks.
const STEP_BYTES: usize = 64 << 10;

/// Smaller allocations are counted afterwards.
pub(crate) const ADMITTED_BYTES_MIN: usize = 256 << 10;

/// The time between checks without growth, which notice that other pools need their memory back.
const CHECK_MS: Millis = 10;

/// Clients up to this size are disconnected only if together they take half of the limit.
pub(super) const SMALL_CLIENT_BYTES: usize = 64 << 10;

/// How long the memory of a disconnected client may take to return to the system.
const RELEASE_MS: Millis = 250;

/// Replaces [`STALL_MS`] for silent clients while stalled ones keep turning up. A crowd of them
/// would otherwise fill the pool many times over, and have everybody wait each time.
const REPEATED_STALL_MS: Millis = 250;

/// The same for output while a whole role waits. A slow reader's TCP window opens in steps.
const BLOCKING_STALL_MS: Millis = 1000;

/// A remote session sees progress only when its client has read all that the entry node buffers.
const REMOTE_STALL_MS: Millis = 4 * STALL_MS;

/// The time between two searches for stalled clients.
const STALL_CHECK_MS: Millis = 100;

/// A larger buffer is not kept for reuse.
const REUSED_BYTES_MAX: usize = 3 * BATCH_BYTES_MAX;

const POOL_IS_FULL: &str = "no memory is left for clients (see mem_pool_clients in INFO memory)";

/// One net role's part of the pool.
pub(crate) struct ClientsPool {
    charge: Charge,
    /// The part of the charge that clients hold, which counts towards `maxmemory-clients`.
    client_bytes: usize,
    /// The part that is buffers for reuse.
    reused_bytes: usize,
    /// Its part of the node's unsent output.
    unsent_bytes: usize,
    pub window: Window,
    /// When a client was last disconnected for lack of progress.
    stall_seen_ms: Option<Millis>,
    next_check_ms: Millis,
    next_stall_check_ms: Millis,
    /// Until then, fan-out does not wait for its receivers, so they may be disconnected.
    pub sheds_receivers_until_ms: Millis,
    /// The pool has an excess, and no client is worth disconnecting.
    is_full: bool,
}

impl ClientsPool {
    pub fn new(env: &Env) -> Self {
        env.shared.net.pressure.eviction().largest.resize(env.mailboxes.nets.len(), 0);
        let charge = env.shared.ledger.charge(Pool::Clients);
        Self {
            charge,
            client_bytes: 0,
            reused_bytes: 0,
            unsent_bytes: 0,
            window: Window::default(),
            stall_seen_ms: None,
            next_check_ms: 0,
            next_stall_check_ms: 0,
            sheds_receivers_until_ms: 0,
            is_full: false,
        }
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    #[inline]
    pub fn has_grown(&self, ring: &Ring, clients: &Clients) -> bool {
        clients.bytes() + ring.metered_bytes() > self.client_bytes + STEP_BYTES
    }

    #[inline]
    pub fn is_check_due(&self, env: &Env) -> bool {
        env.now.monotonic_ms >= self.next_check_ms
    }

    /// Whether a client has made no progress for too long.
    fn is_stalled(&self, ring: &Ring, client: &mut Client, env: &Env) -> bool {
        let now_ms = env.now.monotonic_ms;
        let is_repeated = self.stall_seen_ms.is_some_and(|ms| now_ms < ms + STALL_MS);
        let stalled_ms = client.stalled_ms(ring, now_ms);
        if ring.queued_bytes(client.connection) == 0 {
            let silent_ms = stalled_ms.min(now_ms.saturating_sub(client.session.active_at_ms));
            // A subscriber is idle by nature.
            return (stalled_ms >= STALL_MS || is_repeated && silent_ms >= REPEATED_STALL_MS)
                && (!client.gets_pushes()
                    || client.request_bytes() > 0
                    || client.size(ring) > SMALL_CLIENT_BYTES);
        }
        let timeout_ms = match env.shared.net.pressure.waiting_roles.load(Relaxed) {
            1.. if is_repeated || client.gets_pushes() => BLOCKING_STALL_MS,
            0 if client.remote.is_some() => REMOTE_STALL_MS,
            _ => STALL_MS,
        };
        stalled_ms >= timeout_ms
            && ring.send_idle_ms(client.connection).is_none_or(|ms| ms >= timeout_ms)
    }
}

/// Whether clients may take `bytes` more without any being disconnected.
pub(crate) fn has_room(bytes: usize, env: &Env) -> bool {
    !exceeds_setting(bytes, env) && env.shared.ledger.admits(Pool::Clients, bytes)
}

fn exceeds_setting(added: usize, env: &Env) -> bool {
    let total = || env.shared.clients.buffer_bytes.load(Relaxed) + added as u64;
    env.settings.maxmemory_clients.is_some_and(|max| total() > max)
}

/// If the pool is too full for `added` more bytes, the most that it may hold.
fn exceeded_allowance(added: usize, env: &Env) -> Option<usize> {
    let ledger = &env.shared.ledger;
    if added > 0 && ledger.admits(Pool::Clients, added) {
        return None;
    }
    let (excess, used) = (ledger.excess(Pool::Clients), ledger.used(Pool::Clients));
    if let wanted @ 1.. = env.shared.net.pressure.wanted_bytes.load(Relaxed) {
        return Some(used.saturating_sub(wanted.max(excess)));
    }
    if excess + added == 0 {
        return None;
    }
    let mut allowance = used.saturating_sub(excess) + ledger.room(Pool::Clients);
    let eviction = env.shared.net.pressure.eviction();
    if eviction.is_releasing(env.now.monotonic_ms, ledger.in_use()) {
        allowance = allowance.max(eviction.allowance);
    }
    (used + added > allowance).then_some(allowance)
}

/// Publishes the size of this role's largest client. Returns whether another role has a clearly
/// larger one.
fn publish_largest(bytes: usize, env: &Env) -> bool {
    let largest = &mut env.shared.net.pressure.eviction().largest;
    largest[usize::from(env.stream)] = bytes;
    largest.iter().any(|other| *other > bytes + bytes / 8)
}

/// Buffers that every command reuses.
#[derive(Default)]
pub(crate) struct Scratch {
    pub reply: Reply,
    pub argv: Arguments,
    /// An empty input buffer for the next client that needs one.
    pub input: Vec<u8>,
}

/// The pool, together with everything that holds its memory.
pub(crate) struct ClientMemory<'a> {
    pub pool: &'a mut ClientsPool,
    pub clients: &'a mut Clients,
    pub pass: &'a mut Pass,
    pub monitor: &'a mut Monitor,
    pub scratch: &'a mut Scratch,
    pub env: &'a Env,
}

impl ClientMemory<'_> {
    /// Call this after anything that may have added to a client's memory.
    #[inline]
    pub fn check_growth(&mut self, ring: &mut Ring) {
        if self.pool.has_grown(ring, self.clients) {
            self.make_room(ring, None, 0);
        }
    }

    /// Like [`Self::check_growth`], while a client is out of the table.
    pub fn check_growth_of(&mut self, ring: &mut Ring, client: &mut Client) {
        client.recount();
        if self.pool.has_grown(ring, self.clients) {
            self.make_room(ring, Some(client), 0);
        }
    }

    /// The periodic check.
    pub fn check(&mut self, ring: &mut Ring, is_input_stuck: bool) {
        self.pool.next_check_ms = self.env.now.monotonic_ms + CHECK_MS;
        self.trim_reused(ring, REUSED_BYTES_MAX);
        self.env.shared.ledger.track_state(self.env.now.monotonic_ms);
        let pressure = &self.env.shared.net.pressure;
        let waiting_output =
            pressure.parked_bytes.load(Relaxed) + pressure.waiting_roles.load(Relaxed);
        if (is_input_stuck || waiting_output > 0)
            && self.env.now.monotonic_ms >= self.pool.next_stall_check_ms
        {
            self.evict_stalled(ring);
        }
        self.make_room(ring, None, 0);
    }

    /// Clients wait before the pool has an excess, so [`Self::evict_largest`] would not end that.
    #[cold]
    fn evict_stalled(&mut self, ring: &mut Ring) {
        let Self { pool, clients, env, .. } = self;
        pool.next_stall_check_ms = env.now.monotonic_ms + STALL_CHECK_MS;
        ring.drop_spares();
        for client in clients.iter_mut().filter(|it| is_evictable(it)) {
            let is_in_the_way = ring.queued_bytes(client.connection) > 0
                || client.request_bytes() > 0 && client.size(ring) > SMALL_CLIENT_BYTES;
            if is_in_the_way && pool.is_stalled(ring, client, env) {
                // Nobody is disconnected for memory that the data may never need.
                if env.shared.ledger.lend_regrowth() {
                    return;
                }
                let cause = format!("{POOL_IS_FULL}, and it has stopped reading or sending");
                disconnect(ring, client, client.size(ring), &cause, env);
                pool.stall_seen_ms = Some(env.now.monotonic_ms);
            }
        }
    }

    /// Makes room for `bytes` that are about to be allocated for a client that is out of the table.
    /// Returns false if that client has been disconnected instead.
    #[cold]
    pub fn admit(&mut self, ring: &mut Ring, client: &mut Client, bytes: usize) -> bool {
        client.recount();
        self.make_room(ring, Some(client), bytes);
        ring.is_live(client.connection)
    }

    #[cold]
    fn make_room(&mut self, ring: &mut Ring, asking: Option<&mut Client>, added: usize) {
        self.update_charge(ring);
        if asking.is_none() {
            self.pool.window.adjust(ring, self.clients, self.env);
        }
        let mut allowance = exceeded_allowance(added, self.env);
        if allowance.is_some() {
            ring.drop_spares();
            self.trim_reused(ring, 0);
            // The gauge takes the unused capacity of new buffers for resident memory.
            gauge::measure();
            self.update_charge(ring);
            allowance = exceeded_allowance(added, self.env);
        }
        if allowance.is_some() || exceeds_setting(0, self.env) {
            self.evict_largest(ring, asking, added, allowance);
        } else {
            self.pool.is_full = false;
            // The sum stands in for the largest client, which would take a scan to find.
            publish_largest(self.pool.client_bytes, self.env);
        }
    }

    pub fn update_charge(&mut self, ring: &Ring) {
        let unsent = ring.unsent_bytes().min(ring.metered_bytes());
        let before = std::mem::replace(&mut self.pool.unsent_bytes, unsent);
        let change = self.pool.unsent_bytes.wrapping_sub(before);
        self.env.shared.net.pressure.unsent_bytes.fetch_add(change, Relaxed);
        let bytes = self.clients.bytes() + ring.metered_bytes();
        let before = std::mem::replace(&mut self.pool.client_bytes, bytes);
        let change = (bytes as u64).wrapping_sub(before as u64);
        self.env.shared.clients.buffer_bytes.fetch_add(change, Relaxed);
        self.pool.charge.set(bytes + self.pool.reused_bytes + self.pass.unanswered_read_bytes());
    }

    /// Frees the reused buffers that are larger than `bytes_max`, and measures the rest.
    fn trim_reused(&mut self, ring: &Ring, bytes_max: usize) {
        if self.scratch.argv.capacity_bytes() > bytes_max {
            self.scratch.argv = Arguments::default();
        }
        self.scratch.reply.buffer.clear();
        let mut bytes = ring.spare_bytes() + self.scratch.argv.capacity_bytes();
        for buffer in
            [&mut self.scratch.reply.buffer, &mut self.scratch.input, self.monitor.buffer()]
        {
            if buffer.capacity() > bytes_max {
                buffer.shrink_to_fit();
            }
            bytes += buffer.capacity();
        }
        self.pool.reused_bytes = bytes + self.pass.trim(bytes_max);
    }

    /// Disconnects clients until `maxmemory-clients` holds, and the pool is within `allowance` even
    /// after `asking` has allocated `added` bytes.
    fn evict_largest(
        &mut self,
        ring: &mut Ring,
        mut asking: Option<&mut Client>,
        mut added: usize,
        allowance: Option<usize>,
    ) {
        let (env, ledger) = (self.env, &self.env.shared.ledger);
        let (pools, now_ms) = (ledger.pools(), env.now.monotonic_ms);
        let mut candidates =
            self.candidates(ring, asking.as_deref_mut().zip(Some(added)), allowance);
        let mut sum: usize = candidates.iter().map(|it| it.bytes).sum();
        let limit = env.settings.maxmemory_clients.unwrap_or(u64::MAX);
        let share = limit.min(pools.size(Pool::Clients)) as usize / env.mailboxes.nets.len();
        let is_large = |it: &Candidate, sum| it.bytes > SMALL_CLIENT_BYTES || sum > share / 2;
        let has_large = candidates.iter().any(|it| is_large(it, sum));
        let is_urgent = env.shared.net.pressure.is_urgent.load(Relaxed)
            || has_large && gauge::exceeds(pools.disconnect_above().saturating_sub(added as u64));
        candidates
            .retain(|it| it.is_stalled || it.is_unbounded || is_urgent || exceeds_setting(0, env));
        sum = candidates.iter().map(|it| it.bytes).sum();
        candidates.sort_unstable_by_key(|it| it.bytes);
        loop {
            let allowance = allowance.filter(|it| ledger.used(Pool::Clients) + added > *it);
            let largest = candidates.pop_if(|it| is_large(it, sum));
            let has_larger = publish_largest(largest.as_ref().map_or(0, |it| it.bytes), env);
            let may_shrink = has_large || env.shared.net.pressure.output_bytes() > STEP_BYTES;
            self.pool.is_full = allowance.is_some() && !may_shrink && !has_larger;
            let Some(Candidate { bytes, connection, is_stalled, .. }) = largest else { return };
            let can_wait = ledger.stage_with(added as u64) < Stage::Exhausted;
            if has_larger && can_wait || allowance.is_none() && !exceeds_setting(0, env) {
                return;
            }
            sum -= bytes;
            let asker = asking.take_if(|it| it.connection == connection).inspect(|_| added = 0);
            if let Some(client) = asker.or(self.clients.get_mut(connection))
                && (allowance.is_some() || !client.session.no_evict)
            {
                evict(ring, client, bytes, allowance, env);
                self.pool.stall_seen_ms = is_stalled.then_some(now_ms).or(self.pool.stall_seen_ms);
                self.update_charge(ring);
            }
        }
    }

    /// The clients that hold any memory. `asking` comes with the bytes that it is about to add.
    fn candidates(
        &mut self,
        ring: &Ring,
        asking: Option<(&mut Client, usize)>,
        allowance: Option<usize>,
    ) -> Vec<Candidate> {
        let sheds_receivers = self.env.now.monotonic_ms < self.pool.sheds_receivers_until_ms;
        let usual_max = self.env.shared.ledger.pools().client_input() as usize;
        // A cache makes room for a request and its two copies.
        let usual_max = usual_max.max(3 * self.env.cache_request_bytes());
        let input_max = allowance.unwrap_or(usize::MAX).max(usual_max);
        // Messages that wait for a reply cannot drain.
        let deferred_bytes = |it: &Client| it.queued_bytes(ring) - ring.queued_bytes(it.connection);
        let judge = |(client, added): (&mut Client, usize)| Candidate {
            bytes: client.size(ring) + added,
            connection: client.connection,
            is_stalled: self.pool.is_stalled(ring, client, self.env),
            is_unbounded: sheds_receivers && client.gets_pushes() && client.queued_bytes(ring) > 0
                || deferred_bytes(client) > SMALL_CLIENT_BYTES
                || client.reading == Reading::ToLimit
                || client.request_bytes() + added > input_max,
        };
        let all = self.clients.iter_mut().map(|it| (it, 0)).chain(asking);
        let others = all.filter(|(it, _)| is_evictable(it));
        others.map(judge).filter(|it| it.bytes > 0).collect()
    }
}

fn is_evictable(client: &Client) -> bool {
    !client.is_own_thread && !client.session.is_replica()
}

struct Candidate {
    bytes: usize,
    connection: Connection,
    is_stalled: bool,
    /// No backpressure limits its memory, or its request alone is too large.
    is_unbounded: bool,
}

fn evict(ring: &mut Ring, client: &mut Client, bytes: usize, allowance: Option<usize>, env: &Env) {
    let mut cause = "maxmemory-clients is exceeded";
    if let Some(allowance) = allowance {
        cause = POOL_IS_FULL;
        let (mut eviction, now_ms) = (env.shared.net.pressure.eviction(), env.now.monotonic_ms);
        let (pools, in_use) = (env.shared.ledger.pools(), env.shared.ledger.in_use());
        if !eviction.is_releasing(now_ms, in_use) {
            eviction.in_use_max = (in_use + pools.step() / 2).max(pools.short_above(0));
            (eviction.allowance, eviction.released_at_ms) = (allowance, now_ms + RELEASE_MS);
        }
    }
    disconnect(ring, client, bytes, &format!("{cause}, and it is the largest"), env);
}

fn disconnect(ring: &mut Ring, client: &mut Client, bytes: usize, cause: &str, env: &Env) {
    if ring.is_live(client.connection) {
        let session = &client.session;
        log::warn!(
            "evicting client {} (addr={} name={}): {cause}, needing {bytes} \
             bytes (input {}, MULTI {}, output {}, subscriptions {})",
            session.id,
            session.shown(session.peer),
            session.logged_name().escape_ascii(),
            client.input_bytes(),
            session.queued_bytes(),
            client.queued_bytes(ring),
            session.subscriptions.bytes(),
        );
        env.shared.clients.evicted.fetch_add(1, Relaxed);
    }
    client.disconnect(ring);
}
