//! Paths into a document: JSONPath as RedisJSON reads it, which is looser than RFC 9535, and the
//! legacy paths of its first version.

mod filter;
mod parse;
mod select;

use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};

use smallvec::SmallVec;

use self::filter::Filter;
use crate::engine::base::bytes::SmallBytes;

pub(super) struct Path<'a> {
    /// It does not start with `$`. Commands then reply with one result instead of an array.
    pub is_legacy: bool,
    segments: Vec<Segment<'a>>,
}

enum Segment<'a> {
    Names(SmallVec<[Cow<'a, str>; 1]>),
    Indexes(SmallVec<[i64; 1]>),
    Slice {
        start: i64,
        end: i64,
        step: usize,
    },
    Children,
    /// The value itself, and all values in it.
    Descendants,
    Filter(Filter<'a>),
}

/// The way from a container to one of its items.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Step {
    Name(SmallBytes),
    Index(usize),
}

/// The steps from the root to a value.
pub(super) type Address = Vec<Step>;

/// The last segment of a path that selects at most one value.
pub(super) enum Leaf<'a> {
    Name(&'a str),
    Index,
}

impl Path<'_> {
    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// `None` for the root, and if the path can select several values.
    pub fn leaf(&self) -> Option<Leaf<'_>> {
        let mut leaves = self.segments.iter().map(|segment| match segment {
            Segment::Names(names) if names.len() == 1 => Some(Leaf::Name(&names[0])),
            Segment::Indexes(indexes) if indexes.len() == 1 => Some(Leaf::Index),
            _ => None,
        });
        leaves.try_fold(None, |_, leaf| leaf.map(Some))?
    }
}

/// An order in which no change moves an element that a later address refers to: inner values first,
/// and high indexes before low ones. Names are sorted as in RedisJSON, because the order in which
/// members are removed decides the order of the others.
pub(super) fn inner_first(one: &Address, other: &Address) -> Ordering {
    fn key(step: &Step) -> (Option<Reverse<usize>>, &[u8]) {
        match step {
            Step::Index(index) => (Some(Reverse(*index)), &[]),
            Step::Name(name) => {
                (str::from_utf8(name).ok().and_then(|it| it.parse().ok()).map(Reverse), name)
            }
        }
    }
    match one.iter().zip(other).find(|(one, other)| one != other) {
        Some((one, other)) => key(one).cmp(&key(other)),
        None => other.len().cmp(&one.len()),
    }
}

/// Sorts by [`inner_first`], and drops the addresses that are inside the value of another.
pub(super) fn outermost(mut addresses: Vec<Address>) -> Vec<Address> {
    addresses.sort_by(|one, other| inner_first(other, one));
    addresses.dedup_by(|next, kept| next.len() > kept.len() && next.starts_with(kept));
    addresses.reverse();
    addresses
}
