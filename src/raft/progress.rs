//! The leader's view of one peer's log, and its send window for that peer.
//!
//! This module builds no messages and knows nothing about other peers. Invariant: `match_index <
//! next_index`.

use std::collections::VecDeque;

use super::types::{Index, MemberId, Millis, Round};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProgressState {
    /// The match point is unknown. Send one message, then pause until it is answered or a heartbeat
    /// is due.
    Probe { paused: bool },
    /// The logs match up to `match_index`. Entries are pipelined without waiting for
    /// acknowledgements.
    Replicate,
    /// The peer needs entries that have been compacted, so it is being sent a snapshot.
    Snapshot,
}

/// A learner's catch-up rounds (dissertation 4.2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CatchUp {
    /// Commit index when the round began.
    pub(crate) goal: Index,
    pub(crate) started_ms: Millis,
    /// The number of rounds that were too slow for a promotion.
    pub(crate) slow_rounds: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    pub(crate) id: MemberId,
    pub(crate) state: ProgressState,
    /// The peer's log is known to match the leader's up to this index.
    pub(crate) match_index: Index,
    pub(crate) next_index: Index,
    /// Nothing is sent to the peer until this index, its own admission entry, is committed.
    pub(crate) held_until: Index,
    /// When the peer last responded in this term, if it has.
    pub(crate) last_heard_ms: Option<Millis>,
    /// When the peer last sent a response or a keepalive, adjusted for the leader's own pauses.
    pub(crate) alive_ms: Option<Millis>,
    /// Used in place of `alive_ms` until that is set.
    pub(crate) created_ms: Millis,
    pub(crate) round_acked: Round,
    pub(crate) round_sent: Round,
    /// The commit index that the leader had released when it last sent a request.
    pub(crate) commit_sent: Index,
    /// The peer is waiting for this commit index, which the leader has not released yet.
    pub(crate) commit_owed: Index,
    /// The last commit index actually sent to the peer. May be lower than `commit_sent`.
    pub(crate) commit_notified: Index,
    /// The peer is expected to commit the entries up to here by itself.
    pub(crate) early_index: Index,
    /// New commit indexes are withheld from the peer until this index is committed.
    pub(crate) withheld_until: Index,
    /// An AppendRequest must be sent in this pass, even if it carries only the commit index.
    pub(crate) owed: bool,
    pub(crate) catch_up: Option<CatchUp>,
    /// The peer was removed, and is tracked only until it can be notified that the removal
    /// committed.
    pub(crate) leaving: bool,
    /// The connection was lost, and the peer has not responded since.
    pub(crate) is_cut_off: bool,
    /// The peer is as fast as the others, but has work to finish before it takes more entries.
    pub(crate) is_busy: bool,
    /// The last index and the size of each unacknowledged AppendRequest.
    inflight: VecDeque<(Index, usize)>,
    inflight_bytes: usize,
}

impl Progress {
    pub(crate) fn new(id: MemberId, next_index: Index, held_until: Index, now: Millis) -> Self {
        Self {
            id,
            state: ProgressState::Probe { paused: false },
            match_index: Index::ZERO,
            next_index,
            held_until,
            last_heard_ms: None,
            alive_ms: None,
            created_ms: now,
            round_acked: Round(0),
            round_sent: Round(0),
            commit_sent: Index::ZERO,
            commit_owed: Index::ZERO,
            commit_notified: Index::ZERO,
            early_index: Index::ZERO,
            withheld_until: Index::ZERO,
            owed: false,
            catch_up: None,
            leaving: false,
            is_cut_off: false,
            is_busy: false,
            inflight: VecDeque::new(),
            inflight_bytes: 0,
        }
    }

    pub(crate) fn inflight_messages(&self) -> usize {
        self.inflight.len()
    }

    pub(crate) fn inflight_bytes(&self) -> usize {
        self.inflight_bytes
    }

    /// Whether the window has room for another message. An empty window accepts a message of any
    /// size.
    pub(crate) fn has_room(&self, messages_max: usize, bytes_max: usize) -> bool {
        self.inflight.is_empty()
            || (self.inflight.len() < messages_max && self.inflight_bytes < bytes_max)
    }

    /// Records that the entries up to `last_index` are in flight.
    pub(crate) fn sent_ahead(&mut self, last_index: Index, bytes: usize) {
        self.next_index = last_index.next();
        self.inflight.push_back((last_index, bytes));
        self.inflight_bytes += bytes;
    }

    pub(crate) fn answered(&mut self, now: Millis) {
        (self.last_heard_ms, self.alive_ms) = (Some(now), Some(now));
    }

    pub(crate) fn heard(&mut self, round: Round, now: Millis) {
        self.answered(now);
        self.is_cut_off = false;
        // A round that was never sent is invalid and confirms nothing.
        if round <= self.round_sent {
            self.round_acked = self.round_acked.max(round);
        }
    }

    /// Schedules a commit notification for `index`: in this pass if it is released, or else as soon
    /// as it is.
    pub(crate) fn owe_commit(&mut self, index: Index, released_index: Index) {
        if index > released_index {
            self.commit_owed = self.commit_owed.max(index);
        } else {
            self.owed |= self.commit_sent < index;
        }
    }

    /// The commit index that may be sent to the peer now. While the peer is unresponsive, this
    /// stays at the last value sent, so that the leader knows which commits a lost member cannot
    /// have seen. Commits up to `before`, which predate the leader's term, are never withheld.
    pub(crate) fn may_learn(
        &self,
        commit_index: Index,
        before: Index,
        now: Millis,
        timeout_ms: Millis,
    ) -> Index {
        let was_heard = self.last_heard_ms.is_some_and(|heard_ms| now < heard_ms + timeout_ms);
        let answers = was_heard && !self.is_cut_off;
        let news = match answers && commit_index >= self.withheld_until {
            true => commit_index,
            false => commit_index.min(before),
        };
        news.max(self.commit_notified)
    }

