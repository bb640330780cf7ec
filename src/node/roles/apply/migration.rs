//! Feeds the task that sends a slot migration with the keys and their changes, no faster than the
//! target takes them.

use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};

use super::outbox::Outbox;
use crate::base::limits::{MIGRATION_BUFFER_BYTES_MAX, MIGRATION_QUEUE_BYTES};
use crate::engine::Engine;
use crate::engine::export::transfer::{Failure, Sender};
use crate::engine::keyspace::Keyspace;
use crate::node::shared::mail::payloads::migration::{Feed, Item};
use crate::node::shared::status::transfers::Transfer;
use crate::shard::Stage;

/// The effects, the preserved keys and the queue may each hold a full buffer.
const BUFFER_SHARE: usize = 3;

#[derive(Default)]
pub(super) struct Migration {
    running: Option<Box<Running>>,
}

struct Running {
    sender: Sender,
    feed: Feed,
    /// The size of all pieces so far.
    produced_bytes: usize,
    /// The handover has begun. Its own entries must not wait for credit.
    is_draining: bool,
}

impl Migration {
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.running.is_some()
    }

    /// Whether some keys or locks have not been queued yet.
    #[inline]
    pub(crate) fn has_keys_left(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.sender.has_locks_left())
    }

    /// Whether the migration is using the snapshot iterator.
    pub(crate) fn is_copying(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.sender.is_copying())
    }

    /// The size of the data and the changes that have yet to be sent.
    #[inline]
    pub(crate) fn buffered_bytes(&self) -> usize {
        let backlog = self.running.as_ref().map(|running| &running.feed.backlog);
        backlog.map_or(0, |it| it.queued.load(Relaxed) + it.recorded.load(Relaxed))
    }

    /// The progress by which writers are paced, from the start of the copy until the handover.
    pub(crate) fn transfer(&self, keyspace: &Keyspace, in_flight: usize) -> Option<Transfer> {
        let Running { sender, feed, produced_bytes, is_draining } = self.running.as_deref()?;
        let (queued, recorded) =
            (feed.backlog.queued.load(Relaxed), feed.backlog.recorded.load(Relaxed));
        let copies = if sender.is_copying() { keyspace.paced_copy_bytes() } else { 0 };
        (!is_draining && (sender.is_copying() || sender.is_following())).then(|| Transfer {
            delivered: produced_bytes - queued,
            left: sender.bytes_left(keyspace),
            backlog: in_flight + queued + recorded,
            copies,
            changes: Some(sender.effect_bytes() + recorded),
            // The other half is for the writes in flight.
            room: (sender.bytes_max() / 2).saturating_sub(recorded.max(copies)),
            next_item: in_flight,
        })
    }

    pub(crate) fn begin(&mut self, engine: &mut Engine, feed: Feed, outbox: &Outbox) {
        let clock = outbox.shared.shards.own.target_clock();
        self.end(&mut engine.keyspace, None);
        let job = engine.sharding.shard().and_then(|shard| shard.sending());
        let (room, spare) = (feed.room, feed.spare_dictionaries);
        let sender = job.map(|it| Sender::new(engine, &it.slots, room, spare).with_clock(clock));
        self.running = sender.map(|sender| {
            Box::new(Running { sender, feed, produced_bytes: 0, is_draining: false })
        });
    }

    /// Queues the next keys. Returns whether it did any work. Precondition: nothing else is using
    /// the snapshot iterator.
    pub(crate) fn copy_piece(&mut self, engine: &mut Engine, spare_bytes: usize) -> bool {
        let Some(running) = self.running.as_mut().filter(|it| it.room() > 0) else { return false };
        let bytes_max = MIGRATION_BUFFER_BYTES_MAX.min(spare_bytes / BUFFER_SHARE);
        let copied = match running.sender.is_following() {
            true => running.sender.copy_locks(engine),
            false => running.sender.advance(&mut engine.keyspace, bytes_max),
        };
        match copied {
            Ok(()) => {
                running.queue_pieces();
                if !running.sender.has_locks_left() {
                    running.send(Item::Copied);
                }
            }
            Err(failure) => self.fail(&mut engine.keyspace, &failure.to_string()),
        }
        true
    }

    /// Queues the changes of the last entries, and follows the stage of the job.
    #[cold]
    pub(crate) fn turn(&mut self, engine: &mut Engine) {
        let Some(running) = &mut self.running else { return };
        let job = engine.sharding.shard().and_then(|shard| shard.sending());
        running.is_draining = engine.sharding.shard().is_some_and(|it| it.draining().is_some());
        let is_wanted = !running.feed.items.is_disconnected();
        let last = match job.filter(|job| job.id == running.feed.id && is_wanted).map(|it| it.stage)
        {
            None => None,
            Some(Stage::Frozen) if running.sender.is_following() => {
                let finished = running.sender.finish(engine);
                running.queue_pieces();
                Some(finished.map_or_else(|it| Item::Failed(it.to_string()), |()| Item::Complete))
            }
            Some(_) => match running.catch_up(engine) {
                Ok(()) => return,
                Err(failure) => Some(Item::Failed(failure.to_string())),
            },
        };
        self.end(&mut engine.keyspace, last);
    }

    pub(crate) fn fail(&mut self, keyspace: &mut Keyspace, reason: &str) {
        self.end(keyspace, Some(Item::Failed(reason.to_owned())));
    }

    fn end(&mut self, keyspace: &mut Keyspace, last: Option<Item>) {
        if let Some(running) = self.running.take() {
            last.into_iter().for_each(|item| running.send(item));
            running.sender.end(keyspace);
        }
    }
}

impl Running {
    fn room(&self) -> usize {
        MIGRATION_QUEUE_BYTES.saturating_sub(self.feed.backlog.queued.load(Acquire))
    }

    fn catch_up(&mut self, engine: &mut Engine) -> Result<(), Failure> {
        match self.room() {
            0 => self.sender.check(&mut engine.keyspace)?,
            _ if self.sender.is_following() => self.sender.follow(engine)?,
            room => self.sender.catch_up(&mut engine.keyspace, room)?,
        }
        self.queue_pieces();
        self.feed.backlog.recorded.store(Sender::recorded_bytes(&mut engine.keyspace), Relaxed);
        Ok(())
    }

    fn queue_pieces(&mut self) {
        for piece in self.sender.take_pieces() {
            self.produced_bytes += piece.len();
            self.feed.backlog.queued.fetch_add(piece.len(), AcqRel);
            self.send(Item::Piece(piece, self.sender.progress()));
        }
    }

    fn send(&self, item: Item) {
        // If the thread has given up, the next turn notices.
        let _ = self.feed.items.send(item);
    }
}
