//! The databases of a keyspace: their key tables, and the index of field deadlines.
//!
//! A cluster learns its database count just after bootstrap, and uses the default until then. The
//! keyspace therefore never shrinks below the default: clients may already be watching or blocked
//! on keys in those databases.

use super::Hasher;
use super::table::Table;
use crate::numbers::Millis;
use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut, Index, IndexMut};

pub(crate) use crate::engine::base::settings::DATABASES_MAX;

pub(crate) const DATABASES_DEFAULT: usize = 16;

/// Converts `number` to a database index, if it is below `count`.
pub(crate) fn database_among(number: impl TryInto<u8>, count: usize) -> Option<u8> {
    number.try_into().ok().filter(|database| usize::from(*database) < count)
}

/// The value of [`Databases::fields_due_ms`] when no field has a TTL.
pub(super) const NEVER: Millis = Millis::MAX;

#[derive(Default)]
pub(super) struct Database {
    pub(crate) table: Table,
    /// The earliest field or member deadline of each hash or set that has any, with its key hash.
    pub(crate) field_deadlines: BTreeSet<(Millis, u64)>,
    /// The size of all entries except the open one.
    pub(crate) size: usize,
}

/// Indexed by database number.
pub(super) struct Databases {
    all: Vec<Database>,
    /// The earliest deadline of any hash field or set member.
    pub(crate) fields_due_ms: Millis,
}

impl Default for Databases {
    fn default() -> Self {
        let all = (0..DATABASES_DEFAULT).map(|_| Database::default()).collect();
        Self { all, fields_due_ms: NEVER }
    }
}

impl Deref for Databases {
    type Target = [Database];

    #[inline]
    fn deref(&self) -> &[Database] {
        &self.all
    }
}

impl DerefMut for Databases {
    #[inline]
    fn deref_mut(&mut self) -> &mut [Database] {
        &mut self.all
    }
}

impl Index<u8> for Databases {
    type Output = Database;

    #[inline(always)]
    fn index(&self, number: u8) -> &Database {
        &self.all[usize::from(number)]
    }
}

impl IndexMut<u8> for Databases {
    #[inline(always)]
    fn index_mut(&mut self, number: u8) -> &mut Database {
        &mut self.all[usize::from(number)]
    }
}

impl Databases {
    #[inline]
    pub(crate) fn numbers(&self) -> impl Iterator<Item = u8> + use<> {
        (0..self.len()).map(|number| number as u8)
    }

    /// Precondition: `count` is at most [`DATABASES_MAX`].
    pub(crate) fn grow_to(&mut self, count: usize) {
        self.all.resize_with(count.max(self.all.len()), Database::default);
    }

    /// The number of keys in all databases.
    pub(crate) fn key_count(&self) -> usize {
        self.iter().map(|database| database.table.len()).sum()
    }

    pub(crate) fn relist_fields(
        &mut self,
        hasher: &Hasher,
        database: u8,
        hash: u64,
        old: Millis,
        new: Millis,
    ) {
        let home = &mut self[database];
        if old != 0 {
            let is_shared = home
                .table
                .with_hash(hash)
                .any(|entry| entry.value.field_deadline() == old && hasher.hash(entry.key) == hash);
            if !is_shared {
                home.field_deadlines.remove(&(old, hash));
            }
        }
        if new != 0 {
            home.field_deadlines.insert((new, hash));
            self.fields_due_ms = self.fields_due_ms.min(new);
        }
        if old == self.fields_due_ms {
            self.find_fields_due();
        }
    }

    /// Recomputes when the next field expires.
    pub(crate) fn find_fields_due(&mut self) {
        self.fields_due_ms = self.earliest_fields().map_or(NEVER, |(at_ms, ..)| at_ms);
    }

    pub(crate) fn earliest_fields(&self) -> Option<(Millis, u8, u64)> {
        self.numbers()
            .filter_map(|database| {
                let first = self[database].field_deadlines.first();
                first.map(|&(at_ms, hash)| (at_ms, database, hash))
            })
            .min()
    }

    pub(crate) fn earliest(&self) -> Option<(Millis, u8)> {
        let first = |number: u8| self[number].table.first_deadline();
        self.numbers().filter_map(|database| Some((first(database)?, database))).min()
    }

    /// While expired keys are kept, the time at which the next key or field becomes hidden from
    /// reads. The log clock must advance for that too.
    #[cold]
    pub(crate) fn next_hidden(&self, clock_ms: Millis) -> Option<Millis> {
        let next = |database: &Database| database.table.next_deadline_after(clock_ms);
        let keys = self.iter().filter_map(next);
        let is_ahead = |ms: &Millis| *ms != NEVER && *ms > clock_ms;
        keys.chain(Some(self.fields_due_ms).filter(is_ahead)).min()
    }
}
