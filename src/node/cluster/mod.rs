//! How a node creates, joins, recovers and leaves its cluster.

pub(crate) mod bootstrap;
pub(crate) mod lifecycle;
pub(crate) mod recovery;
pub(crate) mod snapshots;
