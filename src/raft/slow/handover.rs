//! Decides on every voluntary handover: the leader is slow or stuck and another voter is not, or
//! another healthy voter has a higher priority.
//!
//! One back-off keeps the leadership from circling, whatever the reason: a member that has lost it,
//! or has failed to take it, is ineligible for a time that doubles with each relapse.
//!
//! The leader works harder than its followers, so it is the first to hit a limit that all of them
//! share. Its symptoms alone are therefore not enough. For CPU, the successor's quota must be well
//! above what the leader gets. For the network, followers that see the leader's messages delayed
//! send each other a probe of the leader's recent traffic, which must arrive several times faster.

use super::timers::{Backoff, Debounce, Time};
use super::trial::{Step, Trial};
use super::{Local, Member, Monitor, Resource, SUSTAINED_UNITS, Slowness};
use crate::numbers::{MemberId, Millis};
use crate::raft::Raft;
use crate::raft::progress::ProgressState;

/// Followers probe once the leader's messages have been delayed for this many units. A probe is as
/// large as the leader's traffic in that time.
const PROBE_UNITS: Millis = 2;

/// A link that would need a larger probe counts as busy, not as slow.
pub(super) const PROBE_BYTES_MAX: u64 = 8 << 20;

/// The units between two attempts at anything here: at first, and after many.
pub(super) const RETRY_UNITS: (Millis, Millis) = (12, 1500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Slow(Resource),
    Priority,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    pub target: MemberId,
    pub reason: Reason,
}

#[derive(Debug, Default)]
pub(super) struct Succession {
    was_leader: bool,
    /// This member's configured priority. It reports none until it has passed its `trial`.
    priority: u64,
    pub(crate) trial: Option<Trial>,
    leader_delayed: Debounce,
    probe: Backoff,
}

fn back_off(backoff: &mut Backoff, Time { now_ms, unit_ms, .. }: Time) {
    backoff.start(now_ms, RETRY_UNITS.0 * unit_ms, RETRY_UNITS.1 * unit_ms);
}

impl Member {
    /// The bytes per second on the link to this member, in the busier direction.
    fn traffic(&self) -> u64 {
        self.vitals.map_or(0, |it| it.received_per_second).max(self.path.received_per_second)
    }
}

impl Monitor {
    pub(super) fn follow_leadership(&mut self, raft: &Raft, local: &Local) {
        self.succession.priority = local.priority;
        let was_leader = std::mem::replace(&mut self.succession.was_leader, raft.is_leader());
        if raft.is_leader() {
            self.succession.trial = None;
        } else if was_leader {
            self.succession.trial = Some(Trial::default());
            self.make_ineligible(raft.id);
        }
    }

    fn make_ineligible(&mut self, id: MemberId) {
        let members = self.members.iter_mut().filter(|it| it.id == id);
        members.for_each(|it| back_off(&mut it.ineligible, self.time));
    }

    /// The size of the probe to send to the leader now, or 0.
    pub(super) fn take_trial_probe(&mut self, raft: &Raft) -> u64 {
        let leader = self.members.iter().find(|it| Some(it.id) == raft.leader_id());
        let (Some(leader), Some(trial)) = (leader, &mut self.succession.trial) else { return 0 };
        let theirs = leader.fresh_vitals(self.time).filter(|_| self.own.may_lead);
        let Some(theirs) = theirs.filter(|it| it.priority < self.succession.priority) else {
            return 0;
        };
        let per_second = leader.traffic().saturating_mul(self.members.len() as u64 - 1);
        match trial.advance(per_second, theirs.passed_probe_bytes, self.time) {
            Step::Probe(bytes) => return bytes,
            Step::Passed => self.succession.trial = None,
            Step::Wait => {}
        }
        0
    }

    pub(super) fn could_lead(&self, raft: &Raft) -> bool {
        let is_near = |it: &Member| it.fresh_vitals(self.time).is_some() && !it.path.is_delayed;
        raft.has_state()
            && self.member(raft.id).is_some_and(|it| !it.ineligible.is_waiting(self.time.now_ms))
            && self.is_quorum_with(raft, is_near)
    }

    /// Whether a path is delayed, and the bottleneck seems to be at this member's end.
    pub(super) fn has_slow_links(&self, raft: &Raft) -> bool {
        self.members.iter().any(|it| it.path.is_delayed)
            && !self.is_quorum_with(raft, |it| !it.path.has_queue)
    }

    /// The size of the probe to send now, or 0.
    pub(super) fn take_probe(&mut self, raft: &Raft) -> u64 {
        let Some(leader) = raft.leader_id().and_then(|id| self.member(id)) else { return 0 };
        let bytes = leader.traffic().saturating_mul(PROBE_UNITS * self.time.unit_ms) / 1000;
        let is_due = self.succession.leader_delayed.is_on()
            && leader.path.is_delayed
            && !self.succession.probe.is_waiting(self.time.now_ms);
        if !is_due || bytes > PROBE_BYTES_MAX || !raft.configuration().is_voter(raft.id) {
            return 0;
        }
        back_off(&mut self.succession.probe, self.time);
        bytes.max(1)
    }

