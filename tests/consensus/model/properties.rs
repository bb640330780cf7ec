//! Raft's safety properties (figure 3) and those of early commit and leases, as predicates on a
//! state and its history.

use crate::NEW_BOOT;
use crate::model::{Seat, State, World};

impl World {
    /// Election safety: at most one leader in a term.
    pub fn is_one_leader_per_term(&self, state: &State) -> bool {
        self.past(state).leaders.windows(2).all(|pair| pair[0].0 != pair[1].0)
    }

    /// Log matching: two logs with an entry of the same index and term are equal up to there.
    pub fn do_logs_match(&self, state: &State) -> bool {
        self.alive(state).all(|one| {
            self.alive(state).filter(|two| two.id > one.id).all(|two| {
                let both = one.log.iter().zip(&two.log);
                let mut alike = both.enumerate().filter(|(_, (a, b))| a.1 == b.1);
                let last_alike = alike.next_back();
                last_alike.is_none_or(|(last, _)| one.log[..=last] == two.log[..=last])
            })
        })
    }

    /// Leader completeness: what was committed in a term is in the log of every later leader.
    pub fn are_leaders_complete(&self, state: &State) -> bool {
        let committed = &self.past(state).committed;
        self.alive(state).filter(|facts| facts.is_leader).all(|leader| {
            committed.iter().enumerate().all(|(at, (entry, term))| {
                *term >= leader.term || leader.log.get(at).is_some_and(|own| own.0 == *entry)
            })
        })
    }

    /// State machine safety: no two members commit different entries at the same index.
    pub fn is_commit_same(&self, state: &State) -> bool {
        let committed = &self.past(state).committed;
        self.alive(state).all(|facts| {
            let own = facts.log.iter().take(facts.commit_index).map(|(entry, _)| entry);
            facts.commit_index <= committed.len()
                && own.zip(committed).all(|(own, (entry, _))| own == entry)
        })
    }

    /// Every committed entry is in the log of a live member.
    pub fn is_nothing_lost(&self, state: &State) -> bool {
        self.past(state).committed.iter().enumerate().all(|(at, (entry, _))| {
            self.alive(state).any(|facts| facts.log.get(at).is_some_and(|own| own.0 == *entry))
        })
    }

    /// Each committed entry that no member has finished applying, and that may thus be fatal, is in
    /// the log of a member that is not going to apply it.
    pub fn is_a_voter_spared(&self, state: &State) -> bool {
        let survived = self.alive(state).map(|facts| facts.applied_index).max().unwrap_or(0);
        self.past(state).committed.iter().enumerate().skip(survived).all(|(at, (entry, _))| {
            let mut spared = self.alive(state).filter(|facts| facts.commit_index <= at);
            spared.any(|facts| facts.log.get(at).is_some_and(|own| own.0 == *entry))
        })
    }

    /// Whether a follower has committed more than the leader of its term.
    pub fn is_a_follower_ahead(&self, state: &State) -> bool {
        self.alive(state).filter(|facts| facts.is_leader).any(|leader| {
            self.alive(state)
                .any(|it| it.term == leader.term && it.commit_index > leader.commit_index)
        })
    }

    pub fn has_read(&self, state: &State, is_fresh: bool) -> bool {
        self.alive(state).any(|facts| facts.was_read_fresh == Some(is_fresh))
    }

    /// The members that have a valid lease, each with the lease's index.
    pub fn leases(&mut self, state: &State) -> Vec<(u32, usize)> {
        let lease = |seat: &Seat| match *seat {
            Seat::Alive(local) => Some((local, self.table.lease(local, state.lease_clock_ms)?)),
            Seat::Free | Seat::Dead => None,
        };
        state.seats.iter().filter_map(lease).collect()
    }

    /// A member with a valid lease has every committed entry, at or below the lease's index.
    pub fn do_leases_cover_commits(&mut self, state: &State) -> bool {
        self.leases(state).into_iter().all(|(local, through)| {
            let committed = &self.past(state).committed;
            let log = &self.table.facts[local as usize].log;
            committed.len() <= through && log.iter().zip(committed).all(|(own, it)| own.0 == it.0)
        })
    }

    /// The number of terms with a leader.
    pub fn leaders(&self, state: &State) -> usize {
        self.past(state).leaders.len()
    }

    /// The number of committed proposals.
    pub fn proposals(&self, state: &State) -> usize {
        let committed = self.past(state).committed.iter();
        committed.filter(|(entry, _)| self.table.is_proposal(*entry)).count()
    }

    /// Whether the new process is a voter of a committed configuration that is not joint.
    pub fn is_swapped(&self, state: &State) -> bool {
        let configuration = self.configuration(state);
        let is_new = |id| configuration.member(id).is_some_and(|m| m.boot == NEW_BOOT);
        !configuration.is_joint() && configuration.voters.iter().any(|id| is_new(*id))
    }
}
