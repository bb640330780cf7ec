//! The compact sorted set encoding: items stored contiguously in one allocation, ordered by (score,
//! member).
//!
//! A header holds the number of items (1 byte) and the total length of the members (2 bytes). An
//! item consists of its size (1 byte), the score and the member. Most scores are counts or
//! timestamps, so an integer takes 1 to 7 bytes: its zigzag code, above a unary count of those
//! bytes. Any other score takes 8 bytes, and sets the top bit of the size.
//!
//! Every operation is a linear scan of at most [`LEN_MAX`] contiguous items, which is cheaper than
//! following pointers. Invariant: the items are in strictly ascending order.

use std::ops::Range;

use super::super::{COMPACT_LEN_MAX as LEN_MAX, COMPACT_STRING_BYTES_MAX as MEMBER_BYTES_MAX};
use super::precedes;
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::capacity::{edit, resize_gap};
use crate::engine::types::containers::draft::Draft;
use crate::engine::types::containers::lookup::prefetch_compact;

const HEADER_BYTES: usize = 3;

/// The accounted size of an item, excluding its member. No item takes more.
const ITEM_OVERHEAD_BYTES: usize = 9;

/// In an item's first byte, indicates that the score is stored as a float.
const FLOAT: u8 = 0x80;

// Offsets are 16 bits wide and item sizes 7.
const _: () = assert!(LEN_MAX * (ITEM_OVERHEAD_BYTES + MEMBER_BYTES_MAX) < u16::MAX as usize);
const _: () = assert!(ITEM_OVERHEAD_BYTES + MEMBER_BYTES_MAX < FLOAT as usize);

/// An empty set has no allocation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packed {
    bytes: Box<[u8]>,
}

impl Packed {
    pub(crate) fn fits(len: usize, member: &[u8]) -> bool {
        len <= LEN_MAX && member.len() <= MEMBER_BYTES_MAX
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        counts(&self.bytes).0
    }

    /// The accounted size.
    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        let (len, member_bytes) = counts(&self.bytes);
        len * ITEM_OVERHEAD_BYTES + member_bytes
    }

    /// The size of the allocation.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch_compact(&self.bytes);
    }

    pub(super) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.bytes);
    }

    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        self.find(member).map(|(_, _, score)| score)
    }

    pub(crate) fn rank(&self, member: &[u8]) -> Option<usize> {
        self.find(member).map(|(rank, _, _)| rank)
    }

    /// Precondition: `member` is absent, and fits.
    pub(crate) fn insert(&mut self, member: &[u8], score: f64) {
        debug_assert!(Self::fits(self.len() + 1, member));
        edit(&mut self.bytes, |bytes| insert(bytes, member, score));
    }

    /// Updates the score of an existing member, and returns the previous score.
    pub(crate) fn update(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let (_, extent, old) = self.find(member)?;
        if old != score {
            edit(&mut self.bytes, |bytes| {
                cut(bytes, extent, 1, member.len());
                insert(bytes, member, score);
            });
        }
        Some(old)
    }

    pub(crate) fn remove(&mut self, member: &[u8]) -> Option<f64> {
        let (_, extent, score) = self.find(member)?;
        edit(&mut self.bytes, |bytes| cut(bytes, extent, 1, member.len()));
        Some(score)
    }

    /// Precondition: the range is in bounds.
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>) {
        if ranks.is_empty() {
            return;
        }
        let items = self.range(ranks.clone());
        let extent = items.offsets.at(ranks.start)..items.offsets.at(ranks.end);
        let member_bytes = items.map(|(member, _)| member.len()).sum();
        edit(&mut self.bytes, |bytes| cut(bytes, extent, ranks.len(), member_bytes));
    }

    /// The number of items whose score satisfies `before`. Precondition: `before` partitions the
    /// scores.
    pub(crate) fn count_before(&self, before: impl Fn(f64) -> bool) -> usize {
        extents(&self.bytes).take_while(|extent| before(item(&self.bytes, extent.start).1)).count()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], f64)> {
        extents(&self.bytes).map(|extent| item(&self.bytes, extent.start))
    }

    /// Precondition: `rank < len`.
    pub(crate) fn at(&self, rank: usize) -> (&[u8], f64) {
        let extent = extents(&self.bytes).nth(rank).expect("invariant: ranks are below the length");
        item(&self.bytes, extent.start)
    }

    /// Precondition: the range is in bounds.
    pub(crate) fn range(&self, ranks: Range<usize>) -> PackedRange<'_> {
        let mut offsets = Offsets([HEADER_BYTES as u16; LEN_MAX + 1]);
        for (slot, extent) in offsets.0[1..=ranks.end].iter_mut().zip(extents(&self.bytes)) {
            *slot = extent.end as u16;
        }
        PackedRange { bytes: &self.bytes, offsets, ranks }
    }

    /// The member's rank, the location of its item, and its score.
    fn find(&self, member: &[u8]) -> Option<(usize, Range<usize>, f64)> {
        // Members of one set often differ at the end, so checking the last byte first avoids most
        // comparisons.
        let last = member.last();
        extents(&self.bytes).enumerate().find_map(|(rank, extent)| {
            if last.is_some_and(|last| *last != self.bytes[extent.end - 1]) {
                return None;
            }
            let (other, score) = item(&self.bytes, extent.start);
            (other == member).then_some((rank, extent, score))
        })
    }
}

