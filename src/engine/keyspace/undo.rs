//! The way back from all changes of keys that a script makes.
//!
//! Before a key changes, a step is noted: a copy of a small entry, or the [`Trail`] of a large one.
//! A key whose former entry is saved needs no further steps. A large entry is copied, too, once its
//! trails take as much memory as it does. So the steps of an endless script take at most about
//! twice the size of the entries that it changes. Both ways lead to the same state, so nodes need
//! not choose alike.
//!
//! A restored entry has the version of the present log entry, since a walk may have its own copy.

use std::mem;
use std::ops::Range;

use indexmap::IndexMap;

use super::segment::Position;
use super::{Change, Database, Entry, Keyspace, Place};
use crate::engine::bytes::SmallBytes;
use crate::engine::types::FixedState;
use crate::engine::types::trail::Trail;
use crate::engine::value::Value;
use crate::numbers::Millis;

/// An entry of this size is copied about as fast as a trail is laid.
const COPIED_BYTES_MAX: usize = 192;

/// Most scripts take fewer steps, and are spared the table of their keys.
const STEPS_UNLISTED: usize = 16;

/// Steps for which room stays from script to script.
const STEPS_KEPT: usize = 256;

/// In place of the bytes that were spent on a key: it needs no further steps.
const SAVED: usize = usize::MAX;

/// All numbers of databases in here are those that they had at the start.
#[derive(Default)]
pub(super) struct Undo {
    pub is_on: bool,
    steps: Vec<Step>,
    /// Bytes that the steps of each key take.
    spent: IndexMap<Place, usize, FixedState>,
    flushed: Vec<u8>,
    /// For each database, the number that it had. Empty until two are swapped.
    origins: Vec<u8>,
    /// The entry whose trail is on, by its present database, and its former deadline.
    trailed: Option<(Place, Millis)>,
    /// The bytes of a string that the running command overwrites, if it has said so.
    patch: Option<Vec<Range<usize>>>,
}

enum Step {
    Made(Place),
    Was(u8, Entry),
    Changed { place: Place, deadline_ms: Millis, trail: Trail<Value> },
    Moved { from: Place, to: Place, deadline_ms: Millis },
    Flushed(u8, Box<Database>),
}

impl Undo {
    fn origin(&self, database: u8) -> u8 {
        self.origins.get(usize::from(database)).copied().unwrap_or(database)
    }

    fn place(&self, database: u8, key: &SmallBytes) -> Place {
        (self.origin(database), key.clone())
    }

    fn spent(&self, place: &Place) -> usize {
        match self.flushed.contains(&place.0) {
            true => SAVED,
            false => self.spent.get(place).copied().unwrap_or(0),
        }
    }

    fn set_spent(&mut self, place: &Place, bytes: usize) {
        if self.steps.len() >= STEPS_UNLISTED {
            self.spent.insert(place.clone(), bytes);
        }
    }

    fn is_worth_a_copy(&self, place: &Place, entry: &Entry) -> bool {
        entry.bytes() <= self.spent(place).max(COPIED_BYTES_MAX)
    }

    #[inline(always)]
    fn copy(&mut self, place: Place, entry: &Entry) {
        self.set_spent(&place, SAVED);
        let copy = Entry::new(place.1, entry.value.clone(), entry.deadline_ms, 0);
        self.steps.push(Step::Was(place.0, copy));
    }

    fn add_trail(&mut self, place: Place, deadline_ms: Millis, trail: Trail<Value>) {
        let bytes = size_of::<Step>() + place.1.len() + trail.bytes();
        self.set_spent(&place, self.spent(&place) + bytes);
        self.steps.push(Step::Changed { place, deadline_ms, trail });
    }
}

impl Keyspace {
    /// Notes all changes from here on, until they are kept or undone.
    pub(in crate::engine) fn begin_undo(&mut self) {
        self.undo.is_on = true;
    }

    /// Promises that the running command only appends to its string, and overwrites these bytes.
    /// Without that, a script copies a string before it changes it.
    #[inline]
    pub(in crate::engine) fn will_patch(&mut self, ranges: impl IntoIterator<Item = Range<usize>>) {
        if self.undo.is_on {
            self.undo.patch = Some(ranges.into_iter().collect());
        }
    }

    /// Must be called after each command while changes are noted.
    pub(in crate::engine) fn end_undone_command(&mut self) {
        self.undo.patch = None;
        self.end_trail();
    }

    pub(super) fn end_trail(&mut self) {
        let Some(((database, key), deadline_ms)) = self.undo.trailed.take() else { return };
        let hash = self.hash(&key);
        let table = &mut self.databases[usize::from(database)].table;
        let position = table.position(hash, &key).expect("invariant: ended before a removal");
        let trail = table.at_mut(position).value.end_trail();
        self.undo.add_trail((self.undo.origin(database), key), deadline_ms, trail);
    }

    /// Notes an entry that is about to change, or was just made.
    #[cold]
    pub(super) fn save(&mut self, database: u8, position: Position, change: Change) {
        self.end_trail();
        let (undo, home) = (&mut self.undo, &mut self.databases[usize::from(database)]);
        let entry = home.table.at_mut(position);
        let place = undo.place(database, &entry.key);
        if undo.spent(&place) == SAVED {
            return;
        }
        if change == Change::Made {
            undo.set_spent(&place, SAVED);
            return undo.steps.push(Step::Made(place));
        }
        if change == Change::Whole || undo.is_worth_a_copy(&place, entry) {
            return undo.copy(place, entry);
        }
        let of_string = match (&entry.value, change) {
            (Value::String(_), Change::Deadline) => Some(Trail::default()),
            (value, _) => undo.patch.take().and_then(|ranges| value.before_patch(ranges)),
        };
        if let Some(trail) = of_string {
            undo.add_trail(place, entry.deadline_ms, trail);
        } else if entry.value.begin_trail() {
            undo.trailed = Some(((database, place.1), entry.deadline_ms));
        } else {
            undo.copy(place, entry);
        }
    }

