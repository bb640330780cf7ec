//! The [attachments](super::attachments) that a node has or is receiving, and their memory.
//!
//! One transaction may have thousands, so the work for each must not depend on their number.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};

use rkyv::util::AlignedVec;
use smallvec::SmallVec;

use super::attachments::{HandedOut, PRE_REPLICATION_TIMEOUT_MS};
use super::send;
use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::{ATTACHMENT_PIECE_BYTES, ATTACHMENTS_KEPT_BYTES};
use crate::net::frame::{AttachmentMessage, encode_attachment};
use crate::net::ring::{Connection, Ring};
use crate::numbers::{MemberId, Millis};
use crate::raft::types::Payload;

/// The memory of the node, as far as arriving attachments and large frames need it.
pub(crate) trait ArrivalMemory {
    /// Whether a new buffer of this size fits. If not, the node makes room for the next attempt.
    fn fits(&mut self, bytes: usize) -> bool;

    /// Reports how much must stay free for the attachments that are copied.
    fn set_copies(&mut self, bytes: usize);

    /// Reports how much of the buffers is yet to be written, and so is not resident. It is also
    /// called on every tick.
    fn set_unfilled(&mut self, bytes: usize);
}

/// The attachments known to this node.
#[derive(Default)]
pub(super) struct AttachmentStore {
    known: HashMap<AttachmentId, Known>,
    /// The attachments that may still be retained, oldest first. `known` is too large to scan,
    /// since it has an entry for every large value.
    newest: VecDeque<AttachmentId>,
    kept_bytes: usize,
    pub(super) arriving: Vec<Arriving>,
    pub(super) handed_out: Vec<HandedOut>,
    /// When to scan next for attachments that are no longer needed.
    pub(super) next_scan_ms: Millis,
    /// What the node's memory allows it to keep, and to queue for one peer, if that is known.
    pub(super) affordable_bytes: Option<usize>,
    pub(super) queued_bytes_max: Option<usize>,
    pub(super) memory: Option<Box<dyn ArrivalMemory>>,
    /// The sizes of those that [are copied](AttachmentId::is_copied), until they are freed.
    copied: HashMap<AttachmentId, usize>,
    copied_bytes: usize,
    /// Something has not fit since [`super::Links::take_shortage`] was last called.
    pub(super) is_short: bool,
    /// What is yet to arrive of large frames.
    pub(super) missing_frame_bytes: usize,
}

struct Known {
    /// A strong reference that retains the attachment until a message references it.
    kept: Option<Arc<AlignedVec>>,
    buffer: Weak<AlignedVec>,
    from: MemberId,
    since_ms: Millis,
    /// Those of the first pieces, once they have been sent.
    checksums: SmallVec<[u32; 4]>,
}

/// An attachment that is being received.
pub(super) struct Arriving {
    pub(super) id: AttachmentId,
    pub(super) from: MemberId,
    /// The connection it is arriving on. The transfer is abandoned if that closes.
    pub(super) over: Option<Connection>,
    pub(super) buffer: AlignedVec,
    pub(super) len: usize,
}

impl AttachmentStore {
    pub(super) fn find(&self, id: AttachmentId) -> Option<Arc<AlignedVec>> {
        self.known.get(&id)?.buffer.upgrade()
    }

    pub(super) fn knows(&self, id: AttachmentId) -> bool {
        self.known.contains_key(&id)
    }

    /// Whether the store itself is retaining this attachment.
    pub(super) fn keeps(&self, id: AttachmentId) -> bool {
        self.known.get(&id).is_some_and(|known| known.kept.is_some())
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty() && self.arriving.is_empty()
    }

    /// Tracks an attachment with a weak reference, so that it can be found while something else
    /// holds it.
    pub(super) fn note(&mut self, attachment: &Attachment, from: MemberId, since_ms: Millis) {
        self.known.entry(attachment.id).or_insert_with(|| Known {
            kept: None,
            buffer: Arc::downgrade(&attachment.buffer),
            from,
            since_ms,
            checksums: SmallVec::new(),
        });
    }

    /// Retains an attachment that has arrived, until it is [released](Self::release).
    pub(super) fn keep(&mut self, attachment: Attachment, from: MemberId, now_ms: Millis) {
        let id = attachment.id;
        self.release(id);
        if self.known.remove(&id).is_some() {
            self.newest.retain(|other| *other != id);
        }
        self.note(&attachment, from, now_ms);
        self.count_copy(&attachment);
        self.kept_bytes += attachment.buffer.len();
        self.known.entry(id).and_modify(|it| it.kept = Some(attachment.buffer));
        self.newest.push_back(id);
    }

    /// Leaves an attachment to whatever else holds it, such as the log.
    pub(super) fn release(&mut self, id: AttachmentId) {
        let Some(kept) = self.known.get_mut(&id).and_then(|it| it.kept.take()) else { return };
        self.kept_bytes -= kept.len();
        if Arc::strong_count(&kept) == 1 {
            self.forget_copy(id);
        }
    }