/// A set that is being built. Its items are in the order of their arrival.
pub(super) struct PackedDraft {
    draft: Draft,
    member_bytes: usize,
    /// The last item's score, and the offset of its member.
    last: (f64, usize),
    is_sorted: bool,
}

impl PackedDraft {
    #[inline]
    pub(crate) fn new() -> Self {
        let last = (f64::NEG_INFINITY, HEADER_BYTES);
        Self { draft: Draft::new(HEADER_BYTES), member_bytes: 0, last, is_sorted: true }
    }

    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        self.draft.len() * ITEM_OVERHEAD_BYTES + self.member_bytes
    }

    /// Returns false if the member exists or does not fit.
    #[inline]
    pub(crate) fn try_push(&mut self, member: &[u8], score: f64) -> bool {
        if !Packed::fits(self.draft.len() + 1, member)
            || !self.draft.admit(member, |bytes, offset| item(bytes, offset).0)
        {
            return false;
        }
        let (bytes, (word, width)) = (&mut self.draft.bytes, encode(score));
        self.is_sorted &= precedes(self.last.0, &bytes[self.last.1..], score, member);
        bytes.push(head(width, member));
        self.last = (score, bytes.len() + width);
        // A copy of fixed length needs no function call.
        bytes.extend_from_slice(&word.to_le_bytes());
        bytes.truncate(self.last.1);
        bytes.extend_from_slice(member);
        self.member_bytes += member.len();
        true
    }

    pub(crate) fn finish(&self) -> Packed {
        if self.draft.len() == 0 {
            return Packed::default();
        }
        let source = &self.draft.bytes;
        let mut bytes = source.clone();
        if !self.is_sorted {
            let mut items = Vec::from_iter(extents(source).map(|it| (item(source, it.start), it)));
            items.sort_unstable_by(|(a, _), (b, _)| a.1.total_cmp(&b.1).then_with(|| a.0.cmp(b.0)));
            bytes.truncate(HEADER_BYTES);
            items.into_iter().for_each(|(_, extent)| bytes.extend_from_slice(&source[extent]));
        }
        set_counts(&mut bytes, self.draft.len(), self.member_bytes);
        Packed { bytes: bytes.into() }
    }
}

/// The number of items and the total length of their members.
#[inline]
fn counts(bytes: &[u8]) -> (usize, usize) {
    match *bytes {
        [len, low, high, ..] => (len.into(), u16::from_le_bytes([low, high]).into()),
        _ => (0, 0),
    }
}

