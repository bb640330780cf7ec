//! The messages that were recently published in this shard, for the other shards.
//!
//! Every node keeps them, so that a new leader can send what its predecessor may not have sent, and
//! a shard that the leader cannot reach can fetch them. All destinations share one queue, each with
//! its own cursor.
//!
//! Only the leader knows those cursors, so it *confirms* through the log how far the reachable
//! shards have come. On every node, publishers wait while too much is unconfirmed.
//!
//! Messages are dropped at the size limit, or after [`SHARD_BACKLOG_MS`]. Unsent and unconfirmed
//! ones are kept for [`BUSY_MS_MAX`], since slow commands can block a healthy receiver for that
//! long.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;

use crate::base::limits::{BUSY_MS_MAX, SHARD_BACKLOG_MS, SHARD_FORWARD_BYTES};
use crate::node::host::tasks::wait_until;

/// The memory that an entry takes besides its messages.
const ENTRY_BYTES: usize = size_of::<Entry>() + 32;

/// The leader confirms once this much is unconfirmed, so a trickle of messages adds no entries.
const CONFIRMED_BYTES: usize = SHARD_FORWARD_BYTES / 2;

#[derive(Default)]
pub(crate) struct Backlog {
    queue: Mutex<Queue>,
    /// The size of the entries since the last confirmed one, even if they have expired, so that
    /// all nodes agree on it. It changes only under the lock.
    unconfirmed_bytes: AtomicUsize,
    news: Notify,
    progress: Notify,
}

/// The number of messages that this node has queued before some point.
pub(crate) type Cursor = u64;

#[derive(Default)]
struct Queue {
    entries: VecDeque<Entry>,
    bytes: usize,
    end: Cursor,
    /// The index of the last entry that is no longer queued.
    dropped_index: u64,
    confirmed_index: u64,
    /// The shards that this node sends to.
    destinations: BTreeMap<String, Destination>,
}

#[derive(Default)]
struct Destination {
    sent: Cursor,
    /// It is unreachable or refuses messages, so publishers do not wait for it.
    is_skipped: bool,
}

/// The messages of one log entry.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    pub(crate) messages: Arc<[u8]>,
    /// The cursors before and after them.
    pub(crate) start: Cursor,
    pub(crate) end: Cursor,
    /// Some of its messages did not fit.
    pub(crate) is_partial: bool,
    queued: Instant,
}

impl Backlog {
    /// Queues `count` messages that need no confirmation. The latest entry is kept even if it
    /// exceeds `bytes_max`.
    #[cfg(test)]
    pub(crate) fn push(&self, index: u64, messages: Arc<[u8]>, count: u64, bytes_max: usize) {
        self.push_entry(index, messages, (count, false), bytes_max);
        self.confirm(index);
    }

    /// Unconfirmed entries may take twice `bytes_max`, since a large message can be admitted just
    /// before publishers must wait.
    pub(crate) fn push_entry(
        &self,
        index: u64,
        messages: Arc<[u8]>,
        (count, is_partial): (u64, bool),
        bytes_max: usize,
    ) {
        let mut queue = self.lock();
        let (start, end, bytes) = (queue.end, queue.end + count, messages.len() + ENTRY_BYTES);
        queue.drop_while(|queue, entry| match entry.index > queue.confirmed_index {
            true => queue.bytes > 2 * bytes_max,
            false => queue.bytes + bytes > bytes_max,
        });
        queue.entries.push_back(Entry {
            index,
            messages,
            start,
            end,
            is_partial,
            queued: Instant::now(),
        });
        queue.bytes += bytes;
        queue.end = end;
        let unconfirmed = self.unconfirmed_bytes.fetch_add(bytes, Relaxed) + bytes;
        drop(queue);
        self.wake();
        if unconfirmed >= CONFIRMED_BYTES {
            self.progress.notify_waiters();
        }
    }

    /// Notes that the reachable shards have the messages of all entries up to `index`.
    pub(crate) fn confirm(&self, index: u64) {
        let mut queue = self.lock();
        queue.confirmed_index = queue.confirmed_index.max(index);
        let rest = queue.entries.iter().rev().take_while(|it| it.index > queue.confirmed_index);
        self.unconfirmed_bytes.store(rest.map(|it| it.messages.len() + ENTRY_BYTES).sum(), Relaxed);
    }

