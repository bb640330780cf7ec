//! The list type. A short list is one allocation, and a longer one is a deque of packed chunks.
//!
//! The form follows from the content alone, as the footprint must, and is unrelated to what OBJECT
//! ENCODING returns. A list that crosses the boundary is converted in either direction, which
//! copies at most 255 elements.

mod builder;
mod chunks;
pub(crate) mod commands;
mod compact;
mod data_type;

use std::collections::vec_deque;
use std::hash::{Hash as HashKey, Hasher};
use std::{fmt, iter};

use smallvec::SmallVec;

use super::containers::chunk::Chunk;
use super::containers::packed::{self, Packed, entry_size};
pub(in crate::engine) use builder::Builder;
use chunks::Chunks;
use compact::Compact;

pub(crate) use super::containers::packed::End;

/// A list is stored inline in a `Value`, so that a short one needs only one allocation.
const _: () = assert!(size_of::<List>() == 16);

#[derive(Clone)]
pub struct List(Form);

#[derive(Clone)]
enum Form {
    Compact(Compact),
    Chunks(Box<Chunks>),
}

impl Default for List {
    fn default() -> Self {
        Self(Form::Compact(Compact::default()))
    }
}

impl List {
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Compact(compact) => compact.len(),
            Form::Chunks(chunks) => chunks.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The accounted size, which depends only on the elements.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.0 {
            Form::Compact(compact) => compact.logical_bytes(),
            Form::Chunks(chunks) => chunks.logical_bytes(),
        }
    }

    /// The heap bytes, which depend only on the elements.
    #[inline]
    pub(in crate::engine) fn footprint(&self) -> usize {
        match &self.0 {
            Form::Compact(compact) => compact.footprint(),
            // It will be compact when its undo log ends.
            Form::Chunks(chunks) if Compact::fits(chunks.len(), chunks.logical_bytes()) => {
                Compact::footprint_of(chunks.iter())
            }
            Form::Chunks(chunks) => chunks.footprint(),
        }
    }

    /// The name that OBJECT ENCODING returns, given `list-max-listpack-size`: an element count, or
    /// if negative, one of the sizes from 4 to 64 KiB.
    pub(crate) fn encoding(&self, listpack_size: i64) -> &'static str {
        let is_one = match listpack_size {
            0.. => self.len() as u64 <= listpack_size.max(1) as u64 && self.bytes() <= 8192,
            _ => self.bytes() <= 2048 << listpack_size.max(-5).unsigned_abs(),
        };
        if is_one { "listpack" } else { "quicklist" }
    }

    /// Pushes the elements in order.
    pub(crate) fn push_all(&mut self, end: End, elements: &[&[u8]]) {
        let size = elements.iter().map(|element| entry_size(element.len())).sum::<usize>();
        if let Form::Compact(compact) = &mut self.0
            && let len = compact.len()
            && Compact::fits(len + elements.len(), compact.logical_bytes() + size)
        {
            return match end {
                End::Left => compact.splice(0..0, elements.iter().rev().copied()),
                End::Right => compact.splice(len..len, elements.iter().copied()),
            };
        }
        let chunks = self.chunks();
        for element in elements {
            chunks.undo_log.note(0, move |list| list.discard(1, end));
            chunks.push(end, element);
        }
    }

    pub fn push(&mut self, end: End, element: &[u8]) {
        self.push_all(end, &[element]);
    }

    /// The element at one end.
    pub(crate) fn peek(&self, end: End) -> Option<&[u8]> {
        match (&self.0, end) {
            (Form::Compact(compact), End::Left) => compact.iter().next(),
            (Form::Compact(compact), End::Right) => compact.iter().next_back(),
            (Form::Chunks(chunks), _) => chunks.peek(end),
        }
    }

    /// Drops `count` elements from one end, or all if there are fewer.
    pub(crate) fn discard(&mut self, count: usize, end: End) {
        let mut count = count.min(self.len());
        if count == 0 {
            return;
        }
        if self.is_recording() {
            count = self.note_discard(count, end);
        }
        let start = if end == End::Left { 0 } else { self.len() - count };
        match &mut self.0 {
            Form::Compact(compact) => compact.splice(start..start + count, iter::empty()),
            Form::Chunks(chunks) => chunks.discard(count, end),
        }
        self.settle();
    }

    /// Precondition: `index < len`, and the undo log is off.
    fn remove(&mut self, index: usize) {
        match &mut self.0 {
            Form::Compact(compact) => compact.splice(index..index + 1, iter::empty()),
            Form::Chunks(chunks) => chunks.remove(index),
        }
        self.settle();
    }

    pub fn pop(&mut self, end: End) -> Option<Vec<u8>> {
        let element = self.peek(end)?.to_vec();
        self.discard(1, end);
        Some(element)
    }

    pub fn get(&self, index: usize) -> Option<&[u8]> {
        self.range(index, 1).next()
    }

    /// All elements in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        let (compact, chunks) = match &self.0 {
            Form::Compact(compact) => (compact.iter(), vec_deque::Iter::default()),
            Form::Chunks(chunks) => (compact::Iter::default(), chunks.chunks.iter()),
        };
        chunks.flat_map(|chunk| chunk.iter()).chain(compact)
    }

    /// Up to `count` elements, starting at `start`.
    pub fn range(&self, start: usize, count: usize) -> Range<'_> {
        let left = count.min(self.len().saturating_sub(start));
        let (compact, chunks) = Default::default();
        let mut range = Range { compact, chunks, current: Packed::empty(), left };
        match &self.0 {
            _ if left == 0 => {}
            Form::Compact(compact) => range.compact = compact.iter_from(start),
            Form::Chunks(chunks) => (range.current, range.chunks) = chunks.seek(start),
        }
        range
    }

    /// Replaces the element at `index`. Precondition: `index < len`.
    pub(crate) fn set(&mut self, index: usize, element: &[u8]) {
        if let Form::Compact(compact) = &mut self.0 {
            let size = compact.logical_bytes() + entry_size(element.len());
            let old_size = || entry_size(compact.iter_from(index).next().map_or(0, <[u8]>::len));
            if Compact::fits(0, size) || Compact::fits(0, size - old_size()) {
                return compact.splice(index..index + 1, iter::once(element));
            }
        }
        if self.is_recording() {
            self.note_removal(index, 1);
        }
        let chunks = self.chunks();
        chunks.undo_log.note(0, move |list| list.remove(index));
        chunks.set(index, element);
        self.settle();
    }

    /// Inserts `element` at `index`. Precondition: `index <= len`.
    pub fn insert(&mut self, index: usize, element: &[u8]) {
        if let Form::Compact(compact) = &mut self.0
            && Compact::fits(compact.len() + 1, compact.logical_bytes() + entry_size(element.len()))
        {
            return compact.splice(index..index, iter::once(element));
        }
        let chunks = self.chunks();
        chunks.undo_log.note(0, move |list| list.remove(index));
        chunks.insert(index, element);
    }

    /// Removes up to `limit` elements equal to `element`, starting from one end. Returns the number
    /// removed.
    pub(crate) fn remove_equal(&mut self, element: &[u8], limit: usize, from: End) -> usize {
        if self.is_recording() {
            self.note_removal_of_equal(element, limit, from);
        }
        let indexes = match &mut self.0 {
            Form::Compact(_) => self.indexes_of(element, limit, from),
            Form::Chunks(chunks) => {
                let removed = chunks.remove_equal(element, limit, from);
                self.settle();
                return removed;
            }
        };
        match (&self.0, &indexes[..]) {
            (_, [index]) => self.remove(*index),
            (Form::Compact(compact), [first, .., last]) => {
                let stays = |(index, other)| {
                    (!(*first..=*last).contains(&index) || other != element).then_some(other)
                };
                self.0 = Form::Compact(Compact::of(compact.iter().enumerate().filter_map(stays)));
            }
            _ => {}
        }
        indexes.len()
    }

    /// The positions of the first `limit` elements equal to `element`, counted from one end, in
    /// ascending order.
    fn indexes_of(&self, element: &[u8], limit: usize, from: End) -> SmallVec<[usize; 4]> {
        let index = |(index, other)| (other == element).then_some(index);
        let all = 0..self.len();
        let mut indexes: SmallVec<_> = match from {
            End::Left => all.zip(self.iter()).filter_map(index).take(limit).collect(),
            End::Right => all.rev().zip(self.iter().rev()).filter_map(index).take(limit).collect(),
        };
        indexes.sort_unstable();
        indexes
    }

    #[inline]
    fn is_recording(&self) -> bool {
        matches!(&self.0, Form::Chunks(chunks) if chunks.undo_log.is_on())
    }

    /// Moves whole chunks into the undo log. Returns how many elements are still to be dropped.
    #[cold]
    fn note_discard(&mut self, mut count: usize, end: End) -> usize {
        let chunks = self.chunks();
        while let Some(chunk) = chunks.detach(end, count) {
            count -= chunk.len();
            chunks.undo_log.note(chunk.size(), move |list| {
                list.chunks().attach(end, chunk);
                list.settle();
            });
        }
        self.note_removal(if end == End::Left { 0 } else { self.len() - count }, count);
        count
    }

    #[cold]
    fn note_removal(&mut self, start: usize, count: usize) {
        let mut removed = Self::default();
        self.range(start, count).for_each(|element| removed.push(End::Right, element));
        self.chunks().undo_log.note(removed.bytes(), move |list| match start {
            0 => removed.iter().rev().for_each(|element| list.push(End::Left, element)),
            _ => removed.iter().zip(start..).for_each(|(element, at)| list.insert(at, element)),
        });
    }

    #[cold]
    fn note_removal_of_equal(&mut self, element: &[u8], limit: usize, from: End) {
        let gaps = match from {
            End::Left => gaps_between(self.iter(), element, limit),
            End::Right => gaps_between(self.iter().rev(), element, limit),
        };
        let element = element.to_vec();
        self.chunks().undo_log.note(gaps.len() + element.len(), move |list| {
            let mut distance = 0;
            for gap in gaps {
                distance += usize::from(gap);
                if gap < u8::MAX {
                    let index = if from == End::Left { distance } else { list.len() - distance };
                    list.insert(index, &element);
                    distance += 1;
                }
            }
        });
    }

    /// The list in chunks, for a change after which it does not fit the compact form.
    #[inline]
    fn chunks(&mut self) -> &mut Chunks {
        if let Form::Compact(compact) = &self.0 {
            self.0 = Form::Chunks(Chunks::of(compact));
        }
        match &mut self.0 {
            Form::Chunks(chunks) => chunks,
            Form::Compact(_) => unreachable!("it was changed above"),
        }
    }

    /// Makes a list that has shrunk compact, unless it is recording undo steps.
    #[inline]
    fn settle(&mut self) {
        if let Form::Chunks(chunks) = &self.0
            && Compact::fits(chunks.len(), chunks.logical_bytes())
            && !chunks.undo_log.is_on()
        {
            self.0 = Form::Compact(Compact::of(chunks.iter()));
        }
    }
}

