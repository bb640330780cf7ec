//! A group of consumers: how far it has read a stream, and the entries that were delivered but not
//! yet acknowledged.
//!
//! Every pending entry stands in two places, in the list of the group and in that of its consumer,
//! which change together. Times are the leader's clock of the log entry that delivered.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::{StreamId, StreamLog};
use crate::engine::types::undo_log::UndoLog;
use crate::numbers::Millis;

/// The name of a consumer, shared by all entries that are pending for it.
pub type Name = Arc<[u8]>;

/// Bytes that a pending entry costs: its id, time, count and name in the list of the group (48),
/// its id in that of the consumer (16), both in nodes that are three quarters full.
pub const PENDING_BYTES: usize = 85;

/// The logical memory of a group without its lists. It is the same in all versions, since the sum
/// over all keys decides which of them are evicted.
const GROUP_BYTES: usize = 88;

/// The name of the consumer that has the entries which XNACK gave back. Replies do not show it,
/// unless a client reads under this name.
const NOBODY: &[u8] = b"";

/// The count of deliveries of an entry that no consumer can work on.
pub const DELIVERIES_MAX: u64 = i64::MAX as u64;

#[derive(Clone, Debug, Hash)]
pub struct Group {
    last_id: StreamId,
    entries_read: Option<u64>,
    pending: BTreeMap<StreamId, Delivery>,
    consumers: BTreeMap<Name, Consumer>,
    /// The sum of the lengths of their names.
    name_bytes: usize,
    by_time: ByTime,
    pub(super) undo_log: UndoLog<Self>,
}

/// Pending entries by the time of their delivery, for XREADGROUP with CLAIM. The first such command
/// makes the list, which is no part of the state.
#[derive(Clone, Debug, Default)]
struct ByTime(Option<BTreeSet<(Millis, StreamId)>>);

impl Hash for ByTime {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl ByTime {
    fn insert(&mut self, id: StreamId, delivery: &Delivery) {
        if let Some(times) = &mut self.0 {
            times.insert((delivery.at_ms, id));
        }
    }

    fn remove(&mut self, id: StreamId, delivery: &Delivery) {
        if let Some(times) = &mut self.0 {
            times.remove(&(delivery.at_ms, id));
        }
    }
}

/// The delivery of a pending entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Delivery {
    pub consumer: Name,
    pub at_ms: Millis,
    /// How often the entry was delivered, all in all.
    pub count: u64,
}

impl Delivery {
    /// Whether a consumer has given the entry back.
    pub fn is_released(&self) -> bool {
        self.at_ms == 0 && *self.consumer == *NOBODY
    }
}

#[derive(Clone, Debug, Hash)]
pub struct Consumer {
    /// When it last asked for entries.
    pub seen_ms: Millis,
    /// When it last got entries that it has to acknowledge.
    pub active_ms: Option<Millis>,
    pending: BTreeSet<StreamId>,
}

impl Consumer {
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The entries between two ids that are pending for it.
    pub fn pending(&self, range: RangeInclusive<StreamId>) -> impl Iterator<Item = StreamId> {
        ordered(&range).then(|| self.pending.range(range).copied()).into_iter().flatten()
    }
}

/// Whether replies show the consumer.
fn is_somebody((name, consumer): &(&Name, &Consumer)) -> bool {
    ***name != *NOBODY || consumer.seen_ms > 0
}

/// Maps panic on bounds in the wrong order.
fn ordered(range: &RangeInclusive<StreamId>) -> bool {
    range.start() <= range.end()
}

