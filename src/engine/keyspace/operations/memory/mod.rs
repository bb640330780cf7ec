//! Memory accounting for `maxmemory`, and the TTL limits.
//!
//! An entry has two sizes. They depend only on replicated state, so all nodes agree on them.
//!
//! - The **footprint** is what it really takes, including the table, the rounding of the slabs and
//!   the allocator, and average spare capacity. `maxmemory` and the memory ceiling limit the total.
//! - The **logical size** is the basis of work costs. It is 64 bytes per entry, 24 for a TTL, the
//!   length of a key or string above 22 bytes, and the `bytes()` of a collection.
//!
//! Each write adjusts the total by the change in one entry's size. A caller can modify an entry
//! through a reference until its next keyspace call, so that entry is "open" and left out of the
//! total until then ([`Account::open`]). This costs one addition and one subtraction per write.

mod databases;
mod evict;
mod limit;
mod room;
mod shrinkage;
mod unevictable;

use self::limit::Limit;
pub(crate) use self::shrinkage::Shrinkage;
use self::unevictable::Census;
use crate::engine::base::settings::{Policy, SettingKey, Settings};
use crate::engine::keyspace::entry::elements_footprint;
use crate::engine::keyspace::table::Position;
use crate::engine::keyspace::{Change, Deadline, Keyspace};
use crate::engine::types::value::{Value, ValueRef};
use crate::numbers::Millis;

#[derive(Default)]
pub(in crate::engine) struct Account {
    /// The total size of all entries except the open one.
    size: usize,
    /// The entry that may be under modification. Its position is valid until [`Keyspace::settle`].
    open: Option<(u8, Position)>,
    scope: Scope,
    limit: Limit,
    ttl: TtlBounds,
    census: Census,
    /// Whether client writes are rejected.
    read_only: bool,
}

/// What may change in the open entry. The rest of it stays in the total.
#[derive(Clone, Copy, Default)]
pub(in crate::engine) enum Scope {
    #[default]
    Entry,
    /// Only the elements of a collection, whose size is much cheaper to find.
    Elements,
}

impl Scope {
    /// For a change that keeps the value's type. A string or compressed hash shares its record with
    /// its key.
    #[inline(always)]
    pub(crate) fn of(value: ValueRef<'_>) -> Self {
        match value {
            ValueRef::String(_) | ValueRef::CompressedHash(_) => Self::Entry,
            _ => Self::Elements,
        }
    }
}

impl Account {
    pub(crate) fn open_position(&self) -> Option<(u8, Position)> {
        self.open
    }

    /// The footprint of all entries except the open one.
    #[inline]
    pub(crate) fn counted(&self) -> usize {
        self.size
    }

    pub(crate) fn add(&mut self, size: usize) {
        self.size += size;
    }

    /// Subtracts the size of removed entries. Precondition: the account was settled before their
    /// removal.
    #[inline]
    pub(crate) fn forget(&mut self, size: usize) {
        self.size -= size;
    }
}

/// `default-ttl` and `max-ttl`. 0 means unset.
#[derive(Clone, Copy, Default)]
pub(super) struct TtlBounds {
    default_ms: Millis,
    max_ms: Millis,
}

impl Keyspace {
    /// Applies new settings.
    pub(crate) fn follow_settings(&mut self, settings: &Settings) {
        self.set_event_classes(settings.event_classes());
        self.configure_encodings(settings);
        self.databases.grow_to(settings.databases());
        self.count_slots();
        let policy = settings.policy();
        self.account.limit.rules.clone_from(&settings.database_rules);
        self.account.limit.configure(settings.amount(SettingKey::Maxmemory) as usize, policy);
        self.account.ttl = TtlBounds {
            default_ms: settings.amount(SettingKey::DefaultTtl),
            max_ms: settings.amount(SettingKey::MaxTtl),
        };
        self.compression.is_enabled = settings.number(SettingKey::CompressValues) != 0;
        self.sharing.is_enabled = policy != Policy::Noeviction && !policy.is_lrm();
        self.usage.follow_settings(settings, self.steps.log_time(self.clock_ms));
    }

    /// The size of what is open of an entry.
    fn size_at(&self, database: u8, position: Position) -> usize {
        let table = &self.databases[database].table;
        match self.account.scope {
            Scope::Entry => table.at(position).footprint(),
            Scope::Elements => elements_footprint(table.value(position)),
        }
    }

    /// The accounted size of all keys and values, which limits apply to.
    #[inline]
    pub fn memory(&self) -> usize {
        let mut size = self.account.size;
        if let Some((database, position)) = self.account.open {
            size += self.size_at(database, position);
        }
        size
    }

