//! Keeps the memory of all clients within the clients pool and `maxmemory-clients`.
//!
//! The client table counts what each client holds, and the ring counts their output, both as it
//! changes. The sum is charged and checked whenever it has grown by [`STEP_BYTES`], and a large
//! allocation is [admitted](ClientMemory::admit) first. Each check applies the remedies that the
//! [rule](crate::node::memory::rule) calls for. Each net role publishes the size of its largest
//! client, and leaves disconnecting to a role that has a larger one. A client that is still sending
//! what takes its memory loses only that request. If only small clients are left, new connections
//! are treated as beyond `maxclients`.
//!
//! CLIENT NO-EVICT exempts a client from `maxmemory-clients`, but not from the pool. The output of
//! Redis replicas belongs to the replication pool.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::BATCH_BYTES_MAX;
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Pool;
use crate::engine::base::reply::Reply;
use crate::net::resp::Arguments;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::rule::timers::{
    CHECK_MS, GIVE_WAY_MS, RELEASE_MS, SLOW_MS, STALL_MS, SURVEY_MS,
};
use crate::node::memory::rule::{Ask, Decision, Demand, FREE_BYTES, Holders, Remedy, decide};
use crate::node::memory::{Bound, Charge, gauge, sockets};
use crate::node::roles::net::client::waits::{Cause, Hold};
use crate::node::roles::net::client::{Client, Clients, Reading};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::monitor::Monitor;
use crate::node::roles::net::pass::Pass;
use crate::node::shared::clients::client_pressure::Release;
use crate::node::shared::mail::Queued;
use crate::numbers::Millis;

use super::window::Window;

/// How much a role's clients may grow between two checks.
const STEP_BYTES: usize = 64 << 10;

/// Smaller allocations are counted afterwards.
pub(crate) const ADMITTED_BYTES_MIN: usize = 256 << 10;

/// Clients up to this size are disconnected only if together they take much memory.
pub(crate) const SMALL_CLIENT_BYTES: usize = 64 << 10;

/// A remote session takes longer to count as slow, since it also waits its turn on its entry node.
const REMOTE_SLOW_MS: Millis = 4 * SLOW_MS;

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
    pub(crate) window: Window,
    checked_ms: Millis,
    /// The time of the last survey, and the lowest `client_bytes` since then.
    surveyed_ms: Millis,
    surveyed_bytes: usize,
    /// The time for which the node has paused for committed output, less the time that it has not.
    paused_ms: Millis,
    /// Its parts of the node's totals of these names.
    draining: Option<Queued<()>>,
    forwarded: Option<Queued<()>>,
    displacing: Option<Queued<()>>,
    popped: Option<Queued<()>>,
    stuck: Option<Queued<()>>,
    delivering: Option<Queued<()>>,
    /// The pool has an excess, and no client is worth disconnecting.
    is_full: bool,
}

