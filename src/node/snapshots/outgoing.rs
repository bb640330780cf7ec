//! Snapshots that this node, as leader, sends to members which need entries that are gone from its
//! log.
//!
//! This module keeps the members that need a snapshot, the progress of those that are being sent
//! one, and the part of the log that they need afterwards. It neither sends messages nor makes
//! snapshots: [`OutgoingSnapshots::next_order`] returns the next order to apply, and
//! [`OutgoingSnapshots::next_message`] the next message.
//!
//! # A round
//! One snapshot is made at a time. It serves the members that are ready when it begins; others wait
//! for the next one. Apply begins it and reports its last entry. First comes the chunk of consensus
//! for that entry, then the chunks of the engine as they are made. Each chunk goes to every
//! receiver, and is dropped when all have read it. Apply makes at most [`SNAPSHOT_WINDOW_BYTES`]
//! more than the slowest receiver has read, so no node holds more than that.
//!
//! A receiver leaves the round if its link breaks, or if it reads nothing of what it was sent for
//! [`SNAPSHOT_STALL_MS`]. The round ends with its last receiver. Apply gives a round up when it has
//! to hold too many former values for it. A new one begins after a pause, which grows with each
//! round in a row that is given up, as does what apply may hold. So clients that change much cannot
//! keep members from joining.

use std::collections::VecDeque;

use crate::limits::{
    SNAPSHOT_PAUSE_MS, SNAPSHOT_PAUSE_MS_MAX, SNAPSHOT_PIECE_BYTES, SNAPSHOT_STALL_MS,
    SNAPSHOT_WINDOW_BYTES,
};
use crate::net::frame::{SnapshotBody, SnapshotMessage};
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::types::Payload;
use crate::raft::{ProgressState, Raft, SnapshotState};
use crate::snapshot;

use crate::node::runtime::mailbox::MakingOrder;

#[doc(hidden)]
pub use crate::node::compat::outgoing::Outgoing;

#[derive(Default)]
pub struct OutgoingSnapshots {
    /// Members that need a snapshot and are not being sent one yet.
    wanted: Vec<MemberId>,
    round: Option<Round>,
    /// The number of the newest round.
    number: u64,
    /// How many rounds apply has given up since a member has last read a whole snapshot.
    given_up: u32,
    /// No round begins before this.
    next_round_ms: Millis,
    /// Orders for apply, each with the number of its round.
    orders: VecDeque<(u64, MakingOrder)>,
    /// Members that have read their snapshot and whose log is still far from the end of the
    /// leader's.
    catching_up: Vec<CatchingUp>,
    pub created: u64,
    pub newest: Option<Newest>,
}

/// The newest snapshot that a member has read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Newest {
    pub last_index: Index,
    pub bytes: u64,
    /// Time from its begin until a member had read it.
    pub made_in_ms: Millis,
}

enum Round {
    /// Apply has not reported the last entry yet. These members are to receive the snapshot.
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
    /// The limit, in bytes, for the chunks of apply.
    granted: u64,
    /// The size of the chunk of consensus, which apply does not make.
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
    /// When it last read a chunk, or got one after it had read all earlier ones.
    progress_ms: Millis,
}

struct CatchingUp {
    peer: MemberId,
    last_index: Index,
    snapshot_bytes: usize,
}

/// The part of the log that must stay for members that are receiving a snapshot or catching up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pin {
    /// Entries after this one must stay.
    pub after: Index,
    /// The size of the largest snapshot among theirs.
    pub snapshot_bytes: usize,
}

impl OutgoingSnapshots {
    /// Adds a member that needs a new snapshot. Any earlier transfer to it is useless and ends.
    pub fn want(&mut self, peer: MemberId) {
        self.forget(peer);
        self.wanted.push(peer);
    }

    /// Ends everything that is under way for `peer`.
    pub fn forget(&mut self, peer: MemberId) {
        self.wanted.retain(|wanted| *wanted != peer);
        self.catching_up.retain(|catching_up| catching_up.peer != peer);
        match &mut self.round {
            Some(Round::Beginning(peers)) => peers.retain(|waiting| *waiting != peer),
            Some(Round::Sending(sending)) => sending.receivers.retain(|it| it.peer != peer),
            None => {}
        }
        self.end_if_without_receivers();
    }

    /// Ends everything, because this node no longer leads.
    pub fn forget_all(&mut self) {
        self.wanted.clear();
        self.catching_up.clear();
        self.given_up = 0;
        self.end_round();
    }

    /// Whether a snapshot is being made or sent.
    pub fn is_busy(&self) -> bool {
        self.round.is_some()
    }

    /// Whether members still need the log because of their snapshot.
    pub fn is_waited_for(&self) -> bool {
        self.round.is_some() || !self.catching_up.is_empty()
    }

    /// Whether apply is beginning a snapshot. Until it has, it is unknown where the log must begin.
    pub fn is_beginning(&self) -> bool {
        matches!(self.round, Some(Round::Beginning(_)))
    }

