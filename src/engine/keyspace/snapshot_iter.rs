//! The snapshot iterator: visits all databases as of one point in time, while writes continue.
//! Public method names call this a "walk".
//!
//! Nothing is copied up front. The iterator only records the mark, which is the index of the last
//! applied log entry, and then advances incrementally in order of database and hash. If a key is
//! modified or removed before the iterator reaches it, its old entry is preserved (copy-on-write),
//! and preserved entries are visited first. An entry's version shows whether it predates the mark,
//! and the first write moves it past the mark. Each entry is therefore preserved at most once, and
//! newer entries are skipped. Compression and the expiry of a field are not writes and leave the
//! version as it is, so the iterator remembers the hashes of the keys that it has preserved for
//! those reasons.
//!
//! Hash order does not depend on how segments split, so table growth has no effect. A flush hands
//! whole tables to the iterator, which reads them in place for as long as the node keeps them too.
//! SWAPDB renumbers tables, so the iterator uses the database numbers as of the mark.
//!
//! A visitor may consume a large entry in parts. It then gets that entry again before any other,
//! even if the key is modified in the meantime.
//!
//! Copy-on-write works per key rather than per table segment, because random writes touch every
//! segment within about a second and would force a copy of the whole dataset. Within a large
//! collection it works per chunk: see [`crate::engine::types::containers::chunk`].

use std::collections::{BTreeSet, VecDeque};
use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::removed_value::RemovedValue;
use super::table::{Detached, Position};
use super::{Databases, Entry, EntryRef, FlushedTable, Hasher, Stamp, Table};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::settings::DATABASES_MAX;
use crate::engine::base::slot::{Layout, SlotFilter};
use crate::engine::types::containers::chunk::{Retained, Sharing};
use crate::engine::types::resume;
use crate::engine::types::value::Value;
use crate::shard::SlotSet;

/// The maximum number of segments per call. This keeps a call to about 50 µs even if all keys are
/// newer than the mark.
const SEGMENTS_PER_CALL: usize = 16;

/// Preserved entries of an aborted iteration to free per log entry. This takes about 50 µs.
const FREED_PER_ENTRY: usize = 1000;

/// Key bytes that may be hashed per byte that the visitor consumes. Hashing is about this much
/// faster than writing a snapshot.
const HASHED_PER_BYTE_MAX: usize = 16;

/// Smaller values are copied whole. They have only a few chunks.
const SHARED_BYTES_MIN: usize = 32 << 10;

/// An item of `skipped`, whose B-tree nodes are a little over half full.
const SKIPPED_BYTES: usize = 28;

/// Whether there is more to visit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalkProgress {
    Walking,
    /// Every entry has been visited, and the iterator has been dropped.
    Complete,
}

/// What a visitor wants next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visit {
    Next,
    /// Stop, and continue with the next entry in the next call.
    Pause,
    /// Stop, and continue with the same entry in the next call. Precondition: the visitor has made
    /// progress on it.
    Again,
}

/// Where to find the entry at [`SnapshotIter::next`], if the visitor has consumed only part of it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unfinished {
    None,
    InTable,
    Preserved,
}

pub(super) struct SnapshotIter {
    /// Entries up to this version are unchanged since the snapshot began.
    mark: u64,
    /// Everything before this database and hash has been visited.
    next: (usize, u64),
    unfinished: Unfinished,
    /// Key bytes hashed to locate the last entry in its table.
    hashed_bytes: usize,
    preserved: VecDeque<Preserved>,
    /// The databases and hashes whose entries have been preserved, whatever their versions say.
    skipped: BTreeSet<(u8, u64)>,
    /// The size of the preserved entries that were removed from their tables. They needed no
    /// allocation, so the limit does not apply to them.
    moved_bytes: usize,
    /// The size of those that were copied whole. It is part of `retained`.
    copied_bytes: usize,
    pub(crate) retained: Arc<Retained>,
    /// The size of the largest entry that has been moved or copied.
    largest_bytes: usize,
    /// The size of the largest entry that has been shared.
    largest_shared_bytes: usize,
    shared_keys: Vec<SharedKey>,
    flushed: Vec<Flushed>,
    /// The flushed tables that the node keeps. Each stands in for its database.
    kept: Vec<(u8, FlushedTable)>,
    /// Whether each database has been flushed, in which case all its current entries are newer than
    /// the mark.
    flushed_databases: [bool; DATABASES_MAX],
    /// Maps each current database number to its number at the mark. All other fields use the
    /// latter.
    numbers: [u8; DATABASES_MAX],
    /// If set, the keys of other hash slots are neither visited nor preserved.
    slots: Option<Box<SlotFilter>>,
}