impl ClientsPool {
    pub(crate) fn new(env: &Env) -> Self {
        env.shared.net.pressure.eviction().largest.resize(env.mailboxes.nets.len(), 0);
        let charge = env.shared.ledger.charge(Pool::Clients);
        Self {
            charge,
            client_bytes: 0,
            reused_bytes: 0,
            unsent_bytes: 0,
            window: Window::default(),
            checked_ms: 0,
            surveyed_ms: 0,
            surveyed_bytes: 0,
            paused_ms: 0,
            draining: None,
            forwarded: None,
            displacing: None,
            popped: None,
            stuck: None,
            delivering: None,
            is_full: false,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    #[inline]
    pub(crate) fn has_grown(&self, ring: &Ring, clients: &Clients) -> bool {
        clients.bytes() + ring.metered_bytes() > self.client_bytes + STEP_BYTES
    }

    #[inline]
    pub(crate) fn is_check_due(&self, env: &Env) -> bool {
        env.now.monotonic_ms >= self.checked_ms + CHECK_MS
    }

    /// Growth counts too, because a fast sender can cross the whole margin in one interval.
    fn is_survey_due(&mut self, is_pressed: bool, env: &Env) -> bool {
        self.surveyed_bytes = self.surveyed_bytes.min(self.client_bytes);
        let grown = (self.client_bytes - self.surveyed_bytes) as u64;
        env.now.monotonic_ms >= self.surveyed_ms + if is_pressed { SURVEY_MS } else { SLOW_MS }
            || is_pressed && grown > env.shared.ledger.pools().step()
    }
}

/// Whether the rule grants free memory to a client that has no place in the queue for grants.
pub(crate) fn is_granted(bytes: usize, env: &Env) -> bool {
    let demand = Demand::Client(Ask { bytes, ..Ask::default() });
    decide(&env.shared.ledger.usage(0, 0), demand) != Decision::Wait
}

pub(super) fn exceeds_setting(added: usize, env: &Env) -> bool {
    let total = || env.shared.clients.counters.buffer_bytes.load(Relaxed) + added as u64;
    env.settings.maxmemory_clients.is_some_and(|max| total() > max)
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
    pub(crate) reply: Reply,
    pub(crate) argv: Arguments,
    /// An empty input buffer for the next client that needs one.
    pub(crate) input: Vec<u8>,
}

/// The pool, together with everything that holds its memory.
pub(crate) struct ClientMemory<'a> {
    pub(crate) pool: &'a mut ClientsPool,
    pub(crate) clients: &'a mut Clients,
    pub(crate) pass: &'a mut Pass,
    pub(crate) monitor: &'a mut Monitor,
    pub(crate) scratch: &'a mut Scratch,
    pub(crate) env: &'a Env,
}

impl ClientMemory<'_> {
    /// Call this after anything that may have added to a client's memory.
    #[inline]
    pub(crate) fn check_growth(&mut self, ring: &mut Ring) {
        if self.pool.has_grown(ring, self.clients) {
            self.apply_remedies(ring, None);
        }
    }

    /// Like [`Self::check_growth`], while a client is out of the table.
    pub(crate) fn check_growth_of(&mut self, ring: &mut Ring, client: &mut Client) {
        client.recount();
        if self.pool.has_grown(ring, self.clients) {
            self.apply_remedies(ring, Some(Asker { client, bytes: 0, is_refusable: false }));
        }
    }

    /// The periodic check, which notices that other pools need their memory back.
    pub(crate) fn check(&mut self, ring: &mut Ring) {
        let Self { pool, env, .. } = self;
        let last_ms = std::mem::replace(&mut pool.checked_ms, env.now.monotonic_ms);
        pool.paused_ms =
            match (env.shared.net.pressure.paused_bytes.load(Relaxed), pool.checked_ms - last_ms) {
                (0, elapsed) => pool.paused_ms.saturating_sub(elapsed),
                (_, elapsed) => (pool.paused_ms + elapsed.min(SURVEY_MS)).min(GIVE_WAY_MS),
            };
        if pool.window.bytes().is_some() {
            // Input fills the unused capacity of its buffer without any allocation.
            gauge::measure();
        }
        self.trim_reused(ring, REUSED_BYTES_MAX);
        ring.charge_orphans();
        self.apply_remedies(ring, None);
    }

    /// Makes room for `bytes` that are about to be allocated for a client that is out of the table.
    /// Returns false if that client has been disconnected instead.
    #[cold]
    pub(crate) fn admit(&mut self, ring: &mut Ring, client: &mut Client, bytes: usize) -> bool {
        client.recount();
        self.apply_remedies(ring, Some(Asker { client, bytes, is_refusable: false }));
        ring.is_live(client.connection)
    }

    /// Like [`Self::admit`] for a request, which is refused instead of its client being
    /// disconnected. Only `maxmemory-clients` can still do that.
    #[cold]
    pub(crate) fn admit_request(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        bytes: usize,
    ) -> Result<(), CommandError> {
        client.recount();
        let fits = self.apply_remedies(ring, Some(Asker { client, bytes, is_refusable: true }));
        if !fits || !ring.is_live(client.connection) {
            return Err(CommandError::RequestTooLarge);
        }
        // Until the next update. Memory without an owner would count as data, and fill a store.
        self.pool.charge.set(self.pool.charge.bytes() + bytes);
        Ok(())
    }