fn set_counts(bytes: &mut [u8], len: usize, member_bytes: usize) {
    bytes[0] = len as u8;
    bytes[1..HEADER_BYTES].copy_from_slice(&(member_bytes as u16).to_le_bytes());
}

/// The locations of the items.
#[inline]
fn extents(bytes: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut offset = HEADER_BYTES;
    std::iter::from_fn(move || {
        let start = offset;
        offset += usize::from(bytes.get(start)? & !FLOAT);
        Some(start..offset)
    })
}

/// The bytes that encode a score, least significant first, and how many they are.
#[inline]
fn encode(score: f64) -> (u64, usize) {
    let integer = score as i64;
    if integer as f64 != score || integer.unsigned_abs() >= 1 << 48 {
        return (score.to_bits(), 8);
    }
    let zigzag = (integer << 1 ^ integer >> 63) as u64;
    let width = ((zigzag | 1).ilog2() / 7 + 1) as usize;
    ((zigzag << 1 | 1) << (width - 1), width)
}

#[inline]
fn item(bytes: &[u8], offset: usize) -> (&[u8], f64) {
    let (head, rest) = (bytes[offset], &bytes[offset + 1..]);
    let word = match rest.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    let (score, width) = if head & FLOAT != 0 {
        (f64::from_bits(word), 8)
    } else {
        let width = word.trailing_zeros() as usize + 1;
        let zigzag = (word >> width & ((1 << (7 * width)) - 1)) as i64;
        ((zigzag >> 1 ^ -(zigzag & 1)) as f64, width)
    };
    (&rest[width..usize::from(head & !FLOAT) - 1], score)
}

/// The first byte of an item whose score takes `width` bytes.
#[inline]
fn head(width: usize, member: &[u8]) -> u8 {
    (1 + width + member.len()) as u8 | if width == 8 { FLOAT } else { 0 }
}

fn insert(bytes: &mut Vec<u8>, member: &[u8], score: f64) {
    let (word, width) = encode(score);
    let size = 1 + width + member.len();
    if bytes.is_empty() {
        bytes.reserve_exact(HEADER_BYTES + size);
        bytes.resize(HEADER_BYTES, 0);
    }
    let follows = |offset: &usize| {
        let (other, other_score) = item(bytes, *offset);
        !precedes(other_score, other, score, member)
    };
    let at = extents(bytes).map(|extent| extent.start).find(follows).unwrap_or(bytes.len());
    let target = resize_gap(bytes, at..at, size);
    target[0] = head(width, member);
    target[1..=width].copy_from_slice(&word.to_le_bytes()[..width]);
    target[1 + width..].copy_from_slice(member);
    let (len, member_bytes) = counts(bytes);
    set_counts(bytes, len + 1, member_bytes + member.len());
}

/// Removes the `items` items at `extent`, whose members have a total length of `cut_bytes`.
fn cut(bytes: &mut Vec<u8>, extent: Range<usize>, items: usize, cut_bytes: usize) {
    let (len, member_bytes) = counts(bytes);
    if items == len {
        return bytes.clear();
    }
    resize_gap(bytes, extent, 0);
    set_counts(bytes, len - items, member_bytes - cut_bytes);
}

/// Where each item begins, up to the end of a range.
#[derive(Clone, Debug)]
struct Offsets([u16; LEN_MAX + 1]);

impl Offsets {
    fn at(&self, rank: usize) -> usize {
        usize::from(self.0[rank])
    }
}

/// The items of a range of ranks.
#[derive(Clone, Debug)]
pub struct PackedRange<'a> {
    bytes: &'a [u8],
    offsets: Offsets,
    ranks: Range<usize>,
}

impl<'a> Iterator for PackedRange<'a> {
    type Item = (&'a [u8], f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.ranks.next().map(|rank| item(self.bytes, self.offsets.at(rank)))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranks.size_hint()
    }
}

impl DoubleEndedIterator for PackedRange<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.ranks.next_back().map(|rank| item(self.bytes, self.offsets.at(rank)))
    }
}
