//! Drives the snapshot iterator and the lazy-free queue.

use std::ops::ControlFlow;

use crate::engine::keyspace::removed_value::RemovedValue;
use crate::engine::keyspace::snapshot_iter::{SnapshotIter, Visit, WalkProgress};
use crate::engine::keyspace::{EntryRef, Keyspace};
use crate::engine::types::resume;
use crate::engine::types::value::Value;
use crate::shard::SlotSet;

/// Flushed keys may occupy the data limit divided by this without being counted in budgets.
const FLUSHED_SHARE: usize = 16;

impl Keyspace {
    /// Starts a snapshot iteration over the current state, ending any previous one. Call it between
    /// log entries.
    pub(crate) fn begin_walk(&mut self) {
        self.end_walk();
        self.snapshot_iter = Some(Box::new(SnapshotIter::new(self.version)));
    }

    /// An upper bound on the memory of flushed or removed keys that have not been freed yet.
    pub(crate) fn lazy_free_bytes(&self) -> usize {
        self.lazy_free.bytes()
    }

    /// Limits the iteration that has just begun to the keys of these hash slots.
    pub(crate) fn restrict_walk(&mut self, slots: &SlotSet) {
        let layout = self.layout();
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            snapshot_iter.restrict(slots, layout);
        }
    }

    /// Preserves the entries with this hash, one of which is about to change without getting a new
    /// version.
    pub(super) fn before_unversioned_change(&mut self, database: u8, hash: u64) {
        if let Some(snapshot_iter) = &mut self.snapshot_iter {
            snapshot_iter.keep_hash(&mut self.databases, &self.hasher, database, hash);
        }
    }

    /// Sets the copy-on-write limit of the current iteration, unless it already has one. A write
    /// that would exceed the limit aborts the iteration instead of making a copy.
    pub(crate) fn limit_walk(&mut self, copied_bytes_max: usize) {
        if let Some(snapshot_iter) = &self.snapshot_iter
            && snapshot_iter.retained.bytes_max() == usize::MAX
        {
            snapshot_iter.retained.set_bytes_max(copied_bytes_max);
        }
    }

    /// Replaces the copy-on-write limit: it becomes `more` than is in use, but at least `floor`.
    pub(crate) fn renew_walk_limit(&mut self, more: usize, floor: usize) {
        if let Some(SnapshotIter { retained, .. }) = self.snapshot_iter.as_deref() {
            retained.set_bytes_max(retained.bytes().saturating_add(more).max(floor));
        }
    }

    /// Makes the iteration hit its copy-on-write limit, so that it retains no further keys.
    pub(in crate::engine) fn abort_walk(&mut self) {
        if let Some(SnapshotIter { retained, .. }) = self.snapshot_iter.as_deref() {
            retained.set_bytes_max(0);
            retained.charge(1);
        }
    }

    /// Whether the iteration has hit its copy-on-write limit. It then visits nothing more, and its
    /// owner must end it.
    pub(crate) fn is_walk_aborted(&self) -> bool {
        self.snapshot_iter.as_ref().is_some_and(|snapshot_iter| snapshot_iter.retained.is_aborted())
    }

    /// How many bytes a visitor should consume per call, given that it prefers `bytes`. Each call
    /// hashes all keys of a segment, and with very long keys that cost must not dominate.
    pub(crate) fn walk_piece_bytes(&self, bytes: usize) -> usize {
        bytes.max(self.snapshot_iter.as_deref().map_or(0, SnapshotIter::piece_bytes_min))
    }

    /// Whether every key that has changed since the iteration began has been visited completely.
    pub(in crate::engine) fn is_snapshot_settled(&self) -> bool {
        self.snapshot_iter.as_deref().is_none_or(SnapshotIter::is_settled)
    }

    /// Like [`Keyspace::walk_in_parts`], but visits only preserved entries. Returns whether the
    /// visitor has stopped.
    pub(in crate::engine) fn visit_preserved_entries(
        &mut self,
        visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> bool {
        self.snapshot_iter.as_mut().is_some_and(|it| it.visit_only_preserved(visit))
    }

    /// Reports how far the visitor has come in the entry that it has left unfinished, if any.
    pub(crate) fn release_consumed(&mut self, consumed: Option<resume::Position>) {
        if let Some((snapshot_iter, consumed)) = self.snapshot_iter.as_ref().zip(consumed) {
            snapshot_iter.release(consumed);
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
        self.lazy_free.value = Some(RemovedValue::new(value, self.memory()));
    }

    /// Frees part of the lazy-free queue. Returns false if the queue was empty.
    pub(crate) fn free_some(&mut self) -> bool {
        let has_some = self.has_condemned();
        if has_some {
            self.lazy_free.unshare_some(&mut self.databases, &self.hasher);
            let data_bytes = self.memory();
            self.lazy_free.value.take_if(|value| value.free_some(data_bytes));
            self.lazy_free.free_some();
        }
        has_some
    }

    /// Frees flushed keys immediately if they use a large share of memory, since budgets do not
    /// count them.
    #[cold]
    pub(in crate::engine) fn free_flushed_if_large(&mut self) {
        if self.lazy_free_bytes() > self.ceiling().data_bytes_max() / FLUSHED_SHARE {
            self.lazy_free.free_all();
        }
    }

    #[inline]
    pub(crate) fn has_condemned(&self) -> bool {
        !self.lazy_free.is_empty()
    }

    /// The number of keys in the lazy-free queue: from flushed databases, or old values.
    pub(crate) fn condemned_len(&self) -> usize {
        self.lazy_free.len()
    }

    /// Roughly how many bytes are retained only for the snapshot iterator.
    pub(crate) fn displaced_bytes(&self) -> usize {
        self.snapshot_iter.as_deref().map_or(0, SnapshotIter::displaced_bytes)
    }

    /// Bytes retained for the snapshot iterator, not counting the largest entry. A value that is
    /// modified constantly must be preserved by every snapshot, however large it is.
    pub(crate) fn displaced_bytes_beside_largest(&self) -> usize {
        self.snapshot_iter.as_deref().map_or(0, SnapshotIter::bytes_without_largest)
    }

    /// The retained bytes that writers pay for. The largest entry that was preserved whole is left
    /// out, because no pace would have made it smaller.
    pub(crate) fn paced_copy_bytes(&self) -> usize {
        self.snapshot_iter.as_deref().map_or(0, SnapshotIter::paced_bytes)
    }

    /// Visits some entries as they were when the iteration began, including expired ones that had
    /// not been removed. Each entry is visited once across all calls. Returns when the visitor
    /// breaks, or after a bounded amount of work. Without an active iterator, reports completion.
    ///
    /// The visitor must read a hash, set or sorted set by position. A preserved one has no index.
    pub(crate) fn walk_some(
        &mut self,
        mut visit: impl FnMut(u8, EntryRef<'_>) -> ControlFlow<()>,
    ) -> WalkProgress {
        self.walk_in_parts(|database, entry| match visit(database, entry) {
            ControlFlow::Continue(()) => Visit::Next,
            ControlFlow::Break(()) => Visit::Pause,
        })
    }

    /// Like [`Keyspace::walk_some`], for a visitor that may consume an entry over several calls.
    pub(crate) fn walk_in_parts(
        &mut self,
        visit: impl FnMut(u8, EntryRef<'_>) -> Visit,
    ) -> WalkProgress {
        let Some(snapshot_iter) = &mut self.snapshot_iter else { return WalkProgress::Complete };
        let progress = snapshot_iter.visit_some(&self.databases, &self.hasher, visit);
        if progress == WalkProgress::Complete {
            self.end_walk();
        }
        progress
    }
}
