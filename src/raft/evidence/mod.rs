//! Automatic recovery: deciding when a majority is provably dead, so that a survivor can recover
//! without an operator.
//!
//! An unresponsive voter may just be partitioned. But if a fresh process (one that is not in any
//! cluster) answers at a voter's address, then that voter is dead, as is every member that ever
//! used the address. If this holds for all voters except the survivors, no other node can have the
//! data. The survivor with the longest log may then continue alone ([`Raft::force_recover`]), once
//! all other survivors have yielded to it.
//!
//! This requires stable addresses: a member must only ever be reachable at its own address, and two
//! processes must never share an address. Operators who cannot guarantee this must not enable
//! automatic recovery.

use thiserror::Error;

use super::Raft;
use super::quorum::is_quorum;
use super::recovery::LogId;
use super::types::{Boot, Member, MemberId};

/// The result of a liveness probe sent to a voter's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Witness {
    /// No answer, or an answer that does not identify the process.
    Silent,
    /// The voter itself answered.
    Itself,
    /// A different process answered, and it is not in any cluster.
    Fresh(Boot),
    /// A different process answered, and it is in a cluster, so the voter's cluster may still be
    /// running.
    Member,
}

/// Why a survivor cannot recover automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum Doubt {
    #[error("the quorum is not lost")]
    QuorumNotLost,
    #[error("this node is not a voter")]
    NotVoter,
    #[error("no response from the address of member {0}")]
    Silent(MemberId),
    #[error("the process at the address of member {0} belongs to a cluster")]
    Member(MemberId),
    #[error("the process at the address of member {0} changed between two probes")]
    Changed(MemberId),
    #[error("the surviving voters are a majority and only need to reconnect")]
    QuorumLives,
    #[error("this node has yielded recovery to member {0}")]
    MadeWay(MemberId),
}

/// Why a survivor refuses to yield to another survivor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum Objection {
    #[error("the quorum is not lost")]
    QuorumNotLost,
    #[error("no such voter")]
    NotVoter,
    #[error("this node's log is longer: its last log id is {last}")]
    LongerLog { last: LogId },
}

impl Raft {
    /// All other members that may be voters, as far as this member knows. Each must be probed
    /// ([`Witness`]).
    pub fn other_voters(&self) -> Vec<Member> {
        let mut voters: Vec<Member> = Vec::new();
        for configuration in self.possible_configurations() {
            for member in &configuration.members {
                let is_known = voters.iter().any(|known| known.id == member.id);
                if configuration.is_voter(member.id) && member.id != self.id && !is_known {
                    voters.push(member.clone());
                }
            }
        }
        voters
    }

    /// Decides whether this member may recover alone, given two rounds of probes of all
    /// [`other_voters`](Self::other_voters). The second round must start after the first has
    /// finished. Returns the other survivors, each of which must [yield](Self::make_way_for) first.
    ///
    /// One round is not enough: a process that was fresh when probed may join a running cluster
    /// before the next one is probed. A process that is fresh in both rounds was fresh in between,
    /// so there was an instant at which all of them were fresh.
    pub fn judge(
        &self,
        before: &[(MemberId, Witness)],
        after: &[(MemberId, Witness)],
    ) -> Result<Vec<MemberId>, Doubt> {
        if !self.is_quorum_lost() {
            return Err(Doubt::QuorumNotLost);
        }
        if !self.possible_configurations().any(|it| it.is_voter(self.id)) || !self.has_state() {
            return Err(Doubt::NotVoter);
        }
        let said = |round: &[(MemberId, Witness)], id: MemberId| {
            let witness = round.iter().find(|(known, _)| *known == id);
            witness.map_or(Witness::Silent, |(_, witness)| *witness)
        };
        let mut survivors = Vec::new();
        for id in self.other_voters().iter().map(|voter| voter.id) {
            match (said(before, id), said(after, id)) {
                (Witness::Silent, _) | (_, Witness::Silent) => return Err(Doubt::Silent(id)),
                (Witness::Member, _) | (_, Witness::Member) => return Err(Doubt::Member(id)),
                (Witness::Itself, Witness::Itself) => survivors.push(id),
                (Witness::Fresh(first), Witness::Fresh(second)) if first == second => {}
                _ => return Err(Doubt::Changed(id)),
            }
        }
        let lives = |id| id == self.id || survivors.contains(&id);
        if self.possible_configurations().any(|it| is_quorum(it, lives)) {
            return Err(Doubt::QuorumLives);
        }
        match self.yielded_to.iter().find(|id| survivors.contains(id)) {
            Some(id) => Err(Doubt::MadeWay(*id)),
            None => Ok(survivors),
        }
    }

    /// Yields to another survivor, whose log ends at `last`, so that it can recover alone. This
    /// member will not recover automatically while that survivor is alive.
    ///
    /// The longer log wins, and the older member wins a tie. Each of two competing survivors needs
    /// the other's consent, and a member that has consented does not recover. So at most one
    /// recovers, whatever else each of them knows.
    pub fn make_way_for(&mut self, id: MemberId, last: LogId) -> Result<(), Objection> {
        if !self.is_quorum_lost() {
            return Err(Objection::QuorumNotLost);
        }
        if !self.other_voters().iter().any(|voter| voter.id == id) {
            return Err(Objection::NotVoter);
        }
        let own = self.last_log_id();
        if (own, id) > (last, self.id) && self.has_state() {
            return Err(Objection::LongerLog { last: own });
        }
        if !self.yielded_to.contains(&id) {
            self.yielded_to.push(id);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
