//! The snapshot iterator: visits all databases as of one point in time, while writes continue.
//! Public method names call this a "walk".
//!
//! Nothing is copied up front. The iterator only records the mark, which is the index of the last
//! applied log entry, and then advances incrementally in order of database and hash. If a key is
//! modified or removed before the iterator reaches it, its old entry is preserved (copy-on-write),
//! and preserved entries are visited first. An entry's version shows whether it predates the mark,
//! and the first write moves it past the mark. Each entry is therefore preserved at most once, and
//! newer entries are skipped. The expiry of a field is not a write and leaves the version as it is,
//! so the iterator remembers the hashes of the keys that it has preserved for that reason.
//!
//! Hash order does not depend on how segments split, so table growth has no effect. A flush hands
//! whole tables to the iterator. SWAPDB renumbers tables, so the iterator uses the database numbers
//! as of the mark.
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
use super::{Entry, EntryRef, Keyspace, Stamp, Table};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::settings::DATABASES_MAX;
use crate::engine::base::slot::{SlotBits, key_slot};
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

/// Whether there is more to visit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalkProgress {
    Walking,
    /// Every entry has been visited, and the iterator has been dropped.
    Complete,
}

/// What a visitor wants next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visit {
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
    retained: Arc<Retained>,
    /// The size of the largest entry that has been moved or copied.
    largest_bytes: usize,
    /// The size of the largest entry that has been shared.
    largest_shared_bytes: usize,
    shared_keys: Vec<SharedKey>,
    flushed: Vec<Flushed>,
    /// Whether each database has been flushed, in which case all its current entries are newer than
    /// the mark.
    flushed_databases: [bool; DATABASES_MAX],
    /// Maps each current database number to its number at the mark. All other fields use the
    /// latter.
    numbers: [u8; DATABASES_MAX],
    /// If set, the keys of other hash slots are neither visited nor preserved.
    slots: Option<Box<SlotBits>>,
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
    fn new(mark: u64) -> Self {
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
            flushed_databases: [false; DATABASES_MAX],
            numbers: std::array::from_fn(|database| database as u8),
            slots: None,
        }
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.contains(key_slot(key)))
    }

    /// Whether the iterator still needs to visit an entry in its current state.
    #[inline]
    pub fn needs(&self, database: u8, hash: u64, stamp: &Stamp) -> bool {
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
    pub fn swap(&mut self, first: u8, second: u8) {
        self.numbers.swap(first.into(), second.into());
    }

    /// Preserves an entry that has been removed from its table.
    pub fn keep(&mut self, database: u8, entry: Entry) {
        if self.covers(&entry.key) {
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
    pub fn keep_copy(&mut self, database: u8, hash: u64, table: &mut Table, position: Position) {
        if !self.covers(table.key(position)) || self.retained.is_aborted() {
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

    fn displaced_bytes(&self) -> usize {
        self.moved_bytes + self.retained.bytes()
    }

    /// Takes the table of a flushed database, or returns it if it is not needed.
    pub fn flush(&mut self, database: u8, table: Detached) -> Option<Detached> {
        let database = self.number(database);
        let number = usize::from(database);
        if self.flushed_databases[number] || number < self.next.0 {
            return Some(table);
        }
        let from = if number == self.next.0 { self.next.1 } else { 0 };
        self.flushed_databases[number] = true;
        self.flushed.push(Flushed { database, from, table });
        None
    }

    /// Moves one segment of a flushed table into `preserved`. Returns false if no flushed tables
    /// remain.
    fn take_flushed(&mut self, hash_of: impl Fn(&[u8]) -> u64) -> bool {
        let Some(Flushed { database, from, table }) = self.flushed.last_mut() else { return false };
        let is_due = |hash| hash >= *from && !self.skipped.contains(&(*database, hash));
        let covers = |key: &[u8]| self.slots.as_ref().is_none_or(|it| it.contains(key_slot(key)));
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
        let (entries, end) = table.range_of(from);
        let old = || entries.positions().filter(|at| table.stamp(*at).version() <= self.mark);
        // Prefetch all records together, so that their cache misses overlap.
        old().for_each(|position| table.prefetch_record(position));
        let mut hashed_bytes = 0;
        let keys = old().map(|at| (table.key(at), at)).inspect(|it| hashed_bytes += it.0.len());
        let keys = keys.filter(|(key, _)| self.covers(key));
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
}

/// Keys waiting to be freed. A few are freed with each log entry, and the rest when the node is
/// idle.
#[derive(Debug, Default)]
pub(super) struct LazyFreeQueue {
    tables: Vec<Detached>,
    entries: VecDeque<Preserved>,
    /// Only the latest one waits. Removing another frees it at once.
    value: Option<RemovedValue>,
    shared_keys: Vec<SharedKey>,
    /// The footprint of the databases flushed since the queue was last empty.
    flushed_bytes: usize,
}

/// Segments of flushed databases to free per log entry. Each has up to 900 allocations and takes 50
/// µs.
const SEGMENTS_FREED_PER_ENTRY: usize = 2;

/// Flushed keys may occupy the data limit divided by this without being counted in budgets.
const FLUSHED_SHARE: usize = 16;

impl LazyFreeQueue {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
            && self.entries.is_empty()
            && self.value.is_none()
            && self.shared_keys.is_empty()
    }

    pub fn add_flushed(&mut self, table: Option<Detached>, bytes: usize) {
        self.tables.extend(table);
        self.flushed_bytes += bytes;
    }

    pub fn append(&mut self, mut other: Self) {
        self.flushed_bytes += other.flushed_bytes;
        self.tables.append(&mut other.tables);
        self.entries.append(&mut other.entries);
    }

    /// The number of queued keys.
    pub fn len(&self) -> usize {
        self.tables.iter().map(Detached::len).sum::<usize>()
            + self.entries.len()
            + usize::from(self.value.is_some())
    }

    fn free_some(&mut self) {
        for _ in 0..SEGMENTS_FREED_PER_ENTRY {
            self.tables.pop_if(|table| !table.free_some());
        }
        self.entries.truncate(self.entries.len().saturating_sub(FREED_PER_ENTRY));
        if self.is_empty() {
            self.flushed_bytes = 0;
        }
    }

    fn end(&mut self, snapshot_iter: SnapshotIter) {
        self.tables.extend(snapshot_iter.flushed.into_iter().map(|flushed| flushed.table));
        self.entries.extend(snapshot_iter.preserved);
        self.shared_keys.extend(snapshot_iter.shared_keys);
    }
}

impl Keyspace {
    /// Starts a snapshot iteration over the current state, ending any previous one. Call it between
    /// log entries.
    pub fn begin_walk(&mut self) {
        self.end_walk();
        self.snapshot_iter = Some(Box::new(SnapshotIter::new(self.version)));
    }

    /// An upper bound on the memory of flushed or removed keys that have not been freed yet.
    pub(crate) fn lazy_free_bytes(&self) -> usize {
        let queue = &self.lazy_free;
        let flushed_bytes = if queue.is_empty() { 0 } else { queue.flushed_bytes };
        flushed_bytes + queue.value.as_ref().map_or(0, |value| value.bytes)
    }

    /// Limits the iteration that has just begun to the keys of these hash slots.
    pub fn restrict_walk(&mut self, slots: &SlotSet) {
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            snapshot_iter.slots = Some(Box::new(SlotBits::of(slots)));
        }
    }

    /// Preserves the entries with this hash, one of which is about to change without getting a new
    /// version.
    pub(super) fn before_unversioned_change(&mut self, database: u8, hash: u64) {
        let Some(snapshot_iter) = &mut self.snapshot_iter else { return };
        let mut is_preserved = false;
        let table = &mut self.databases[usize::from(database)].table;
        for position in table.positions_of(hash).collect::<Vec<_>>() {
            let entry = table.at(position);
            if self.hasher.hash(entry.key) == hash
                && snapshot_iter.needs(database, hash, entry.stamp)
            {
                snapshot_iter.keep_copy(database, hash, table, position);
                is_preserved = true;
            }
        }
        if is_preserved {
            snapshot_iter.skipped.insert((snapshot_iter.number(database), hash));
        }
    }

    /// Preserves all entries that the iteration still needs, so that the hash order may change.
    pub(super) fn preserve_unvisited(&mut self) {
        let Some(snapshot_iter) = &mut self.snapshot_iter else { return };
        let hash_of = |key: &[u8]| self.hasher.hash(key);
        while snapshot_iter.take_flushed(hash_of) {}
        for (home, database) in self.databases.iter_mut().zip(0..=u8::MAX) {
            let table = &mut home.table;
            let segments: Vec<_> = table.segments().map(|it| it.positions()).collect();
            for position in segments.into_iter().flatten() {
                let hash = hash_of(table.key(position));
                if snapshot_iter.needs(database, hash, table.stamp(position)) {
                    snapshot_iter.keep_copy(database, hash, table, position);
                }
            }
        }
        if snapshot_iter.unfinished != Unfinished::None && !snapshot_iter.retained.is_aborted() {
            snapshot_iter.find_unfinished(hash_of);
        }
        snapshot_iter.next = (self.databases.len(), 0);
    }

    /// Sets the copy-on-write limit of the current iteration, unless it already has one. A write
    /// that would exceed the limit aborts the iteration instead of making a copy.
    pub fn limit_walk(&mut self, copied_bytes_max: usize) {
        if let Some(snapshot_iter) = &self.snapshot_iter
            && snapshot_iter.retained.bytes_max() == usize::MAX
        {
            snapshot_iter.retained.set_bytes_max(copied_bytes_max);
        }
    }

    /// Whether the iteration has hit its copy-on-write limit. It then visits nothing more, and its
    /// owner must end it.
    pub fn is_walk_aborted(&self) -> bool {
        self.snapshot_iter.as_ref().is_some_and(|snapshot_iter| snapshot_iter.retained.is_aborted())
    }

    /// How many bytes a visitor should consume per call, given that it prefers `bytes`. Each call
    /// hashes all keys of a segment, and with very long keys that cost must not dominate.
    pub fn walk_piece_bytes(&self, bytes: usize) -> usize {
        bytes.max(
            self.snapshot_iter
                .as_ref()
                .map_or(0, |snapshot_iter| snapshot_iter.hashed_bytes / HASHED_PER_BYTE_MAX),
        )
    }

    /// Whether every key that has changed since the iteration began has been visited completely.
    pub(in crate::engine) fn is_walk_settled(&self) -> bool {
        self.snapshot_iter.as_ref().is_none_or(|it| {
            it.preserved.is_empty() && it.unfinished == Unfinished::None && it.flushed.is_empty()
        })
    }

    /// Like [`Keyspace::walk_in_parts`], but visits only preserved entries. Returns whether the
    /// visitor has stopped.
    pub(in crate::engine) fn walk_preserved(
        &mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> bool {
        let unblocked = self.snapshot_iter.as_mut().filter(|it| it.unfinished == Unfinished::None);
        unblocked.is_some_and(|it| {
            !it.retained.is_aborted() && it.visit_preserved(&mut visit).is_break()
        })
    }

    /// Reports how far the visitor has come in the entry that it has left unfinished, if any.
    pub(crate) fn release_consumed(&mut self, consumed: Option<resume::Position>) {
        if let Some((snapshot_iter, consumed)) = self.snapshot_iter.as_ref().zip(consumed)
            && snapshot_iter.unfinished == Unfinished::None
            && let Some(Method::Shared(number)) =
                snapshot_iter.preserved.front().map(|it| it.method)
            && let Some(value) = snapshot_iter.retained.values().get_mut(&number)
        {
            value.release_before(consumed);
        }
    }

    /// Aborts the snapshot iteration, if there is one.
    pub fn end_walk(&mut self) {
        if let Some(snapshot_iter) = self.snapshot_iter.take() {
            self.lazy_free.end(*snapshot_iter);
        }
    }

    #[cold]
    pub(super) fn free_value_lazily(&mut self, value: Value) {
        self.lazy_free.value = Some(RemovedValue::new(value, self.footprint()));
    }

    /// Frees part of the lazy-free queue. Returns false if the queue was empty.
    pub fn free_some(&mut self) -> bool {
        let has_some = self.has_condemned();
        if has_some {
            self.unshare_some();
            let data_bytes = self.footprint();
            self.lazy_free.value.take_if(|value| value.free_some(data_bytes));
            self.lazy_free.free_some();
        }
        has_some
    }

    /// Defragmenting takes back each chunk that is no longer shared, even if nothing is relocated.
    /// A key that has been renamed is left to the next sweep.
    fn unshare_some(&mut self) {
        let mut defrag = Defrag::new(&|_, _| false, 4 * FREED_PER_ENTRY);
        self.lazy_free.shared_keys.pop_if(|SharedKey { database, hash, cursor }| {
            let Some(home) = self.databases.get_mut(usize::from(*database)) else { return true };
            let is_it = |at: &Position| self.hasher.hash(home.table.key(*at)) == *hash;
            let position = home.table.positions_of(*hash).find(is_it);
            let value = position.and_then(|at| home.table.object_mut(at));
            value.is_none_or(|value| value.defragment(cursor, &mut defrag))
        });
    }

    /// Frees flushed keys immediately if they use a large share of memory, since budgets do not
    /// count them.
    #[cold]
    pub(in crate::engine) fn free_flushed_if_large(&mut self) {
        if self.lazy_free_bytes() > self.ceiling().data_bytes_max() / FLUSHED_SHARE {
            let shared_keys = mem::take(&mut self.lazy_free.shared_keys);
            self.lazy_free = LazyFreeQueue { shared_keys, ..LazyFreeQueue::default() };
        }
    }

    #[inline]
    pub fn has_condemned(&self) -> bool {
        !self.lazy_free.is_empty()
    }

    /// The number of keys in the lazy-free queue: from flushed databases, or old values.
    pub fn condemned_len(&self) -> usize {
        self.lazy_free.len()
    }

    /// Roughly how many bytes are retained only for the snapshot iterator.
    pub fn displaced_bytes(&self) -> usize {
        self.snapshot_iter.as_deref().map_or(0, SnapshotIter::displaced_bytes)
    }

    /// Bytes retained for the snapshot iterator, not counting the largest entry. A value that is
    /// modified constantly must be preserved by every snapshot, however large it is.
    pub fn displaced_bytes_beside_largest(&self) -> usize {
        let beside = |it: &SnapshotIter| {
            let of_shared = it.largest_shared_bytes.min(it.retained.bytes() - it.copied_bytes);
            it.displaced_bytes().saturating_sub(it.largest_bytes.max(of_shared))
        };
        self.snapshot_iter.as_deref().map_or(0, beside)
    }

    /// Visits some entries as they were when the iteration began, including expired ones that had
    /// not been removed. Each entry is visited once across all calls. Returns when the visitor
    /// breaks, or after a bounded amount of work. Without an active iterator, reports completion.
    ///
    /// The visitor must read a hash, set or sorted set by position. A preserved one has no index.
    pub fn walk_some(
        &mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> ControlFlow<()>,
    ) -> WalkProgress {
        self.walk_in_parts(|database, entry| match visit(database, entry) {
            ControlFlow::Continue(()) => Visit::Next,
            ControlFlow::Break(()) => Visit::Pause,
        })
    }

    /// Like [`Keyspace::walk_some`], for a visitor that may consume an entry over several calls.
    pub fn walk_in_parts(
        &mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> WalkProgress {
        let Some(snapshot_iter) = &mut self.snapshot_iter else { return WalkProgress::Complete };
        if snapshot_iter.retained.is_aborted() {
            return WalkProgress::Walking;
        }
        let hash_of = |key: &[u8]| self.hasher.hash(key);
        for _ in 0..SEGMENTS_PER_CALL {
            if snapshot_iter.unfinished == Unfinished::Preserved {
                if snapshot_iter.take_flushed(hash_of) {
                    continue;
                }
                snapshot_iter.find_unfinished(hash_of);
            }
            if snapshot_iter.unfinished == Unfinished::None {
                if snapshot_iter.visit_preserved(&mut visit).is_break() {
                    return WalkProgress::Walking;
                }
                if snapshot_iter.take_flushed(hash_of) {
                    continue;
                }
            }
            let database = snapshot_iter.next.0;
            if database == self.databases.len() {
                self.end_walk();
                return WalkProgress::Complete;
            }
            let place =
                snapshot_iter.numbers.iter().position(|number| usize::from(*number) == database);
            let place = place.expect("invariant: a swap keeps all numbers");
            let table = &self.databases[place].table;
            if snapshot_iter.visit_segment(table, hash_of, &mut visit).is_break() {
                return WalkProgress::Walking;
            }
        }
        WalkProgress::Walking
    }
}
