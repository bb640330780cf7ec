//! Messages that other nodes have sent to this one through the log, with RAFT.SEND.
//!
//! They change no state. The log merely gives them an order, and carries them over any path on
//! which the cluster works.

use crate::numbers::MemberId;

/// What the applied entries have for this node. The apply role empties it after each entry.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// This node's id. Until it is set, nothing is addressed to this node.
    pub(crate) member: MemberId,
    /// Each message with its sender.
    pub(crate) messages: Vec<(MemberId, Vec<u8>)>,
    /// This node's rows were dropped from the subscriber directory.
    pub(crate) was_dropped: bool,
    /// A subscription of this node did not fit into the subscriber directory.
    pub(crate) has_overflowed: bool,
    /// The cluster's pause has started, changed or been lifted.
    pub(crate) has_pause_changed: bool,
}

impl Inbox {
    #[inline]
    pub(crate) fn has_news(&self) -> bool {
        !self.messages.is_empty() | self.was_dropped | self.has_overflowed | self.has_pause_changed
    }

    pub(in crate::engine) fn is_for(&self, member: MemberId) -> bool {
        member == self.member && !member.is_none()
    }
}
