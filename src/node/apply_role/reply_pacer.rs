//! Makes the apply role wait for clients to read, instead of building replies that do not fit.
//!
//! A write is already in the log, so it can be neither refused nor reordered. While memory is
//! tight, a pass is therefore answered in parts, and the next part waits until the clients pool is
//! within its allowance. Meanwhile the other roles of the core keep running, and the net roles
//! disconnect clients that do not read.

use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use crate::engine::base::pools::Pool;
use crate::engine::base::reply::ReplyBound;
use crate::node::memory::{Stage, gauge};
use crate::node::runtime::client_pressure::STALL_MS;
use crate::node::runtime::long_script::{Overseer, with_overseer};
use crate::node::runtime::mailbox::Queued;
use crate::node::runtime::shared::Shared;

pub(super) const REPLY_BOUND: ReplyBound = ReplyBound::FreeMemory(make_room);

/// Less output than this is not worth a check or a wait.
const SMALL_BYTES: usize = 256 << 10;

const POLL_INTERVAL: Duration = Duration::from_micros(100);

/// By this time, the clients that do not read at all are gone.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(STALL_MS + 1000);

/// How long the net roles get to disconnect those that read too slowly.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct ReplyPacer {
    /// The replies since the last check, and how much data their commands have removed.
    reply_bytes: usize,
    freed_bytes: usize,
}

impl ReplyPacer {
    /// Counts a part. The result must reach the net role together with it.
    #[inline]
    pub fn count(
        &mut self,
        bytes: usize,
        freed_bytes: usize,
        shared: &Shared,
    ) -> Option<Queued<()>> {
        self.reply_bytes += bytes;
        self.freed_bytes += freed_bytes;
        let undelivered = &shared.net.pressure.undelivered_bytes;
        (self.reply_bytes >= SMALL_BYTES).then(|| Queued::new((), self.reply_bytes, undelivered))
    }

    /// Returns when the next part may be built.
    #[inline]
    pub fn wait(&mut self, shared: &Shared) {
        if self.reply_bytes >= SMALL_BYTES {
            let Self { reply_bytes, freed_bytes } = std::mem::take(self);
            if shared.ledger.stage_with(0) > Stage::Ample {
                with_overseer(|core| wait_for_pool(core, freed_bytes >= reply_bytes / 2));
            }
        }
    }
}

/// Replies that replace the data, as those of pops do, may keep its memory.
#[cold]
fn wait_for_pool(core: &mut Overseer, replaces_data: bool) {
    let has_room = |Shared { net, ledger, .. }: &Shared| {
        net.pressure.undelivered_bytes.load(Relaxed) == 0
            && (net.pressure.output_bytes() < SMALL_BYTES
                || ledger.excess(Pool::Clients) == 0
                || replaces_data && ledger.stage_with(ledger.pools().step()) < Stage::Exhausted)
    };
    if !wait_until(core, DRAIN_TIMEOUT, has_room) {
        core.shared.net.pressure.is_urgent.store(true, Relaxed);
        wait_until(core, EVICTION_TIMEOUT, has_room);
        core.shared.net.pressure.is_urgent.store(false, Relaxed);
    }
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
            // Buffers can be twice as large as their content.
            let can_help = (1..=2 * net.pressure.output_bytes()).contains(&wanted);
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
    while !is_met(&core.shared) {
        if start.elapsed() >= timeout {
            return false;
        }
        core.run_other_roles();
        thread::sleep(POLL_INTERVAL);
    }
    true
}
