//! Pauses an entry that is about to exhaust the node's memory, and reclaims what the data has a
//! right to: deleted values, fragmented pages, and memory that other pools have borrowed.
//!
//! The bound on the data is replicated, so it cannot depend on any of these. They are normally
//! reclaimed in the background, which a large request or a pipeline of large values would outrun.
//! During the pause, the other roles of the core keep running. A read is parked instead if it can
//! be, and the [defragmenter](super::defragmenter) makes its room between other commands.
//!
//! Data can move only between commands, so a command that needs more than the node can spare runs
//! again after the pause, and a script announces its Lua memory as it grows.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use super::defragmenter::run_slice;
use crate::engine::Engine;
use crate::engine::command::batch::ArchivedBatch;
use crate::engine::command::demand::Demand;
use crate::engine::handlers::context::node_memory::MemoryHooks;
use crate::engine::keyspace::{DefragCursor, Keyspace};
use crate::node::memory::rule::timers::{CHECK_MS, RELEASE_MS, STALL_MS};
use crate::node::memory::{Bound, REPLY_BOUND, TRANSIENT_POOLS, gauge};
use crate::node::shared::status::long_script::{Overseer, with_overseer};
use crate::numbers::Millis;
use crate::raft::types::Payload;
use crate::sys::allocator::SparsePages;

pub(super) const HOOKS: MemoryHooks = MemoryHooks {
    on_growth,
    should_reclaim,
    reclaim: reclaim_unused,
    before_allocation,
    receipt_bound: REPLY_BOUND,
    spill: |len, build| with_overseer(|core| core.shared.ledger.spill(len, build))?,
    ..MemoryHooks::NONE
};

#[derive(Default)]
struct Reclaimer {
    /// Kept between pauses, since each defragments only as much as it needs.
    cursor: DefragCursor,
    /// After a pause that has failed: the memory in use at which to try again.
    retry_above: u64,
    /// The [unused memory](unused_bytes) that the last attempt could not reclaim.
    stuck_bytes: u64,
}

thread_local!(static RECLAIMER: RefCell<Reclaimer> = RefCell::default());

/// Precedes each large entry. No command announces the copies of its arguments, and the keys that
/// were evicted for it must really be free by now.
#[cold]
pub(super) fn before_large(keyspace: &mut Keyspace, payload: &Payload) {
    let commands = ArchivedBatch::commands_with(payload.as_slice(), payload.attached());
    let demand = Demand::of_transaction(commands);
    let kept = payload.attached().iter().filter(|it| !it.id.is_copied()).map(|it| it.buffer.len());
    let bytes = Demand { in_place: demand.growth.min(kept.sum()), ..demand }.working_bytes();
    if should_reclaim(keyspace, bytes) {
        reclaim_unused(keyspace, bytes);
    }
    // It was admitted up to this bound, so clients need not give way below it.
    if with_overseer(|core| core.shared.ledger.make_room(bytes, Bound::Limit)) == Some(false) {
        before_allocation(bytes);
    }
}

fn on_growth(keyspace: &mut Keyspace, added_bytes: usize) {
    with_overseer(|core| {
        // The next command may add as much again.
        let expected = (added_bytes as u64).min(core.shared.ledger.pools().margin());
        RECLAIMER.with_borrow_mut(|it| it.check(core, keyspace, expected));
    });
}

fn should_reclaim(keyspace: &Keyspace, bytes: usize) -> bool {
    with_overseer(|core| {
        let pools = core.shared.ledger.pools();
        gauge::with_freed().saturating_add(bytes as u64) > pools.shed_above()
            && RECLAIMER.with_borrow_mut(|it| it.new_unused_bytes(keyspace)) > pools.step()
    })
    .unwrap_or(false)
}

/// Whether [`should_reclaim`] is true for some size.
pub(super) fn has_unused(keyspace: &Keyspace) -> bool {
    should_reclaim(keyspace, usize::MAX)
}

/// Call regularly, so that new fragmentation is not mistaken for some that has gone since.
pub(super) fn observe(engine: &mut Engine) {
    RECLAIMER.with_borrow_mut(|it| it.new_unused_bytes(&engine.keyspace));
    engine.recheck_memory();
}

