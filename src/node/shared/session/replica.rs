//! The state of a client that is, or is about to become, a Redis replica of this node.

use super::Session;
use crate::node::shared::mail::payloads::transfer::Request;

/// The state of a client that has sent REPLCONF, SYNC or PSYNC.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replica {
    pub(crate) request: Request,
    /// Replication has started: the apply role has the request.
    pub(crate) is_fed: bool,
    /// Bytes of replication data queued since the output buffer was last empty.
    pub(crate) queued_bytes: usize,
    /// An acknowledged offset that has not been reported to the apply role yet.
    pub(crate) reached: Option<u64>,
}

impl Session {
    pub(crate) fn is_replica(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.is_fed)
    }
}
