//! Automatic recovery after a majority has died. Survivors probe each voter's address in turn,
//! while other processes die, start, join and probe too.
//!
//! As the rule requires, an address belongs to one node name forever, and to one process at a time.
//! A survivor that recovers must be the only one that ever does, must have the longest log of all
//! live members, and must not leave behind a group that could still commit.

use mayfly::raft::types::{Configuration, MemberId};
use mayfly::raft::{LogId, Witness};

use super::{World, slot_name};

/// The state of a survivor's probing.
#[derive(Clone, Debug, Default)]
pub(super) struct Inquiry {
    before: Vec<(MemberId, Witness)>,
    after: Vec<(MemberId, Witness)>,
    /// The survivors that have yielded to it, and its last log id at that time.
    words: Vec<MemberId>,
    last: LogId,
}

impl World {
    /// Probes one more voter on behalf of `at`, if `at` has lost its quorum.
    pub fn inquire(&mut self, at: usize) {
        if !self.processes[at].raft.is_quorum_lost() || self.processes[at].isolated {
            self.processes[at].inquiry = Inquiry::default();
            return;
        }
        let raft = &self.processes[at].raft;
        let Inquiry { before, after, .. } = &self.processes[at].inquiry;
        let others = raft.other_voters();
        let is_first = before.len() < others.len();
        let next = others.get(if is_first { before.len() } else { after.len() });
        if let Some(voter) = next {
            let heard = (voter.id, self.witness(voter.id, &voter.slot));
            let Inquiry { before, after, .. } = &mut self.processes[at].inquiry;
            return if is_first { before.push(heard) } else { after.push(heard) };
        }
        self.conclude(at);
    }

    /// The answer at the address of a voter.
    fn witness(&mut self, id: MemberId, slot: &str) -> Witness {
        if self.rng.once_in(10) {
            return Witness::Silent;
        }
        let has_slot =
            |at: &usize| self.processes[*at].alive && slot_name(self.processes[*at].slot) == slot;
        if let Some(at) = (0..self.processes.len()).rfind(has_slot) {
            let process = &self.processes[at];
            return match (process.isolated, process.raft.id() == id, process.has_gone_on) {
                (true, ..) => Witness::Silent,
                (false, true, false) => Witness::Itself,
                _ => Witness::Member,
            };
        }
        let fresh = self.joiners.iter().find(|joiner| slot_name(joiner.slot) == slot);
        fresh.map_or(Witness::Silent, |joiner| Witness::Fresh(joiner.boot))
    }

    /// After two rounds of probes, asks the next survivor to yield. If none is left, `at` recovers
    /// alone.
    fn conclude(&mut self, at: usize) {
        let inquiry = self.processes[at].inquiry.clone();
        let raft = &self.processes[at].raft;
        let (id, last) = (raft.id(), raft.last_log_id());
        let Ok(survivors) = raft.judge(&inquiry.before, &inquiry.after) else {
            self.processes[at].inquiry = Inquiry::default();
            return;
        };
        if !inquiry.words.is_empty() && inquiry.last != last {
            self.processes[at].inquiry = Inquiry::default();
            return;
        }
        if let Some(next) = survivors.iter().find(|id| !inquiry.words.contains(id)) {
            let other = self.position(*next).filter(|other| {
                let other = &mut self.processes[*other];
                !other.has_gone_on && other.raft.make_way_for(id, last).is_ok()
            });
            let inquiry = &mut self.processes[at].inquiry;
            match other {
                Some(_) => {
                    inquiry.words.push(*next);
                    inquiry.last = last;
                }
                None => *inquiry = Inquiry::default(),
            }
            return;
        }
        self.go_on_alone(at, last);
    }

    fn go_on_alone(&mut self, at: usize, last: LogId) {
        let others = || {
            let others = self.processes.iter().enumerate();
            others.filter(|(other, process)| *other != at && process.alive)
        };
        assert!(others().all(|(_, other)| !other.has_gone_on), "two survivors have gone on");
        let newest = self.laws.configuration_at(mayfly::raft::types::Index(u64::MAX));
        let known = others().map(|(_, other)| &**other.raft.configuration());
        for configuration in known.chain(newest) {
            let lives = |id: &&MemberId| others().any(|(_, other)| other.raft.id() == **id);
            let majority =
                |voters: &[MemberId]| 2 * voters.iter().filter(lives).count() > voters.len();
            let Configuration { voters, voters_outgoing, .. } = configuration;
            let commits =
                majority(voters) && (voters_outgoing.is_empty() || majority(voters_outgoing));
            assert!(!commits, "those that were left behind can commit");
        }
        let own = self.processes[at].raft.configuration().clone();
        for (_, other) in others().filter(|(_, other)| own.is_voter(other.raft.id())) {
            let theirs = other.raft.last_log_id();
            assert!(theirs <= last, "{} has more: {theirs} behind {last}", other.raft.id());
        }
        let process = &mut self.processes[at];
        process.raft.force_recover(last).expect("it has judged so");
        // From now on it belongs to another cluster, whose messages never reach this one.
        process.has_gone_on = true;
        self.gone_on += 1;
    }
}
