//! The state of a client that is, or is about to become, a Redis replica of this node.

use super::Session;
use crate::node::runtime::payloads::transfer::Request;

/// The state of a client that has sent one of these commands.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    pub(crate) request: Request,
    /// Apply has its request.
    pub is_fed: bool,
    /// Bytes from apply since the output was last empty.
    pub queued_bytes: usize,
    /// An acknowledged offset that apply does not know of yet.
    pub reached: Option<u64>,
}

impl Session {
    pub fn is_replica(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.is_fed)
    }
}