    /// Whether publishers must wait for a confirmation, which is then sure to come.
    pub(crate) fn is_backed_up(&self, bytes_max: usize) -> bool {
        self.unconfirmed_bytes.load(Relaxed) >= (bytes_max / 2).max(2 * CONFIRMED_BYTES)
    }

    /// On the leader: the index to confirm, if that is due.
    pub(crate) fn confirmable(&self) -> Option<u64> {
        let queue = self.lock();
        let awaited = queue.destinations.values().filter(|it| !it.is_skipped);
        let index = queue.index_before(awaited.map(|it| it.sent).min().unwrap_or(queue.end));
        let is_due = self.unconfirmed_bytes.load(Relaxed) >= CONFIRMED_BYTES;
        (is_due && index > queue.confirmed_index).then_some(index)
    }

    pub(crate) async fn until_confirmable(&self) {
        wait_until(&self.progress, || self.confirmable().is_some()).await;
    }

    pub(crate) async fn until_any_destination(&self) {
        wait_until(&self.progress, || !self.lock().destinations.is_empty()).await;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    pub(crate) fn drop_expired(&self) {
        self.drop_expired_at(Instant::now());
    }

    fn drop_expired_at(&self, now: Instant) {
        let mut queue = self.lock();
        let sent = queue.destinations.values().map(|it| it.sent).min().unwrap_or(queue.end);
        queue.drop_while(|queue, entry| {
            let is_needed = entry.end > sent || entry.index > queue.confirmed_index;
            let kept_ms = if is_needed { BUSY_MS_MAX } else { SHARD_BACKLOG_MS };
            (now - entry.queued).as_millis() > kept_ms.into()
        });
    }

    /// The cursor of the oldest message.
    pub(crate) fn start(&self) -> Cursor {
        let queue = self.lock();
        queue.entries.front().map_or(queue.end, |entry| entry.start)
    }

    pub(crate) fn end(&self) -> Cursor {
        self.lock().end
    }

    /// Drops all messages, because a snapshot has skipped those up to the entry at `index`.
    pub(crate) fn restart(&self, index: u64) {
        let mut queue = self.lock();
        queue.drop_while(|_, _| true);
        queue.dropped_index = queue.dropped_index.max(index);
        // The other nodes may be waiting for a confirmation of those, if this one becomes leader.
        self.unconfirmed_bytes.store(CONFIRMED_BYTES, Relaxed);
    }

    /// The index of the last entry that precedes `cursor` or has been dropped.
    pub(crate) fn index_before(&self, cursor: Cursor) -> u64 {
        self.lock().index_before(cursor)
    }

    pub(crate) fn note_sent(&self, shard: &str, cursor: Cursor) {
        self.lock().destinations.entry(shard.to_owned()).or_default().sent = cursor;
        self.progress.notify_waiters();
    }

    /// Decides whether publishers wait for a destination.
    pub(crate) fn set_skipped(&self, shard: &str, is_skipped: bool) {
        self.lock()
            .destinations
            .get_mut(shard)
            .into_iter()
            .for_each(|it| it.is_skipped = is_skipped);
        self.progress.notify_waiters();
    }

    pub(crate) fn remove_destination(&self, shard: &str) {
        self.lock().destinations.remove(shard);
        self.progress.notify_waiters();
    }

    /// Waits until a shard has the messages before `cursor`.
    pub(crate) async fn until_sent(&self, shard: &str, cursor: Cursor) {
        wait_until(&self.progress, || {
            self.lock().destinations.get(shard).is_none_or(|it| it.sent >= cursor)
        })
        .await;
    }

    /// The next entries from `cursor` on, as many as belong in one request.
    pub(crate) fn read(&self, cursor: Cursor) -> Vec<Entry> {
        let queue = self.lock();
        queue.request_from(queue.entries.partition_point(|entry| entry.start < cursor))
    }

    /// The same from the entry after `index` on. If messages are missing, also returns the last
    /// entry that lacks any.
    pub(crate) fn read_after(&self, index: u64) -> (Option<u64>, Vec<Entry>) {
        let queue = self.lock();
        let entries = queue.request_from(queue.entries.partition_point(|it| it.index <= index));
        let partial = entries.iter().rfind(|it| it.is_partial).map(|it| it.index);
        (partial.or(Some(queue.dropped_index).filter(|it| *it > index)), entries)
    }

    /// Waits until `is_over` holds for [`Backlog::end`]. It is checked after each new message, and
    /// after [`Backlog::wake`].
    pub(crate) async fn until(&self, is_over: impl Fn(Cursor) -> bool) {
        wait_until(&self.news, || is_over(self.end())).await;
    }

    pub(crate) fn wake(&self) {
        self.news.notify_waiters();
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn index_before(&self, cursor: Cursor) -> u64 {
        let last = self.entries.partition_point(|entry| entry.start < cursor).checked_sub(1);
        last.map_or(self.dropped_index, |at| self.entries[at].index)
    }

    fn request_from(&self, first: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0;
            bytes += entry.messages.len() + ENTRY_BYTES;
            is_first || bytes <= SHARD_FORWARD_BYTES
        };
        self.entries.range(first..).take_while(fits).cloned().collect()
    }

    fn drop_while(&mut self, condition: impl Fn(&Self, &Entry) -> bool) {
        while let Some(entry) = self.entries.front().filter(|entry| condition(self, entry)) {
            self.bytes -= entry.messages.len() + ENTRY_BYTES;
            self.dropped_index = entry.index;
            self.entries.pop_front();
        }
    }
}

#[test]
fn the_oldest_entries_make_room_and_requests_are_bounded() {
    let backlog = Backlog::default();
    let third = SHARD_FORWARD_BYTES / 3;
    let push = |index, bytes| backlog.push(index, vec![0; bytes].into(), 2, 5 * third);
    let read = |cursor| backlog.read(cursor).iter().map(|it| it.index).collect::<Vec<_>>();
    (1..=6).for_each(|index| push(index, third));
    assert_eq!((backlog.start(), backlog.end()), (4, 12));
    assert_eq!([read(0), read(10), read(12)], [vec![3, 4], vec![6], vec![]]);
    push(7, 6 * third);
    assert_eq!((backlog.start(), read(0)), (12, vec![7]));
}

#[test]
fn only_unsent_messages_are_kept_for_a_busy_receiver() {
    let backlog = Backlog::default();
    (1..=3).for_each(|index| backlog.push(index, [].into(), 1, usize::MAX));
    let start_after = |ms: u64| {
        backlog.drop_expired_at(Instant::now() + std::time::Duration::from_millis(ms + 1));
        backlog.start()
    };
    backlog.note_sent("a", 1);
    backlog.note_sent("b", 2);
    assert_eq!(start_after(SHARD_BACKLOG_MS), 1);
    backlog.remove_destination("a");
    assert_eq!(start_after(SHARD_BACKLOG_MS), 2);
    assert_eq!(start_after(BUSY_MS_MAX), 3);
}

#[test]
fn publishers_wait_only_for_reachable_shards_that_lag() {
    let (backlog, bytes_max) = (Backlog::default(), 8 * CONFIRMED_BYTES);
    let push =
        |index, bytes| backlog.push_entry(index, vec![0; bytes].into(), (1, false), bytes_max);
    ["a", "b"].into_iter().for_each(|it| backlog.note_sent(it, 0));
    push(1, 100);
    ["a", "b"].into_iter().for_each(|it| backlog.note_sent(it, 1));
    assert_eq!((backlog.confirmable(), backlog.is_backed_up(bytes_max)), (None, false));
    (2..=11).for_each(|index| push(index, CONFIRMED_BYTES));
    backlog.note_sent("a", 10);
    backlog.confirm(backlog.confirmable().unwrap());
    assert_eq!((backlog.confirmable(), backlog.is_backed_up(bytes_max)), (None, true));
    assert_eq!(backlog.read_after(1).0, None, "nothing is dropped");

    backlog.set_skipped("b", true);
    assert_eq!(backlog.confirmable(), Some(10));
    backlog.confirm(10);
    assert!(!backlog.is_backed_up(bytes_max));
    push(12, 0);
    let (gap, entries) = backlog.read_after(1);
    assert_eq!((gap, entries[0].index), (Some(4), 5));
}
