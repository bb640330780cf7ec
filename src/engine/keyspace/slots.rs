//! The keyspace of a shard: key counts per hash slot, hidden slots, and deletion by slot.
//!
//! A hidden key can be accessed by name, but is not listed or counted, and its changes cause no
//! events, invalidations or effects. A shard has keys only in database 0.

use super::table::Position;
use super::{EntryRef, KeyCounts, Keyspace};
use crate::engine::base::slot::{SlotBits, key_slot};
use crate::engine::base::work::steps_of_bytes;
use crate::shard::SlotSet;

/// The work of deleting a key, apart from its size. Visiting a key is 1.
const DELETION_WORK: u64 = 4;

#[derive(Default)]
pub(super) struct Hidden {
    slots: SlotSet,
    /// `None` if `slots` is empty.
    bits: Option<Box<SlotBits>>,
    /// See [`Keyspace::visibility_changes`].
    changes: u64,
}

impl Hidden {
    #[inline]
    pub fn is_any(&self) -> bool {
        self.bits.is_some()
    }

    #[inline]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.bits.as_ref().is_some_and(|bits| bits.contains(key_slot(key)))
    }
}

impl Keyspace {
    /// Makes this the keyspace of a shard that hides these slots. The first call reads every key.
    pub(in crate::engine) fn hide_slots(&mut self, slots: &SlotSet) {
        if !self.databases[0].table.counts_slots() {
            self.databases[0].table.count_slots();
        }
        let old = std::mem::replace(&mut self.hidden.slots, slots.clone());
        let toggled = old.without(slots).union(&slots.without(&old));
        self.hidden.changes += u64::from(self.slots_len(&toggled) > 0);
        self.hidden.bits = (!slots.is_empty()).then(|| Box::new(SlotBits::of(slots)));
    }

    /// How often existing keys have become hidden or visible, which no effect describes. It differs
    /// between nodes.
    pub fn visibility_changes(&self) -> u64 {
        self.hidden.changes
    }

    #[inline]
    pub(in crate::engine) fn is_hidden(&self, key: &[u8]) -> bool {
        self.hidden.covers(key)
    }

    /// Whether commands that list keys show this one.
    #[inline]
    pub(super) fn is_listed(&self, entry: EntryRef<'_>) -> bool {
        self.is_live(entry) && !self.is_hidden(entry.key)
    }

    /// The number of keys in a slot of a shard, including hidden and expired ones.
    pub fn slot_len(&self, slot: u16) -> usize {
        self.databases[0].table.slot_counts(slot).keys
    }

    /// The sum of [`Keyspace::slot_len`].
    pub fn slots_len(&self, slots: &SlotSet) -> usize {
        slots.iter().map(|slot| self.slot_len(slot)).sum()
    }

    /// Like [`Keyspace::len`] and [`Keyspace::volatile_len`], but without hidden keys.
    pub fn visible(&self, database: u8) -> KeyCounts {
        let table = &self.databases[usize::from(database)].table;
        let all = KeyCounts { keys: table.len(), volatile: table.volatile_len() };
        self.hidden.slots.iter().map(|slot| table.slot_counts(slot)).fold(all, |left, hidden| {
            KeyCounts { keys: left.keys - hidden.keys, volatile: left.volatile - hidden.volatile }
        })
    }

    /// Limits the snapshot iteration that has just begun to the keys that are visible now.
    pub fn restrict_walk_to_visible(&mut self) {
        if self.hidden.is_any() {
            self.restrict_walk(&self.hidden.slots.complement());
        }
    }

    /// Deletes keys of these slots, in hash order from `from`, until it has done about `work`.
    /// Returns the hash at which to continue, or 0 at the end. Raises no events.
    ///
    /// Where it stops depends only on the keys, not on how the table is split into segments.
    pub(in crate::engine) fn delete_slots(&mut self, slots: &SlotSet, from: u64, work: u64) -> u64 {
        self.settle();
        let (slots, mut from, mut left) = (SlotBits::of(slots), from, work);
        let mut found: Vec<Found> = Vec::new();
        loop {
            let table = &self.databases[0].table;
            let (entries, end) = table.range_of(from);
            found.clear();
            found.extend(entries.iter().zip(entries.positions()).map(|(entry, position)| {
                let is_deleted = slots.contains(key_slot(entry.key));
                let work = work_of(entry, is_deleted);
                Found { hash: self.hash(entry.key), position, work, is_deleted }
            }));
            found.retain(|it| it.hash >= from);
            let stop = first_beyond(&found, &mut left);
            // A removal moves the segment's last entry, so the earlier positions stay valid.
            for it in found.iter().rev() {
                if it.is_deleted && stop.is_none_or(|stop| it.hash < stop) {
                    self.remove_at(0, it.hash, it.position);
                }
            }
            match (stop, end) {
                (None, Some(end)) => from = end,
                _ => return stop.unwrap_or(0),
            }
        }
    }

    /// Like [`Keyspace::flush`] for database 0, but keeps the keys of these hidden slots. It takes
    /// time linear in the number of keys. Precondition: there is no undo log.
    pub(in crate::engine) fn flush_except(&mut self, kept: &SlotSet) {
        self.announce_flush(0);
        let (journal, interest) = (self.journal.take(), std::mem::take(&mut self.interest));
        self.delete_slots(&kept.complement(), 0, u64::MAX);
        (self.journal, self.interest) = (journal, interest);
    }
}

struct Found {
    hash: u64,
    position: Position,
    work: u64,
    is_deleted: bool,
}

fn work_of(entry: EntryRef<'_>, is_deleted: bool) -> u64 {
    let of_visit = 1 + steps_of_bytes(entry.key.len()) / 4;
    let of_value = || entry.value.element_count() as u64 + steps_of_bytes(entry.bytes()) / 4;
    if is_deleted { of_visit + DELETION_WORK + of_value() } else { of_visit }
}

/// Subtracts the work of the keys from `left`, in hash order. Returns the first hash for which
/// nothing is left.
fn first_beyond(found: &[Found], left: &mut u64) -> Option<u64> {
    let total: u64 = found.iter().map(|it| it.work).sum();
    if total < *left {
        *left -= total;
        return None;
    }
    let mut sorted: Vec<_> = found.iter().map(|it| (it.hash, it.work)).collect();
    sorted.sort_unstable();
    for equal in sorted.chunk_by(|a, b| a.0 == b.0) {
        if *left == 0 {
            return Some(equal[0].0);
        }
        *left = left.saturating_sub(equal.iter().map(|(_, work)| work).sum());
    }
    None
}
