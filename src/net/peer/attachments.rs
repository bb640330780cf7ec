//! Pre-replication: sends attachments to the other members ahead of the batches that reference
//! them.
//!
//! 1. The node that received them from its client pre-replicates them ([`Links::hand_out`]). It
//!    sends them in pieces, a few at a time, so that other frames can be interleaved.
//! 2. A member acknowledges each complete attachment. The batch may be proposed once all members
//!    have it. A majority is enough if the others take much longer, and members that have stopped
//!    reading are not waited for. All members are then sent the list of holders.
//! 3. Raft messages carry only attachment ids. If a member is not known to have an attachment, it
//!    is sent ahead of the message on the same connection.
//! 4. A member may have discarded an attachment in the meantime. It then reports it as missing and
//!    drops the message, which Raft retransmits.
//!
//! A member that has no memory for an attachment reports it as missing at once. If it is a voter,
//! the pre-replication then ends as refused, and the others are told to discard their copies.
//! Otherwise, each member could be keeping a different write from completing.
//!
//! The sender computes a piece's checksum once for all members. A member receives the piece into
//! the attachment's own buffer, unless its head arrives in two parts.
//!
//! A member keeps unreferenced attachments for [`ATTACHMENT_KEPT_MS`] after their sender's last
//! piece, up to [`ATTACHMENTS_KEPT_BYTES`] in total if it has the memory and no entry needs that.
//! After that, an attachment is available only while the log, a value or a reply holds it.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet, VecDeque};

use rkyv::util::AlignedVec;

use super::attachment_store::{ArrivalMemory, Arriving};
use super::link::{DIRECT_FRAME_BYTES_MIN, FRAME_AHEAD_BYTES};
use super::member::Peer;
use super::{LinkEvent, Links, send};
use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::{
    ATTACHMENT_KEPT_MS, ATTACHMENT_QUEUE_BYTES, ATTACHMENTS_KEPT_BYTES, FRAME_BYTES_MAX,
};
use crate::net::frame::{AttachmentMessage, FrameError, PieceHead, encode_attachment};
use crate::net::ring::{Connection, Ring};
use crate::numbers::{MemberId, Millis, Stream};
use crate::raft::message::{Body, Message};
use crate::raft::types::EntryBody;

/// Pre-replication stops waiting for a peer that accepts no piece for this long.
pub(super) const PRE_REPLICATION_TIMEOUT_MS: Millis = 2000;

/// Interval between scans for attachments that are no longer needed.
const SCAN_INTERVAL_MS: Millis = 1000;

/// Attachments that are being pre-replicated, and the client that is waiting for them.
pub(super) struct HandedOut {
    client: (Stream, Connection),
    ids: Vec<AttachmentId>,
    since_ms: Millis,
    /// When a majority first had them.
    majority_ms: Option<Millis>,
    /// A voter has had no memory for one of them.
    is_refused: bool,
}

/// The state of an attachment's transfer to a peer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Queued,
    /// It is in flight on the open link.
    Sent,
    Held,
}

/// Which attachments a peer has, and which are being sent to it.
#[derive(Default)]
pub(super) struct PeerAttachments {
    stages: HashMap<AttachmentId, Stage>,
    /// The attachments to send, each with the number of bytes sent so far.
    queue: VecDeque<(Attachment, usize)>,
    /// When the link last accepted a piece or the peer last acknowledged one, in this node's
    /// running time.
    moved_awake_ms: Millis,
    /// When the peer last sent us a piece.
    sent_piece_ms: Millis,
    /// The piece that the peer is sending us, and how much of its frame is read after the head.
    incoming: Option<(PieceHead, usize)>,
}

impl PeerAttachments {
    /// Handles a closed link: everything in flight is lost.
    pub(super) fn interrupt(&mut self) {
        self.queue.clear();
        self.abandon_piece();
        self.stages.retain(|_, stage| *stage == Stage::Held);
    }

    fn forget(&mut self, ids: &[AttachmentId]) {
        for id in ids {
            self.stages.remove(id);
        }
        self.queue.retain(|(attachment, _)| self.stages.contains_key(&attachment.id));
    }

    pub(super) fn is_inside_piece(&self) -> bool {
        self.incoming.is_some()
    }

    /// Handles a new link, which does not continue the last one's frame.
    pub(super) fn abandon_piece(&mut self) {
        self.incoming = None;
    }

    /// How many attachments are yet to be sent.
    #[cfg(test)]
    pub(super) fn waiting(&self) -> usize {
        self.queue.len()
    }

