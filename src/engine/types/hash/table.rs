//! The in-memory form of a large hash: its rows, and the order of their deadlines.

use std::ops::Range;

use super::deadlines::FieldDeadlines;
use super::rows::{Iter, Rows};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::lookup::{MemberIndex, hash_of};
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::level_four;
use crate::numbers::Millis;

/// The accounted size of a pair in the `hashtable` encoding, excluding its field and value.
pub(super) const PAIR_OVERHEAD_BYTES: usize = 48;

const BOX_BYTES: usize = 128;
const _: () = assert!(size_of::<Table>() <= BOX_BYTES);

/// Invariant: `deadlines` lists exactly the rows that have one, and is `None` rather than empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    rows: Rows,
    deadlines: Option<Box<FieldDeadlines>>,
    /// Every write to the hash reads this twice.
    footprint: usize,
    pub(crate) undo_log: UndoLog<super::Hash>,
}

impl Table {
    /// Precondition: no row has a deadline.
    pub(crate) fn of(rows: Rows) -> Box<Self> {
        let mut table = Box::new(Self { rows, ..Self::default() });
        table.recount();
        table
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The accounted size, which depends only on the content.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        let of_deadlines = self.deadlines.as_deref().map_or(0, FieldDeadlines::logical_bytes);
        self.rows.payload() + self.len() * PAIR_OVERHEAD_BYTES + of_deadlines
    }

