//! The sorted set type: members with scores, ordered by (score, member).
//!
//! It knows nothing about keys or RESP. A small set is `packed` into one allocation. Once it
//! outgrows that it becomes `ordered` and, as in Redis, never reverts. Every range, whether by
//! rank, score or member, is first converted to a range of ranks, so only one iterator and one
//! range removal are needed. Invariants: no score is NaN or -0, and all observable state depends
//! only on the sequence of operations.

mod builder;
pub(crate) mod commands;
pub(in crate::engine) mod data_type;
mod order;
mod ordered;
mod packed;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::{Bound, Range};

pub(in crate::engine) use self::builder::Builder;
use self::ordered::{Ordered, OrderedRange};
use self::packed::{Packed, PackedRange};
use crate::engine::base::heap::allocated;

/// The accounted size of a member of a large set, excluding its length.
const MEMBER_OVERHEAD_BYTES: usize = 60;

/// The accounted size of an empty set, which is the same in all releases.
const EMPTY_BYTES: usize = 136;

/// A set is stored inline in a `Value`, so that a small one needs only one allocation.
const _: () = assert!(size_of::<SortedSet>() == 16);

#[derive(Clone)]
pub struct SortedSet(Form);

/// A sorted set's encoding, which is the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SortedSetEncoding {
    Listpack,
    Skiplist,
}

impl SortedSetEncoding {
    /// The name that OBJECT ENCODING returns.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Listpack => "listpack",
            Self::Skiplist => "skiplist",
        }
    }
}

#[derive(Clone)]
enum Form {
    Packed(Packed),
    Ordered(Box<Ordered>),
}

/// One end of a range of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberBound<'a> {
    /// Below every member.
    Least,
    Included(&'a [u8]),
    Excluded(&'a [u8]),
    /// Above every member.
    Greatest,
}

impl MemberBound<'_> {
    /// Whether a member is below a range with this minimum.
    fn starts_after(self, member: &[u8]) -> bool {
        match self {
            Self::Included(min) => member < min,
            Self::Excluded(min) => member <= min,
            Self::Least | Self::Greatest => self == Self::Greatest,
        }
    }

    /// Whether a member is not above a range with this maximum.
    fn reaches(self, member: &[u8]) -> bool {
        match self {
            Self::Included(max) => member <= max,
            Self::Excluded(max) => member < max,
            Self::Least | Self::Greatest => self == Self::Greatest,
        }
    }
}

/// Whether one item comes before another.
fn precedes(score: f64, member: &[u8], other_score: f64, other: &[u8]) -> bool {
    score < other_score || (score == other_score && member < other)
}

impl Default for SortedSet {
    fn default() -> Self {
        Self(Form::Packed(Packed::default()))
    }
}

impl SortedSet {
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.len(),
            Form::Ordered(ordered) => ordered.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// An empty sorted set with the given encoding, to be filled with another's
    /// [`SortedSet::entries`].
    pub(crate) fn with_encoding(encoding: SortedSetEncoding) -> Self {
        Self(match encoding {
            SortedSetEncoding::Listpack => Form::Packed(Packed::default()),
            SortedSetEncoding::Skiplist => Form::Ordered(Box::default()),
        })
    }

    pub(crate) fn encoding(&self) -> SortedSetEncoding {
        match &self.0 {
            Form::Packed(_) => SortedSetEncoding::Listpack,
            Form::Ordered(_) => SortedSetEncoding::Skiplist,
        }
    }

