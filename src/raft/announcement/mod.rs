//! Announcements: numbers that a leader appends to the log on its own behalf. The caller defines
//! what they mean.
//!
//! An announcement is a batch with no payload whose origin is the nonexistent member
//! [`MemberId::NONE`]. Its [`Stream`] is the announcement channel, and its sequence number is the
//! announced value. The watermarks therefore track the latest value of each channel: every leader
//! knows it, truncation reverts it, and snapshots carry it with no format change. Other members
//! cannot forge an announcement, because the origin of a forwarded batch is always its sender.

use super::types::{EntryBody, MemberId, Payload, Seq, Stream};
use super::{NUMBER_MAX, Raft, SnapshotState, Watermark};

impl Raft {
    /// The latest value announced on a channel, committed or not, or 0 if there is none.
    pub fn announced(&self, stream: Stream) -> Seq {
        self.watermarks.get(MemberId::NONE, stream)
    }

    /// Announces `number` on a channel. Returns false and appends nothing if the number does not
    /// exceed the previous one, or if this member is not a leader that accepts proposals.
    pub fn announce(&mut self, stream: Stream, number: Seq) -> bool {
        let is_due = number > self.announced(stream) && number.0 < NUMBER_MAX;
        if !is_due || !self.accepts_proposals() {
            return false;
        }
        let (origin, payload) = (MemberId::NONE, Payload::empty());
        self.append(EntryBody::Batch { origin, stream, seq: number, payload });
        true
    }
}

impl SnapshotState {
    /// The latest value announced on a channel as of this snapshot, or 0 if there is none.
    pub fn announced(&self, stream: Stream) -> Seq {
        let is_it = |mark: &&Watermark| (mark.origin, mark.stream) == (MemberId::NONE, stream);
        self.watermarks.iter().find(is_it).map_or(Seq(0), |mark| mark.seq)
    }
}

#[cfg(test)]
mod tests;
