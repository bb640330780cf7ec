//! Exactly-once proposals: this node's pending batches, and the sequence numbers already in the
//! log.
//!
//! [`Origin`] keeps the pending batches of each proposal queue in order. A batch gets its sequence
//! number when it is first sent, so an unsent batch can be aborted without leaving a gap.
//! [`Watermarks`] holds the last appended sequence number of every member's queues. It is derived
//! only from the snapshot and the log, so every leader knows it. Neither type knows about terms or
//! messages.

use std::collections::VecDeque;

use super::types::{
    ENTRY_HEADER_BYTES, Entry, EntryBody, MemberId, Millis, Payload, Seq, Stream, Ticket,
};

/// The last sequence number of a proposal queue as of some log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Watermark {
    pub origin: MemberId,
    pub stream: Stream,
    pub seq: Seq,
}

/// Sorted by origin and queue. A removed member's queues are dropped, since its id is never reused.
/// Announcement channels belong to no member and are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Watermarks(Vec<Watermark>);

impl Watermarks {
    pub(crate) fn new(mut watermarks: Vec<Watermark>) -> Self {
        watermarks.sort_unstable();
        watermarks.dedup_by_key(|mark| (mark.origin, mark.stream));
        Self(watermarks)
    }

    pub(crate) fn to_vec(&self) -> Vec<Watermark> {
        self.0.clone()
    }

    pub(crate) fn get(&self, origin: MemberId, stream: Stream) -> Seq {
        self.position(origin, stream).map_or(Seq(0), |at| self.0[at].seq)
    }

    /// Updates the watermarks for a newly appended entry.
    pub(crate) fn note(&mut self, entry: &Entry) {
        match &entry.body {
            EntryBody::Batch { origin, stream, seq, .. } => match self.position(*origin, *stream) {
                Ok(at) => self.0[at].seq = *seq,
                Err(at) => {
                    let mark = Watermark { origin: *origin, stream: *stream, seq: *seq };
                    self.0.insert(at, mark);
                }
            },
            EntryBody::Configuration(configuration) => {
                let is_kept =
                    |origin: MemberId| origin.is_none() || configuration.member(origin).is_some();
                self.0.retain(|mark| is_kept(mark.origin));
            }
            EntryBody::Noop | EntryBody::Tick => {}
        }
    }

    fn position(&self, origin: MemberId, stream: Stream) -> Result<usize, usize> {
        self.0.binary_search_by_key(&(origin, stream), |mark| (mark.origin, mark.stream))
    }
}

