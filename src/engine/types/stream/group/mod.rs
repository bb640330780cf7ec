//! A consumer group: its position in the stream, and the entries that have been delivered but not
//! yet acknowledged.
//!
//! Every pending entry is in two lists, the group's and its consumer's, which are updated together.
//! Delivery times are the timestamps of the delivering log entries.

#[cfg(test)]
mod tests;

mod by_time;

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::ptr;
use std::sync::Arc;

use self::by_time::ByTime;
use super::{StreamId, StreamLog};
use crate::engine::base::defrag::Defrag;
use crate::engine::types::containers::capacity::{shared_footprint, sum_of_shares, tree_footprint};
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::chunked_map::{ChunkedMap, node_bytes};
use crate::engine::types::containers::undo_log::UndoLog;
use crate::numbers::Millis;

/// The name of a consumer, shared by all entries that are pending for it.
pub(crate) type Name = Arc<[u8]>;

/// The cost of a pending entry: its id, time, count and name in the group's list (48), and its id
/// in the consumer's list (16), in tree nodes that are three quarters full.
pub(crate) const PENDING_BYTES: usize = 85;

/// The accounted size of a group, excluding its lists. It must be the same in all releases, because
/// the total over all keys drives eviction.
const GROUP_BYTES: usize = 88;

/// The accounted size of a consumer, excluding its name. It is the same in all releases.
const CONSUMER_BYTES: usize = 48;

/// The pseudo-consumer that owns entries released by XNACK. Replies hide it, unless a client
/// actually reads under this name.
const NOBODY: &[u8] = b"";

/// The delivery count of an entry that no consumer can process (XNACK FATAL).
pub(crate) const DELIVERIES_MAX: u64 = i64::MAX as u64;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Group {
    last_id: StreamId,
    entries_read: Option<u64>,
    pending: ChunkedMap<StreamId, Delivery>,
    consumers: ChunkedMap<Name, Consumer>,
    /// The total length of the consumer names.
    name_bytes: usize,
    by_time: ByTime,
    pub(super) undo_log: UndoLog<Self>,
}

/// The delivery of a pending entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Delivery {
    pub(crate) consumer: Name,
    pub(crate) at_ms: Millis,
    /// The total number of times that the entry has been delivered.
    pub(crate) count: u64,
}

impl Delivery {
    /// Whether a consumer has released the entry with XNACK.
    pub(crate) fn is_released(&self) -> bool {
        self.at_ms == 0 && *self.consumer == *NOBODY
    }
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Consumer {
    /// When the consumer last requested entries.
    pub(crate) seen_ms: Millis,
    /// When the consumer last received entries that need acknowledging.
    pub(crate) active_ms: Option<Millis>,
    pending: PendingIds,
}

/// The ids are boxed, so that a consumer is no larger than [`CONSUMER_BYTES`].
#[derive(Clone, Debug, Default)]
struct PendingIds(Option<Box<ChunkedMap<StreamId, ()>>>);

impl PendingIds {
    fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |ids| ids.len())
    }

    fn iter(&self) -> impl Iterator<Item = &StreamId> {
        self.0.iter().flat_map(|ids| ids.keys())
    }

    fn insert(&mut self, id: StreamId) {
        self.0.get_or_insert_default().insert(id, ());
    }

    fn remove(&mut self, id: StreamId) {
        self.0.take_if(|ids| ids.remove(&id).is_some() && ids.is_empty());
    }
}

/// The same as for a `BTreeSet`, because digests must agree between releases.
impl Hash for PendingIds {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|id| id.hash(state));
    }
}

impl Consumer {
    pub(crate) fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The consumer's pending entries within an id range.
    pub(crate) fn pending(
        &self,
        range: RangeInclusive<StreamId>,
    ) -> impl Iterator<Item = StreamId> {
        let ids = self.pending.0.as_ref().filter(|_| ordered(&range));
        ids.map(|ids| ids.range(range)).into_iter().flatten().map(|(id, ())| *id)
    }

