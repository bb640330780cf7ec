//! Attachments: large command arguments that are replicated separately from their batch.
//!
//! A batch references each attachment by id. Nodes send attachments in pieces ahead of the batch,
//! so that they block neither the link nor the log. Every node keeps one copy, shared by the log
//! and the stored value.
//!
//! # Life of a large argument
//! 1. An argument of 256 KiB or more is received into its own buffer, and becomes an attachment. So
//!    does a shorter one of a round size, such as 64 KiB.
//! 2. If a command has megabytes of attachments, they are pre-replicated
//!    (`net::peer::attachments`). Only that command's client waits; other entries commit in the
//!    meantime.
//! 3. The entry itself stays small. A member that lacks an attachment receives it just before the
//!    entry.
//! 4. SET keeps the buffer as the value, and replies send from it ([`crate::base::shared_bytes`]).
//!    Most other writes copy it.

use std::fmt;
use std::sync::Arc;

use rkyv::util::AlignedVec;

use crate::base::shared_bytes::SharedBytes;

/// Arguments of at least this length become attachments.
pub(crate) const ATTACHED_LEN_MIN: usize = 256 << 10;

/// A cluster-wide unique attachment id. One half is a random number chosen by the originating
/// process, and the other half is a counter, with the flag [`Self::is_copied`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AttachmentId(pub u128);

impl AttachmentId {
    const COPIED: u128 = 1 << 47;

    /// Whether its command stores a copy, so that every node needs twice its size.
    pub(crate) fn is_copied(self) -> bool {
        self.0 & Self::COPIED != 0
    }

    pub(crate) fn mark_copied(&mut self) {
        self.0 |= Self::COPIED;
    }
}

impl fmt::Debug for AttachmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[derive(Clone)]
pub struct Attachment {
    pub id: AttachmentId,
    /// Contains exactly the attachment's bytes.
    pub buffer: Arc<AlignedVec>,
}

impl Attachment {
    pub fn bytes(&self) -> SharedBytes {
        SharedBytes::part(&self.buffer, 0..self.buffer.len())
    }

    /// Whether `argument` refers to this very buffer.
    pub(crate) fn is(&self, argument: &[u8]) -> bool {
        std::ptr::eq(self.buffer.as_slice(), argument)
    }
}

impl PartialEq for Attachment {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for Attachment {}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Attachment({:?}, {} bytes)", self.id, self.buffer.len())
    }
}