/// A removed or modified entry, as it was at the mark.
#[derive(Debug)]
pub(super) struct Preserved {
    database: u8,
    /// What it was charged when it was preserved. Zero for entries of flushed tables.
    bytes: usize,
    method: Method,
    entry: Entry,
}

#[derive(Clone, Copy, Debug)]
enum Method {
    Moved,
    Copied,
    /// The entry has a placeholder. Its value is in [`Retained::values`], under this number.
    Shared(u64),
}

/// A live key that has shared its chunks. Their reference counts take memory that no footprint
/// includes, so they are freed after the snapshot.
#[derive(Debug)]
struct SharedKey {
    database: u8,
    hash: u64,
    cursor: usize,
}

/// The table of a flushed database. Hashes at or above `from` have not been visited.
struct Flushed {
    database: u8,
    from: u64,
    table: Detached,
}

impl SnapshotIter {
    pub(crate) fn new(mark: u64) -> Self {
        Self {
            mark,
            next: (0, 0),
            preserved: VecDeque::new(),
            skipped: BTreeSet::new(),
            unfinished: Unfinished::None,
            hashed_bytes: 0,
            moved_bytes: 0,
            copied_bytes: 0,
            retained: Retained::unlimited(),
            largest_shared_bytes: 0,
            shared_keys: Vec::new(),
            largest_bytes: 0,
            flushed: Vec::new(),
            kept: Vec::new(),
            flushed_databases: [false; DATABASES_MAX],
            numbers: std::array::from_fn(|database| database as u8),
            slots: None,
        }
    }

