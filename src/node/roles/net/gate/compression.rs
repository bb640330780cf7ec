//! Compression backpressure: holds the writes that would fill memory with plain values faster than
//! the leader compresses them, where keys would then be lost or writes refused.
//!
//! That applies to bulk loads, and to the writes that may add data to a store, which includes the
//! protected databases of a cache once they near a limit. They wait while the room is less than the
//! reserve that the leader has logged. Otherwise they get a window, so that those in flight cannot
//! take much of the room. Other writes to a cache are not held, since it can evict for them.
//!
//! The leader's allowance cannot do this, because its compressed values share a proposal queue
//! with the writes that it would hold.

use std::sync::atomic::Ordering::Relaxed;

use super::throttle::{WINDOW_BYTES_MIN, submits_write};
use crate::engine::base::bytes::is_word;
use crate::engine::command::Flags;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Waits};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;

/// The window as a share of the room, as a divisor. Every node may have as much in flight.
const WINDOW_SHARE: u64 = 16;

#[derive(Default)]
pub(crate) struct Compression {
    /// `None` unless values are compressed, and 0 while the leader is behind.
    window: Option<u64>,
    /// See [`Keyspace::compressing_stores`](crate::engine::keyspace::Keyspace::compressing_stores).
    stores: u64,
    /// The bytes of such writes since none was in flight, and [`Pass::written_bytes`] at the last.
    burst: u64,
    burst_end: u64,
}

impl Compression {
    /// Follows the state that the apply role publishes.
    #[inline]
    pub(crate) fn refresh(&mut self, env: &Env) {
        match env.shared.apply.plain_room.load(Relaxed) {
            usize::MAX => self.window = None,
            room => self.follow(room as u64, env),
        }
    }

    #[cold]
    fn follow(&mut self, room: u64, env: &Env) {
        let (apply, room) = (&env.shared.apply, room / env.mailboxes.nets.len() as u64);
        // A node that applies nothing would hold its clients forever, instead of telling them why.
        let is_behind = apply.is_compression_behind.load(Relaxed)
            && env.is_serving()
            && env.leaderless_ms.is_none()
            && !apply.only_deletes.load(Relaxed);
        self.window = Some(if is_behind { 0 } else { (room / WINDOW_SHARE).max(WINDOW_BYTES_MIN) });
        self.stores = apply.compressing_stores.load(Relaxed);
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.window.is_some()
    }

    /// Other writers must not fill the window, or a load could starve.
    fn in_flight(&self, pass: &Pass) -> u64 {
        let unanswered = pass.unanswered_write_bytes();
        let is_answered = pass.written_bytes() - unanswered > self.burst_end;
        if is_answered { 0 } else { self.burst.min(unanswered) }
    }

    pub(crate) fn has_room(&self, pass: &Pass) -> bool {
        self.window.is_none_or(|window| self.in_flight(pass) < window)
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
        let is_store = self.stores >> (client.session.database % 64) & 1 != 0;
        let may_grow = spec.flags.contains(Flags::DENYOOM) || spec.runs_script() || is_queued;
        let is_write = is_store && may_grow && submits_write(client, spec, argv);
        if (is_load || is_write) && (!self.has_room(pass) || waits.has_earlier(Cause::Compression))
        {
            return Err(Cause::Compression.into());
        }
        // Queued commands count at once, so that their EXEC waits for them.
        if !(is_load || is_write || is_store && is_queued) {
            return Ok(());
        }
        let bytes: u64 = argv.iter().map(|it| it.len() as u64).sum();
        (self.burst, self.burst_end) = (self.in_flight(pass) + bytes, pass.written_bytes());
        Ok(())
    }
}
