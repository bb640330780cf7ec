//! A large sorted set: a map from member to score, plus the [`Order`] of its members.
//!
//! The map stores its entries contiguously. Removing one moves the last entry into the gap, and
//! removing many compacts the map. An entry's position therefore depends only on the sequence of
//! operations, which makes it usable for random picks and scans. Invariant: `order` holds exactly
//! the positions of the entries.

use std::ops::Range;

use super::order::{Items, Order};
use crate::engine::base::bytes::{SmallBytes, are_same};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::indexed::{Indexed, Named};
use crate::engine::types::containers::lookup::{Lookahead, MemberIndex, hash_of};
use crate::engine::types::containers::undo_log::UndoLog;

/// When at least one in this many members is removed at once, a single pass is cheaper than a
/// search for each.
const COMPACTION_SHARE: usize = 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct Names(Indexed<Member>);

#[derive(Clone, Debug)]
struct Member {
    name: SmallBytes,
    score: f64,
}

impl Named for Member {
    #[inline]
    fn is(&self, name: &[u8], _: u32) -> bool {
        are_same(&self.name, name)
    }

    #[inline]
    fn hash(&self) -> u32 {
        hash_of(&self.name)
    }

    #[inline]
    fn content(&self) -> &[u8] {
        &self.name
    }

    fn footprint(&self) -> usize {
        allocated(self.name.heap_bytes())
    }
}

impl Names {
    /// Precondition: `member` is a position in the map.
    pub(crate) fn name(&self, member: u32) -> &[u8] {
        self.entry(member).0
    }

    /// Whether an item comes before a score and name. Its own name is likely a cache miss, so it is
    /// read only to break a tie.
    #[inline(always)]
    pub(crate) fn precedes(&self, score: f64, member: u32, other_score: f64, other: &[u8]) -> bool {
        if score == other_score { self.name(member) < other } else { score < other_score }
    }

    #[cfg(test)]
    pub(crate) fn score(&self, member: u32) -> f64 {
        self.entry(member).1
    }

    fn entry(&self, member: u32) -> (&[u8], f64) {
        let Member { name, score } = &self.0[member as usize];
        (name, *score)
    }

    #[inline]
    fn address(&self, member: u32) -> *const Member {
        &self.0[member as usize]
    }

    fn find(&self, name: &[u8]) -> Option<(u32, f64)> {
        self.0.find(name, hash_of(name)).map(|member| (member as u32, self.0[member].score))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Ordered {
    names: Names,
    order: Order,
    /// The sum of the lengths of all members.
    member_bytes: usize,
    /// The sum of the sizes of their allocations.
    member_footprint: usize,
    pub(crate) undo_log: UndoLog<Self>,
}

impl Ordered {
    /// Builds the set from distinct, sorted members.
    pub(crate) fn from_sorted<'a>(items: impl Iterator<Item = (&'a [u8], f64)>) -> Self {
        let mut set = Self::default();
        items.for_each(|(name, score)| _ = set.push(name, score));
        set.order = Order::from_sorted(set.names.0.iter().map(|member| member.score).zip(0..));
        set
    }

    pub(crate) fn len(&self) -> usize {
        self.names.0.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.member_bytes + self.len() * super::MEMBER_OVERHEAD_BYTES
    }

    /// The heap bytes, including the box that holds the set.
    #[inline]
    pub(super) fn footprint(&self) -> usize {
        const BOX_BYTES: usize = 160;
        const { assert!(size_of::<Self>() <= BOX_BYTES) };
        BOX_BYTES + self.names.0.footprint() + self.member_footprint + Order::footprint(self.len())
    }

    pub(super) fn member_index(&self) -> &dyn MemberIndex {
        &self.names.0
    }

