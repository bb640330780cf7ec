//! Paths into a document: JSONPath (RFC 9535) with the extensions of RedisJSON, and the legacy
//! paths of its first version.

mod filter;
mod matches;
mod parse;
mod regex;
mod select;
#[cfg(test)]
pub(super) mod tests;

use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeSet;

use smallvec::SmallVec;

use self::filter::Filter;
pub(super) use self::matches::{Children, Matches, Visit};
use super::dialect::{Dialect, Fix};
use super::node::NodeRef;
use super::packed::Kind;
use crate::engine::base::bytes::SmallBytes;

pub(super) struct Path<'a> {
    /// It does not start with `$`. Commands then reply with one result instead of an array.
    pub(crate) is_legacy: bool,
    /// A replica selects the same values with this text, so a write can be sent as it is.
    pub(crate) is_portable: bool,
    pub(crate) dialect: Dialect,
    segments: Vec<Segment<'a>>,
}

enum Segment<'a> {
    Names(SmallVec<[Cow<'a, str>; 1]>),
    Indexes(SmallVec<[i64; 1]>),
    Slice {
        start: i64,
        end: i64,
        step: i64,
    },
    Children,
    /// The value itself, and all values in it.
    Descendants,
    Filter(Filter<'a>),
    /// Several selectors in one bracket, unless all are names or all are indexes.
    Union(Vec<Self>),
}

impl Segment<'_> {
    fn leaf(&self) -> Option<Leaf<'_>> {
        match self {
            Self::Names(names) if names.len() == 1 => Some(Leaf::Name(&names[0])),
            Self::Indexes(indexes) if indexes.len() == 1 => Some(Leaf::Index),
            _ => None,
        }
    }
}

fn is_singular(segments: &[Segment<'_>]) -> bool {
    segments.iter().all(|it| it.leaf().is_some())
}

/// The way from a container to one of its items.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Step {
    Name(SmallBytes),
    Index(usize),
}

impl Step {
    /// The step with the same text, if the parent is of the other kind.
    pub(crate) fn converted(&self, parent: NodeRef<'_>) -> Option<Self> {
        match (self, parent.is(Kind::Array)) {
            (Self::Name(name), true) => str::from_utf8(name).ok()?.parse().ok().map(Self::Index),
            (Self::Index(index), false) => Some(Self::Name(index.to_string().as_bytes().into())),
            _ => None,
        }
    }
}

/// The steps from the root to a value.
pub(super) type Address = Vec<Step>;

/// The last segment of a path that selects at most one value.
pub(super) enum Leaf<'a> {
    Name(&'a str),
    Index,
}

impl Path<'_> {
    pub(crate) fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// `None` for the root, and if the path can select several values.
    pub(crate) fn leaf(&self) -> Option<Leaf<'_>> {
        self.last().filter(|_| self.is_singular())
    }

    /// The last segment, if that is a single name or index.
    pub(crate) fn last(&self) -> Option<Leaf<'_>> {
        self.segments.last()?.leaf()
    }

    /// Whether it selects at most one value in any document.
    pub(crate) fn is_singular(&self) -> bool {
        is_singular(&self.segments)
    }

    /// Whether one match can be inside another.
    pub(crate) fn is_recursive(&self) -> bool {
        self.segments.iter().any(|it| matches!(it, Segment::Descendants))
    }

    /// Whether it can select a value more than once.
    pub(crate) fn may_repeat(&self) -> bool {
        let is_list = |it: &Segment<'_>| {
            matches!(it, Segment::Names(_) | Segment::Indexes(_) | Segment::Union(_))
                && it.leaf().is_none()
        };
        let scans = self.segments.iter().filter(|it| matches!(it, Segment::Descendants)).count();
        self.segments.iter().any(is_list)
            || scans > usize::from(!self.dialect.lacks(Fix::NodeLists))
    }
}

/// Sorts names as RedisJSON does, because the order in which members are removed decides the order
/// of the others.
pub(super) fn name_order(name: &[u8]) -> (Option<Reverse<usize>>, &[u8]) {
    (str::from_utf8(name).ok().and_then(|it| it.parse().ok()).map(Reverse), name)
}

/// An order in which no change moves an element that a later address refers to: inner values first,
/// and high indexes before low ones.
pub(super) fn inner_first(one: &Address, other: &Address) -> Ordering {
    fn key(step: &Step) -> (Option<Reverse<usize>>, &[u8]) {
        match step {
            Step::Index(index) => (Some(Reverse(*index)), &[]),
            Step::Name(name) => name_order(name),
        }
    }
    match one.iter().zip(other).find(|(one, other)| one != other) {
        Some((one, other)) => key(one).cmp(&key(other)),
        None => other.len().cmp(&one.len()),
    }
}

/// Sorts by [`inner_first`], and drops the addresses that are inside the value of another.
pub(super) fn outermost(mut addresses: Vec<Address>, dialect: Dialect) -> Vec<Address> {
    if addresses.len() > 1 && dialect.lacks(Fix::Prefixes) {
        drop_by_text_prefix(&mut addresses);
    }
    addresses.sort_by(|one, other| inner_first(other, one));
    addresses.dedup_by(|next, kept| next.len() > kept.len() && next.starts_with(kept));
    addresses.reverse();
    addresses
}

/// Drops each address whose text starts with that of another, such as `a,10` because of `a,1`.
fn drop_by_text_prefix(addresses: &mut Vec<Address>) {
    let text = |address: &Address| {
        let steps = address.iter().map(|step| match step {
            Step::Name(name) => name.to_vec(),
            Step::Index(index) => index.to_string().into_bytes(),
        });
        steps.collect::<Vec<_>>().join(&b',')
    };
    let (mut texts, mut kept) = (BTreeSet::new(), Vec::<Vec<u8>>::new());
    texts.extend(addresses.iter().map(text));
    for text in texts {
        if !kept.last().is_some_and(|it| text.starts_with(it)) {
            kept.push(text);
        }
    }
    addresses.retain(|it| kept.binary_search(&text(it)).is_ok());
}