    /// The heap bytes, including the box that holds the table.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.footprint
    }

    fn recount(&mut self) {
        let mut real = BOX_BYTES + self.rows.footprint();
        let mut cap = level_four::hash(self.len()) + self.rows.rounded_payload();
        if let Some(deadlines) = &self.deadlines {
            real += deadlines.footprint();
            cap += deadlines.level_four_footprint();
        }
        self.footprint = real.min(cap);
    }

    pub(crate) fn member_index(&self) -> &dyn MemberIndex {
        &self.rows
    }

    /// The cursor runs over the chunks of the deadlines, and then over those of the rows.
    pub(crate) fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if let (0, Some(deadlines)) = (*cursor, &mut self.deadlines) {
            defrag.boxed(deadlines);
        }
        let runs = self.deadlines.as_deref().map_or(0, FieldDeadlines::chunk_count);
        defrag.walk(cursor, runs + self.rows.chunk_count(), |defrag, chunk| {
            match &mut self.deadlines {
                Some(deadlines) if chunk < runs => deadlines.defragment(chunk, defrag),
                _ => self.rows.defragment(chunk - runs, defrag),
            }
        })
    }

    /// A snapshot's copy. Serializers look fields up only for their deadlines, so it has an index
    /// only if there are any.
    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Box<Self> {
        sharing.copied(BOX_BYTES);
        Box::new(Self {
            rows: self.rows.share(sharing, self.deadlines.is_some()),
            deadlines: self.deadlines.as_mut().map(|deadlines| deadlines.share(sharing)),
            footprint: self.footprint,
            undo_log: UndoLog::default(),
        })
    }

    /// Drops rows of a snapshot's copy, unless a lookup may read them.
    pub(crate) fn release_before(&mut self, index: usize) {
        if self.deadlines.is_none() {
            self.rows.release_before(index);
        }
    }

    #[inline]
    pub(crate) fn get(&self, field: &[u8]) -> Option<&[u8]> {
        Some(self.rows.find(field, hash_of(field)).ok()?.1)
    }

    /// The field's position in iteration order.
    pub(crate) fn index(&self, field: &[u8]) -> Option<usize> {
        Some(self.rows.find(field, hash_of(field)).ok()?.0.position)
    }

    /// The field and value at `index` in iteration order.
    pub(crate) fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        (index < self.len()).then(|| self.rows.pair(index))
    }

    /// All fields with their values, in order.
    pub(crate) fn iter(&self) -> Iter<'_> {
        self.range(0..self.len())
    }

    /// The pairs at these positions. Precondition: the range is within the table.
    pub(crate) fn range(&self, range: Range<usize>) -> Iter<'_> {
        self.rows.range(range)
    }

    /// Sets the field, appending it if it is new, and keeps its deadline. Returns whether it is
    /// new.
    pub(crate) fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        let hash = hash_of(field);
        let (place, old) = match self.rows.find(field, hash) {
            Ok(found) => found,
            Err(vacancy) => {
                self.rows.push(vacancy, field, value, hash);
                self.recount();
                return true;
            }
        };
        if old.len() != value.len() {
            self.rows.set_value(place, field, value, hash);
            self.recount();
        } else if !value.is_empty() {
            self.rows.overwrite(place, field.len(), value);
        }
        false
    }

    /// Swaps the field with the one at `index`.
    pub(crate) fn move_to(&mut self, field: &[u8], index: usize) {
        if let Some(old) = self.index(field).filter(|old| *old != index) {
            let marks = [old, index].map(|it| self.deadline_at(it).is_absolute());
            self.unlist(old);
            self.unlist(index);
            self.rows.swap(old, index);
            self.list(old, marks[1]);
            self.list(index, marks[0]);
            self.recount();
        }
    }

    /// Removes a field with its deadline, and moves the last one into its place. Precondition:
    /// `index < len`.
    pub(crate) fn remove_at(&mut self, index: usize) {
        let last = self.len() - 1;
        self.unlist(index);
        if let Some(deadlines) = &mut self.deadlines
            && index != last
            && self.rows.expiry(last).0 != 0
        {
            deadlines.renumber(&self.rows, last, index);
        }
        self.rows.swap_remove(index);
        self.recount();
    }

    pub(crate) fn deadline(&self, field: &[u8]) -> Option<Millis> {
        self.deadlines.as_ref()?;
        Some(self.rows.expiry(self.index(field)?).0).filter(|at_ms| *at_ms != 0)
    }

    pub(crate) fn stored_deadline(&self, field: &[u8]) -> StoredDeadline {
        let index = self.deadlines.as_ref().and_then(|_| self.index(field));
        index.map_or(StoredDeadline::NONE, |index| self.deadline_at(index))
    }

    /// The deadline at `index` in iteration order. Precondition: `index < len`.
    pub(crate) fn deadline_at(&self, index: usize) -> StoredDeadline {
        let Some(deadlines) = &self.deadlines else { return StoredDeadline::NONE };
        let at_ms = self.rows.expiry(index).0;
        StoredDeadline::new(at_ms, at_ms != 0 && deadlines.is_absolute(&self.rows, index))
    }

    pub(crate) fn mark_all_absolute(&mut self) {
        self.deadlines.iter_mut().for_each(|it| it.mark_all_absolute());
    }

    /// Replaces the field's deadline and returns the old time or 0, if the field exists.
    pub(crate) fn replace_deadline(
        &mut self,
        field: &[u8],
        deadline: StoredDeadline,
    ) -> Option<Millis> {
        let at_ms = deadline.ms();
        assert!(at_ms < 1 << 48, "invariant: commands and loaders check the deadline");
        let index = self.index(field)?;
        let old_ms = self.rows.expiry(index).0;
        if old_ms != at_ms || self.deadline_at(index) != deadline {
            self.unlist(index);
            self.rows.set_deadline(index, at_ms);
            self.list(index, deadline.is_absolute());
            self.recount();
        }
        Some(old_ms)
    }

    /// The number of fields that have a deadline.
    pub(crate) fn deadline_count(&self) -> usize {
        self.deadlines.as_deref().map_or(0, FieldDeadlines::len)
    }

    /// The earliest deadline, or 0 if there is none.
    #[inline]
    pub(crate) fn first_deadline(&self) -> Millis {
        self.deadlines.as_deref().map_or(0, FieldDeadlines::first_ms)
    }

    /// The fields that have a deadline, in ascending order.
    pub(crate) fn expiring_fields(&self) -> impl DoubleEndedIterator<Item = (Millis, &[u8])> {
        self.deadlines.iter().flat_map(|it| it.iter()).map(|index| self.rows.expiry(index))
    }

    /// The number of fields whose deadline has passed.
    pub(crate) fn due_len(&self, clock_ms: Millis) -> usize {
        self.deadlines.as_ref().map_or(0, |deadlines| deadlines.due_len(&self.rows, clock_ms))
    }

    /// The positions of those fields.
    pub(crate) fn due_positions(&self, clock_ms: Millis) -> impl Iterator<Item = usize> {
        self.deadlines.iter().flat_map(|it| it.iter()).take(self.due_len(clock_ms))
    }

    fn list(&mut self, index: usize, is_absolute: bool) {
        if self.rows.expiry(index).0 != 0 {
            self.deadlines.get_or_insert_default().insert(&self.rows, index, is_absolute);
        }
    }

    #[inline]
    fn unlist(&mut self, index: usize) {
        if let Some(deadlines) = &mut self.deadlines
            && self.rows.expiry(index).0 != 0
        {
            match deadlines.len() {
                1 => self.deadlines = None,
                _ => deadlines.remove(&self.rows, index),
            }
        }
    }
}
