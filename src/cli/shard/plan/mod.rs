//! Decides which slots to move, so that all shards that stay have the same number, or are equally
//! full.
//!
//! PURE.

mod memory;
mod picture;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(crate) use self::memory::{Forecast, Usage};
pub(crate) use self::picture::{Obstacle, Picture};
use crate::shard::{self, SLOT_COUNT, SlotSet};

/// The slots of each shard.
pub(crate) type Layout = BTreeMap<String, SlotSet>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) slots: SlotSet,
}

/// The moves that empty the `leaving` shards and even out the others. They move as few slots as
/// possible, so no shard is both a source and a target.
///
/// Precondition: each slot has one owner, and some shard stays.
pub(crate) fn plan(layout: &Layout, leaving: &[String]) -> Vec<Move> {
    let mut draft = Draft {
        owners: owners(layout),
        excess: excess(layout, leaving),
        placed: placed(layout, leaving),
    };
    draft.extend_ranges();
    while draft.start_range() {
        draft.extend_ranges();
    }
    moves_to(layout, draft.owners)
}

/// The slots of the whole databases that `mayfly shard move` has placed, which must not move back.
/// They are recognized by having no neighbour on their shard.
fn placed(layout: &Layout, leaving: &[String]) -> SlotSet {
    let homes: SlotSet = (0..=u8::MAX).map(shard::Layout::home_slot).collect();
    let staying = layout.iter().filter(|(name, _)| !leaving.contains(name));
    let ranges = staying.flat_map(|(_, slots)| slots.ranges());
    ranges.filter(|it| it.len() == 1 && homes.contains(*it.start())).collect()
}

/// The position of each slot's owner in the layout.
fn owners(layout: &Layout) -> Vec<usize> {
    let mut owners = vec![0; usize::from(SLOT_COUNT)];
    for (shard, slots) in layout.values().enumerate() {
        slots.iter().for_each(|slot| owners[usize::from(slot)] = shard);
    }
    owners
}

fn moves_to(layout: &Layout, new_owners: Vec<usize>) -> Vec<Move> {
    let names: Vec<&String> = layout.keys().collect();
    let mut moved: BTreeMap<(usize, usize), Vec<u16>> = BTreeMap::new();
    for (slot, pair) in (0..).zip(owners(layout).into_iter().zip(new_owners)) {
        if pair.0 != pair.1 {
            moved.entry(pair).or_default().push(slot);
        }
    }
    let moves = moved.into_iter().map(|((source, target), slots)| Move {
        source: names[source].clone(),
        target: names[target].clone(),
        slots: slots.into_iter().collect(),
    });
    moves.collect()
}

/// How many slots each shard has too many, or too few if the number is negative.
fn excess(layout: &Layout, leaving: &[String]) -> Vec<isize> {
    let mut excess: Vec<isize> = layout.values().map(|slots| slots.len() as isize).collect();
    let staying = layout.keys().enumerate().filter(|(_, name)| !leaving.contains(name));
    let mut staying: Vec<usize> = staying.map(|(shard, _)| shard).collect();
    // The remainder goes to the shards that have the most, which saves a move each.
    staying.sort_by_key(|shard| Reverse(excess[*shard]));
    let (slots, count) = (usize::from(SLOT_COUNT), staying.len());
    for (rank, shard) in staying.into_iter().enumerate() {
        excess[shard] -= (slots / count + usize::from(rank < slots % count)) as isize;
    }
    excess
}

/// A plan in the making. Slots are only taken from the ends of ranges, so no range is split.
struct Draft {
    /// The position of each slot's owner in the layout.
    owners: Vec<usize>,
    excess: Vec<isize>,
    placed: SlotSet,
}

impl Draft {
    /// Lets the shards that lack slots grow into their neighbours.
    fn extend_ranges(&mut self) {
        for slot in 1..self.owners.len() {
            self.offer(slot, self.owners[slot - 1]);
        }
        for slot in (1..self.owners.len()).rev() {
            self.offer(slot - 1, self.owners[slot]);
        }
    }

    /// Gives a shard that lacks slots the end of the shortest range that can be spared. Returns
    /// false if the plan is complete.
    fn start_range(&mut self) -> bool {
        let ranges = self.owners.chunk_by(|a, b| a == b).scan(0, |end, range| {
            *end += range.len();
            Some(*end - range.len()..*end)
        });
        let spare = ranges.filter(|range| self.can_spare(range.start));
        let target = self.excess.iter().rposition(|excess| *excess < 0);
        let (Some(range), Some(target)) = (spare.min_by_key(|it| it.len()), target) else {
            return false;
        };
        range.rev().for_each(|slot| self.offer(slot, target));
        true
    }

    fn can_spare(&self, slot: usize) -> bool {
        self.excess[self.owners[slot]] > 0 && !self.placed.contains(slot as u16)
    }

    /// Moves a slot if its owner has too many and `target` too few.
    fn offer(&mut self, slot: usize, target: usize) {
        let source = self.owners[slot];
        if self.can_spare(slot) && self.excess[target] < 0 {
            self.excess[source] -= 1;
            self.excess[target] += 1;
            self.owners[slot] = target;
        }
    }
}