    fn covers(&self, database: u8, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.covers(database, key))
    }

    /// Whether the iterator still needs to visit an entry in its current state.
    #[inline]
    pub(crate) fn needs(&self, database: u8, hash: u64, stamp: &Stamp) -> bool {
        let database = self.number(database);
        stamp.version() <= self.mark
            && (usize::from(database), hash) >= self.next
            && !self.skipped.contains(&(database, hash))
    }

    #[inline]
    fn number(&self, database: u8) -> u8 {
        self.numbers[usize::from(database)]
    }

    /// Records that two databases have been swapped.
    pub(crate) fn swap(&mut self, first: u8, second: u8) {
        self.numbers.swap(first.into(), second.into());
    }

    /// Preserves an entry that has been removed from its table.
    pub(crate) fn keep(&mut self, database: u8, entry: Entry) {
        if self.covers(database, &entry.key) && !self.retained.is_aborted() {
            let bytes = entry.view().footprint();
            self.moved_bytes += bytes;
            self.preserve(database, entry, bytes, Method::Moved);
        }
    }

    fn preserve(&mut self, database: u8, entry: Entry, bytes: usize, method: Method) {
        let database = self.number(database);
        self.largest_bytes = self.largest_bytes.max(bytes);
        self.preserved.push_back(Preserved { database, bytes, method, entry });
    }

    /// Preserves an entry that is about to be modified.
    #[cold]
    pub(crate) fn keep_copy(
        &mut self,
        database: u8,
        hash: u64,
        table: &mut Table,
        position: Position,
    ) {
        if !self.covers(database, table.key(position)) || self.retained.is_aborted() {
            return;
        }
        let (bytes, mut sharing) = (table.at(position).footprint(), Sharing::new(&self.retained));
        let large = table.object_mut(position).filter(|_| bytes >= SHARED_BYTES_MIN);
        let (shared, entry) = (large.and_then(|it| it.share(&mut sharing)), table.at(position));
        if let Some(value) = shared {
            let charged = size_of::<Preserved>() + entry.key.len() + sharing.copied_bytes();
            let number = self.shared_keys.len() as u64;
            self.shared_keys.push(SharedKey { database, hash, cursor: 0 });
            self.largest_shared_bytes = self.largest_shared_bytes.max(bytes + charged);
            if self.retained.charge(charged) {
                self.retained.values().insert(number, value);
                let entry = entry.with_value(Value::PLACEHOLDER);
                self.preserve(database, entry, charged, Method::Shared(number));
            }
        } else if self.retained.charge(bytes) {
            self.copied_bytes += bytes;
            self.preserve(database, entry.to_entry(), bytes, Method::Copied);
        }
    }

    pub(crate) fn displaced_bytes(&self) -> usize {
        self.moved_bytes + self.retained.bytes() + SKIPPED_BYTES * self.skipped.len()
    }

    /// Takes the table of a flushed database, or returns it if it is not needed.
    pub(crate) fn flush(&mut self, database: u8, table: Detached) -> Option<Detached> {
        let Some(database) = self.note_flush(database) else { return Some(table) };
        self.add_flushed(database, table);
        None
    }

    /// Like [`Self::flush`], for a table that the node keeps.
    pub(crate) fn share_flushed(&mut self, database: u8, table: &FlushedTable) {
        if let Some(database) = self.note_flush(database) {
            self.kept.push((database, table.clone()));
        }
    }

    /// Returns the database's number at the mark, if its table is still needed.
    fn note_flush(&mut self, database: u8) -> Option<u8> {
        let database = self.number(database);
        let number = usize::from(database);
        (number >= self.next.0 && !mem::replace(&mut self.flushed_databases[number], true))
            .then_some(database)
    }

    fn add_flushed(&mut self, database: u8, table: Detached) {
        let from = if usize::from(database) == self.next.0 { self.next.1 } else { 0 };
        self.flushed.push(Flushed { database, from, table });
    }

    /// Moves one segment of a flushed table into `preserved`. Returns false if no flushed tables
    /// remain.
    fn take_flushed(&mut self, hash_of: impl Fn(&[u8]) -> u64) -> bool {
        let Some(Flushed { database, from, table }) = self.flushed.last_mut() else { return false };
        let is_due = |hash| hash >= *from && !self.skipped.contains(&(*database, hash));
        let covers = |key: &[u8]| self.slots.as_ref().is_none_or(|it| it.covers(*database, key));
        let needed = |entry: &Entry| {
            entry.version() <= self.mark && covers(&entry.key) && is_due(hash_of(&entry.key))
        };
        let preserved =
            |entry| Preserved { database: *database, bytes: 0, method: Method::Moved, entry };
        let taken =
            table.pop_entries().map(|all| self.preserved.extend(all.filter(needed).map(preserved)));
        if taken.is_none() {
            self.flushed.pop();
        }
        true
    }

    /// Moves the unfinished entry to the front of `preserved`.
    fn find_unfinished(&mut self, hash_of: impl Fn(&[u8]) -> u64) {
        let is_it =
            |it: &Preserved| (usize::from(it.database), hash_of(&it.entry.key)) == self.next;
        let position = self.preserved.iter().position(is_it);
        self.preserved.swap(0, position.expect("invariant: a needed entry is kept"));
        self.unfinished = Unfinished::None;
    }

    /// Visits preserved entries until none remain or the visitor stops.
    fn visit_preserved(
        &mut self,
        visit: &mut impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> ControlFlow<()> {
        while let Some(&Preserved { database, bytes, method, ref entry }) = self.preserved.front() {
            let wanted = if let Method::Shared(number) = method {
                let values = self.retained.values();
                visit(database, EntryRef { value: values[&number].view(), ..entry.view() })
            } else {
                visit(database, entry.view())
            };
            if wanted != Visit::Again {
                match method {
                    Method::Moved => self.moved_bytes -= bytes,
                    Method::Copied => {
                        self.copied_bytes -= bytes;
                        self.retained.release(bytes);
                    }
                    Method::Shared(number) => {
                        let _value = self.retained.values().remove(&number);
                        self.retained.release(bytes);
                    }
                }
                self.preserved.pop_front();
            }
            if wanted != Visit::Next {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    /// Visits the entries from before the mark in the next segment of `table`.
    fn visit_segment(
        &mut self,
        table: &Table,
        hash_of: impl Fn(&[u8]) -> u64,
        visit: &mut impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> ControlFlow<()> {
        let (database, from) = self.next;
        if self.slots.as_ref().is_some_and(|slots| slots.excludes(database as u8)) {
            self.next = (database + 1, 0);
            return ControlFlow::Continue(());
        }
        let (entries, end) = table.range_of(from);
        let old = || entries.positions().filter(|at| table.stamp(*at).version() <= self.mark);
        // Prefetch all records together, so that their cache misses overlap.
        old().for_each(|position| table.prefetch_record(position));
        let mut hashed_bytes = 0;
        let keys = old().map(|at| (table.key(at), at)).inspect(|it| hashed_bytes += it.0.len());
        let keys = keys.filter(|(key, _)| self.covers(database as u8, key));
        let mut found: Vec<_> = keys.map(|(key, at)| (hash_of(key), at)).collect();
        self.hashed_bytes = hashed_bytes;
        found.retain(|(hash, _)| *hash >= from && !self.skipped.contains(&(database as u8, *hash)));
        found.sort_unstable_by_key(|(hash, _)| *hash);
        if mem::replace(&mut self.unfinished, Unfinished::None) == Unfinished::InTable
            && found.first().is_none_or(|(hash, _)| *hash != from)
        {
            self.unfinished = Unfinished::Preserved;
            return ControlFlow::Continue(());
        }
        let mut wanted = Visit::Next;
        // Iteration resumes at a hash, so entries with equal hashes must be finished in one call.
        for equal in found.chunk_by(|one, other| one.0 == other.0) {
            let hash = equal[0].0;
            if wanted == Visit::Pause {
                self.next = (database, hash);
                return ControlFlow::Break(());
            }
            for entry in equal.iter().map(|(_, at)| table.at(*at)) {
                wanted = visit(database as u8, entry);
                while wanted == Visit::Again && equal.len() > 1 {
                    wanted = visit(database as u8, entry);
                }
            }
            if wanted == Visit::Again {
                (self.next, self.unfinished) = ((database, hash), Unfinished::InTable);
                return ControlFlow::Break(());
            }
        }
        self.next = end.map_or((database + 1, 0), |end| (database, end));
        if wanted == Visit::Next { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }

    pub(crate) fn restrict(&mut self, slots: &SlotSet, layout: Layout) {
        self.slots = Some(SlotFilter::new(slots, layout));
    }

    /// Preserves the entries with this hash, and skips them from now on.
    pub(crate) fn keep_hash(
        &mut self,
        databases: &mut Databases,
        hasher: &Hasher,
        database: u8,
        hash: u64,
    ) {
        let mut is_preserved = false;
        let table = &mut databases[database].table;
        for position in table.positions_of(hash).collect::<Vec<_>>() {
            let entry = table.at(position);
            if hasher.hash(entry.key) == hash && self.needs(database, hash, entry.stamp) {
                self.keep_copy(database, hash, table, position);
                is_preserved = true;
            }
        }
        if is_preserved {
            self.skipped.insert((self.number(database), hash));
        }
    }

    pub(crate) fn piece_bytes_min(&self) -> usize {
        self.hashed_bytes / HASHED_PER_BYTE_MAX
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.preserved.is_empty() && self.unfinished == Unfinished::None && self.flushed.is_empty()
    }

    /// Returns whether the visitor has stopped.
    pub(crate) fn visit_only_preserved(
        &mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> bool {
        self.unfinished == Unfinished::None
            && !self.retained.is_aborted()
            && self.visit_preserved(&mut visit).is_break()
    }

    pub(crate) fn release(&self, consumed: resume::Position) {
        if self.unfinished == Unfinished::None
            && let Some(Method::Shared(number)) = self.preserved.front().map(|it| it.method)
            && let Some(value) = self.retained.values().get_mut(&number)
        {
            value.release_before(consumed);
        }
    }

    pub(crate) fn paced_bytes(&self) -> usize {
        let whole = self.largest_bytes.min(self.moved_bytes + self.copied_bytes);
        self.displaced_bytes().saturating_sub(whole)
    }

    pub(crate) fn bytes_without_largest(&self) -> usize {
        let of_shared = self.largest_shared_bytes.min(self.retained.bytes() - self.copied_bytes);
        self.displaced_bytes().saturating_sub(self.largest_bytes.max(of_shared))
    }

    pub(crate) fn visit_some(
        &mut self,
        databases: &Databases,
        hasher: &Hasher,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> WalkProgress {
        if self.retained.is_aborted() {
            return WalkProgress::Walking;
        }
        let hash_of = |key: &[u8]| hasher.hash(key);
        // The node needs the memory of those that it has released, so they are taken apart first.
        while let Some(position) = self.kept.iter().position(|(_, it)| !it.is_shared()) {
            let (database, kept) = self.kept.swap_remove(position);
            kept.detach().into_iter().for_each(|table| self.add_flushed(database, table));
        }
        for _ in 0..SEGMENTS_PER_CALL {
            if self.unfinished == Unfinished::Preserved {
                if self.take_flushed(hash_of) {
                    continue;
                }
                self.find_unfinished(hash_of);
            }
            if self.unfinished == Unfinished::None {
                if self.visit_preserved(&mut visit).is_break() {
                    return WalkProgress::Walking;
                }
                if self.take_flushed(hash_of) {
                    continue;
                }
            }
            let database = self.next.0;
            if database == databases.len() {
                return WalkProgress::Complete;
            }
            let place = self.numbers.iter().position(|number| usize::from(*number) == database);
            let place = place.expect("invariant: a swap keeps all numbers");
            let kept = self.kept.iter().find(|(number, _)| usize::from(*number) == database);
            let flow = match kept.map(|(_, it)| it.clone()) {
                Some(kept) => self.visit_segment(&kept.table(), hash_of, &mut visit),
                None => self.visit_segment(&databases[place as u8].table, hash_of, &mut visit),
            };
            self.kept.retain(|(number, _)| usize::from(*number) >= self.next.0);
            if flow.is_break() {
                return WalkProgress::Walking;
            }
        }
        WalkProgress::Walking
    }
}

/// Keys waiting to be freed. A few are freed with each log entry, and the rest when the node is
/// idle.
#[derive(Debug, Default)]
pub(super) struct LazyFreeQueue {
    tables: Vec<Detached>,
    entries: VecDeque<Preserved>,
    /// Only the latest one waits. Removing another frees it at once.
    pub(crate) value: Option<RemovedValue>,
    shared_keys: Vec<SharedKey>,
    /// The footprint of the databases flushed since the queue was last empty.
    flushed_bytes: usize,
}

/// Segments of flushed databases to free per log entry. Each has up to 900 allocations and takes 50
/// µs.
const SEGMENTS_FREED_PER_ENTRY: usize = 2;

impl LazyFreeQueue {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
            && self.entries.is_empty()
            && self.value.is_none()
            && self.shared_keys.is_empty()
    }

    pub(crate) fn add_flushed(&mut self, table: Option<Detached>, bytes: usize) {
        self.tables.extend(table);
        self.flushed_bytes += bytes;
    }

    pub(crate) fn append(&mut self, mut other: Self) {
        self.flushed_bytes += other.flushed_bytes;
        self.tables.append(&mut other.tables);
        self.entries.append(&mut other.entries);
    }

    /// The number of queued keys.
    pub(crate) fn len(&self) -> usize {
        self.tables.iter().map(Detached::len).sum::<usize>()
            + self.entries.len()
            + usize::from(self.value.is_some())
    }

    pub(crate) fn free_some(&mut self) {
        for _ in 0..SEGMENTS_FREED_PER_ENTRY {
            self.tables.pop_if(|table| !table.free_some());
        }
        self.entries.truncate(self.entries.len().saturating_sub(FREED_PER_ENTRY));
        if self.is_empty() {
            self.flushed_bytes = 0;
        }
    }

    pub(crate) fn end(&mut self, snapshot_iter: SnapshotIter) {
        self.tables.extend(snapshot_iter.flushed.into_iter().map(|flushed| flushed.table));
        self.tables.extend(snapshot_iter.kept.into_iter().filter_map(|(_, it)| it.detach()));
        self.entries.extend(snapshot_iter.preserved);
        self.shared_keys.extend(snapshot_iter.shared_keys);
    }

    pub(crate) fn bytes(&self) -> usize {
        let flushed_bytes = if self.is_empty() { 0 } else { self.flushed_bytes };
        flushed_bytes + self.value.as_ref().map_or(0, |value| value.bytes)
    }

    /// Defragmenting takes back each chunk that is no longer shared, even if nothing is relocated.
    /// A key that has been renamed is left to the next sweep.
    pub(crate) fn unshare_some(&mut self, databases: &mut Databases, hasher: &Hasher) {
        let mut defrag = Defrag::new(&|_, _| false, 4 * FREED_PER_ENTRY);
        self.shared_keys.pop_if(|SharedKey { database, hash, cursor }| {
            let Some(home) = databases.get_mut(usize::from(*database)) else { return true };
            let is_it = |at: &Position| hasher.hash(home.table.key(*at)) == *hash;
            let position = home.table.positions_of(*hash).find(is_it);
            let value = position.and_then(|at| home.table.object_mut(at));
            value.is_none_or(|value| value.defragment(cursor, &mut defrag))
        });
    }

    pub(crate) fn free_all(&mut self) {
        *self = Self { shared_keys: mem::take(&mut self.shared_keys), ..Self::default() };
    }
}