    /// What a consumer owns besides the nodes of its pending ids.
    fn fixed_bytes(name: &Name) -> usize {
        shared_footprint(name.len()) + size_of::<ChunkedMap<StreamId, ()>>()
    }

    fn heap_bytes(consumers: &BTreeMap<Name, Self>) -> usize {
        let owned = consumers.iter().map(|(name, consumer)| {
            Self::fixed_bytes(name) + tree_footprint(consumer.pending_len(), size_of::<StreamId>())
        });
        node_bytes(consumers) + owned.sum::<usize>()
    }

    fn share(name: &Name, consumer: &mut Self, sharing: &mut Sharing<'_>) -> Self {
        sharing.copied(Self::fixed_bytes(name));
        let ids = consumer.pending.0.as_mut().map(|ids| Box::new(ids.share(sharing, node_bytes)));
        Self { pending: PendingIds(ids), ..*consumer }
    }
}

/// Whether replies show the consumer.
fn is_somebody((name, consumer): &(&Name, &Consumer)) -> bool {
    ***name != *NOBODY || consumer.seen_ms > 0
}

/// `BTreeMap::range` panics on reversed bounds.
fn ordered(range: &RangeInclusive<StreamId>) -> bool {
    range.start() <= range.end()
}

impl Group {
    /// `entries_read` is the number of stream entries up to and including `last_id`, if known.
    pub(crate) fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        let (pending, consumers, by_time, undo_log) = Default::default();
        Self { last_id, entries_read, pending, consumers, name_bytes: 0, by_time, undo_log }
    }

    /// The accounted size, which is the same on every node.
    pub(crate) fn bytes(&self) -> usize {
        GROUP_BYTES
            + self.name_bytes
            + self.consumers.len() * CONSUMER_BYTES
            + self.pending.len() * PENDING_BYTES
    }

    /// The heap bytes, as if the consumers had names of equal length and equal shares of the
    /// pending entries. The index by time is left out, because not every node has it.
    pub(super) fn footprint(&self) -> usize {
        let (consumers, pending) = (self.consumers.len(), self.pending.len());
        tree_footprint(consumers, size_of::<Name>() + CONSUMER_BYTES)
            + consumers * shared_footprint(self.name_bytes / consumers.max(1))
            + tree_footprint(pending, size_of::<(StreamId, Delivery)>())
            + sum_of_shares(pending, consumers, |len| tree_footprint(len, size_of::<StreamId>()))
    }

    pub(super) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        Self {
            pending: self.pending.share(sharing, node_bytes),
            consumers: self.consumers.share_nested(
                sharing,
                Consumer::heap_bytes,
                Consumer::pending_len,
                Consumer::share,
            ),
            name_bytes: self.name_bytes,
            ..Self::new(self.last_id, self.entries_read)
        }
    }

    /// Relocates one part of the pending entries. Returns false if there are fewer parts.
    pub(super) fn defragment_part(&mut self, index: usize, defrag: &mut Defrag<'_>) -> bool {
        let exists = index < self.pending.part_count();
        if exists {
            self.pending.defragment_part(index, defrag);
        }
        exists
    }

    /// Addresses in the group's names and tree nodes.
    pub(super) fn blocks(&self) -> impl Iterator<Item = *const u8> {
        let of_consumers = self.consumers.iter().flat_map(|(name, consumer)| {
            let ids = consumer.pending.iter().map(|id| ptr::from_ref(id).cast());
            [Arc::as_ptr(name).cast(), ptr::from_ref(name).cast()].into_iter().chain(ids)
        });
        of_consumers.chain(self.pending.keys().map(|id| ptr::from_ref(id).cast()))
    }

    /// A copy that shares no allocation with the group.
    pub(super) fn rebuilt(&self) -> Self {
        let mut copy = Self::new(self.last_id, self.entries_read);
        for (name, consumer) in self.consumers.iter() {
            let name = copy.add_consumer(name, consumer.seen_ms, consumer.active_ms);
            let name = name.expect("invariant: the names are distinct");
            for id in consumer.pending.iter() {
                copy.deliver(*id, Delivery { consumer: Arc::clone(&name), ..self.pending[id] });
            }
        }
        copy
    }

    /// The last entry that was delivered to any consumer.
    pub(crate) fn last_id(&self) -> StreamId {
        self.last_id
    }

    pub(crate) fn entries_read(&self) -> Option<u64> {
        self.entries_read
    }

    /// Moves the group's position forwards or backwards to `last_id`.
    pub(crate) fn set_position(&mut self, last_id: StreamId, entries_read: Option<u64>) {
        let previous = (self.last_id, self.entries_read);
        self.undo_log.note(0, move |group| group.set_position(previous.0, previous.1));
        (self.last_id, self.entries_read) = (last_id, entries_read);
    }

    /// Advances the group to `id` if that is ahead, without changing the entries-read counter.
    pub(crate) fn skip_to(&mut self, id: StreamId) {
        self.set_position(self.last_id.max(id), self.entries_read);
    }

    /// Advances the group past the delivered entry `id`. If nothing ahead of the group was deleted,
    /// the entries-read counter is incremented. Otherwise it can be determined only at the ends of
    /// the stream.
    pub(crate) fn advance(&mut self, log: &StreamLog, id: StreamId) {
        if id <= self.last_id {
            return;
        }
        let is_within = self.last_id >= log.first_id().unwrap_or_default();
        let entries_read = match self.entries_read {
            Some(count) if is_within && !has_deletions_from(log, self.last_id) => {
                Some(count.wrapping_add(1))
            }
            _ => entries_up_to(log, id),
        };
        self.set_position(id, entries_read);
    }

    /// Derives the entries-read counter from the stream's counters, for a group from a source that
    /// did not track it.
    pub(crate) fn estimate_read(&mut self, log: &StreamLog) {
        self.set_position(self.last_id, entries_up_to(log, self.last_id));
    }

    /// The number of entries not yet delivered, if it can be determined. Explicitly set counters
    /// can make it negative.
    pub(crate) fn lag(&self, log: &StreamLog) -> Option<i64> {
        let Some(first_id) = log.first_id() else { return Some(0) };
        let left = |read: u64| log.entries_added().wrapping_sub(read) as i64;
        match self.entries_read {
            _ if log.entries_added() == 0 => Some(0),
            _ if self.last_id < first_id && log.max_deleted_id() < first_id => {
                Some(log.len() as i64)
            }
            Some(read) if !has_deletions_from(log, self.last_id) => Some(left(read)),
            _ => entries_up_to(log, self.last_id).map(left),
        }
    }

    pub(crate) fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The pending entries of all consumers within an id range.
    pub(crate) fn pending(
        &self,
        range: RangeInclusive<StreamId>,
    ) -> impl Iterator<Item = (StreamId, &Delivery)> {
        let deliveries = ordered(&range).then(|| self.pending.range(range));
        deliveries.into_iter().flatten().map(|(id, delivery)| (*id, delivery))
    }

    pub(crate) fn delivery(&self, id: StreamId) -> Option<&Delivery> {
        self.pending.get(&id)
    }

    /// The entries delivered at or before `at_ms`, oldest first. Released entries come before all
    /// others.
    pub(crate) fn pending_since(&mut self, at_ms: Millis) -> impl Iterator<Item = StreamId> {
        self.by_time.iter(&self.pending).take_while(move |it| it.0 <= at_ms).map(|it| it.1)
    }

    /// The earliest delivery time after `at_ms` among the pending entries.
    pub(crate) fn next_delivery(&mut self, at_ms: Millis) -> Option<Millis> {
        self.by_time.iter(&self.pending).map(|it| it.0).find(|next_ms| *next_ms > at_ms)
    }

    /// The lowest and the highest id that are pending.
    pub(crate) fn pending_bounds(&self) -> Option<(StreamId, StreamId)> {
        let (first, _) = self.pending.first_key_value()?;
        let (last, _) = self.pending.last_key_value()?;
        Some((*first, *last))
    }

    /// All consumers, including `NOBODY`, sorted by name.
    pub(crate) fn all_consumers(
        &self,
    ) -> impl ExactSizeIterator<Item = (&Name, &Consumer)> + DoubleEndedIterator {
        self.consumers.iter()
    }

    /// The visible consumers, sorted by name.
    pub(crate) fn consumers(&self) -> impl Iterator<Item = (&Name, &Consumer)> {
        self.consumers.iter().filter(is_somebody)
    }

    pub(crate) fn consumer(&self, name: &[u8]) -> Option<(&Name, &Consumer)> {
        self.consumers.get_key_value(name)
    }

    /// Adds a consumer. Does nothing and returns `None` if the name is taken.
    pub(crate) fn add_consumer(
        &mut self,
        name: &[u8],
        seen_ms: Millis,
        active_ms: Option<Millis>,
    ) -> Option<Name> {
        if self.consumers.get(name).is_some() {
            return None;
        }
        self.note_consumer(name);
        let name = Name::from(name);
        let consumer = Consumer { seen_ms, active_ms, pending: PendingIds::default() };
        self.consumers.insert(Arc::clone(&name), consumer);
        self.name_bytes += name.len();
        Some(name)
    }

    /// Updates the consumer's last-seen time, creating it if necessary. Also returns whether it was
    /// created.
    pub(crate) fn see_consumer(&mut self, name: &[u8], now_ms: Millis) -> (Name, bool) {
        let Some((known, _)) = self.consumers.get_key_value(name) else {
            let added = self.add_consumer(name, now_ms, None);
            return (added.expect("invariant: it was not there"), true);
        };
        let known = Arc::clone(known);
        self.note_consumer(name);
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.seen_ms = now_ms;
        }
        (known, false)
    }

    /// Records that the consumer has received entries that are now pending.
    pub(crate) fn set_active(&mut self, name: &Name, now_ms: Millis) {
        self.note_consumer(name);
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.active_ms = Some(now_ms);
        }
    }

    /// Removes a consumer and its pending entries, and returns the number of those entries.
    pub(crate) fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        self.consumer(name).filter(is_somebody)?;
        let pending = std::mem::take(&mut self.consumers.get_mut(name)?.pending);
        for id in pending.iter() {
            self.acknowledge(*id);
        }
        self.note_consumer(name);
        self.drop_consumer(name);
        Some(pending.len())
    }

    /// Precondition: the consumer exists and has no pending entries.
    fn drop_consumer(&mut self, name: &[u8]) {
        self.consumers.remove(name);
        self.name_bytes -= name.len();
    }

    /// Records an undo step for a consumer that is about to be added, removed or updated.
    fn note_consumer(&mut self, name: &[u8]) {
        if !self.undo_log.is_on() {
            return;
        }
        let times = self.consumers.get(name).map(|it| (it.seen_ms, it.active_ms));
        let name = name.to_vec();
        self.undo_log.note(name.len(), move |group| {
            match (times, group.consumers.get_mut(&*name)) {
                (None, _) => group.drop_consumer(&name),
                (Some(times), Some(consumer)) => (consumer.seen_ms, consumer.active_ms) = times,
                (Some((seen_ms, active_ms)), None) => {
                    _ = group.add_consumer(&name, seen_ms, active_ms)
                }
            }
        });
    }

    /// Records an undo step for an entry whose delivery is about to change.
    fn note_delivery(&mut self, id: StreamId) {
        if self.undo_log.is_on() {
            let previous = self.pending.get(&id).cloned();
            self.undo_log.note(0, move |group| match previous {
                Some(previous) => group.deliver(id, previous),
                None => _ = group.acknowledge(id),
            });
        }
    }

    /// Makes an entry pending for a consumer, replacing any earlier delivery. Precondition: the
    /// consumer exists.
    pub(crate) fn deliver(&mut self, id: StreamId, delivery: Delivery) {
        self.note_delivery(id);
        let name = Arc::clone(&delivery.consumer);
        if let Some(previous) = self.pending.get(&id) {
            self.by_time.remove(id, previous, self.pending.len());
        }
        self.by_time.insert(id, &delivery);
        let previous = self.pending.insert(id, delivery);
        if previous.as_ref().is_some_and(|previous| previous.consumer == name) {
            return;
        }
        self.forget(id, previous);
        let consumer = self.consumers.get_mut(&name);
        consumer.expect("invariant: delivered to a consumer of the group").pending.insert(id);
    }

    /// Makes an entry pending for `NOBODY`, so that the next claim gets it.
    pub(crate) fn release(&mut self, id: StreamId, count: u64) {
        self.deliver_to_nobody(id, 0, count);
    }

    pub(super) fn deliver_to_nobody(&mut self, id: StreamId, at_ms: Millis, count: u64) {
        let nobody = self.consumer(NOBODY).map(|(name, _)| Name::clone(name));
        let nobody = nobody.or_else(|| self.add_consumer(NOBODY, 0, None));
        let consumer = nobody.expect("invariant: it is there or was added");
        self.deliver(id, Delivery { consumer, at_ms, count });
    }

    /// Removes [`NOBODY`] if it has neither entries nor times.
    pub(super) fn remove_unused_nobody(&mut self) {
        let is_unused =
            |it: &Consumer| (it.seen_ms, it.active_ms, it.pending_len()) == (0, None, 0);
        if self.consumers.get(NOBODY).is_some_and(is_unused) {
            self.note_consumer(NOBODY);
            self.drop_consumer(NOBODY);
        }
    }

    /// The number of released entries, and the number of entries examined to count them.
    pub(crate) fn count_released(&self) -> (usize, usize) {
        match self.consumer(NOBODY) {
            None => (0, 0),
            Some(found @ (_, nobody)) if !is_somebody(&found) => (nobody.pending_len(), 0),
            Some((_, shared)) => {
                let released = shared.pending.iter().filter(|id| self.pending[*id].is_released());
                (released.count(), shared.pending_len())
            }
        }
    }

    /// Removes an entry from the pending lists. Returns false if it was not pending.
    pub(crate) fn acknowledge(&mut self, id: StreamId) -> bool {
        self.note_delivery(id);
        let previous = self.pending.remove(&id);
        if let Some(previous) = &previous {
            self.by_time.remove(id, previous, self.pending.len());
        }
        let was_pending = previous.is_some();
        self.forget(id, previous);
        was_pending
    }

    fn forget(&mut self, id: StreamId, previous: Option<Delivery>) {
        if let Some(consumer) =
            previous.and_then(|previous| self.consumers.get_mut(&previous.consumer))
        {
            consumer.pending.remove(id);
        }
    }
}

/// Whether an entry at or after `id` may have been deleted individually, in which case the counters
/// cannot show how many entries follow it.
fn has_deletions_from(log: &StreamLog, id: StreamId) -> bool {
    let deleted = log.max_deleted_id();
    !log.is_empty() && deleted != StreamId::MIN && id <= deleted
}

/// The number of entries ever added up to `id`, if the stream's counters determine it. They do at
/// the last id and, if nothing was deleted from the middle, up to the first entry.
fn entries_up_to(log: &StreamLog, id: StreamId) -> Option<u64> {
    let (added, deleted) = (log.entries_added(), log.max_deleted_id());
    if added == 0 || log.is_empty() && id <= log.last_id() {
        return Some(added);
    }
    if id != StreamId::MIN && id < deleted || id > log.last_id() {
        return None;
    }
    if id == log.last_id() {
        return Some(added);
    }
    let first_id = log.first_id()?;
    let trimmed = added.wrapping_sub(log.len() as u64);
    let is_whole = deleted == StreamId::MIN || deleted < first_id;
    match id {
        _ if !is_whole || id > first_id => None,
        _ if id == first_id => Some(trimmed.wrapping_add(1)),
        _ => Some(trimmed),
    }
}
