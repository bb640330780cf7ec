//! Consistency checks: the members compare their data while they serve.
//!
//! While there are writes, the leader announces checks. At the entry of a check, every member
//! digests the same part of its state and sends the digest to all others. If a majority of the
//! voters agrees, any member with a different digest has diverged, through faulty memory or a bug.
//! That member stops serving, transfers leadership, and restarts once the cluster can spare it.
//! Until then its log and its vote are still valid. If no digest has a majority, it is unknown who
//! is right, and all members log an error.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use crate::base::limits::{CHECK_PAUSE_MS, CHECKS_KEPT};
use crate::engine::keyspace::Part;
use crate::level::CHECKS;
use crate::net::frame::Finding;
use crate::node::overview::UNDECIDED;
use crate::node::shared::lifecycle::{Ending, Lifecycle};
use crate::node::shared::status::ApplyStatus;
use crate::node::shared::status::state::NodeEvent;
use crate::numbers::{Index, MemberId, Millis, Seq};
use crate::raft::Raft;

#[derive(Default)]
pub(super) struct ConsistencyChecker {
    /// The latest checks, ordered by number.
    rounds: VecDeque<Round>,
    /// When the leader may announce the next check.
    due_ms: Millis,
    /// The end of the log just after this node last announced a check.
    log_end: Index,
    /// The members whose digest differed from the majority's.
    wrong: Vec<MemberId>,
    /// The voters of a check in which no digest had a majority. Kept until one of them is replaced
    /// or a later check identifies the diverged member.
    undecided: Vec<MemberId>,
}

struct Round {
    number: u64,
    /// Each member's digest.
    findings: Vec<(MemberId, u64)>,
}

/// The result of one check.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All digests agree, or too few are known.
    Nothing,
    /// These members differ from a majority of the voters.
    Wrong(Vec<MemberId>),
    /// The digests of all voters are known, and none has a majority.
    Undecided,
}

fn judge(voters: &[MemberId], findings: &[(MemberId, u64)]) -> Verdict {
    let of_voters = || findings.iter().filter(|(id, _)| voters.contains(id));
    let is_held = |digest: u64| 2 * of_voters().filter(|it| it.1 == digest).count() > voters.len();
    match of_voters().find(|(_, digest)| is_held(*digest)) {
        Some((_, right)) => {
            let wrong = findings.iter().filter(|(_, digest)| digest != right);
            let wrong: Vec<MemberId> = wrong.map(|(id, _)| *id).collect();
            if wrong.is_empty() { Verdict::Nothing } else { Verdict::Wrong(wrong) }
        }
        // A new member may receive digests before it knows any voter.
        None if !voters.is_empty() && of_voters().count() == voters.len() => Verdict::Undecided,
        None => Verdict::Nothing,
    }
}

impl ConsistencyChecker {
    /// On the leader, announces the next check if one is due.
    pub(crate) fn tick(&mut self, raft: &mut Raft, apply: &ApplyStatus, now_ms: Millis) {
        self.forget_former_members(raft);
        if now_ms < self.due_ms || !raft.is_leader() {
            return;
        }
        self.due_ms = now_ms + CHECK_PAUSE_MS;
        let is_alone = raft.configuration().members.len() < 2;
        let is_idle = raft.last_log_id().index <= self.log_end;
        if is_idle || is_alone {
            return;
        }
        let part = Part::after(raft.announced(CHECKS).0, apply.data_bytes.load(Ordering::Relaxed));
        raft.announce(CHECKS, Seq(part.number()));
        self.log_end = raft.last_log_id().index;
    }

    /// Takes the digest of member `id`, which may be this node. Restarts this node if it turns out
    /// to have diverged.
    pub(crate) fn on_digest(
        &mut self,
        raft: &Raft,
        lifecycle: &Lifecycle,
        id: MemberId,
        finding: Finding,
    ) {
        let configuration = raft.configuration();
        self.forget_former_members(raft);
        let verdict = judge(&configuration.voters, self.record(id, finding));
        if self.rounds.len() > CHECKS_KEPT {
            self.rounds.pop_front();
        }
        match verdict {
            Verdict::Undecided if self.undecided.is_empty() => {
                self.undecided.clone_from(&configuration.voters);
                log::error!(
                    "consistency check failed: the voters hold different data, and no majority \
                     agrees. Compare them with RAFT.DEBUG DIGEST and restart the wrong one"
                );
            }
            Verdict::Nothing | Verdict::Undecided => {}
            Verdict::Wrong(wrong) => {
                self.undecided.clear();
                for id in wrong {
                    // Digests of former members, or from before a recovery, may still be known.
                    if self.wrong.contains(&id) || configuration.member(id).is_none() {
                        continue;
                    }
                    self.wrong.push(id);
                    log::error!(
                        "consistency check failed: the data of member {id} differs from the \
                         majority's"
                    );
                    if id == raft.id() {
                        log::error!("this node has diverged; refusing clients and restarting");
                        lifecycle.report(NodeEvent::Diverged);
                        lifecycle.end(Ending::Restart);
                    }
                }
            }
        }
    }