    pub(super) fn consider_handover(&mut self, raft: &mut Raft, local: &Local) -> Option<Handover> {
        let (time, leader) = (self.time, raft.leader_id().and_then(|id| self.member(id)));
        let is_delayed = leader.is_some_and(|it| it.path.is_delayed);
        self.succession.leader_delayed.update(is_delayed, time, PROBE_UNITS);
        if !raft.is_leader() {
            self.members.iter_mut().for_each(|it| it.better = Debounce::default());
            return None;
        }
        for at in 0..self.members.len() {
            let is_better = self.advantage(&self.members[at], raft, local).is_some();
            self.members[at].better.update(is_better, time, SUSTAINED_UNITS);
        }
        if raft.check_change().is_err() {
            return None;
        }
        let candidates = self.members.iter().filter(|it| it.better.is_on()).filter_map(|it| {
            let (vitals, reason) = (it.vitals?, self.advantage(it, raft, local)?);
            let is_proven = reason != Reason::Slow(Resource::Network) || vitals.has_faster_links;
            let rank = (vitals.priority, vitals.applied);
            is_proven.then_some((rank, Handover { target: it.id, reason }))
        });
        let (_, handover) = candidates.max_by_key(|(rank, _)| *rank)?;
        raft.transfer_leadership(Some(handover.target)).ok()?;
        // Each failed transfer pauses writes, so the other candidates must qualify again too.
        self.make_ineligible(handover.target);
        self.members.iter_mut().for_each(|it| it.better = Debounce::default());
        Some(handover)
    }

    /// Why `member` would be a better leader than this one right now.
    fn advantage(&self, member: &Member, raft: &Raft, local: &Local) -> Option<Reason> {
        let theirs = member.fresh_vitals(self.time)?;
        // A member that joins a stuck leader is not told that its admission is committed, so it
        // never comes up. Its id is the index of that entry.
        let is_kept_down = self.is_stuck() && member.id.0 > local.applied.0;
        let is_fit = (theirs.may_lead || is_kept_down)
            && !member.ineligible.is_waiting(self.time.now_ms)
            && raft.peer_status(member.id)?.state == ProgressState::Replicate
            && raft.configuration().voters.contains(&member.id)
            && raft.slowness(member.id) <= Slowness::Late
            && !raft.is_ending(member.id);
        let (own, load) = (local.load, theirs.load);
        let has_more_cpu = load.stalled_percent <= own.stalled_percent / 4 && load.may_outrun(own);
        match () {
            () if !is_fit || load.is_starved() => None,
            () if self.is_stuck() => Some(Reason::Slow(Resource::Cpu)),
            () if local.hands_over_if_slow && own.is_starved() && has_more_cpu => {
                Some(Reason::Slow(Resource::Cpu))
            }
            // A snapshot loads the leader's links, and a new leader would have to start it again.
            () if local.is_sending_snapshot => None,
            () if local.hands_over_if_slow && self.has_slow_links(raft) => {
                Some(Reason::Slow(Resource::Network))
            }
            () => (theirs.priority > local.priority).then_some(Reason::Priority),
        }
    }
}

#[test]
fn a_leader_hands_over_if_its_engine_is_stuck_but_not_while_it_advances() {
    use crate::base::limits::BUSY_MS_MAX;
    use crate::numbers::Index;
    use crate::raft::testing::{at, configuration, settled_leader};

    let handover_ms = |ms_per_entry: Millis| {
        let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
        let mut monitor = Monitor::default();
        (0..3 * BUSY_MS_MAX).step_by(50).find(|&ms| {
            raft.set_now(at(ms));
            monitor.on_vitals(
                MemberId(2),
                super::Vitals { may_lead: true, ..Default::default() },
                0,
                0,
            );
            let applied = Index(ms / ms_per_entry);
            let local = Local { unit_ms: 400, applied, is_up: true, ..Local::default() };
            monitor.tick(&mut raft, &local).is_some()
        })
    };
    assert!(handover_ms(Millis::MAX).is_some_and(|ms| ms.abs_diff(BUSY_MS_MAX) < 3000));
    assert_eq!(handover_ms(BUSY_MS_MAX - 1000), None);
}

#[test]
fn a_leader_without_memory_hands_over_only_to_a_voter_that_can_apply_its_log() {
    use crate::numbers::Index;
    use crate::raft::testing::{at, configuration, settled_leader};

    // Member 9 has joined after entry 8, and member 2 before it.
    for (is_holding_back, id, may_lead, hands_over) in [
        (true, 2, true, true),
        (true, 2, false, false),
        (true, 9, false, true),
        (false, 2, true, false),
        (false, 9, false, false),
    ] {
        let mut raft = settled_leader(configuration(&[1, 2, 9], &[], &[]), &[2, 9]);
        raft.set_holding_back(is_holding_back);
        let mut monitor = Monitor::default();
        let local = Local { unit_ms: 400, applied: Index(8), ..Local::default() };
        let vitals = super::Vitals { may_lead, applied: local.applied, ..Default::default() };
        let handover = (0..10_000).step_by(50).find_map(|ms| {
            raft.set_now(at(ms));
            monitor.on_vitals(MemberId(id), vitals, 0, 0);
            monitor.tick(&mut raft, &local)
        });
        let expected = hands_over.then_some(MemberId(id));
        assert_eq!(handover.map(|it| it.target), expected, "{is_holding_back}, {id}, {may_lead}");
    }
}
