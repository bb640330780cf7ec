//! Compares the state of the members while they serve.
//!
//! While there are writes, the leader announces checks. At the entry of a check, every member
//! digests the same part of its state and sends the digest to all others. If a majority of the
//! voters has the same digest, every member with another one is wrong, by a fault of its memory or
//! of a program. A wrong member stops serving, hands leadership over, and starts again as a fresh
//! process once the cluster can spare it: until then its log and its vote are as good as any. If no
//! digest has a majority, nobody can decide who is right, and all members log an error.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::engine::keyspace::Part;
use crate::level::{CHECKS, Feature, LEVELS, Level};
use crate::limits::{CHECK_PAUSE_MS, CHECKS_KEPT};
use crate::net::frame::Finding;
use crate::net::ring::Ring;
use crate::node::runtime::shared::Ending;
use crate::node::runtime::state::NodeEvent;
use crate::numbers::{Index, MemberId, Millis, Seq};

use super::RaftRole;

#[derive(Default)]
pub(super) struct Checks {
    /// The last checks, in the order of their numbers.
    rounds: VecDeque<Round>,
    /// The leader announces no check before this time.
    due_ms: Millis,
    /// The end of the log behind the last check that this leader has announced.
    log_end: Index,
    /// Members whose digest differed from that of the majority.
    wrong: Vec<MemberId>,
    /// The voters in the last check that showed a difference, if no digest had a majority. Kept
    /// until one of them has been replaced.
    undecided: Vec<MemberId>,
}

struct Round {
    number: u64,
    findings: Vec<(MemberId, u64)>,
}

/// The result of one check.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All findings agree, or too few are known.
    Nothing,
    /// These members differ from a majority of the voters.
    Wrong(Vec<MemberId>),
    /// The findings of all voters are known, and none has a majority.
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
        // A newcomer hears findings before it knows any voter.
        None if !voters.is_empty() && of_voters().count() == voters.len() => Verdict::Undecided,
        None => Verdict::Nothing,
    }
}

impl Checks {
    /// Adds the first finding of a member in a round. Returns all findings of that round.
    fn note(&mut self, id: MemberId, finding: Finding) -> &[(MemberId, u64)] {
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

    /// The members that differ from the majority, for INFO.
    pub(super) fn wrong(&self) -> String {
        match self.undecided.is_empty() {
            false => "undecided".to_owned(),
            true => self.wrong.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        }
    }
}

impl RaftRole {
    /// Announces the next check if this node leads. Called once per tick.
    pub(super) fn begin_check(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let Some(member) = &mut self.member else { return };
        if now_ms < self.checks.due_ms || !member.raft.is_leader() {
            return;
        }
        self.checks.due_ms = now_ms + CHECK_PAUSE_MS;
        let level = Level::announced(member.raft.announced(LEVELS));
        let is_alone = member.raft.configuration().members.len() < 2;
        let is_at_rest = member.raft.last_log_id().index <= self.checks.log_end;
        if is_at_rest || is_alone || !level.has(Feature::Checks) {
            return;
        }
        let data_bytes = self.shared.apply.data_bytes.load(std::sync::atomic::Ordering::Relaxed);
        let part = Part::after(member.raft.announced(CHECKS).0, data_bytes);
        member.raft.announce(CHECKS, Seq(part.number()));
        self.checks.log_end = member.raft.last_log_id().index;
    }

    /// Sends the finding of this node to the other members.
    pub(super) fn tell_finding(&mut self, ring: &mut Ring, finding: Finding) {
        let Some(member) = &mut self.member else { return };
        member.links.tell_finding(ring, finding);
        let id = member.raft.id();
        self.hear_finding(id, finding);
    }

