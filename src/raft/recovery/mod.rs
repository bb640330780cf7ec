//! Quorum loss: how a member detects it, and forced recovery.
//!
//! A survivor cannot know what the lost majority committed without it, so it halts until it is told
//! to recover. [`Raft::force_recover`] makes it the only voter of a new cluster. The caller assigns
//! a new cluster id, so that no message from the old cluster can reach it. This keeps the two
//! histories apart if the other members turn out to be alive.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

use super::Raft;
use super::quorum::is_quorum;
use super::types::{
    Configuration, EntryBody, Index, Member, MemberId, Millis, Payload, Stream, Term,
};

/// The term and index of a log's last entry. Within one cluster, the log with the larger id is more
/// up-to-date (Raft 5.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    pub term: Term,
    pub index: Index,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.term, self.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum RecoverError {
    #[error("the quorum is not lost")]
    QuorumNotLost,
    #[error("the log of this node ends with {last}")]
    WrongLastLogId { last: LogId },
}

/// The minimum number of election timeouts before the quorum counts as lost. It allows for two
/// elections of up to two timeouts each.
const QUORUM_LOSS_ELECTION_TIMEOUTS: Millis = 4;

impl Raft {
    pub fn last_log_id(&self) -> LogId {
        LogId { term: self.log.last_term(), index: self.log.last_index() }
    }

    /// Whether this member has had no leader and has not heard from a majority for the request
    /// timeout, or for two elections if that is longer.
    ///
    /// Its own log need not list it as a voter: a member that was just promoted may not know yet,
    /// and may be the only survivor.
    pub fn is_quorum_lost(&self) -> bool {
        let Some(since_ms) = self.leaderless_ms else { return false };
        let now = self.now.monotonic_ms;
        now.saturating_sub(since_ms) >= self.quorum_loss_timeout_ms()
            && self.configuration().member(self.id).is_some()
            && !is_quorum(self.configuration(), |id| id == self.id || self.is_heard(id))
    }

    /// How long this member has been without a leader, or `None` if it has one.
    pub fn leaderless_for_ms(&self) -> Option<Millis> {
        self.leaderless_ms.map(|since_ms| self.now.monotonic_ms.saturating_sub(since_ms))
    }

    /// Whether this process is stuck joining: it lacks entries that were committed before its
    /// admission, and has had no leader to send them for the quorum-loss timeout.
    ///
    /// It can then safely restart with a new incarnation id, as if it had never been admitted. A
    /// learner is promoted only once its log contains its own admission, so no quorum has ever
    /// depended on this process.
    pub fn is_stranded(&self) -> bool {
        let is_given_up = |ms| ms >= self.quorum_loss_timeout_ms();
        self.leaderless_for_ms().is_some_and(is_given_up)
            && self.log.last_index() < Index(self.id.0)
    }

    /// Whether a message from `id` arrived within the quorum-loss timeout. Precondition: there is
    /// no leader.
    pub fn is_heard(&self, id: MemberId) -> bool {
        let earliest = self.now.monotonic_ms.saturating_sub(self.quorum_loss_timeout_ms());
        self.heard_leaderless.iter().any(|(known, at_ms)| *known == id && *at_ms > earliest)
    }

    pub(super) fn quorum_loss_timeout_ms(&self) -> Millis {
        let elections = QUORUM_LOSS_ELECTION_TIMEOUTS * self.config.election_timeout_ms;
        self.config.no_leader_timeout_ms.max(elections)
    }

    /// Records a message from `from` that arrived while there is no leader.
    pub(super) fn note_heard(&mut self, from: MemberId) {
        if self.configuration().member(from).is_none() {
            return;
        }
        let now = self.now.monotonic_ms;
        match self.heard_leaderless.iter_mut().find(|(known, _)| *known == from) {
            Some((_, at_ms)) => *at_ms = now,
            None => self.heard_leaderless.push((from, now)),
        }
    }

    /// Checks whether [`Self::force_recover`] would succeed now.
    pub fn check_recovery(&self, last: LogId) -> Result<(), RecoverError> {
        if !self.is_quorum_lost() {
            return Err(RecoverError::QuorumNotLost);
        }
        // A member without state has nothing to recover, and can only wait for the others.
        if !self.has_state() {
            return Err(RecoverError::QuorumNotLost);
        }
        if last != self.last_log_id() {
            return Err(RecoverError::WrongLastLogId { last: self.last_log_id() });
        }
        Ok(())
    }

    /// Makes this member the only voter of a new cluster, keeping its entire log. Uncommitted
    /// entries are kept, since the goal is to save as much data as possible. Returns the index of
    /// the new configuration, which is committed in the next output, or once any
    /// [leases](Self::allow_leases) of the old cluster have expired.
    ///
    /// This node's pending batches are appended unless they are already in the log, so each
    /// sequence number appears at most once in the new cluster.
    ///
    /// The member keeps its id. The caller must bind it to the new cluster id.
    pub fn force_recover(&mut self, last: LogId) -> Result<Index, RecoverError> {
        self.check_recovery(last)?;
        let own = self.configuration().member(self.id).cloned();
        let own = own.expect("invariant: only a member has a quorum to lose");
        let own = Member { observer: false, ..own };
        let alone =
            Configuration { voters: vec![self.id], members: vec![own], ..Configuration::default() };
        self.become_follower(self.term.next(), None);
        self.voted_for = Some(self.id);
        let index = self.append(EntryBody::Configuration(Arc::new(alone)));
        self.own_reads.cut_off_at(index);
        self.become_leader();
        Ok(index)
    }

    /// Like [`Self::force_recover`], but skips the entry `fatal`, which crashes every process that
    /// applies it. No member got past that entry, so no client received a reply for it or any later
    /// entry. Those batches are emptied, and this node's pending batches are aborted.
    ///
    /// `notice` becomes the new cluster's first batch, on an announcement channel.
    pub fn force_recover_skipping(
        &mut self,
        last: LogId,
        fatal: Index,
        notice: (Stream, Payload),
    ) -> Result<Index, RecoverError> {
        self.force_recover_within(last, (fatal, Payload::empty()), notice)
    }

    /// Like [`Self::force_recover_skipping`], but keeps a part of the fatal entry.
    pub(crate) fn force_recover_within(
        &mut self,
        last: LogId,
        (fatal, kept): (Index, Payload),
        notice: (Stream, Payload),
    ) -> Result<Index, RecoverError> {
        self.check_recovery(last)?;
        // An entry known to be committed was applied without a crash, and may have been
        // acknowledged.
        match fatal > self.commit_index {
            true => self.log.empty_batches_from(fatal, &kept),
            false => self.log.empty_batches_from(self.commit_index.next(), &Payload::empty()),
        }
        self.origin.abort(0, u64::MAX, self.request_clock.awake_ms, &mut self.out.given_up);
        let index = self.force_recover(last)?;
        self.append_notice(notice);
        Ok(index)
    }

    /// Appends a batch on an announcement channel, ahead of this node's pending batches.
    /// Precondition: this member has just recovered, and has produced no output since.
    pub fn append_notice(&mut self, (stream, payload): (Stream, Payload)) {
        let seq = self.announced(stream).next();
        self.append(EntryBody::Batch { origin: MemberId::NONE, stream, seq, payload });
    }
}

#[cfg(test)]
mod tests;
