//! Idempotent producers: the recent entries of each producer, used to detect duplicates.
//!
//! A producer gives each entry a name (its idempotent id). The stream remembers names for a limited
//! time, and a limited number per producer. Entries are forgotten in the order of their arrival, so
//! after a step back of the cluster clock, some are remembered for longer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::{Name, StreamId};
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::capacity::{
    Lean, buffer_footprint, release_nodes, shared_footprint, sum_of_shares, tree_footprint,
};
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::chunked_map::{ChunkedMap, node_bytes};
use crate::engine::types::containers::undo_log::UndoLog;
use crate::numbers::Millis;

/// The accounted size without any entries. It is a fixed number because all releases must agree on
/// it.
const BASE_BYTES: usize = 128;

/// The accounted size of a remembered entry, excluding its name.
const ENTRY_BYTES: usize = 160;

/// The accounted size of a producer, excluding its name.
const PRODUCER_BYTES: usize = 120;

/// The footprint of the box that holds the producers. It is the same in all releases.
const BOX_BYTES: usize = 96;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Producers {
    limits: Limits,
    entries: ChunkedMap<StreamId, Sent>,
    by_name: ChunkedMap<Name, Chunk<Producer>>,
    /// The sum of the lengths of all names.
    name_bytes: usize,
    counts: Counts,
    pub(super) undo_log: UndoLog<Self>,
}

/// How long names are remembered, and how many per producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Limits {
    pub(crate) seconds: u64,
    pub(crate) names: u64,
}

/// The total number of named entries added, and of duplicates rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Counts {
    pub(crate) added: u64,
    pub(crate) duplicates: u64,
}

/// An entry's producer, its name, and when it was added.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Sent {
    pub(crate) producer: Name,
    pub(crate) name: Name,
    pub(crate) at_ms: Millis,
}

#[derive(Clone, Debug, Default, Hash)]
struct Producer {
    ids: BTreeMap<Name, StreamId>,
    /// The same ids, oldest first.
    order: VecDeque<StreamId>,
}

impl Producer {
    fn footprint(len: usize) -> usize {
        tree_footprint(len, size_of::<(Name, StreamId)>())
            + buffer_footprint(len * size_of::<StreamId>())
    }

    fn heap_bytes(&self) -> usize {
        Self::footprint(self.order.len())
    }
}

impl Limits {
    pub(crate) const SECONDS_MAX: u64 = 86_400;
    pub(crate) const NAMES_MAX: u64 = 10_000;

    pub(super) fn are_sound(self) -> bool {
        (1..=Self::SECONDS_MAX).contains(&self.seconds)
            && (1..=Self::NAMES_MAX).contains(&self.names)
    }

    fn is_over(self, at_ms: Millis, now_ms: Millis) -> bool {
        at_ms.saturating_add(self.seconds * 1000) <= now_ms
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self { seconds: 100, names: 100 }
    }
}

impl Default for Producers {
    fn default() -> Self {
        Self::new(Limits::default(), Counts::default()).expect("invariant: the defaults are sound")
    }
}

impl Producers {
    /// `None` if the limits are out of range.
    pub(crate) fn new(limits: Limits, counts: Counts) -> Option<Self> {
        let (entries, by_name, name_bytes, undo_log) = Default::default();
        limits.are_sound().then_some(Self {
            limits,
            entries,
            by_name,
            name_bytes,
            counts,
            undo_log,
        })
    }

    /// The accounted size, which is the same on every node.
    pub(crate) fn bytes(&self) -> usize {
        BASE_BYTES
            + self.entries.len() * ENTRY_BYTES
            + self.by_name.len() * PRODUCER_BYTES
            + self.name_bytes
    }

    /// The heap bytes, including the box, as if all names had the same length and all producers the
    /// same number of entries.
    pub(super) fn footprint(&self) -> usize {
        let (producers, entries) = (self.by_name.len(), self.entries.len());
        let names = producers + entries;
        BOX_BYTES
            + tree_footprint(entries, size_of::<(StreamId, Sent)>())
            + tree_footprint(producers, size_of::<(Name, Producer)>())
            + sum_of_shares(entries, producers, Producer::footprint)
            + names * shared_footprint(self.name_bytes / names.max(1))
    }

