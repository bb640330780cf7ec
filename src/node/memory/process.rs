//! Keeps the process within its memory limit between two ticks, where one request can allocate
//! gigabytes: bounds replies by the free memory, and purges the allocator around large blocks.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use super::{Bound, Ledger, gauge};
use crate::base::limits::{REPLY_UNCHECKED_BYTES, SHORT_REPLY_BYTES};
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Pools;
use crate::engine::base::reply::{Reply, ReplyBound};
pub use crate::sys::allocator::Allocator;
use crate::sys::allocator::LargeBlock;

pub const ALLOCATOR: Allocator = Allocator { on_large: purge_if_tight };

pub(crate) const REPLY_BOUND: ReplyBound = ReplyBound::FreeMemory(can_allocate);

/// The share of the limit, as a divisor, from which a block is worth a purge. A purge then costs
/// about as much as filling the block.
const PURGED_BLOCK_SHARE: u64 = 64;

/// Small reads work even while memory is exhausted.
const UNCHECKED_REPLY_BYTES_MIN: usize = 4 << 10;

/// Static, because the allocator's hook has no other way to the limit.
static LEDGER: OnceLock<Arc<Ledger>> = OnceLock::new();

pub(super) fn follow(ledger: &Arc<Ledger>) {
    LEDGER.get_or_init(|| Arc::clone(ledger));
}

#[inline]
fn pools() -> Pools {
    LEDGER.get().map_or(Pools::of(u64::MAX), |ledger| ledger.pools())
}

/// The allocator keeps freed memory for seconds and may place the next block elsewhere. Budgets
/// count only live memory, so freed memory is purged once half of the limit is resident.
///
/// A series of smaller blocks can take fresh pages just as fast, while the live bytes stay level.
/// So it corrects the gauge at intervals, and causes a purge if memory is short.
#[cold]
fn purge_if_tight(event: LargeBlock) {
    static UNMEASURED_BYTES: AtomicU64 = AtomicU64::new(0);
    let limit = pools().limit();
    let (bytes, added) = match event {
        LargeBlock::WillAllocate(bytes) => (bytes as u64, bytes as u64),
        LargeBlock::Freed(bytes) => (bytes as u64, 0),
    };
    if let Some(ledger) = LEDGER.get().filter(|_| added > 0) {
        ledger.free_unplanned(added as usize);
    }
    let block_bytes = limit / PURGED_BLOCK_SHARE;
    let tight_above = if bytes >= block_bytes {
        limit / 2
    } else if added > 0 && UNMEASURED_BYTES.fetch_add(added, Relaxed) + added >= block_bytes / 2 {
        UNMEASURED_BYTES.store(0, Relaxed);
        pools().short_above(0)
    } else {
        return;
    };
    // Spare memory is resident too.
    if (gauge::measure() + gauge::spare_bytes()).saturating_add(added) > tight_above {
        gauge::purge_and_measure();
    }
}

fn can_allocate(bytes: usize) -> bool {
    gauge::measure();
    LEDGER.get().is_none_or(|it| it.make_room(bytes, Bound::Process(it.pools().shed_above())))
}

/// How large the replies of a pass may grow before free memory is checked. Many passes can be
/// answered before any is sent, so each gets only a part of what is left.
#[inline]
pub(crate) fn unchecked_reply_bytes() -> usize {
    let left = pools().disconnect_above().saturating_sub(gauge::in_use());
    (left as usize / 16).clamp(UNCHECKED_REPLY_BYTES_MIN, REPLY_UNCHECKED_BYTES)
}

/// Runs a command that the node answers itself, and replaces its reply by an error if that does not
/// fit into memory. The reply will be copied to the end of a buffer of `queued_bytes`.
pub(crate) fn with_bounded_reply<T>(
    reply: &mut Reply,
    queued_bytes: usize,
    run: impl FnOnce(&mut Reply) -> T,
) -> T {
    reply.set_bound(REPLY_BOUND);
    let outcome = run(reply);
    let (len, total) = (reply.buffer.len(), queued_bytes + reply.buffer.len());
    let is_checked = len > SHORT_REPLY_BYTES && total > REPLY_UNCHECKED_BYTES;
    let is_too_large = reply.has_overflowed() || (is_checked && !can_allocate(total));
    reply.set_bound(ReplyBound::None);
    if is_too_large {
        reply.buffer = Vec::new();
        reply.error(&CommandError::ReplyTooLarge);
    }
    outcome
}

#[test]
fn the_memory_account_has_the_size_classes_of_the_allocator() {
    use crate::sys;
    for len in (1..5000).chain((5..600).flat_map(|kib| [kib << 10, (kib << 10) + 1])) {
        // Larger blocks take whole pages. The account must be the same on all nodes, so it assumes
        // pages of 4 KiB.
        let unit = if len > sys::allocator::CLASS_BYTES_MAX { sys::page_bytes() } else { 1 };
        let accounted = crate::engine::base::heap::allocated(len).next_multiple_of(unit);
        assert_eq!(accounted, sys::allocator::class_of(len), "{len}");
    }
}
