//! The compact set encodings: a few integers or short strings in one exactly sized allocation.
//!
//! The first byte says which. Above [`INTEGERS`], it adds the width of each integer, and the
//! integers follow in ascending order, in little-endian two's complement. The width is the least
//! that fits all of them. Otherwise the first byte is the number of strings, and each string
//! follows its one-byte length. An empty set of integers has no bytes at all.
//!
//! Both encodings are canonical, so the size depends only on the content.

use std::ops::Range;
use std::slice::ChunksExact;

use super::{Member, Set};
use crate::engine::base::bytes::are_same;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::base::number::parse_integer;
use crate::engine::types::containers::capacity::{edit, resize_gap};
use crate::engine::types::containers::draft::Draft;
use crate::engine::types::containers::lookup::prefetch_compact;
use crate::engine::types::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};

/// Higher than any number of strings.
const INTEGERS: u8 = 0xf0;

#[derive(Clone, Debug, Default)]
pub(super) struct Compact {
    bytes: Box<[u8]>,
}

/// The fewest bytes that hold the integer.
fn width_of(integer: i64) -> usize {
    let magnitude = if integer < 0 { !integer } else { integer };
    (i64::BITS - magnitude.leading_zeros()) as usize / 8 + 1
}

#[inline]
fn decode(bytes: &[u8]) -> i64 {
    match *bytes {
        [a] => a.cast_signed().into(),
        [a, b] => i16::from_le_bytes([a, b]).into(),
        [a, b, c] => (i32::from_le_bytes([0, a, b, c]) >> 8).into(),
        _ => {
            // The two words overlap, unless the width is 8.
            let ends = bytes.first_chunk().zip(bytes.last_chunk());
            let (low, high) = ends.expect("invariant: no width is 0");
            i64::from(i32::from_le_bytes(*high)) << (8 * (bytes.len() - 4))
                | i64::from(u32::from_le_bytes(*low))
        }
    }
}

impl Compact {
    /// An empty set of strings. The default is an empty set of integers.
    pub(crate) fn of_strings() -> Self {
        Self { bytes: Box::new([0]) }
    }

    /// The width of the integers, or `None` for a set of strings.
    #[inline]
    fn width(&self) -> Option<usize> {
        match self.bytes.first() {
            None => Some(1),
            Some(head) => head.checked_sub(INTEGERS).map(usize::from),
        }
    }

    #[inline]
    pub(crate) fn has_integers(&self) -> bool {
        self.width().is_some()
    }

    #[inline]
    fn body(&self) -> &[u8] {
        self.bytes.get(1..).unwrap_or_default()
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.width().map_or_else(|| self.bytes[0].into(), |width| self.body().len() / width)
    }

