//! Bounds the memory that clients' input and output take.
//!
//! The size of a reply is not known in advance. So while output is queued, the apply role runs a
//! read with a bound, and beyond that only counts the bytes. It then returns the read, which is
//! resubmitted when that much is free (`sealing`).
//!
//! Output is queued in buffers that do not double. Unused capacity is not resident, so the ledger
//! would take it for free memory, and thousands of subscribers could fill theirs at once without
//! any allocation that triggers a check. After a disconnect, the pool waits briefly for that memory
//! to return, but not while the process grows: freed blocks may stay resident.

pub(super) mod attachments;
pub(super) mod buffers;
pub(super) mod fan_out;
pub(super) mod grants;
pub(super) mod pool;
pub(super) mod read_ahead;
pub(super) mod request_size;
pub(super) mod room;
pub(super) mod sealing;
pub(super) mod window;
