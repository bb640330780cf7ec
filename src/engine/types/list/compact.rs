//! The in-memory form of a short list: one allocation, with one byte of overhead per element.
//!
//! After a [`Header`] come the lengths of all elements, a gap, the elements themselves, and another
//! gap. The gaps are whatever the size class leaves over, so they cost nothing, and they let most
//! pushes and pops at either end leave the other elements in place. Keeping the lengths apart lets
//! the list be read in both directions with one length per element.

use std::ops::Range;

use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::lookup::prefetch_compact;
use crate::engine::types::containers::packed::entry_size;

const LEN_MAX: usize = u8::MAX as usize;

/// The largest accounted size.
const BYTES_MAX: usize = 8192;

const HEADER_BYTES: usize = 6;

/// A length from this on takes four bytes: this tag, two bytes of length, and the tag again.
const WIDE: u8 = 254;

/// Invariant: the length of `bytes` is the size class of the content. An empty list has no
/// allocation.
#[derive(Clone, Debug, Default)]
pub(super) struct Compact {
    bytes: Box<[u8]>,
}

#[derive(Clone, Copy, Default)]
struct Header {
    len: usize,
    /// The number of wide lengths.
    wide: usize,
    /// The location of the elements.
    start: usize,
    end: usize,
}

/// What a run of elements takes.
#[derive(Clone, Copy, Default)]
struct Size {
    lengths: usize,
    data: usize,
}

impl Header {
    #[inline]
    fn lengths(self) -> usize {
        self.len + 3 * self.wide
    }
}

impl Size {
    #[inline]
    fn of<'a>(elements: impl Iterator<Item = &'a [u8]>) -> (usize, Self) {
        elements.fold((0, Self::default()), |(count, Self { lengths, data }), element| {
            let width = if element.len() < WIDE.into() { 1 } else { 4 };
            (count + 1, Self { lengths: lengths + width, data: data + element.len() })
        })
    }

    #[inline]
    fn capacity(self) -> usize {
        if self.lengths == 0 { 0 } else { allocated(HEADER_BYTES + self.lengths + self.data) }
    }
}

impl Compact {
    /// Whether a list of this length and accounted size has this form.
    #[inline]
    pub(crate) fn fits(len: usize, bytes: usize) -> bool {
        len <= LEN_MAX && bytes <= BYTES_MAX
    }

