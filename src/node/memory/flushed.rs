//! Keeps the tables of flushed databases for a while, so that a flush can be undone.
//!
//! They belong to no pool. The [gauge](super::gauge) counts them as free, so every decision about
//! memory is made as if they were gone. In return they are [freed early](super::expendable):
//! whichever thread needs their memory frees that much at once, and the apply role frees the rest.
//!
//! A flush detaches a database's table, which is then an exact snapshot that cost no copy. The
//! engine hands it over once the flush can no longer be rolled back. A download holds only weak
//! references, and is aborted if the tables are freed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Expendable, Ledger, gauge};
use crate::engine::export::rdb::flush::SavedFlush;
use crate::engine::keyspace::{FlushFacts, FlushedTable, Keyspace, ReleasedTable};
use crate::engine::state::flushes::FlushKind;
use crate::numbers::Millis;
use crate::shard::SlotSet;

/// Long enough for a person to react.
pub(crate) const KEPT_MS: Millis = 3_600_000;

const KEPT_PER_DATABASE_MAX: usize = 4;

/// What a node keeps without being asked to may take this share of its limit, as a divisor.
const UNPLANNED_SHARE: u64 = 8;
const UNPLANNED_BYTES_MAX: u64 = 1 << 30;

/// The tables and the data may exceed `maxmemory` by this share, as a divisor. Otherwise the first
/// write after the flush of a full store would end its undo.
const OVERSHOOT_SHARE: usize = 16;

/// Small tables can be flushed faster than the apply role would free them.
const FREED_AT_ONCE_BYTES: usize = 64 << 10;

/// The most that the automatic snapshot may take, and that the process may grow for flushed tables.
pub(crate) fn unplanned_bytes_max(ledger: &Ledger) -> usize {
    (ledger.pools().limit() / UNPLANNED_SHARE).min(UNPLANNED_BYTES_MAX) as usize
}

#[derive(Default)]
pub(crate) struct FlushedData {
    store: Mutex<Store>,
    /// Whether the store has anything to keep, free or purge. Hot paths check only this.
    is_active: AtomicBool,
}

#[derive(Default)]
struct Store {
    /// Oldest first.
    kept: Vec<Kept>,
    released: Vec<ReleasedTable>,
    spare: gauge::Spare,
    /// The bytes that have been freed since the apply role last purged its heap.
    unpurged: usize,
    /// The last entry that flushed each database.
    last_indexes: BTreeMap<u8, u64>,
}

struct Kept {
    table: FlushedTable,
    listing: Listing,
    /// Those of the shard at the flush.
    slots: Option<SlotSet>,
    /// The size of all data, and of the process, just before the flush.
    data_bytes: usize,
    process_bytes: u64,
    /// A snapshot iterator needs it, so its memory is not spare.
    is_pinned: bool,
    /// Set at the first tick.
    until_ms: Option<Millis>,
}

#[derive(Clone, Copy)]
pub(crate) struct Listing {
    pub(crate) facts: FlushFacts,
    /// The tables of its log entry, including those that have been freed.
    pub(crate) tables: usize,
    /// Whether that entry has flushed all databases.
    is_flushall: bool,
}

impl Listing {
    pub(crate) fn kind(&self) -> FlushKind {
        match (self.facts.is_restoring, self.is_flushall) {
            (true, _) => FlushKind::Restoring,
            (false, true) => FlushKind::All,
            (false, false) => FlushKind::Database,
        }
    }
}