    /// The accounted size: 8 bytes for an integer, and a string's length plus 2.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        match self.has_integers() {
            true => self.len() * size_of::<i64>(),
            false => self.body().len() + self.len(),
        }
    }

    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        allocated(self.bytes.len())
    }

    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch_compact(&self.bytes);
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.bytes);
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        match self.width() {
            Some(width) => Iter::Integers(self.body().chunks_exact(width)),
            None => Iter::Strings(Strings(self.body())),
        }
    }

    /// `None` for a set of strings.
    pub(crate) fn integers(&self) -> Option<impl Iterator<Item = i64>> {
        Some(self.body().chunks_exact(self.width()?).map(decode))
    }

    pub(crate) fn at(&self, index: usize) -> Option<Member<'_>> {
        match self.iter() {
            Iter::Integers(mut integers) => integers.nth(index).map(decode).map(Member::integer),
            Iter::Strings(mut strings) => strings.nth(index).map(Member::Bytes),
        }
    }

    /// The member's position in iteration order.
    #[inline]
    pub(crate) fn index(&self, member: &[u8]) -> Option<usize> {
        match self.width() {
            Some(width) => self.search(parse_integer(member)?, width).ok(),
            None => Strings(self.body()).position(|other| are_same(other, member)),
        }
    }

    /// `None` for a set of strings.
    #[inline]
    pub(crate) fn contains_integer(&self, integer: i64) -> Option<bool> {
        Some(self.search(integer, self.width()?).is_ok())
    }

    /// Like [`slice::binary_search`].
    fn search(&self, integer: i64, width: usize) -> Result<usize, usize> {
        fn among<const WIDTH: usize>(body: &[u8], integer: i64) -> Result<usize, usize> {
            body.as_chunks::<WIDTH>().0.binary_search_by_key(&integer, |bytes| decode(bytes))
        }
        let by_width = [
            among::<1>, among::<2>, among::<3>, among::<4>, among::<5>, among::<6>, among::<7>,
            among::<8>,
        ];
        by_width[width - 1](self.body(), integer)
    }

    /// Returns whether the integer is new. Precondition: this is a set of integers.
    pub(crate) fn add_integer(&mut self, integer: i64) -> bool {
        let old = self.width().expect("invariant: a set of integers");
        let Err(index) = self.search(integer, old) else { return false };
        let width = old.max(width_of(integer));
        if width != old || self.bytes.is_empty() {
            self.set_width(old, width);
        }
        let at = 1 + index * width;
        self.resize_gap(at..at, width).copy_from_slice(&integer.to_le_bytes()[..width]);
        true
    }

    fn set_width(&mut self, old: usize, width: usize) {
        *self = Self::of_integers(self.body().chunks_exact(old).map(decode), width);
    }

    fn of_integers(integers: impl ExactSizeIterator<Item = i64>, width: usize) -> Self {
        // Writing whole words needs no function call. Each overwrites the excess of the last.
        let len = 1 + integers.len() * width;
        let mut bytes = vec![INTEGERS + width as u8; len + size_of::<i64>()];
        for (index, integer) in integers.enumerate() {
            bytes[1 + index * width..][..size_of::<i64>()].copy_from_slice(&integer.to_le_bytes());
        }
        Self { bytes: bytes[..len].into() }
    }

    /// Appends a string. Precondition: this is a set of fewer than 200 strings, and the member is
    /// new and shorter than 256 bytes.
    pub(crate) fn push_string(&mut self, member: &[u8]) {
        let end = self.bytes.len();
        let entry = self.resize_gap(end..end, 1 + member.len());
        entry[0] = member.len() as u8;
        entry[1..].copy_from_slice(member);
        self.bytes[0] += 1;
    }

    /// Integers stay in order, but the last string moves into the gap. Precondition: `index < len`.
    pub(crate) fn remove_at(&mut self, index: usize) {
        let Some(width) = self.width() else { return self.remove_string(index) };
        let at = 1 + index * width;
        self.resize_gap(at..at + width, 0);
        let mut integers = self.body().chunks_exact(width).map(decode);
        match [integers.next(), integers.next_back()].into_iter().flatten().map(width_of).max() {
            None => *self = Self::default(),
            Some(needed) if needed < width => self.set_width(width, needed),
            Some(_) => {}
        }
    }

    fn remove_string(&mut self, index: usize) {
        let mut strings = Strings(self.body());
        let size = 1 + strings.nth(index).expect("invariant: index < len").len();
        let end = self.bytes.len() - strings.0.len();
        let last_size = strings.last().map_or(0, |last| 1 + last.len());
        self.bytes[end..].rotate_right(last_size);
        self.resize_gap(end - size..end, 0);
        self.bytes[0] -= 1;
    }

    /// Replaces the bytes at `gap` with `size` bytes, for the caller to fill.
    fn resize_gap(&mut self, gap: Range<usize>, size: usize) -> &mut [u8] {
        let start = gap.start;
        edit(&mut self.bytes, |bytes| _ = resize_gap(bytes, gap, size));
        &mut self.bytes[start..start + size]
    }
}

