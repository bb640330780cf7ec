//! The keyspace undo log, which rolls back the key changes of a script or transaction.
//!
//! Before a key is modified, an undo step is recorded: a copy of the entry if it is small, or the
//! value's own [`UndoLog`] if it is large. Once a key's old entry has been copied, it needs no
//! further steps. A large entry is also copied once its steps use as much memory as the entry
//! itself, so even an endless script needs at most about twice the size of the entries it modifies.
//! Both methods restore the same state, so nodes need not choose the same one.
//!
//! A restored entry gets the version of the current log entry, because the snapshot iterator may
//! already hold its own copy.
//!
//! A script inside a transaction can be rolled back on its own. The log is therefore a sequence of
//! sections, each of which restores the state at its start.

use std::mem;
use std::ops::Range;

use indexmap::IndexMap;

use crate::base::hashing::SecretState;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::keyspace::removed_entries::{PACKED_BYTES_MAX, RemovedEntries};
use crate::engine::keyspace::table::{Position, RECORD_BYTES_MAX};
use crate::engine::keyspace::{Change, Database, Entry, EntryRef, Keyspace, Place};
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::string::compression::CompressedRef;
use crate::engine::types::value::{Value, ValueRef};
use crate::level::{Feature, Level};

/// Up to this size, copying an entry is about as fast as starting an undo log for it.
const COPIED_BYTES_MAX: usize = 192;

/// Below this many steps, which covers most scripts, no index of keys is built.
const STEPS_UNLISTED: usize = 16;

/// Step capacity retained between scripts.
const STEPS_KEPT: usize = 256;

/// Bytes charged per modified key (excluding its name), and per removed key, whose entry moves into
/// its step.
const CHANGED_KEY_BYTES: usize = 128;
const REMOVED_KEY_BYTES: usize = 32;

/// After this many removals, a section packs the entries instead, and charges less for each.
const REMOVALS_UNPACKED: usize = 256;
const PACKED_KEY_BYTES: usize = 4;

/// What a removed value takes in addition if it is compressed, unless it is packed. The rounding
/// of its allocation is charged too.
const COMPRESSED_KEY_BYTES: usize = 64;

/// Bytes charged each time that a command changes a large value.
const LOGGED_CHANGE_BYTES: usize = 256;

/// Bytes charged per section.
const SECTION_BYTES: usize = 224;

/// A sentinel in `spent`: the key is fully saved and needs no further steps.
const SAVED: usize = usize::MAX;

/// The sections of the undo log before the current one.
#[derive(Default)]
pub(in crate::engine) struct Sealed {
    sections: Vec<Undo>,
    /// The sum of their charges.
    bytes: usize,
    log_bytes: usize,
    first_change_bytes: usize,
    /// The total data size at the start of the first.
    start_bytes: Option<usize>,
    /// The current section belongs to a script within a transaction.
    is_nested: bool,
}

/// An estimate of the memory of one section. Unlike the steps, it is the same on all nodes.
#[derive(Default)]
struct Charge {
    /// The total data size at the start, which bounds how much old data the log can retain.
    start_bytes: usize,
    displaced_bytes: usize,
    /// The part of that for the values that the running command has replaced.
    replaced_bytes: usize,
    step_bytes: usize,
    first_change_bytes: usize,
    removals: usize,
    /// The steps of those removals, which are not part of `step_bytes`.
    removal_bytes: usize,
    /// The number of changes to large values, and about the original size of those values.
    logged_changes: usize,
    logged_value_bytes: usize,
}

impl Charge {
    #[inline]
    fn bytes(&self) -> usize {
        self.displaced_bytes.min(self.start_bytes) + self.step_bytes + self.removal_bytes
    }

    /// The steps of large values, which end with a copy once they have grown to its size.
    #[inline]
    fn log_bytes(&self) -> usize {
        (self.logged_changes * LOGGED_CHANGE_BYTES).min(self.logged_value_bytes)
    }
}

