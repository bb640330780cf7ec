//! The order in which the fields of a large hash expire: by deadline, then by name.
//!
//! The rows store both, so this holds only their positions, in sorted runs of bounded length.
//! The rows have no spare bit, so the mark of an absolute deadline is here too.

use super::rows::Rows;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::capacity::{Lean, shared_footprint};
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::column::chunk_bytes;
use crate::engine::types::level_four;
use crate::numbers::Millis;

/// The accounted size of a deadline, excluding the field name.
pub(super) const DEADLINE_OVERHEAD_BYTES: usize = 88;

/// A longer run is split.
const RUN_LEN_MAX: usize = 1024;
/// A shorter run is merged with the next one.
const RUN_LEN_MIN: usize = RUN_LEN_MAX / 8;

/// Set in the position of a row whose deadline is absolute.
const ABSOLUTE: u32 = 1 << 31;

#[inline]
fn position_of(item: u32) -> usize {
    (item & !ABSOLUTE) as usize
}

/// Invariant: no run is empty. A row must not move or change its deadline while it is listed.
#[derive(Clone, Debug, Default)]
pub(super) struct FieldDeadlines {
    runs: Vec<Chunk<Vec<u32>>>,
    len: usize,
    absolute_len: usize,
    /// Every access to the hash reads the earliest deadline.
    first_ms: Millis,
    /// The sum of the lengths of the fields.
    payload: usize,
    /// The same, each rounded to its size class.
    rounded_payload: usize,
}

impl FieldDeadlines {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        self.payload + self.len * DEADLINE_OVERHEAD_BYTES
    }

    /// The heap bytes, including the box that holds this, and an eighth of spare capacity.
    pub(crate) fn footprint(&self) -> usize {
        96 + self.len * 9 / 2
    }

    pub(crate) fn level_four_footprint(&self) -> usize {
        self.rounded_payload + level_four::deadlines(self.len)
    }

    #[inline]
    pub(crate) fn first_ms(&self) -> Millis {
        self.first_ms
    }

    /// The positions in order of expiry.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = usize> {
        self.runs.iter().flat_map(|run| run.iter()).map(|item| position_of(*item))
    }

    /// The run, and the index in it, after the last position that `is_before`. Precondition: there
    /// is a run.
    fn partition(&self, is_before: impl Fn(&u32) -> bool) -> (usize, usize) {
        let last = self.runs.len() - 1;
        let run = self.runs[..last].partition_point(|run| is_before(&run[run.len() - 1]));
        (run, self.runs[run].partition_point(is_before))
    }

    /// Where a row is or belongs. Fields expire at one end, and are usually added at the other.
    fn seek(&self, rows: &Rows, position: usize) -> (usize, usize) {
        let (expiry, run) = (rows.expiry(position), self.runs.len() - 1);
        let is_before = |other: &u32| rows.expiry(position_of(*other)) < expiry;
        match self.runs[run][..] {
            _ if position_of(self.runs[0][0]) == position => (0, 0),
            [.., last] if position_of(last) == position => (run, self.runs[run].len() - 1),
            [.., last] if is_before(&last) => (run, self.runs[run].len()),
            _ => self.partition(is_before),
        }
    }

    /// The number of fields whose deadline has passed.
    pub(crate) fn due_len(&self, rows: &Rows, clock_ms: Millis) -> usize {
        let (run, index) = self.partition(|it| rows.expiry(position_of(*it)).0 <= clock_ms);
        index + self.runs[..run].iter().map(|run| run.len()).sum::<usize>()
    }

    /// Precondition: the row is listed.
    pub(crate) fn is_absolute(&self, rows: &Rows, position: usize) -> bool {
        if self.absolute_len == 0 || self.absolute_len == self.len {
            return self.absolute_len > 0;
        }
        let (run, index) = self.seek(rows, position);
        self.runs[run][index] & ABSOLUTE != 0
    }

    pub(crate) fn mark_all_absolute(&mut self) {
        for run in self.runs.iter_mut().filter(|run| run.iter().any(|it| it & ABSOLUTE == 0)) {
            run.make_mut().iter_mut().for_each(|item| *item |= ABSOLUTE);
        }
        self.absolute_len = self.len;
    }

    /// Precondition: the row has a deadline and is not listed.
    pub(crate) fn insert(&mut self, rows: &Rows, position: usize, is_absolute: bool) {
        assert!(position < ABSOLUTE as usize, "invariant: memory ends before");
        self.absolute_len += usize::from(is_absolute);
        let (run, index) = if self.runs.is_empty() {
            self.runs = vec![Chunk::default()];
            (0, 0)
        } else {
            self.seek(rows, position)
        };
        let positions = self.runs[run].make_mut();
        positions.make_room(1);
        positions.insert(index, position as u32 | if is_absolute { ABSOLUTE } else { 0 });
        self.split_if_long(run);
        let (at_ms, field) = rows.expiry(position);
        self.len += 1;
        self.payload += field.len();
        self.rounded_payload += shared_footprint(field.len());
        if (run, index) == (0, 0) {
            self.first_ms = at_ms;
        }
    }

    /// Precondition: the row is listed, and is not the only one.
    pub(crate) fn remove(&mut self, rows: &Rows, position: usize) {
        let (run, index) = self.seek(rows, position);
        let positions = self.runs[run].make_mut();
        let item = positions.remove(index);
        self.absolute_len -= usize::from(item & ABSOLUTE != 0);
        assert!(position_of(item) == position, "invariant: the runs are sorted");
        positions.release_spare();
        if positions.is_empty() {
            self.runs.remove(run);
        } else if positions.len() < RUN_LEN_MIN && run + 1 < self.runs.len() {
            let (next, positions) = (self.runs.remove(run + 1), self.runs[run].make_mut());
            positions.make_room(next.len());
            positions.extend_from_slice(&next);
            self.split_if_long(run);
        }
        self.runs.release_spare();
        let field_len = rows.pair(position).0.len();
        self.len -= 1;
        self.payload -= field_len;
        self.rounded_payload -= shared_footprint(field_len);
        if (run, index) == (0, 0) {
            self.first_ms = rows.expiry(position_of(self.runs[0][0])).0;
        }
    }

    /// Follows a listed row that is about to move.
    pub(crate) fn renumber(&mut self, rows: &Rows, old: usize, new: usize) {
        let (run, index) = self.seek(rows, old);
        let item = &mut self.runs[run].make_mut()[index];
        *item = *item & ABSOLUTE | new as u32;
    }

    fn split_if_long(&mut self, run: usize) {
        let positions = self.runs[run].make_mut();
        if positions.len() > RUN_LEN_MAX {
            let later = positions.split_off(RUN_LEN_MAX / 2);
            positions.fit();
            self.runs.make_room(1);
            self.runs.insert(run + 1, Chunk::new(later));
        }
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.runs.len()
    }

    /// Relocates a run, and the directory with the first one.
    pub(crate) fn defragment(&mut self, run: usize, defrag: &mut Defrag<'_>) {
        if run == 0 {
            defrag.vec(&mut self.runs);
        }
        if let Some(positions) = self.runs[run].get_mut() {
            defrag.vec(positions);
        }
    }

    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Box<Self> {
        sharing.copied(allocated(size_of::<Self>()));
        let runs = sharing.chunks(&mut self.runs, |run| chunk_bytes(run, |_| 0));
        Box::new(Self { runs, ..*self })
    }
}