    #[cfg(test)]
    pub(super) fn has(&self, id: AttachmentId) -> bool {
        self.stages.contains_key(&id)
    }

    fn queued_bytes(&self) -> usize {
        self.queue.iter().map(|(it, sent)| it.buffer.len() - sent).sum()
    }

    fn is_due(&self, id: AttachmentId) -> bool {
        self.stages.get(&id).is_some_and(|it| *it != Stage::Held)
    }
}

impl Links {
    /// Whether an attachment or a frame has not fit since the last call.
    pub(crate) fn take_shortage(&mut self) -> bool {
        std::mem::take(&mut self.store.is_short)
    }

    /// The size of the attachments that have arrived ahead of their entry.
    pub(crate) fn early_attachment_bytes(&self) -> usize {
        self.store.unreferenced_bytes()
    }

    /// The size of the attachments that wait for their entry or for a peer. Peers share buffers.
    pub(crate) fn attachment_bytes(&self) -> usize {
        let queued = self.peers.iter().map(|peer| peer.attachments.queued_bytes()).max();
        self.store.unreferenced_bytes() + queued.unwrap_or(0)
    }

    pub(crate) fn set_memory(&mut self, memory: Box<dyn ArrivalMemory>) {
        self.store.memory = Some(memory);
    }

    /// Tells the node's memory how much of the large frames is yet to arrive.
    pub(super) fn report_partial_frames(&mut self) {
        let missing = self.peers.iter_mut().map(|peer| peer.consensus.missing_of_long_frame());
        self.store.missing_frame_bytes = missing.sum();
        self.store.report_unfilled();
    }

    /// Lets attachments take `room` more bytes. Those that arrive may take `floor` if they fit.
    pub(crate) fn limit_attachments(&mut self, room: usize, floor: usize) {
        let kept = self.store.unreferenced_bytes().saturating_add(room);
        self.store.affordable_bytes = Some(kept.max(floor));
        self.store.queued_bytes_max = Some(room.clamp(1, ATTACHMENTS_KEPT_BYTES));
    }

    /// Discards attachments that wait for their entry, until at most `bytes` are left.
    pub(crate) fn shed_attachments(&mut self, bytes: usize) {
        self.store.shrink_to(bytes);
    }

    /// Pre-replicates attachments to all connected members. [`LinkEvent::HandedOut`] follows once
    /// they have them, or as soon as it is clear that they will not get them.
    pub(crate) fn hand_out(
        &mut self,
        ring: &mut Ring,
        client: (Stream, Connection),
        attachments: &[Attachment],
    ) {
        let (me, since_ms) = (self.identity.member, self.now_ms);
        // The client holds them until its command is in the log.
        for attachment in attachments {
            self.store.note(attachment, me, since_ms);
            self.store.count_copy(attachment);
        }
        let ids: Vec<_> = attachments.iter().map(|attachment| attachment.id).collect();
        if ids.iter().any(|id| id.is_copied()) && !self.store.admit(0, since_ms) {
            ids.iter().for_each(|id| self.store.forget_copy(*id));
            let (stream, connection) = client;
            return self.events.push_back(LinkEvent::HandedOut {
                stream,
                connection,
                is_refused: true,
            });
        }
        for peer in self.peers.iter_mut().filter(|peer| peer.consensus.open().is_some()) {
            if peer.attachments.queue.is_empty() {
                peer.attachments.moved_awake_ms = self.awake_ms;
            }
            let queued = peer.attachments.queued_bytes();
            let PeerAttachments { stages, queue, .. } = &mut peer.attachments;
            // A slow peer receives them later, with the message that references them.
            if peer.is_slow
                || queued >= self.store.queued_bytes_max.unwrap_or(ATTACHMENTS_KEPT_BYTES)
            {
                continue;
            }
            for attachment in attachments {
                // A delayed command pre-replicates its attachments again, so skip duplicates.
                if let Entry::Vacant(stage) = stages.entry(attachment.id) {
                    stage.insert(Stage::Queued);
                    queue.push_back((attachment.clone(), 0));
                }
            }
        }
        self.store.handed_out.push(HandedOut {
            client,
            ids,
            since_ms,
            majority_ms: None,
            is_refused: false,
        });
        self.hand_on(ring);
        self.complete_pre_replications(ring);
    }

