//! Compression backpressure: holds the writes that would fill memory with plain values faster than
//! the leader compresses them, where keys would then be lost or writes refused.
//!
//! That applies to bulk loads, to all writes to a store, and to those to a cache once the data that
//! cannot be evicted nears its limit. Such writes get a window. While the leader is behind, they
//! also get only a quota per tick. Both shrink with the room that is left, so the writes settle at
//! the speed of compression, and never stop. Other writes to a cache are not held, since it can
//! evict for them.
//!
//! The leader's allowance cannot do this, because its compressed values share a proposal queue
//! with the writes that it would hold.

use std::sync::atomic::Ordering::Relaxed;

use super::limiter::{Limiter, QUOTA_SHARE, WINDOW_BYTES_MIN};
use super::throttle::{PACED_WINDOW_BYTES_MIN, submits_write};
use crate::engine::base::bytes::is_word;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Waits};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;

/// The window as a share of the room, as a divisor. Every node may have as much in flight.
const WINDOW_SHARE: u64 = 16;

#[derive(Default)]
pub(crate) struct Compression {
    /// It has a window if values are compressed, and a quota while the leader is behind. One value
    /// can take the leader many ticks.
    limiter: Limiter<100>,
    covers_all_writes: bool,
    /// The bytes of all such writes so far, and of the last.
    written: u64,
    last: u64,
    /// The bytes of such writes since none was in flight, and [`Pass::written_bytes`] at the last.
    burst: u64,
    burst_end: u64,
}

impl Compression {
    /// Follows the state that the apply role publishes.
    #[inline]
    pub(crate) fn refresh(&mut self, env: &Env) {
        match env.shared.apply.plain_room.load(Relaxed) {
            usize::MAX => self.limiter.window = None,
            room => self.follow(room as u64, env),
        }
    }

    #[cold]
    fn follow(&mut self, room: u64, env: &Env) {
        let (apply, room) = (&env.shared.apply, room / env.mailboxes.nets.len() as u64);
        self.limiter.window = Some((room / WINDOW_SHARE).max(WINDOW_BYTES_MIN));
        self.covers_all_writes = apply.is_store_filling.load(Relaxed);
        let quota = (room / QUOTA_SHARE).max(PACED_WINDOW_BYTES_MIN);
        // A new quota pays for the last write, or else every node could add another large one.
        let written = self.written - if self.limiter.has_quota() { 0 } else { self.last };
        match apply.is_compression_behind.load(Relaxed) {
            true => self.limiter.renew_quota(quota, written, env.now.monotonic_ms),
            false => self.limiter.end_quota(),
        }
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.limiter.window.is_some()
    }

    /// Other writers must not fill the window, or a load could starve.
    fn in_flight(&self, pass: &Pass) -> u64 {
        let unanswered = pass.unanswered_write_bytes();
        let is_answered = pass.written_bytes() - unanswered > self.burst_end;
        if is_answered { 0 } else { self.burst.min(unanswered) }
    }

    pub(crate) fn has_room(&self, pass: &Pass) -> bool {
        !self.limiter.is_exhausted(|| (self.in_flight(pass), self.written))
    }

    /// Precondition: it [is active](Self::is_active).
    #[inline(never)]
    pub(crate) fn check(
        &mut self,
        client: &Client,
        Request { spec, argv, .. }: Request<'_>,
        (pass, waits): (&Pass, &Waits),
    ) -> Verdict {
        let is_queued = client.session.transaction.is_some();
        let is_load = match spec.name {
            "restore" | "raft.restore" | "raft.extend" => !is_queued,
            "raft.shard" => argv.get(1).is_some_and(|it| is_word(it, "UNIT")),
            _ => false,
        };
        let is_write = self.covers_all_writes && submits_write(client, spec, argv);
        if (is_load || is_write) && (!self.has_room(pass) || waits.has_earlier(Cause::Compression))
        {
            return Err(Cause::Compression.into());
        }
        // Queued commands count at once, so that their EXEC waits for them.
        if !(is_load || is_write || self.covers_all_writes && is_queued) {
            return Ok(());
        }
        let bytes: u64 = argv.iter().map(|it| it.len() as u64).sum();
        (self.written, self.last) = (self.written + bytes, bytes);
        (self.burst, self.burst_end) = (self.in_flight(pass) + bytes, pass.written_bytes());
        Ok(())
    }
}
