//! What the apply role and the task that sends a slot migration exchange.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use crate::shard::{JobId, Progress};

pub(crate) enum Order {
    /// Start to produce the data of a job. It ends when the task drops the receiver.
    Begin(Box<Feed>),
    /// The queue has room again, or its receiver is gone.
    Wake,
}

pub(crate) struct Feed {
    pub(crate) id: JobId,
    /// The bytes of data that the target has room for.
    pub(crate) room: usize,
    /// How many compression dictionaries each of its databases can adopt.
    pub(crate) spare_dictionaries: usize,
    pub(crate) items: flume::Sender<Item>,
    pub(crate) backlog: Arc<Backlog>,
}

/// The bytes that the task has yet to send.
#[derive(Default)]
pub(crate) struct Backlog {
    /// The pieces in the queue. The apply role adds none while they exceed
    /// [`crate::base::limits::MIGRATION_QUEUE_BYTES`].
    pub(crate) queued: AtomicUsize,
    /// The effects that are still in the engine.
    pub(crate) recorded: AtomicUsize,
}

pub(crate) enum Item {
    /// A piece of a unit, and the keys so far.
    Piece(Vec<u8>, Progress),
    /// All keys have been queued. Only effects follow.
    Copied,
    /// The slots are frozen, and nothing follows.
    Complete,
    Failed(String),
}
