//! Work on the whole state, piece by piece, while entries are applied: a snapshot for other
//! members, one for a replica, or the digest that an administrator asked for. Each walks over the
//! state as it was when the walk began. One walk runs at a time, and members go first.
//!
//! While the core has nothing else to do, piece follows piece, so that a learner loads from an idle
//! leader as fast as it can. Under load pieces still get a share of the time, but no more than
//! twice that share even when the core runs out of work: it may share its CPU with the learner that
//! loads, and with the clients.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::engine::keyspace::{Keyspace, WalkProgress};
use crate::engine::reply::{Protocol, Reply};
use crate::limits::{SNAPSHOT_DISPLACED_BYTES, SNAPSHOT_PIECE_BYTES, SNAPSHOT_TIME_SHARE};
use crate::node::runtime::mailbox::{ClientHandle, ToNet};
use crate::numbers::Index;

use super::ApplyRole;

/// A client that waits for a digest.
#[derive(Clone, Copy, Debug)]
pub(super) struct DigestRequest {
    pub client: ClientHandle,
    pub protocol: Protocol,
}

pub(super) struct Digesting {
    request: DigestRequest,
    index: Index,
    digest: u128,
}

/// How long the load is measured before it is judged.
const PACE_WINDOW: Duration = Duration::from_millis(10);

/// A node counts as loaded when entries take more than this part of its time, as a divisor. A few
/// thousand single requests a second take a tenth of that.
const PACE_LOADED_SHARE: u32 = 20;

pub(super) struct Pace {
    /// Under load, no piece that takes time from other work is done before this.
    next_piece_at: Instant,
    /// Under load, no piece at all is done before this.
    idle_piece_at: Instant,
    window_began: Instant,
    /// Time spent on messages in this window.
    busy: Duration,
    is_loaded: bool,
}

impl Pace {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            next_piece_at: now,
            idle_piece_at: now,
            window_began: now,
            busy: Duration::ZERO,
            is_loaded: false,
        }
    }

    /// Messages were handled from `start` to `end`.
    pub fn note(&mut self, start: Instant, end: Instant) {
        self.busy += end - start;
        let elapsed = end - self.window_began;
        if elapsed >= PACE_WINDOW {
            self.is_loaded = self.busy * PACE_LOADED_SHARE > elapsed;
            self.window_began = end;
            self.busy = Duration::ZERO;
        }
    }

    fn note_piece(&mut self, start: Instant, end: Instant) {
        let took = end - start;
        self.next_piece_at = end + took * (SNAPSHOT_TIME_SHARE - 1);
        self.idle_piece_at = end + took * (SNAPSHOT_TIME_SHARE / 2 - 1);
    }

    fn is_due(&self, now: Instant) -> bool {
        now >= self.next_piece_at
    }

    fn allows_idle(&self, now: Instant) -> bool {
        // Without messages nothing updates `is_loaded`.
        !self.is_loaded || now >= self.idle_piece_at || now - self.window_began > 2 * PACE_WINDOW
    }
}

impl ApplyRole {
    pub(super) fn has_background_work(&self) -> bool {
        self.making.is_some()
            || self.digesting.is_some()
            || !self.digests_wanted.is_empty()
            || self.feeds.needs_snapshot()
    }

    /// Does a piece if one is due even under load; returns whether there was anything to do.
    pub(super) fn work_if_due(&mut self) -> bool {
        self.has_background_work() && self.pace.is_due(Instant::now()) && self.work_a_piece()
    }

    /// Does a piece while the core is idle; returns whether there was anything to do.
    pub fn use_idle_time(&mut self) -> bool {
        // Otherwise only entries free flushed data, and there may be none to come.
        if self.engine.keyspace.free_some() {
            let is_freeing = self.engine.keyspace.has_condemned();
            self.shared.apply.is_freeing.store(is_freeing, Ordering::Relaxed);
            return true;
        }
        self.has_background_work() && self.pace.allows_idle(Instant::now()) && self.work_a_piece()
    }

