//! Pauses an entry that is about to exhaust the node's memory, and reclaims what the data has a
//! right to: deleted values, fragmented pages, and memory that other pools have borrowed.
//!
//! The bound on the data is replicated, so it cannot depend on any of these. They are normally
//! reclaimed in the background, which a pipeline that creates large values would outrun. During the
//! pause, the other roles of the core keep running.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use super::defragmenter::run_slice;
use crate::engine::base::reservations::Readiness;
use crate::engine::keyspace::{DefragCursor, Keyspace};
use crate::limits::BATCH_BYTES_MAX;
use crate::node::memory::rule::timers::{CHECK_MS, RELEASE_MS, STALL_MS};
use crate::node::memory::{Stage, TRANSIENT_POOLS, gauge};
use crate::node::runtime::long_script::{Overseer, with_overseer};
use crate::numbers::Millis;
use crate::raft::types::EntryBody;
use crate::sys::allocator::SparsePages;
use crate::sys::lua::arena;

#[derive(Default)]
struct Reclaimer {
    /// Kept between pauses, since each defragments only as much as it needs.
    cursor: DefragCursor,
    /// After a pause that has failed: the memory in use at which to try again.
    retry_above: u64,
}

thread_local!(static RECLAIMER: RefCell<Reclaimer> = RefCell::default());

/// Precedes each entry while there are reservations. If it may be the request whose turn it is,
/// the memory of the keys that were evicted for it must really be free by now.
#[cold]
pub(super) fn before_reserved(keyspace: &mut Keyspace, body: &EntryBody) {
    if let EntryBody::Batch { origin, stream, payload, .. } = body
        && let Some((holder, next)) = keyspace.reservations().first()
        && (holder.member, holder.stream) == (origin.0, u64::from(*stream))
        && (payload.as_slice().len() > BATCH_BYTES_MAX || !payload.attached().is_empty())
        && keyspace.readiness() != Readiness::Short
    {
        with_overseer(|core| {
            RECLAIMER.with_borrow_mut(|it| it.check(core, keyspace, next.working))
        });
    }
}

/// The node's [growth hook](crate::engine::Engine::set_growth_hook).
pub(super) fn on_growth(keyspace: &mut Keyspace, added_bytes: usize) {
    with_overseer(|core| {
        // The next request may add as much again.
        let expected = (added_bytes as u64).min(core.shared.ledger.pools().margin());
        RECLAIMER.with_borrow_mut(|it| it.check(core, keyspace, expected));
    });
}

/// The node's [reclaim hook](crate::engine::Engine::set_reclaim_hook).
pub(super) fn before_cleanup(keyspace: &mut Keyspace, bytes: usize) {
    with_overseer(|core| {
        RECLAIMER.with_borrow_mut(|it| {
            // An earlier failure is no reason to risk the hard limit.
            it.retry_above = 0;
            it.check(core, keyspace, bytes as u64);
        });
    });
}

/// The node's [allocation hook](crate::engine::Engine::set_allocation_hook). A command is running,
/// so the keyspace is out of reach.
pub(super) fn before_allocation(bytes: usize) {
    thread_local!(static FAILED: Cell<Option<Instant>> = const { Cell::new(None) });
    with_overseer(|core| {
        let ledger = &core.shared.ledger;
        core.shared.flushed.make_room(ledger, bytes as u64);
        core.shared.kept_snapshot.make_room(ledger, bytes as u64);
        let pools = ledger.pools();
        if ledger.stage_with(bytes as u64) < Stage::Exhausted {
            return;
        }
        // Memory pressure disregards a script, so nothing else returns freed memory for it.
        if arena::total_bytes() > 0 {
            core.shared.raft.memory_returns.fetch_add(1, Relaxed);
            gauge::purge_and_measure();
        } else {
            gauge::purge();
        }
        let lent: u64 = TRANSIENT_POOLS.into_iter().map(|it| ledger.borrowed(it)).sum();
        // A command may announce each element that it adds, and must not wait in vain for each.
        if lent < pools.step()
            || ledger.stage_with(bytes as u64) < Stage::Exhausted
            || FAILED.get().is_some_and(|at| !has_passed(at, STALL_MS))
        {
            return;
        }
        ledger.set_wanted(bytes as u64);
        let target = pools.shed_above().saturating_sub(bytes as u64);
        FAILED.set((!wait_for_pools(core, target)).then(Instant::now));
        core.shared.ledger.set_wanted(0);
    });
}

