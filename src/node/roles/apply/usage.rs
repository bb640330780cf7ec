//! Batches the usage reports of this node's reads, and hands them to the raft role.
//!
//! The leader must hear of a read before it chooses that key as a victim, which is a matter of how
//! many accesses it has missed rather than of time. So a batch leaves within milliseconds under
//! load, whereas occasional reads wait for each other and do not cost a packet each.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::USAGE_QUEUE_BYTES_MAX;
use crate::engine::keyspace::Keyspace;
use crate::net::frame::UsageBatch;
use crate::node::shared::mail::{ForPeers, Mailbox, Queued, ToRaft};
use crate::numbers::Millis;

/// The reports in a full batch, which is sent at once. Merging it takes tens of microseconds.
const BATCH_LEN: usize = 1024;

/// At least this many reports are sent after [`BUSY_DELAY_MS`], and fewer after [`IDLE_DELAY_MS`].
/// Waking up for a batch costs its receiver about as much as merging this many.
const BUSY_LEN: usize = 256;
const BUSY_DELAY_MS: Millis = 4;
const IDLE_DELAY_MS: Millis = 50;

#[derive(Default)]
pub(super) struct UsageSender {
    /// The monotonic time.
    pub(crate) now_ms: Millis,
    /// When the oldest pending report was first seen.
    since_ms: Option<Millis>,
    /// The bytes in the raft role's mailbox.
    queued: Arc<AtomicUsize>,
    /// Dropped reports that the raft role has yet to count.
    dropped: u64,
}

impl UsageSender {
    /// Sends the pending reports if they are due. Returns whether it did.
    #[inline]
    pub(crate) fn send_if_due(&mut self, keyspace: &mut Keyspace, raft: &Mailbox<ToRaft>) -> bool {
        let delay_ms = match keyspace.usage_reports().len() {
            0 => return false,
            1..BUSY_LEN => IDLE_DELAY_MS,
            BUSY_LEN..BATCH_LEN => BUSY_DELAY_MS,
            _ => 0,
        };
        let is_due = self.now_ms >= *self.since_ms.get_or_insert(self.now_ms) + delay_ms;
        if is_due {
            self.send(keyspace, raft);
        }
        is_due
    }

    #[cold]
    fn send(&mut self, keyspace: &mut Keyspace, raft: &Mailbox<ToRaft>) {
        // A pass that overshoots a full batch does not cause a second, small frame.
        for reports in keyspace.usage_reports().chunks(2 * BATCH_LEN) {
            if self.queued.load(Relaxed) >= USAGE_QUEUE_BYTES_MAX {
                self.dropped += reports.len() as u64;
                continue;
            }
            let batch = Queued::new(UsageBatch::new(reports), size_of_val(reports), &self.queued);
            raft.send(ForPeers::Usage { batch, dropped: std::mem::take(&mut self.dropped) });
        }
        self.dropped += keyspace.clear_usage_reports();
        self.since_ms = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::engine::base::reply::Protocol;
    use crate::engine::testing::{START_MS, engine, run_line};

    struct Node {
        engine: Engine,
        sender: UsageSender,
        raft: Mailbox<ToRaft>,
        inbox: flume::Receiver<ToRaft>,
        usage_ms: Millis,
    }

    impl Node {
        fn new() -> Self {
            let mut engine = engine();
            let mut settings = engine.settings().clone();
            settings.set_all([("maxmemory-policy", "allkeys-lru")].into_iter()).unwrap();
            engine.set_settings(settings);
            run_line(&mut engine, Protocol::Resp2, "SET k v");
            engine.keyspace.set_local_reads(true);
            let (sender, inbox) = flume::unbounded();
            let raft = Mailbox::new(sender, None);
            Self { engine, sender: UsageSender::default(), raft, inbox, usage_ms: START_MS }
        }

        /// Makes `count` reads that each cause a report, then polls the sender at `now_ms`.
        fn read(&mut self, count: usize, now_ms: Millis) -> bool {
            for _ in 0..count {
                self.usage_ms += 1000;
                self.engine.keyspace.move_usage_clock(self.usage_ms);
                assert!(self.engine.keyspace.entry(0, b"k").is_some());
            }
            self.sender.now_ms = now_ms;
            self.sender.send_if_due(&mut self.engine.keyspace, &self.raft)
        }

        /// The reports that the raft role has received, and those that it was told were dropped.
        fn take_sent(&self) -> (u64, u64) {
            self.inbox.try_iter().fold((0, 0), |sums, message| match message {
                ToRaft::Peers(ForPeers::Usage { batch, dropped }) => {
                    (sums.0 + batch.content.count(), sums.1 + dropped)
                }
                _ => panic!("unexpected message"),
            })
        }
    }

    #[test]
    fn the_more_reports_are_pending_the_sooner_they_are_sent() {
        let mut node = Node::new();
        assert!(!node.read(0, 0));
        assert!(!node.read(1, 1000) && !node.read(1, 999 + IDLE_DELAY_MS));
        assert!(node.read(0, 1000 + IDLE_DELAY_MS));
        assert_eq!(node.take_sent(), (2, 0));
        assert!(!node.read(BUSY_LEN, 2000) && node.read(0, 2000 + BUSY_DELAY_MS));
        assert_eq!(node.take_sent(), (BUSY_LEN as u64, 0));
        assert!(node.read(BATCH_LEN, 3000));
        assert_eq!(node.take_sent(), (BATCH_LEN as u64, 0));
    }

    #[test]
    fn reports_are_dropped_and_counted_while_the_raft_role_is_behind() {
        let mut node = Node::new();
        assert!(node.read(100_000, 0) && node.read(100_000, 0));
        let (sent, dropped) = node.take_sent();
        assert!(sent as usize * 12 < USAGE_QUEUE_BYTES_MAX + 2 * BATCH_LEN * 12, "{sent}");
        assert!(node.read(BATCH_LEN, 0));
        assert_eq!(node.take_sent(), (BATCH_LEN as u64, 200_000 - sent - dropped));
    }
}