    /// The cursor runs over the chunks of the order, and then over the members.
    pub(super) fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            self.order.defragment(defrag);
        }
        let chunks = self.order.chunk_count();
        let members = self.names.0.chunk_count();
        defrag.walk(cursor, chunks + members, |defrag, index| match index.checked_sub(chunks) {
            None => self.order.defragment_chunk(index, defrag),
            Some(chunk) => {
                let members = self.names.0.defragment(chunk, defrag);
                if self.member_footprint > 0 {
                    members.iter_mut().for_each(|member| defrag.bytes(&mut member.name));
                }
            }
        })
    }

    /// A snapshot does not need the order, so a write never copies any of it.
    pub(super) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        let (order, undo_log) = Default::default();
        Self { names: Names(self.names.0.share(sharing)), order, undo_log, ..*self }
    }

    pub(super) fn release_before(&mut self, position: usize) {
        self.names.0.release_before(position);
        self.order.free_beyond(self.len().saturating_sub(position));
    }

    pub(crate) fn score(&self, name: &[u8]) -> Option<f64> {
        self.names.find(name).map(|(_, score)| score)
    }

    pub(crate) fn rank(&self, name: &[u8]) -> Option<usize> {
        let (member, score) = self.names.find(name)?;
        Some(self.order.rank(self.order.find(&self.names, score, name, member)))
    }

    /// Adds a member or updates its score, and returns the previous score.
    pub(crate) fn insert(&mut self, name: &[u8], score: f64) -> Option<f64> {
        let Some((member, old)) = self.names.find(name) else {
            self.add(name, score);
            return None;
        };
        if old != score {
            self.update(member, name, old, score);
        }
        Some(old)
    }

    /// Precondition: the member is absent.
    fn add(&mut self, name: &[u8], score: f64) {
        let member = self.push(name, score);
        self.order.insert(&self.names, score, name, member);
        self.undo_log.note(0, move |set| _ = set.remove(&SmallBytes::new(set.names.name(member))));
    }

    /// Appends an entry to the map, and returns its position.
    fn push(&mut self, name: &[u8], score: f64) -> u32 {
        let member = Member { name: SmallBytes::new(name), score };
        self.member_bytes += name.len();
        self.member_footprint += allocated(member.name.heap_bytes());
        self.names.0.push(member);
        (self.len() - 1) as u32
    }

    /// Undoes the removal of the entry at map position `member`.
    fn put_back(&mut self, member: u32, name: &[u8], score: f64) {
        self.add(name, score);
        let last = (self.len() - 1) as u32;
        let [of_member, of_last] = [member, last].map(|position| {
            let (name, score) = self.names.entry(position);
            self.order.find(&self.names, score, name, position)
        });
        self.order.renumber(of_member, last);
        self.order.renumber(of_last, member);
        self.names.0.swap(member as usize, last as usize);
    }

    fn update(&mut self, member: u32, name: &[u8], old: f64, score: f64) {
        let at = self.order.find(&self.names, old, name, member);
        if !self.order.try_rescore(&self.names, at, score, name) {
            self.order.remove(at);
            self.order.insert(&self.names, score, name, member);
        }
        self.names.0.at_mut(member as usize).score = score;
        self.undo_log.note(0, move |set| {
            set.update(member, &SmallBytes::new(set.names.name(member)), score, old);
        });
    }

    pub(crate) fn remove(&mut self, name: &[u8]) -> Option<f64> {
        let (member, score) = self.names.find(name)?;
        self.order.remove(self.order.find(&self.names, score, name, member));
        self.forget(member);
        Some(score)
    }

    /// Precondition: the range is in bounds.
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>) {
        if ranks.len() >= self.len() / COMPACTION_SHARE {
            return self.remove_many(ranks);
        }
        let mut members = Vec::with_capacity(ranks.len());
        self.order.remove_range(ranks, |member| members.push(member));
        // Remove in descending order, so that the entry moved into a gap is never one that is still
        // to be removed.
        members.sort_unstable_by(|a, b| b.cmp(a));
        for member in members {
            self.forget(member);
        }
    }

    /// The number of items whose score satisfies `before`. Precondition: `before` partitions the
    /// scores.
    pub(crate) fn count_before(&self, before: impl Fn(f64) -> bool) -> usize {
        self.order.rank(self.order.seek(|score, _| before(score)))
    }

    /// Precondition: `rank < len`.
    pub(crate) fn at_rank(&self, rank: usize) -> (&[u8], f64) {
        let (score, member) = self.order.at(rank);
        (self.names.name(member), score)
    }

    /// The entry at a position of the map. Precondition: `position < len`.
    pub(crate) fn at(&self, position: usize) -> (&[u8], f64) {
        self.names.entry(position as u32)
    }

    /// All entries, in map order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&[u8], f64)> {
        self.names.0.iter().map(|member| (&*member.name, member.score))
    }

    /// Precondition: the range is in bounds.
    pub(crate) fn range(&self, ranks: Range<usize>) -> OrderedRange<'_> {
        OrderedRange {
            names: &self.names,
            items: self.order.range(ranks),
            ahead: Lookahead::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn assert_invariants(&self) {
        self.order.assert_invariants(&self.names);
        assert_eq!(self.order.len(), self.len());
        assert_eq!(self.member_bytes, self.entries().map(|(name, _)| name.len()).sum::<usize>());
    }

    /// Compacts the remaining entries in order, so they too only move down.
    fn remove_many(&mut self, ranks: Range<usize>) {
        let mut saved = Vec::with_capacity(if self.undo_log.is_on() { ranks.len() } else { 0 });
        // For every 64 positions: a bit for each removed one, and the number of earlier removals.
        let mut gone = vec![(0_u64, 0_u32); self.len().div_ceil(64)];
        self.order.remove_range(ranks, |member| gone[member as usize / 64].0 |= 1 << (member % 64));
        for index in 1..gone.len() {
            gone[index].1 = gone[index - 1].1 + gone[index - 1].0.count_ones();
        }
        let (mut position, member_bytes) = (0_u32, self.member_bytes);
        self.names.0.retain(|member| {
            let stays = gone[position as usize / 64].0 >> (position % 64) & 1 == 0;
            if !stays {
                self.member_bytes -= member.name.len();
                self.member_footprint -= allocated(member.name.heap_bytes());
                if self.undo_log.is_on() {
                    saved.push((position - saved.len() as u32, member.clone()));
                }
            }
            position += 1;
            stays
        });
        self.order.renumber_all(|member| {
            let (bits, earlier) = gone[member as usize / 64];
            member - earlier - (bits & !(u64::MAX << (member % 64))).count_ones()
        });
        let bytes = size_of_val(&*saved) + member_bytes - self.member_bytes;
        self.undo_log.note(bytes, move |set| set.put_back_many(&saved));
    }

    /// Undoes [`Ordered::remove_many`]. Each entry comes with the number of kept ones before it.
    fn put_back_many(&mut self, saved: &[(u32, Member)]) {
        let kept = self.len() as u32;
        let original = |position: u32| match position.checked_sub(kept) {
            Some(index) => saved[index as usize].0 + index,
            None => position + saved.partition_point(|(before, _)| *before <= position) as u32,
        };
        saved.iter().for_each(|(_, member)| self.add(&member.name, member.score));
        self.order.renumber_all(original);
        for position in (0..kept).rev() {
            self.names.0.swap(position as usize, original(position) as usize);
        }
        for ((_, member), position) in saved.iter().zip(kept..) {
            let (current, _) = self.names.find(&member.name).expect("invariant: added above");
            self.names.0.swap(current as usize, original(position) as usize);
        }
    }

    /// Removes an entry from the map, after its item has been removed from the order.
    fn forget(&mut self, member: u32) {
        let last = (self.len() - 1) as u32;
        if member != last {
            // Find the last entry's item before moving it, while names can still be compared.
            let (name, score) = self.names.entry(last);
            let at = self.order.find(&self.names, score, name, last);
            self.order.renumber(at, member);
        }
        let Member { name, score } = self.names.0.swap_remove(member as usize);
        self.member_bytes -= name.len();
        self.member_footprint -= allocated(name.heap_bytes());
        self.undo_log.note(name.len(), move |set| set.put_back(member, &name, score));
    }
}

/// The members and scores of a range of ranks.
#[derive(Clone, Debug)]
pub struct OrderedRange<'a> {
    names: &'a Names,
    items: Items<'a>,
    ahead: Lookahead,
}

impl<'a> Iterator for OrderedRange<'a> {
    type Item = (&'a [u8], f64);

    fn next(&mut self) -> Option<Self::Item> {
        self.ahead.step(|| self.items.clone().map(|(_, member)| self.names.address(member)));
        self.items.next().map(|(score, member)| (self.names.name(member), score))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.items.size_hint()
    }
}

impl DoubleEndedIterator for OrderedRange<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.ahead.step(|| self.items.clone().rev().map(|(_, member)| self.names.address(member)));
        self.items.next_back().map(|(score, member)| (self.names.name(member), score))
    }
}
