//! The snapshots that the leader sends to members that need entries it has already compacted.
//!
//! This module tracks which members need a snapshot, the progress of each transfer, and the log
//! entries that the receivers will need afterwards. It does no I/O:
//! [`OutgoingSnapshots::next_order`] returns the next instruction for the apply role, and
//! [`OutgoingSnapshots::next_message`] the next message to send.
//!
//! # A round
//! One snapshot is built at a time, in a *round* that serves all members that are ready when it
//! starts; others wait for the next round. The apply role starts it and reports its last index. The
//! first chunk holds the consensus state at that index, and the engine's chunks follow as they are
//! built. A chunk is dropped once every receiver has read it. The apply role stays at most
//! [`SNAPSHOT_WINDOW_BYTES`] ahead of the slowest receiver, which bounds the memory on both sides.
//!
//! A receiver is dropped from the round if its link breaks or if it stalls for
//! [`SNAPSHOT_STALL_MS`], and the round ends with its last receiver. The apply role aborts a round
//! whose copy-on-write data does not fit into memory, which pacing prevents unless a few writes
//! copy that much. Each consecutive abort raises the backoff before the next round. A member
//! that keeps refusing snapshots, or gets stuck in them, has a backoff of its own.

use std::collections::VecDeque;

use crate::base::limits::{
    SNAPSHOT_PAUSE_MS, SNAPSHOT_PAUSE_MS_MAX, SNAPSHOT_PIECE_BYTES, SNAPSHOT_STALL_MS,
    SNAPSHOT_WINDOW_BYTES,
};
use crate::net::frame::{SnapshotBody, SnapshotMessage};
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::types::Payload;
use crate::raft::{ProgressState, Raft, SnapshotState};
use crate::snapshot;

use crate::node::shared::mail::MakingOrder;

/// The backoff after a member's first refusal, and after many. A member that is too small for the
/// data refuses only at the end, so each attempt costs a whole snapshot.
const REFUSED_PAUSE_MS: Millis = 500;
const REFUSED_PAUSE_MS_MAX: Millis = 120_000;

/// The window while memory is exhausted. The usual one could get a stalled leader killed.
const EXHAUSTED_WINDOW_BYTES: usize = 2 * SNAPSHOT_PIECE_BYTES;

#[derive(Default)]
pub(crate) struct OutgoingSnapshots {
    /// Members that need a snapshot and are not being sent one yet.
    wanted: Vec<MemberId>,
    round: Option<Round>,
    /// The number of the newest round.
    number: u64,
    /// How many rounds were aborted since a member last read a complete snapshot.
    given_up: u32,
    /// No round begins before this.
    next_round_ms: Millis,
    /// Instructions for the apply role, each with the number of its round.
    orders: VecDeque<(u64, MakingOrder)>,
    /// Members that have read their snapshot but are still far behind the leader's log.
    catching_up: Vec<Delivery>,
    refusals: Vec<Refusal>,
    /// Memory is exhausted, so the apply role gets a smaller window.
    pub(crate) is_exhausted: bool,
    /// The index of a periodic snapshot. Within its budget, the log keeps the entries after it.
    pub(crate) kept_index: Option<Index>,
    pub(crate) created: u64,
    pub(crate) newest: Option<Newest>,
}

/// The newest snapshot that a member has read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Newest {
    pub(crate) last_index: Index,
    pub(crate) bytes: u64,
    /// The time from the start of the snapshot until a member had read it.
    pub(crate) made_in_ms: Millis,
}

enum Round {
    /// The apply role has not reported the last index yet. These members will receive the snapshot.
    Beginning(Vec<MemberId>),
    Sending(Sending),
}

struct Sending {
    last_index: Index,
    began_ms: Millis,
    /// Chunks that not all receivers have read yet. The first of them has the number `first`.
    chunks: VecDeque<Payload>,
    first: u64,
    /// The size of all chunks made.
    made_bytes: u64,
    is_complete: bool,
    /// How many bytes of chunks the apply role may build in total.
    granted: u64,
    /// The size of the consensus chunk, which the apply role does not build.
    head_bytes: u64,
    estimated_bytes: usize,
    receivers: Vec<Receiver>,
}