/// A set that is being built. Invariant: it does not have both integers and strings.
pub(super) struct CompactDraft {
    /// In ascending order. `None` for a set of strings.
    integers: Option<Vec<i64>>,
    strings: Draft,
}

impl CompactDraft {
    #[inline]
    pub(crate) fn new(has_integers: bool) -> Self {
        Self { integers: has_integers.then(Vec::new), strings: Draft::new(1) }
    }

    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        let of_strings = self.strings.bytes.len() - 1 + self.strings.len();
        self.integers.as_deref().map_or(of_strings, size_of_val)
    }

    /// Returns whether the member is new, or `None` if the set might no longer be compact.
    #[inline]
    pub(crate) fn try_add(&mut self, member: &[u8]) -> Option<bool> {
        if self.integers.is_some()
            && let Some(integer) = parse_integer(member)
        {
            return self.try_add_integer(integer);
        }
        let len = self.integers.as_ref().map_or(self.strings.len(), Vec::len);
        if len >= COMPACT_LEN_MAX || member.len() > COMPACT_STRING_BYTES_MAX {
            return None;
        }
        if let Some(integers) = self.integers.take() {
            integers.into_iter().for_each(|it| _ = self.add_string(&Member::integer(it)));
        }
        Some(self.add_string(member))
    }

    /// Like [`Self::try_add`], but also returns `None` for a set of strings.
    #[inline(always)]
    pub(crate) fn try_add_integer(&mut self, integer: i64) -> Option<bool> {
        let integers = self.integers.as_mut().filter(|it| it.len() < Set::INTEGERS_LEN_MAX)?;
        if integers.last() < Some(&integer) {
            integers.push(integer);
            return Some(true);
        }
        Some(integers.binary_search(&integer).map_err(|at| integers.insert(at, integer)).is_err())
    }

    /// Precondition: this is a set of strings, and the member fits.
    #[inline]
    pub(crate) fn add_string(&mut self, member: &[u8]) -> bool {
        let is_new = self.strings.admit(member, |bytes, at| &bytes[at + 1..][..bytes[at].into()]);
        if is_new {
            let bytes = &mut self.strings.bytes;
            bytes[0] += 1;
            bytes.push(member.len() as u8);
            bytes.extend_from_slice(member);
        }
        is_new
    }

    pub(crate) fn finish(&self) -> Compact {
        match self.integers.as_deref() {
            None => Compact { bytes: self.strings.bytes[..].into() },
            Some([]) => Compact::default(),
            Some(all) => {
                let width = width_of(all[0]).max(width_of(all[all.len() - 1]));
                Compact::of_integers(all.iter().copied(), width)
            }
        }
    }
}

/// Members in order.
#[derive(Clone, Debug)]
pub enum Iter<'a> {
    Integers(ChunksExact<'a, u8>),
    Strings(Strings<'a>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = Member<'a>;

    #[inline]
    fn next(&mut self) -> Option<Member<'a>> {
        match self {
            Self::Integers(integers) => integers.next().map(decode).map(Member::integer),
            Self::Strings(strings) => strings.next().map(Member::Bytes),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Strings<'a>(&'a [u8]);

impl<'a> Iterator for Strings<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let (len, rest) = self.0.split_first()?;
        let (string, rest) = rest.split_at(usize::from(*len));
        self.0 = rest;
        Some(string)
    }
}

#[test]
fn integers_take_the_least_width_that_fits_all() {
    for width in 1..=8 {
        let highest = i64::MAX >> (64 - 8 * width);
        for integer in [highest, !highest] {
            let mut set = Compact::default();
            assert!(set.add_integer(0) && set.add_integer(integer) && set.add_integer(-1));
            assert_eq!(set.bytes.len(), 1 + 3 * width);
            let index = set.index(integer.to_string().as_bytes()).unwrap();
            set.remove_at(index);
            assert_eq!(*set.bytes, [INTEGERS + 1, 0xff, 0]);
        }
        assert_eq!(width_of(highest.saturating_add(1)), 8.min(width + 1));
    }
}