    /// Removes an entry, and keeps it for the way back.
    #[cold]
    pub(super) fn remove_and_save(&mut self, database: u8, hash: u64, position: Position) {
        self.end_trail();
        self.before_change(database, hash, position);
        let entry = self.take_at(database, hash, position);
        let place = self.undo.place(database, &entry.key);
        if self.undo.spent(&place) != SAVED {
            self.undo.steps.push(Step::Was(place.0, entry));
        }
    }

    /// Notes that `entry` has left its table for a free place. Returns whether its arrival needs no
    /// step of its own.
    #[cold]
    pub(super) fn save_move(&mut self, database: u8, entry: &Entry, to: (u8, &[u8])) -> bool {
        let undo = &mut self.undo;
        let (from, to) = (undo.place(database, &entry.key), undo.place(to.0, &to.1.into()));
        let spent = undo.spent(&from);
        if spent == SAVED {
            return false;
        }
        // In a flushed database the entry would change without a trail.
        if undo.is_worth_a_copy(&from, entry) || undo.flushed.contains(&to.0) {
            undo.copy(from, entry);
            return false;
        }
        undo.set_spent(&from, SAVED);
        undo.set_spent(&to, spent + size_of::<Step>() + from.1.len() + to.1.len());
        undo.steps.push(Step::Moved { from, to, deadline_ms: entry.deadline_ms });
        true
    }

    pub(super) fn save_swap(&mut self, first: u8, second: u8) {
        self.end_trail();
        if self.undo.origins.is_empty() {
            self.undo.origins = self.numbers().collect();
        }
        self.undo.origins.swap(first.into(), second.into());
    }

    /// Keeps the keys of a flushed database. A walk gets them when the changes are kept.
    pub(super) fn save_flushed(&mut self, database: u8, flushed: Database) {
        let origin = self.undo.origin(database);
        if !self.undo.flushed.contains(&origin) {
            self.undo.flushed.push(origin);
            self.undo.steps.push(Step::Flushed(origin, Box::new(flushed)));
        }
    }

    /// Makes the changes since [`Keyspace::begin_undo`] final.
    pub(in crate::engine) fn keep_changes(&mut self) {
        while let Some(step) = self.undo.steps.pop() {
            if let Step::Flushed(origin, flushed) = step {
                let database = self.numbers().find(|it| self.undo.origin(*it) == origin);
                self.condemn(database.expect("invariant: a swap keeps all numbers"), *flushed);
            }
        }
        let undo = &mut self.undo;
        undo.is_on = false;
        undo.steps.shrink_to(STEPS_KEPT);
        undo.flushed.clear();
        undo.origins.clear();
        if !undo.spent.is_empty() {
            undo.spent = IndexMap::default();
        }
    }

    /// Takes the changes since [`Keyspace::begin_undo`] back, without events and effects. Clients
    /// that watch or track these keys still take them for changed.
    pub(in crate::engine) fn undo_changes(&mut self) {
        let Undo { steps, mut origins, .. } = mem::take(&mut self.undo);
        let (journal, interest) = (self.journal.take(), mem::take(&mut self.interest));
        for database in 0..origins.len() {
            while usize::from(origins[database]) != database {
                let origin = origins[database];
                self.exchange(database as u8, origin);
                origins.swap(database, origin.into());
            }
        }
        steps.into_iter().rev().for_each(|step| self.step_back(step));
        (self.journal, self.interest) = (journal, interest);
    }

    fn step_back(&mut self, step: Step) {
        const THERE: &str = "invariant: later changes are taken back";
        match step {
            Step::Made(place) => drop(self.take_held(&place)),
            Step::Was(database, it) => self.put_back((database, it.key), it.value, it.deadline_ms),
            Step::Changed { place, deadline_ms, trail } => {
                let mut value = self.take_held(&place).expect(THERE);
                trail.walk_back(&mut value);
                self.put_back(place, value, deadline_ms);
            }
            Step::Moved { from, to, deadline_ms } => {
                let value = self.take_held(&to).expect(THERE);
                self.put_back(from, value, deadline_ms);
            }
            Step::Flushed(database, former) => {
                self.settle();
                self.account.add(former.bytes);
                let later = mem::replace(&mut self.databases[usize::from(database)], *former);
                self.account.forget(later.bytes);
                self.condemned.add(later.table.into_segments());
                self.find_fields_due();
            }
        }
    }

    /// Takes the value of a key, even if it is due.
    fn take_held(&mut self, (database, key): &Place) -> Option<Value> {
        let hash = self.hash(key);
        let position = self.databases[usize::from(*database)].table.position(hash, key)?;
        Some(self.take_at(*database, hash, position).value)
    }

    fn put_back(&mut self, place: Place, value: Value, deadline_ms: Millis) {
        self.take_held(&place);
        let is_new = self.restore(place.0, Entry::new(place.1, value, deadline_ms, self.version));
        debug_assert!(is_new);
    }
}
