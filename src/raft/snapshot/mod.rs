//! Raft's part of a snapshot: where it ends, and the state needed to resume the log from there. The
//! caller builds, sends and loads snapshots.

use std::sync::Arc;

use super::log::Log;
use super::message::Body;
use super::origin::{Watermark, Watermarks};
use super::progress::ProgressState;
use super::types::{Configuration, Index, MemberId, Millis, Round, Term};
use super::{LogId, NUMBER_MAX, Raft};

/// The Raft state as of entry `last_index`. It is sent along with the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotState {
    pub last_index: Index,
    pub last_term: Term,
    /// The timestamp of the last entry.
    pub last_at_ms: Millis,
    /// The active configuration as of the last entry.
    pub configuration: Arc<Configuration>,
    /// The last sequence number of every proposal queue.
    pub watermarks: Vec<Watermark>,
}

impl Raft {
    /// The state that a snapshot ending at `last_index` must carry. `None` if that entry has been
    /// compacted or has not been delivered yet. Scans the log up to that entry.
    pub fn snapshot_state(&self, last_index: Index) -> Option<SnapshotState> {
        if last_index > self.handed_out_index {
            return None;
        }
        let last_term = self.log.term_at(last_index)?;
        let last_at_ms = self.log.at_ms_at(last_index)?;
        let mut watermarks = self.watermarks_base.clone();
        for entry in self.log.range(self.log.snapshot_index(), last_index) {
            watermarks.note(entry);
        }
        let active = self.configurations.iter().rfind(|(index, _)| *index <= last_index);
        let (_, configuration) = active?;
        Some(SnapshotState {
            last_index,
            last_term,
            last_at_ms,
            configuration: Arc::clone(configuration),
            watermarks: watermarks.to_vec(),
        })
    }

    /// Installs a snapshot that the caller has fully received. Returns false and changes nothing if
    /// this member has already committed that far, or if the snapshot is invalid. The caller must
    /// then not load it.
    #[must_use]
    pub fn install_snapshot(&mut self, state: SnapshotState) -> bool {
        let SnapshotState { last_index, last_term, last_at_ms, configuration, watermarks } = state;
        if last_index <= self.commit_index || self.is_leader() {
            return false;
        }
        let numbers = [last_index.0, last_term.0, last_at_ms];
        if numbers.iter().any(|number| *number >= NUMBER_MAX) || !configuration.is_valid() {
            return false;
        }
        // `last_term` had a leader, so all earlier terms are over. Also, a member's log must never
        // have a higher term than the member itself.
        if last_term > self.term {
            self.become_follower(last_term, None);
        }
        let sane = watermarks.into_iter().filter(|mark| mark.seq.0 < NUMBER_MAX);
        let base = Watermarks::new(sane.collect());
        if self.log.term_at(last_index) == Some(last_term) {
            // Raft 7: entries after the snapshot are kept.
            self.log.compact(last_index, |_| {});
            self.configurations.retain(|(index, _)| *index > last_index);
            self.configurations.insert(0, (last_index, configuration));
        } else {
            self.log = Log::after_snapshot(last_index, last_term, last_at_ms);
            self.configurations = vec![(last_index, configuration)];
            self.verified_index = Index::ZERO;
        }
        self.watermarks = base.clone();
        for entry in self.log.range(last_index, self.log.last_index()) {
            self.watermarks.note(entry);
        }
        self.origin.skip_to(self.id, &base, &mut self.out.given_up);
        self.watermarks_base = base;
        self.commit_index = last_index;
        self.handed_out_index = last_index;
        self.discarded_for = None;
        self.out.configuration = Some(Arc::clone(self.configuration()));
        self.dirty = true;
        if let Some(leader_id) = self.leader_id() {
            self.send(leader_id, Body::SnapshotInstalled { last_index });
        }
        true
    }

    /// Asks whether the caller may free its state to make room for `incoming`, a snapshot that it
    /// is receiving. If so, this member only votes until it has installed a snapshot, and the
    /// caller must serve no reads.
    ///
    /// It may if the log lacks the snapshot's last entry. That entry is committed, so this member
    /// could not have won an election anyway.
    #[must_use]
    pub fn discard_state(&mut self, incoming: &SnapshotState) -> bool {
        let (index, term) = (incoming.last_index, incoming.last_term);
        let is_behind = index > self.commit_index && self.log.term_at(index) != Some(term);
        let is_following = self.leader_id().is_some_and(|leader| leader != self.id);
        let may_discard = is_behind && is_following && self.has_state();
        if may_discard {
            self.discarded_for = Some(LogId { term, index });
        }
        may_discard
    }

    /// Makes a member that has just joined ask for a snapshot instead of replaying the log.
    pub(crate) fn await_snapshot(&mut self) {
        // No entry has this term, so the leader concludes nothing from it.
        self.discarded_for = Some(LogId { term: Term(0), index: Index(self.id.0) });
    }

    /// False from [`Self::discard_state`] until a snapshot is installed.
    pub fn has_state(&self) -> bool {
        self.discarded_for.is_none()
    }

    /// Answers an append request while this member has no state to apply entries to.
    pub(super) fn request_snapshot(&mut self, to: MemberId, lacked: LogId, round: Round) {
        let (prev_index, hint_index, hint_term) = (Index::ZERO, lacked.index, lacked.term);
        self.send(to, Body::AppendRejected { prev_index, hint_index, hint_term, round });
    }

    /// Precondition: this member is the leader.
    pub(super) fn on_snapshot_request(&mut self, from: MemberId, (index, term): (Index, Term)) {
        // A new leader may not know that the entry is committed, and may need this very peer to
        // commit anything. Its snapshots would then stay too old for the peer to install.
        if index > self.commit_index && self.log.term_at(index) == Some(term) {
            self.commit_index = index;
        }
        if let Some(peer) = self.peer_mut(from).filter(|it| it.state != ProgressState::Snapshot) {
            peer.become_snapshot();
            self.out.snapshots_wanted.push(from);
        }
    }

    /// Reports that the snapshot for `id` could not be sent or loaded. If still needed, it is
    /// requested again on the next heartbeat.
    pub fn snapshot_failed(&mut self, id: MemberId) {
        if let Some(peer) = self.peer_mut(id)
            && peer.state == ProgressState::Snapshot
        {
            // Pause until the next heartbeat, to avoid retrying in a tight loop.
            peer.state = ProgressState::Probe { paused: true };
        }
    }

    pub(super) fn on_snapshot_installed(&mut self, from: MemberId, last_index: Index) {
        let now = self.now.monotonic_ms;
        if last_index > self.commit_index {
            return;
        }
        let known = self.log.term_at(last_index).is_some();
        let Some(peer) = self.peer_mut(from) else { return };
        peer.answered(now);
        if peer.state != ProgressState::Snapshot {
            return;
        }
        if known {
            peer.accepted(last_index);
            self.on_peer_advanced(from);
        } else {
            // The log has been compacted further in the meantime. The next send detects that the
            // peer needs another snapshot.
            peer.become_probe();
        }
    }
}

#[cfg(test)]
mod tests;
