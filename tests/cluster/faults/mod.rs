//! Crashed, slow and unreachable nodes, one kind of fault at a time.

mod busy;
mod crashes;
pub mod failover;
mod hostile;
mod majority;
pub mod partitions;
mod recovery;
mod slow_members;
mod stale_dns;
