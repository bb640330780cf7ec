//! Swaps, flushes and defragments whole databases.

use crate::engine::base::defrag::Defrag;
use crate::engine::keyspace::{Database, Keyspace, table};

/// A flushed database up to this size is freed at once.
const FREED_AT_ONCE_BYTES: usize = 64 << 10;

/// How far a sweep has come. It stays valid however the keyspace changes.
#[derive(Debug, Default)]
pub(crate) struct DefragCursor {
    database: usize,
    in_table: table::DefragCursor,
}

impl Keyspace {
    /// The numbers of all databases that may hold keys.
    #[inline]
    pub fn numbers(&self) -> impl Iterator<Item = u8> + use<> {
        self.databases.numbers()
    }

    #[inline]
    pub(crate) fn has_database(&self, database: u8) -> bool {
        usize::from(database) < self.databases.len()
    }

    /// Exchanges all keys of two databases.
    pub(crate) fn swap(&mut self, first: u8, second: u8) {
        if first == second {
            return;
        }
        self.change_all();
        self.touch_swapped(first, second);
        if let Some(effects) = self.effects() {
            effects.write_swap(first, second);
        }
        if self.undo.is_on {
            self.save_swap(first, second);
        }
        self.exchange(first, second);
    }

    pub(super) fn exchange(&mut self, first: u8, second: u8) {
        self.settle();
        self.databases.swap(first.into(), second.into());
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            snapshot_iter.swap(first, second);
        }
    }

    pub(crate) fn flush(&mut self, database: u8) {
        self.announce_flush(database);
        self.settle();
        let home = &mut self.databases[database];
        let flushed = std::mem::take(home);
        if flushed.table.counts_slots() {
            home.table.count_slots();
        }
        self.account.forget(flushed.size);
        match self.undo.is_on {
            true => self.save_flushed(database, flushed),
            false => self.free_lazily(database, database, flushed),
        }
        self.databases.find_fields_due();
    }

    /// Tells interested clients and Redis replicas that a database is about to be flushed.
    pub(super) fn announce_flush(&mut self, database: u8) {
        self.change_all();
        self.touch_present(database);
        if !self.is_empty(database) {
            self.effects().into_iter().for_each(|effects| effects.write_flush(database));
            let affected = self.migration_effects().filter(|effects| !effects.excludes(database));
            affected.into_iter().for_each(|effects| effects.lose());
        }
    }

    /// Queues the keys of a flushed database for lazy freeing, once the snapshot iterator no longer
    /// needs them, unless the node [keeps them](Self::offer_flushed).
    pub(super) fn free_lazily(&mut self, database: u8, flushed_as: u8, flushed: Database) {
        let Some(flushed) = self.offer_flushed(database, flushed_as, flushed) else { return };
        let mut table = Some(flushed.table.into());
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            table = table.and_then(|table| snapshot_iter.flush(database, table));
        }
        // Small tables can be flushed faster than the queue would free them.
        if flushed.size > FREED_AT_ONCE_BYTES {
            self.lazy_free.add_flushed(table, flushed.size);
        }
    }

    /// Discards all keys. Unlike FLUSHALL, it leaves the node nothing to keep.
    pub(crate) fn flush_all(&mut self) {
        let sink = self.flush_sink.take();
        self.numbers().for_each(|database| self.flush(database));
        self.flush_sink = sink;
    }

    /// Continues a sweep until the budget is spent. At the end of the sweep, resets the cursor and
    /// returns true.
    pub(crate) fn defragment(
        &mut self,
        cursor: &mut DefragCursor,
        defrag: &mut Defrag<'_>,
    ) -> bool {
        while let Some(home) = self.databases.get_mut(cursor.database) {
            if !home.table.defragment(&mut cursor.in_table, defrag) {
                return false;
            }
            *cursor = DefragCursor { database: cursor.database + 1, ..DefragCursor::default() };
        }
        *cursor = DefragCursor::default();
        true
    }
}
