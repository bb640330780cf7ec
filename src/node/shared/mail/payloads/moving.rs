//! The payload of the message that makes clients reconnect elsewhere before a shutdown.

use std::time::Instant;

use crate::config::HostPort;

/// Asks a net role to notify its clients. It is repeated until they have left.
pub(crate) struct Move {
    /// Identifies this shutdown. A connection pool acts only once on each id.
    pub(crate) id: u64,
    pub(crate) destination: Destination,
    /// When the remaining connections are closed.
    pub(crate) deadline: Instant,
    /// Receives the number of clients that are worth waiting for.
    pub(crate) remaining: flume::Sender<usize>,
}

/// Where a stopping node can send its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// To the address that each client was configured with, which should be a load balancer's.
    Configured,
    Fixed(HostPort),
    /// To one of the other nodes.
    Nodes {
        others: Vec<HostPort>,
        /// The port that this node advertises, and the listening port behind it.
        advertised_port: u16,
        local_port: u16,
    },
}
