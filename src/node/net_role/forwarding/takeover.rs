//! Moves a remote session to another node when its host stops or its link is lost.
//!
//! The upstream takes no new requests meanwhile. Those in flight are answered from the session's
//! [`History`], or sent again if they have not run. A session without writes in flight and without
//! locks is simply replaced.

use crate::engine::state::sessions::receipts::History;
use crate::node::net_role::upstream::protocol::{ADOPT, Mode, NOT_RUN};
use crate::node::net_role::upstream::queue::Kind;
use crate::node::net_role::upstream::reader::{is_error, string_of};
use crate::node::net_role::upstream::{End, Names, Takeover, Upstream};
use crate::numbers::Millis;

use super::plain_client::Context;

const ATTEMPT_INTERVAL_MS: Millis = 50;

impl Upstream {
    /// Notes that its channel has ended, or is no longer used.
    pub(super) fn end(&mut self, end: End, now_ms: Millis) {
        if self.end.is_none() {
            let is_needed = match *self.end.insert(end) {
                End::Clean => self.has_locks,
                End::Lost => self.has_locks || self.has_writes && self.in_flight > 0,
                End::Broken => false,
            };
            self.takeover = (is_needed && self.names.is_some())
                .then(|| Box::new(Takeover { since_ms: now_ms, ..Takeover::default() }));
        }
    }

    /// Whether its takeover waits for a link or for the next attempt.
    #[inline]
    pub(super) fn lacks_successor(&self) -> bool {
        self.takeover.as_ref().is_some_and(|it| it.successor.is_none())
    }

    /// Takes the next step of its takeover, or gives it up.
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
        let Some((old, new)) = self.names.zip(successor.names) else { return false };
        let names = Names { link: new.link, ..old };
        (successor.names, successor.sent) = (Some(names), self.sent);
        successor.has_locks = self.has_locks;
        successor.send_name(context.ring, names, Mode::default());
        let fences = self.end == Some(End::Lost);
        let texts = [old.link.to_string(), fences.to_string(), takeover.is_repeated.to_string()];
        let [link, fences, is_repeated] = texts.each_ref().map(String::as_bytes);
        successor.tell(context.ring, &[ADOPT, link, fences, is_repeated]);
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
                self.history_bytes = reply.len();
                successor.reader.trim();
                return self.history.is_some();
            }
            _ => self.is_repeated = true,
        }
        context.forwarding.close_channel(successor.channel);
        self.successor = None;
        true
    }
}