    pub(super) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        let entries = self.entries.share(sharing, |part| {
            let names = part.values().map(|sent| shared_footprint(sent.name.len()));
            node_bytes(part) + names.sum::<usize>()
        });
        let by_name = self.by_name.share_nested(
            sharing,
            |part| {
                let owned =
                    part.iter().map(|(name, it)| shared_footprint(name.len()) + it.heap_bytes());
                node_bytes(part) + owned.sum::<usize>()
            },
            |producer| producer.order.len(),
            |name, producer, sharing| {
                sharing.copied(shared_footprint(name.len()));
                producer.share(sharing, Producer::heap_bytes)
            },
        );
        Self { entries, by_name, undo_log: UndoLog::default(), ..*self }
    }

    /// Rebuilds everything if the box, a name or a node of the list of entries should move.
    pub(super) fn defragment(self: &mut Box<Self>, defrag: &mut Defrag<'_>) {
        let bytes = self.footprint();
        let moves = defrag.should_move(&raw const **self, bytes)
            || self.entries.iter().any(|(_, sent)| {
                defrag.should_move(sent, bytes)
                    || defrag.should_move(Arc::as_ptr(&sent.name), bytes)
            });
        if moves {
            let mut moved =
                Box::new(Self { limits: self.limits, counts: self.counts, ..Self::default() });
            for (id, Sent { producer, name, at_ms }) in self.entries.iter() {
                let known =
                    moved.by_name.get_key_value(producer).map(|(known, _)| Arc::clone(known));
                let producer = known.unwrap_or_else(|| Name::from(&**producer));
                moved
                    .insert(*id, Sent { producer, name: Name::from(&**name), at_ms: *at_ms })
                    .push_back(*id);
            }
            defrag.spend(self.entries.len());
            *self = moved;
        }
    }

    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    /// Sets the limits. If they change, all names are forgotten.
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        if limits != self.limits {
            let emptied = Self::new(limits, self.counts).unwrap_or_default();
            let mut previous = std::mem::replace(self, emptied);
            self.undo_log = std::mem::take(&mut previous.undo_log);
            self.undo_log.note(previous.bytes(), |producers| *producers = previous);
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }

    pub(super) fn set_counts(&mut self, counts: Counts) {
        let previous = std::mem::replace(&mut self.counts, counts);
        self.undo_log.note(0, move |producers| producers.counts = previous);
    }

    /// The number of remembered entries, including expired ones.
    pub(crate) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// The remembered entries, in id order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (StreamId, &Sent)> {
        self.entries.iter().map(|(id, sent)| (*id, sent))
    }

    /// The remembered entries, starting at id `first`.
    pub(crate) fn entries_from(&self, first: StreamId) -> impl Iterator<Item = (StreamId, &Sent)> {
        self.entries.range(first..).map(|(id, sent)| (*id, sent))
    }

    /// The oldest remembered entry of a producer.
    pub(crate) fn oldest_of(&self, producer: &[u8]) -> Option<StreamId> {
        self.by_name.get(producer)?.order.front().copied()
    }

    /// How many producers and entries are remembered.
    pub(crate) fn tracked(&self, now_ms: Millis) -> (usize, usize) {
        let (mut producers, mut entries) = (0, 0);
        let newest_first = self.entries.iter().rev();
        for (id, sent) in newest_first.take_while(|it| !self.limits.is_over(it.1.at_ms, now_ms)) {
            producers += usize::from(self.by_name[&sent.producer].order.back() == Some(id));
            entries += 1;
        }
        (producers, entries)
    }

    /// Looks up the entry that the producer sent under this name and, if found, counts a duplicate.
    pub(crate) fn find(
        &mut self,
        producer: &[u8],
        name: &[u8],
        now_ms: Millis,
    ) -> Option<StreamId> {
        self.forget_old(now_ms);
        let id = *self.by_name.get(producer)?.ids.get(name)?;
        self.counts.duplicates += 1;
        self.undo_log.note(0, |producers| producers.counts.duplicates -= 1);
        Some(id)
    }

    /// Remembers a new entry, unless its name is known.
    pub(crate) fn add(&mut self, id: StreamId, producer: &[u8], name: &[u8], at_ms: Millis) {
        self.forget_old(at_ms);
        self.counts.added += 1;
        self.undo_log.note(0, |producers| producers.counts.added -= 1);
        self.restore(id, producer, name, at_ms);
    }

    /// Restores a remembered entry from a snapshot. Returns false if it is inconsistent with the
    /// others.
    pub(crate) fn restore(
        &mut self,
        id: StreamId,
        producer: &[u8],
        name: &[u8],
        at_ms: Millis,
    ) -> bool {
        let is_next = self.entries.last_key_value().is_none_or(|(last, _)| *last < id);
        is_next && self.restore_unordered(id, producer, name, at_ms)
    }

    /// Like [`Producers::restore`], but the id need not be the highest.
    pub(super) fn restore_unordered(
        &mut self,
        id: StreamId,
        producer: &[u8],
        name: &[u8],
        at_ms: Millis,
    ) -> bool {
        let is_taken = self.entries.get(&id).is_some();
        let known = self.by_name.get_key_value(producer);
        if is_taken || known.is_some_and(|(_, known)| known.ids.contains_key(name)) {
            return false;
        }
        let producer = known.map_or_else(|| Name::from(producer), |(name, _)| Arc::clone(name));
        let names_max = self.limits.names;
        let order = self.insert(id, Sent { producer, name: Name::from(name), at_ms });
        let at = order.partition_point(|other| *other < id);
        order.insert(at, id);
        let oldest = order.front().copied().filter(|_| order.len() as u64 > names_max);
        self.undo_log.note(0, move |producers| _ = producers.remove(id, |order| order.remove(at)));
        oldest.into_iter().for_each(|oldest| self.forget(oldest));
        true
    }

    fn forget_old(&mut self, now_ms: Millis) {
        while let Some((id, sent)) = self.entries.first_key_value()
            && self.limits.is_over(sent.at_ms, now_ms)
        {
            self.forget(*id);
        }
    }

    /// Precondition: the entry is the oldest of its producer.
    fn forget(&mut self, id: StreamId) {
        let Some(sent) = self.remove(id, VecDeque::pop_front) else { return };
        let bytes = sent.name.len();
        self.undo_log.note(bytes, move |producers| producers.insert(id, sent).push_front(id));
    }

    /// Returns the producer's `order` queue, to which the caller must add `id`.
    fn insert(&mut self, id: StreamId, sent: Sent) -> &mut VecDeque<StreamId> {
        if self.by_name.get(&sent.producer).is_none() {
            self.by_name.insert(Arc::clone(&sent.producer), Chunk::default());
            self.name_bytes += sent.producer.len();
        }
        self.name_bytes += sent.name.len();
        let of_producer =
            self.by_name.get_mut(&sent.producer).expect("invariant: added above").make_mut();
        of_producer.ids.insert(Arc::clone(&sent.name), id);
        self.entries.insert(id, sent);
        of_producer.order.make_room(1);
        &mut of_producer.order
    }

    /// Precondition: `pop` removes `id` from the producer's `order` queue.
    fn remove(
        &mut self,
        id: StreamId,
        pop: impl FnOnce(&mut VecDeque<StreamId>) -> Option<StreamId>,
    ) -> Option<Sent> {
        let sent = self.entries.remove(&id)?;
        self.name_bytes -= sent.name.len();
        let of_producer = self.by_name.get_mut(&sent.producer)?.make_mut();
        of_producer.ids.remove(&sent.name);
        release_nodes(of_producer.ids.len(), &mut of_producer.ids);
        pop(&mut of_producer.order);
        of_producer.order.release_spare();
        if of_producer.order.is_empty() {
            self.by_name.remove(&sent.producer);
            self.name_bytes -= sent.producer.len();
        }
        Some(sent)
    }
}