    fn work_a_piece(&mut self) -> bool {
        let start = Instant::now();
        let worked = match () {
            () if self.making.is_some() => self.make_piece(),
            () if self.feeds.is_writing() => self.feeds.write_piece(&mut self.engine),
            () => self.digest_piece() || self.feeds.write_piece(&mut self.engine),
        };
        if worked {
            self.pace.note_piece(start, Instant::now());
        }
        worked
    }

    /// Ends the walk that is under way, if any. A digest begins anew later.
    pub(super) fn end_walk(&mut self) {
        self.making = None;
        self.feeds.end_snapshot(&mut self.engine.keyspace, "a member needs a snapshot first");
        if let Some(digesting) = self.digesting.take() {
            self.digests_wanted.push_front(digesting.request);
        }
        self.engine.keyspace.end_walk();
    }

    fn digest_piece(&mut self) -> bool {
        if self.digesting.is_none() {
            let Some(request) = self.digests_wanted.pop_front() else { return false };
            self.engine.keyspace.begin_walk();
            self.limit_walk();
            let (index, digest) = (self.applied_index, self.engine.digest_beside_keys());
            self.digesting = Some(Digesting { request, index, digest });
        }
        let Some(digesting) = &mut self.digesting else { return false };
        let mut bytes = 0;
        let progress = self.engine.keyspace.walk_some(|database, entry| {
            digesting.digest = digesting.digest.wrapping_add(Keyspace::digest_of(database, entry));
            bytes += entry.bytes();
            if bytes < SNAPSHOT_PIECE_BYTES {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        if progress == WalkProgress::Complete {
            let Digesting { request, index, digest } = *digesting;
            self.digesting = None;
            self.answer_digest(request, |reply| {
                reply.array(2);
                reply.count(index.0 as usize);
                reply.bulk(format!("{digest:032x}").as_bytes());
            });
        }
        true
    }

    /// Gives a digest up if clients change the state much faster than it is computed.
    pub(super) fn bound_digesting(&mut self) {
        if self.digesting.is_some()
            && (self.engine.keyspace.displaced_bytes_beside_largest() > SNAPSHOT_DISPLACED_BYTES
                || self.engine.keyspace.is_walk_aborted())
            && let Some(Digesting { request, .. }) = self.digesting.take()
        {
            self.engine.keyspace.end_walk();
            let text = "ERR too much changes while the digest is taken";
            self.answer_digest(request, |reply| reply.error_text(text));
        }
    }

    fn answer_digest(&self, request: DigestRequest, write: impl FnOnce(&mut Reply)) {
        let DigestRequest { client: ClientHandle { stream, connection }, protocol } = request;
        let mut reply = Reply::new(protocol);
        write(&mut reply);
        self.nets[usize::from(stream)].send(ToNet::Answer { connection, reply: reply.buffer });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn under_load_pieces_have_their_share_and_at_rest_all_the_time() {
        let mut pace = Pace::new();
        let start = pace.window_began;
        let at = |ms| start + Duration::from_millis(ms);
        let micros = Duration::from_micros;
        pace.note(at(11) - micros(100), at(11));
        pace.note_piece(at(11), at(12));
        assert!(pace.allows_idle(at(12)), "a hundredth of the time is no load");
        let next = 12 + u64::from(SNAPSHOT_TIME_SHARE) - 1;
        assert!(!pace.is_due(at(next - 1)));
        assert!(pace.is_due(at(next)));
        pace.note(at(20), at(22));
        pace.note_piece(at(22), at(23));
        let half = u64::from(SNAPSHOT_TIME_SHARE) / 2;
        assert!(!pace.allows_idle(at(22 + half) - micros(1)), "a fifth of it is");
        assert!(pace.allows_idle(at(22 + half)));
        pace.note_piece(at(23), at(40));
        assert!(pace.allows_idle(at(22 + 21)), "nothing has come since");
    }
}