    fn forget_former_members(&mut self, raft: &Raft) {
        self.wrong.retain(|id| raft.configuration().member(*id).is_some());
        if self.undecided.iter().any(|id| !raft.configuration().is_voter(*id)) {
            self.undecided.clear();
        }
    }

    /// The members that differ from the majority, for INFO.
    pub(crate) fn wrong(&self) -> String {
        match self.undecided.is_empty() {
            false => UNDECIDED.to_owned(),
            true => self.wrong.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        }
    }

    /// Records a member's digest, unless the check already has one of it. Returns all digests of
    /// that check.
    fn record(&mut self, id: MemberId, finding: Finding) -> &[(MemberId, u64)] {
        let Finding { number, digest } = finding;
        let at = self.rounds.partition_point(|round| round.number < number);
        if self.rounds.get(at).is_none_or(|round| round.number != number) {
            self.rounds.insert(at, Round { number, findings: Vec::new() });
        }
        let findings = &mut self.rounds[at].findings;
        if findings.iter().all(|(known, _)| *known != id) {
            findings.push((id, digest));
        }
        &self.rounds[at].findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::shared::Shared;
    use crate::node::shared::identity::Identity;
    use crate::raft::testing::{configuration, settled_leader};

    fn ids(numbers: &[u64]) -> Vec<MemberId> {
        numbers.iter().copied().map(MemberId).collect()
    }

    fn verdict(voters: &[u64], findings: &[(u64, u64)]) -> Verdict {
        let mut checks = ConsistencyChecker::default();
        for (id, digest) in findings {
            checks.record(MemberId(*id), Finding { number: 1, digest: *digest });
        }
        judge(
            &ids(voters),
            checks.record(MemberId(findings[0].0), Finding { number: 1, digest: 0 }),
        )
    }

    #[test]
    fn a_member_that_differs_from_a_majority_of_the_voters_is_wrong() {
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (2, 5), (3, 5)]), Verdict::Nothing);
        assert_eq!(
            verdict(&[1, 2, 3], &[(1, 5), (3, 6)]),
            Verdict::Nothing,
            "one digest is missing"
        );
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (3, 6), (2, 5)]), Verdict::Wrong(ids(&[3])));
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (2, 5), (9, 6)]), Verdict::Wrong(ids(&[9])));
        let learners = [(1, 5), (7, 6), (8, 6), (9, 6)];
        assert_eq!(verdict(&[1, 2, 3], &learners), Verdict::Nothing, "learners decide nothing");
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (2, 6), (3, 7)]), Verdict::Undecided);
        assert_eq!(verdict(&[1, 2], &[(1, 5), (2, 6)]), Verdict::Undecided);
        assert_eq!(verdict(&[], &[(1, 5)]), Verdict::Nothing);
    }

    #[test]
    fn only_current_members_are_reported() {
        let raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
        let shared = Shared::new(Identity::for_test());
        let mut checks = ConsistencyChecker::default();
        let mut hear = |number, digests: [(u64, u64); 3]| {
            for (id, digest) in digests {
                checks.on_digest(
                    &raft,
                    &shared.lifecycle,
                    MemberId(id),
                    Finding { number, digest },
                );
            }
            checks.wrong()
        };
        assert_eq!(hear(1, [(9, 6), (1, 5), (2, 5)]), "", "9 is not a member");
        assert_eq!(hear(2, [(1, 5), (2, 6), (3, 7)]), "undecided");
        assert_eq!(
            hear(3, [(1, 5), (2, 5), (3, 5)]),
            "undecided",
            "this check covered another part"
        );
        assert_eq!(hear(4, [(1, 5), (2, 5), (3, 6)]), "3");
        checks.undecided = ids(&[1, 2, 9]);
        checks.on_digest(&raft, &shared.lifecycle, MemberId(1), Finding { number: 5, digest: 5 });
        assert_eq!(checks.wrong(), "3", "9 has been replaced");
    }
}
