//! The output of a pass: all work for the caller, collected and returned at once.

use std::mem;
use std::sync::Arc;

use super::Raft;
use super::lease::is_lease_id;
use super::message::{Body, Message};
use super::origin::GivenUp;
use super::quorum::{is_quorum, reached_by_quorum};
use super::read::ReadReady;
use super::role::Role;
use super::transfer::TransferError;
use super::types::{Configuration, Entry, EntryBody, Index, MemberId, Millis, Round, Ticket};

/// An entry to be applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Committed {
    pub entry: Entry,
    /// Set if this is a batch from this node's clients and it was not aborted.
    pub ticket: Option<Ticket>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Output {
    pub messages: Vec<Message>,
    /// In log order, each entry once.
    pub committed: Vec<Committed>,
    pub reads: Vec<ReadReady>,
    pub given_up: Vec<GivenUp>,
    /// The active configuration, if an append, a truncation or a snapshot changed it.
    pub configuration: Option<Arc<Configuration>>,
    /// Peers that need a snapshot to catch up.
    pub snapshots_wanted: Vec<MemberId>,
    /// The result of the leadership transfer, if one just finished.
    pub transfer: Option<Result<(), TransferError>>,
}

impl Output {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Clears the output but keeps its allocations.
    pub fn clear(&mut self) {
        self.messages.clear();
        self.committed.clear();
        self.reads.clear();
        self.given_up.clear();
        self.configuration = None;
        self.snapshots_wanted.clear();
        self.transfer = None;
    }
}

impl Raft {
    /// Whether [`Self::take_output`] has work to do. The output may still turn out to be empty.
    pub fn has_output(&self) -> bool {
        self.dirty
    }

    /// Finishes the pass and returns its output.
    pub fn take_output(&mut self) -> Output {
        let mut output = Output::default();
        self.take_output_into(&mut output);
        output
    }

    /// Like [`Self::take_output`], but clears and reuses the buffers of `output`.
    pub fn take_output_into(&mut self, output: &mut Output) {
        output.clear();
        if !mem::take(&mut self.dirty) {
            return;
        }
        self.release_unwanted_lease();
        self.release_held();
        self.pump_origin();
        // A single voter can commit the entry that leaves a joint configuration as soon as it
        // appends it.
        while self.advance_commit() {
            self.advance_membership();
        }
        let has_committed_early = self.commit_own_batches();
        let commits = self.handed_out_index < self.commit_index;
        self.deliver_committed();
        self.ask_for_reads();
        self.conclude_rounds();
        self.own_reads.take_readable(self.commit_index, &mut self.out.reads);
        self.send_expected();
        if !self.defer_appends(commits) {
            self.send_appends();
            self.send_acknowledgement(has_committed_early);
            self.notify_removed_members();
        }
        mem::swap(&mut self.out, output);
    }

    fn deliver_committed(&mut self) {
        if self.handed_out_index == self.commit_index || !self.has_state() {
            return;
        }
        let (now, awake_ms) = (self.now.monotonic_ms, self.request_clock.awake_ms);
        let released = self.released_index();
        let mut peers = match &mut self.role {
            Role::Leader(leader) => Some(&mut leader.peers),
            _ => None,
        };
        for entry in self.log.range(self.handed_out_index, self.commit_index) {
            let mut ticket = None;
            match &entry.body {
                EntryBody::Batch { origin, stream, seq, .. } if *origin == self.id => {
                    ticket = self.origin.committed(*stream, *seq, now, awake_ms);
                }
                // The origin's clients are waiting only for the commit index, so send it
                // immediately.
                EntryBody::Batch { origin, .. } => {
                    let peer =
                        peers.iter_mut().flat_map(|p| p.iter_mut()).find(|p| p.id == *origin);
                    if let Some(peer) = peer.filter(|peer| entry.index > peer.early_index) {
                        peer.owe_commit(entry.index, released);
                    }
                }
                // All members, including removed ones, act when a configuration commits.
                EntryBody::Configuration(_) => {
                    for peer in peers.iter_mut().flat_map(|p| p.iter_mut()) {
                        peer.owe_commit(entry.index, released);
                    }
                }
                EntryBody::Noop | EntryBody::Tick => {}
            }
            self.out.committed.push(Committed { entry: entry.clone(), ticket });
        }
        self.handed_out_index = self.commit_index;
        // The commits may have freed window space in this node's proposal queues.
        self.pump_origin();
    }

