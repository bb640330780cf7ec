//! Translates deadlines to another clock: that of another shard, or this one after a step.

use super::deadline::StoredDeadline;
use crate::numbers::Millis;

/// A deadline from here on, in the year 3084, stands for "never" and is left as it is. So no
/// translated deadline exceeds what its type can store.
const DISTANT_MS: Millis = 1 << 45;

/// By how many milliseconds the other clock is ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skew(pub i64);

impl Skew {
    /// 0 means no deadline.
    #[inline]
    pub fn translate(self, at_ms: Millis) -> Millis {
        match at_ms {
            1..DISTANT_MS => at_ms.saturating_add_signed(self.0).clamp(1, DISTANT_MS),
            _ => at_ms,
        }
    }
}

/// The clock of whoever receives deadlines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TargetClock {
    /// Deadlines stay as they are.
    #[default]
    Same,
    /// The clock differs, or its shard is below level 9. Every deadline becomes a TTL.
    Skewed(Skew),
}

impl TargetClock {
    #[inline]
    pub fn translate(self, at_ms: Millis) -> Millis {
        match self {
            Self::Same => at_ms,
            Self::Skewed(skew) => skew.translate(at_ms),
        }
    }

    #[inline]
    pub fn deadline(self, deadline: StoredDeadline) -> StoredDeadline {
        match self {
            Self::Same => deadline,
            Self::Skewed(skew) => StoredDeadline::new(skew.translate(deadline.ms()), false),
        }
    }
}