    /// Recomputes [`Keyspace::memory`] from scratch to verify it, and checks each database's share.
    #[cfg(test)]
    pub(crate) fn recount_memory(&self) -> usize {
        let recount = |database: u8| {
            let table = &self.databases[database].table;
            let compressed = || table.iter().filter_map(|it| it.value.compressed());
            let mut stats = crate::engine::keyspace::CompressionStats::default();
            table.dictionaries().add_to(&mut stats);
            if stats != Default::default() {
                let stored_bytes: usize = compressed().map(|it| it.stored.len()).sum();
                assert_eq!(
                    (stats.values, stats.stored_bytes),
                    (compressed().count(), stored_bytes)
                );
            }
            let bytes =
                stats.dictionary_bytes + table.iter().map(|it| it.footprint()).sum::<usize>();
            assert_eq!(self.memory_in(database), bytes, "database {database}");
            bytes
        };
        self.numbers().map(recount).sum()
    }

    /// Sets the TTL limits and returns the previous ones.
    pub(super) fn set_ttl_bounds(&mut self, bounds: TtlBounds) -> TtlBounds {
        std::mem::replace(&mut self.account.ttl, bounds)
    }

    /// Sets whether client writes are rejected.
    pub(crate) fn set_read_only(&mut self, read_only: bool) {
        self.account.read_only = read_only;
    }

    /// Whether client writes are rejected.
    #[inline]
    pub(crate) fn is_read_only(&self) -> bool {
        self.account.read_only
    }

    /// Adds the open entry back to the total. Must be called before any table is modified.
    #[inline(always)]
    pub(in crate::engine) fn settle(&mut self) {
        if self.account.open.is_some() {
            self.settle_open();
        }
    }

    fn settle_open(&mut self) {
        if let Some((database, position)) = self.account.open.take() {
            let size = self.size_at(database, position);
            self.databases[database].size += size;
            self.account.add(size);
        }
    }

    /// Opens an entry for modification: subtracts it from the total, and journals it for replicas.
    #[inline]
    pub(super) fn open(&mut self, database: u8, position: Position, change: Change, scope: Scope) {
        self.note(database, position, change);
        if self.undo.is_on {
            self.save(database, position, change);
        }
        self.settle();
        self.account.scope = scope;
        let size = self.size_at(database, position);
        self.databases[database].size -= size;
        self.account.forget(size);
        self.account.open = Some((database, position));
    }

    /// The value that may be under modification, unless it is a string inside its record.
    pub(super) fn open_value(&mut self) -> Option<&mut Value> {
        let (database, position) = self.account.open?;
        self.databases[database].table.object_mut(position)
    }

    /// Opens a newly created entry, which may be about to be modified.
    #[inline]
    pub(super) fn open_new(&mut self, database: u8, position: Position) {
        self.note(database, position, Change::Made);
        if self.undo.is_on {
            self.save(database, position, Change::Made);
        }
        self.account.scope = Scope::Entry;
        self.account.open = Some((database, position));
    }

    /// Applies the TTL limits to the deadline of a key that is being written.
    #[inline]
    pub(super) fn deadline_of_written(&self, old_ms: Millis, deadline: Deadline) -> Deadline {
        let TtlBounds { default_ms, max_ms } = self.account.ttl;
        if default_ms | max_ms == 0 {
            return deadline;
        }
        match deadline {
            Deadline::Clear => self.default_deadline(default_ms),
            // A key that predates the limits is treated as if it were written without a TTL.
            Deadline::Keep if old_ms == 0 => self.default_deadline(default_ms),
            Deadline::Keep => self.capped(deadline, old_ms),
            Deadline::At(at_ms) | Deadline::Absolute(at_ms) => self.capped(deadline, at_ms),
        }
    }

    /// Applies the TTL limits to a deadline set explicitly by EXPIRE, PERSIST or a similar command.
    pub(super) fn deadline_of_explicit(&self, deadline: Deadline) -> Deadline {
        match deadline {
            Deadline::Clear => self.default_deadline(0),
            Deadline::Keep => Deadline::Keep,
            Deadline::At(at_ms) | Deadline::Absolute(at_ms) => self.capped(deadline, at_ms),
        }
    }

    /// Whether new keys get a TTL automatically.
    #[inline]
    pub(super) fn bounds_deadlines(&self) -> bool {
        self.account.ttl.default_ms | self.account.ttl.max_ms != 0
    }

    fn default_deadline(&self, default_ms: Millis) -> Deadline {
        match (default_ms, self.account.ttl.max_ms) {
            (0, 0) => Deadline::Clear,
            (0, ttl_ms) => Deadline::At(self.clock_ms + ttl_ms),
            (ttl_ms, _) => Deadline::At(self.at_most(self.clock_ms + ttl_ms)),
        }
    }

    /// `deadline`, whose time is `at_ms`, or else the longest TTL that is allowed.
    fn capped(&self, deadline: Deadline, at_ms: Millis) -> Deadline {
        match self.at_most(at_ms) {
            latest_ms if latest_ms < at_ms => Deadline::At(latest_ms),
            _ => deadline,
        }
    }

    fn at_most(&self, at_ms: Millis) -> Millis {
        match self.account.ttl.max_ms {
            0 => at_ms,
            max_ms => at_ms.min(self.clock_ms + max_ms),
        }
    }
}

#[cfg(test)]
mod tests;