    /// Returns false if the asker's request must be refused.
    #[cold]
    fn apply_remedies(&mut self, ring: &mut Ring, mut asking: Option<Asker<'_>>) -> bool {
        let added = asking.as_ref().map_or(0, |it| it.bytes);
        self.update_charge(ring);
        if asking.is_none() {
            self.pool.window.adjust(ring, self.clients, self.env);
        }
        // Whether any client is slow takes a survey to find out, so assume that some are.
        let worst = self.remedy(added, Conduct::Slow);
        let is_pressing = worst >= Some(Remedy::Slow) || exceeds_setting(0, self.env);
        if worst.is_none() && !is_pressing {
            self.pool.is_full = false;
            // The sum stands in for the largest client, which would take a survey to find.
            publish_largest(self.pool.client_bytes, self.env);
        }
        if !is_pressing && !self.pool.is_survey_due(worst.is_some(), self.env) {
            return true;
        }
        if worst.is_some() {
            ring.drop_spares();
            self.trim_reused(ring, 0);
            self.update_charge(ring);
            // The gauge takes the unused capacity of new buffers for resident memory.
            gauge::measure();
            // A reply is copied as it grows.
            let usage = self.env.shared.memory_usage(0);
            let bound = Bound::Process(usage.threshold as u64);
            self.env.shared.ledger.make_room(added + 2 * usage.claimed, bound);
        }
        let holders = self.survey(ring, asking.as_mut(), worst.is_some());
        worst.is_none() && !is_pressing || self.disconnect_largest(ring, holders, asking)
    }

    /// What the rule calls for if a client is about to allocate `added` bytes, and this is the
    /// worst conduct of any.
    fn remedy(&self, added: usize, conduct: Conduct) -> Option<Remedy> {
        let (ledger, pressure) = (&self.env.shared.ledger, &self.env.shared.net.pressure);
        let releasing =
            release(self.env).map_or(0, |it| in_use(self.env).saturating_sub(it.in_use));
        let mut usage = ledger.usage(added, releasing + pressure.undelivered_bytes.load(Relaxed));
        usage.used = usage.used.saturating_sub(releasing);
        let paused = pressure.paused_bytes.load(Relaxed);
        let holders = Holders {
            has_slow: conduct >= Conduct::Slow,
            has_stalled: conduct == Conduct::Stalled,
            has_waiting: pressure.claimed_bytes.load(Relaxed) + paused > 0,
            overdue_bytes: if self.pool.paused_ms >= STALL_MS { paused } else { 0 },
            deferrable_bytes: ledger.wanted(),
            is_urgent: pressure.is_urgent.load(Relaxed),
        };
        match decide(&usage, Demand::Node(holders)) {
            Decision::Free(remedy) => Some(remedy),
            Decision::Grant(_) | Decision::Wait => None,
        }
    }