/// Why a batch or a read was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GiveUpReason {
    /// The request never left this node and never will.
    NeverSent,
    /// A leader may have received the request. It may have run already, may run later, or may never
    /// run.
    OutcomeUnknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct GivenUp {
    pub stream: Stream,
    pub ticket: Ticket,
    pub reason: GiveUpReason,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Outstanding {
    /// Assigned on the first send. Invariant: numbered batches precede unnumbered ones.
    seq: Option<Seq>,
    /// `None` if aborted. An empty payload then remains to fill the sequence number.
    ticket: Option<Ticket>,
    payload: Payload,
    /// Measured on the [`RequestClock`](super::request_timeout::RequestClock).
    submitted_ms: Millis,
}

impl Outstanding {
    fn bytes(&self) -> usize {
        ENTRY_HEADER_BYTES + self.payload.weight()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct StreamQueue {
    stream: Stream,
    /// The last sequence number assigned.
    last_seq: Seq,
    queue: VecDeque<Outstanding>,
    /// The number and total size of the queued batches that were sent to the current leader.
    sent: usize,
    sent_bytes: usize,
    /// When the queue last made progress: a commit, or the first send to this leader.
    progress_ms: Millis,
    /// When a batch of this queue was last committed, on the same clock as `submitted_ms`.
    moved_ms: Millis,
    /// The sequence number that the leader last asked for, and when resending from it began.
    rewound: Option<(Seq, Millis)>,
}

impl StreamQueue {
    fn new(stream: Stream) -> Self {
        Self {
            stream,
            last_seq: Seq(0),
            queue: VecDeque::new(),
            sent: 0,
            sent_bytes: 0,
            progress_ms: 0,
            moved_ms: 0,
            rewound: None,
        }
    }

    fn rewind(&mut self, sent: usize) {
        self.sent = sent;
        self.sent_bytes = self.queue.iter().take(sent).map(Outstanding::bytes).sum();
    }

    /// Aborts the first `count` batches. A batch that was already sent is replaced by an empty one,
    /// in case the leader never received it.
    fn abort_first(&mut self, count: usize, given_up: &mut Vec<GivenUp>) {
        self.rewind(0);
        let stream = self.stream;
        let mut position = 0;
        self.queue.retain_mut(|item| {
            position += 1;
            let Some(ticket) = item.ticket.filter(|_| position <= count) else { return true };
            let sent = item.seq.is_some();
            let reason = if sent {
                item.ticket = None;
                item.payload = Payload::empty();
                GiveUpReason::OutcomeUnknown
            } else {
                GiveUpReason::NeverSent
            };
            given_up.push(GivenUp { stream, ticket, reason });
            sent
        });
    }

    fn pop(&mut self) -> Option<Outstanding> {
        let item = self.queue.pop_front()?;
        if self.sent > 0 {
            self.sent -= 1;
            self.sent_bytes -= item.bytes();
        }
        Some(item)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    streams: Vec<StreamQueue>,
}

impl Origin {
    pub(crate) fn outstanding(&self) -> usize {
        self.streams.iter().map(|stream| stream.queue.len()).sum()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.streams.iter().flat_map(|stream| &stream.queue).map(Outstanding::bytes).sum()
    }

    pub(crate) fn submit(
        &mut self,
        stream: Stream,
        ticket: Ticket,
        payload: Payload,
        awake_ms: Millis,
    ) {
        let at = self.position(stream).unwrap_or_else(|| {
            self.streams.push(StreamQueue::new(stream));
            self.streams.len() - 1
        });
        let item = Outstanding { seq: None, ticket: Some(ticket), payload, submitted_ms: awake_ms };
        self.streams[at].queue.push_back(item);
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.streams.iter().any(|stream| stream.sent < stream.queue.len())
    }

    /// Calls `send` for each batch not yet sent to the current leader, within each queue's window.
    pub(crate) fn pump(
        &mut self,
        window_bytes: usize,
        now: Millis,
        mut send: impl FnMut(Stream, Seq, &Payload),
    ) {
        for stream in &mut self.streams {
            while let Some(item) = stream.queue.get_mut(stream.sent) {
                let bytes = item.bytes();
                if stream.sent > 0 && stream.sent_bytes + bytes > window_bytes {
                    break;
                }
                let seq = *item.seq.get_or_insert_with(|| {
                    stream.last_seq = stream.last_seq.next();
                    stream.last_seq
                });
                send(stream.stream, seq, &item.payload);
                if stream.sent == 0 {
                    stream.progress_ms = now;
                }
                stream.sent += 1;
                stream.sent_bytes += bytes;
            }
        }
    }

    /// Handles the commit of one of this node's batches and returns its ticket.
    pub(crate) fn committed(
        &mut self,
        stream: Stream,
        seq: Seq,
        now: Millis,
        awake_ms: Millis,
    ) -> Option<Ticket> {
        let at = self.position(stream)?;
        let stream = &mut self.streams[at];
        if stream.queue.front()?.seq != Some(seq) {
            return None;
        }
        stream.progress_ms = now;
        stream.moved_ms = awake_ms;
        stream.rewound = None;
        stream.pop()?.ticket
    }

    /// Marks all pending batches for resending, after a leader change or a reconnect.
    pub(crate) fn rewind(&mut self) {
        for stream in &mut self.streams {
            stream.rewind(0);
            stream.rewound = None;
        }
    }

    /// Excludes the last `ms` from stall detection, because no queue could have made progress.
    pub(crate) fn discount_pause(&mut self, ms: Millis, now: Millis) {
        for stream in &mut self.streams {
            stream.progress_ms = stream.progress_ms.saturating_add(ms).min(now);
        }
    }

    /// Marks queues that have made no progress for `timeout` for resending. Returns whether there
    /// were any. Large batches get the time that a slow link needs for them.
    pub(crate) fn rewind_stalled(&mut self, timeout: Millis, now: Millis) -> bool {
        let mut stalled = false;
        for stream in &mut self.streams {
            let overdue_ms = now.saturating_sub(stream.progress_ms).checked_sub(timeout);
            let mut sent = stream.queue.iter().take(stream.sent);
            if stream.sent > 0
                && overdue_ms.is_some_and(|ms| sent.all(|it| ms >= it.payload.transfer_ms()))
            {
                stream.rewind(0);
                stream.progress_ms = now;
                stalled = true;
            }
        }
        stalled
    }

    /// Resends from `expected`, the batch that the leader is waiting for. A repeat of the same
    /// request within `pause` is ignored, because it is a response to batches that were already in
    /// flight.
    pub(crate) fn expected(&mut self, stream: Stream, expected: Seq, pause: Millis, now: Millis) {
        let Some(at) = self.position(stream) else { return };
        let stream = &mut self.streams[at];
        if let Some((seq, at_ms)) = stream.rewound
            && seq == expected
            && now.saturating_sub(at_ms) < pause
        {
            return;
        }
        let wanted = stream.queue.iter().take(stream.sent).position(|i| i.seq == Some(expected));
        if let Some(position) = wanted {
            stream.rewind(position);
            stream.rewound = Some((expected, now));
        }
    }

    /// Aborts batches that have waited for `timeout` plus the time needed to transfer them and
    /// their predecessors at `bytes_per_ms`. The wait starts at submission or at the queue's last
    /// commit, whichever is later.
    pub(crate) fn abort(
        &mut self,
        timeout: Millis,
        bytes_per_ms: u64,
        awake_ms: Millis,
        given_up: &mut Vec<GivenUp>,
    ) {
        for stream in &mut self.streams {
            let mut bytes = 0;
            let is_over = |item: &&Outstanding| {
                bytes += item.bytes() as u64;
                let waited = awake_ms.saturating_sub(item.submitted_ms.max(stream.moved_ms));
                item.ticket.is_none() || waited >= timeout + bytes / bytes_per_ms
            };
            // Stop at the first batch that has not timed out: the rest were submitted later.
            let over = stream.queue.iter().take_while(is_over);
            let last = over.enumerate().filter(|(_, item)| item.ticket.is_some()).last();
            if let Some(count) = last.map(|(position, _)| position + 1) {
                stream.abort_first(count, given_up);
            }
        }
    }

    /// Handles an installed snapshot. This node's batches that it covers were executed, but their
    /// results are unknown here.
    pub(crate) fn skip_to(
        &mut self,
        id: MemberId,
        watermarks: &Watermarks,
        given_up: &mut Vec<GivenUp>,
    ) {
        for stream in &mut self.streams {
            let last = watermarks.get(id, stream.stream);
            let within = |item: &Outstanding| item.seq.is_some_and(|seq| seq <= last);
            while stream.queue.front().is_some_and(within) {
                let item = stream.pop().expect("invariant: it has a front");
                if let Some(ticket) = item.ticket {
                    let reason = GiveUpReason::OutcomeUnknown;
                    given_up.push(GivenUp { stream: stream.stream, ticket, reason });
                }
            }
        }
    }

    fn position(&self, stream: Stream) -> Option<usize> {
        self.streams.iter().position(|known| known.stream == stream)
    }
}

#[cfg(test)]
mod tests;