/// Invariant: read <= sent <= chunks made, both in number and in bytes.
struct Receiver {
    peer: MemberId,
    sent: u64,
    sent_bytes: u64,
    read: u64,
    read_bytes: u64,
    /// When it last read a chunk, or was sent one while it had none outstanding.
    progress_ms: Millis,
}

struct Refusal {
    peer: MemberId,
    at_ms: Millis,
    pause_ms: Millis,
}

/// A member that is receiving a snapshot, or catching up after one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) peer: MemberId,
    pub(crate) round: u64,
    /// The log retains the entries after this index.
    pub(crate) after: Index,
    /// The bytes of the snapshot that it has read, and an estimate of the rest.
    pub(crate) read: usize,
    pub(crate) left: usize,
}

impl OutgoingSnapshots {
    /// Adds a member that needs a new snapshot. Any earlier transfer to it is useless and ends.
    pub(crate) fn want(&mut self, peer: MemberId) {
        self.forget(peer);
        self.wanted.push(peer);
    }

    /// Cancels everything that is pending for `peer`.
    pub(crate) fn forget(&mut self, peer: MemberId) {
        self.wanted.retain(|wanted| *wanted != peer);
        self.catching_up.retain(|catching_up| catching_up.peer != peer);
        match &mut self.round {
            Some(Round::Beginning(peers)) => peers.retain(|waiting| *waiting != peer),
            Some(Round::Sending(sending)) => sending.receivers.retain(|it| it.peer != peer),
            None => {}
        }
        self.end_if_without_receivers();
    }

    /// Cancels everything, because this node is no longer the leader.
    pub(crate) fn forget_all(&mut self) {
        self.wanted.clear();
        self.catching_up.clear();
        self.given_up = 0;
        self.end_round();
    }

    /// Whether a snapshot is being built or sent.
    pub(crate) fn is_busy(&self) -> bool {
        self.round.is_some()
    }

    /// Whether log entries are still retained for a snapshot's receivers.
    pub(crate) fn is_waited_for(&self) -> bool {
        self.round.is_some() || !self.catching_up.is_empty()
    }

    /// Whether the apply role is still starting a snapshot. Until it has, the entries to retain are
    /// unknown.
    pub(crate) fn is_beginning(&self) -> bool {
        matches!(self.round, Some(Round::Beginning(_)))
    }

    /// The members for which a round is beginning.
    pub(crate) fn first_receivers(&self) -> &[MemberId] {
        if let Some(Round::Beginning(peers)) = &self.round { peers } else { &[] }
    }

    /// Begins a round if there is none and a member is ready for it.
    ///
    /// `is_there` says whether a member is connected and has responded recently. No snapshot is
    /// built for a member that cannot receive it.
    pub(crate) fn begin_if_wanted(
        &mut self,
        raft: &Raft,
        now_ms: Millis,
        is_there: impl Fn(MemberId) -> bool,
    ) {
        let is_pausing = self.given_up > 0 && now_ms < self.next_round_ms;
        if self.wanted.is_empty() || self.round.is_some() || is_pausing {
            return;
        }
        let needs = |id: &MemberId| {
            raft.peer_status(*id).is_some_and(|peer| peer.state == ProgressState::Snapshot)
        };
        self.wanted.retain(needs);
        let backs_off =
            |id| self.refusals.iter().any(|it| it.peer == id && now_ms < it.at_ms + it.pause_ms);
        let (ready, others) = self.wanted.iter().partition(|id| !backs_off(**id) && is_there(**id));
        self.wanted = others;
        let ready: Vec<MemberId> = ready;
        if !ready.is_empty() {
            // The last abort was long ago, and the load may have changed, so reset the backoff.
            if now_ms >= self.next_round_ms + SNAPSHOT_PAUSE_MS_MAX {
                self.given_up = 0;
            }
            self.number += 1;
            self.round = Some(Round::Beginning(ready));
            self.orders.push_back((self.number, MakingOrder::Begin { given_up: self.given_up }));
        }
    }

