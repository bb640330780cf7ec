//! The data of a slot migration. [`crate::shard`] decides when it starts and who owns the slots.
//!
//! The [`Sender`] on the source's leader iterates over a snapshot of the slots' keys, and records
//! their [effects](super::effects). A key that changes before the iterator has reached it is
//! preserved, and sent at once. Its effects can then follow, so they need not wait for the end of
//! the snapshot, and the source buffers only what the target has not caught up with.
//!
//! The target applies this stream in units (`receiver`), each a command of its log. Everything that
//! it has received is in its keyspace, even the first parts of a large value, so its own snapshots
//! and leader changes need nothing special. `payload` has the format.
//!
//! The records of locks follow the keys, and are sent again when they change. So the handover waits
//! only for the last changes.
//!
//! # Clocks
//! Deadlines are absolute, and the sender translates them if the target's clock differs. The target
//! must not remove a key whose deadline is extended by a unit in flight, or that the source has not
//! reported as expired. So each unit says up to which time keys may expire. Reads hide the target's
//! own keys on time regardless. A lock also comes with the rest of its lease, which needs no
//! comparison of clocks, and the highest fencing token moves too.

pub(in crate::engine) mod payload;
mod sender;

pub(crate) use sender::{Failure, Sender};

/// Part of every reason for a failure that is due to the target's memory. Tools match on it.
pub(in crate::engine) const LACKS_MEMORY: &str = "the target shard lacks the memory";
