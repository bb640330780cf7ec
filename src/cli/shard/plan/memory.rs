//! Plans by the size of the data, and predicts whether the targets of a plan have room.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Layout, Move, moves_to, owners};
use crate::engine::handlers::shard::sizes::{Eviction, Sizes, SlotSize};
use crate::shard::{SLOT_COUNT, SlotSet};

/// A shard may exceed its fair share of the data by this part of it, as a divisor.
const TOLERANCE: i128 = 32;

/// A cache cannot evict keys while it receives them. So that they do not displace all of its own,
/// one migration takes at most this part of its evictable capacity, as a divisor.
const PIECE_SHARE: u64 = 4;

/// The data of the shards that have reported it.
#[derive(Default)]
pub(crate) struct Usage {
    slots: BTreeMap<u16, SlotSize>,
    shards: BTreeMap<String, (u64, Eviction)>,
}

/// A target after a plan has run, in bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Forecast {
    pub(crate) capacity: u64,
    /// Its data, if it evicted nothing.
    pub(crate) data: u64,
    /// What it must hold at one time. It refuses slots if that exceeds its capacity.
    pub(crate) needed: u64,
    /// The most data for one migration.
    pub(crate) piece: u64,
}

impl Usage {
    pub(crate) fn add(&mut self, shard: &str, step: &Sizes) {
        self.set_capacity(shard, step.capacity, step.eviction);
        for (slot, found) in &step.slots {
            let size = self.slots.entry(*slot).or_default();
            size.bytes += found.bytes;
            size.persistent += found.persistent;
            size.locks += found.locks;
        }
    }

    fn set_capacity(&mut self, shard: &str, capacity: u64, eviction: Eviction) {
        self.shards.insert(shard.to_owned(), (capacity, eviction));
    }

    /// Adds an empty cluster, which will copy the eviction policy of the others. `capacity` gets
    /// whether that makes it a cache.
    pub(crate) fn add_newcomer(&mut self, shard: &str, capacity: impl Fn(bool) -> u64) {
        if let Some(&(_, eviction)) = self.shards.values().next() {
            self.set_capacity(shard, capacity(eviction != Eviction::None), eviction);
        }
    }

    fn size(&self, slot: u16) -> SlotSize {
        self.slots.get(&slot).copied().unwrap_or_default()
    }

    /// How many of the first slots hold at most `bytes`; at least one.
    pub(crate) fn slots_within(&self, slots: &SlotSet, bytes: u64) -> usize {
        let left = slots.iter().scan(bytes, |left, slot| {
            left.checked_sub(self.size(slot).bytes).map(|rest| *left = rest)
        });
        left.count().max(1)
    }

    /// For each target that has reported its capacity.
    pub(crate) fn forecasts(&self, layout: &Layout, moves: &[Move]) -> BTreeMap<String, Forecast> {
        let forecast = |(name, own): (&String, &SlotSet)| {
            let &(capacity, eviction) = self.shards.get(name)?;
            let pinned = |size: SlotSize| match eviction {
                Eviction::None => size.bytes,
                Eviction::Volatile => size.persistent + size.locks,
                Eviction::All => size.locks,
            };
            let incoming = moves.iter().filter(|it| it.target == *name);
            let incoming: SlotSet = incoming.flat_map(|it| it.slots.ranges()).collect();
            let all = || own.iter().chain(incoming.iter()).map(|slot| self.size(slot));
            let (data, kept): (u64, u64) =
                (all().map(|it| it.bytes).sum(), all().map(pinned).sum());
            // A slot arrives as a whole.
            let sizes = incoming.iter().map(|slot| self.size(slot));
            let needed = kept + sizes.map(|it| it.bytes - pinned(it)).max()?;
            let piece = match eviction {
                Eviction::None => u64::MAX,
                _ => capacity.saturating_sub(kept) / PIECE_SHARE,
            };
            Some((name.clone(), Forecast { capacity, data, needed, piece }))
        };
        layout.iter().filter_map(forecast).collect()
    }

    /// Like [`plan`](super::plan), but gives each shard data in proportion to its capacity.
    pub(crate) fn plan(&self, layout: &Layout, leaving: &[String]) -> Vec<Move> {
        // Without any data, this evens out the number of slots.
        let weight = |slot: u16| i128::from(self.size(slot).bytes) + 1;
        let capacity = |name: &String| match leaving.contains(name) {
            true => 0,
            false => self.shards.get(name).map_or(1, |it| i128::from(it.0).max(1)),
        };
        let total: i128 = (0..SLOT_COUNT).map(weight).sum();
        let room: i128 = layout.keys().map(capacity).sum();
        let mut draft = Draft { owners: owners(layout), excess: Vec::new(), targets: Vec::new() };
        let (mut large, mut small) = (Vec::new(), Vec::new());
        let large_from = total / layout.len() as i128 / TOLERANCE;
        for (shard, (name, slots)) in layout.iter().enumerate() {
            let (fair, must_move) = (total * capacity(name) / room, leaving.contains(name));
            let excess = slots.iter().map(weight).sum::<i128>() - fair;
            draft.excess.push(excess);
            if !must_move && (excess <= fair / TOLERANCE || !leaving.is_empty()) {
                draft.targets.push(shard);
                continue;
            }
            let offers = slots.iter().map(|slot| Offer { slot, weight: weight(slot), must_move });
            let (heavy, light): (Vec<_>, Vec<_>) = offers.partition(|it| it.weight > large_from);
            large.extend(heavy);
            // Moving thousands of nearly empty slots would gain nothing.
            if must_move || light.iter().map(|it| it.weight).sum::<i128>() > fair / TOLERANCE {
                small.extend(light.into_iter().rev());
            }
        }
        large.sort_by_key(|it| Reverse(it.weight));
        large.iter().for_each(|offer| draft.place(offer, draft.emptiest()));
        // Filling one target after another keeps the ranges contiguous.
        let mut target = draft.emptiest();
        for offer in &small {
            target = target.filter(|it| draft.excess[*it] < 0).or_else(|| draft.emptiest());
            draft.place(offer, target);
        }
        moves_to(layout, draft.owners)
    }
}

struct Offer {
    slot: u16,
    weight: i128,
    must_move: bool,
}

/// Shards are identified by their positions in the layout.
struct Draft {
    owners: Vec<usize>,
    /// The bytes above each shard's fair share.
    excess: Vec<i128>,
    /// The shards that keep all their slots.
    targets: Vec<usize>,
}

impl Draft {
    fn emptiest(&self) -> Option<usize> {
        self.targets.iter().copied().min_by_key(|shard| self.excess[*shard])
    }

    /// Moves a slot if that brings the two shards clearly closer together.
    fn place(&mut self, &Offer { slot, weight, must_move }: &Offer, target: Option<usize>) {
        let (Some(target), source) = (target, self.owners[usize::from(slot)]) else { return };
        let gap = self.excess[source] - self.excess[target];
        if must_move || self.excess[source] > 0 && weight + weight / TOLERANCE < gap {
            self.excess[source] -= weight;
            self.excess[target] += weight;
            self.owners[usize::from(slot)] = target;
        }
    }
}