    /// The next instruction for the apply role, and the number of its round.
    pub(crate) fn next_order(&mut self) -> Option<(u64, MakingOrder)> {
        let window = if self.is_exhausted { EXHAUSTED_WINDOW_BYTES } else { SNAPSHOT_WINDOW_BYTES };
        if let Some(Round::Sending(sending)) = &mut self.round
            && let Some(bytes) = sending.grant(window)
        {
            self.orders.push_back((self.number, MakingOrder::Grant { bytes }));
        }
        self.orders.pop_front()
    }

    /// Whether a report about this round still matters.
    pub(crate) fn is_current(&self, number: u64) -> bool {
        number == self.number && self.round.is_some()
    }

    /// Handles the apply role's report that a snapshot has started. `state` is the consensus state
    /// at its last index; `None` if this node no longer leads or has compacted that entry.
    pub(crate) fn begun(&mut self, number: u64, state: Option<SnapshotState>, now_ms: Millis) {
        if !self.is_current(number) {
            return;
        }
        let Some(Round::Beginning(peers)) = self.round.take() else { return };
        let Some(state) = state else {
            self.wanted.extend(peers);
            self.orders.push_back((number, MakingOrder::End));
            return;
        };
        let last_index = state.last_index;
        if self.given_up == 0 {
            for peer in &peers {
                log::info!("sending member {peer} a snapshot at index {last_index}");
            }
        }
        self.created += 1;
        let consensus = snapshot::write_consensus(&state);
        let head_bytes = consensus.len() as u64;
        self.round = Some(Round::Sending(Sending {
            last_index,
            began_ms: now_ms,
            chunks: VecDeque::from([consensus]),
            first: 0,
            made_bytes: head_bytes,
            is_complete: false,
            granted: 0,
            head_bytes,
            estimated_bytes: 0,
            receivers: peers.into_iter().map(|peer| Receiver::new(peer, now_ms)).collect(),
        }));
    }

    /// Adds chunks that the apply role has built for a round.
    pub(crate) fn made(
        &mut self,
        number: u64,
        chunks: Vec<Payload>,
        estimated_bytes: usize,
        is_complete: bool,
    ) {
        if !self.is_current(number) {
            return;
        }
        let Some(Round::Sending(sending)) = &mut self.round else { return };
        sending.made_bytes += bytes_of(&chunks);
        sending.chunks.extend(chunks);
        sending.estimated_bytes = estimated_bytes;
        sending.is_complete = is_complete;
    }

    /// Ends a round that the apply role has aborted; returns the members that have received part of
    /// it.
    pub(crate) fn give_up(&mut self, number: u64, now_ms: Millis) -> Vec<MemberId> {
        if !self.is_current(number) {
            return Vec::new();
        }
        let pause_ms = SNAPSHOT_PAUSE_MS << self.given_up.min(16);
        self.next_round_ms = now_ms + pause_ms.min(SNAPSHOT_PAUSE_MS_MAX);
        self.given_up += 1;
        match self.round.take() {
            Some(Round::Beginning(peers)) => peers,
            Some(Round::Sending(sending)) => sending.receivers.iter().map(|it| it.peer).collect(),
            None => Vec::new(),
        }
    }

    /// The next chunk for which a receiver has room in its window; `None` if there is none.
    pub(crate) fn next_message(
        &mut self,
        from: MemberId,
        now_ms: Millis,
    ) -> Option<SnapshotMessage> {
        let Some(Round::Sending(sending)) = &mut self.round else { return None };
        let Sending { last_index, chunks, first, receivers, .. } = sending;
        let (receiver, payload) = receivers.iter_mut().find_map(|receiver| {
            let payload = chunks.get((receiver.sent - *first) as usize)?;
            receiver.has_room(payload).then_some((receiver, payload.clone()))
        })?;
        let (to, sequence) = (receiver.peer, receiver.sent);
        receiver.note_sent(&payload, now_ms);
        let body = SnapshotBody::Chunk { sequence, payload };
        Some(SnapshotMessage { from, to, last_index: *last_index, body })
    }

