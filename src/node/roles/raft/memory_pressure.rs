//! Watches the memory of the process. Near the limit, it asks for a cache to shrink, and has the
//! net roles slow down or refuse writes. On an idle node, it trims the log and returns freed memory
//! to the operating system, which the allocator does only while it allocates and frees.

use std::sync::atomic::Ordering;

use super::compaction::LogBudget;
use super::member::MemberState;
use crate::engine::base::ceiling::MemoryReport;
use crate::engine::base::pools::Pool;
use crate::node::memory::rule::CACHE_SHARE;
use crate::node::memory::rule::timers::{RELEASE_MS, STALL_MS};
use crate::node::memory::{DataCap, Limits, Pressure, gauge};
use crate::node::shared::Shared;
use crate::node::shared::status::ApplyStatus;
use crate::numbers::{Index, Millis};
use crate::sys;

/// A node is idle when its log has not changed for this long. Shorter gaps are pauses between
/// bursts of load, during which the allocator should keep its freed memory.
const IDLE_MS: Millis = 2000;

/// A cache shrinks in steps of this share of its size, as a divisor. Each takes a log entry.
const CEDED_STEP_SHARE: usize = 128;

pub(super) struct MemoryWatch {
    pressure: Pressure,
    data_cap: DataCap,
    /// How much of its bound a cache has given to slow clients and joins.
    ceded_bytes: usize,
    idleness: Idleness,
    /// While memory is short: when the cores are next asked to return freed memory.
    next_return_ms: Millis,
    exhausted_since_ms: Option<Millis>,
    /// The node was leaking at the last tick. Other nodes take writes until they are told so.
    has_seen_leak: bool,
    /// Until then, defragmentation may lower the resident memory.
    reclaims_until_ms: Millis,
    /// What this node reports instead of a cap if the data is a compressing store.
    crowding: Option<u64>,
}

impl MemoryWatch {
    pub(crate) fn new(pressure: Pressure) -> Self {
        Self {
            pressure,
            data_cap: DataCap::default(),
            ceded_bytes: 0,
            idleness: Idleness::default(),
            next_return_ms: 0,
            exhausted_since_ms: None,
            has_seen_leak: false,
            reclaims_until_ms: 0,
            crowding: None,
        }
    }

    /// The size to which a cache must shrink for this node to stay within its limit. A report that
    /// is short and has no cap makes all nodes refuse growth. `for_joins` is the room that
    /// transfers need.
    pub(crate) fn data_cap(&mut self, shared: &Shared, for_joins: usize) -> Option<u64> {
        let is_leaking =
            self.pressure.is_short() && shared.apply.only_deletes.load(Ordering::Relaxed);
        if is_leaking {
            return MemoryReport::LEAKING;
        }
        let data = shared.apply.data_bytes.load(Ordering::Relaxed) as u64;
        let is_futile = self.data_cap.has_failed(&self.pressure, data) && shared.is_out_of_memory()
            || shared.apply.waits_for_memory.load(Ordering::Relaxed);
        let cap =
            self.data_cap.bytes().into_iter().chain(self.cap_for_buffers(shared, for_joins)).min();
        cap.filter(|_| !is_futile).or(self.crowding)
    }

    /// The cap stays just ahead of eviction. A lower one would make writes evict arbitrary keys.
    fn cap_for_buffers(&mut self, shared: &Shared, for_joins: usize) -> Option<u64> {
        let Shared { apply, net, ledger, .. } = shared;
        let [planned, data, protected, for_clients] = [
            &apply.planned_bound,
            &apply.data_bytes,
            &apply.protected_bytes,
            &net.pressure.displacing_bytes,
        ]
        .map(|it| it.load(Ordering::Relaxed));
        // The cache has already made room for large uploads.
        let for_clients = for_clients.saturating_sub(apply.room.applied().0.bytes());
        let wanted = (for_joins + for_clients).min(planned.saturating_sub(protected) / CACHE_SHARE);
        let step = (planned / CEDED_STEP_SHARE).clamp(1, ledger.pools().step() as usize);
        let reachable = self.ceded_bytes.max((planned + 2 * step).saturating_sub(data));
        self.ceded_bytes = wanted.min(reachable) / step * step;
        (self.ceded_bytes > 0 && apply.can_make_room.load(Ordering::Relaxed))
            .then_some((planned - self.ceded_bytes) as u64)
    }

