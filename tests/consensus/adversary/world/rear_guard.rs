//! Leader-first apply with early commit. The adversary decides when a member has finished applying
//! an entry, so any entry that no member has finished may turn out to be fatal.

use mayfly::raft::types::Index;

use super::{World, holds};

impl World {
    pub(super) fn apply_some(&mut self, at: usize) {
        let unapplied = self.rng.below(2);
        self.report_applied(at, Index(self.processes[at].seen.applied.0.saturating_sub(unapplied)));
    }

    pub(super) fn apply_all(&mut self, at: usize) {
        self.report_applied(at, self.processes[at].seen.applied);
    }

    fn report_applied(&mut self, at: usize, index: Index) {
        let process = &mut self.processes[at];
        if let Some(reported) = &mut process.seen.reported {
            *reported = index.max(*reported);
            process.raft.set_applied(index);
        }
    }

    /// Checks, after a pass of `at`, that for each committed entry that may be fatal, some member
    /// has it and will not apply it.
    pub(super) fn check_rear_guard(&mut self, at: usize) {
        let reports = self.processes.iter().filter_map(|process| process.seen.reported);
        let Some(survived) = reports.max().filter(|index| *index > Index::ZERO) else { return };
        self.had_single_voter |= self.processes[at].raft.configuration().voters.len() == 1;
        if self.had_single_voter {
            return;
        }
        for entry in &self.laws.committed()[survived.0 as usize..] {
            let mut spared =
                self.processes.iter().filter(|it| it.raft.commit_index() < entry.index);
            let is_kept =
                spared.any(|it| holds(&self.processes, it.raft.id(), entry.index, entry.term));
            assert!(is_kept, "all members that have entry {} apply it at once", entry.index);
        }
    }
}
