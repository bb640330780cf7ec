//! How a node without a cluster bootstraps or joins one.

pub mod discovery;
pub mod inbound_peers;
pub mod join;
pub mod search;
