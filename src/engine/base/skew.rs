//! Translates deadlines to the log clock of another shard.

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
