//! How large the reply to a read may be while earlier replies are unread.
//!
//! The apply role *parks* a read whose reply is larger: it drops the reply, and returns the read to
//! its net role, which resubmits it with a [`Grant`] when there is room. Both go by [`ReplyRoom`].
//! Each [`Size`] leaves room for the smaller ones, so that those do not queue behind it. Only if
//! medium replies exceed that room and starve a large one do they have to let it go first.

use std::sync::atomic::Ordering::Relaxed;

use super::client_pressure::SMALL_OUTPUT_BYTES;
use super::shared::Shared;
use crate::engine::base::pools::Pool;
use crate::limits::{REPLY_UNCHECKED_BYTES, SHORT_REPLY_BYTES};
use crate::node::memory::{gauge, unchecked_reply_bytes};

/// A socket takes this much at once, so such a reply needs memory only until it is sent.
pub(crate) const SMALL_REPLY_BYTES: usize = 16 << 10;

/// The bound on the small replies that are in flight while the pool has no room.
const SMALL_IN_FLIGHT_BYTES: usize = 1 << 20;

/// The largest medium reply, and the room that large ones leave, as divisors of the pool's size.
const MEDIUM_SHARE: usize = 64;
pub(crate) const SPARED_SHARE: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Small,
    Medium,
    Large,
}

/// Lets a parked read run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// This much is reserved. The read is parked again if its reply has grown far beyond that.
    Reserved(usize),
    /// Waiting cannot help, so the read gets its reply or an error.
    Final,
}

#[derive(Clone, Copy)]
pub(crate) struct ReplyRoom {
    pool_bytes: usize,
    /// What the pool may still take.
    room: usize,
    /// What the process may still allocate for replies.
    free: usize,
    granted: usize,
    /// The replies that are granted or built, and have not reached their connections.
    in_flight: usize,
    /// Those, and all unsent output.
    output: usize,
    is_large_starving: bool,
}

impl ReplyRoom {
    /// `built` is the size of the replies that the caller has not handed over yet.
    pub fn now(Shared { ledger, net, .. }: &Shared, built: usize) -> Self {
        let (pools, granted) = (ledger.pools(), net.pressure.granted_bytes.load(Relaxed));
        let in_flight = built + granted + net.pressure.undelivered_bytes.load(Relaxed);
        Self {
            pool_bytes: pools.size(Pool::Clients) as usize,
            room: ledger.credit().saturating_sub(in_flight),
            free: pools.disconnect_above().saturating_sub(gauge::in_use()) as usize,
            granted,
            in_flight,
            output: in_flight + net.pressure.unsent_bytes.load(Relaxed),
            is_large_starving: net.pressure.starving_reads.load(Relaxed) > 0,
        }
    }

    pub fn size_of(self, bytes: usize) -> Size {
        match bytes {
            ..=SMALL_REPLY_BYTES => Size::Small,
            _ if bytes <= self.pool_bytes / MEDIUM_SHARE => Size::Medium,
            _ => Size::Large,
        }
    }

    /// Whether the clients without a large reply hold more than large replies leave them. `held`
    /// has the memory of each client's output in one of `nets` net roles.
    pub fn is_crowded(self, held: impl Iterator<Item = usize>, nets: usize) -> bool {
        // A buffer can be twice as large as its content.
        let medium = held.filter(|bytes| self.size_of(bytes / 2) != Size::Large);
        medium.sum::<usize>() * nets > self.pool_bytes / SPARED_SHARE
    }

    /// The largest reply that may be built. A large one needs its turn.
    pub fn limit(self, has_turn: bool) -> usize {
        let small = match self.in_flight {
            ..SMALL_IN_FLIGHT_BYTES => SMALL_REPLY_BYTES,
            _ => SHORT_REPLY_BYTES,
        };
        let large = match has_turn {
            // One reply at a time may exceed the pool.
            true if self.output < self.room.min(self.pool_bytes / 2) => usize::MAX,
            true => self.room.saturating_sub(self.pool_bytes / SPARED_SHARE),
            false => 0,
        };
        let medium = if self.is_large_starving { 0 } else { self.pool_bytes / MEDIUM_SHARE };
        small.max(medium.min(self.room)).max(large)
    }

    /// Decides on the first parked read of its size. Returns `None` if it must keep waiting. An
    /// urgent one may exceed the pool, which cannot drain before it has run.
    pub fn grant(self, bytes: usize, is_urgent: bool) -> Option<Grant> {
        // A buffer is copied as it grows, and keeps a margin.
        let peak = (bytes + REPLY_UNCHECKED_BYTES) / 4 * 5 + bytes;
        let can_build = bytes < unchecked_reply_bytes() || peak + self.granted <= self.free;
        if can_build && (is_urgent || bytes <= self.limit(self.size_of(bytes) == Size::Large)) {
            return Some(Grant::Reserved(bytes));
        }
        let free_max = self.free.saturating_add(self.output);
        let is_futile = self.output < SMALL_OUTPUT_BYTES
            || bytes > free_max
            || !can_build && peak > free_max && self.output < self.pool_bytes / 2;
        (is_futile && self.granted == 0).then_some(Grant::Final)
    }
}

#[test]
fn a_read_waits_only_if_its_size_has_no_room_and_draining_would_make_some() {
    const MB: usize = 1 << 20;
    let with = |room, output| ReplyRoom {
        pool_bytes: 16 * MB,
        room: room * MB,
        free: (room + 36) * MB,
        granted: 0,
        in_flight: 0,
        output: output * MB,
        is_large_starving: false,
    };
    let served =
        |it: ReplyRoom| [1000, 100_000, MB, 30 * MB].map(|len| it.grant(len, false).is_some());
    assert_eq!(served(with(40, 4)), [true; 4]);
    assert_eq!(served(with(10, 34)), [true, true, true, false]);
    assert_eq!(served(with(4, 40)), [true, true, false, false]);
    assert_eq!(served(with(0, 44)), [true, false, false, false]);
    assert_eq!(served(with(0, 0)), [true; 4], "the pool is full of something else");
    assert_eq!(with(4, 40).grant(500 * MB, false), Some(Grant::Final));
    assert_eq!([MB, 30 * MB].map(|len| with(0, 44).grant(len, true).is_some()), [true, false]);
    assert_eq!(with(40, 4).limit(false), MB / 4, "another large reply is first in line");
    let starving = ReplyRoom { is_large_starving: true, ..with(10, 34) };
    assert_eq!(served(starving), [true, false, true, false]);
    let is_crowded = |bytes, count| starving.is_crowded(std::iter::repeat_n(bytes, count), 1);
    assert!(is_crowded(200_000, 100) && !is_crowded(200_000, 10) && !is_crowded(MB, 100));
}