    /// All members, in the order used by random picks and scans. Inserting them in this order into
    /// a set with the same encoding produces an indistinguishable set.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], f64)> {
        let (mut packed, mut ordered) = match &self.0 {
            Form::Packed(packed) => (Some(packed.entries()), None),
            Form::Ordered(ordered) => (None, Some(ordered.entries())),
        };
        std::iter::from_fn(move || match &mut packed {
            Some(packed) => packed.next(),
            None => ordered.as_mut()?.next(),
        })
    }

    /// The accounted size, which is the same on every node.
    pub fn bytes(&self) -> usize {
        EMPTY_BYTES
            + match &self.0 {
                Form::Packed(packed) => packed.logical_bytes(),
                Form::Ordered(large) => large.bytes(),
            }
    }

    /// The heap bytes, which depend only on the content and encoding.
    #[inline]
    pub(in crate::engine) fn footprint(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => allocated(packed.size()),
            Form::Ordered(ordered) => ordered.footprint(),
        }
    }

    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.0 {
            Form::Packed(packed) => packed.score(member),
            Form::Ordered(ordered) => ordered.score(member),
        }
    }

    pub(crate) fn rank(&self, member: &[u8]) -> Option<usize> {
        match &self.0 {
            Form::Packed(packed) => packed.rank(member),
            Form::Ordered(ordered) => ordered.rank(member),
        }
    }

    /// Adds a member or updates its score, and returns the previous score. Precondition: `score` is
    /// not NaN.
    pub fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        assert!(!score.is_nan());
        // Normalize -0 to 0: they are equal, and the set must not depend on which came first.
        let score = score + 0.0;
        let packed = match &mut self.0 {
            Form::Packed(packed) => packed,
            Form::Ordered(ordered) => return ordered.insert(member, score),
        };
        let old = packed.update(member, score);
        if old.is_some() {
            return old;
        }
        if Packed::fits(packed.len() + 1, member) {
            packed.insert(member, score);
        } else {
            self.make_ordered().insert(member, score);
        }
        None
    }

    /// Converts the compact encoding to a table.
    pub(crate) fn make_ordered(&mut self) -> &mut Ordered {
        if let Form::Packed(packed) = &self.0 {
            self.0 = Form::Ordered(Box::new(Ordered::from_sorted(packed.range(0..packed.len()))));
        }
        match &mut self.0 {
            Form::Ordered(ordered) => ordered,
            Form::Packed(_) => unreachable!("it was changed above"),
        }
    }

    /// The large encoding, which is the only one with an undo log.
    fn large(&mut self) -> Option<&mut Ordered> {
        if let Form::Ordered(ordered) = &mut self.0 { Some(ordered) } else { None }
    }

    /// Removes a member; returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.0 {
            Form::Packed(packed) => packed.remove(member),
            Form::Ordered(ordered) => ordered.remove(member),
        }
    }

    /// Removes the members in a range of ranks. Precondition: the range is in bounds.
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>) {
        match &mut self.0 {
            Form::Packed(packed) => packed.remove_range(ranks),
            Form::Ordered(ordered) => ordered.remove_range(ranks),
        }
    }

    /// All members, in order.
    pub fn iter(&self) -> Members<'_> {
        self.range(0..self.len())
    }

    /// The members in a range of ranks, in order. Precondition: the range is in bounds.
    pub fn range(&self, ranks: Range<usize>) -> Members<'_> {
        assert!(ranks.start <= ranks.end && ranks.end <= self.len());
        match &self.0 {
            Form::Packed(packed) => Members::Packed(packed.range(ranks)),
            Form::Ordered(ordered) => Members::Ordered(ordered.range(ranks)),
        }
    }

    /// The ranks of the scores between two bounds.
    pub(crate) fn ranks_by_score(&self, min: Bound<f64>, max: Bound<f64>) -> Range<usize> {
        let start = match min {
            Bound::Unbounded => 0,
            Bound::Included(min) => self.count_scores_before(|score| score < min),
            Bound::Excluded(min) => self.count_scores_before(|score| score <= min),
        };
        let end = match max {
            Bound::Unbounded => self.len(),
            Bound::Included(max) => self.count_scores_before(|score| score <= max),
            Bound::Excluded(max) => self.count_scores_before(|score| score < max),
        };
        start..end.max(start)
    }

    /// The ranks of the members between two bounds, assuming that all scores are equal. If they are
    /// not, the members are not sorted and the result is arbitrary. It is still deterministic,
    /// because the binary search is over ranks and so depends only on members and scores.
    pub(crate) fn ranks_by_member(
        &self,
        min: MemberBound<'_>,
        max: MemberBound<'_>,
    ) -> Range<usize> {
        let start = match min {
            MemberBound::Least => 0,
            _ => self.bisect_members(|member| min.starts_after(member)),
        };
        let end = match max {
            MemberBound::Greatest => self.len(),
            _ => self.bisect_members(|member| max.reaches(member)),
        };
        start..end.max(start)
    }

    /// Whether any search finds the same members between two bounds. If scores differ, this looks
    /// at all members.
    pub(crate) fn has_defined_range(&self, min: MemberBound<'_>, max: MemberBound<'_>) -> bool {
        let score = |rank: usize| self.range(rank..rank + 1).next().map(|it| it.1);
        // Members below the range, then those within it, and then those above it.
        let side = |(member, _)| (!min.starts_after(member), !max.reaches(member));
        score(0) == score(self.len() - 1) || self.range(0..self.len()).map(side).is_sorted()
    }

    /// The member at `position`, which must be below the length. A random position picks uniformly,
    /// and gives the same member on every node.
    pub fn at(&self, position: usize) -> (&[u8], f64) {
        match &self.0 {
            Form::Packed(packed) => packed.at(position),
            Form::Ordered(ordered) => ordered.at(position),
        }
    }

    /// Visits about `count` members starting at `cursor`, and returns the next cursor. A scan
    /// starts and ends with cursor 0.
    ///
    /// A packed set is visited in one step, so its cursor is always 0. In an ordered set, the
    /// cursor is the number of map entries not yet visited, and only decreases. A member that
    /// exists throughout is visited at least once, because new members are appended and removals
    /// only move entries down. A visited entry that moves may be repeated, and an unvisited one
    /// stays unvisited. An ordered set never becomes packed again.
    pub(crate) fn scan<'a>(
        &'a self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(&'a [u8], f64),
    ) -> u64 {
        match &self.0 {
            Form::Packed(packed) => {
                packed.range(0..packed.len()).for_each(|(member, score)| visit(member, score));
                0
            }
            Form::Ordered(ordered) => {
                let (next, positions) = super::scan_range(ordered.len(), cursor, count);
                for position in positions.rev() {
                    let (member, score) = ordered.at(position);
                    visit(member, score);
                }
                next
            }
        }
    }

    fn count_scores_before(&self, before: impl Fn(f64) -> bool) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.count_before(before),
            Form::Ordered(ordered) => ordered.count_before(before),
        }
    }

    fn bisect_members(&self, before: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = (low + high) / 2;
            let member = match &self.0 {
                Form::Packed(packed) => packed.at(middle).0,
                Form::Ordered(ordered) => ordered.at_rank(middle).0,
            };
            if before(member) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

/// Shows the content that a client can read, not the memory layout.
impl fmt::Debug for SortedSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

impl<'a> IntoIterator for &'a SortedSet {
    type Item = (&'a [u8], f64);
    type IntoIter = Members<'a>;

    fn into_iter(self) -> Members<'a> {
        self.iter()
    }
}

/// A double-ended iterator over members and their scores, in order.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "lives on the stack; a box would be an allocation")]
pub enum Members<'a> {
    Packed(PackedRange<'a>),
    Ordered(OrderedRange<'a>),
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], f64);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Packed(range) => range.next(),
            Self::Ordered(range) => range.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::Packed(range) => range.size_hint(),
            Self::Ordered(range) => range.size_hint(),
        }
    }
}

impl DoubleEndedIterator for Members<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Packed(range) => range.next_back(),
            Self::Ordered(range) => range.next_back(),
        }
    }
}

impl ExactSizeIterator for Members<'_> {}
