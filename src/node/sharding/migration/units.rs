//! Sends the apply role's pieces to the target as units, with a window of them in flight.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::time::{Duration, Instant};

use super::Node;
use super::job::{ENDED, Result, at_target};
use crate::base::limits::{
    MIGRATION_FROZEN_MS, MIGRATION_QUEUE_BYTES, MIGRATION_SILENCE_MS, MIGRATION_UNIT_BYTES,
    MIGRATION_WINDOW_BYTES,
};
use crate::client::Reply;
use crate::node::host::tasks;
use crate::node::overview::Info;
use crate::node::sharding::link::{LinkError, ShardLink};
use crate::node::shared::mail::BackgroundNews;
use crate::node::shared::mail::payloads::migration::{Backlog, Feed, Item, Order};
use crate::shard::{self, JobId, Progress, Request, View};

/// Without data, an empty unit is sent at this interval.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(MIGRATION_SILENCE_MS / 10);

/// The window also limits small units, so that their replies always fit into the socket's buffer.
const UNITS_IN_FLIGHT_MAX: usize = 64;

pub(super) struct Units<'a> {
    node: &'a Node,
    target: &'a mut ShardLink,
    id: JobId,
    items: flume::Receiver<Item>,
    backlog: Arc<Backlog>,
    /// The number of units sent, and when the last one was.
    count: u64,
    sent_at: Instant,
    /// The sizes of the units in flight, oldest first.
    in_flight: VecDeque<usize>,
    progress: Progress,
    /// The number of units up to the last key or lock, once that has been sent.
    copy_count: Option<u64>,
    copied_at: Option<Instant>,
    is_complete: bool,
}

impl<'a> Units<'a> {
    /// Asks the target how much room it has, and then has the apply role start.
    pub(crate) async fn begin(
        node: &'a Node,
        target: &'a mut ShardLink,
        id: JobId,
    ) -> Result<Self> {
        let spare_dictionaries = spare_dictionaries(target).await?;
        let (sender, items) = flume::unbounded();
        let (backlog, in_flight, progress) = Default::default();
        let mut units = Self {
            node,
            target,
            id,
            items,
            backlog,
            count: 0,
            sent_at: Instant::now(),
            in_flight,
            progress,
            copy_count: None,
            copied_at: None,
            is_complete: false,
        };
        units.send(&[]).await?;
        let feed = Feed {
            id,
            room: units.receive().await?,
            spare_dictionaries,
            items: sender,
            backlog: Arc::clone(&units.backlog),
        };
        node.apply.send(BackgroundNews::Migration(Order::Begin(Box::new(feed))));
        Ok(units)
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress
    }

    /// When the target confirmed the last key or lock. The pause must not wait for those.
    pub(crate) fn copied_at(&self) -> Option<Instant> {
        self.copied_at
    }

    /// The bytes that the target has not confirmed yet, wherever they are.
    pub(crate) fn lag_bytes(&self) -> usize {
        let Backlog { queued, recorded } = &*self.backlog;
        self.in_flight.iter().sum::<usize>() + queued.load(Relaxed) + recorded.load(Relaxed)
    }

    /// Sends a unit, or reads a reply, or waits for data for up to `timeout`.
    pub(crate) async fn step(&mut self, timeout: Duration) -> Result {
        match self.is_window_full() || self.items.is_empty() && !self.in_flight.is_empty() {
            true => self.receive().await.map(drop),
            false => self.send_next(timeout).await,
        }?;
        self.node.shared.shards.own.unconfirmed_bytes.store(self.in_flight.iter().sum(), Relaxed);
        let confirmed = self.count - self.in_flight.len() as u64;
        if self.copy_count.is_some_and(|count| confirmed >= count) {
            self.copied_at.get_or_insert_with(Instant::now);
        }
        Ok(())
    }