    pub(crate) fn update_charge(&mut self, ring: &Ring) {
        let unsent = ring.unsent_bytes().min(ring.metered_bytes());
        let before = std::mem::replace(&mut self.pool.unsent_bytes, unsent);
        let change = self.pool.unsent_bytes.wrapping_sub(before);
        self.env.shared.net.pressure.unsent_bytes.fetch_add(change, Relaxed);
        let bytes = self.clients.bytes() + ring.metered_bytes();
        let before = std::mem::replace(&mut self.pool.client_bytes, bytes);
        let change = (bytes as u64).wrapping_sub(before as u64);
        self.env.shared.clients.counters.buffer_bytes.fetch_add(change, Relaxed);
        let others = self.pool.reused_bytes + self.pass.unanswered_read_bytes();
        self.pool.charge.set(bytes - ring.lent_bytes() + others);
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

    /// Returns the clients that hold any memory, publishes their totals, and takes back the receive
    /// buffers that they do not use.
    fn survey(
        &mut self,
        ring: &Ring,
        asking: Option<&mut Asker<'_>>,
        is_pressed: bool,
    ) -> Vec<Holder> {
        let Self { pool, clients, pass, env, .. } = self;
        let (usage, pressure) = (env.shared.memory_usage(0), &env.shared.net.pressure);
        let others = usage.used.saturating_sub(env.shared.ledger.used(Pool::Clients));
        // A cache makes room for a request and its two copies.
        let usual_max = (usage.pools.client_input() as usize).max(3 * env.cache_request_bytes());
        let request_max = usage.ceiling().saturating_sub(others).max(usual_max);
        let (mut holders, mut draining) = (Vec::new(), pass.in_flight_bytes());
        let (mut forwarded, mut slow) = (0, 0);
        let allocates = asking.as_ref().is_some_and(|it| it.bytes > 0);
        let asking = asking.map(|it| (&mut *it.client, it.bytes));
        for (client, added) in clients.iter_mut().map(|it| (it, 0)).chain(asking) {
            let (connection, size) = (client.connection, client.size(ring) + added);
            if sockets::is_scarce(&pressure.socket_bytes, usage.pools)
                && let Some(socket) = ring.socket(connection)
            {
                client.receive_buffer.shrink_if_quiet(socket, env.now.monotonic_ms);
            }
            if size == 0 || client.is_own_thread || client.session.is_replica() {
                continue;
            }
            let bytes = client.size_without_output() + ring.allocated_bytes(connection) + added;
            // Messages that wait for a reply cannot drain.
            let is_unbounded = client.request_bytes() + added > request_max
                && *client.hold() != Hold::PreReplication
                || client.reading == Reading::ToLimit
                || client.queued_bytes(ring) - ring.queued_bytes(connection) > SMALL_CLIENT_BYTES;
            let mut conduct = conduct_of(ring, client, pool.paused_ms >= STALL_MS, env);
            let is_active = conduct != Conduct::Stalled;
            if is_unbounded && usage.used + added > usage.ceiling() {
                conduct = Conduct::Stalled;
            }
            let waits = *client.hold() == Hold::Queued(Cause::Credit);
            let is_moving =
                client.input_bytes() + client.request_bytes() + client.queued_bytes(ring) > 0
                    || client.outstanding > 0;
            if bytes > FREE_BYTES && is_moving && !waits && conduct != Conduct::Stalled {
                draining += bytes;
                forwarded += client.plain.as_ref().map_or(0, |it| it.counted_bytes.min(bytes));
            }
            slow += if conduct >= Conduct::Slow && bytes > FREE_BYTES { bytes } else { 0 };
            let transfer_ms = client.transfer_ms(env.now.monotonic_ms);
            let has_popped = client.has_unread_pops(ring);
            let sent = client.plain.as_ref().map_or(0, |it| it.queue.encoded.used_bytes());
            holders.push(Holder {
                connection,
                size,
                // Forwarded requests outlast their client by a pass, too long for the asker.
                bytes: bytes.saturating_sub(if allocates { sent } else { 0 }),
                conduct,
                is_active,
                transfer_ms,
                has_popped,
                awaits_shard: conduct == Conduct::Fast && sent > bytes / 2,
            });
        }
        let popped = |least: Conduct, size: fn(&Ring, Connection) -> usize| {
            let holders = holders.iter().filter(|it| it.has_popped && it.conduct >= least);
            holders.map(|it| size(ring, it.connection)).sum::<usize>()
        };
        let allocated = popped(Conduct::Fast, Ring::allocated_bytes).min(pool.charge.bytes());
        pool.popped = Some(Queued::new((), allocated, &pressure.popped_bytes));
        let stuck = popped(Conduct::Stalled, Ring::queued_bytes);
        pool.stuck = Some(Queued::new((), stuck, &pressure.stuck_bytes));
        let delivering = popped(Conduct::Fast, Ring::queued_bytes) - stuck;
        pool.delivering = Some(Queued::new((), delivering, &pressure.delivering_bytes));
        let before = pool.displacing.as_ref().map_or(0, Queued::bytes);
        // Several clients may share a buffer.
        let displacing = slow.min(if is_pressed { pool.charge.bytes() } else { before });
        pool.displacing = Some(Queued::new((), displacing, &pressure.displacing_bytes));
        pool.draining = Some(Queued::new((), draining, &pressure.draining_bytes));
        pool.forwarded = Some(Queued::new((), forwarded, &pressure.forwarded_bytes));
        (pool.surveyed_ms, pool.surveyed_bytes) = (env.now.monotonic_ms, pool.client_bytes);
        holders
    }

    /// Disconnects clients until `maxmemory-clients` holds, and the rule is satisfied even after
    /// the asker's allocation. Returns false if that must be refused.
    fn disconnect_largest(
        &mut self,
        ring: &mut Ring,
        mut holders: Vec<Holder>,
        mut asking: Option<Asker<'_>>,
    ) -> bool {
        let (env, nets) = (self.env, self.env.mailboxes.nets.len());
        let limit = env.settings.maxmemory_clients.unwrap_or(u64::MAX) as usize;
        let small_sum = (limit / 2).min(env.shared.memory_usage(0).backlog_min() / 2) / nets;
        let mut is_purged = false;
        loop {
            let added = asking.as_ref().map_or(0, |it| it.bytes);
            let usage = env.shared.ledger.usage(added, 0);
            let is_dire = usage.used as u64 > usage.pools.disconnect_above();
            let [any, slow, stalled] = [Conduct::Fast, Conduct::Slow, Conduct::Stalled]
                .map(|least| largest(&holders, small_sum, |it| it.bytes_to_take(least, is_dire)));
            let worst = stalled.map(|_| Conduct::Stalled).or(slow.map(|_| Conduct::Slow));
            let remedy = self.remedy(added, worst.unwrap_or(Conduct::Fast));
            let remedy = remedy.filter(|it| *it >= Remedy::Stalled && any.is_some());
            let victim = match remedy {
                Some(Remedy::Stalled) => stalled,
                Some(_) if !std::mem::replace(&mut is_purged, true) => {
                    gauge::purge_and_measure();
                    continue;
                }
                Some(Remedy::Slow) => slow,
                Some(_) => stalled.or(slow).or(most_burdensome(&holders, is_dire)),
                None if exceeds_setting(0, env) => largest(&holders, small_sum, |it| Some(it.size)),
                None => None,
            };
            let has_larger = publish_largest(victim.or(slow).map_or(0, |at| holders[at].size), env);
            self.pool.is_full = any.is_none()
                && !has_larger
                && env.shared.net.pressure.output_bytes() <= STEP_BYTES
                && env.shared.ledger.excess(Pool::Clients) > 0;
            let can_wait = matches!(remedy, None | Some(Remedy::Slow));
            let Some(at) = victim.filter(|_| !(has_larger && can_wait)) else { return true };
            let Holder { connection, size, bytes, is_active, .. } = holders.swap_remove(at);
            let asker = asking.take_if(|it| it.client.connection == connection);
            if remedy.is_some() && asker.as_ref().is_some_and(|it| it.is_refusable) {
                return false;
            }
            let asker = asker.map(|it| it.client);
            let Some(client) = asker.or(self.clients.get_mut(connection)) else { continue };
            let cause = match remedy {
                Some(Remedy::Stalled) => format!("{POOL_IS_FULL}, and it makes no progress"),
                Some(_) => format!("{POOL_IS_FULL}, and it is the largest"),
                None if client.session.no_evict => continue,
                None => "maxmemory-clients is exceeded, and it is the largest".to_owned(),
            };
            let (in_use, charged) = (in_use(env), self.pool.charge.bytes());
            let mut release = release(env).unwrap_or(Release {
                in_use,
                until_ms: env.now.monotonic_ms + RELEASE_MS,
                in_use_max: in_use + release_slack(env),
            });
            let is_request = remedy.is_some() && is_active && client.request_capacity() > bytes / 4;
            if is_request {
                client.abandon_request(env);
            }
            // A complete request without large arguments cannot be abandoned.
            if !is_request || client.size(ring) > size / 2 {
                disconnect(ring, client, size, &cause, env);
            }
            self.update_charge(ring);
            let freed = charged.saturating_sub(self.pool.charge.bytes());
            release.in_use = release.in_use.saturating_sub(freed);
            env.shared.net.pressure.eviction().release = Some(release);
        }
    }
}

/// A client that is out of the table, and about to allocate `bytes`.
struct Asker<'a> {
    client: &'a mut Client,
    bytes: usize,
    is_refusable: bool,
}

