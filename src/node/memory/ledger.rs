//! Who holds the node's memory, and how much more each [`Pool`] may take.
//!
//! Whatever can grow holds a [`Charge`]. A pool may exceed its size while the process has memory to
//! spare, and must give back its [excess](Ledger::excess) when that ends. The answers depend on
//! what the process really uses, so they hold even if some memory has no owner. They differ between
//! nodes, and must never decide the result of a log entry.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use super::flushed::FlushedData;
use super::kept_snapshot::KeptSnapshot;
use super::rule::{KEPT_SHARE, Usage};
use super::spilled::SpilledReceipts;
use super::{Limits, MemoryLimit, Source, Stage, gauge};
use crate::engine::base::pools::{Pool, Pools};

/// The pools that borrow free memory, and give it back when it is needed.
pub(crate) const TRANSIENT_POOLS: [Pool; 2] = [Pool::Clients, Pool::Replication];

pub(crate) struct Ledger {
    pub(crate) flushed: Arc<FlushedData>,
    pub(crate) kept_snapshot: KeptSnapshot,
    pub(crate) receipts: SpilledReceipts,
    limits: Mutex<Limits>,
    /// A copy of [`Limits::usable`] that needs no lock.
    usable: AtomicU64,
    is_dense: AtomicBool,
    /// What the running request is about to allocate. No pool may borrow it.
    wanted: AtomicU64,
    used: [Arc<AtomicUsize>; Pool::ALL.len()],
    /// What the data leaves of `maxmemory`.
    unused_maxmemory: AtomicUsize,
    in_use: fn() -> u64,
    spare: fn() -> u64,
}

impl Ledger {
    pub(crate) fn new(limit: u64) -> Arc<Self> {
        Self::with_gauges(limit, gauge::in_use, gauge::spare_bytes)
    }

    /// `in_use` returns the memory that the process uses.
    #[cfg(test)]
    pub(crate) fn with_gauge(limit: u64, in_use: fn() -> u64) -> Arc<Self> {
        Self::with_gauges(limit, in_use, || 0)
    }

    pub(super) fn with_gauges(limit: u64, in_use: fn() -> u64, spare: fn() -> u64) -> Arc<Self> {
        let limits = Limits::of(MemoryLimit { bytes: limit, source: Source::Machine }).into();
        let used: [Arc<AtomicUsize>; Pool::ALL.len()] = Default::default();
        let total = Arc::clone(&used[Pool::Replication as usize]);
        Arc::new(Self {
            flushed: Arc::default(),
            kept_snapshot: KeptSnapshot::default(),
            receipts: SpilledReceipts::new(Charge { total, bytes: 0 }),
            limits,
            usable: limit.into(),
            is_dense: false.into(),
            wanted: 0.into(),
            used,
            unused_maxmemory: usize::MAX.into(),
            in_use,
            spare,
        })
    }

