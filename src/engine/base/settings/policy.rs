//! Eviction policies.

/// `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Policy {
    VolatileLru,
    VolatileLfu,
    VolatileRandom,
    VolatileTtl,
    AllkeysLru,
    AllkeysLfu,
    AllkeysRandom,
    #[default]
    Noeviction,
    VolatileAdaptive,
    AllkeysAdaptive,
    VolatileLrm,
    AllkeysLrm,
}

impl Policy {
    const ALL: [Self; 12] = [
        Self::VolatileLru,
        Self::VolatileLfu,
        Self::VolatileRandom,
        Self::VolatileTtl,
        Self::AllkeysLru,
        Self::AllkeysLfu,
        Self::AllkeysRandom,
        Self::Noeviction,
        Self::VolatileAdaptive,
        Self::AllkeysAdaptive,
        Self::VolatileLrm,
        Self::AllkeysLrm,
    ];

    /// Digests use the index, so new policies go at the end.
    pub(crate) const NAMES: &[&str] = &[
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "noeviction",
        "volatile-adaptive",
        "allkeys-adaptive",
        "volatile-lrm",
        "allkeys-lrm",
    ];

    /// Redis's policies in the order of its error message, then Mayfly's.
    pub(super) const NAMES_IN_ERROR: &[&str] = &[
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
        "volatile-lrm",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "allkeys-lrm",
        "noeviction",
        "volatile-adaptive",
        "allkeys-adaptive",
    ];

    /// The policy at this index of [`Policy::NAMES`]. Precondition: the index is valid.
    pub(crate) fn from_place(place: usize) -> Self {
        Self::ALL[place]
    }

    /// Whether only keys with a TTL are evicted.
    pub(crate) fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru
                | Self::VolatileLfu
                | Self::VolatileRandom
                | Self::VolatileTtl
                | Self::VolatileAdaptive
                | Self::VolatileLrm
        )
    }

    /// Whether eviction uses access frequency rather than recency.
    #[inline]
    pub(crate) fn is_lfu(self) -> bool {
        matches!(self, Self::VolatileLfu | Self::AllkeysLfu)
    }

    /// Whether the least recently modified keys are evicted, however often they are read.
    pub(crate) fn is_lrm(self) -> bool {
        matches!(self, Self::VolatileLrm | Self::AllkeysLrm)
    }

    pub(crate) fn is_random(self) -> bool {
        matches!(self, Self::VolatileRandom | Self::AllkeysRandom)
    }

    /// Whether eviction learns from the workload how to weigh recency and frequency.
    pub(crate) fn is_adaptive(self) -> bool {
        matches!(self, Self::VolatileAdaptive | Self::AllkeysAdaptive)
    }

    /// See [`super::SettingValue::substitute`].
    pub(super) fn substitute(self) -> Self {
        match self.is_adaptive() || self.is_lrm() {
            false => self,
            true if self.is_volatile() => Self::VolatileLru,
            true => Self::AllkeysLru,
        }
    }
}
