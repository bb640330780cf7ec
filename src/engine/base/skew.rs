//! Translates deadlines to another clock: that of another shard, or this one after a step.

use super::deadline::StoredDeadline;
use crate::numbers::Millis;

/// A deadline from here on, in the year 3084, stands for "never" and is left as it is. So no
/// translated deadline exceeds what its type can store.
const DISTANT_MS: Millis = 1 << 45;

/// By how many milliseconds the other clock is ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skew(pub(crate) i64);

impl Skew {
    /// 0 means no deadline.
    #[inline]
    pub(crate) fn translate(self, at_ms: Millis) -> Millis {
        match at_ms {
            1..DISTANT_MS => at_ms.saturating_add_signed(self.0).clamp(1, DISTANT_MS),
            _ => at_ms,
        }
    }
}

/// The clock of whoever receives deadlines. With the default, they stay as they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TargetClock {
    pub(crate) skew: Skew,
    /// The receiver is below level 9, so every deadline becomes a TTL.
    pub(crate) has_only_ttls: bool,
}

impl TargetClock {
    /// As at a step, an absolute deadline keeps its time, and a TTL its length.
    #[inline]
    pub(crate) fn deadline(self, deadline: StoredDeadline) -> StoredDeadline {
        let is_absolute = deadline.is_absolute() && !self.has_only_ttls;
        StoredDeadline::new(deadline.ms(), is_absolute).after(self.skew)
    }

    /// The earliest time that a deadline at `at_ms` can have at the receiver.
    pub(crate) fn earliest(self, at_ms: Millis) -> Millis {
        self.deadline(StoredDeadline::new(at_ms, true)).ms().min(self.skew.translate(at_ms))
    }
}