impl Reclaimer {
    fn check(&mut self, core: &mut Overseer, keyspace: &mut Keyspace, expected_bytes: u64) {
        core.shared.flushed.make_room(&core.shared.ledger, expected_bytes);
        core.shared.kept_snapshot.make_room(&core.shared.ledger, expected_bytes);
        let (pools, in_use) = (core.shared.ledger.pools(), gauge::measure());
        // This starts early, because a cache refuses writes once its memory is exhausted.
        let threshold = pools.shed_above().saturating_sub(expected_bytes.max(pools.step()));
        if in_use <= threshold {
            self.retry_above = 0;
        } else if in_use > self.retry_above
            && !self.reclaim(core, keyspace, threshold.saturating_sub(pools.step()))
        {
            self.retry_above = gauge::in_use() + pools.step();
        }
    }

    /// Returns whether the process now uses at most `target` bytes.
    #[cold]
    fn reclaim(&mut self, core: &mut Overseer, keyspace: &mut Keyspace, target: u64) -> bool {
        core.settings.refresh();
        work_until(core, target, |_| keyspace.free_some())
            || core.settings.defrag.is_enabled && self.defragment(core, keyspace, target)
            || wait_for_pools(core, target)
    }

    fn defragment(&mut self, core: &mut Overseer, keyspace: &mut Keyspace, target: u64) -> bool {
        let start = Instant::now();
        // A sweep over a large keyspace takes far longer, so the next pause continues it.
        let has_time = || !has_passed(start, STALL_MS / 2);
        // The first sweep may begin in the middle of the keyspace.
        (0..2).take_while(|_| has_time()).any(|_| {
            let pages = SparsePages::survey();
            pages.reclaimable_bytes() as u64 >= core.shared.ledger.pools().step()
                && work_until(core, target, |core| {
                    let status = &core.shared.apply.defrag;
                    !run_slice(keyspace, &mut self.cursor, &pages, status).0 && has_time()
                })
        })
    }
}

/// Waits while the other pools have memory to return. Returns whether the process now uses at most
/// `target` bytes.
fn wait_for_pools(core: &mut Overseer, target: u64) -> bool {
    let start = Instant::now();
    let is_reached = work_until(core, target, |core| {
        core.shared.raft.memory_returns.fetch_add(1, Relaxed);
        core.shared.net.pressure.is_urgent.store(has_passed(start, RELEASE_MS), Relaxed);
        thread::sleep(Duration::from_millis(CHECK_MS));
        TRANSIENT_POOLS.map(|pool| core.shared.ledger.excess(pool)) != [0, 0]
            && !has_passed(start, 2 * RELEASE_MS)
    });
    core.shared.net.pressure.is_urgent.store(false, Relaxed);
    is_reached
}

/// Repeats `step` until it returns false or the process uses at most `target` bytes. Returns
/// whether it does.
fn work_until(core: &mut Overseer, target: u64, mut step: impl FnMut(&Overseer) -> bool) -> bool {
    let mut start = Instant::now();
    loop {
        let has_more = step(core);
        if has_more && !has_passed(start, CHECK_MS) {
            continue;
        }
        core.run_other_roles();
        let is_reached = gauge::purge_and_measure() <= target;
        if is_reached || !has_more {
            return is_reached;
        }
        start = Instant::now();
    }
}

fn has_passed(since: Instant, ms: Millis) -> bool {
    since.elapsed() >= Duration::from_millis(ms)
}
