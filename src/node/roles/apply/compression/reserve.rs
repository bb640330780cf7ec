//! Slows the writers of a store before the leader's report that it is behind can arrive.
//!
//! That report takes a round trip through the log, in which writers could fill the store with plain
//! values. So each node also counts the leader as behind once the data has taken half of the room
//! that it had when the leader last caught up. The other half, the *reserve*, wears off with time,
//! since the leader reports nothing if it has little to do.

use crate::base::limits::{BATCH_WRITTEN_BYTES_MAX, TICK_MS};
use crate::numbers::Millis;

/// The largest reserve as a share of the limit, as a divisor. The leader compresses nothing while
/// there is more room.
const LIMIT_SHARE: usize = 4;

/// The share that wears off per tick, as a divisor, which halves it in about two seconds.
const WEAR_SHARE: usize = 256;

#[derive(Default)]
pub(super) struct Reserve {
    bytes: usize,
    worn_ms: Millis,
}

impl Reserve {
    /// The next update starts from the room that there is then.
    pub(crate) fn reset(&mut self) {
        self.bytes = 0;
    }

    /// Follows the room of a store with this limit. Returns whether the data is using the reserve.
    pub(crate) fn update(&mut self, room: usize, limit: usize, now_ms: Millis) -> bool {
        let ticks = now_ms.saturating_sub(self.worn_ms) / TICK_MS;
        self.worn_ms += ticks * TICK_MS;
        let wear =
            (self.bytes.max(BATCH_WRITTEN_BYTES_MAX) / WEAR_SHARE).saturating_mul(ticks as usize);
        self.bytes = self.bytes.saturating_sub(wear).max(room / 2).min(limit / LIMIT_SHARE);
        room < self.bytes
    }
}

#[test]
fn only_fast_growth_into_the_last_quarter_uses_the_reserve() {
    const LIMIT: usize = 32 << 20;
    let mut reserve = Reserve::default();
    let mut uses = |megabytes: usize, now_ms| reserve.update(megabytes << 20, LIMIT, now_ms);
    assert_eq!([32, 8, 7, 9, 7].map(|it| uses(it, 0)), [false, false, true, false, true]);
    assert_eq!([100, 1000].map(|now_ms| uses(7, now_ms)), [true, false]);
    assert!((1..7).rev().all(|it| !uses(it, 20_000 - 2000 * it as Millis)), "slow growth");
    assert!(uses(0, 18_000));
    reserve.reset();
    assert!(!reserve.update(0, LIMIT, 18_000));
}
