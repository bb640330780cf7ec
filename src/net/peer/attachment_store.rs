//! The [attachments](super::attachments) that a node has or is receiving, and their memory.

use std::cell::Cell;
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
    pub(super) known: HashMap<AttachmentId, Known>,
    /// The attachments that may still be retained, oldest first. `known` is too large to scan,
    /// since it has an entry for every large value.
    newest: VecDeque<AttachmentId>,
    pub(super) arriving: Vec<Arriving>,
    pub(super) handed_out: Vec<HandedOut>,
    /// When to scan next for attachments that are no longer needed.
    pub(super) next_scan_ms: Millis,
    /// What the node's memory allows it to keep, and to queue for one peer, if that is known.
    pub(super) affordable_bytes: Option<usize>,
    pub(super) queued_bytes_max: Option<usize>,
    pub(super) memory: Option<Box<dyn ArrivalMemory>>,
    /// The attachments that [are copied](AttachmentId::is_copied), until they are freed.
    pub(super) copied: Vec<AttachmentId>,
    /// Something has not fit since [`super::Links::take_shortage`] was last called.
    pub(super) is_short: bool,
    /// What is yet to arrive of large frames.
    pub(super) missing_frame_bytes: usize,
}

pub(super) struct Known {
    /// A strong reference that retains the attachment until a message references it.
    pub(super) kept: Option<Arc<AlignedVec>>,
    pub(super) buffer: Weak<AlignedVec>,
    /// Whether a message has referenced the attachment since it arrived.
    is_named: Cell<bool>,
    pub(super) from: MemberId,
    pub(super) since_ms: Millis,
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
        let known = self.known.get(&id)?;
        known.is_named.set(true);
        known.buffer.upgrade()
    }

    /// Keeps what a message with missing attachments has found, for its retransmission. Otherwise
    /// each attempt would lack what the one before it had.
    pub(super) fn keep_for_retransmission(&self) {
        for known in self.newest.iter().filter_map(|id| self.known.get(id)) {
            if known.buffer.strong_count() == 1 {
                known.is_named.set(false);
            }
        }
    }

    /// Whether the store itself is retaining this attachment.
    #[cfg(test)]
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
            is_named: Cell::new(true),
            from,
            since_ms,
            checksums: SmallVec::new(),
        });
    }

    pub(super) fn keep(
        &mut self,
        id: AttachmentId,
        buffer: Arc<AlignedVec>,
        from: MemberId,
        now_ms: Millis,
    ) {
        let (weak, is_named) = (Arc::downgrade(&buffer), Cell::new(false));
        let (kept, checksums) = (Some(buffer), SmallVec::new());
        let known = Known { kept, buffer: weak, is_named, from, since_ms: now_ms, checksums };
        self.known.insert(id, known);
        self.track_copy(id);
        self.newest.retain(|other| *other != id);
        self.newest.push_back(id);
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
            let bytes = len + self.count_copies();
            if self.memory.as_mut().is_none_or(|it| it.fits(bytes)) {
                return true;
            }
            self.is_short = true;
            let oldest = self.newest.front().and_then(|id| self.known.get_mut(id));
            let is_overdue = |it: &&mut Known| now_ms >= it.since_ms + PRE_REPLICATION_TIMEOUT_MS;
            let Some(oldest) = oldest.filter(is_overdue) else { return false };
            oldest.kept = None;
            self.newest.pop_front();
        }
    }

    /// Reports and returns the memory that must stay free for copies. No entry can wait for it,
    /// since later entries would keep theirs.
    pub(super) fn count_copies(&mut self) -> usize {
        let arriving = self.arriving.iter().filter(|it| it.id.is_copied());
        let mut bytes = arriving.map(|it| it.len).sum();
        self.copied.retain(|id| {
            let buffer = self.known.get(id).and_then(|it| it.buffer.upgrade());
            buffer.inspect(|it| bytes += it.len()).is_some()
        });
        self.memory.iter_mut().for_each(|it| it.set_copies(bytes));
        bytes
    }

    pub(super) fn track_copy(&mut self, id: AttachmentId) {
        if id.is_copied() && !self.copied.contains(&id) {
            self.copied.push(id);
        }
    }

    /// Stops keeping those of the attachments that have come from this member.
    pub(super) fn discard(&mut self, from: MemberId, ids: &[AttachmentId]) {
        self.arriving.retain(|it| it.from != from || !ids.contains(&it.id));
        for id in ids {
            if let Some(known) = self.known.get_mut(id).filter(|it| it.from == from) {
                known.kept = None;
            }
        }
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
        let known = self.newest.iter().filter_map(|id| self.known.get(id));
        let kept = known.filter(|it| !it.is_named.get()).filter_map(|it| it.kept.as_ref());
        kept.map(|buffer| buffer.len()).chain(self.arriving.iter().map(|it| it.len)).sum()
    }

    /// Leaves the referenced attachments to the log, which accounts for them and can free them.
    pub(super) fn release_referenced(&mut self) {
        self.newest.retain(|id| {
            let Some(known) = self.known.get_mut(id) else { return false };
            known.kept.take_if(|_| known.is_named.get());
            known.kept.is_some()
        });
    }

    /// Releases the referenced attachments, and then the oldest until at most `bytes` are left.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        self.release_referenced();
        while self.unreferenced_bytes() > bytes {
            match self.newest.pop_front().and_then(|id| self.known.get_mut(&id)) {
                Some(oldest) => oldest.kept = None,
                None => drop(self.arriving.remove(0)),
            }
        }
    }
}