struct Holder {
    connection: Connection,
    /// What counts towards `maxmemory-clients`.
    size: usize,
    /// The same without the values that keys have lent it.
    bytes: usize,
    conduct: Conduct,
    /// It makes progress, even if that will not free its memory.
    is_active: bool,
    transfer_ms: Millis,
    /// Its output may hold the only copy of some data.
    has_popped: bool,
    /// Most of its memory is forwarded requests.
    awaits_shard: bool,
}

impl Holder {
    /// Its memory, if it may be disconnected for a conduct of at least `least`. One that has popped
    /// data may be only if the node, and that data with it, would be lost otherwise.
    fn bytes_to_take(&self, least: Conduct, is_dire: bool) -> Option<usize> {
        (self.conduct >= least && (is_dire || !self.has_popped)).then_some(self.bytes)
    }

    /// Those that have held the most for longest go first. A transfer that has only just begun may
    /// well end by itself. So may a forwarded request, whereas one that is still arriving can be
    /// refused without disconnecting its client.
    fn burden(&self) -> u64 {
        let bytes = if self.awaits_shard { self.bytes / 8 } else { self.bytes };
        bytes as u64 * self.transfer_ms.clamp(SURVEY_MS, SLOW_MS)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Conduct {
    Fast,
    Slow,
    /// Waiting will not free its memory.
    Stalled,
}

fn conduct_of(ring: &Ring, client: &mut Client, is_overdue: bool, env: &Env) -> Conduct {
    let (now_ms, is_remote) = (env.now.monotonic_ms, client.remote.is_some());
    let slow_ms = if is_remote && !is_overdue { REMOTE_SLOW_MS } else { SLOW_MS };
    let is_slow = client.check_slow(ring, now_ms, slow_ms);
    let is_idle = client.stalled_ms(ring, now_ms) >= STALL_MS;
    let is_stalled = match ring.queued_bytes(client.connection) {
        // An entry node forwards only complete requests, so the rest is sure to come.
        0 if is_remote => false,
        // Its silence while it waited for a grant counts too.
        0 if client.input_bytes() + client.session.queued_bytes() > 0 => {
            let is_silent = is_slow && now_ms >= client.session.active_at_ms + STALL_MS;
            // It is not the client's fault if the node is behind with reading.
            let is_unread = || ring.socket(client.connection).is_some_and(sockets::has_input);
            (is_idle || is_silent) && !(*client.hold() == Hold::None && is_unread())
        }
        // A subscriber is idle by nature, so only one that takes much of the pool is in the way.
        0 => is_idle && client.size(ring) as u64 > env.shared.ledger.pools().step(),
        _ => client.has_stopped_reading(ring, now_ms),
    };
    match (is_stalled, is_slow) {
        (true, _) => Conduct::Stalled,
        (false, true) => Conduct::Slow,
        (false, false) => Conduct::Fast,
    }
}

/// The position of the largest holder that has a size, unless all are small and total little.
fn largest(
    holders: &[Holder],
    small_sum: usize,
    size_of: impl Fn(&Holder) -> Option<usize>,
) -> Option<usize> {
    let (bytes, at) =
        holders.iter().zip(0..).filter_map(|(it, at)| Some((size_of(it)?, at))).max()?;
    let sum = || holders.iter().filter_map(&size_of).sum::<usize>();
    (bytes > SMALL_CLIENT_BYTES || sum() > small_sum).then_some(at)
}

fn most_burdensome(holders: &[Holder], is_dire: bool) -> Option<usize> {
    let rank = |it: &Holder| (it.bytes > SMALL_CLIENT_BYTES, it.burden());
    let may_go = |at: &usize| holders[*at].bytes_to_take(Conduct::Fast, is_dire).is_some();
    (0..holders.len()).filter(may_go).max_by_key(|at| rank(&holders[*at]))
}

fn in_use(env: &Env) -> usize {
    env.shared.ledger.in_use() as usize
}

fn release(env: &Env) -> Option<Release> {
    let mut eviction = env.shared.net.pressure.eviction();
    let (release, in_use) = (eviction.release?, in_use(env));
    // Memory that has returned and is taken again must count again.
    let in_use_max = release.in_use_max.min(in_use + release_slack(env));
    eviction.release = (env.now.monotonic_ms < release.until_ms && in_use <= in_use_max)
        .then_some(Release { in_use_max, ..release });
    eviction.release
}

fn release_slack(env: &Env) -> usize {
    env.shared.ledger.pools().step() as usize / 2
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
        env.shared.clients.counters.evicted.fetch_add(1, Relaxed);
    }
    client.disconnect(ring);
}
