//! Echo suppression: the leader does not send a forwarded batch back to the member that it came
//! from.
//!
//! The origin keeps the payloads that it has forwarded ([`Forwarded`]), and the leader notes which
//! ones it has received ([`Received`]). In an append request to the origin, such an entry is an
//! *echo*: it has no payload, and its origin field holds [`ECHO`] and the payload's checksum. The
//! origin's links restore both, so Raft never sees an echo.
//!
//! An origin that no longer has a payload drops the request, and Raft retransmits it. An entry is
//! sent as an echo at most once, so the retransmission is complete.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::base::limits::{FORWARDED_KEPT_MS, NET_CORES_MAX};
use crate::numbers::{MemberId, Millis, Seq, Stream};
use crate::raft::message::{Body, Message};
use crate::raft::types::{EntryBody, Payload};

/// Marks the origin field of an echo. No member id has this bit, since ids are log indexes.
const ECHO: u64 = 1 << 63;

fn echo_of(payload: &Payload) -> MemberId {
    MemberId(ECHO | u64::from(payload.checksum()))
}

/// The batches that this node has forwarded, and that have not come back as entries.
///
/// They share their memory with the proposal queues, whose limit therefore applies.
#[derive(Default)]
pub(super) struct Forwarded {
    leader: MemberId,
    payloads: BTreeMap<(Stream, Seq), Payload>,
    /// By when the last one should have left this node.
    last_sent_ms: Millis,
}

impl Forwarded {
    /// Keeps the payload of a message that is about to be sent, if it is a forwarded batch.
    pub(super) fn keep(&mut self, message: &Message, now_ms: Millis) {
        let Body::Forward { stream, seq, payload } = &message.body else { return };
        if std::mem::replace(&mut self.leader, message.to) != message.to {
            self.payloads.clear();
        }
        // The empty payload of an aborted batch replaces the original.
        self.payloads.insert((*stream, *seq), payload.clone());
        self.last_sent_ms = self.last_sent_ms.max(now_ms + payload.transfer_ms());
    }

    /// Turns the echoes in a received message back into entries. Returns false if a payload is
    /// missing, in which case the message must be dropped.
    pub(super) fn restore(&mut self, message: &mut Message) -> bool {
        let Body::AppendRequest { entries, .. } = &mut message.body else { return true };
        let is_from_leader = message.from == self.leader;
        for entry in entries {
            let EntryBody::Batch { origin, stream, seq, payload } = &mut entry.body else {
                continue;
            };
            let is_echo = origin.0 & ECHO != 0;
            let is_own = is_from_leader && (is_echo || *origin == message.to);
            match is_own.then(|| self.take_through(*stream, *seq)).flatten() {
                Some(kept) if echo_of(&kept) == *origin && !kept.is_empty() => {
                    (*origin, *payload) = (message.to, kept);
                }
                _ if is_echo => return false,
                _ => {}
            }
        }
        true
    }

    /// Removes a payload, and discards the earlier ones of its queue.
    fn take_through(&mut self, stream: Stream, seq: Seq) -> Option<Payload> {
        let through = self.payloads.extract_if((stream, Seq(0))..=(stream, seq), |_, _| true);
        through.last().filter(|((_, last), _)| *last == seq).map(|(_, payload)| payload)
    }

    /// Discards what a former leader will never send back.
    pub(super) fn expire(&mut self, now_ms: Millis) {
        if now_ms > self.last_sent_ms + FORWARDED_KEPT_MS {
            self.payloads.clear();
        }
    }
}

/// For each proposal queue of a peer, the sequence numbers of the batches that it has forwarded on
/// the open link, and that have not been sent back. A range never moves backward.
#[derive(Default)]
pub(super) struct Received(Vec<Range<u64>>);

impl Received {
    /// Notes a message that came directly from the peer, if it is a forwarded batch.
    pub(super) fn note(&mut self, message: &Message) {
        let Body::Forward { stream, seq: Seq(seq), payload } = &message.body else { return };
        let Some(range) = self.range_of(*stream) else { return };
        let next = seq.saturating_add(1);
        if payload.is_empty() {
            // The peer has aborted the batch, and no longer has the original.
            range.start = range.start.max(next);
        } else if *seq > range.end {
            range.start = range.start.max(*seq);
        }
        range.end = range.end.max(next);
    }

    /// Turns the entries that the peer still has into echoes, in a message to that peer.
    pub(super) fn suppress(&mut self, message: &mut Message) {
        let Body::AppendRequest { entries, .. } = &mut message.body else { return };
        for entry in entries {
            if let EntryBody::Batch { origin, stream, seq: Seq(seq), payload } = &mut entry.body
                && *origin == message.to
                && let Some(range) = self.range_of(*stream)
            {
                if range.contains(seq) && !payload.is_empty() {
                    (*origin, *payload) = (echo_of(payload), Payload::empty());
                }
                range.start = range.start.max(seq.saturating_add(1));
            }
        }
    }

    /// `None` for a queue that no node has.
    fn range_of(&mut self, stream: Stream) -> Option<&mut Range<u64>> {
        let at = usize::from(stream);
        if (self.0.len()..NET_CORES_MAX).contains(&at) {
            self.0.resize(at + 1, 0..0);
        }
        self.0.get_mut(at)
    }
}