    /// Begins a round if there is none and a member is ready for it.
    ///
    /// `is_there` tells whether a member is connected and was heard lately. No snapshot is made for
    /// a member that cannot receive it.
    pub fn begin_if_wanted(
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
        let (ready, others) = self.wanted.iter().partition(|id| is_there(**id));
        self.wanted = others;
        let ready: Vec<MemberId> = ready;
        if !ready.is_empty() {
            // Nobody wanted one for long after the last was given up: much may have changed.
            if now_ms >= self.next_round_ms + SNAPSHOT_PAUSE_MS_MAX {
                self.given_up = 0;
            }
            self.number += 1;
            self.round = Some(Round::Beginning(ready));
            self.orders.push_back((self.number, MakingOrder::Begin { given_up: self.given_up }));
        }
    }

    /// The next order to apply, and the number of its round.
    pub fn next_order(&mut self) -> Option<(u64, MakingOrder)> {
        if let Some(Round::Sending(sending)) = &mut self.round
            && let Some(bytes) = sending.grant()
        {
            self.orders.push_back((self.number, MakingOrder::Grant { bytes }));
        }
        self.orders.pop_front()
    }

    /// Whether a report about this round still matters.
    fn is_current(&self, number: u64) -> bool {
        number == self.number && self.round.is_some()
    }

    /// Handles the begin of a snapshot by apply. `state` is the part of consensus; `None` if this
    /// node no longer leads or its log no longer reaches back that far.
    pub fn begun(&mut self, number: u64, state: Option<SnapshotState>, now_ms: Millis) {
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
                log::info!("sending member {peer} a snapshot up to {last_index}");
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

    /// Adds chunks that apply has made for a round.
    pub fn made(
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

    /// Ends a round that apply has given up; returns the members that have part of it.
    pub fn give_up(&mut self, number: u64, now_ms: Millis) -> Vec<MemberId> {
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
    pub fn next_message(&mut self, from: MemberId, now_ms: Millis) -> Option<SnapshotMessage> {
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
    pub fn on_read(&mut self, peer: MemberId, last_index: Index, chunks: u64, now_ms: Millis) {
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
            let snapshot_bytes = sending.snapshot_bytes();
            self.given_up = 0;
            self.newest = Some(Newest {
                last_index,
                bytes: sending.made_bytes,
                made_in_ms: now_ms.saturating_sub(sending.began_ms),
            });
            sending.receivers.remove(at);
            self.catching_up.push(CatchingUp { peer, last_index, snapshot_bytes });
        }
        sending.drop_read();
        self.end_if_without_receivers();
    }

    /// Handles a refusal; returns whether `peer` was being sent that snapshot.
    pub fn on_refused(&mut self, peer: MemberId, last_index: Index) -> bool {
        let Some(Round::Sending(sending)) = &mut self.round else { return false };
        let before = sending.receivers.len();
        if sending.last_index == last_index {
            sending.receivers.retain(|it| it.peer != peer);
        }
        let was_receiver = sending.receivers.len() < before;
        self.end_if_without_receivers();
        was_receiver
    }

    /// Removes the receivers that have read nothing for too long, and returns them.
    pub fn take_stalled(&mut self, now_ms: Millis) -> Vec<MemberId> {
        let Some(Round::Sending(sending)) = &mut self.round else { return Vec::new() };
        let is_stalled = |it: &Receiver| {
            it.read < it.sent && now_ms.saturating_sub(it.progress_ms) > SNAPSHOT_STALL_MS
        };
        let stalled = sending.receivers.extract_if(.., |it| is_stalled(it));
        let stalled = stalled.map(|it| it.peer).collect();
        self.end_if_without_receivers();
        stalled
    }

    /// The part of the log that must stay. Members whose log reaches beyond `near_end` need
    /// nothing.
    pub fn pin(&mut self, raft: &Raft, near_end: Index) -> Option<Pin> {
        let after_of = |it: &CatchingUp| match raft.peer_status(it.peer) {
            // It has read the snapshot, and has not reported yet that it is installed.
            Some(peer) if peer.state == ProgressState::Snapshot => Some(it.last_index),
            Some(peer) => Some(Index(peer.next_index.0.saturating_sub(1))),
            None => None,
        };
        self.catching_up.retain(|it| after_of(it).is_some_and(|after| after < near_end));
        let catching_up = self
            .catching_up
            .iter()
            .filter_map(|it| Some(Pin { after: after_of(it)?, snapshot_bytes: it.snapshot_bytes }));
        let sending = match &self.round {
            Some(Round::Sending(it)) => {
                Some(Pin { after: it.last_index, snapshot_bytes: it.snapshot_bytes() })
            }
            _ => None,
        };
        sending.into_iter().chain(catching_up).reduce(|a, b| Pin {
            after: a.after.min(b.after),
            snapshot_bytes: a.snapshot_bytes.max(b.snapshot_bytes),
        })
    }

    /// Ends all transfers, because the log can no longer wait for their receivers: they need newer
    /// snapshots. Returns the members that are being sent one.
    pub fn take_outrun(&mut self) -> Vec<MemberId> {
        self.catching_up.clear();
        match self.end_round() {
            Some(Round::Sending(sending)) => sending.receivers.iter().map(|it| it.peer).collect(),
            _ => Vec::new(),
        }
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
    /// The new limit for apply, if it is well above the present one.
    fn grant(&mut self) -> Option<u64> {
        let read = self.receivers.iter().map(|it| it.read_bytes).min()?;
        let bytes = (read + SNAPSHOT_WINDOW_BYTES as u64).saturating_sub(self.head_bytes);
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

    /// An empty window takes a chunk of any size.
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
