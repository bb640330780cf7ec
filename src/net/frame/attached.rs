//! Messages that transfer attachments ahead of the entries that reference them.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Encoded, FrameError, Header, Payloads, WirePayload, encode, wire_payload};
use crate::base::attachment::AttachmentId;
use crate::raft::types::Payload;

/// A message of the pre-replication of large arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttachmentMessage {
    /// A piece starting at offset `at` of an attachment that is `len` bytes long. Pieces arrive in
    /// order.
    Piece { id: AttachmentId, len: usize, at: usize, bytes: Payload },
    /// The members in `by` have all of these attachments.
    Held { ids: Vec<AttachmentId>, by: Vec<u64> },
    /// The sender was expected to have these attachments but does not.
    Lacking { ids: Vec<AttachmentId> },
}

#[derive(Archive, Serialize, Deserialize)]
pub(super) enum WireAttachment {
    Piece { id: u128, len: u64, at: u64, payload: WirePayload },
    Held { ids: Vec<u128>, by: Vec<u64> },
    Lacking { ids: Vec<u128> },
}

pub fn encode_attachment(message: AttachmentMessage) -> Encoded {
    let mut payloads = Vec::new();
    let wire = match message {
        AttachmentMessage::Piece { id, len, at, bytes } => WireAttachment::Piece {
            id: id.0,
            len: len as u64,
            at: at as u64,
            payload: wire_payload(bytes, &mut payloads),
        },
        AttachmentMessage::Held { ids, by } => WireAttachment::Held { ids: numbers(ids), by },
        AttachmentMessage::Lacking { ids } => WireAttachment::Lacking { ids: numbers(ids) },
    };
    encode(&Header::Attachment(wire), payloads)
}

pub(super) fn unwire(
    wire: WireAttachment,
    payloads: &mut Payloads<'_>,
) -> Result<AttachmentMessage, FrameError> {
    Ok(match wire {
        WireAttachment::Piece { id, len, at, payload } => AttachmentMessage::Piece {
            id: AttachmentId(id),
            len: usize::try_from(len).map_err(|_| FrameError::Payload)?,
            at: usize::try_from(at).map_err(|_| FrameError::Payload)?,
            bytes: payloads.take_unread(&payload)?,
        },
        WireAttachment::Held { ids, by } => AttachmentMessage::Held { ids: named(ids), by },
        WireAttachment::Lacking { ids } => AttachmentMessage::Lacking { ids: named(ids) },
    })
}

fn numbers(ids: Vec<AttachmentId>) -> Vec<u128> {
    ids.into_iter().map(|id| id.0).collect()
}

fn named(ids: Vec<u128>) -> Vec<AttachmentId> {
    ids.into_iter().map(AttachmentId).collect()
}
