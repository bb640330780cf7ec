//! What the log says about leases: how long they last, and who may hold one.
//!
//! An announcement is a number that has to increase. Its low bits are the duration, and the others
//! count the announcements.

use super::message::DURATION_BITS;
use crate::raft::types::{Millis, Seq};

/// From here on, an odd count means "the leader only". A lower count never does.
const SCOPED_COUNT_MIN: u64 = 1 << 32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Announcement {
    /// 0 if no lease can exist.
    pub(crate) duration_ms: Millis,
    pub(crate) is_leader_only: bool,
}

impl Announcement {
    pub(crate) fn from_seq(seq: Seq) -> Self {
        Self {
            duration_ms: seq.0 & ((1 << DURATION_BITS) - 1),
            is_leader_only: means_leader_only(seq.0 >> DURATION_BITS),
        }
    }

    pub(crate) fn seq_after(self, last: Seq) -> Seq {
        let least = if self.is_leader_only { SCOPED_COUNT_MIN } else { 0 };
        let count = ((last.0 >> DURATION_BITS) + 1).max(least);
        let count = count + u64::from(means_leader_only(count) != self.is_leader_only);
        Seq(count << DURATION_BITS | self.duration_ms)
    }
}

fn means_leader_only(count: u64) -> bool {
    count >= SCOPED_COUNT_MIN && count % 2 == 1
}

#[test]
fn announcements_increase_and_keep_their_meaning() {
    let mut last = Seq(0);
    for is_leader_only in [false, false, true, true, false, false, true] {
        let announcement = Announcement { duration_ms: 200, is_leader_only };
        let seq = announcement.seq_after(last);
        assert!(seq > last && Announcement::from_seq(seq) == announcement);
        last = seq;
    }
}
