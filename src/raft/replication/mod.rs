//! Replication: the leader appends, sends, counts and commits; a follower checks, appends and
//! acknowledges (Raft 5.3, 5.4).
//!
//! The work per pass is proportional to the new entries and the number of peers. Requests are built
//! once per peer and pass, and acknowledgements to the leader are coalesced.

use std::cmp::Reverse;
use std::sync::Arc;

use smallvec::SmallVec;

use super::message::{Body, Message};
use super::progress::{Progress, ProgressState};
use super::quorum::reached_by_quorum;
use super::rear_guard::RearGuard;
use super::role::{Leader, Role};
use super::types::{
    Configuration, Entry, EntryBody, Index, MemberId, Millis, Payload, Round, Seq, Stream, Term,
};
use super::{NUMBER_MAX, Raft};

/// New commit indexes are withheld from a peer that has not responded for this many heartbeat
/// intervals.
const SILENT_HEARTBEATS: Millis = 2;

/// A follower's pending acknowledgement to the current leader, sent once per pass.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Acknowledgement {
    leader_id: MemberId,
    match_index: Index,
    round: Round,
    /// No response at all has been sent since the last request.
    is_awaited: bool,
}

impl Raft {
    pub(super) fn peer_mut(&mut self, id: MemberId) -> Option<&mut Progress> {
        match &mut self.role {
            Role::Leader(leader) => leader.peers.iter_mut().find(|peer| peer.id == id),
            _ => None,
        }
    }

    /// The timestamp for a new entry or read. Never earlier than the last entry's, whatever the
    /// leader's clock does.
    pub(super) fn log_time_ms(&self) -> Millis {
        self.log.last_at_ms().max(self.now.unix_ms)
    }

    /// Precondition: this member is the leader, or is bootstrapping the cluster.
    pub(super) fn append(&mut self, body: EntryBody) -> Index {
        let mut entry = Entry {
            index: self.log.last_index().next(),
            term: self.term,
            at_ms: self.log_time_ms(),
            seed: self.rng.next(),
            body,
        };
        if matches!(entry.body, EntryBody::Batch { origin, .. } if !origin.is_none()) {
            entry.set_micros(self.now_micros);
        }
        let index = entry.index;
        self.dirty = true;
        self.push(entry);
        index
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.watermarks.note(&entry);
        let changed = match &entry.body {
            EntryBody::Configuration(configuration) => Some(Arc::clone(configuration)),
            _ => None,
        };
        let index = entry.index;
        self.log.append(entry);
        if let Some(configuration) = changed {
            self.activate(index, configuration);
        }
    }

    /// Dissertation 4.1: a configuration takes effect when it is appended, committed or not.
    fn activate(&mut self, index: Index, configuration: Arc<Configuration>) {
        self.out.configuration = Some(Arc::clone(&configuration));
        self.configurations.push((index, configuration));
        self.prune_shutdown_notices();
        self.sync_peers();
        self.review_leases();
    }

    /// Whether this member accepts batches and membership changes: it is the leader, and no
    /// leadership transfer is in progress.
    pub(super) fn accepts_proposals(&self) -> bool {
        self.is_leader() && self.transfer.is_none()
    }

    pub(super) fn tick_leader(&mut self) {
        self.check_quorum();
        let now = self.now.monotonic_ms;
        let Role::Leader(leader) = &mut self.role else { return };
        if now < leader.heartbeat_ms {
            return;
        }
        leader.heartbeat_ms = now + self.config.heartbeat_interval_ms;
        for peer in &mut leader.peers {
            peer.owed = true;
        }
        self.dirty = true;
        self.send_timeout_now();
        // Resume a membership change that was blocked by a transfer that has now failed.
        self.advance_membership();
        self.remove_dead_members();
    }

