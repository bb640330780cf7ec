//! The last resort for replies that are larger than the net role's gate has expected.
//!
//! The gate holds a write while there is no memory for its likely reply, but only running it shows
//! the real size. Many clients whose replies were small may all get large ones at once, or scripts
//! may unblock them. Those writes are in the log, so the choice is between dropping their replies,
//! exceeding the limit, and pausing. Having the log put such a write off would not end that choice:
//! a read that a client has pipelined before a write must run first, and only this node runs it.
//!
//! A pass is therefore answered in parts, and each part with replies that cannot be parked asks the
//! [rule](crate::node::memory::rule) first. So do the entries after those that have unblocked
//! clients. During a pause, the other roles of the core keep running.

use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use crate::engine::base::pools::Pool;
use crate::engine::base::reply::ReplyBound;
use crate::node::memory::rule::timers::GIVE_WAY_MS;
use crate::node::memory::rule::{Decision, Demand, decide};
use crate::node::memory::{Bound, gauge};
use crate::node::shared::Shared;
use crate::node::shared::clients::client_pressure::SMALL_OUTPUT_BYTES;
use crate::node::shared::mail::Queued;
use crate::node::shared::status::NetStatus;
use crate::node::shared::status::long_script::{Overseer, with_overseer};

pub(super) const REPLY_BOUND: ReplyBound = ReplyBound::FreeMemory(make_room);

/// The bound for reads that can be parked instead of waiting.
pub(super) const READ_BOUND: ReplyBound = ReplyBound::FreeMemory(has_room);

const POLL_INTERVAL: Duration = Duration::from_micros(100);

#[derive(Default)]
pub(super) struct ReplyPacer {
    /// The replies that are not counted as undelivered yet.
    uncounted_bytes: usize,
    /// The large replies since the last wait that could not be parked.
    forced_bytes: usize,
}

impl ReplyPacer {
    /// Counts the replies of a part. The result must reach the net role together with them.
    #[inline]
    pub(crate) fn count(&mut self, bytes: usize, net: &NetStatus) -> Option<Queued<()>> {
        self.uncounted_bytes += bytes;
        let undelivered = &net.pressure.undelivered_bytes;
        (self.uncounted_bytes >= SMALL_OUTPUT_BYTES)
            .then(|| Queued::new((), std::mem::take(&mut self.uncounted_bytes), undelivered))
    }

    pub(crate) fn count_forced(&mut self, bytes: usize) {
        self.forced_bytes += bytes;
    }

    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        self.forced_bytes >= SMALL_OUTPUT_BYTES
    }

    /// Returns when the next part may be built.
    #[cold]
    pub(crate) fn wait(&mut self, shared: &Shared) {
        self.forced_bytes = 0;
        let is_granted = |Shared { net, ledger, .. }: &Shared| {
            // The net role may copy the replies that it has yet to see.
            let bytes = net.pressure.undelivered_bytes.load(Relaxed);
            let backlog = net.pressure.output_bytes().min(ledger.used(Pool::Clients) + bytes);
            decide(&ledger.usage(0, bytes), Demand::Committed { bytes, backlog }) != Decision::Wait
        };
        if !is_granted(shared) {
            with_overseer(|core| pause(core, SMALL_OUTPUT_BYTES, is_granted));
        }
    }
}

fn has_room(bytes: usize) -> bool {
    gauge::measure();
    with_overseer(|core| core.shared.ledger.make_room(bytes, Bound::Limit)).unwrap_or(true)
}

/// Whether a reply may allocate `bytes`, if necessary after the earlier ones have been sent.
fn make_room(bytes: usize) -> bool {
    let is_over = |Shared { net, ledger, .. }: &Shared| {
        let used = gauge::in_use().saturating_add(bytes as u64);
        let wanted = used.saturating_sub(ledger.pools().disconnect_above()) as usize;
        let output = net.pressure.output_bytes();
        // Buffers can be twice as large as their content.
        output < SMALL_OUTPUT_BYTES || !(1..=2 * output).contains(&wanted)
    };
    has_room(bytes) || {
        with_overseer(|core| pause(core, bytes, is_over));
        has_room(bytes)
    }
}

/// Waits for the memory for `bytes`. The net roles disconnect slow clients before the timeout.
fn pause(core: &mut Overseer, bytes: usize, is_over: impl Fn(&Shared) -> bool) {
    let deadline = Instant::now() + Duration::from_millis(GIVE_WAY_MS);
    let _pause = Queued::new((), bytes, &core.shared.net.pressure.paused_bytes);
    while !is_over(&core.shared) && Instant::now() < deadline {
        core.run_other_roles();
        thread::sleep(POLL_INTERVAL);
    }
}
