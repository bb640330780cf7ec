//! Bounds the memory that clients' input and output take.

pub(super) mod attachments;
pub(super) mod buffers;
pub(super) mod credit;
pub(super) mod express;
pub(super) mod fan_out;
pub(super) mod parked_reads;
pub(super) mod pool;
pub(super) mod push_credit;
pub(super) mod read_ahead;
pub(super) mod room;