    /// Sends the rest and has the target seal its copy, all in one round trip if the window allows.
    /// Returns the target's view. Precondition: the slots are frozen.
    pub(crate) async fn seal(&mut self, deadline: Instant) -> Result<View> {
        while !self.is_complete {
            let left = self.limit_wait(deadline)?;
            if self.is_window_full() {
                self.receive().await.map(drop)
            } else {
                self.send_next(left).await
            }?;
        }
        let seal = shard::encode(&Request::Seal { id: self.id, units: self.count });
        self.target.send(&[b"RAFT.SHARD", b"APPLY", &seal]).await.map_err(at_target)?;
        while !self.in_flight.is_empty() {
            self.limit_wait(deadline)?;
            self.receive().await?;
        }
        self.limit_wait(deadline)?;
        let view = match self.target.receive().await.map_err(at_target)? {
            Reply::Bulk(bytes) => shard::decode::<View>(&bytes).ok().filter(View::is_valid),
            _ => None,
        };
        let sealed = view.filter(|view| view.sealed == Some(self.id));
        sealed.ok_or_else(|| at_target(self.target.fail_unexpected()))
    }

    /// Keeps the next read or write from lasting beyond the deadline. Returns the time left.
    fn limit_wait(&mut self, deadline: Instant) -> Result<Duration> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(format!("the target shard did not catch up in {MIGRATION_FROZEN_MS} ms"));
        }
        self.target.set_timeout(left);
        Ok(left)
    }

    fn is_window_full(&self) -> bool {
        self.in_flight.len() >= UNITS_IN_FLIGHT_MAX
            || self.in_flight.iter().sum::<usize>() >= MIGRATION_WINDOW_BYTES
    }

    /// Joins the queued pieces into a unit.
    async fn send_next(&mut self, timeout: Duration) -> Result {
        let received = tasks::timeout(timeout, self.items.recv_async()).await;
        let mut next = received.transpose().map_err(|_| ENDED)?;
        let mut payload = Vec::new();
        while let Some(item) = next {
            match item {
                Item::Piece(piece, progress) => {
                    self.progress = Progress { bytes: self.progress.bytes, ..progress };
                    if payload.is_empty() { payload = piece } else { payload.extend(piece) }
                }
                Item::Copied => self.copy_count = Some(self.count + u64::from(!payload.is_empty())),
                Item::Complete => self.is_complete = true,
                Item::Failed(reason) => return Err(reason),
            }
            next = (payload.len() < MIGRATION_UNIT_BYTES)
                .then(|| self.items.try_recv().ok())
                .flatten();
        }
        let queued = self.backlog.queued.fetch_sub(payload.len(), AcqRel);
        if queued >= MIGRATION_QUEUE_BYTES && queued - payload.len() < MIGRATION_QUEUE_BYTES {
            self.node.apply.send(BackgroundNews::Migration(Order::Wake));
        }
        let is_due = !payload.is_empty() || self.sent_at.elapsed() >= KEEPALIVE_INTERVAL;
        if is_due { self.send(&payload).await } else { Ok(()) }
    }

    async fn send(&mut self, payload: &[u8]) -> Result {
        // Gossip that is ready goes first.
        tasks::yield_now().await;
        let (id, number) = (shard::encode(&self.id), self.count.to_string());
        let argv: [&[u8]; 5] = [b"RAFT.SHARD", b"UNIT", &id, number.as_bytes(), payload];
        self.target.send(&argv).await.map_err(at_target)?;
        (self.count, self.sent_at) = (self.count + 1, Instant::now());
        self.in_flight.push_back(payload.len());
        self.progress.bytes += payload.len() as u64;
        Ok(())
    }

    /// Reads the reply to the oldest unit, which is the room that the target has left.
    async fn receive(&mut self) -> Result<usize> {
        self.in_flight.pop_front();
        match self.target.receive().await.map_err(at_target)? {
            Reply::Integer(room) => Ok(usize::try_from(room).unwrap_or(0)),
            _ => Err(at_target(self.target.fail_unexpected())),
        }
    }
}

async fn spare_dictionaries(target: &mut ShardLink) -> Result<usize> {
    match target.call(&[b"INFO", b"memory"]).await {
        Ok(Reply::Bulk(it)) => Ok(Info::parse(&String::from_utf8_lossy(&it)).spare_dictionaries()),
        Ok(_) | Err(LinkError::Refused(_)) => Ok(0),
        Err(error) => Err(at_target(error)),
    }
}

impl Drop for Units<'_> {
    fn drop(&mut self) {
        self.node.shared.shards.own.unconfirmed_bytes.store(0, Relaxed);
        // The apply role must find the channel closed when it wakes up.
        self.items = flume::unbounded().1;
        self.node.apply.send(BackgroundNews::Migration(Order::Wake));
    }
}