    pub(super) fn on_append_request(
        &mut self,
        from: MemberId,
        previous: (Index, Term),
        leader_commit_index: Index,
        round: Round,
        entries: Vec<Entry>,
    ) {
        let (prev_index, prev_term) = previous;
        if !self.is_well_formed(previous, &entries) {
            return;
        }
        if let Some(lacked) = self.discarded_for {
            return self.request_snapshot(from, lacked, round);
        }
        // Raft 5.3, the consistency check. Committed entries are in the log of every later leader
        // (5.4.3), so there is nothing to compare up to the commit index.
        if prev_index > self.commit_index && self.log.term_at(prev_index) != Some(prev_term) {
            let (hint_index, hint_term) = self.log.last_not_after_term(prev_index, prev_term);
            self.send(from, Body::AppendRejected { prev_index, hint_index, hint_term, round });
            return;
        }
        let last_new = Index(prev_index.0 + entries.len() as u64);
        for entry in entries {
            if entry.index <= self.commit_index {
                continue;
            }
            if entry.index <= self.log.last_index() {
                if self.log.term_at(entry.index) == Some(entry.term) {
                    continue;
                }
                self.truncate(entry.index);
            }
            self.push(entry);
        }
        // Commit only as far as this request has shown the logs to match.
        self.commit_index = self.commit_index.max(leader_commit_index.min(last_new));
        self.note_settled(leader_commit_index);
        let match_index = self.commit_index.max(last_new);
        self.verified_index = self.verified_index.max(match_index);
        let due = self.unacknowledged.get_or_insert(Acknowledgement {
            leader_id: from,
            match_index,
            round,
            is_awaited: true,
        });
        due.leader_id = from;
        due.is_awaited = true;
        due.match_index = due.match_index.max(match_index);
        due.round = due.round.max(round);
    }

    /// Whether a leader of this term could have sent these entries: they are contiguous, their
    /// terms are in order, and their content is valid.
    fn is_well_formed(&self, previous: (Index, Term), entries: &[Entry]) -> bool {
        let (mut index, mut term) = previous;
        if index.0 >= NUMBER_MAX || term > self.term {
            return false;
        }
        for entry in entries {
            if entry.index != index.next() || entry.term < term || entry.term > self.term {
                return false;
            }
            let is_possible = match &entry.body {
                EntryBody::Batch { seq, .. } => seq.0 < NUMBER_MAX,
                EntryBody::Configuration(configuration) => configuration.is_valid(),
                EntryBody::Noop | EntryBody::Tick => true,
            };
            if !is_possible || entry.at_ms >= NUMBER_MAX {
                return false;
            }
            (index, term) = (entry.index, entry.term);
        }
        // Entries after the commit index extend the local log, whose terms must never decrease.
        let first_new = entries.iter().find(|entry| entry.index > self.commit_index);
        let before = first_new.and_then(|entry| self.log.term_at(entry.index.previous()));
        let fits = |before| first_new.is_none_or(|entry| before <= entry.term);
        before.is_none_or(fits)
    }

    /// Drops the uncommitted entries from `index` onward and reverts any configurations among them.
    fn truncate(&mut self, index: Index) {
        assert!(index > self.commit_index, "committed entries are never truncated");
        self.log.truncate(index);
        self.verified_index = self.verified_index.min(index.previous());
        let kept = self.configurations.partition_point(|(at, _)| *at < index);
        if kept < self.configurations.len() {
            self.configurations.truncate(kept);
            self.out.configuration = Some(Arc::clone(self.configuration()));
        }
        self.watermarks = self.watermarks_base.clone();
        for entry in self.log.range(self.log.snapshot_index(), self.log.last_index()) {
            self.watermarks.note(entry);
        }
    }

    pub(super) fn on_append_accepted(&mut self, from: MemberId, match_index: Index, round: Round) {
        let now = self.now.monotonic_ms;
        if match_index > self.log.last_index() {
            return;
        }
        let known = self.log.term_at(match_index).is_some();
        let released = self.released_index();
        let Some(peer) = self.peer_mut(from) else { return };
        peer.heard(round, now);
        // A peer that is waiting for a snapshot reports its position in every heartbeat response.
        // Replication resumes once that position is within the log.
        if peer.state == ProgressState::Snapshot && !known {
            return;
        }
        peer.accepted(match_index);
        // Commits may have been withheld while the peer was unresponsive.
        peer.owed |= peer.commit_notified < peer.commit_sent && peer.withheld_until <= released;
        self.on_peer_advanced(from);
    }

