//! The keyspace of a shard: counting, deleting and migrating hash slots.

use crate::engine::base::event::Event;
use crate::engine::base::skew::TargetClock;
use crate::engine::base::slot::{Layout, SlotFilter};
use crate::engine::base::work::steps_of_bytes;
use crate::engine::keyspace::databases::NEVER;
use crate::engine::keyspace::table::Position;
use crate::engine::keyspace::{EntryRef, KeyCounts, Keyspace};
use crate::engine::types::value::Value;
use crate::numbers::Millis;
use crate::shard::{Shard, SlotSet};

/// The keyspace events of a sealed copy wait for the handover in up to this fraction of the memory
/// limit. Further ones are dropped. Each is for a key or field whose memory has been freed.
const SEALED_EVENTS_SHARE: u64 = 64;

/// The work of deleting a key, apart from its size. Visiting a key is 1.
const DELETION_WORK: u64 = 4;

impl Keyspace {
    /// Makes this the keyspace of a shard that hides these slots.
    pub(in crate::engine) fn hide_slots(&mut self, slots: &SlotSet, layout: Layout) {
        self.layout = Some(layout);
        self.count_slots();
        let toggled = self.hidden.set(slots, layout);
        self.hidden.changes += u64::from(self.slots_len(&toggled) > 0);
    }

    /// Reads every key of the databases that have just become spread.
    pub(super) fn count_slots(&mut self) {
        let Some(spread) = self.layout.map(Layout::spread) else { return };
        for database in self.numbers() {
            let table = &mut self.databases[database].table;
            if !spread.contains(database) {
                table.stop_counting_slots();
            } else if !table.counts_slots() {
                table.count_slots();
            }
        }
    }

    #[inline]
    pub(in crate::engine) fn layout(&self) -> Layout {
        self.layout.unwrap_or_default()
    }

    /// How often existing keys have become hidden or visible, which no effect describes. It differs
    /// between nodes.
    pub(crate) fn visibility_changes(&self) -> u64 {
        self.hidden.changes
    }

    #[inline]
    pub(in crate::engine) fn is_hidden(&self, database: u8, key: &[u8]) -> bool {
        self.hidden.covers(database, key)
    }

    /// Whether commands that list keys show this one.
    #[inline]
    pub(super) fn is_listed(&self, database: u8, entry: EntryRef<'_>) -> bool {
        self.is_live(entry) && !self.is_hidden(database, entry.key)
    }

    /// The number of keys in a slot of a shard, including hidden and expired ones.
    pub(crate) fn slot_len(&self, slot: u16) -> usize {
        self.numbers().map(|database| self.slot_len_in(database, slot)).sum()
    }

    pub(in crate::engine) fn slot_len_in(&self, database: u8, slot: u16) -> usize {
        let (table, whole) = (&self.databases[database].table, self.layout().whole_slot(database));
        if whole == Some(slot) { table.len() } else { table.slot_counts(slot).keys }
    }

    /// The sum of [`Keyspace::slot_len`].
    pub(crate) fn slots_len(&self, slots: &SlotSet) -> usize {
        self.numbers().map(|database| self.counts_in(database, slots).keys).sum()
    }

    pub(in crate::engine) fn counts_in(&self, database: u8, slots: &SlotSet) -> KeyCounts {
        self.databases[database].table.counts_in(slots, self.layout().whole_slot(database))
    }

    /// Like [`Keyspace::len`] and [`Keyspace::volatile_len`], but without hidden keys.
    pub(crate) fn visible(&self, database: u8) -> KeyCounts {
        let table = &self.databases[database].table;
        let hidden = self.counts_in(database, self.hidden.slots());
        KeyCounts {
            keys: table.len() - hidden.keys,
            volatile: table.volatile_len() - hidden.volatile,
        }
    }

    /// Limits the snapshot iteration that has just begun to the keys that are visible now.
    pub(crate) fn restrict_walk_to_visible(&mut self) {
        if self.hidden.is_any() {
            self.restrict_walk(&self.hidden.slots().complement());
        }
    }

    /// Deletes keys of these slots, in hash order from `from`, until it has done about `work`.
    /// Returns the hash at which to continue, or 0 at the end. Raises no events.
    ///
    /// Where it stops depends only on the keys, not on how the table is split into segments.
    pub(in crate::engine) fn delete_slots(
        &mut self,
        database: u8,
        slots: &SlotSet,
        from: u64,
        work: u64,
    ) -> u64 {
        self.settle();
        let (slots, mut from, mut left) = (SlotFilter::new(slots, self.layout()), from, work);
        let mut found: Vec<Found> = Vec::new();
        loop {
            let table = &self.databases[database].table;
            let (entries, end) = table.range_of(from);
            found.clear();
            found.extend(entries.iter().zip(entries.positions()).map(|(entry, position)| {
                let is_deleted = slots.covers(database, entry.key);
                let work = work_of(entry, is_deleted);
                Found { hash: self.hash(entry.key), position, work, is_deleted }
            }));
            found.retain(|it| it.hash >= from);
            let stop = first_beyond(&found, &mut left);
            // A removal moves the segment's last entry, so the earlier positions stay valid.
            for it in found.iter().rev() {
                if it.is_deleted && stop.is_none_or(|stop| it.hash < stop) {
                    self.remove_at(database, it.hash, it.position);
                }
            }
            match (stop, end) {
                (None, Some(end)) => from = end,
                _ => return stop.unwrap_or(0),
            }
        }
    }