    pub(crate) fn limits(&self) -> Limits {
        *self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_limits(&self, limits: Limits) {
        *self.limits.lock().unwrap_or_else(PoisonError::into_inner) = limits;
        self.usable.store(limits.usable, Relaxed);
    }

    pub(crate) fn set_wanted(&self, bytes: u64) {
        self.wanted.store(bytes, Relaxed);
    }

    pub(crate) fn wanted(&self) -> usize {
        self.wanted.load(Relaxed) as usize
    }

    pub(crate) fn set_unused_maxmemory(&self, bytes: usize) {
        self.unused_maxmemory.store(bytes, Relaxed);
    }

    pub(super) fn unused_maxmemory(&self) -> usize {
        self.unused_maxmemory.load(Relaxed)
    }

    pub(crate) fn set_dense(&self, is_dense: bool) {
        self.is_dense.store(is_dense, Relaxed);
    }

    #[inline]
    pub(crate) fn pools(&self) -> Pools {
        Pools::of(self.usable.load(Relaxed)).dense(self.is_dense.load(Relaxed))
    }

    /// The memory that the process uses.
    pub(crate) fn in_use(&self) -> u64 {
        (self.in_use)()
    }

    /// The same with the flushed data, which otherwise counts as free.
    pub(super) fn in_use_with_spare(&self) -> u64 {
        (self.in_use)() + (self.spare)()
    }

    /// The stage that the process would be in with `bytes` more.
    #[inline]
    pub(crate) fn stage_with(&self, bytes: u64) -> Stage {
        Stage::of(self.pools(), (self.in_use)() + bytes, 0)
    }

    /// An empty charge to `pool`.
    pub(crate) fn charge(&self, pool: Pool) -> Charge {
        Charge { total: Arc::clone(&self.used[pool as usize]), bytes: 0 }
    }

    pub(crate) fn used(&self, pool: Pool) -> usize {
        self.used[pool as usize].load(Relaxed)
    }

    /// The bytes that the node can get back without losing data.
    pub(crate) fn transient(&self) -> u64 {
        TRANSIENT_POOLS.into_iter().map(|pool| self.used(pool) as u64).sum()
    }

    /// The allocator's live bytes that no pool accounts for.
    pub(crate) fn unaccounted(&self) -> u64 {
        gauge::needed_bytes().saturating_sub(Pool::ALL.map(|it| self.used(it) as u64).iter().sum())
    }

    /// The bytes that `pool` may still allocate.
    pub(crate) fn room(&self, pool: Pool) -> usize {
        self.allowance(pool, self.pools().lend_below()).saturating_sub(self.used(pool))
    }

    /// The input of the [rule](super::rule), with `promised` bytes for clients that are not
    /// allocated yet, and `uncharged` ones that are.
    #[inline]
    pub(crate) fn usage(&self, promised: usize, uncharged: usize) -> Usage {
        let used = (self.in_use)() as usize + self.wanted() + promised;
        let clients = self.used(Pool::Clients) + promised + uncharged;
        Usage::new(self.pools(), used, clients, self.used(Pool::Replication))
    }

    /// What `pool` holds beyond its size.
    pub(crate) fn borrowed(&self, pool: Pool) -> u64 {
        (self.used(pool) as u64).saturating_sub(self.pools().size(pool))
    }

    /// The bytes that `pool` must free now.
    pub(crate) fn excess(&self, pool: Pool) -> usize {
        let excess =
            || self.used(pool).saturating_sub(self.allowance(pool, self.pools().reclaim_above()));
        match excess() {
            1.. if gauge::purge() => excess(),
            bytes => bytes,
        }
    }

    /// What the process can take for a short time, before [`Self::must_shed`] comes near.
    pub(crate) fn headroom(&self) -> usize {
        let pools = self.pools();
        pools.shed_above().saturating_sub((self.in_use)() + 2 * pools.step()) as usize
    }

    /// Whether background work may take `bytes` of working memory for a moment.
    pub(crate) fn can_spare(&self, bytes: usize) -> bool {
        self.room(Pool::Scratch) >= bytes || self.headroom() >= 2 * bytes
    }

    /// Whether `pool` must free its excess even at the cost of work in progress, because memory is
    /// about to be exhausted.
    pub(crate) fn must_shed(&self, pool: Pool) -> bool {
        let imminent = self.wanted.load(Relaxed) + self.pools().step();
        self.excess(pool) > 0 && self.stage_with(imminent) >= Stage::Exhausted
    }

    /// What `pool` may hold, if it may borrow until the process uses `borrow_below`.
    pub(super) fn allowance(&self, pool: Pool, borrow_below: u64) -> usize {
        let others = (self.in_use)().saturating_sub(self.used(pool) as u64);
        let left_below = |threshold: u64| threshold.saturating_sub(others) as usize;
        let size = self.pools().size(pool) as usize;
        left_below(self.pools().shed_above())
            .clamp(size / KEPT_SHARE, size)
            .max(left_below(borrow_below.saturating_sub(self.wanted.load(Relaxed))))
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for pool in Pool::ALL {
            let (used, size) = (self.used(pool) >> 20, self.pools().size(pool) >> 20);
            write!(out, "{} {used} of {size} MB, ", pool.name())?;
        }
        write!(out, "unaccounted {} MB", self.unaccounted() >> 20)
    }
}

/// Bytes that count towards a pool until the charge is dropped. Each change is an atomic operation
/// on a shared counter, so hot paths keep a sum of their own and set it once per pass.
#[derive(Debug)]
pub(crate) struct Charge {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub(crate) fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.total.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[test]
fn a_pool_borrows_free_memory_and_gives_it_back_under_pressure() {
    static IN_USE_MB: AtomicUsize = AtomicUsize::new(0);
    let ledger = Ledger::with_gauge(1 << 30, || (IN_USE_MB.load(Relaxed) as u64) << 20);
    assert_eq!(ledger.pools().size(Pool::Clients) >> 20, 64);
    let mut charge = ledger.charge(Pool::Clients);
    for (others, held, room, excess) in [
        (100, 0, 732, 0),
        (100, 740, 0, 0),
        (700, 200, 0, 52),
        (880, 10, 54, 0),
        (930, 64, 0, 34),
        (1020, 2, 6, 0),
    ] {
        IN_USE_MB.store(others + held, Relaxed);
        charge.set(held << 20);
        let found = (ledger.room(Pool::Clients) >> 20, ledger.excess(Pool::Clients) >> 20);
        assert_eq!(found, (room, excess), "{others}, {held}");
    }
    drop(charge);
    assert_eq!(ledger.used(Pool::Clients), 0);
}

#[test]
fn the_credit_of_clients_does_not_depend_on_whether_the_log_has_taken_its_pool() {
    static IN_USE_MB: AtomicUsize = AtomicUsize::new(0);
    let ledger = Ledger::with_gauge(1 << 30, || (IN_USE_MB.load(Relaxed) as u64) << 20);
    let mut log = ledger.charge(Pool::Replication);
    for (data, logged, credit) in [(600, 0, 136), (600, 96, 136), (600, 120, 112), (800, 0, 64)] {
        IN_USE_MB.store(data + logged, Relaxed);
        log.set(logged << 20);
        assert_eq!(ledger.usage(0, 0).room() >> 20, credit, "{data}, {logged}");
    }
}
