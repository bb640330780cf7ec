//! Every time on which the handling of memory pressure depends.

use crate::numbers::Millis;

/// The interval of cheap checks: whether memory is needed back, or a held client has hung up.
pub(crate) const CHECK_MS: Millis = 10;

/// The interval of costly work under pressure: a survey of all clients, or a purge.
pub(crate) const SURVEY_MS: Millis = 100;

/// How long freed memory may take to return to the system.
pub(crate) const RELEASE_MS: Millis = 250;

/// The longest round trip over which the receive window of a socket still grows.
pub(crate) const ROUND_TRIP_MS: Millis = 400;

/// The longest wait before a large write is offered again to a member that had no memory for it.
pub(crate) const RETRY_MS_MAX: Millis = 400;

/// A buffer that lasts this long is there to stay, and its client is *slow*. Restrictions are also
/// relaxed at this interval.
pub(crate) const SLOW_MS: Millis = 1000;

/// A client without progress for this long is *stalled*. Any other wait that may be futile ends
/// then too.
pub(crate) const STALL_MS: Millis = 3000;

/// The longest wait for memory that slow clients hold. They are disconnected within this time.
pub(crate) const GIVE_WAY_MS: Millis = STALL_MS + SLOW_MS;

/// How long resident memory is given to follow eviction, which takes defragmentation.
pub(crate) const SETTLE_MS: Millis = 10_000;

/// The longest that a large request waits for eviction, or for one earlier request.
pub(crate) const EVICTION_MS: Millis = 60_000;

/// How long a cache keeps room for another attempt after it has aborted a transfer.
pub(crate) const TRANSFER_RETRY_MS: Millis = 60_000;
