//! Snapshot transfer between nodes, on the sending and on the receiving side. [`crate::snapshot`]
//! defines the format.

pub mod incoming;
pub mod outgoing;