impl Group {
    /// `entries_read` is how many entries of the stream come up to `last_id`, if that is known.
    pub fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        let (pending, consumers, by_time, undo_log) = Default::default();
        Self { last_id, entries_read, pending, consumers, name_bytes: 0, by_time, undo_log }
    }

    /// Logical memory, the same on every node.
    pub fn bytes(&self) -> usize {
        GROUP_BYTES
            + self.name_bytes
            + self.consumers.len() * size_of::<Consumer>()
            + self.pending.len() * PENDING_BYTES
    }

    /// The last entry that was delivered to any consumer.
    pub fn last_id(&self) -> StreamId {
        self.last_id
    }

    pub fn entries_read(&self) -> Option<u64> {
        self.entries_read
    }

    /// Lets the group go on after `last_id`, before or behind where it is.
    pub fn set_position(&mut self, last_id: StreamId, entries_read: Option<u64>) {
        let previous = (self.last_id, self.entries_read);
        self.undo_log.note(0, move |group| group.set_position(previous.0, previous.1));
        (self.last_id, self.entries_read) = (last_id, entries_read);
    }

    /// Moves the group on to `id` if that is ahead, without changing the count of entries read.
    pub fn skip_to(&mut self, id: StreamId) {
        self.set_position(self.last_id.max(id), self.entries_read);
    }

    /// The entry `id` is delivered: the group goes on after it. While nothing was deleted ahead of
    /// the group, each entry is one more; otherwise the count can only be told at the ends of the
    /// stream.
    pub fn advance(&mut self, log: &StreamLog, id: StreamId) {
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

    /// Sets how many entries the group has read from the counters of the stream; for a group from a
    /// source that did not count them.
    pub fn estimate_read(&mut self, log: &StreamLog) {
        self.set_position(self.last_id, entries_up_to(log, self.last_id));
    }

    /// How many entries are left to be delivered, if that can be told. It is negative when the
    /// counters were set so.
    pub fn lag(&self, log: &StreamLog) -> Option<i64> {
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

    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The entries between two ids that are pending for any consumer.
    pub fn pending(
        &self,
        range: RangeInclusive<StreamId>,
    ) -> impl Iterator<Item = (StreamId, &Delivery)> {
        let deliveries = ordered(&range).then(|| self.pending.range(range));
        deliveries.into_iter().flatten().map(|(id, delivery)| (*id, delivery))
    }

    pub fn delivery(&self, id: StreamId) -> Option<&Delivery> {
        self.pending.get(&id)
    }

    /// The entries that are pending since `at_ms` or longer, the oldest first. Entries that were
    /// given back come before all others.
    pub fn pending_since(&mut self, at_ms: Millis) -> impl Iterator<Item = StreamId> {
        self.times().range(..=(at_ms, StreamId::MAX)).map(|(_, id)| *id)
    }

    /// The time of the first delivery after `at_ms` of an entry that is pending.
    pub fn next_delivery(&mut self, at_ms: Millis) -> Option<Millis> {
        let (next_ms, _) = self.times().range((at_ms.checked_add(1)?, StreamId::MIN)..).next()?;
        Some(*next_ms)
    }

    fn times(&mut self) -> &BTreeSet<(Millis, StreamId)> {
        let of = |(id, delivery): (&StreamId, &Delivery)| (delivery.at_ms, *id);
        self.by_time.0.get_or_insert_with(|| self.pending.iter().map(of).collect())
    }

    /// The lowest and the highest id that are pending.
    pub fn pending_bounds(&self) -> Option<(StreamId, StreamId)> {
        let (first, _) = self.pending.first_key_value()?;
        let (last, _) = self.pending.last_key_value()?;
        Some((*first, *last))
    }

    /// All consumers, with [`NOBODY`], in the order of the bytes of their names.
    pub fn all_consumers(&self) -> impl ExactSizeIterator<Item = (&Name, &Consumer)> {
        self.consumers.iter()
    }

    /// By name, in the order of their bytes.
    pub fn consumers(&self) -> impl Iterator<Item = (&Name, &Consumer)> {
        self.consumers.iter().filter(is_somebody)
    }

    pub fn consumer(&self, name: &[u8]) -> Option<(&Name, &Consumer)> {
        self.consumers.get_key_value(name)
    }

    /// Adds a consumer. Returns `None`, and changes nothing, when there is one of this name.
    pub fn add_consumer(
        &mut self,
        name: &[u8],
        seen_ms: Millis,
        active_ms: Option<Millis>,
    ) -> Option<Name> {
        if self.consumers.contains_key(name) {
            return None;
        }
        self.note_consumer(name);
        let name = Name::from(name);
        let consumer = Consumer { seen_ms, active_ms, pending: BTreeSet::new() };
        self.consumers.insert(Arc::clone(&name), consumer);
        self.name_bytes += name.len();
        Some(name)
    }

    /// Notes that the consumer asks for entries. It is made if need be; returns whether it was.
    pub fn see_consumer(&mut self, name: &[u8], now_ms: Millis) -> (Name, bool) {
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

    /// The consumer got entries that are now pending for it.
    pub fn set_active(&mut self, name: &Name, now_ms: Millis) {
        self.note_consumer(name);
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.active_ms = Some(now_ms);
        }
    }

    /// Removes a consumer with all entries that are pending for it; returns how many these were.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        self.consumer(name).filter(is_somebody)?;
        let pending = std::mem::take(&mut self.consumers.get_mut(name)?.pending);
        for id in &pending {
            self.acknowledge(*id);
        }
        self.note_consumer(name);
        self.drop_consumer(name);
        Some(pending.len())
    }

    /// Precondition: the group has the consumer, and nothing is pending for it.
    fn drop_consumer(&mut self, name: &[u8]) {
        self.consumers.remove(name);
        self.name_bytes -= name.len();
    }

    /// Notes a consumer that is about to come, to go, or to get other times.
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

    /// Notes an entry whose delivery is about to change.
    fn note_delivery(&mut self, id: StreamId) {
        if self.undo_log.is_on() {
            let previous = self.pending.get(&id).cloned();
            self.undo_log.note(0, move |group| match previous {
                Some(previous) => group.deliver(id, previous),
                None => _ = group.acknowledge(id),
            });
        }
    }

    /// Makes an entry pending for a consumer, possibly again or instead of another one.
    /// Precondition: the group has the consumer.
    pub fn deliver(&mut self, id: StreamId, delivery: Delivery) {
        self.note_delivery(id);
        let name = Arc::clone(&delivery.consumer);
        if let Some(previous) = self.pending.get(&id) {
            self.by_time.remove(id, previous);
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

    /// Makes an entry pending for [`NOBODY`], so that the next claim gets it.
    pub fn release(&mut self, id: StreamId, count: u64) {
        let nobody = self.consumer(NOBODY).map(|(name, _)| Name::clone(name));
        let nobody = nobody.or_else(|| self.add_consumer(NOBODY, 0, None));
        let consumer = nobody.expect("invariant: it is there or was added");
        self.deliver(id, Delivery { consumer, at_ms: 0, count });
    }

    /// Ends the pending state of an entry. Returns false when it was not pending.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        self.note_delivery(id);
        let previous = self.pending.remove(&id);
        if let Some(previous) = &previous {
            self.by_time.remove(id, previous);
        }
        let was_pending = previous.is_some();
        self.forget(id, previous);
        was_pending
    }

    fn forget(&mut self, id: StreamId, previous: Option<Delivery>) {
        if let Some(consumer) =
            previous.and_then(|previous| self.consumers.get_mut(&previous.consumer))
        {
            consumer.pending.remove(&id);
        }
    }
}

/// Whether an entry from `id` on may have been deleted by name, so that counts do not tell how many
/// follow it.
fn has_deletions_from(log: &StreamLog, id: StreamId) -> bool {
    let deleted = log.max_deleted_id();
    !log.is_empty() && deleted != StreamId::MIN && id <= deleted
}

/// How many entries were ever added up to `id`, where the counters of the stream tell it: at its
/// last id, and, if nothing within it was deleted, up to its first entry.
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