    /// Requests one read index for all reads of this pass from the leader, which may be this
    /// member.
    fn ask_for_reads(&mut self) {
        let Some(leader_id) = self.leader_id().filter(|_| !self.is_leader_stalled()) else {
            return;
        };
        let repeat_at_ms = self.now.monotonic_ms + 2 * self.config.heartbeat_interval_ms;
        let Some(id) = self.own_reads.take_request(repeat_at_ms) else { return };
        if let Role::Leader(leader) = &mut self.role {
            leader.rounds.gather(self.id, id);
        } else {
            self.send(leader_id, Body::ReadIndexRequest { id });
        }
    }

    /// Lets the leader skip the read round when it and the reader form a quorum, as with three
    /// voters. The request proves the same thing as a round would: its sender was still in this
    /// term after its reads began. Members need not agree on this setting.
    pub fn count_readers(&mut self, counts: bool) {
        self.counts_readers = counts;
    }

    pub(super) fn on_read_index_request(&mut self, from: MemberId, id: u64) {
        if is_lease_id(id) {
            self.on_lease_request(from, id);
        } else if self.configuration().may_serve(from) && self.peer_mut(from).is_some() {
            // A reader can use the index only once it knows that the index is committed.
            self.owe_commit_to(from, self.commit_index);
            self.confirm_read(from, id);
        }
    }

    /// Responds to the request `id` once it is certain that this member was still the leader when
    /// the request was sent.
    pub(super) fn confirm_read(&mut self, reader: MemberId, id: u64) {
        let is_confirmed = self.counts_readers
            && self.has_committed_own_term()
            && is_quorum(self.configuration(), |voter| voter == self.id || voter == reader);
        if is_confirmed {
            self.send_read_index(reader, id, self.read_index_for(reader));
        } else if let Role::Leader(leader) = &mut self.role {
            leader.rounds.gather(reader, id);
        }
    }

    /// `reader` may be the leader itself.
    pub(super) fn send_read_index(&mut self, reader: MemberId, id: u64, index: Index) {
        let at_ms = self.log_time_ms();
        if reader == self.id {
            return self.on_read_index_response(id, index, at_ms);
        }
        // The append requests so far may have carried a lower commit index.
        if self.rear_guard.is_on && !is_lease_id(id) {
            self.owe_commit_to(reader, index);
        }
        self.send(reader, Body::ReadIndexResponse { id, index, at_ms });
    }

    pub(super) fn on_read_index_response(&mut self, id: u64, index: Index, at_ms: Millis) {
        if is_lease_id(id) {
            return self.on_lease_response(id, index, at_ms);
        }
        // The leader leaves out the entries that this follower has committed early.
        let own = if self.is_leader() { Index::ZERO } else { self.rear_guard.tried_index };
        self.own_reads.ready(id, index.max(own), at_ms);
    }

    fn owe_commit_to(&mut self, id: MemberId, index: Index) {
        let released = self.released_index();
        self.peer_mut(id).into_iter().for_each(|peer| peer.owe_commit(index, released));
    }

    fn conclude_rounds(&mut self) {
        self.confirm_rounds();
        let can_begin = matches!(&self.role, Role::Leader(leader) if leader.rounds.can_begin());
        // Dissertation 6.4: a leader does not know which entries are committed until it has
        // committed one in its own term.
        if !can_begin || !self.has_committed_own_term() {
            return;
        }
        let index = self.read_index_for(self.id);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.rounds.begin(index);
        // A single voter is a quorum.
        self.confirm_rounds();
    }

    /// Answers the requests of every round that a quorum has confirmed.
    fn confirm_rounds(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        if !leader.rounds.is_waiting() {
            return;
        }
        let current = leader.rounds.current();
        let answered = Round(reached_by_quorum(self.configuration(), |id| {
            if id == self.id {
                current.0
            } else {
                leader.peers.iter().find(|p| p.id == id).map_or(0, |p| p.round_acked.0)
            }
        }));
        while let Role::Leader(leader) = &mut self.role
            && let Some((index, requests)) = leader.rounds.take_confirmed(answered)
        {
            for request in requests {
                self.send_read_index(request.reader, request.id, index);
            }
        }
    }
}

#[cfg(test)]
mod tests;
