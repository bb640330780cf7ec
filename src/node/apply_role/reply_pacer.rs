//! Makes the apply role wait for clients to read, before it builds replies that cannot be put off.
//!
//! A read that does not fit is [parked](crate::node::runtime::reply_room). But a write is already
//! in the log, so it can be neither refused nor reordered, and nor can its client's earlier reads.
//! A pass is therefore answered in parts. If such replies are about to make memory short, the next
//! part that has any waits. So do the entries after those that have unblocked clients. Meanwhile
//! the other roles of the core keep running, and the net roles disconnect clients that do not read.

use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use crate::engine::base::pools::Pool;
use crate::engine::base::reply::ReplyBound;
use crate::node::memory::{Stage, gauge};
use crate::node::runtime::client_pressure::{SMALL_OUTPUT_BYTES, STALL_MS};
use crate::node::runtime::long_script::{Overseer, with_overseer};
use crate::node::runtime::mailbox::Queued;
use crate::node::runtime::shared::Shared;

pub(super) const REPLY_BOUND: ReplyBound = ReplyBound::FreeMemory(make_room);

/// The bound for reads that can be parked instead of waiting.
pub(super) const READ_BOUND: ReplyBound = ReplyBound::FreeMemory(has_room);

const POLL_INTERVAL: Duration = Duration::from_micros(100);

/// By this time, the clients that do not read at all are gone.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(STALL_MS + 1000);

/// How long the net roles get to disconnect those that read too slowly.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct ReplyPacer {
    /// The replies that are not counted as undelivered yet.
    uncounted_bytes: usize,
    /// The large replies since the last wait that could not be parked, and how much data their
    /// commands have removed.
    forced_bytes: usize,
    freed_bytes: usize,
}

impl ReplyPacer {
    /// Counts the replies of a part. The result must reach the net role together with them.
    #[inline]
    pub fn count(&mut self, bytes: usize, shared: &Shared) -> Option<Queued<()>> {
        self.uncounted_bytes += bytes;
        let undelivered = &shared.net.pressure.undelivered_bytes;
        (self.uncounted_bytes >= SMALL_OUTPUT_BYTES)
            .then(|| Queued::new((), std::mem::take(&mut self.uncounted_bytes), undelivered))
    }

    pub fn count_forced(&mut self, bytes: usize, freed_bytes: usize) {
        self.forced_bytes += bytes;
        self.freed_bytes += freed_bytes;
    }

    #[inline]
    pub fn is_due(&self) -> bool {
        self.forced_bytes >= SMALL_OUTPUT_BYTES
    }

    /// Returns when the next part may be built.
    #[cold]
    pub fn wait(&mut self, shared: &Shared) {
        let replaces_data = self.freed_bytes >= self.forced_bytes / 2;
        (self.forced_bytes, self.freed_bytes) = (0, 0);
        if shared.ledger.stage_with(0) > Stage::Ample {
            with_overseer(|core| wait_for_pool(core, replaces_data));
        }
    }
}

/// Replies that replace the data, as those of pops do, may keep its memory.
#[cold]
fn wait_for_pool(core: &mut Overseer, replaces_data: bool) {
    let has_room = |Shared { net, ledger, .. }: &Shared| {
        net.pressure.undelivered_bytes.load(Relaxed) == 0
            && (net.pressure.output_bytes() < SMALL_OUTPUT_BYTES
                || gauge::in_use() <= ledger.pools().short_above(u64::MAX)
                || ledger.excess(Pool::Clients) == 0
                || replaces_data && ledger.stage_with(ledger.pools().step()) < Stage::Exhausted)
    };
    if !wait_until(core, DRAIN_TIMEOUT, has_room) {
        core.shared.net.pressure.is_urgent.store(true, Relaxed);
        wait_until(core, EVICTION_TIMEOUT, has_room);
        core.shared.net.pressure.is_urgent.store(false, Relaxed);
    }
}

fn has_room(bytes: usize) -> bool {
    let in_core = |core: &mut Overseer| {
        let usable = core.shared.ledger.pools().disconnect_above().saturating_sub(bytes as u64);
        gauge::measure() <= usable || !gauge::exceeds(usable)
    };
    with_overseer(in_core).unwrap_or(true)
}

/// Whether a reply may allocate `bytes`, if necessary after the earlier ones have been sent.
fn make_room(bytes: usize) -> bool {
    let in_core = |core: &mut Overseer| {
        let usable = core.shared.ledger.pools().disconnect_above().saturating_sub(bytes as u64);
        if gauge::measure() <= usable {
            return true;
        }
        gauge::purge();
        wait_until(core, DRAIN_TIMEOUT, |Shared { net, .. }| {
            let wanted = gauge::in_use().saturating_sub(usable) as usize;
            let output = net.pressure.output_bytes();
            // Buffers can be twice as large as their content.
            let can_help = output >= SMALL_OUTPUT_BYTES && (1..=2 * output).contains(&wanted);
            net.pressure.wanted_bytes.store(if can_help { wanted } else { 0 }, Relaxed);
            !can_help
        });
        core.shared.net.pressure.wanted_bytes.store(0, Relaxed);
        !gauge::exceeds(usable)
    };
    with_overseer(in_core).unwrap_or(true)
}

/// Returns false at the timeout.
fn wait_until(core: &mut Overseer, timeout: Duration, is_met: impl Fn(&Shared) -> bool) -> bool {
    let start = Instant::now();
    let _waiting = Queued::new((), 1, &core.shared.net.pressure.waiting_roles);
    while !is_met(&core.shared) {
        if start.elapsed() >= timeout {
            return false;
        }
        core.run_other_roles();
        thread::sleep(POLL_INTERVAL);
    }
    true
}
