//! Bounds the memory that clients' input and output take.

pub(super) mod attachments;
pub(super) mod buffers;
pub(super) mod fan_out;
pub(super) mod grants;
pub(super) mod pool;
pub(super) mod read_ahead;
pub(super) mod room;
pub(super) mod sealing;
pub(super) mod window;
