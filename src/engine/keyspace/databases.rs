//! Whole-database operations: swapping, flushing, and sizing by the `databases` setting.
//!
//! A cluster learns its database count just after bootstrap, and uses the default until then. The
//! keyspace therefore never shrinks below the default: clients may already be watching or blocked
//! on keys in those databases.

use super::{Database, Keyspace};
pub use crate::engine::base::settings::DATABASES_MAX;

pub const DATABASES_DEFAULT: usize = 16;

/// A released alias of [`DATABASES_DEFAULT`].
pub const DATABASE_COUNT: u8 = DATABASES_DEFAULT as u8;

/// Converts `number` to a database index, if it is below `count`.
pub fn database_among(number: impl TryInto<u8>, count: usize) -> Option<u8> {
    number.try_into().ok().filter(|database| usize::from(*database) < count)
}

/// A flushed database up to this size is freed at once.
const FREED_AT_ONCE_BYTES: usize = 64 << 10;

impl Keyspace {
    /// The numbers of all databases that may hold keys.
    #[inline]
    pub fn numbers(&self) -> impl Iterator<Item = u8> + use<> {
        (0..self.databases.len()).map(|number| number as u8)
    }

    #[inline]
    pub fn has_database(&self, database: u8) -> bool {
        usize::from(database) < self.databases.len()
    }

    /// Exchanges all keys of two databases.
    pub fn swap(&mut self, first: u8, second: u8) {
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

    pub fn flush(&mut self, database: u8) {
        self.announce_flush(database);
        self.settle();
        let home = &mut self.databases[usize::from(database)];
        let flushed = std::mem::take(home);
        if flushed.table.counts_slots() {
            home.table.count_slots();
        }
        self.account.forget(flushed.size);
        match self.undo.is_on {
            true => self.save_flushed(database, flushed),
            false => self.free_lazily(database, flushed),
        }
        self.find_fields_due();
    }

    /// Tells interested clients and Redis replicas that a database is about to be flushed.
    pub(super) fn announce_flush(&mut self, database: u8) {
        self.change_all();
        self.touch_present(database);
        if !self.is_empty(database) {
            self.effects().into_iter().for_each(|effects| effects.write_flush(database));
            self.migration_effects().into_iter().for_each(|effects| effects.lose());
        }
    }

    /// Queues the keys of a flushed database for lazy freeing, once the snapshot iterator no longer
    /// needs them.
    pub(super) fn free_lazily(&mut self, database: u8, flushed: Database) {
        let mut table = Some(flushed.table.into());
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            table = table.and_then(|table| snapshot_iter.flush(database, table));
        }
        // Small tables can be flushed faster than the queue would free them.
        if flushed.size.footprint > FREED_AT_ONCE_BYTES {
            self.lazy_free.add_flushed(table, flushed.size.footprint);
        }
    }

    pub fn flush_all(&mut self) {
        self.numbers().for_each(|database| self.flush(database));
    }

    /// Precondition: `count` is at most [`DATABASES_MAX`].
    pub(super) fn provide_databases(&mut self, count: usize) {
        self.databases.resize_with(count.max(self.databases.len()), Database::default);
    }
}