    /// Like [`Keyspace::flush`], but keeps the keys of these hidden slots. It takes
    /// time linear in the number of keys. Precondition: there is no undo log.
    pub(in crate::engine) fn flush_except(&mut self, database: u8, kept: &SlotSet) {
        self.announce_flush(database);
        let (journal, interest) = (self.journal.take(), std::mem::take(&mut self.interest));
        self.delete_slots(database, &kept.complement(), 0, u64::MAX);
        (self.journal, self.interest) = (journal, interest);
    }

    /// Starts a snapshot iteration over the keys of these slots, and records their effects.
    pub(in crate::engine) fn begin_migration(
        &mut self,
        slots: &SlotSet,
        clock: TargetClock,
        bytes_max: usize,
    ) {
        self.begin_walk();
        self.restrict_walk(slots);
        self.limit_walk(bytes_max);
        self.record_migration(slots, clock, bytes_max);
    }

    /// A time up to which every key or field that expires has been removed and reported.
    pub(in crate::engine) fn expired_until_ms(&self) -> Millis {
        let first = self.databases.earliest().map_or(NEVER, |(at_ms, _)| at_ms);
        first.min(self.databases.fields_due_ms) - 1
    }

    pub(in crate::engine) fn protect_incoming(&mut self, shard: Option<&Shard>) {
        self.migration.follow(shard);
        // The keys of a discarded copy are still hidden, so their events are not published.
        for Event { class, name, database, key, subkeys } in self.migration.release_events() {
            self.events.add_with((class, name), (database, &key), subkeys);
        }
        self.count_incoming();
    }

    /// Removes the events of hidden keys. Those of a sealed copy wait for the job's outcome.
    #[cold]
    pub(super) fn withhold_hidden(&mut self, events: &mut Vec<Event>) {
        let bytes_max = self.ceiling().bytes().unwrap_or(u32::MAX.into()) / SEALED_EVENTS_SHARE;
        for event in events.extract_if(.., |event| self.hidden.covers(event.database, &event.key)) {
            self.migration.withhold(event, bytes_max as usize);
        }
    }

    /// Summing over the slots for each command would take too long.
    #[inline]
    pub(super) fn count_incoming(&mut self) {
        if self.migration.is_receiving() {
            self.migration.count(&self.databases, self.layout(), self.eviction_policy().is_some());
        }
    }

    pub(in crate::engine) fn note_unit(&mut self, expires_until_ms: Millis) {
        self.count_incoming();
        self.migration.set_expiry_limit(expires_until_ms);
    }

    /// Whether the key belongs to a slot that is being received. Such a key is never evicted.
    #[inline]
    pub(in crate::engine) fn is_incoming(&self, database: u8, key: &[u8]) -> bool {
        self.migration.covers(database, key)
    }

    /// The latest deadline that may be acted on. Keys expire in order, so it applies to all slots.
    #[inline]
    pub(super) fn expiry_limit_ms(&self) -> Millis {
        if self.expiry_pause_end_ms().is_some() { 0 } else { self.migration.expiry_limit_ms() }
    }

    /// Both sides of a handover pause expiry, so that only the one that serves the slots afterwards
    /// removes and reports their keys.
    #[inline]
    pub(super) fn expiry_pause_end_ms(&self) -> Option<Millis> {
        (self.clock_ms < self.migration.handover_until_ms)
            .then_some(self.migration.handover_until_ms)
    }

    /// Whether a migration keeps keys that have expired.
    #[inline]
    pub(in crate::engine) fn has_overdue_keys(&self) -> bool {
        self.expiry_limit_ms() < self.clock_ms
            && self.databases.earliest().is_some_and(|(at_ms, _)| at_ms <= self.clock_ms)
    }

    /// The most data that the shard holds without rejecting writes or evicting keys.
    pub(crate) fn capacity(&self) -> usize {
        let of_only_database = self.database_rules().limit(0).filter(|_| !self.layout().is_plain());
        self.bound().into_iter().chain(of_only_database).fold(self.full_bytes(), usize::min)
    }

    /// How much data a migration may add. A cache evicts for it as for any other write. It does
    /// not know how many of its bytes are evictable, so it offers all of them until none is left.
    pub(in crate::engine) fn room_for_incoming(&self) -> usize {
        let evicts = self.has_evictable_key();
        match self.ceiling() {
            ceiling if evicts && !ceiling.is_any_voter_full() => self.capacity(),
            ceiling if ceiling.is_any_voter_short() => 0,
            _ => self.capacity().saturating_sub(self.memory()),
        }
    }

    /// Removes a key and returns its value, so that its next part can be appended.
    pub(in crate::engine) fn take_incomplete(&mut self, database: u8, key: &[u8]) -> Option<Value> {
        let hash = self.hash(key);
        let position = self.databases[database].table.position(hash, key)?;
        self.before_change(database, hash, position);
        Some(self.take_at(database, hash, position).value)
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
