//! A deadline as it is stored: its time, and whether it was given as a Unix time.

use super::skew::Skew;
use crate::numbers::Millis;

/// No deadline needs this bit, since replies have signed integers.
const ABSOLUTE: u64 = 1 << 63;

/// The default is no deadline. Below level 9, none is absolute, so the bits are those of the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct StoredDeadline(u64);

impl StoredDeadline {
    pub const NONE: Self = Self(0);

    /// An `at_ms` of 0 means no deadline.
    #[inline(always)]
    pub fn new(at_ms: Millis, is_absolute: bool) -> Self {
        Self(at_ms.min(!ABSOLUTE) | if is_absolute && at_ms != 0 { ABSOLUTE } else { 0 })
    }

    /// The inverse of [`StoredDeadline::bits`].
    #[inline]
    pub(crate) fn from_bits(bits: u64) -> Self {
        Self::new(bits & !ABSOLUTE, bits & ABSOLUTE != 0)
    }

    /// The form in snapshots and migrations.
    #[inline]
    pub(crate) fn bits(self) -> u64 {
        self.0
    }

    /// The Unix time, or 0.
    #[inline(always)]
    pub fn ms(self) -> Millis {
        self.0 & !ABSOLUTE
    }

    #[inline(always)]
    pub(crate) fn is_absolute(self) -> bool {
        self.0 & ABSOLUTE != 0
    }

    /// An absolute deadline keeps its time when the cluster clock steps, and a TTL its length.
    #[inline]
    pub(crate) fn after(self, step: Skew) -> Self {
        if self.is_absolute() { self } else { Self(step.translate(self.0)) }
    }
}