impl FlushedData {
    fn lock(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the gauge after a change.
    fn publish(&self, store: &mut Store) {
        let kept = store.kept.iter().filter(|it| !it.is_pinned).map(|it| it.table.facts.bytes);
        store.spare.set(kept.chain(store.released.iter().map(ReleasedTable::bytes)).sum());
        let is_active = !store.kept.is_empty() || !store.released.is_empty() || store.unpurged > 0;
        self.is_active.store(is_active, Relaxed);
    }

    /// The keyspace's [sink](Keyspace::set_flush_sink).
    pub(crate) fn add(
        &self,
        (keyspace, ledger): (&Keyspace, &Ledger),
        database: u8,
        table: Option<(FlushedTable, Option<SlotSet>)>,
    ) {
        let (store, index) = (&mut *self.lock(), keyspace.entry_index());
        store.last_indexes.insert(database, index);
        if let Some((table, slots)) = table {
            let siblings = || store.kept.iter().filter(|it| it.table.facts.index == index);
            let bytes = siblings().map(|it| it.table.facts.bytes).sum::<usize>();
            let others = siblings().filter(|it| it.table.facts.database != database).count();
            let tables = siblings().map(|it| it.listing.tables).fold(others + 1, usize::max);
            store.kept.push(Kept {
                listing: Listing { facts: table.facts, tables, is_flushall: false },
                slots,
                data_bytes: keyspace.memory() + bytes + table.facts.bytes,
                process_bytes: ledger.in_use(),
                is_pinned: table.is_shared(),
                until_ms: None,
                table,
            });
            store.of_entry(index).for_each(|it| it.listing.tables = tables);
            store.limit_count(database);
            self.publish(store);
        }
        if keyspace.numbers().all(|it| store.last_indexes.get(&it) == Some(&index)) {
            store.of_entry(index).for_each(|it| it.listing.is_flushall = true);
        }
    }

    /// Applies the limits on time and growth. Only the apply role may call it.
    #[inline]
    pub(crate) fn tick(
        &self,
        keyspace: &Keyspace,
        ledger: &Ledger,
        is_enabled: bool,
        now_ms: Millis,
    ) {
        if self.is_active.load(Relaxed) {
            self.enforce(keyspace, ledger, is_enabled, now_ms);
            self.give_way(ledger, 0);
        }
    }

    #[cold]
    fn enforce(&self, keyspace: &Keyspace, ledger: &Ledger, is_enabled: bool, now_ms: Millis) {
        let store = &mut *self.lock();
        for position in (0..store.kept.len()).rev() {
            let kept = &mut store.kept[position];
            kept.is_pinned = kept.table.is_shared();
            if !is_enabled || now_ms >= *kept.until_ms.get_or_insert(now_ms + KEPT_MS) {
                store.release(position);
            }
        }
        while store.has_outgrown(keyspace, ledger) && store.release_least_valuable() {}
        // Memory that another thread frees returns to the system only through its owner.
        let is_most = store.released.is_empty() && store.unpurged > keyspace.memory();
        if is_most || store.unpurged as u64 >= ledger.pools().step() {
            gauge::purge_and_measure();
            store.unpurged = 0;
        } else if store.released.is_empty() {
            store.unpurged = 0;
        }
        self.publish(store);
    }

    /// Frees as much as is in the way of `bytes` more.
    pub(super) fn give_way(&self, ledger: &Ledger, bytes: usize) {
        let store = self.is_active.load(Relaxed).then(|| self.store.try_lock());
        let Some(Ok(mut store)) = store else { return };
        let before = store.kept.iter().map(|it| it.process_bytes).max().unwrap_or(0);
        let held = store.spare.bytes() as usize;
        let fits = || held < ledger.kept_below(Expendable::FlushedData(before), held, bytes);
        if fits() || store.kept.is_empty() && store.released.is_empty() {
            return;
        }
        if !store.kept.is_empty() {
            gauge::purge_and_measure();
        }
        while !fits() && (store.free_some() || store.release_least_valuable()) {}
        self.publish(&mut store);
    }

    /// Frees a part of the tables that are no longer kept. Returns whether there were any.
    #[inline]
    pub(crate) fn free_some(&self) -> bool {
        self.is_active.load(Relaxed) && {
            let store = &mut *self.lock();
            let has_freed = store.free_some();
            if has_freed {
                self.publish(store);
            }
            has_freed
        }
    }

    pub(crate) fn release_all(&self) {
        let store = &mut *self.lock();
        while store.release_least_valuable() {}
        self.publish(store);
    }

    /// Newest first.
    pub(crate) fn list(&self) -> Vec<Listing> {
        self.lock().kept.iter().rev().map(|it| it.listing).collect()
    }

    pub(crate) fn is_flushed_after(&self, database: u8, index: u64) -> bool {
        self.lock().last_indexes.get(&database).is_some_and(|last| *last > index)
    }

    /// The tables that the entry at `index` has flushed, if any are left.
    pub(crate) fn open(&self, index: u64) -> Option<SavedFlush> {
        let store = &mut *self.lock();
        let first = store.of_entry(index).next()?;
        let (slots, is_flushall) = (first.slots.clone(), first.listing.is_flushall);
        let tables = store.of_entry(index).map(|it| it.table.reader()).collect();
        Some(SavedFlush { tables, slots, includes_others: !is_flushall })
    }
}

impl Store {
    fn of_entry(&mut self, index: u64) -> impl Iterator<Item = &mut Kept> {
        self.kept.iter_mut().filter(move |it| it.table.facts.index == index)
    }

    /// Drops the smallest earlier table, so that flushing the few keys written since a mistake does
    /// not displace that mistake. An index and a database must also identify one table.
    fn limit_count(&mut self, database: u8) {
        let facts = self.kept.iter().map(|it| it.table.facts).enumerate();
        let own = Vec::from_iter(facts.filter(|(_, it)| it.database == database));
        let candidates = match &own[..] {
            [.., (_, a), (_, b)] if a.index == b.index => &own[own.len() - 2..],
            [earlier @ .., _] if earlier.len() >= KEPT_PER_DATABASE_MAX => earlier,
            _ => return,
        };
        let least = candidates.iter().min_by_key(|(_, it)| (!it.is_restoring, it.counts.keys));
        if let Some((position, _)) = least {
            self.release(*position);
        }
    }

    /// The tables may keep the memory that they had, but new data must soon reuse it.
    fn has_outgrown(&self, keyspace: &Keyspace, ledger: &Ledger) -> bool {
        let had = self.kept.iter().map(|it| it.data_bytes).max().unwrap_or(0);
        let cap = keyspace.maxmemory().map(|it| it.saturating_add(it / OVERSHOOT_SHARE));
        let limit = (had + unplanned_bytes_max(ledger)).min(cap.unwrap_or(usize::MAX)).max(had);
        let kept: usize = self.kept.iter().map(|it| it.table.facts.bytes).sum();
        kept + keyspace.memory() > limit
    }

    /// What an undo has flushed goes first, since that undo may have to be repeated. Next is a
    /// cache's table, and then the oldest. Returns false if none is kept.
    fn release_least_valuable(&mut self) -> bool {
        let facts = self.kept.iter().map(|it| it.table.facts).enumerate();
        let least = facts.min_by_key(|(_, it)| (!it.is_restoring, !it.is_evictable));
        least.map(|(position, _)| self.release(position)).is_some()
    }

    fn release(&mut self, position: usize) {
        let table = self.kept.remove(position).table.release();
        self.released.extend(table.filter(|it| it.bytes() > FREED_AT_ONCE_BYTES));
    }

    fn free_some(&mut self) -> bool {
        let Some(table) = self.released.last_mut() else { return false };
        let (before, has_more) = (table.bytes(), table.free_some());
        self.unpurged += before - table.bytes();
        if !has_more {
            self.released.pop();
        }
        true
    }
}