    pub(super) fn on_append_rejected(
        &mut self,
        from: MemberId,
        prev_index: Index,
        hint: (Index, Term),
        round: Round,
    ) {
        let now = self.now.monotonic_ms;
        let (agree_index, _) = self.log.last_not_after_term(hint.0, hint.1);
        // If the hint precedes the start of the log, the next send detects that a snapshot is
        // needed.
        let agree_index = agree_index.min(hint.0);
        let Some(peer) = self.peer_mut(from) else { return };
        peer.heard(round, now);
        peer.rejected(prev_index, agree_index);
        if prev_index == Index::ZERO && hint.0 > prev_index {
            self.on_snapshot_request(from, hint);
        }
    }

    /// Handles a batch forwarded by another member. Each sequence number is appended once and in
    /// order, so a batch that is sent twice runs only once.
    pub(super) fn on_forward(
        &mut self,
        from: MemberId,
        stream: Stream,
        seq: Seq,
        payload: Payload,
    ) {
        if !self.accepts_proposals() || !self.configuration().may_serve(from) {
            return;
        }
        let last = self.last_taken(from, stream);
        if seq == last.next() && seq.0 < NUMBER_MAX {
            self.take_batch(from, stream, seq, payload);
        } else if seq > last && !self.expected_owed.contains(&(from, stream)) {
            self.expected_owed.push((from, stream));
        }
    }

    pub(super) fn send_expected(&mut self) {
        for (origin, stream) in std::mem::take(&mut self.expected_owed) {
            if self.configuration().member(origin).is_none() {
                continue;
            }
            let expected = self.last_taken(origin, stream).next();
            self.send(origin, Body::ForwardExpected { stream, expected });
        }
    }

    /// Forwards this node's pending batches to the leader, or appends them if this member is the
    /// leader.
    pub(super) fn pump_origin(&mut self) {
        if !self.origin.has_unsent() {
            return;
        }
        let Some(leader_id) = self.leader_id().filter(|_| !self.is_leader_stalled()) else {
            return;
        };
        // A removed member's watermarks are discarded, so a leader that has removed itself no
        // longer knows which of its batches are in the log.
        let appends = self.accepts_proposals() && self.configuration().member(self.id).is_some();
        if leader_id == self.id && (!appends || self.is_held()) {
            return;
        }
        let window_bytes = self.config.inflight_bytes_max;
        let now = self.now.monotonic_ms;
        let mut origin = std::mem::take(&mut self.origin);
        origin.pump(window_bytes, now, |stream, seq, payload| {
            if leader_id != self.id {
                self.send(leader_id, Body::Forward { stream, seq, payload: payload.clone() });
            } else if seq == self.last_taken(self.id, stream).next() {
                self.take_batch(self.id, stream, seq, payload.clone());
            }
        });
        self.origin = origin;
    }

    /// Raft 5.3, 5.4.2: commits the entries that a quorum has replicated. Returns whether the
    /// commit index advanced.
    pub(super) fn advance_commit(&mut self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        if self.commit_index == self.log.last_index() {
            return false;
        }
        let reached = self.quorum_index(leader);
        let reached = reached.min(leader.lease_limit(self.id));
        // Raft 5.4.2: only entries of the current term commit by counting replicas. Earlier entries
        // commit along with them.
        if reached <= self.commit_index || self.log.term_at(reached) != Some(self.term) {
            return false;
        }
        self.commit_index = reached;
        self.rear_guard.note_commit(reached);
        true
    }

    /// The last index that a quorum has in its logs.
    #[inline]
    pub(super) fn quorum_index(&self, leader: &Leader) -> Index {
        let last_index = self.log.last_index();
        Index(reached_by_quorum(self.configuration(), |id| {
            if id == self.id { last_index.0 } else { leader.match_index(id).0 }
        }))
    }