    /// Sends more pieces on the links that have room. Call this on every pass.
    pub(crate) fn hand_on(&mut self, ring: &mut Ring) {
        for peer in self.peers.iter_mut().filter(|peer| !peer.attachments.queue.is_empty()) {
            let Some(connection) = peer.consensus.open() else { continue };
            let PeerAttachments { stages, queue, moved_awake_ms, .. } = &mut peer.attachments;
            while ring.queued_bytes(connection) < ATTACHMENT_QUEUE_BYTES
                && let Some((attachment, sent)) = queue.front_mut()
            {
                *sent = self.store.send_piece(ring, connection, attachment, *sent);
                *moved_awake_ms = self.awake_ms;
                if *sent == attachment.buffer.len() {
                    stages.insert(attachment.id, Stage::Sent);
                    queue.pop_front();
                }
            }
        }
    }

    /// Whether [`Self::hand_on`] or [`Self::next_event`] may have something to do.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        !self.events.is_empty() || self.peers.iter().any(|peer| !peer.attachments.queue.is_empty())
    }

    /// Notifies the clients whose attachments have been pre-replicated.
    fn complete_pre_replications(&mut self, ring: &mut Ring) {
        let now_ms = self.now_ms;
        let mut handed_out = std::mem::take(&mut self.store.handed_out);
        handed_out.retain_mut(|it| {
            let awaits = |peer: &&Peer| {
                peer.consensus.open().is_some()
                    && self.awake_ms < peer.attachments.moved_awake_ms + PRE_REPLICATION_TIMEOUT_MS
                    && it.ids.iter().any(|id| peer.attachments.is_due(*id))
            };
            let awaited = self.peers.iter().filter(awaits).count();
            // This node counts toward the majority. Members that are down do not.
            if self.holders(&it.ids).count() * 2 >= self.peers.len() {
                it.majority_ms.get_or_insert(now_ms);
            }
            // Give the remaining members as long again as the majority took.
            let is_late =
                it.majority_ms.is_some_and(|ms| now_ms > ms + (ms - it.since_ms).max(100));
            if awaited > 0 && !is_late && !it.is_refused {
                return true;
            }
            match it.is_refused {
                true => self.withdraw(ring, &it.ids),
                false => self.broadcast_holders(ring, &it.ids),
            }
            let (stream, connection) = it.client;
            self.events.push_back(LinkEvent::HandedOut {
                stream,
                connection,
                is_refused: it.is_refused,
            });
            false
        });
        handed_out.append(&mut self.store.handed_out);
        self.store.handed_out = handed_out;
    }

    fn withdraw(&mut self, ring: &mut Ring, ids: &[AttachmentId]) {
        ids.iter().for_each(|id| self.store.forget_copy(*id));
        for position in 0..self.peers.len() {
            self.peers[position].attachments.forget(ids);
            self.report_missing(ring, position, ids.to_vec());
        }
    }

    /// The peers that have acknowledged all of these attachments.
    fn holders(&self, ids: &[AttachmentId]) -> impl Iterator<Item = &Peer> {
        let has = |peer: &&Peer| {
            ids.iter().all(|id| peer.attachments.stages.get(id) == Some(&Stage::Held))
        };
        self.peers.iter().filter(has)
    }

    /// Broadcasts which members have these attachments, so that they are not sent twice.
    fn broadcast_holders(&self, ring: &mut Ring, ids: &[AttachmentId]) {
        let holders = self.holders(ids).map(|peer| peer.id.0);
        let by: Vec<u64> = holders.chain([self.identity.member.0]).collect();
        for connection in self.peers.iter().filter_map(|peer| peer.consensus.open()) {
            let held = AttachmentMessage::Held { ids: ids.to_vec(), by: by.clone() };
            send(ring, connection, encode_attachment(held));
        }
    }

    /// Sends a peer those attachments of a message that it is not known to have.
    pub(super) fn send_attached(&mut self, ring: &mut Ring, to: Connection, message: &Message) {
        match &message.body {
            Body::AppendRequest { entries, .. } => {
                for entry in entries {
                    if let EntryBody::Batch { payload, .. } = &entry.body {
                        self.send_missing(ring, to, payload.attached());
                    }
                }
            }
            Body::Forward { payload, .. } => self.send_missing(ring, to, payload.attached()),
            _ => {}
        }
    }

    #[inline]
    fn send_missing(&mut self, ring: &mut Ring, to: Connection, attached: &[Attachment]) {
        if attached.is_empty() {
            return;
        }
        let is_it = |peer: &&mut Peer| peer.consensus.open() == Some(to);
        let Some(peer) = self.peers.iter_mut().find(is_it) else { return };
        for attachment in attached {
            let PeerAttachments { stages, queue, .. } = &mut peer.attachments;
            if stages.get(&attachment.id).is_none_or(|it| *it == Stage::Queued) {
                // The peer may later reference it in a message to this node.
                self.store.note(attachment, self.identity.member, self.now_ms);
                let position = stages
                    .insert(attachment.id, Stage::Sent)
                    .and_then(|_| queue.iter().position(|(it, _)| it.id == attachment.id));
                let mut sent = position.and_then(|it| queue.remove(it)).map_or(0, |(_, sent)| sent);
                while sent < attachment.buffer.len() {
                    sent = self.store.send_piece(ring, to, attachment, sent);
                }
            }
        }
    }

    /// Handles an attachment message from a peer.
    pub(super) fn on_attachment(
        &mut self,
        ring: &mut Ring,
        position: usize,
        message: AttachmentMessage,
    ) -> Result<(), FrameError> {
        match message {
            AttachmentMessage::Piece { id, len, at, bytes } => {
                let (piece_len, checksum) = (bytes.len(), bytes.checksum());
                let head = PieceHead { id, len, at, piece_len, checksum };
                self.begin_piece(ring, position, head)?;
                if let Some(buffer) = self.store.arriving(id, self.peers[position].id) {
                    buffer.extend_from_slice(bytes.as_slice());
                }
                self.end_piece(ring, position, head)?;
            }
            AttachmentMessage::Held { ids, by } => {
                self.peers[position].attachments.moved_awake_ms = self.awake_ms;
                for peer in self.peers.iter_mut().filter(|peer| by.contains(&peer.id.0)) {
                    peer.attachments.stages.extend(ids.iter().map(|id| (*id, Stage::Held)));
                }
                // They arrive in order. The next tick covers any exception.
                if self.store.handed_out.iter().any(|it| it.ids.last() == ids.last()) {
                    self.complete_pre_replications(ring);
                }
            }
            AttachmentMessage::Lacking { ids } => {
                let Peer { id: from, is_voter, ref mut attachments, .. } = self.peers[position];
                attachments.forget(&ids);
                ids.iter().for_each(|id| self.store.discard(*id, from));
                let ids: HashSet<_> = ids.into_iter().collect();
                for pending in &mut self.store.handed_out {
                    pending.is_refused |= is_voter && pending.ids.iter().any(|id| ids.contains(id));
                }
                self.complete_pre_replications(ring);
            }
        }
        Ok(())
    }

    /// Consumes the bytes that belong to a piece, or to the whole head of one. Returns false if
    /// there are none. Precondition: the consensus link is open, and has no partial frame.
    #[inline]
    pub(super) fn read_piece(
        &mut self,
        ring: &mut Ring,
        position: usize,
        bytes: &mut &[u8],
    ) -> Result<bool, FrameError> {
        let peer = &mut self.peers[position];
        let Some((head, read)) = peer.attachments.incoming else {
            let Some(head) = PieceHead::peek(bytes) else { return Ok(false) };
            (peer.attachments.incoming, *bytes) = (Some((head, 0)), &bytes[PieceHead::BYTES..]);
            return self.begin_piece(ring, position, head).map(|()| true);
        };
        let (own, rest) = bytes.split_at(bytes.len().min(head.padded_len() - read));
        if let Some(buffer) = self.store.arriving(head.id, peer.id) {
            buffer.extend_from_slice(&own[..own.len().min(head.piece_len.saturating_sub(read))]);
        }
        *bytes = rest;
        self.advance_piece(ring, position, (head, read + own.len())).map(|()| true)
    }

    /// Receives the rest of a large piece directly into its attachment.
    pub(super) fn receive_rest_of_piece(
        &mut self,
        ring: &mut Ring,
        position: usize,
        connection: Connection,
    ) -> Result<(), FrameError> {
        let peer = &self.peers[position];
        let Some((head, read)) = peer.attachments.incoming else { return Ok(()) };
        match self.store.arriving(head.id, peer.id) {
            Some(buffer) if head.piece_len >= DIRECT_FRAME_BYTES_MIN && read < head.piece_len => {
                let missing = head.piece_len - read;
                let received = ring.receive_into(connection, buffer, missing, FRAME_AHEAD_BYTES);
                self.advance_piece(ring, position, (head, read + received))
            }
            _ => Ok(()),
        }
    }

    fn advance_piece(
        &mut self,
        ring: &mut Ring,
        position: usize,
        (head, read): (PieceHead, usize),
    ) -> Result<(), FrameError> {
        let peer = &mut self.peers[position];
        if read < head.padded_len() {
            peer.attachments.incoming = Some((head, read));
            return Ok(());
        }
        peer.attachments.incoming = None;
        peer.received_bytes += (PieceHead::BYTES + read) as u64;
        self.end_piece(ring, position, head)
    }

    /// Afterwards, the attachment either ends where the piece starts, or has been discarded.
    fn begin_piece(
        &mut self,
        ring: &mut Ring,
        position: usize,
        PieceHead { id, len, at, piece_len, .. }: PieceHead,
    ) -> Result<(), FrameError> {
        if len > FRAME_BYTES_MAX || at.checked_add(piece_len).is_none_or(|end| end > len) {
            return Err(FrameError::Payload);
        }
        let (peer, store) = (&self.peers[position], &mut self.store);
        let (from, over) = (peer.id, peer.consensus.open());
        if at == 0 {
            store.arriving.retain(|it| (it.id, it.from) != (id, from));
            store.shrink_to(store.bytes_max().saturating_sub(len));
            if !store.admit(if id.is_copied() { 2 * len } else { len }, self.now_ms) {
                self.report_missing(ring, position, vec![id]);
                return Ok(());
            }
            // The kernel allocates the buffer's pages only as they are written.
            let buffer = AlignedVec::with_capacity(len);
            store.arriving.push(Arriving { id, from, over, buffer, len });
            store.report_unfilled();
            store.report_copies();
        }
        let has_gap = |it: &Arriving| {
            (it.id, it.from) == (id, from) && (it.buffer.len(), it.len) != (at, len)
        };
        if let Some(found) = store.arriving.iter().position(has_gap) {
            store.arriving.remove(found);
            self.report_missing(ring, position, vec![id]);
        }
        Ok(())
    }

    fn end_piece(
        &mut self,
        ring: &mut Ring,
        position: usize,
        PieceHead { id, len, at, checksum, .. }: PieceHead,
    ) -> Result<(), FrameError> {
        let (peer, store) = (&mut self.peers[position], &mut self.store);
        peer.attachments.sent_piece_ms = self.now_ms;
        store.report_unfilled();
        let found = store.arriving.iter().position(|it| (it.id, it.from) == (id, peer.id));
        let Some(found) = found else { return Ok(()) };
        let buffer = &store.arriving[found].buffer;
        if libdeflater::crc32(&buffer[at..]) != checksum {
            store.arriving.remove(found);
            return Err(FrameError::Payload);
        }
        if buffer.len() == len {
            let buffer = store.arriving.remove(found).buffer.into();
            store.keep(Attachment { id, buffer }, peer.id, self.now_ms);
            peer.attachments.stages.insert(id, Stage::Held);
            let by = vec![self.identity.member.0];
            self.answer_attachment(ring, position, AttachmentMessage::Held { ids: vec![id], by });
        }
        Ok(())
    }

    /// Notifies a peer that its message referenced attachments that this node does not have.
    pub(super) fn report_missing(&self, ring: &mut Ring, to: usize, ids: Vec<AttachmentId>) {
        self.answer_attachment(ring, to, AttachmentMessage::Lacking { ids });
    }

    fn answer_attachment(&self, ring: &mut Ring, to: usize, message: AttachmentMessage) {
        if let Some(connection) = self.peers[to].consensus.open() {
            send(ring, connection, encode_attachment(message));
        }
    }

    /// Drops attachments that are no longer needed. Call this on every tick.
    pub(super) fn expire_attachments(&mut self, ring: &mut Ring) {
        if !self.store.handed_out.is_empty() {
            self.complete_pre_replications(ring);
        }
        self.report_partial_frames();
        let Self { store, peers, now_ms, .. } = self;
        store.tick();
        if *now_ms < store.next_scan_ms {
            return;
        }
        store.next_scan_ms = *now_ms + SCAN_INTERVAL_MS;
        let peer_of = |id: MemberId| peers.iter().find(|peer| peer.id == id);
        let goes_on = |it: &mut Arriving| {
            peer_of(it.from).is_some_and(|peer| peer.consensus.open() == it.over)
        };
        store.arriving.retain_mut(goes_on);
        let sent_ms = |from| peer_of(from).map_or(0, |peer| peer.attachments.sent_piece_ms);
        if store.expire(|from, at_ms| at_ms.max(sent_ms(from)) + ATTACHMENT_KEPT_MS < *now_ms) {
            for peer in peers {
                peer.attachments.stages.retain(|id, _| store.knows(*id));
            }
        }
    }
}
