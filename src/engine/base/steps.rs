//! The steps of the cluster clock, which is the log clock plus their sum.
//!
//! The log clock never jumps, and dates entries. The engine sees only the cluster clock, so every
//! time in it is a Unix time, and none is converted for clients, backups or replicas.

use rkyv::{Archive, Deserialize, Serialize};

use super::skew::Skew;
use crate::numbers::Millis;

/// Above any real time or sum of steps. It leaves room to add them.
const MILLIS_MAX: Millis = 1 << 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Back,
}

/// All 0 below level 9. Snapshots hold this type, so changing its layout needs a level.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Steps {
    /// The totals in each direction, because an announced number can only grow.
    forward_ms: Millis,
    back_ms: Millis,
    /// See [`Steps::backup_clock_ms`].
    backup_base_ms: Millis,
}

impl Steps {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.forward_ms.max(self.back_ms).max(self.backup_base_ms) <= MILLIS_MAX
    }

    /// Records the new total of one direction at `log_ms`, and returns the step.
    pub(crate) fn add(&mut self, direction: Direction, total_ms: Millis, log_ms: Millis) -> Skew {
        let old_ms = self.offset_ms();
        self.set_backup_clock(self.backup_clock_ms(log_ms), log_ms);
        match direction {
            Direction::Forward => self.forward_ms = total_ms.min(MILLIS_MAX),
            Direction::Back => self.back_ms = total_ms.min(MILLIS_MAX),
        }
        Skew(self.offset_ms() - old_ms)
    }

    /// The sum of all steps.
    #[inline]
    pub(crate) fn offset_ms(&self) -> i64 {
        self.forward_ms as i64 - self.back_ms as i64
    }

    #[inline]
    pub(crate) fn cluster_time(&self, log_ms: Millis) -> Millis {
        log_ms.saturating_add_signed(self.offset_ms())
    }

    #[inline]
    pub(crate) fn log_time(&self, cluster_ms: Millis) -> Millis {
        cluster_ms.saturating_add_signed(-self.offset_ms())
    }

    /// The clock that dates backups. A cold start loads the latest, so it must never go back. After
    /// a step back, or a migration from a shard with later dates, it runs at half speed until the
    /// cluster clock has caught up.
    pub(crate) fn backup_clock_ms(&self, log_ms: Millis) -> Millis {
        self.cluster_time(log_ms).max(self.backup_base_ms + log_ms / 2)
    }

    /// Precondition: that does not set it back.
    pub(crate) fn set_backup_clock(&mut self, backup_ms: Millis, log_ms: Millis) {
        self.backup_base_ms = backup_ms.saturating_sub(log_ms / 2).min(MILLIS_MAX);
    }
}

#[test]
fn the_clock_of_backups_never_goes_back_and_catches_up() {
    let mut steps = Steps::default();
    assert_eq!(steps.add(Direction::Back, 600, 10_000), Skew(-600));
    let times = [10_000, 10_600, 11_200, 12_000].map(|log_ms| steps.backup_clock_ms(log_ms));
    assert_eq!(times, [10_000, 10_300, 10_600, 11_400]);
    assert_eq!(steps.add(Direction::Forward, 1000, 12_000), Skew(1000));
    assert_eq!(steps.add(Direction::Back, 700, 12_000), Skew(-100));
    assert_eq!((steps.cluster_time(12_000), steps.backup_clock_ms(12_000)), (12_300, 12_400));
}