    /// Whether the next tick would come too late.
    #[inline]
    pub(crate) fn is_urgent(&self, apply: &ApplyStatus) -> bool {
        self.pressure.has_risen()
            || !self.has_seen_leak && apply.only_deletes.load(Ordering::Relaxed)
    }

    /// The budget of the log, which is smaller than configured while memory is short.
    pub(crate) fn log_budget(&self, configured: LogBudget) -> LogBudget {
        if self.pressure.is_short() { configured.share() } else { configured }
    }

    pub(crate) fn tick(
        &mut self,
        member: &mut MemberState,
        log_budget: LogBudget,
        shared: &Shared,
        now_ms: Millis,
    ) {
        let (last_index, log_bytes) = (member.raft.last_log_id().index, member.raft.log_bytes());
        if !shared.apply.is_freeing.load(Ordering::Relaxed)
            && self.idleness.has_begun(last_index, log_bytes, now_ms)
        {
            self.trim(member, log_budget, shared);
        }
        self.measure(shared, member.links.early_attachment_bytes() as u64, now_ms);
        self.judge_crowding(&shared.apply, now_ms);
        self.has_seen_leak = shared.apply.only_deletes.load(Ordering::Relaxed);
        // Until a snapshot is restored, the size of the data says nothing about the memory in use.
        if !member.raft.has_state() || super::applied_index(&shared.apply) < member.snapshot_end.0 {
            self.data_cap = DataCap::default();
        }
    }

    /// The writers of a compressing store must wait before they would be refused, on all nodes.
    fn judge_crowding(&mut self, apply: &ApplyStatus, now_ms: Millis) {
        if apply.reclaiming_bytes().is_some_and(|bytes| bytes > 0) {
            self.reclaims_until_ms = now_ms + RELEASE_MS;
        }
        self.crowding = match apply.is_compressing_store() && self.pressure.is_crowded() {
            false => None,
            true if now_ms < self.reclaims_until_ms => MemoryReport::DEFRAGMENTING,
            true => MemoryReport::CROWDED,
        };
    }

    /// Drops the entries that no member needs, and returns freed memory to the operating system.
    fn trim(&self, member: &mut MemberState, log_budget: LogBudget, shared: &Shared) {
        let applied = Index(shared.apply.applied_index.load(Ordering::Acquire));
        let data_bytes = shared.apply.data_bytes.load(Ordering::Relaxed);
        member.compact_at_rest(log_budget, data_bytes, applied);
        // With many keys it is expensive to involve all cores, so that needs a lot to free.
        let expected = 2 * (data_bytes + member.raft.log_bytes()) as u64;
        if gauge::measure() > expected {
            shared.raft.memory_returns.fetch_add(1, Ordering::Relaxed);
        } else {
            sys::give_memory_back();
        }
    }