/// The number of other elements before each of the first `limit` that equal `element`. A gap of
/// `u8::MAX` continues in the next byte. Indexes could take more memory than the list itself.
fn gaps_between<'a>(all: impl Iterator<Item = &'a [u8]>, element: &[u8], limit: usize) -> Vec<u8> {
    const GAP_MAX: usize = u8::MAX as usize;
    let (mut gaps, mut start) = (Vec::new(), 0);
    for (index, _) in all.enumerate().filter(|(_, other)| *other == element).take(limit) {
        gaps.extend(iter::repeat_n(u8::MAX, (index - start) / GAP_MAX));
        gaps.push(((index - start) % GAP_MAX) as u8);
        start = index + 1;
    }
    gaps
}

/// An iterator over consecutive list elements.
#[derive(Clone, Debug)]
pub struct Range<'a> {
    compact: compact::Iter<'a>,
    chunks: vec_deque::Iter<'a, Chunk<Packed>>,
    current: packed::Iter<'a>,
    left: usize,
}

impl<'a> Iterator for Range<'a> {
    type Item = &'a [u8];

    #[inline(always)]
    fn next(&mut self) -> Option<&'a [u8]> {
        if self.left == 0 {
            return None;
        }
        self.left -= 1;
        if let Some(element) = self.current.next().or_else(|| self.compact.next()) {
            return Some(element);
        }
        self.current = self.chunks.next()?.iter();
        self.current.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Range<'_> {}

/// Shows the content in order, regardless of the memory layout.
impl fmt::Debug for List {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elements = self.iter().map(|element| element.escape_ascii().to_string());
        formatter.debug_list().entries(elements).finish()
    }
}

/// Shows the content in order, regardless of the memory layout.
impl HashKey for List {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|element| element.hash(state));
    }
}

#[cfg(test)]
mod tests;
