//! The credit that writers earn from the progress of one transfer. Two rules apply:
//!
//! - **Memory.** The room that is left is spread over the rest of the snapshot. Whatever the
//!   transfer retains is charged, so the room lasts until the end. A small write can copy a large
//!   chunk, so credit is converted to bytes of writes at the price that they have had so far.
//! - **Bandwidth.** While changes are being sent, new ones may take half of what the receiver
//!   reads, so it catches up.

use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::node::shared::status::transfers::Transfer;
use crate::numbers::Millis;
use crate::raft::Allowance;

/// Writers get this share of the room in advance, as a divisor, so that a burst need not wait.
const ADVANCE_SHARE: usize = 4;

/// One tick may spend this share of the memory credit, since copies are only reported afterwards.
const TICK_SHARE: isize = 4;

/// The price starts as if the first number of bytes had caused copies of the second.
const PRIOR: (usize, usize) = (8 << 10, 1 << 20);

/// Small batches get this share of the earnings even while there is debt.
const SMALL_SHARE: usize = 4;

/// If a large batch has taken all the room, they earn from this much of the headroom instead.
const RESERVE_BYTES: usize = 16 << 20;

/// The most bandwidth credit that writers can save up.
const BURST_BYTES: isize = 8 << 20;

/// A receiver with a smaller backlog has caught up.
pub(super) const CAUGHT_UP_BYTES: usize = 256 << 10;

/// A receiver is stuck if it takes longer than this for that many bytes.
pub(super) const STUCK_MS: Millis = 2000;
const STUCK_BYTES: usize = 2 * SNAPSHOT_PIECE_BYTES;

/// A large item gets more time, at this rate.
const ITEM_BYTES_PER_MS: usize = 2000;

/// The node's memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Memory {
    /// What transfers should take at most, in addition to what they have.
    pub(crate) room: usize,
    /// What a batch that overdraws its credit can safely take.
    pub(crate) headroom: usize,
    /// What a transfer may retain under any pressure.
    pub(crate) floor: usize,
}

impl Memory {
    pub(crate) fn room_for(self, transfer: &Transfer) -> usize {
        let guaranteed = self.floor.saturating_sub(transfer.backlog + transfer.copies);
        self.room.max(guaranteed).min(transfer.room)
    }
}

#[derive(Default)]
pub(super) struct Pacer {
    last: Option<Transfer>,
    memory_credit: isize,
    bandwidth_credit: isize,
    /// How much the backlog and the copies have grown in all.
    written: usize,
    copied: usize,
    /// The receiver's position when it last made real progress, and the time since.
    milestone: usize,
    idle_ms: Millis,
}

impl Pacer {
    /// What writers may append in the next tick. `None` if the receiver is stuck, since they would
    /// starve.
    pub(crate) fn tick(
        &mut self,
        now: Transfer,
        memory: Memory,
        step_ms: Millis,
    ) -> Option<Allowance> {
        let room = memory.room_for(&now);
        // A transfer that goes backwards is a new one.
        let last = self.last.filter(|it| it.delivered <= now.delivered).unwrap_or_else(|| {
            let memory_credit = (room / ADVANCE_SHARE) as isize;
            *self = Self { memory_credit, bandwidth_credit: BURST_BYTES, ..Self::default() };
            now
        });
        self.last = Some(now);
        let delivered = now.delivered - last.delivered;
        let earned = |bytes: usize| match now.left {
            0 => bytes,
            left => (bytes as u128 * delivered as u128 / (left + delivered) as u128) as usize,
        };
        let growth = (now.backlog + now.copies) as isize - (last.backlog + last.copies) as isize;
        let credit = (self.memory_credit - growth).min(room as isize);
        self.memory_credit = credit + earned((room as isize - credit) as usize) as isize;
        let reserve = memory.headroom.min(RESERVE_BYTES);
        let mut earnings =
            earned(room).max(reserve * delivered / (now.delivered + now.left).max(1));
        self.written += now.backlog.saturating_sub(last.backlog);
        self.copied += now.copies.saturating_sub(last.copies);
        let price = match now.left {
            0 => 1,
            _ => 1 + (self.copied + PRIOR.1) / (self.written + PRIOR.0),
        };
        let mut credit =
            (self.memory_credit.max(0) / TICK_SHARE + price as isize - 1) / price as isize;

        if let Some(changes) = now.changes {
            let added = changes as isize - last.changes.unwrap_or(changes) as isize;
            self.bandwidth_credit = (self.bandwidth_credit + delivered as isize / 2 - added)
                .clamp(CAUGHT_UP_BYTES as isize - now.backlog as isize, BURST_BYTES);
            (credit, earnings) = (credit.min(self.bandwidth_credit), earnings.min(delivered / 2));
        }
        if self.is_stuck(&now, step_ms) {
            // If it recovers, pacing resumes with the room that is left then.
            (self.memory_credit, self.bandwidth_credit) = (0, 0);
            return None;
        }
        // Small writes can cause large copies.
        let are_copies_few = now.copies < room.max(reserve) / SMALL_SHARE;
        Some(Allowance {
            bytes: credit.max(0) as usize,
            small_bytes: if are_copies_few { (earnings / SMALL_SHARE).div_ceil(price) } else { 0 },
            bytes_max: (memory.headroom - reserve / SMALL_SHARE).max(room),
        })
    }

    /// Restarts the timeout, because the receiver was not to blame.
    pub(crate) fn excuse(&mut self) {
        self.idle_ms = 0;
    }

    fn is_stuck(&mut self, now: &Transfer, step_ms: Millis) -> bool {
        self.idle_ms += step_ms;
        if now.delivered >= self.milestone + STUCK_BYTES || now.left + now.backlog == 0 {
            (self.milestone, self.idle_ms) = (now.delivered, 0);
        }
        self.idle_ms > STUCK_MS + (now.next_item / ITEM_BYTES_PER_MS) as Millis
    }
}