/// One section of the undo log. Database numbers are as of the start of the section.
#[derive(Default)]
pub(in crate::engine) struct Undo {
    pub(crate) is_on: bool,
    /// The running command has changed a large value.
    has_logged: bool,
    charge: Charge,
    steps: Vec<Step>,
    removed: Option<Box<RemovedEntries>>,
    /// The size of each key's undo steps.
    spent: IndexMap<Place, usize, SecretState>,
    flushed: Vec<u8>,
    /// The original number of each database. Empty until two are swapped.
    origins: Vec<u8>,
    /// The entry whose value is recording undo steps (with its current database number), and its
    /// previous deadline.
    logged_key: Option<(Place, StoredDeadline)>,
    /// The ranges of a string that the running command has declared it will overwrite.
    patch: Option<Vec<Range<usize>>>,
}

enum Step {
    Made(Place),
    Was(u8, Entry),
    Changed { place: Place, deadline: StoredDeadline, undo_log: UndoLog<Value> },
    Moved { from: Place, to: Place, deadline: StoredDeadline },
    Flushed { origin: u8, flushed_as: u8, keys: Box<Database> },
}

impl Undo {
    fn origin(&self, database: u8) -> u8 {
        self.origins.get(usize::from(database)).copied().unwrap_or(database)
    }

    fn place(&self, database: u8, key: &[u8]) -> Place {
        (self.origin(database), key.into())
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

    fn is_worth_a_copy(&self, place: &Place, entry: EntryRef<'_>) -> bool {
        entry.bytes() <= self.spent(place).max(COPIED_BYTES_MAX)
    }

    #[inline(always)]
    fn copy(&mut self, place: Place, entry: EntryRef<'_>) {
        self.set_spent(&place, SAVED);
        let (value, stamp) = (entry.value.to_value(), entry.stamp.clone());
        let copy = Entry { key: place.1, value, deadline: entry.deadline(), stamp };
        self.steps.push(Step::Was(place.0, copy));
    }

    fn add_undo_log(&mut self, place: Place, deadline: StoredDeadline, undo_log: UndoLog<Value>) {
        let bytes = size_of::<Step>() + place.1.len() + undo_log.bytes();
        self.set_spent(&place, self.spent(&place) + bytes);
        self.steps.push(Step::Changed { place, deadline, undo_log });
    }
}

impl Keyspace {
    /// Starts recording changes, until they are kept or undone.
    #[inline]
    pub(in crate::engine) fn begin_undo(&mut self) {
        if self.undo.is_on {
            self.seal();
            self.sealed.is_nested = true;
        }
        self.begin_section();
    }

    #[inline]
    fn begin_section(&mut self) {
        (self.undo.is_on, self.undo.has_logged) = (true, false);
        self.undo.charge = Charge { start_bytes: self.memory(), ..Charge::default() };
    }

    fn seal(&mut self) {
        self.end_undo_log();
        let section = mem::take(&mut self.undo);
        self.sealed.start_bytes.get_or_insert(section.charge.start_bytes);
        self.sealed.bytes += SECTION_BYTES + section.charge.bytes();
        self.sealed.log_bytes += section.charge.log_bytes();
        self.sealed.first_change_bytes += section.charge.first_change_bytes;
        if !section.steps.is_empty() || section.removed.is_some() || !section.origins.is_empty() {
            self.sealed.sections.push(Undo { spent: IndexMap::default(), ..section });
        }
    }

    /// The memory charged for the undo log. It is the same on all nodes.
    #[inline]
    pub(in crate::engine) fn undo_bytes(&self) -> usize {
        if !self.undo.is_on {
            return 0;
        }
        let bytes = self.sealed.bytes + self.undo.charge.bytes();
        match self.sealed.log_bytes + self.undo.charge.log_bytes() {
            0 => bytes,
            // The margin covers the first steps, so that a full store can run ordinary scripts.
            logs => bytes + self.pools().map_or(0, |it| logs.saturating_sub(it.grace())),
        }
    }

    /// What the running script or transaction has added to the data and the undo log.
    pub(super) fn request_bytes(&self) -> usize {
        let start = self.sealed.start_bytes.unwrap_or(self.undo.charge.start_bytes);
        if self.undo.is_on { (self.memory() + self.undo_bytes()).saturating_sub(start) } else { 0 }
    }

    /// The current section's charge for the keys that it has created, modified or moved.
    pub(in crate::engine) fn changed_key_bytes(&self) -> usize {
        self.undo.charge.step_bytes
    }

    /// The memory of the undo steps that are charged only for a key's first change in a log entry,
    /// even if that is rolled back.
    pub(in crate::engine) fn first_change_bytes(&self) -> usize {
        self.sealed.first_change_bytes + self.undo.charge.first_change_bytes
    }

