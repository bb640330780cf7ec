//! The account of memory, which `maxmemory` bounds, and the bounds of deadlines.
//!
//! The account is a function of the replicated state alone, equal on all nodes: the sum of what the
//! entries of all databases count. An entry counts
//!
//! - itself, with up to 22 bytes of key and 22 of a string: 64 bytes; a longer key or string: its
//!   length besides; a string that was changed in place: 24 more;
//! - a deadline: [`DEADLINE_BYTES`];
//! - a list: 2, 6 or 10 bytes and the element for each; a small set or sorted set the like;
//! - a small hash: 1 byte, and for each field 1 or 3 bytes with the lengths of field and value;
//! - a table of a set: 40 bytes a member, and the length of one over 22 bytes; of a hash: 48 a
//!   field, and the lengths of field and value; a sorted set: as told in its module;
//! - fields that expire: 88 each, and their lengths; a stream: its entries with 17 or so bytes
//!   each, its groups, consumers and pending entries.
//!
//! The overhead of the allocator and of half-empty tables is not counted: with small keys the
//! process holds up to twice as much.
//!
//! Each change adds the difference that it makes to one entry. A change through a reference ends
//! when the keyspace is asked for something else, so the entry that is being changed is left out
//! until then: [`Account::open`]. That costs an addition and a subtraction for each change.

use super::segment::Position;
use super::{Change, Deadline, Entry, Keyspace};
use crate::engine::ceiling::Ceiling;
use crate::engine::error::CommandError;
use crate::engine::settings::{Policy, SettingId, Settings};
use crate::limits::{EVICTION_SLACK_BYTES, EVICTION_SLACK_SHARE};
use crate::numbers::Millis;

/// Bytes that a deadline counts: it stands in the entry, and once in the order of deadlines.
pub(super) const DEADLINE_BYTES: usize = 24;

pub(super) struct Account {
    /// The sum over all entries but the open one.
    bytes: usize,
    /// The entry that may be changing. Its position stays valid until the keyspace settles.
    open: Option<(u8, Position)>,
    limit: Option<Limit>,
    ceiling: Ceiling,
    /// The lower of `limit` and the bound that `ceiling` sets: up to here no growth is refused.
    unchecked_bytes: usize,
    ttl: TtlBounds,
    /// Client writes are refused.
    read_only: bool,
}

impl Default for Account {
    fn default() -> Self {
        Self {
            bytes: 0,
            open: None,
            limit: None,
            ceiling: Ceiling::default(),
            unchecked_bytes: usize::MAX,
            ttl: TtlBounds::default(),
            read_only: false,
        }
    }
}

impl Account {
    pub fn open_position(&self) -> Option<(u8, Position)> {
        self.open
    }

    fn update_unchecked_bytes(&mut self) {
        let maxmemory = self.limit.map_or(usize::MAX, |limit| limit.bytes);
        self.unchecked_bytes = maxmemory.min(self.ceiling.data_bytes_max());
    }

    /// The sum over all entries but the open one.
    #[inline]
    pub fn counted(&self) -> usize {
        self.bytes
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Takes bytes of removed entries off the account. Precondition: settled before that.
    #[inline]
    pub fn forget(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }
}

/// `maxmemory`, where there is one.
#[derive(Clone, Copy)]
struct Limit {
    bytes: usize,
    policy: Policy,
}

/// `default-ttl` and `max-ttl`. 0: none.
#[derive(Clone, Copy, Default)]
pub(super) struct TtlBounds {
    default_ms: Millis,
    max_ms: Millis,
}

impl Keyspace {
    /// Takes over new settings.
    pub fn follow_settings(&mut self, settings: &Settings) {
        self.set_event_classes(settings.event_classes());
        self.configure_encodings(settings);
        self.provide_databases(settings.databases());
        let policy = settings.policy();
        let bytes = settings.unsigned(SettingId::Maxmemory) as usize;
        self.account.limit = (bytes > 0).then_some(Limit { bytes, policy });
        self.account.update_unchecked_bytes();
        self.account.ttl = TtlBounds {
            default_ms: settings.unsigned(SettingId::DefaultTtl),
            max_ms: settings.unsigned(SettingId::MaxTtl),
        };
        self.usage.set_counting(
            policy.is_lfu(),
            settings.unsigned(SettingId::LfuLogFactor),
            settings.unsigned(SettingId::LfuDecayTime),
        );
    }

    #[inline]
    pub fn ceiling(&self) -> &Ceiling {
        &self.account.ceiling
    }

    pub fn set_ceiling(&mut self, ceiling: Ceiling) {
        self.account.ceiling = ceiling;
        self.account.update_unchecked_bytes();
    }

    #[inline]
    pub(in crate::engine) fn maxmemory(&self) -> Option<usize> {
        self.account.limit.map(|limit| limit.bytes)
    }

    /// The account: the bytes that keys and values count.
    #[inline]
    pub fn memory(&self) -> usize {
        let open = self.account.open.map(|(database, position)| {
            self.databases[usize::from(database)].table.at(position).bytes()
        });
        self.account.bytes + open.unwrap_or(0)
    }

    /// The expected value of [`Keyspace::memory`], counted from scratch.
    #[cfg(test)]
    pub fn recount_memory(&self) -> usize {
        let tables = self.databases.iter().map(|database| &database.table);
        tables.flat_map(|table| table.iter()).map(super::Entry::bytes).sum()
    }

