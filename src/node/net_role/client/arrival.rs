//! Keeps a pipeline in order while its slots arrive at this shard, or its node finishes loading.
//!
//! If one command got MOVED and a later one ran, the client would repeat the first too late. So
//! only a pipeline's first command for the slots of other shards goes to the engine, which may be a
//! whole migration ahead of the net role. The others are redirected, even if the slots have arrived
//! by then.
//!
//! The pipeline ends when input follows a reply. That input may be the repeated command, which must
//! not be redirected forever.

use std::sync::Arc;

use crate::engine::base::error::CommandError;
use crate::engine::state::sharding::redirection;
use crate::numbers::Millis;
use crate::shard::Shard;

/// A client that has sent nothing for this long after a redirect is taken to have read it.
const QUIET_MS: Millis = 1000;

/// Why a client's later commands must follow one that was redirected.
pub(crate) enum Redirected {
    ToOwner(Arrival),
    ToLeader(Diversion),
}

/// A client that was sent to the leader while this node was loading. It repeats those commands
/// there, so unlike an [`Arrival`], this can last for as long as it keeps sending.
#[derive(Default)]
pub(crate) struct Diversion {
    /// Where it was sent last. A node that has just loaded may not know its leader for a moment.
    pub leader: String,
    last_ms: Millis,
    has_write: bool,
}

impl Diversion {
    /// Records a redirected command.
    pub fn extend(&mut self, is_write: bool, now_ms: Millis) {
        (self.last_ms, self.has_write) = (now_ms, self.has_write || is_write);
    }

    /// Whether it is over for input that has arrived at this time.
    pub fn has_ended(&self, received_ms: Millis) -> bool {
        received_ms > self.last_ms + QUIET_MS
    }

    /// Reads may overtake each other, so that clients which read from followers can stay.
    pub fn covers(&self, is_write: bool) -> bool {
        self.has_write || is_write
    }
}

/// How far a connection has come.
#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    pub commands: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

/// A pipeline that has used a slot of another shard, and the state of things when it first did.
pub(crate) struct Arrival {
    shard: Arc<Shard>,
    start: Traffic,
}

impl Arrival {
    /// `None` unless the slot would be redirected.
    pub fn begin(shard: &Arc<Shard>, slot: u16, start: Traffic) -> Option<Box<Redirected>> {
        refusal(shard, slot)
            .map(|_| Box::new(Redirected::ToOwner(Self { shard: Arc::clone(shard), start })))
    }

    pub fn has_ended(&mut self, now: Traffic) -> bool {
        if now.sent_bytes == self.start.sent_bytes {
            self.start.received_bytes = now.received_bytes;
        }
        // If the first command was put on hold, it is dispatched again, and starts afresh.
        now.received_bytes != self.start.received_bytes || now.commands == self.start.commands
    }

    pub fn refusal(&self, slot: u16) -> Option<CommandError> {
        refusal(&self.shard, slot)
    }
}

/// An outdated MOVED costs just a round trip, but only the engine can tell that a shard is down.
fn refusal(shard: &Shard, slot: u16) -> Option<CommandError> {
    if is_incoming(shard, slot) {
        return Some(redirection(shard, slot));
    }
    shard.view().map.claim_on(slot).filter(|claim| claim.owner != shard.name())?;
    Some(redirection(shard, slot)).filter(|error| error.to_string().starts_with("MOVED "))
}

pub(crate) fn is_incoming(shard: &Shard, slot: u16) -> bool {
    shard.incoming().is_some_and(|job| job.slots.contains(slot))
}
