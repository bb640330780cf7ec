//! Keeps a pipeline in order while its slots arrive at this shard, or its node finishes loading.
//!
//! If one command got MOVED and a later one ran, the client would repeat the first too late. So
//! only a pipeline's first command for the slots of other shards goes to the engine, which may be a
//! whole migration ahead of the net role. The others are redirected, even if the slots have arrived
//! by then.
//!
//! The pipeline ends when input follows a reply. That input may be the repeated command, which must
//! not be redirected forever. But the client may also have sent it before reading the redirect. So
//! if its slot has arrived, it is held for [`QUIET_MS`]:
//!
//! - A client that sends nothing meanwhile is served.
//! - One that sends more and then stops is reading its replies. That input is redirected as one
//!   pipeline, and whatever follows is served.
//! - One that keeps sending would be redirected forever, so it is disconnected.

use std::sync::Arc;

use crate::engine::base::error::CommandError;
use crate::engine::state::sharding::redirection;
use crate::numbers::Millis;
use crate::shard::Shard;

use super::verdict::{Halt, Refusal};
use super::waits::Cause;

/// A client that has sent nothing for this long after a redirect is taken to have read it.
pub(crate) const QUIET_MS: Millis = 1000;

/// Why a client's later commands must follow one that was redirected.
pub(crate) enum Redirected {
    ToOwner(Foreign),
    ToLeader(Diversion),
}

/// A client that was sent to the leader while this node was loading. It repeats those commands
/// there, so unlike an [`Arrival`], this can last for as long as it keeps sending.
#[derive(Default)]
pub(crate) struct Diversion {
    /// Where it was sent last. A node that has just loaded may not know its leader for a moment.
    pub(crate) leader: String,
    pub(crate) recent: Recent,
}

/// The redirects that a client may not have read yet.
#[derive(Default)]
pub(crate) struct Recent {
    last_ms: Millis,
    has_write: bool,
}

impl Recent {
    /// Records a redirected command.
    pub(crate) fn extend(&mut self, is_write: bool, now_ms: Millis) {
        (self.last_ms, self.has_write) = (now_ms, self.has_write || is_write);
    }

    /// Whether it is over for input that has arrived at this time.
    pub(crate) fn has_ended(&self, received_ms: Millis) -> bool {
        received_ms > self.last_ms + QUIET_MS
    }

    /// Reads may overtake each other, so that clients which read from followers can stay.
    pub(crate) fn covers(&self, is_write: bool) -> bool {
        self.has_write || is_write
    }
}

/// How far a connection has come.
#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) commands: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

impl Traffic {
    /// The start of an [`Arrival`] whose first command is refused, and so will not be counted.
    pub(crate) fn before_refusal(self) -> Self {
        Self { commands: self.commands.wrapping_sub(1), ..self }
    }
}

/// A client that has used slots of other shards.
#[derive(Default)]
pub(crate) struct Foreign {
    pipeline: Option<Arrival>,
    unread: Option<Unread>,
}

/// Its recent redirects. They are for slots from `first` to `last` that `shard` did not have.
struct Unread {
    recent: Recent,
    shard: Arc<Shard>,
    first: u16,
    last: u16,
    /// When the client's command was put on hold, and how many bytes it had sent by then.
    held: Option<(Millis, u64)>,
}

/// A command's use of a slot.
#[derive(Clone, Copy)]
pub(crate) struct Access {
    pub(crate) slot: u16,
    pub(crate) is_write: bool,
    /// This shard serves or holds the slot.
    pub(crate) is_present: bool,
    /// Where an [`Arrival`] would start; `None` if the command is only queued.
    pub(crate) start: Option<Traffic>,
}

impl Foreign {
    /// Forgets what does not apply to input from `received_ms`.
    pub(crate) fn expire(&mut self, now: Traffic, received_ms: Millis) {
        self.pipeline.take_if(|it| it.has_ended(now));
        let ended = self.unread.take_if(|it| match it.held {
            Some((held_ms, _)) => received_ms < held_ms + QUIET_MS / 2,
            None => it.recent.has_ended(received_ms),
        });
        if let Some(Unread { shard, held: Some((_, bytes)), .. }) = ended
            && bytes != now.received_bytes
        {
            self.pipeline = Some(Arrival { shard, start: now.before_refusal(), is_awaited: true });
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pipeline.is_none() && self.unread.is_none()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.unread.as_ref().is_some_and(|it| it.held.is_some())
    }

    pub(crate) fn is_in_pipeline(&self) -> bool {
        self.pipeline.is_some()
    }

    /// Stops a command that could overtake a redirected one.
    pub(crate) fn check(
        &mut self,
        Access { slot, is_write, is_present, start }: Access,
        shard: &Arc<Shard>,
        now: Traffic,
        now_ms: Millis,
    ) -> Option<Halt> {
        let mut moved = self.pipeline.as_ref().and_then(|it| refusal(&it.shard, slot));
        if moved.is_none()
            && let Some(unread) = &mut self.unread
            && let Some(earlier) = unread.refusal(slot, is_write)
        {
            if is_present {
                return Some(match unread.held.replace((now_ms, now.received_bytes)) {
                    None => Cause::Redirect.into(),
                    Some(_) => Halt::Refuse(Refusal::Final(earlier)),
                });
            }
            moved = refusal(shard, slot);
        }
        let start = start.filter(|_| self.pipeline.is_none() && refusal(shard, slot).is_some());
        let is_redirected = moved.is_some() || start.is_some() && !is_present;
        if let Some(start) = start {
            let start = if moved.is_some() { start.before_refusal() } else { start };
            self.pipeline = Some(Arrival { shard: Arc::clone(shard), start, is_awaited: false });
        }
        if is_redirected && !self.pipeline.as_ref().is_some_and(|it| it.is_awaited) {
            let shard = Arc::clone(self.pipeline.as_ref().map_or(shard, |it| &it.shard));
            let (recent, held) = Default::default();
            let new = Unread { recent, shard, first: slot, last: slot, held };
            let unread = self.unread.get_or_insert(new);
            (unread.first, unread.last) = (unread.first.min(slot), unread.last.max(slot));
            unread.recent.extend(is_write, now_ms);
        }
        moved.map(|it| Halt::Refuse(Refusal::Isolated(it)))
    }
}

impl Unread {
    fn refusal(&self, slot: u16, is_write: bool) -> Option<CommandError> {
        let is_covered = (self.first..=self.last).contains(&slot) && self.recent.covers(is_write);
        is_covered.then(|| refusal(&self.shard, slot))?
    }
}

/// A pipeline that has used a slot of another shard, and the state of things when it first did.
struct Arrival {
    shard: Arc<Shard>,
    start: Traffic,
    /// The client has stopped sending, so it reads these redirects before it sends more.
    is_awaited: bool,
}

impl Arrival {
    fn has_ended(&mut self, now: Traffic) -> bool {
        if now.sent_bytes == self.start.sent_bytes {
            self.start.received_bytes = now.received_bytes;
        }
        // If the first command was put on hold, it is dispatched again, and starts afresh.
        now.received_bytes != self.start.received_bytes || now.commands == self.start.commands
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