    /// `peer` has read `chunks` chunks of the snapshot up to `last_index`.
    pub(crate) fn on_read(
        &mut self,
        peer: MemberId,
        last_index: Index,
        chunks: u64,
        now_ms: Millis,
    ) {
        let Some(Round::Sending(sending)) = &mut self.round else { return };
        if sending.last_index != last_index {
            return;
        }
        let Some(at) = sending.receivers.iter().position(|it| it.peer == peer) else { return };
        let receiver = &mut sending.receivers[at];
        // A receiver cannot have read more than it was sent.
        let read = chunks.min(receiver.sent);
        if read <= receiver.read {
            return;
        }
        let place = |number: u64| (number - sending.first) as usize;
        receiver.read_bytes += bytes_of(sending.chunks.range(place(receiver.read)..place(read)));
        receiver.read = read;
        receiver.progress_ms = now_ms;
        if sending.is_complete && place(read) == sending.chunks.len() {
            let (round, read) = (self.number, sending.made_bytes as usize);
            self.given_up = 0;
            self.newest = Some(Newest {
                last_index,
                bytes: sending.made_bytes,
                made_in_ms: now_ms.saturating_sub(sending.began_ms),
            });
            sending.receivers.remove(at);
            self.refusals.retain(|it| it.peer != peer);
            self.catching_up.push(Delivery { peer, round, after: last_index, read, left: 0 });
        }
        sending.drop_read();
        self.end_if_without_receivers();
    }

    /// Handles a refusal; returns whether `peer` was being sent that snapshot.
    pub(crate) fn on_refused(&mut self, peer: MemberId, last_index: Index) -> bool {
        let Some(Round::Sending(sending)) = &mut self.round else { return false };
        let before = sending.receivers.len();
        if sending.last_index == last_index {
            sending.receivers.retain(|it| it.peer != peer);
        }
        let was_receiver = sending.receivers.len() < before;
        self.end_if_without_receivers();
        was_receiver
    }

    /// Delays the next snapshot for a member that has refused one, or was stuck in it.
    pub(crate) fn back_off(&mut self, raft: &Raft, peer: MemberId, at_ms: Millis) {
        let last = self.refusals.iter().find(|it| it.peer == peer);
        let pause_ms =
            last.map_or(REFUSED_PAUSE_MS, |it| REFUSED_PAUSE_MS_MAX.min(it.pause_ms * 8));
        self.refusals.retain(|it| it.peer != peer && raft.peer_status(it.peer).is_some());
        self.refusals.push(Refusal { peer, at_ms, pause_ms });
    }

    /// The members for which the log is retained. `data_bytes` stands in for the size of a snapshot
    /// until the apply role has estimated that.
    pub(crate) fn deliveries(&self, data_bytes: usize) -> Vec<Delivery> {
        let mut all = self.catching_up.clone();
        if let Some(Round::Sending(sending)) = &self.round {
            let total =
                if sending.estimated_bytes == 0 { data_bytes } else { sending.snapshot_bytes() };
            all.extend(sending.receivers.iter().map(|it| Delivery {
                peer: it.peer,
                round: self.number,
                after: sending.last_index,
                read: it.read_bytes as usize,
                left: total.saturating_sub(it.read_bytes as usize).max(1),
            }));
        }
        all
    }

    /// The index after which the log must be retained, if any.
    pub(crate) fn retained_after(&self) -> Option<Index> {
        let sending = match &self.round {
            Some(Round::Sending(sending)) => Some(sending.last_index),
            _ => None,
        };
        self.catching_up.iter().map(|it| it.after).chain(sending).min()
    }