    pub(super) fn hear_finding(&mut self, id: MemberId, finding: Finding) {
        let Some(member) = &self.member else { return };
        let configuration = Arc::clone(member.raft.configuration());
        let own = member.raft.id();
        self.checks.wrong.retain(|id| configuration.member(*id).is_some());
        if self.checks.undecided.iter().any(|id| !configuration.is_voter(*id)) {
            self.checks.undecided.clear();
        }
        let verdict = judge(&configuration.voters, self.checks.note(id, finding));
        if self.checks.rounds.len() > CHECKS_KEPT {
            self.checks.rounds.pop_front();
        }
        match verdict {
            Verdict::Nothing => {}
            Verdict::Undecided => {
                if self.checks.undecided.is_empty() {
                    self.checks.undecided.clone_from(&configuration.voters);
                    log::error!(
                        "the voters hold different data, and no majority of them agrees, so it is \
                         unknown who is right: compare them by RAFT.DEBUG DIGEST, and restart the \
                         wrong one"
                    );
                }
            }
            Verdict::Wrong(wrong) => {
                self.checks.undecided.clear();
                for id in wrong {
                    // The findings of former members, or of a former cluster, may still be known.
                    if self.checks.wrong.contains(&id) || configuration.member(id).is_none() {
                        continue;
                    }
                    self.checks.wrong.push(id);
                    log::error!("member {id} holds other data than the majority of the voters");
                    if id == own {
                        self.replace_itself();
                    }
                }
            }
        }
    }

    fn replace_itself(&mut self) {
        log::error!("this node stops serving, and starts again as a fresh process");
        self.shared.report(NodeEvent::Diverged);
        self.shared.end(Ending::Anew);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::raft_role::recovery::tests::{OWN_BOOT, founders, role};

    fn ids(numbers: &[u64]) -> Vec<MemberId> {
        numbers.iter().copied().map(MemberId).collect()
    }

    fn verdict(voters: &[u64], findings: &[(u64, u64)]) -> Verdict {
        let mut checks = Checks::default();
        for (id, digest) in findings {
            checks.note(MemberId(*id), Finding { number: 1, digest: *digest });
        }
        judge(&ids(voters), checks.note(MemberId(findings[0].0), Finding { number: 1, digest: 0 }))
    }

    #[test]
    fn who_differs_from_a_majority_of_the_voters_is_wrong() {
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (2, 5), (3, 5)]), Verdict::Nothing);
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (3, 6)]), Verdict::Nothing, "one has yet to tell");
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (3, 6), (2, 5)]), Verdict::Wrong(ids(&[3])));
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (2, 5), (9, 6)]), Verdict::Wrong(ids(&[9])));
        let learners = [(1, 5), (7, 6), (8, 6), (9, 6)];
        assert_eq!(verdict(&[1, 2, 3], &learners), Verdict::Nothing, "learners decide nothing");
        assert_eq!(verdict(&[1, 2, 3], &[(1, 5), (2, 6), (3, 7)]), Verdict::Undecided);
        assert_eq!(verdict(&[1, 2], &[(1, 5), (2, 6)]), Verdict::Undecided);
        assert_eq!(verdict(&[], &[(1, 5)]), Verdict::Nothing);
    }

    #[test]
    fn only_present_members_are_named() {
        let (mut role, _inbox) = role();
        role.found(1, &founders([6, OWN_BOOT, 8]));
        let mut hear = |number, digests: [(u64, u64); 3]| {
            for (id, digest) in digests {
                role.hear_finding(MemberId(id), Finding { number, digest });
            }
            role.checks.wrong()
        };
        assert_eq!(hear(1, [(9, 6), (1, 5), (2, 5)]), "", "9 is no member");
        assert_eq!(hear(2, [(1, 5), (2, 6), (3, 7)]), "undecided");
        assert_eq!(hear(3, [(1, 5), (2, 5), (3, 5)]), "undecided", "that part is as it should be");
        assert_eq!(hear(4, [(1, 5), (2, 5), (3, 6)]), "3");
        role.checks.undecided = ids(&[1, 2, 9]);
        role.hear_finding(MemberId(1), Finding { number: 5, digest: 5 });
        assert_eq!(role.checks.wrong(), "3", "9 has been replaced");
    }
}
