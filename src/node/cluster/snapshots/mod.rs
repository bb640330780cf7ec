//! Snapshot transfer between nodes, on the sending and on the receiving side. [`crate::snapshot`]
//! defines the format.

pub(crate) mod incoming;
pub(crate) mod outgoing;
