//! The three roles, and the cores that run them. No role imports another: they send each other
//! work through mailboxes, and publish their status in shared atomics.

pub mod apply;
pub(crate) mod cores;
pub(crate) mod net;
pub(crate) mod raft;
