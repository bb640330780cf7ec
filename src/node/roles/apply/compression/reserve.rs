//! The leader's choice of the *reserve*: the room that must stay free until more is compressed.
//!
//! It is replicated, and writes that add data wait on every node while the room is smaller. So they
//! stop without a message from the leader, and resume as fast as compression makes room. Each sweep
//! ends with a new reserve: half of the room that there would be without the values that are still
//! plain. It reaches 0 only once all values have been tried, and writes are then refused as usual.

use crate::engine::types::string::compression::LENGTHS;

/// With as much again beyond the limit, this holds one of the longest values from each of three
/// nodes, which may be in flight when the reserve is reached.
const IN_FLIGHT_BYTES: usize = 2 * *LENGTHS.end();

/// The largest reserve as a share of the limit, as a divisor. Sweeps start at twice as much room.
pub(super) const LIMIT_SHARE: usize = 8;

/// What the reserve protects.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    #[default]
    None,
    /// A cache that has begun to evict gains nothing from waiting.
    Cache,
    Store,
    /// A store that has room again once a voter has defragmented.
    FragmentedStore,
    /// An import may be only this far ahead, since it has no memory to spare for holes.
    Import(usize),
}

#[derive(Clone, Copy, Default)]
pub(super) struct Terms {
    pub(crate) purpose: Purpose,
    /// Less than this does not pay for a sweep.
    pub(crate) bytes_min: usize,
    pub(crate) bytes_max: usize,
}

#[derive(Default)]
pub(super) struct Reserve {
    bytes: usize,
    terms: Terms,
    room: usize,
    /// The room that has been taken since the last sweep began.
    unswept: usize,
}

impl Reserve {
    /// A new leader does not know what is still plain.
    pub(crate) fn inherit(bytes: usize) -> Self {
        Self { bytes, unswept: bytes, ..Self::default() }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_reached(&self) -> bool {
        self.room < self.bytes
    }

    pub(crate) fn awaits_sweep(&self) -> bool {
        self.is_reached() && self.unswept > 0
    }

    /// `growth` is that of the data, which takes no room while a crowded voter leaves none.
    pub(crate) fn follow_room(&mut self, room: usize, growth: usize) {
        self.unswept = self.unswept.saturating_add(self.room.saturating_sub(room).max(growth));
        self.room = room;
    }

    /// Makes the changes that cannot wait for the end of a sweep.
    pub(crate) fn update(&mut self, terms: Terms, is_sweeping: bool) {
        self.terms = terms;
        let wanted = self.wanted();
        let is_swept = !is_sweeping && self.unswept == 0;
        if wanted / 2 > self.bytes || is_swept && wanted < self.bytes {
            self.bytes = wanted;
        }
        self.bytes = self.bytes.min(self.bytes_max());
    }

    pub(crate) fn on_sweep_begun(&mut self) {
        self.unswept = 0;
    }

    pub(crate) fn on_sweep_ended(&mut self) {
        self.bytes = self.wanted();
    }

    fn bytes_max(&self) -> usize {
        let Terms { purpose, bytes_max, .. } = self.terms;
        match purpose {
            Purpose::None => 0,
            Purpose::Cache if self.room == 0 || self.bytes == 0 && self.room < bytes_max => 0,
            Purpose::Import(_) => usize::MAX,
            _ => bytes_max,
        }
    }

    fn wanted(&self) -> usize {
        let Terms { purpose, bytes_min, .. } = self.terms;
        let whole = self.room.saturating_add(self.unswept);
        let bytes = match purpose {
            Purpose::Import(ahead) => whole.saturating_sub(ahead),
            Purpose::FragmentedStore => (whole / 2).min(self.room).max(bytes_min),
            _ if whole < bytes_min => 0,
            // Far more than the room would stop writers although compression is making room.
            _ => (whole / 2).min(self.room.max(IN_FLIGHT_BYTES)).max(bytes_min / 2),
        };
        bytes.min(self.bytes_max())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    fn terms(purpose: Purpose) -> Terms {
        Terms { purpose, bytes_min: 1000, bytes_max: LIMIT / LIMIT_SHARE }
    }

    /// The writer is infinitely fast. Each step of a sweep compresses one value.
    #[test]
    fn a_store_refuses_writes_only_when_nothing_is_plain() {
        for (plain, stored) in [(100, 100), (100, 33), (100, 5), (300_000, 10_000)] {
            let mut reserve = Reserve::default();
            let (mut used, mut unswept, mut left, mut sweeps) = (0, 0, 0, 0);
            loop {
                reserve.follow_room(LIMIT.saturating_sub(used), 0);
                reserve.update(terms(Purpose::Store), left > 0);
                if !reserve.is_reached() && used > LIMIT {
                    break;
                } else if !reserve.is_reached() {
                    (used, unswept) = (used + plain, unswept + 1);
                } else if left == 0 {
                    assert!(reserve.awaits_sweep());
                    reserve.on_sweep_begun();
                    (left, unswept, sweeps) = (unswept + 1, 0, sweeps + 1);
                } else {
                    left -= 1;
                    match left {
                        0 => reserve.on_sweep_ended(),
                        _ => used -= plain - stored,
                    }
                }
            }
            assert!((left + unswept) * plain <= 2000, "{plain} to {stored}: {left}, {unswept}");
            assert!(sweeps < 20 * plain / stored, "{plain} to {stored}: {sweeps} sweeps");
        }
    }

    #[test]
    fn only_a_store_without_room_waits_and_only_while_there_is_something_to_gain() {
        for (purpose, before, after) in [
            (Purpose::None, false, false),
            (Purpose::Cache, false, false),
            (Purpose::Store, true, false),
            (Purpose::FragmentedStore, true, true),
        ] {
            let mut reserve = Reserve::inherit(LIMIT / LIMIT_SHARE);
            reserve.update(terms(purpose), false);
            assert_eq!(reserve.is_reached(), before);
            reserve.on_sweep_begun();
            reserve.on_sweep_ended();
            assert_eq!((reserve.is_reached(), reserve.awaits_sweep()), (after, false));
            reserve.update(terms(Purpose::Store), false);
            assert_eq!(reserve.bytes(), 0);
        }
    }

    #[test]
    fn a_sweep_that_ends_without_room_leaves_a_reserve_for_the_writes_in_flight() {
        for (room, expected) in [(1 << 20, IN_FLIGHT_BYTES), (20 << 20, 20 << 20)] {
            let mut reserve = Reserve::default();
            reserve.follow_room(room, 100 << 20);
            reserve.update(Terms { bytes_max: 50 << 20, ..terms(Purpose::Store) }, true);
            reserve.on_sweep_ended();
            assert_eq!(reserve.bytes(), expected);
        }
    }

    #[test]
    fn growth_without_room_makes_writers_wait() {
        let mut reserve = Reserve::default();
        for (growth, waits) in [(0, false), (500, false), (500, true)] {
            reserve.follow_room(0, growth);
            reserve.update(terms(Purpose::Store), false);
            assert_eq!(reserve.awaits_sweep(), waits);
        }
    }

    #[test]
    fn an_evicting_cache_has_no_reserve_until_it_has_room_again() {
        let mut reserve = Reserve::default();
        let has_reserve = [LIMIT, 5000, 0, 5000, LIMIT / 4].map(|room| {
            reserve.follow_room(room, 0);
            reserve.update(terms(Purpose::Cache), false);
            reserve.bytes() > 0
        });
        assert_eq!(has_reserve, [true, true, false, false, true]);
    }
}