    /// About the original size of the large values that the current section has modified.
    pub(in crate::engine) fn logged_value_bytes(&self) -> usize {
        self.undo.charge.logged_value_bytes
    }

    /// Declares that the running command only appends to its string and overwrites these ranges.
    /// Otherwise the whole string is copied before a script modifies it.
    #[inline]
    pub(in crate::engine) fn will_patch(&mut self, ranges: impl IntoIterator<Item = Range<usize>>) {
        if self.undo.is_on {
            self.undo.patch = Some(ranges.into_iter().collect());
        }
    }

    /// Charges undo steps that neither the arguments nor the size of the data reveal.
    pub(in crate::engine) fn charge_undo(&mut self, bytes: usize) {
        self.undo.charge.displaced_bytes += bytes;
    }

    /// Charges undo steps for elements that move to another key. Unlike old data, these are not
    /// bounded by the size of the data: every key that they pass through keeps a copy.
    pub(in crate::engine) fn charge_undo_of_move(&mut self, bytes: usize) {
        self.undo.charge.step_bytes += bytes;
    }

    /// Must be called after each command while recording. `data_bytes` is the data size before the
    /// command, and `written_bytes` is what the command added. Any shortfall from their sum is old
    /// data that the undo log now retains, which includes the values that it has replaced.
    #[inline]
    pub(in crate::engine) fn end_undone_command(
        &mut self,
        data_bytes: usize,
        written_bytes: usize,
        level: Level,
    ) {
        self.undo.patch = None;
        self.undo.charge.logged_changes += usize::from(mem::take(&mut self.undo.has_logged));
        self.end_undo_log();
        self.settle();
        let replaced_bytes = mem::take(&mut self.undo.charge.replaced_bytes);
        let charged_bytes = if level.has(Feature::ExactCharges) { replaced_bytes } else { 0 };
        self.undo.charge.displaced_bytes +=
            (data_bytes + written_bytes).saturating_sub(self.memory() + charged_bytes);
    }

    pub(super) fn end_undo_log(&mut self) {
        let Some(((database, key), deadline)) = self.undo.logged_key.take() else { return };
        let hash = self.hash(&key);
        let table = &mut self.databases[database].table;
        let position = table.position(hash, &key).expect("invariant: ended before a removal");
        let undo_log = table.value_mut(&self.hasher, position).end_undo_log();
        self.undo.add_undo_log((self.undo.origin(database), key), deadline, undo_log);
    }

    /// Records an undo step for an entry that is about to be modified or has just been created. One
    /// that is about to be replaced is only charged, and needs [`Self::save_replaced`].
    #[cold]
    pub(super) fn save(&mut self, database: u8, position: Position, change: Change) {
        self.end_undo_log();
        if !matches!(change, Change::Made | Change::Whole) {
            self.charge_logged_change(database, position);
        }
        let (undo, home) = (&mut self.undo, &mut self.databases[database]);
        let entry = home.table.at(position);
        let is_compressed_hash = matches!(entry.value, ValueRef::CompressedHash(_));
        if change == Change::Made || entry.version() != self.version {
            // The key is copied into its step and into `spent`.
            let step = CHANGED_KEY_BYTES + 2 * entry.long_key_bytes();
            let is_replaced =
                change == Change::Whole || change == Change::InPlace && is_compressed_hash;
            let replaced = if is_replaced { entry.footprint() } else { 0 };
            undo.charge.step_bytes += step;
            undo.charge.displaced_bytes += replaced;
            undo.charge.replaced_bytes += replaced;
            if change != Change::Made {
                undo.charge.first_change_bytes += 2 * step + replaced;
            }
        }
        if change == Change::Whole {
            return;
        }
        let place = undo.place(database, entry.key);
        if undo.spent(&place) == SAVED {
            return;
        }
        if change == Change::Made {
            undo.set_spent(&place, SAVED);
            return undo.steps.push(Step::Made(place));
        }
        if undo.is_worth_a_copy(&place, entry) {
            return undo.copy(place, entry);
        }
        let deadline = entry.deadline();
        if let (ValueRef::String(_) | ValueRef::CompressedHash(_), Change::Deadline) =
            (entry.value, change)
        {
            return undo.add_undo_log(place, deadline, UndoLog::default());
        }
        let (patch, object) = (undo.patch.take(), home.table.object_mut(position));
        if let Some(undo_log) = patch.and_then(|ranges| object.as_ref()?.before_patch(ranges)) {
            undo.add_undo_log(place, deadline, undo_log);
        } else if object.is_some_and(Value::begin_undo_log) {
            undo.logged_key = Some(((database, place.1), deadline));
        } else {
            undo.copy(place, home.table.at(position));
        }
    }

