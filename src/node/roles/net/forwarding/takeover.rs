//! Moves a remote session to another node when its host stops or its link is lost.
//!
//! The upstream takes no new requests meanwhile. Those in flight are answered from the session's
//! [`History`], or sent again if they have not run. A session without writes in flight and without
//! locks is simply replaced. A history is [gathered](super::gathering) like a merged reply, so
//! those of many slow clients stay with the new host until there is memory for them.

use crate::engine::state::sessions::receipts::History;
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::protocol::{ADOPT, Mode, NOT_RUN};
use crate::node::roles::net::upstream::queue::Kind;
use crate::node::roles::net::upstream::reader::{is_error, string_of};
use crate::node::roles::net::upstream::topology::ShardId;
use crate::node::roles::net::upstream::{End, Names, Takeover, Upstream};
use crate::numbers::Millis;

use super::Forwarding;
use super::plain_client::Context;

const ATTEMPT_INTERVAL_MS: Millis = 50;

/// A host that is heard from this long after the end of a session has logged that.
const CONFIRMATION_MS: Millis = 1000;

/// Further sessions that end just as their host fails keep their locks for the grace period.
const ORPHANS_MAX: usize = 8192;

/// What a node must know to adopt a session.
#[derive(Clone, Copy)]
struct Claim {
    names: Names,
    sent: u64,
    unanswered: u64,
}

/// A session with locks or a blocking pop whose client has left. If its host fails before it has
/// cleaned up, another node adopts the session just to end it.
pub(super) struct Orphan {
    claim: Claim,
    shard: ShardId,
    link: Connection,
    /// Its channel had ended before.
    is_detached: bool,
    since_ms: Millis,
}

impl Forwarding {
    /// Keeps what it takes to end the session of a client that has left.
    pub(super) fn add_orphan(&mut self, upstream: &Upstream, since_ms: Millis) {
        let Upstream { shard, link, sent, names: Some(names), end, .. } = *upstream else { return };
        let claim = Claim { names, sent, unanswered: upstream.unanswered() };
        if self.orphans.len() < ORPHANS_MAX {
            self.orphans.push(Orphan { claim, shard, link, is_detached: end.is_some(), since_ms });
        }
    }

    pub(super) fn tend_orphans(&mut self, ring: &mut Ring, env: &Env) {
        let (links, timeout_ms) =
            (&mut self.links, env.settings.no_leader_timeout.as_millis() as u64);
        self.orphans.retain(|orphan| {
            let heard_at_ms = links.heard_at_ms(orphan.link);
            if let Some(heard_at_ms) = heard_at_ms.filter(|_| !orphan.is_detached) {
                return heard_at_ms < orphan.since_ms + CONFIRMATION_MS;
            }
            let Ok(link) = links.to(orphan.shard, env) else {
                return env.now.monotonic_ms < orphan.since_ms + 2 * timeout_ms;
            };
            let channel = links.multiplexer.open(ring, link);
            let mut successor =
                Upstream::new(orphan.shard, link, channel, links.name_session(link));
            successor.adopt(ring, orphan.claim, heard_at_ms.is_none(), true);
            ring.close_after_flush(channel);
            false
        });
    }
}

impl Upstream {
    fn unanswered(&self) -> u64 {
        let current = if self.in_flight > 0 { self.sent } else { 0 };
        self.takeover.as_ref().map_or(current, |it| it.unanswered)
    }

    /// Makes a new upstream continue a session. Returns false if it is on this node.
    fn adopt(&mut self, ring: &mut Ring, claim: Claim, fences: bool, is_repeated: bool) -> bool {
        let Some(Names { link, .. }) = self.names else { return false };
        let names = Names { link, ..claim.names };
        (self.names, self.sent) = (Some(names), claim.sent);
        self.send_name(ring, names, Mode::default());
        self.tell_values(
            ring,
            ADOPT,
            [&claim.names.link, &claim.unanswered, &fences, &is_repeated],
        );
        true
    }

    /// Notes that its channel has ended, or is no longer used.
    pub(super) fn end(&mut self, end: End, now_ms: Millis) {
        if self.end.is_none() {
            let is_needed = match *self.end.insert(end) {
                End::Clean => self.has_locks,
                End::Lost => self.has_locks || self.has_writes && self.in_flight > 0,
                End::Broken => false,
            };
            let unanswered = self.unanswered();
            self.takeover = (is_needed && self.names.is_some()).then(|| {
                Box::new(Takeover { since_ms: now_ms, unanswered, ..Takeover::default() })
            });
        }
    }

    /// Whether its takeover waits for a link or for the next attempt.
    #[inline]
    pub(super) fn lacks_successor(&self) -> bool {
        self.takeover.as_ref().is_some_and(|it| it.successor.is_none())
    }

    /// Takes the next step of its takeover, or aborts it.
    #[cold]
    pub(super) fn continue_takeover(&mut self, context: &mut Context<'_>) {
        let Some(mut takeover) = self.takeover.take_if(|it| it.history.is_none()) else { return };
        if takeover.read_reply(context) && self.attempt(&mut takeover, context) {
            self.takeover = Some(takeover);
        } else if let Some(successor) = takeover.successor {
            context.forwarding.close_channel(successor.channel);
        }
    }

    /// Asks a node to adopt the session, if that is due. Returns false if it is too late.
    fn attempt(&mut self, takeover: &mut Takeover, context: &mut Context<'_>) -> bool {
        let now_ms = context.env.now.monotonic_ms;
        if takeover.successor.is_some() || now_ms < takeover.next_attempt_ms {
            return true;
        }
        // A stall of this node must not use up the timeout before the first attempt.
        let is_late = now_ms >= takeover.since_ms + context.timeout_ms(Kind::Write);
        if is_late && takeover.next_attempt_ms > 0 {
            return false;
        }
        let successor = match context.open(self.shard, Kind::Write) {
            Ok(successor) => takeover.successor.insert(successor),
            Err(reply) => return reply.is_none(),
        };
        let Some(names) = self.names else { return false };
        let claim = Claim { names, sent: self.sent, unanswered: takeover.unanswered };
        if !successor.adopt(context.ring, claim, self.end == Some(End::Lost), takeover.is_repeated)
        {
            return false;
        }
        (successor.has_locks, successor.has_writes) = (self.has_locks, true);
        (self.sent, takeover.next_attempt_ms) = (successor.sent, now_ms + ATTEMPT_INTERVAL_MS);
        context.forwarding.is_due = true;
        true
    }
}

impl Takeover {
    /// Ends the current attempt, if it has an outcome. Returns false if the session is lost.
    fn read_reply(&mut self, context: &mut Context<'_>) -> bool {
        let Some(successor) = &mut self.successor else { return true };
        match (successor.reader.scan().then(|| successor.reader.take()), successor.end) {
            (None, None) => return true,
            (Some(NOT_RUN), _) | (None, Some(End::Clean)) => {}
            (Some(reply), _) if !is_error(reply) => {
                self.history = string_of(reply).and_then(History::decode);
                self.history_bytes = self.history.as_ref().map_or(0, History::bytes);
                successor.reader.trim();
                return self.history.is_some();
            }
            _ => self.is_repeated = true,
        }
        // A history can wait for memory or for a slow client, which must not use up the timeout.
        if !successor.reader.unread().is_empty() {
            self.since_ms = context.env.now.monotonic_ms;
        }
        context.forwarding.close_channel(successor.channel);
        self.successor = None;
        true
    }
}