    /// When the peer was last known to be alive, for check-quorum.
    pub(crate) fn last_seen_ms(&self) -> Millis {
        self.alive_ms.unwrap_or(self.created_ms)
    }

    /// Records that the logs match up to `index`. Returns whether this is new information.
    pub(crate) fn accepted(&mut self, index: Index) -> bool {
        while self.inflight.front().is_some_and(|(last, _)| *last <= index) {
            let (_, bytes) = self.inflight.pop_front().expect("invariant: it has a front");
            self.inflight_bytes -= bytes;
        }
        let news = index > self.match_index;
        self.match_index = self.match_index.max(index);
        if self.state != ProgressState::Replicate {
            self.become_replicate();
        }
        self.next_index = self.next_index.max(self.match_index.next());
        news
    }

    /// Records that the peer failed the consistency check at `prev_index`, and that the leader
    /// should retry after `agree_index`. Stale rejections are ignored.
    pub(crate) fn rejected(&mut self, prev_index: Index, agree_index: Index) {
        let stale = match self.state {
            ProgressState::Replicate => prev_index <= self.match_index,
            ProgressState::Probe { .. } => prev_index.0.checked_add(1) != Some(self.next_index.0),
            ProgressState::Snapshot => true,
        };
        if stale {
            return;
        }
        self.become_probe();
        // Always move back, so that probing terminates, but never below the match index.
        let next = agree_index.next().min(prev_index).max(self.match_index.next());
        self.next_index = next;
    }

    pub(crate) fn become_probe(&mut self) {
        if self.state == ProgressState::Replicate {
            self.next_index = self.match_index.next();
        }
        self.state = ProgressState::Probe { paused: false };
        self.clear_inflight();
    }

    fn become_replicate(&mut self) {
        self.state = ProgressState::Replicate;
        self.next_index = self.match_index.next();
        self.clear_inflight();
    }

    pub(crate) fn become_snapshot(&mut self) {
        self.state = ProgressState::Snapshot;
        self.clear_inflight();
    }

    /// Records a lost connection. In-flight messages are lost, and only heartbeats are sent until
    /// the peer reconnects.
    pub(crate) fn unreachable(&mut self) {
        self.is_cut_off = true;
        if self.state != ProgressState::Snapshot {
            self.become_probe();
            self.state = ProgressState::Probe { paused: true };
        }
    }

    fn clear_inflight(&mut self) {
        self.inflight.clear();
        self.inflight_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::{Progress, ProgressState};
    use crate::raft::types::{Index, MemberId, Round};

    fn replicating(match_index: u64) -> Progress {
        let mut progress = Progress::new(MemberId(2), Index(1), Index::ZERO, 0);
        progress.accepted(Index(match_index));
        progress
    }

    #[test]
    fn the_window_is_bounded_by_messages_and_by_bytes() {
        let mut progress = replicating(5);
        assert!(progress.has_room(2, 100));
        progress.sent_ahead(Index(6), 60);
        assert!(progress.has_room(2, 100));
        progress.sent_ahead(Index(7), 60);
        assert!(!progress.has_room(2, 1000));
        assert!(!progress.has_room(9, 100));
        assert!(!progress.accepted(Index(5)));
        assert!(!progress.has_room(2, 1000));
        assert!(progress.accepted(Index(6)));
        assert!(progress.has_room(2, 100));
        assert_eq!((progress.inflight_messages(), progress.inflight_bytes()), (1, 60));
    }

    #[test]
    fn an_empty_window_takes_a_message_larger_than_the_window() {
        assert!(replicating(5).has_room(1, 0));
    }

    #[test]
    fn a_rejection_goes_back_to_probing_but_never_below_the_match() {
        let mut progress = replicating(5);
        progress.sent_ahead(Index(9), 1);
        progress.rejected(Index(9), Index(2));
        assert_eq!(progress.state, ProgressState::Probe { paused: false });
        assert_eq!(progress.next_index, Index(6));
        assert_eq!(progress.inflight_messages(), 0);
    }

    #[test]
    fn late_rejections_are_ignored() {
        let mut progress = replicating(5);
        progress.rejected(Index(5), Index(1));
        assert_eq!(progress.state, ProgressState::Replicate);
        let mut probe = Progress::new(MemberId(2), Index(10), Index::ZERO, 0);
        probe.rejected(Index(4), Index(1));
        assert_eq!(probe.next_index, Index(10));
        probe.rejected(Index(9), Index(20));
        assert_eq!(probe.next_index, Index(9));
        probe.rejected(Index(u64::MAX), Index(1));
        assert_eq!(probe.next_index, Index(9));
    }

    #[test]
    fn a_broken_connection_pauses_and_forgets_what_was_in_flight() {
        let mut progress = replicating(5);
        progress.sent_ahead(Index(9), 1);
        progress.unreachable();
        assert_eq!(progress.state, ProgressState::Probe { paused: true });
        assert_eq!((progress.next_index, progress.inflight_messages()), (Index(6), 0));
    }

    #[test]
    fn a_round_that_was_never_sent_confirms_nothing() {
        let mut progress = replicating(5);
        progress.round_sent = Round(3);
        progress.heard(Round(9), 1);
        assert_eq!(progress.round_acked, Round(0));
        progress.heard(Round(3), 2);
        progress.heard(Round(2), 3);
        assert_eq!((progress.round_acked, progress.last_heard_ms), (Round(3), Some(3)));
    }
}