    /// Sends each peer one AppendRequest with the entries appended in this pass, within its window.
    /// Sends an empty request to a peer that needs one anyway.
    pub(super) fn send_appends(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let asking = leader.rounds.is_waiting();
        let confirmers = if asking { self.round_confirmers() } else { 0 };
        let released = self.released_index();
        let Role::Leader(leader) = &mut self.role else { return };
        let sent_before: SmallVec<[_; 4]> =
            leader.peers.iter().map(|peer| (peer.id, peer.next_index.previous())).collect();
        let (round, before) = (leader.rounds.current(), leader.noop_index.previous());
        let (now, timeout_ms) =
            (self.now.monotonic_ms, SILENT_HEARTBEATS * self.config.heartbeat_interval_ms);
        for (position, peer) in leader.peers.iter_mut().enumerate() {
            if peer.held_until > self.commit_index {
                continue;
            }
            // A departing peer gets no further request, so do not wait for its acknowledgement.
            let news = match self.awaited.contains(&peer.id) && !peer.leaving {
                true => released.min(peer.match_index),
                false => released,
            };
            peer.owed |= peer.commit_sent < peer.commit_owed.min(released);
            let mut sender = Sender {
                from: self.id,
                term: self.term,
                commit_index: match self.withholds_commits {
                    true => peer.may_learn(news, before, now, timeout_ms),
                    false => released,
                },
                round,
                log: &self.log,
                messages: &mut self.out.messages,
            };
            let mut sent = sender.send_entries(peer, &self.config);
            let asked = asking && peer.round_sent < round && confirmers >> position & 1 == 1;
            if !sent && (peer.owed || asked) {
                sent = sender.send_empty(peer);
            }
            if sent {
                peer.owed = false;
                peer.round_sent = round;
                peer.commit_sent = released;
                peer.commit_notified = sender.commit_index;
            } else if sender.lacks_entries_for(peer) {
                peer.become_snapshot();
                self.out.snapshots_wanted.push(peer.id);
                let last_term = self.log.term_at(self.commit_index);
                let body = Body::SnapshotOffer {
                    last_index: self.commit_index,
                    last_term: last_term.expect("invariant: the commit index is in the log"),
                };
                let (from, to, term) = (self.id, peer.id, self.term);
                self.out.messages.push(Message { from, to, term, body });
            }
        }
        self.expect_early_commits(&sent_before);
    }

    /// A bitmask of the peers to contact just to confirm a read round: the fewest that form a
    /// quorum with the leader, preferring those that respond most promptly. Every request carries
    /// the current round, so if these peers fail to confirm it, the others do on the next
    /// heartbeat.
    fn round_confirmers(&self) -> u64 {
        const ALL: u64 = u64::MAX;
        let Role::Leader(leader) = &self.role else { return ALL };
        let configuration = self.configuration();
        if configuration.is_joint() || !configuration.voters.contains(&self.id) {
            return ALL;
        }
        let missing = configuration.voters.len() / 2;
        let rank = |(_, peer): &(usize, &Progress)| {
            (Reverse(self.slowness(peer.id)), peer.round_acked, peer.last_heard_ms)
        };
        let (mut chosen, mut count) = (0u64, 0);
        while count < missing {
            let is_free = |(position, peer): &(usize, &Progress)| {
                chosen >> position & 1 == 0
                    && peer.state == ProgressState::Replicate
                    && configuration.voters.contains(&peer.id)
            };
            let peers = leader.peers.iter().enumerate().filter(is_free);
            let Some((position, _)) = peers.max_by_key(rank) else {
                return ALL;
            };
            chosen |= 1 << position;
            count += 1;
        }
        chosen
    }

    /// Acknowledges all requests of this pass at once.
    pub(super) fn send_acknowledgement(&mut self, has_committed_early: bool) {
        // Every commit quorum must include a follower that will survive a fatal entry.
        if self.rear_guard.is_at_risk() {
            return self.acknowledge_survived(has_committed_early);
        }
        if let Some(Acknowledgement { leader_id, match_index, round, .. }) =
            self.unacknowledged.take()
        {
            self.acknowledge(leader_id, match_index, round);
        }
    }

