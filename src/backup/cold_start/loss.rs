//! Compares the key counts of two copies of the data, where no record says what has happened.
//!
//! Each database is compared by itself, and all of them together. A cache beside a protected
//! database is left out: it would hide the loss of that one, and clearing it is routine.

use super::File;
use crate::engine::export::rdb::facts::Database;

/// A few keys, such as locks and queues, often halve without anything being wrong.
const HALVED_KEYS_MIN: u64 = 100;

/// Fewer keys than this, or keys with a TTL, may even leave a database empty.
const EMPTIED_KEYS_MIN: u64 = 10;

/// The keys in an older and a newer copy of the data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Change {
    /// `None` for all databases together.
    pub(crate) database: Option<u8>,
    pub(crate) before: u64,
    /// Those of `before` that have no TTL.
    pub(crate) persistent: u64,
    pub(crate) after: u64,
}

impl Change {
    /// Whether the older copy must be kept.
    pub(crate) fn is_loss(&self) -> bool {
        let is_emptied = self.after == 0 && self.persistent >= EMPTIED_KEYS_MIN;
        self.before > self.after.saturating_mul(2)
            && (self.database.is_none() || self.before >= HALVED_KEYS_MIN || is_emptied)
    }

    /// Whether an operator must hear of it.
    pub(super) fn is_alarming(&self) -> bool {
        self.is_loss() && (self.after == 0 || self.before >= HALVED_KEYS_MIN)
    }

    /// Names the database, as the continuation of "keys".
    pub(crate) fn place(&self) -> String {
        self.database.map_or(String::new(), |number| format!(" in database {number}"))
    }
}

/// The change of each guarded database in `old`, and then that of the total.
pub(crate) fn changes(old: &[Database], new: &[Database]) -> Vec<Change> {
    let change = |old: &Database| Change {
        database: Some(old.number),
        before: old.keys,
        persistent: old.keys.saturating_sub(old.volatile),
        after: new.iter().find(|it| it.number == old.number).map_or(0, |it| it.keys),
    };
    let mut all: Vec<_> = old.iter().filter(|it| !it.is_cache).map(change).collect();
    let is_guarded =
        |new: &&Database| !new.is_cache || all.iter().any(|it| it.database == Some(new.number));
    let total = Change {
        database: None,
        before: all.iter().map(|it| it.before).fold(0, u64::saturating_add),
        persistent: all.iter().map(|it| it.persistent).fold(0, u64::saturating_add),
        after: new.iter().filter(is_guarded).map(|it| it.keys).fold(0, u64::saturating_add),
    };
    all.push(total);
    all
}

impl File {
    /// Leaves out the databases from which keys may have moved to another shard.
    pub(super) fn changes_to(&self, new: &Self) -> Vec<Change> {
        if !self.is_intact() || !self.slots.overlaps(&new.slots) {
            return Vec::new();
        }
        let with_spread = self.slots.without(&new.slots).is_empty();
        // Files before version 0.7 have only the total.
        if [self, new].iter().any(|it| it.keys > 0 && it.databases.is_empty()) {
            let total = Change { before: self.keys, after: new.keys, ..Change::default() };
            return Vec::from_iter(with_spread.then_some(total));
        }
        let stays = |it: &Database| it.slot.map_or(with_spread, |slot| new.slots.contains(slot));
        changes(&Vec::from_iter(self.databases.iter().copied().filter(stays)), &new.databases)
    }
}