    /// Precondition: the elements fit.
    pub(crate) fn of<'a>(elements: impl Iterator<Item = &'a [u8]> + Clone) -> Self {
        let mut list = Self::default();
        list.splice(0..0, elements);
        list
    }

    /// The footprint of [`Compact::of`] these elements.
    pub(crate) fn footprint_of<'a>(elements: impl Iterator<Item = &'a [u8]>) -> usize {
        Size::of(elements).1.capacity()
    }

    #[inline]
    fn header(&self) -> Header {
        let Some(&[len, wide, a, b, c, d]) = self.bytes.first_chunk() else {
            return Header::default();
        };
        let [start, end] = [[a, b], [c, d]].map(|bytes| u16::from_le_bytes(bytes).into());
        Header { len: len.into(), wide: wide.into(), start, end }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.header().len
    }

    /// The accounted size: the sum of [`entry_size`] over the elements.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        let Header { len, wide, start, end } = self.header();
        let overhead = |len| entry_size(len) - len;
        end - start + (len - wide) * overhead(0) + wide * overhead(WIDE.into())
    }

    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch_compact(&self.bytes);
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.bytes);
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_> {
        let header = self.header();
        let lengths = self.bytes.get(HEADER_BYTES..HEADER_BYTES + header.lengths());
        Iter { lengths: lengths.unwrap_or_default(), data: &self.bytes[header.start..header.end] }
    }

    /// Iterates from the element at `index`. Precondition: `index <= len`.
    pub(crate) fn iter_from(&self, index: usize) -> Iter<'_> {
        let (Iter { lengths, data }, (head, _)) = (self.iter(), self.around(index..index));
        Iter { lengths: &lengths[head.lengths..], data: &data[head.data..] }
    }

    /// The sizes of the elements before and after a range, found from the nearer end.
    #[inline]
    fn around(&self, range: Range<usize>) -> (Size, Size) {
        let mut iter = self.iter();
        let all = iter.size();
        let passed = |iter: &Iter<'_>| Size {
            lengths: all.lengths - iter.lengths.len(),
            data: all.data - iter.data.len(),
        };
        let after = self.len() - range.end;
        if range.start <= after {
            iter.by_ref().take(range.start).for_each(drop);
            let head = passed(&iter);
            iter.by_ref().take(range.len()).for_each(drop);
            (head, iter.size())
        } else {
            iter.by_ref().rev().take(after).for_each(drop);
            let tail = passed(&iter);
            iter.by_ref().rev().take(range.len()).for_each(drop);
            (iter.size(), tail)
        }
    }

    /// Replaces the elements in `range`. Preconditions: the range is in bounds, and the result
    /// fits.
    pub(crate) fn splice<'a>(
        &mut self,
        range: Range<usize>,
        new: impl Iterator<Item = &'a [u8]> + Clone,
    ) {
        let old = self.header();
        let (head, tail) = self.around(range.clone());
        let (count, added) = Size::of(new.clone());
        let len = old.len - range.len() + count;
        let lengths = head.lengths + added.lengths + tail.lengths;
        let size = Size { lengths, data: head.data + added.data + tail.data };
        if len == 0 {
            self.bytes = Box::default();
            return;
        }
        let start = self.start_for(size, head.data <= tail.data);
        let end = start + size.data;
        let old_lengths_end = HEADER_BYTES + old.lengths();
        self.move_parts(
            size.capacity(),
            [
                (HEADER_BYTES, HEADER_BYTES, head.lengths),
                (
                    old_lengths_end - tail.lengths,
                    HEADER_BYTES + lengths - tail.lengths,
                    tail.lengths,
                ),
                (old.start, start, head.data),
                (old.end - tail.data, end - tail.data, tail.data),
            ],
        );
        let (mut length_at, mut data_at) = (HEADER_BYTES + head.lengths, start + head.data);
        for element in new {
            length_at += write_length(&mut self.bytes[length_at..], element.len());
            self.bytes[data_at..data_at + element.len()].copy_from_slice(element);
            data_at += element.len();
        }
        let len = u8::try_from(len).expect("invariant: the list fits");
        let wide = ((lengths - usize::from(len)) / 3) as u8;
        let [[a, b], [c, d]] = [start, end].map(|at| (at as u16).to_le_bytes());
        self.bytes[..HEADER_BYTES].copy_from_slice(&[len, wide, a, b, c, d]);
    }

    /// Where the elements start after a change near one end. If possible, those at the other end
    /// stay in place. Otherwise the end that changes gets most of the room.
    #[inline]
    fn start_for(&self, size: Size, is_left: bool) -> usize {
        let (old, capacity) = (self.header(), size.capacity());
        let (min, max) = (HEADER_BYTES + size.lengths, capacity - size.data);
        let kept = if is_left { old.end.saturating_sub(size.data) } else { old.start };
        match is_left {
            _ if capacity == self.bytes.len() && (min..=max).contains(&kept) => kept,
            true => max - (max - min) / 8,
            false => min + (max - min) / 8,
        }
    }

    /// Moves disjoint parts, given as (from, to, size) in ascending order, within a buffer of
    /// `capacity` bytes.
    #[inline]
    fn move_parts(&mut self, capacity: usize, parts: [(usize, usize, usize); 4]) {
        let parts = parts.into_iter().filter(|(_, _, size)| *size > 0);
        if capacity != self.bytes.len() {
            let mut bytes = vec![0; capacity].into_boxed_slice();
            for (from, to, size) in parts {
                bytes[to..to + size].copy_from_slice(&self.bytes[from..from + size]);
            }
            self.bytes = bytes;
            return;
        }
        // In this order, no part is overwritten before it has moved.
        for (from, to, size) in parts.clone().filter(|(from, to, _)| to < from) {
            self.bytes.copy_within(from..from + size, to);
        }
        for (from, to, size) in parts.rev().filter(|(from, to, _)| to > from) {
            self.bytes.copy_within(from..from + size, to);
        }
    }
}

/// Returns the number of bytes written.
#[inline]
fn write_length(target: &mut [u8], len: usize) -> usize {
    if len < WIDE.into() {
        target[0] = len as u8;
        return 1;
    }
    let [low, high] = (len as u16).to_le_bytes();
    target[..4].copy_from_slice(&[WIDE, low, high, WIDE]);
    4
}

/// A double-ended iterator over a [`Compact`].
#[derive(Clone, Debug, Default)]
pub(super) struct Iter<'a> {
    lengths: &'a [u8],
    data: &'a [u8],
}

impl Iter<'_> {
    #[inline]
    fn size(&self) -> Size {
        Size { lengths: self.lengths.len(), data: self.data.len() }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let (len, lengths) = match self.lengths {
            [WIDE, low, high, _, rest @ ..] => (u16::from_le_bytes([*low, *high]), rest),
            [len, rest @ ..] => ((*len).into(), rest),
            [] => return None,
        };
        let (element, data) = self.data.split_at(len.into());
        *self = Self { lengths, data };
        Some(element)
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let (len, lengths) = match self.lengths {
            [rest @ .., _, low, high, WIDE] => (u16::from_le_bytes([*low, *high]), rest),
            [rest @ .., len] => ((*len).into(), rest),
            [] => return None,
        };
        let (data, element) = self.data.split_at(self.data.len() - usize::from(len));
        *self = Self { lengths, data };
        Some(element)
    }
}