    /// Whether there is a limit and the account is above it.
    #[inline]
    pub fn is_over_limit(&self) -> bool {
        self.account.limit.is_some_and(|limit| self.memory() > limit.bytes)
    }

    /// By how much the account is above the limit.
    pub fn excess(&self) -> usize {
        self.account.limit.map_or(0, |limit| self.memory().saturating_sub(limit.bytes))
    }

    /// The policy that evicts keys while the account is above the limit; `None` if none are
    /// evicted.
    pub(super) fn eviction_policy(&self) -> Option<Policy> {
        let policy = self.account.limit?.policy;
        (policy != Policy::Noeviction).then_some(policy)
    }

    /// Whether commands that may take memory are refused: the account is above the limit, and
    /// either no key can be evicted, or writes outrun the evictions.
    #[inline]
    pub fn denies_growth(&self) -> bool {
        self.account.limit.is_some() && self.denies_growth_now()
    }

    /// Sets the bounds of deadlines; returns the former ones.
    pub(super) fn set_ttl_bounds(&mut self, bounds: TtlBounds) -> TtlBounds {
        std::mem::replace(&mut self.account.ttl, bounds)
    }

    /// Refuses client writes from here on, or takes them again.
    pub fn set_read_only(&mut self, read_only: bool) {
        self.account.read_only = read_only;
    }

    /// Whether client writes are refused.
    #[inline]
    pub fn is_read_only(&self) -> bool {
        self.account.read_only
    }

    /// Whether some commands are refused.
    #[inline]
    pub fn refuses_some(&self) -> bool {
        let Account { unchecked_bytes, read_only, .. } = self.account;
        read_only || (self.memory() > unchecked_bytes && self.growth_refusal().is_some())
    }

    /// The error for commands that may take memory, if they are refused.
    pub(in crate::engine) fn growth_refusal(&self) -> Option<CommandError> {
        if self.denies_growth() {
            return Some(CommandError::OutOfMemory);
        }
        (self.memory() > self.account.ceiling.data_bytes_max()).then_some(CommandError::AtCeiling)
    }

    fn denies_growth_now(&self) -> bool {
        let excess = self.excess();
        let Some(Limit { bytes, policy }) = self.account.limit.filter(|_| excess > 0) else {
            return false;
        };
        let count = |database| match policy.is_volatile() {
            true => self.volatile_len(database),
            false => self.len(database),
        };
        let can_go = policy != Policy::Noeviction && self.numbers().any(|number| count(number) > 0);
        !can_go || excess > EVICTION_SLACK_BYTES.saturating_add(bytes / EVICTION_SLACK_SHARE)
    }

    /// Counts the entry again that was being changed. Must be called before any table changes.
    #[inline(always)]
    pub(in crate::engine) fn settle(&mut self) {
        if self.account.open.is_some() {
            self.settle_open();
        }
    }

    fn settle_open(&mut self) {
        if let Some((database, position)) = self.account.open.take() {
            let home = &mut self.databases[usize::from(database)];
            let bytes = home.table.at(position).bytes();
            home.bytes += bytes;
            self.account.bytes += bytes;
        }
    }

    /// Leaves an entry, which is about to change, out of the account, and notes it for replicas.
    #[inline]
    pub(super) fn open(&mut self, database: u8, position: Position, change: Change) {
        self.note(database, position, change);
        if self.undo.is_on {
            self.save(database, position, change);
        }
        self.settle();
        let home = &mut self.databases[usize::from(database)];
        let bytes = home.table.at(position).bytes();
        home.bytes -= bytes;
        self.account.bytes -= bytes;
        self.account.open = Some((database, position));
    }

    /// The entry that may be changing.
    pub(super) fn open_entry(&mut self) -> Option<&mut Entry> {
        let (database, position) = self.account.open?;
        Some(self.databases[usize::from(database)].table.at_mut(position))
    }

    /// Notes a new entry, which may be about to change.
    #[inline]
    pub(super) fn open_new(&mut self, database: u8, position: Position) {
        self.note(database, position, Change::Made);
        if self.undo.is_on {
            self.save(database, position, Change::Made);
        }
        self.account.open = Some((database, position));
    }

    /// The deadline of a key that is written, within the bounds.
    #[inline]
    pub(super) fn deadline_of_written(&self, old_ms: Millis, deadline: Deadline) -> Deadline {
        let TtlBounds { default_ms, max_ms } = self.account.ttl;
        if default_ms | max_ms == 0 {
            return deadline;
        }
        match deadline {
            Deadline::Clear => self.default_deadline(default_ms),
            // A key from before the bounds counts as written without a deadline.
            Deadline::Keep if old_ms == 0 => self.default_deadline(default_ms),
            Deadline::Keep => Deadline::At(self.at_most(old_ms)),
            Deadline::At(at_ms) => Deadline::At(self.at_most(at_ms)),
        }
    }

    /// The deadline of a key that EXPIRE or PERSIST and their like have set, within the bounds.
    pub(super) fn deadline_of_told(&self, deadline: Deadline) -> Deadline {
        match deadline {
            Deadline::Clear => self.default_deadline(0),
            Deadline::Keep => Deadline::Keep,
            Deadline::At(at_ms) => Deadline::At(self.at_most(at_ms)),
        }
    }

    /// Whether a new key gets a deadline.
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

    fn at_most(&self, at_ms: Millis) -> Millis {
        match self.account.ttl.max_ms {
            0 => at_ms,
            max_ms => at_ms.min(self.clock_ms + max_ms),
        }
    }
}

#[cfg(test)]
mod tests;
