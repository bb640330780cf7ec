//! Messages that transfer attachments ahead of the entries that reference them.

use rkyv::util::Align;
use rkyv::{Archive, Deserialize, Serialize};

use super::{
    Encoded, FrameError, HEADER_BYTES, Header, PREFIX_BYTES, Payloads, WirePayload, compact,
    decode_header, encode, frame_bytes, padded, wire_payload,
};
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
    /// The sender was expected to have these attachments but does not, or withdraws its own.
    Lacking { ids: Vec<AttachmentId> },
}

#[derive(Archive, Serialize, Deserialize)]
pub(super) enum WireAttachment {
    Piece { id: u128, len: u64, at: u64, payload: WirePayload },
    Held { ids: Vec<u128>, by: Vec<u64> },
    Lacking { ids: Vec<u128> },
}

/// What precedes the bytes of an [`AttachmentMessage::Piece`]. A receiver that reads it first can
/// put them straight into the attachment's buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PieceHead {
    pub(crate) id: AttachmentId,
    pub(crate) len: usize,
    pub(crate) at: usize,
    pub(crate) piece_len: usize,
    pub(crate) checksum: u32,
}

impl PieceHead {
    pub(crate) const BYTES: usize = PREFIX_BYTES + HEADER_BYTES;

    /// Reads it from the start of a frame. `None` if that is incomplete, invalid or another kind.
    #[inline]
    pub(crate) fn peek(input: &[u8]) -> Option<Self> {
        let head = input.first_chunk::<{ Self::BYTES }>()?;
        if compact::is_compact(head.first_chunk()?) { None } else { Self::decode(&Align(*head)) }
    }

    fn decode(Align(head): &Align<[u8; Self::BYTES]>) -> Option<Self> {
        let frame_bytes = frame_bytes(head.first_chunk()?).ok().filter(|it| *it > Self::BYTES)?;
        let Ok((Header::Attachment(WireAttachment::Piece { id, len, at, payload }), Self::BYTES)) =
            decode_header(head)
        else {
            return None;
        };
        let [len, at] = [len, at].map(|it| usize::try_from(it).ok());
        let (piece_len, checksum) = (payload.len as usize, payload.checksum);
        let head = Self { id: AttachmentId(id), len: len?, at: at?, piece_len, checksum };
        Some(head).filter(|it| Self::BYTES + it.padded_len() == frame_bytes)
    }

    /// The rest of its frame.
    pub(crate) fn padded_len(&self) -> usize {
        padded(self.piece_len)
    }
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