/// This has no time limit, because the request will allocate its memory whatever the outcome.
fn reclaim_unused(keyspace: &mut Keyspace, bytes: usize) {
    with_overseer(|core| {
        let pools = core.shared.ledger.pools();
        let target = pools.shed_above().saturating_sub(pools.step()).saturating_sub(bytes as u64);
        core.shared.raft.memory_returns.fetch_add(1, Relaxed);
        RECLAIMER.with_borrow_mut(|it| {
            if !it.free_unused(core, keyspace, target, Millis::MAX) {
                it.stuck_bytes = unused_bytes(keyspace);
            }
        });
    });
}

/// Deleted values, freed memory, fragmentation, and what the process takes outside the allocator.
fn unused_bytes(keyspace: &Keyspace) -> u64 {
    gauge::with_freed().saturating_sub(gauge::needed_bytes()) + keyspace.lazy_free_bytes() as u64
}

/// A command may be running, so the keyspace is out of reach.
pub(super) fn before_allocation(bytes: usize) {
    thread_local!(static FAILED: Cell<Option<Instant>> = const { Cell::new(None) });
    with_overseer(|core| {
        let (ledger, pools) = (&core.shared.ledger, core.shared.ledger.pools());
        if ledger.make_room(bytes, Bound::Process(pools.shed_above())) {
            return;
        }
        let lent: u64 = TRANSIENT_POOLS.into_iter().map(|it| ledger.borrowed(it)).sum();
        // A command may announce each element that it adds, and must not wait in vain for each.
        if lent < pools.step() || FAILED.get().is_some_and(|at| !has_passed(at, STALL_MS)) {
            return;
        }
        ledger.set_wanted(bytes as u64);
        let target = pools.shed_above().saturating_sub(bytes as u64);
        FAILED.set((!wait_for_pools(core, target)).then(Instant::now));
        core.shared.ledger.set_wanted(0);
    });
}

impl Reclaimer {
    fn new_unused_bytes(&mut self, keyspace: &Keyspace) -> u64 {
        let unused = unused_bytes(keyspace);
        self.stuck_bytes = self.stuck_bytes.min(unused);
        unused - self.stuck_bytes
    }

    /// The next `bytes` are only a guess, so clients do not give way to them.
    fn check(&mut self, core: &mut Overseer, keyspace: &mut Keyspace, bytes: u64) {
        let pools = core.shared.ledger.pools();
        core.shared.ledger.make_room(bytes as usize, Bound::Process(pools.shed_above()));
        let in_use = gauge::measure();
        // This starts early, because a cache stops taking writes once its memory is exhausted.
        let [threshold, for_pools] =
            [bytes, 0].map(|it| pools.shed_above().saturating_sub(it.max(pools.step())));
        if in_use <= threshold {
            self.retry_above = 0;
        } else if in_use > self.retry_above {
            let target = |threshold: u64| threshold.saturating_sub(pools.step());
            // A sweep over a large keyspace takes far longer, so the next pause continues it.
            let is_reclaimed = self.free_unused(core, keyspace, target(threshold), STALL_MS / 2)
                || gauge::in_use() > for_pools && wait_for_pools(core, target(for_pools));
            if !is_reclaimed {
                self.retry_above = gauge::in_use() + pools.step();
            }
        }
    }

    /// Defragments for at most `ms`. Returns whether the process now uses at most `target` bytes.
    #[cold]
    fn free_unused(
        &mut self,
        core: &mut Overseer,
        keyspace: &mut Keyspace,
        target: u64,
        ms: Millis,
    ) -> bool {
        if work_until(core, target, |_| keyspace.free_some()) {
            return true;
        }
        let start = Instant::now();
        let has_time = || !has_passed(start, ms);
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
    core.shared.apply.waits_for_pools.store(true, Relaxed);
    let is_reached = work_until(core, target, |core| {
        core.shared.raft.memory_returns.fetch_add(1, Relaxed);
        core.shared.net.pressure.is_urgent.store(has_passed(start, RELEASE_MS), Relaxed);
        thread::sleep(Duration::from_millis(CHECK_MS));
        TRANSIENT_POOLS.map(|pool| core.shared.ledger.excess(pool)) != [0, 0]
            && !has_passed(start, 2 * RELEASE_MS)
    });
    core.shared.net.pressure.is_urgent.store(false, Relaxed);
    core.shared.apply.waits_for_pools.store(false, Relaxed);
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
