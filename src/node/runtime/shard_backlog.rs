//! The messages that were recently published in this shard, for the other shards.
//!
//! Every node keeps them, so that a new leader can send what its predecessor may not have sent. All
//! destinations share one queue, each with its own cursor. Messages are dropped at the size limit,
//! or after [`SHARD_BACKLOG_MS`]. The leader keeps unsent ones for [`BUSY_MS_MAX`], since slow
//! commands can block a healthy receiver for that long.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;

use crate::limits::{BUSY_MS_MAX, SHARD_BACKLOG_MS, SHARD_FORWARD_BYTES};
use crate::node::tasks::wait_until;

/// The memory that an entry takes besides its messages.
const ENTRY_BYTES: usize = size_of::<Entry>() + 32;

#[derive(Default)]
pub struct Backlog {
    queue: Mutex<Queue>,
    news: Notify,
    progress: Notify,
}

/// The number of messages that this node has queued before some point.
pub type Cursor = u64;

#[derive(Default)]
struct Queue {
    entries: VecDeque<Entry>,
    bytes: usize,
    end: Cursor,
    /// The index of the last entry that is no longer queued.
    dropped_index: u64,
    /// The cursor of each destination that this node sends to.
    sent: BTreeMap<String, Cursor>,
}

/// The messages of one log entry.
#[derive(Clone)]
pub struct Entry {
    pub index: u64,
    pub messages: Arc<[u8]>,
    /// The cursors before and after them.
    pub start: Cursor,
    pub end: Cursor,
    /// Some of its messages did not fit.
    pub(crate) is_partial: bool,
    queued: Instant,
}

impl Backlog {
    /// Queues `count` messages. The latest entry is kept even if it exceeds `bytes_max`.
    pub fn push(&self, index: u64, messages: Arc<[u8]>, count: u64, bytes_max: usize) {
        self.push_entry(index, messages, (count, false), bytes_max);
    }

    pub(crate) fn push_entry(
        &self,
        index: u64,
        messages: Arc<[u8]>,
        (count, is_partial): (u64, bool),
        bytes_max: usize,
    ) {
        let mut queue = self.lock();
        let (start, end, bytes) = (queue.end, queue.end + count, messages.len() + ENTRY_BYTES);
        queue.drop_while(|queue, _| queue.bytes + bytes > bytes_max);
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
        drop(queue);
        self.wake();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    pub fn drop_expired(&self) {
        self.drop_expired_at(Instant::now());
    }

    fn drop_expired_at(&self, now: Instant) {
        let mut queue = self.lock();
        let sent = queue.sent.values().copied().min().unwrap_or(queue.end);
        queue.drop_while(|_, entry| {
            let kept_ms = if entry.end > sent { BUSY_MS_MAX } else { SHARD_BACKLOG_MS };
            (now - entry.queued).as_millis() > kept_ms.into()
        });
    }

    /// The cursor of the oldest message.
    pub fn start(&self) -> Cursor {
        let queue = self.lock();
        queue.entries.front().map_or(queue.end, |entry| entry.start)
    }

    pub fn end(&self) -> Cursor {
        self.lock().end
    }

    /// Drops all messages, because a snapshot has skipped those up to the entry at `index`.
    pub(crate) fn restart(&self, index: u64) {
        let mut queue = self.lock();
        queue.drop_while(|_, _| true);
        queue.dropped_index = queue.dropped_index.max(index);
    }

    /// The index of the last entry that precedes `cursor` or has been dropped.
    pub(crate) fn index_before(&self, cursor: Cursor) -> u64 {
        let queue = self.lock();
        let last = queue.entries.partition_point(|entry| entry.start < cursor).checked_sub(1);
        last.map_or(queue.dropped_index, |at| queue.entries[at].index)
    }

    pub(crate) fn note_sent(&self, shard: &str, cursor: Cursor) {
        self.lock().sent.insert(shard.to_owned(), cursor);
        self.progress.notify_waiters();
    }

    pub(crate) fn remove_destination(&self, shard: &str) {
        self.lock().sent.remove(shard);
        self.progress.notify_waiters();
    }

    /// Waits until a shard has the messages before `cursor`.
    pub(crate) async fn until_sent(&self, shard: &str, cursor: Cursor) {
        wait_until(&self.progress, || self.lock().sent.get(shard).is_none_or(|it| *it >= cursor))
            .await;
    }

    /// The next entries from `cursor` on, as many as belong in one request.
    pub fn read(&self, cursor: Cursor) -> Vec<Entry> {
        let queue = self.lock();
        let first = queue.entries.partition_point(|entry| entry.start < cursor);
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0;
            bytes += entry.messages.len() + ENTRY_BYTES;
            is_first || bytes <= SHARD_FORWARD_BYTES
        };
        queue.entries.range(first..).take_while(fits).cloned().collect()
    }

    /// Waits until `is_over` holds for [`Backlog::end`]. It is checked after each new message, and
    /// after [`Backlog::wake`].
    pub(crate) async fn until(&self, is_over: impl Fn(Cursor) -> bool) {
        wait_until(&self.news, || is_over(self.end())).await;
    }

    pub fn wake(&self) {
        self.news.notify_waiters();
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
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