    /// A follower that is applying entries that it committed early acknowledges only the earlier
    /// ones. It still responds, so that it counts as alive if that takes long.
    fn acknowledge_survived(&mut self, has_committed_early: bool) {
        let RearGuard { applied_index, tried_index, .. } = self.rear_guard;
        let is_former_leader = self.log.term_at(tried_index) != Some(self.term);
        let Some(due) = self.unacknowledged.as_mut().filter(|_| !is_former_leader) else { return };
        let (leader_id, match_index) = (due.leader_id, due.match_index.min(applied_index));
        // After an early commit, the full acknowledgement usually follows in the same pass.
        if match_index > self.acknowledged_index || due.is_awaited && !has_committed_early {
            due.is_awaited = false;
            let round = due.round;
            self.acknowledge(leader_id, match_index, round);
        }
    }

    fn acknowledge(&mut self, leader_id: MemberId, match_index: Index, round: Round) {
        self.acknowledged_index = self.acknowledged_index.max(match_index);
        self.send(leader_id, Body::AppendAccepted { match_index, round });
    }
}

impl Leader {
    pub(super) fn match_index(&self, id: MemberId) -> Index {
        self.peers.iter().find(|peer| peer.id == id).map_or(Index::ZERO, |peer| peer.match_index)
    }
}

/// The fields that all AppendRequests of a pass have in common.
struct Sender<'a> {
    from: MemberId,
    term: Term,
    commit_index: Index,
    round: Round,
    log: &'a super::log::Log,
    messages: &'a mut Vec<Message>,
}

impl Sender<'_> {
    /// Returns whether anything was sent.
    fn send_entries(&mut self, peer: &mut Progress, config: &super::Config) -> bool {
        let last_index = self.log.last_index();
        match peer.state {
            ProgressState::Snapshot | ProgressState::Probe { paused: true } => false,
            ProgressState::Probe { paused: false } => {
                let previous = peer.next_index.previous();
                let Some(prev_term) = self.log.term_at(previous) else { return false };
                let mut entries = Vec::new();
                if peer.next_index <= last_index {
                    entries = self.log.collect(peer.next_index, config.append_bytes_max).0;
                }
                self.push(peer.id, (previous, prev_term), entries);
                peer.state = ProgressState::Probe { paused: true };
                true
            }
            ProgressState::Replicate => {
                let mut sent = false;
                while peer.next_index <= last_index
                    && peer.has_room(config.inflight_messages_max, config.inflight_bytes_max)
                {
                    let previous = peer.next_index.previous();
                    let Some(prev_term) = self.log.term_at(previous) else { break };
                    let (entries, bytes) =
                        self.log.collect(peer.next_index, config.append_bytes_max);
                    let last_sent = Index(previous.0 + entries.len() as u64);
                    self.push(peer.id, (previous, prev_term), entries);
                    peer.sent_ahead(last_sent, bytes);
                    sent = true;
                }
                sent
            }
        }
    }

    /// Sends a heartbeat, which carries the commit index and the read round and checks the peer's
    /// position.
    fn send_empty(&mut self, peer: &Progress) -> bool {
        let previous = match peer.state {
            // The peer's position is unknown, so skip the consistency check.
            ProgressState::Snapshot => Index::ZERO,
            _ => peer.next_index.previous(),
        };
        let prev_term = match peer.state {
            ProgressState::Snapshot => Term(0),
            _ => match self.log.term_at(previous) {
                Some(term) => term,
                None => return false,
            },
        };
        self.push(peer.id, (previous, prev_term), Vec::new());
        true
    }

    fn lacks_entries_for(&self, peer: &Progress) -> bool {
        let silent = match peer.state {
            ProgressState::Snapshot => true,
            ProgressState::Probe { paused } => paused && !peer.owed,
            ProgressState::Replicate => false,
        };
        !silent && self.log.term_at(peer.next_index.previous()).is_none()
    }

    fn push(&mut self, to: MemberId, previous: (Index, Term), entries: Vec<Entry>) {
        let body = Body::AppendRequest {
            prev_index: previous.0,
            prev_term: previous.1,
            commit_index: self.commit_index,
            round: self.round,
            entries,
        };
        self.messages.push(Message { from: self.from, to, term: self.term, body });
    }
}

#[cfg(test)]
mod tests;
