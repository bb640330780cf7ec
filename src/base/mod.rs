//! Small building blocks that know nothing of commands, consensus or nodes.

pub(crate) mod address;
pub mod attachment;
pub mod calendar;
pub(crate) mod error_code;
pub(crate) mod glob;
pub(crate) mod hashing;
pub mod limits;
pub(crate) mod printable;
pub mod random;
pub mod resp;
pub(crate) mod shared_bytes;