    /// The size of an entry's undo steps so far. It may differ between nodes.
    pub(super) fn spent_on(&self, database: u8, position: Position) -> usize {
        let place = || self.undo.place(database, self.databases[database].table.key(position));
        if self.undo.is_on { self.undo.spent(&place()) } else { SAVED }
    }

    /// Replaces the copy of a compressed hash that the running command has patched with a step that
    /// keeps only the old patch. `spent` is from before the command.
    pub(super) fn save_patch(&mut self, old: CompressedRef<'_>, spent: usize) {
        let undo = &mut self.undo;
        if !undo.is_on {
            return;
        }
        let (copied, kept) = (mem::take(&mut undo.charge.replaced_bytes), old.patch().len());
        undo.charge.displaced_bytes -= copied;
        undo.charge.first_change_bytes -= copied;
        undo.charge.logged_changes += kept / LOGGED_CHANGE_BYTES;
        let is_smaller = spent.saturating_add(LOGGED_CHANGE_BYTES + kept) < old.stored.len();
        let Some(Step::Was(database, copy)) =
            undo.steps.pop_if(|it| is_smaller && matches!(it, Step::Was(..)))
        else {
            return;
        };
        let (place, unpatch, mut undo_log) = ((database, copy.key), old.unpatcher(), UndoLog::on());
        undo_log.note(kept, |value| match value {
            Value::CompressedHash(hash) => unpatch(&mut hash.0),
            _ => unreachable!("invariant: later changes are taken back"),
        });
        // The key is no longer fully saved.
        if let Some(listed) = undo.spent.get_mut(&place) {
            *listed = spent;
        }
        undo.add_undo_log(place, copy.deadline, undo_log);
    }

    fn charge_logged_change(&mut self, database: u8, position: Position) {
        let entry = self.databases[database].table.at(position);
        if entry.bytes() <= COPIED_BYTES_MAX {
            return;
        }
        let Charge { start_bytes, logged_value_bytes: sum, .. } = self.undo.charge;
        let bytes = entry.footprint();
        self.undo.charge.logged_value_bytes = match entry.version() == self.version {
            // It may be counted already, or be new and need no steps.
            true => sum.max(bytes.saturating_sub(self.memory().saturating_sub(start_bytes))),
            false => sum + bytes,
        };
        self.undo.has_logged = true;
    }

    /// Moves the value of an entry that is about to be replaced into the undo log.
    #[cold]
    pub(super) fn save_replaced(
        &mut self,
        database: u8,
        (hash, key): (u64, &[u8]),
        position: Position,
    ) {
        let is_needed = self.snapshot_needs(database, hash, position);
        let entry = self.databases[database].table.at(position);
        match (self.snapshot_iter.as_mut().filter(|_| is_needed), entry.value) {
            // The clone of a long string shares its bytes.
            (Some(snapshot_iter), ValueRef::String(_)) => {
                snapshot_iter.keep(database, entry.to_entry())
            }
            _ => self.before_change(database, hash, position),
        }
        let place = self.undo.place(database, key);
        if self.undo.spent(&place) != SAVED {
            self.undo.set_spent(&place, SAVED);
            self.undo
                .steps
                .push(Step::Was(place.0, self.databases[database].table.take_entry(position)));
        }
    }

