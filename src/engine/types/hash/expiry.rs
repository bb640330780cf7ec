//! A view of the live fields of a hash at a given time.
//!
//! A field is live until the clock reaches its deadline. Expired fields are removed in order of
//! deadline and then name, so that the remaining fields have the same order on every node.

use super::{Form, Hash, Iter};
use crate::numbers::Millis;

/// The live fields of a hash at a given time. It is as fast as the hash itself, unless an expired
/// field has not been removed yet.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    hash: &'a Hash,
    /// The clock, if any fields have expired.
    hidden: Option<Millis>,
}

impl<'a> View<'a> {
    #[inline]
    pub(super) fn new(hash: &'a Hash, clock_ms: Millis) -> Self {
        let hidden = (1..=clock_ms).contains(&hash.first_deadline()).then_some(clock_ms);
        Self { hash, hidden }
    }

    /// The whole hash, including its expired fields.
    pub(crate) fn stored(&self) -> &'a Hash {
        self.hash
    }

    /// Whether the hash has expired fields that have not been removed yet.
    pub(crate) fn hides_some(&self) -> bool {
        self.hidden.is_some()
    }

    #[inline]
    fn hides(&self, field: &[u8]) -> bool {
        self.hidden.is_some_and(|clock_ms| self.deadline(field).is_some_and(|at| at <= clock_ms))
    }

    pub(crate) fn len(&self) -> usize {
        self.hash.len() - self.hidden.map_or(0, |clock_ms| self.hash.due_len(clock_ms))
    }

    #[inline]
    pub(crate) fn get(&self, field: &[u8]) -> Option<&'a [u8]> {
        if self.hides(field) { None } else { self.hash.get(field) }
    }

    pub(crate) fn contains(&self, field: &[u8]) -> bool {
        self.get(field).is_some()
    }

    /// When the field expires, if ever.
    pub(crate) fn deadline(&self, field: &[u8]) -> Option<Millis> {
        self.hash.deadline(field)
    }

    /// The field and value at `index` in iteration order. Slow while any fields are hidden.
    pub(crate) fn at(&self, index: usize) -> Option<(&'a [u8], &'a [u8])> {
        self.hash.at(self.live_positions().get(index)?)
    }

    /// Prepares random access. For a large hash, this reads the index of deadlines but no field.
    #[inline]
    pub(crate) fn live_positions(&self) -> LivePositions {
        let Some(clock_ms) = self.hidden else { return LivePositions::default() };
        match &self.hash.form {
            Form::Table(table) => LivePositions::new(table.len(), table.due_positions(clock_ms)),
            Form::Packed(_) => {
                let due = self.hash.iter().enumerate().filter(|(_, (field, _))| self.hides(field));
                LivePositions::new(self.hash.len(), due.map(|(position, _)| position))
            }
        }
    }

    /// All fields with their values, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        self.shown(self.hash.iter())
    }

    /// See [`Hash::scan`].
    pub(crate) fn scan(
        &self,
        cursor: u64,
        count: usize,
    ) -> (u64, impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a>) {
        let (next, part) = self.hash.scan(cursor, count);
        (next, self.shown(part))
    }

    fn shown(&self, fields: Iter<'a>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let view = *self;
        fields.filter(move |(field, _)| !view.hides(field))
    }
}

/// Maps an index among the live fields to a position among the stored ones.
#[derive(Default)]
pub(crate) struct LivePositions {
    /// For every 64 positions, a mask of those that are not hidden, and the number of such
    /// positions before them. Empty if none is hidden.
    words: Vec<(u64, usize)>,
}

impl LivePositions {
    fn new(len: usize, hidden: impl Iterator<Item = usize>) -> Self {
        let mut words = vec![(u64::MAX, 0); len.div_ceil(64)];
        hidden.for_each(|position| words[position / 64].0 &= !(1 << (position % 64)));
        let mut live = 0;
        for (mask, before) in &mut words {
            *before = live;
            live += mask.count_ones() as usize;
        }
        Self { words }
    }

    /// An index past the live fields gives `None`, or a position past the stored ones.
    #[inline]
    pub(crate) fn get(&self, index: usize) -> Option<usize> {
        if self.words.is_empty() {
            return Some(index);
        }
        let word = self.words.partition_point(|(_, before)| *before <= index) - 1;
        let (mask, before) = self.words[word];
        let bit = (0..64).filter(|bit| mask >> bit & 1 != 0).nth(index - before)?;
        Some(64 * word + bit)
    }
}