    /// Stops retaining the entries up to `index` for a member that is catching up.
    pub(crate) fn release_through(&mut self, peer: MemberId, index: Index) {
        self.catching_up.iter_mut().filter(|it| it.peer == peer).for_each(|it| it.after = index);
    }

    /// The members that are being sent a snapshot, and how many bytes each has read.
    pub(crate) fn readers(&self) -> impl Iterator<Item = (MemberId, u64)> {
        self.receivers().iter().map(|it| (it.peer, it.read_bytes))
    }

    fn receivers(&self) -> &[Receiver] {
        match &self.round {
            Some(Round::Sending(sending)) => &sending.receivers,
            _ => &[],
        }
    }

    /// The size of the chunks that some receiver has yet to read.
    pub(crate) fn window_bytes(&self) -> usize {
        let Some(Round::Sending(sending)) = &self.round else { return 0 };
        bytes_of(&sending.chunks) as usize
    }

    /// Removes the receivers that have read nothing for too long, and returns them.
    pub(crate) fn take_stalled(&mut self, now_ms: Millis) -> Vec<MemberId> {
        let Some(Round::Sending(sending)) = &mut self.round else { return Vec::new() };
        let is_stalled = |it: &Receiver| {
            it.read < it.sent && now_ms.saturating_sub(it.progress_ms) > SNAPSHOT_STALL_MS
        };
        let stalled = sending.receivers.extract_if(.., |it| is_stalled(it));
        let stalled = stalled.map(|it| it.peer).collect();
        self.end_if_without_receivers();
        stalled
    }

    fn end_round(&mut self) -> Option<Round> {
        let round = self.round.take();
        let is_made = matches!(&round, Some(Round::Sending(sending)) if sending.is_complete);
        if round.is_some() && !is_made {
            self.orders.push_back((self.number, MakingOrder::End));
        }
        round
    }

    fn end_if_without_receivers(&mut self) {
        let is_over = match &self.round {
            Some(Round::Beginning(peers)) => peers.is_empty(),
            Some(Round::Sending(sending)) => sending.receivers.is_empty(),
            None => false,
        };
        if is_over {
            self.end_round();
        }
    }
}

impl Sending {
    /// The new grant for the apply role, if it is well above the current one.
    fn grant(&mut self, window: usize) -> Option<u64> {
        let read = self.receivers.iter().map(|it| it.read_bytes).min()?;
        let bytes = (read + window as u64).saturating_sub(self.head_bytes);
        let is_worth_it = bytes >= self.granted + SNAPSHOT_PIECE_BYTES as u64;
        (is_worth_it && !self.is_complete).then(|| {
            self.granted = bytes;
            bytes
        })
    }

    /// Drops the chunks that all receivers have read.
    fn drop_read(&mut self) {
        let Some(read) = self.receivers.iter().map(|it| it.read).min() else { return };
        self.chunks.drain(..(read - self.first) as usize);
        self.first = read;
    }

    fn snapshot_bytes(&self) -> usize {
        self.estimated_bytes.max(self.made_bytes as usize)
    }
}

impl Receiver {
    fn new(peer: MemberId, now_ms: Millis) -> Self {
        Self { peer, sent: 0, sent_bytes: 0, read: 0, read_bytes: 0, progress_ms: now_ms }
    }

    /// An empty window accepts a chunk of any size.
    fn has_room(&self, chunk: &Payload) -> bool {
        let unread = self.sent_bytes - self.read_bytes;
        unread == 0 || unread + chunk.len() as u64 <= SNAPSHOT_WINDOW_BYTES as u64
    }

    fn note_sent(&mut self, chunk: &Payload, now_ms: Millis) {
        if self.read == self.sent {
            self.progress_ms = now_ms;
        }
        self.sent += 1;
        self.sent_bytes += chunk.len() as u64;
    }
}

fn bytes_of<'a>(chunks: impl IntoIterator<Item = &'a Payload>) -> u64 {
    chunks.into_iter().map(|chunk| chunk.len() as u64).sum()
}

#[cfg(test)]
mod tests;
