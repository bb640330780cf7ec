//! Decides which batches fit into the caller's limit on writes.

use crate::base::limits::{BATCH_WRITTEN_BYTES_MAX, PRE_REPLICATION_BYTES_MIN};
use crate::raft::types::{MemberId, Stream};

/// No batch of small requests is larger.
const SMALL_BYTES_MAX: usize = 2 * BATCH_WRITTEN_BYTES_MAX;

/// What the leader may append until it gets the next allowance. Batches cannot be split, so they
/// may overdraw it. The caller accounts for that debt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Allowance {
    pub(crate) bytes: usize,
    /// For small batches only, so that they need not wait until a large one has been paid off.
    pub(crate) small_bytes: usize,
    /// The other batches never total more than this, even by overdrawing.
    pub(crate) bytes_max: usize,
}

impl Allowance {
    /// The allowance that satisfies both.
    pub(crate) fn min(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.min(other.bytes),
            small_bytes: (self.small_bytes.max(self.bytes)).min(other.small_bytes.max(other.bytes)),
            bytes_max: self.bytes_max.min(other.bytes_max),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Limiter {
    left: Allowance,
    /// How far small batches have overdrawn their part.
    small_debt: usize,
    /// Each proposal queue may overdraw once until the debt is paid, so none starves behind
    /// another. Pre-replicated batches have a turn of their own: they have waited at their origin.
    overdrawn: Vec<((MemberId, Stream), bool)>,
}

impl Limiter {
    pub(crate) fn renew(&mut self, allowance: Allowance) {
        self.left = allowance;
        if allowance.bytes > 0 {
            self.overdrawn.clear();
            (self.left.small_bytes, self.small_debt) = (0, 0);
        } else {
            self.left.small_bytes = allowance.small_bytes.saturating_sub(self.small_debt);
            self.small_debt = self.small_debt.saturating_sub(allowance.small_bytes);
        }
    }

    pub(crate) fn is_overdrawn(&self) -> bool {
        !self.overdrawn.is_empty()
    }

    /// Charges a batch if it may be appended now, and returns whether it may.
    #[cold]
    pub(crate) fn admit(&mut self, queue: (MemberId, Stream), bytes: usize) -> bool {
        let (left, is_small) = (&mut self.left, bytes <= SMALL_BYTES_MAX);
        if is_small && left.small_bytes > 0 {
            self.small_debt = bytes.saturating_sub(left.small_bytes);
            left.small_bytes = left.small_bytes.saturating_sub(bytes);
            return true;
        }
        let turn = (queue, bytes >= PRE_REPLICATION_BYTES_MIN);
        if !is_small && bytes > left.bytes_max || self.overdrawn.contains(&turn) {
            return false;
        }
        self.overdrawn.extend((bytes >= left.bytes).then_some(turn));
        left.bytes = left.bytes.saturating_sub(bytes);
        left.bytes_max = left.bytes_max.saturating_sub(bytes);
        true
    }
}
