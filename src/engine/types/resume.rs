//! Resumable iterators over collections, for snapshots that write a large value in parts.
//!
//! Each yields the items of the normal iterator from position `start`. Tables seek to that position
//! directly, so writing a value in parts takes linear time.

use super::hash::{Hash, HashEncoding};
use super::set::{Member, Set, SetEncoding};
use super::sorted_set::{SortedSet, SortedSetEncoding};
use super::stream::StreamId;
use super::stream::records::StreamItem;

/// The next item of a value that is written in parts. Only streams need more than the index.
#[derive(Clone, Copy, Default)]
pub(crate) struct Position {
    /// In the records of a stream, the consumer's index within its group.
    pub(crate) index: usize,
    pub(crate) kind: StreamItem,
    pub(crate) id: StreamId,
    pub(crate) group: usize,
}

pub(crate) fn members(set: &Set, start: usize) -> impl Iterator<Item = Member<'_>> {
    let at = (set.encoding() == SetEncoding::Hashtable).then_some(|position| set.at(position));
    resume(start, set.iter(), at)
}

pub(crate) fn fields(hash: &Hash, start: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
    let at = (hash.encoding() == HashEncoding::Hashtable).then_some(|position| hash.at(position));
    resume(start, hash.iter(), at)
}

pub(crate) fn scores(set: &SortedSet, start: usize) -> impl Iterator<Item = (&[u8], f64)> {
    let at = |position| (position < set.len()).then(|| set.at(position));
    resume(start, set.entries(), (set.encoding() == SortedSetEncoding::Skiplist).then_some(at))
}

/// `at` is `None` for a compact encoding, which can only be read from the start.
fn resume<T>(
    start: usize,
    mut all: impl Iterator<Item = T>,
    at: Option<impl Fn(usize) -> Option<T>>,
) -> impl Iterator<Item = T> {
    let at = at.filter(|_| start > 0);
    if at.is_none() && start > 0 {
        all.nth(start - 1);
    }
    (start..).map_while(
        #[inline(always)]
        move |position| match &at {
            Some(at) => at(position),
            None => all.next(),
        },
    )
}