    /// Publishes how much memory is left, and whether it is short. `early_bytes` are attachments
    /// that the node can discard, like what clients have borrowed.
    fn measure(&mut self, shared: &Shared, early_bytes: u64, now_ms: Millis) {
        self.pressure.pools = shared.ledger.pools();
        // A cache evicts instead, and must start in time.
        let is_cache = shared.apply.can_make_room.load(Ordering::Relaxed);
        // Popped data counts as data until its client has read it.
        let popped = shared.net.pressure.popped_bytes.load(Ordering::Relaxed) as u64;
        let borrowed = shared.ledger.borrowed(Pool::Clients).saturating_sub(popped) + early_bytes;
        let buffers = shared.ledger.transient().saturating_sub(borrowed + popped);
        self.pressure.set_borrowed(borrowed, now_ms);
        self.pressure.excuse(if is_cache { 0 } else { buffers });
        if let Some(is_short) = self.pressure.look(now_ms) {
            shared.raft.is_short_of_memory.store(is_short, Ordering::Relaxed);
            let Limits { hard, usable, .. } = shared.ledger.limits();
            let (megabytes, mut source) = (hard.bytes >> 20, hard.source.name().to_owned());
            if let others @ 1.. = (hard.bytes - usable) >> 20 {
                source += &format!("; other processes and the kernel use {others} MB of it");
            }
            match is_short {
                true if is_cache => log::warn!(
                    "close to the memory limit of {megabytes} MB ({source}); evicting more keys \
                     and slowing down writes. Lower maxmemory or raise the limit. In use: {}",
                    shared.ledger
                ),
                true => log::warn!(
                    "close to the memory limit of {megabytes} MB ({source}); refusing commands \
                     that may need more memory. Set maxmemory or raise the limit. In use: {}",
                    shared.ledger
                ),
                false => log::warn!(
                    "memory is available again; no longer slowing down or refusing commands"
                ),
            }
        }
        let is_exhausted = self.pressure.is_exhausted();
        if !shared.raft.is_memory_exhausted.swap(is_exhausted, Ordering::Relaxed) && is_exhausted {
            log::warn!("memory is exhausted; shedding buffers. In use: {}", shared.ledger);
        }
        self.exhausted_since_ms = self.exhausted_since_ms.or(Some(now_ms)).filter(|_| is_exhausted);
        let stays_exhausted = self.exhausted_since_ms.is_some_and(|it| now_ms >= it + STALL_MS);
        shared.raft.stays_exhausted.store(stays_exhausted, Ordering::Relaxed);
        let [data, planned] = [&shared.apply.data_bytes, &shared.apply.planned_bound]
            .map(|bytes| bytes.load(Ordering::Relaxed) as u64);
        self.data_cap.reclaiming_bytes = shared.apply.reclaiming_bytes();
        self.data_cap.adjust(&self.pressure, data, planned, now_ms);
        shared.raft.memory_headroom.store(self.pressure.headroom(), Ordering::Relaxed);
        if self.pressure.is_short() && now_ms >= self.next_return_ms {
            self.next_return_ms = now_ms + IDLE_MS;
            shared.raft.memory_returns.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Detects that the log has stopped changing.
#[derive(Default)]
struct Idleness {
    /// The last index and the size of the log at the previous tick.
    log: (Index, usize),
    since_ms: Millis,
    is_due: bool,
}

impl Idleness {
    /// Returns true once in each idle period.
    fn has_begun(&mut self, last_index: Index, log_bytes: usize, now_ms: Millis) -> bool {
        let log = (last_index, log_bytes);
        if log != self.log {
            *self = Self { log, since_ms: now_ms, is_due: true };
        }
        let begins = self.is_due && now_ms >= self.since_ms + IDLE_MS;
        self.is_due &= !begins;
        begins
    }
}

#[test]
fn memory_is_returned_once_in_each_idle_period() {
    let mut idleness = Idleness::default();
    let mut seen = Vec::new();
    for (at_ms, index, bytes) in [
        (0, 1, 10),
        (1000, 2, 20),
        (2999, 2, 20),
        (3000, 2, 20),
        (9000, 2, 20),
        // A log that shrinks by compaction is not idle.
        (9500, 2, 0),
        (11_500, 2, 0),
        (20_000, 2, 0),
    ] {
        if idleness.has_begun(Index(index), bytes, at_ms) {
            seen.push(at_ms);
        }
    }
    assert_eq!(seen, [3000, 11_500]);
}
