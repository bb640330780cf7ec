//! Limits a flow of writes to a *window* of bytes in flight, and to a *quota* of bytes per tick.

use crate::base::limits::{BATCH_WRITTEN_BYTES_MAX, TICK_MS};
use crate::numbers::Millis;

/// The smallest window. One eviction entry frees several times as much, even with tiny keys.
pub(super) const WINDOW_BYTES_MIN: u64 = BATCH_WRITTEN_BYTES_MAX as u64;

/// The quota as a share of the free memory, as a divisor. If nothing is freed that the writes can
/// reuse, they halve the free memory in about two seconds.
pub(super) const QUOTA_SHARE: u64 = 256;

/// A large write overdraws the quota. The next one waits for at most `TICKS_MAX` ticks.
#[derive(Default)]
pub(super) struct Limiter<const TICKS_MAX: u64> {
    /// `None` if the writes are not limited at all.
    pub(crate) window: Option<u64>,
    quota: Option<Quota>,
}

#[derive(Clone, Copy)]
struct Quota {
    /// The total of written bytes at which the quota is used up.
    end_bytes: u64,
    renewed_ms: Millis,
}

impl<const TICKS_MAX: u64> Limiter<TICKS_MAX> {
    #[inline]
    pub(crate) fn end_quota(&mut self) {
        self.quota = None;
    }

    pub(crate) fn has_quota(&self) -> bool {
        self.quota.is_some()
    }

    /// Holds all writes until the quota is renewed.
    pub(crate) fn use_up_quota(&mut self) {
        self.quota = Some(Quota { end_bytes: 0, renewed_ms: 0 });
    }

    /// Starts the quota, or adds `bytes` for each tick that has passed. It cannot be saved up.
    /// `written` is the total of the flow so far.
    pub(crate) fn renew_quota(&mut self, bytes: u64, written: u64, now_ms: Millis) {
        let full = Quota { end_bytes: written + bytes, renewed_ms: now_ms };
        let quota = self.quota.get_or_insert(full);
        let ticks = now_ms.saturating_sub(quota.renewed_ms) / TICK_MS;
        if ticks > 0 {
            let debt = written.saturating_sub(quota.end_bytes).min((TICKS_MAX - 1) * bytes);
            let end_bytes = (written - debt).saturating_add(ticks.saturating_mul(bytes));
            quota.end_bytes = end_bytes.min(full.end_bytes);
            quota.renewed_ms += ticks * TICK_MS;
        }
    }

    /// Whether a write would have to wait. `flow` returns the bytes in flight, and the total.
    #[inline]
    pub(crate) fn is_exhausted(&self, flow: impl FnOnce() -> (u64, u64)) -> bool {
        self.window.is_some_and(|window| {
            let (in_flight, written) = flow();
            in_flight >= window || self.quota.is_some_and(|it| written >= it.end_bytes)
        })
    }
}

#[test]
fn a_large_write_delays_the_next_by_its_size_up_to_the_limit() {
    for (written, expected) in [(99, 0), (100, 1), (250, 2), (1 << 30, 4)] {
        let mut limiter = Limiter::<4> { window: Some(1), ..Limiter::default() };
        // Idle ticks give no credit.
        [0, 10 * TICK_MS].into_iter().for_each(|now_ms| limiter.renew_quota(100, 0, now_ms));
        let waited = (0..9).find(|ticks| {
            limiter.renew_quota(100, written, (10 + ticks) * TICK_MS);
            !limiter.is_exhausted(|| (0, written))
        });
        assert_eq!(waited, Some(expected), "{written}");
    }
}