    /// Releases the oldest attachment if it has arrived by then. Returns whether there was one.
    fn release_oldest(&mut self, arrived_ms: Millis) -> bool {
        while let Some(&id) = self.newest.front() {
            let since_ms = self.known.get(&id).filter(|it| it.kept.is_some()).map(|it| it.since_ms);
            if since_ms > Some(arrived_ms) {
                break;
            }
            self.newest.pop_front();
            if since_ms.is_some() {
                self.release(id);
                return true;
            }
        }
        false
    }

    /// Sends the piece that starts at `at` and returns the offset of the next one.
    pub(super) fn send_piece(
        &mut self,
        ring: &mut Ring,
        to: Connection,
        of: &Attachment,
        at: usize,
    ) -> usize {
        let (Attachment { id, buffer }, number) = (of, at / ATTACHMENT_PIECE_BYTES);
        let len = ATTACHMENT_PIECE_BYTES.min(buffer.len() - at);
        let checksums = self.known.get_mut(id).map(|it| &mut it.checksums);
        let checksum = checksums.as_ref().and_then(|it| it.get(number).copied());
        let bytes = Payload::part(buffer, (at, len), checksum);
        if let Some(checksums) = checksums.filter(|it| it.len() == number) {
            checksums.push(bytes.checksum());
        }
        let piece = AttachmentMessage::Piece { id: *id, len: buffer.len(), at, bytes };
        send(ring, to, encode_attachment(piece));
        at + len
    }

    /// The buffer of an attachment that is being received, unless it has been discarded.
    pub(super) fn arriving(&mut self, id: AttachmentId, from: MemberId) -> Option<&mut AlignedVec> {
        self.arriving.iter_mut().find(|it| (it.id, it.from) == (id, from)).map(|it| &mut it.buffer)
    }

    /// Whether a buffer of this size may arrive. Attachments whose entry is overdue make way.
    pub(super) fn admit(&mut self, len: usize, now_ms: Millis) -> bool {
        loop {
            let bytes = len + self.report_copies();
            if self.memory.as_mut().is_none_or(|it| it.fits(bytes)) {
                return true;
            }
            self.is_short = true;
            if !self.release_oldest(now_ms.saturating_sub(PRE_REPLICATION_TIMEOUT_MS)) {
                return false;
            }
        }
    }

    /// Reports and returns the memory that must stay free for copies. No entry can wait for it,
    /// since later entries would keep theirs.
    pub(super) fn report_copies(&mut self) -> usize {
        let arriving = self.arriving.iter().filter(|it| it.id.is_copied());
        let bytes = self.copied_bytes + arriving.map(|it| it.len).sum::<usize>();
        self.memory.iter_mut().for_each(|it| it.set_copies(bytes));
        bytes
    }

    pub(super) fn count_copy(&mut self, Attachment { id, buffer }: &Attachment) {
        if id.is_copied() && self.copied.insert(*id, buffer.len()).is_none() {
            self.copied_bytes += buffer.len();
        }
    }

    pub(super) fn forget_copy(&mut self, id: AttachmentId) {
        self.copied_bytes -= self.copied.remove(&id).unwrap_or(0);
    }

    /// Stops keeping an attachment, if it has come from this member.
    pub(super) fn discard(&mut self, id: AttachmentId, from: MemberId) {
        self.arriving.retain(|it| (it.id, it.from) != (id, from));
        if self.known.get(&id).is_some_and(|it| it.from == from) {
            self.release(id);
        }
    }

    /// Forgets the copies of the attachments that have been freed.
    pub(super) fn tick(&mut self) {
        let is_freed = |id| self.known.get(id).is_none_or(|it| it.buffer.strong_count() == 0);
        for id in Vec::from_iter(self.copied.keys().filter(|id| is_freed(*id)).copied()) {
            self.forget_copy(id);
        }
        self.report_copies();
    }

    /// Releases the attachments that have expired, given their sender and time of arrival. Returns
    /// whether any attachment is no longer known.
    pub(super) fn expire(&mut self, has_expired: impl Fn(MemberId, Millis) -> bool) -> bool {
        for id in std::mem::take(&mut self.newest) {
            if self.known.get(&id).is_some_and(|it| has_expired(it.from, it.since_ms)) {
                self.release(id);
            } else if self.keeps(id) {
                self.newest.push_back(id);
            }
        }
        let before = self.known.len();
        self.known.retain(|_, it| it.buffer.strong_count() > 0);
        self.known.len() < before
    }

    pub(super) fn report_unfilled(&mut self) {
        if let Some(memory) = &mut self.memory {
            let missing: usize = self.arriving.iter().map(|it| it.len - it.buffer.len()).sum();
            memory.set_unfilled(missing + self.missing_frame_bytes);
        }
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.affordable_bytes.unwrap_or(usize::MAX).min(ATTACHMENTS_KEPT_BYTES)
    }

    pub(super) fn unreferenced_bytes(&self) -> usize {
        self.kept_bytes + self.arriving.iter().map(|it| it.len).sum::<usize>()
    }

    /// Releases the oldest attachments until at most `bytes` are left.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        while self.unreferenced_bytes() > bytes {
            if !self.release_oldest(Millis::MAX) {
                self.arriving.remove(0);
            }
        }
    }
}