    /// Removes an entry and moves it into the undo log.
    #[cold]
    pub(super) fn remove_and_save(&mut self, database: u8, hash: u64, position: Position) {
        self.end_undo_log();
        self.before_change(database, hash, position);
        let entry = self.take_at(database, hash, position);
        let packs =
            self.undo.charge.removals >= REMOVALS_UNPACKED && entry.key.len() <= PACKED_BYTES_MAX;
        let has_stored_forms = self.has_stored_forms();
        let undo = &mut self.undo;
        undo.charge.removals += 1;
        undo.charge.removal_bytes += if packs { PACKED_KEY_BYTES } else { REMOVED_KEY_BYTES };
        // A long value had an allocation of its own. Level 8 charges for all.
        if let Some(len) = entry.value.view().compressed().map(|it| it.stored.len())
            && (!packs && len <= RECORD_BYTES_MAX || !has_stored_forms)
        {
            undo.charge.removal_bytes += COMPRESSED_KEY_BYTES + len / 4;
        }
        let place = undo.place(database, &entry.key);
        match undo.spent(&place) {
            SAVED => {}
            _ if packs => {
                undo.removed.get_or_insert_default().push(undo.steps.len(), place.0, entry)
            }
            _ => undo.steps.push(Step::Was(place.0, entry)),
        }
    }

    /// Records that `entry` has been removed in order to move it to an unused key. Returns true if
    /// the insertion needs no undo step of its own.
    #[cold]
    pub(super) fn save_move(&mut self, database: u8, entry: EntryRef<'_>, to: (u8, &[u8])) -> bool {
        let undo = &mut self.undo;
        let (from, to) = (undo.place(database, entry.key), undo.place(to.0, to.1));
        undo.charge.step_bytes += CHANGED_KEY_BYTES + 2 * (from.1.len() + to.1.len());
        // Moving it back would not restore its form.
        let is_decoded = from.0 != to.0 && entry.value.compressed().is_some();
        undo.charge.step_bytes += if is_decoded { entry.footprint() } else { 0 };
        let spent = undo.spent(&from);
        if spent == SAVED {
            return false;
        }
        // Changes in a flushed database are not logged, so the entry must be copied.
        if is_decoded || undo.is_worth_a_copy(&from, entry) || undo.flushed.contains(&to.0) {
            undo.copy(from, entry);
            return false;
        }
        // Nodes may differ in whether they get here, so charge what the insertion would have.
        undo.charge.step_bytes += CHANGED_KEY_BYTES + 2 * to.1.heap_bytes();
        undo.set_spent(&from, SAVED);
        undo.set_spent(&to, spent + size_of::<Step>() + from.1.len() + to.1.len());
        undo.steps.push(Step::Moved { from, to, deadline: entry.deadline() });
        true
    }

    pub(super) fn save_swap(&mut self, first: u8, second: u8) {
        self.end_undo_log();
        if self.undo.origins.is_empty() {
            self.undo.origins = self.numbers().collect();
        }
        self.undo.origins.swap(first.into(), second.into());
    }

    /// Saves the keys of a flushed database. The snapshot iterator gets them if the changes are
    /// committed.
    pub(super) fn save_flushed(&mut self, database: u8, flushed: Database) {
        let origin = self.undo.origin(database);
        if !self.undo.flushed.contains(&origin) {
            self.undo.flushed.push(origin);
            let keys = Box::new(flushed);
            self.undo.steps.push(Step::Flushed { origin, flushed_as: database, keys });
        }
    }

    /// Commits the changes since the last [`Keyspace::begin_undo`], or merges them into the
    /// enclosing transaction.
    #[inline]
    pub(in crate::engine) fn keep_changes(&mut self) {
        if mem::take(&mut self.sealed.is_nested) {
            self.seal();
            return self.begin_section();
        }
        if self.sealed.bytes > 0 || !self.undo.flushed.is_empty() {
            self.free_flushed_lazily();
        }
        let undo = &mut self.undo;
        undo.is_on = false;
        undo.removed = None;
        undo.steps.clear();
        undo.steps.shrink_to(STEPS_KEPT);
        undo.origins.clear();
        if !undo.spent.is_empty() {
            undo.spent = IndexMap::default();
        }
    }

    /// Drops all sections, and queues the databases they flushed for lazy freeing.
    #[cold]
    fn free_flushed_lazily(&mut self) {
        self.seal();
        let mut flushed = Vec::new();
        for mut section in mem::take(&mut self.sealed).sections {
            flushed.extend(mem::take(&mut section.steps).into_iter().filter_map(
                |step| match step {
                    Step::Flushed { origin, flushed_as, keys } => Some((origin, flushed_as, keys)),
                    _ => None,
                },
            ));
            if !section.origins.is_empty() {
                for (number, ..) in &mut flushed {
                    let swapped = self.numbers().find(|it| section.origin(*it) == *number);
                    *number = swapped.expect("invariant: a swap keeps all numbers");
                }
            }
        }
        // Oldest first, because it holds the entries that the snapshot iterator needs.
        for (number, flushed_as, keys) in flushed {
            self.free_lazily(number, flushed_as, *keys);
        }
    }

