//! The lease messages. They are sent as `ReadIndexRequest` and `ReadIndexResponse` with a tag in
//! the top two bits of the id, because the message types are part of the stable API. The ids of
//! ordinary reads count up from 1 and never reach those bits.
//!
//! Below the tag are the time of the request on the holder's clock, and the duration of a grant.
//! A later request thus has a higher id, as read rounds expect.

use crate::raft::types::Millis;

pub(super) const DURATION_BITS: u32 = 20;
const TAG_SHIFT: u32 = 62;

const START: u64 = 1;
const END: u64 = 2;

/// From a holder to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Asks for a lease that starts at `asked_ms`.
    Acquire { asked_ms: Millis },
    /// The sender will not use any lease that it asked for up to `asked_ms`.
    Release { asked_ms: Millis },
}

/// From the leader to a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Grant {
        asked_ms: Millis,
        duration_ms: Millis,
    },
    /// Asks for a release.
    Recall,
}

pub(in crate::raft) fn is_lease_id(id: u64) -> bool {
    id >> TAG_SHIFT != 0
}

fn pack(tag: u64, asked_ms: Millis, duration_ms: Millis) -> u64 {
    tag << TAG_SHIFT | asked_ms << DURATION_BITS | duration_ms
}

fn unpack(id: u64) -> (u64, Millis, Millis) {
    let fields = id & ((1 << TAG_SHIFT) - 1);
    (id >> TAG_SHIFT, fields >> DURATION_BITS, fields & ((1 << DURATION_BITS) - 1))
}

impl Request {
    pub(super) fn to_id(self) -> u64 {
        match self {
            Self::Acquire { asked_ms } => pack(START, asked_ms, 0),
            Self::Release { asked_ms } => pack(END, asked_ms, 0),
        }
    }

    pub(super) fn from_id(id: u64) -> Option<Self> {
        match unpack(id) {
            (START, asked_ms, 0) => Some(Self::Acquire { asked_ms }),
            (END, asked_ms, 0) => Some(Self::Release { asked_ms }),
            _ => None,
        }
    }
}

impl Response {
    pub(super) fn to_id(self) -> u64 {
        match self {
            Self::Grant { asked_ms, duration_ms } => pack(START, asked_ms, duration_ms),
            Self::Recall => pack(END, 0, 0),
        }
    }

    pub(super) fn from_id(id: u64) -> Option<Self> {
        match unpack(id) {
            (START, asked_ms, duration_ms) => Some(Self::Grant { asked_ms, duration_ms }),
            (END, 0, 0) => Some(Self::Recall),
            _ => None,
        }
    }
}
