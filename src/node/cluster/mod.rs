//! How a node creates, joins, recovers and leaves its cluster.

pub mod bootstrap;
pub mod lifecycle;
pub mod recovery;
pub mod snapshots;