    /// Rolls back the changes since the last [`Keyspace::begin_undo`], without events or effects.
    /// Clients that watch or track these keys still see them as modified.
    pub(in crate::engine) fn undo_changes(&mut self) {
        self.end_undo_log();
        self.undo_section();
        if mem::take(&mut self.sealed.is_nested) {
            return self.begin_section();
        }
        for section in mem::take(&mut self.sealed).sections.into_iter().rev() {
            self.undo = section;
            self.undo_section();
        }
    }

    fn undo_section(&mut self) {
        let Undo { mut steps, mut removed, mut origins, .. } = mem::take(&mut self.undo);
        let (journal, interest) = (self.journal.take(), mem::take(&mut self.interest));
        for database in 0..origins.len() {
            while usize::from(origins[database]) != database {
                let origin = origins[database];
                self.exchange(database as u8, origin);
                origins.swap(database, origin.into());
            }
        }
        let last_step = || match removed.as_mut().and_then(|it| it.pop(steps.len())) {
            Some((database, entry)) => Some(Step::Was(database, entry)),
            None => steps.pop(),
        };
        std::iter::from_fn(last_step).for_each(|step| self.step_back(step));
        (self.journal, self.interest) = (journal, interest);
    }

    fn step_back(&mut self, step: Step) {
        const THERE: &str = "invariant: later changes are taken back";
        match step {
            Step::Made(place) => drop(self.take_held(place.0, &place.1)),
            Step::Was(database, it) => self.put_back(database, it),
            Step::Changed { place, deadline, undo_log } => {
                let mut entry = self.take_held(place.0, &place.1).expect(THERE);
                undo_log.walk_back(&mut entry.value);
                self.put_back(place.0, Entry { deadline, ..entry });
            }
            Step::Moved { from, to, deadline } => {
                let entry = self.take_held(to.0, &to.1).expect(THERE);
                self.put_back(from.0, Entry { key: from.1, deadline, ..entry });
            }
            Step::Flushed { origin: database, keys: previous, .. } => {
                self.settle();
                self.account.add(previous.size);
                let later = mem::replace(&mut self.databases[database], *previous);
                self.account.forget(later.size);
                self.lazy_free.add_flushed(Some(later.table.into()), later.size);
                self.databases.find_fields_due();
            }
        }
    }

    /// Takes an entry, even if it has expired.
    fn take_held(&mut self, database: u8, key: &[u8]) -> Option<Entry> {
        let hash = self.hash(key);
        let position = self.databases[database].table.position(hash, key)?;
        Some(self.take_at(database, hash, position))
    }

    fn put_back(&mut self, database: u8, entry: Entry) {
        self.take_held(database, &entry.key);
        entry.stamp.set_version(self.version);
        let usage = entry.stamp.usage();
        let is_new = self.restore_with_usage(database, entry, Some(usage));
        debug_assert!(is_new);
    }

    /// Rebuilds the index of field deadlines if the open key is a hash or set. That index is
    /// updated after a change, so an interrupted change leaves it stale.
    pub(in crate::engine) fn relist_open_key(&mut self) {
        let Some((database, position)) = self.account.open_position() else { return };
        let home = &mut self.databases[database];
        if !matches!(home.table.at(position).value, ValueRef::Hash(_) | ValueRef::Set(_)) {
            return;
        }
        home.field_deadlines.clear();
        for entry in home.table.iter().filter(|entry| entry.value.field_deadline() != 0) {
            home.field_deadlines
                .insert((entry.value.field_deadline(), self.hasher.hash(entry.key)));
        }
        self.databases.find_fields_due();
    }

    /// Removes the key that the running command has opened for writing, and returns its name.
    pub(in crate::engine) fn remove_open_key(&mut self) -> Option<SmallBytes> {
        let (database, position) = self.account.open_position()?;
        let key = SmallBytes::new(self.databases[database].table.key(position));
        self.remove_at(database, self.hash(&key), position);
        Some(key)
    }
}
