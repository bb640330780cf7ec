//! Eviction backpressure: slows down the writers of a cache, so that it never has to refuse them.
//!
//! - The writes in flight are limited to a *window*, which shrinks as eviction falls behind. The
//!   window is never zero, so writers keep moving even while a large backlog is evicted.
//! - While this node or any voter is short of memory, writes are also limited to a *quota* per
//!   tick. That gives eviction and defragmentation time to lower the resident memory.
//! - While this node's memory is exhausted, as it may be just after a large write, the quota is
//!   zero. If that lasts, writes that add data are refused instead.
//!
//! A writer is usually held only until a pass is answered or a tick ends, and then takes its turn
//! in order of arrival. Reads and the node's own proposals are never held.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{BATCH_WRITTEN_BYTES_MAX, TICK_MS};
use crate::engine::command::{CommandSpec, Handler, SessionCommand};
use crate::node::roles::net::client::Client;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::numbers::Millis;

/// The smallest window. One eviction entry frees several times as much, even with tiny keys.
pub(super) const WINDOW_BYTES_MIN: u64 = BATCH_WRITTEN_BYTES_MAX as u64;

/// While a transfer paces writers, their credit is the window, but at least this. The leader cannot
/// split a batch, and each of its writes may cause a large copy.
const PACED_WINDOW_BYTES_MIN: u64 = 2 << 10;

/// The quota as a share of the free memory, as a divisor. If nothing is freed that the writes can
/// reuse, they halve the free memory in about two seconds.
const QUOTA_SHARE: u64 = 256;
const QUOTA_BYTES_MIN: u64 = 16 << 10;

#[derive(Default)]
pub(crate) struct Throttle {
    /// `None` if the data is not a cache that can make room, and writers are not paced.
    window: Option<u64>,
    quota: Option<Quota>,
}

/// A large write overdraws it. The next one waits only for the next tick.
#[derive(Clone, Copy, Default)]
struct Quota {
    /// The total of written bytes at which it is used up.
    end_bytes: u64,
    renewed_ms: Millis,
}

impl Throttle {
    /// Follows the state that the other roles publish.
    #[inline]
    pub(crate) fn refresh(&mut self, pass: &Pass, env: &Env) {
        let shared = &*env.shared;
        let room = shared.apply.write_room.load(Relaxed);
        let paced = shared.raft.paced_bytes.load(Relaxed);
        let paced = (paced != usize::MAX).then_some((paced as u64).max(PACED_WINDOW_BYTES_MIN));
        if room == usize::MAX {
            return *self = Self { window: paced, quota: None };
        }
        // Half of the room is left for other nodes, and for data that outgrows its request.
        let nets = env.mailboxes.nets.len() as u64;
        self.window =
            Some((room as u64 / 2 / nets).max(WINDOW_BYTES_MIN).min(paced.unwrap_or(u64::MAX)));
        if !shared.raft.is_short_of_memory.load(Relaxed)
            && !shared.apply.is_any_voter_short.load(Relaxed)
        {
            return self.quota = None;
        }
        if shared.raft.is_memory_exhausted.load(Relaxed) && !shared.is_out_of_memory() {
            return self.quota = Some(Quota::default());
        }
        let free = shared.raft.memory_headroom.load(Relaxed) as u64;
        let bytes = free.min(shared.ledger.pools().margin()) / QUOTA_SHARE / nets;
        let (end_bytes, now_ms) =
            (pass.written_bytes() + bytes.max(QUOTA_BYTES_MIN), env.now.monotonic_ms);
        let quota = self.quota.get_or_insert(Quota { end_bytes, renewed_ms: now_ms });
        let ticks = now_ms.saturating_sub(quota.renewed_ms) / TICK_MS;
        if ticks > 0 {
            *quota = Quota { end_bytes, renewed_ms: quota.renewed_ms + ticks * TICK_MS };
        }
    }

    /// Whether a write would have to wait.
    #[inline]
    pub(crate) fn is_exhausted(&self, pass: &Pass) -> bool {
        self.window.is_some_and(|window| {
            pass.unanswered_write_bytes() >= window
                || self.quota.is_some_and(|it| pass.written_bytes() >= it.end_bytes)
        })
    }
}

#[cold]
pub(crate) fn submits_write(client: &Client, spec: &'static CommandSpec, argv: &[&[u8]]) -> bool {
    match (&client.session.transaction, spec.handler) {
        (Some(queued), Handler::Session(SessionCommand::Exec)) => queued.may_change,
        (Some(_), _) => false,
        (None, _) => spec.changes(argv),
    }
}
