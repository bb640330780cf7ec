//! Frees the memory that a node can do without, for whatever cannot wait. Clients can, so they ask
//! the [rule](super::rule) instead.
//!
//! As the process grows, it frees these, in this order:
//!
//! 1. The automatic snapshot, once memory is no longer plentiful.
//! 2. Flushed data, before it would be in anyone's way. It can therefore count as free.
//! 3. What a pool can do without, once that pool runs out of room. A pool may keep its own size
//!    until memory is almost exhausted, so that a full node still has a log and compiled scripts.
//!    - Clients: spare buffers, as the first remedy of the rule.
//!    - Replication: more and more of the log, then the snapshot of a configured interval, and at
//!      last the receipts of remote sessions. While an entry waits for memory, also the attachments
//!      of writes that are not in the log.
//!    - Scratch: compiled scripts and other caches.
//!
//! Freed memory is returned to the system first, in case that is enough. [`Ledger::make_room`]
//! frees snapshots, flushed data and receipts at once, on any thread. Only their own roles can free
//! the rest, so those check every few milliseconds.

use super::{Ledger, gauge};
use crate::engine::base::pools::Pool;

/// A configured snapshot and receipts leave this share of the replication pool free, as a divisor.
const FREE_SHARE_MIN: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expendable {
    AutomaticSnapshot,
    /// With the size of the process before the flush.
    FlushedData(u64),
    Log,
    ConfiguredSnapshot,
    Receipts,
    Caches,
}

/// What an allocation must stay within.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    /// The room of this pool. It is for optional work, so nothing is freed for it.
    Pool(Pool),
    /// This size of the process.
    Process(u64),
    /// The same for a caller that fails otherwise, so purges have no rate limit, and receipts may
    /// shrink below their share of the pool.
    Hard(u64),
    /// A hard bound at the most that is safe.
    Limit,
}

impl Ledger {
    /// Frees expendable memory for `bytes` more, and returns whether they fit. It waits for no
    /// lock.
    pub(crate) fn make_room(&self, bytes: usize, bound: Bound) -> bool {
        let threshold = match bound {
            Bound::Pool(pool) => return holds_after_purge(|| bytes <= self.room(pool)),
            Bound::Process(threshold) | Bound::Hard(threshold) => threshold,
            Bound::Limit => {
                return self.make_room(bytes, Bound::Hard(self.pools().disconnect_above()));
            }
        };
        self.free_unplanned(bytes);
        let fits = || self.in_use().saturating_add(bytes as u64) <= threshold;
        let missing = if holds_after_purge(fits) { 0 } else { bytes };
        self.kept_snapshot.give_way(self, Expendable::ConfiguredSnapshot, missing);
        if !fits() {
            self.receipts.give_way(self, bytes);
        }
        if matches!(bound, Bound::Hard(_)) && !fits() {
            gauge::purge_and_measure();
            let excess = self.in_use().saturating_add(bytes as u64).saturating_sub(threshold);
            let kept_min = self.pools().receipts();
            self.receipts
                .shrink(|held| held.checked_sub(excess as usize).filter(|it| *it >= kept_min));
        }
        fits()
    }

    /// Frees what no operator has asked for. It logs nothing, so the allocator's hook can call it.
    pub(super) fn free_unplanned(&self, bytes: usize) {
        self.kept_snapshot.give_way(self, Expendable::AutomaticSnapshot, bytes);
        self.flushed.give_way(self, bytes);
    }

    /// Whether the owner of `held` bytes must free them, before the process takes `bytes` more.
    pub(crate) fn must_free(&self, kind: Expendable, held: usize, bytes: usize) -> bool {
        !holds_after_purge(|| held < self.kept_below(kind, held, bytes))
    }

    /// The size below which `kind` may stay, if it has `held` bytes, and the process is about to
    /// take `bytes` more.
    pub(crate) fn kept_below(&self, kind: Expendable, held: usize, bytes: usize) -> usize {
        let (pools, bytes) = (self.pools(), bytes as u64);
        let in_process = |threshold: u64| {
            let taken = self.in_use_with_spare().saturating_add(bytes);
            threshold.saturating_add(held as u64).saturating_sub(taken) as usize
        };
        let in_pool = |pool, borrow_below: u64| {
            let allowance = self.allowance(pool, borrow_below.saturating_sub(bytes));
            held.saturating_add(allowance).saturating_sub(self.used(pool))
        };
        match kind {
            Expendable::AutomaticSnapshot => {
                in_process(pools.lend_below() / 4 * 3).min(self.unused_maxmemory())
            }
            // A full store is above the usual threshold. It may stay there, and send a download.
            Expendable::FlushedData(before) => in_process(
                (before + 2 * pools.step()).clamp(pools.lend_below(), pools.shed_above()),
            ),
            // The last third lets the rest of the pool grow until the log has made way.
            Expendable::Log => (in_pool(Pool::Replication, pools.lend_below()).max(held) / 3 * 2)
                .max(pools.transfer_floor()),
            Expendable::ConfiguredSnapshot => in_pool(Pool::Replication, pools.lend_below())
                .saturating_sub(pools.size(Pool::Replication) as usize / FREE_SHARE_MIN),
            Expendable::Receipts => self
                .kept_below(Expendable::ConfiguredSnapshot, held, bytes as usize)
                .max(pools.receipts()),
            Expendable::Caches => in_pool(Pool::Scratch, pools.reclaim_above()),
        }
    }
}

pub(super) fn holds_after_purge(condition: impl Fn() -> bool) -> bool {
    condition() || gauge::purge() && condition()
}
