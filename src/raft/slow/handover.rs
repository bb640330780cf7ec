//! Decides when a leader hands over by itself: it is slow and another voter is not, or another
//! healthy voter has a higher priority.
//!
//! The leader works harder than its followers, so it is the first to hit a limit that all of them
//! share. Its symptoms alone are therefore not enough. For CPU, the successor's quota must be well
//! above what the leader gets. For the network, followers that see the leader's messages delayed
//! send each other a probe of the leader's recent traffic, which must arrive several times faster.

use super::timers::{Backoff, Debounce};
use super::{Local, Member, Monitor, Resource, SUSTAINED_UNITS, Slowness};
use crate::numbers::{MemberId, Millis};
use crate::raft::Raft;
use crate::raft::progress::ProgressState;

/// Followers probe once the leader's messages have been delayed for this many units. A probe is as
/// large as the leader's traffic in that time.
const PROBE_UNITS: Millis = 2;

/// A link that would need a larger probe counts as busy, not as slow.
const PROBE_BYTES_MAX: u64 = 8 << 20;

/// The units between two attempts at anything here: at first, and after many.
const RETRY_UNITS: (Millis, Millis) = (12, 1500);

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
    /// This member was slow as a leader. Without a wait, the leadership would keep circling if the
    /// slowness comes with the role.
    declines: Backoff,
    /// Each failed transfer pauses writes.
    retry: Backoff,
    leader_delayed: Debounce,
    probe: Backoff,
}

impl Monitor {
    pub(super) fn could_lead(&self, raft: &Raft) -> bool {
        let is_near = |it: &Member| it.fresh_vitals(self.time).is_some() && !it.path.is_delayed;
        raft.has_state()
            && !self.succession.declines.is_waiting(self.time.now_ms)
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
        let sent = leader.vitals.map_or(0, |it| it.received_per_second);
        let per_second = sent.max(leader.path.received_per_second);
        let bytes = per_second.saturating_mul(PROBE_UNITS * self.time.unit_ms) / 1000;
        let is_due = self.succession.leader_delayed.is_on()
            && leader.path.is_delayed
            && !self.succession.probe.is_waiting(self.time.now_ms);
        if !is_due || bytes > PROBE_BYTES_MAX || !raft.configuration().is_voter(raft.id) {
            return 0;
        }
        self.back_off(|it| &mut it.probe);
        bytes.max(1)
    }

    pub(super) fn consider_handover(&mut self, raft: &mut Raft, local: &Local) -> Option<Handover> {
        let (time, leader) = (self.time, raft.leader_id().and_then(|id| self.member(id)));
        let is_delayed = leader.is_some_and(|it| it.path.is_delayed);
        self.succession.leader_delayed.update(is_delayed, time, PROBE_UNITS);
        if !raft.is_leader() {
            self.succession.retry = Backoff::default();
            self.members.iter_mut().for_each(|it| it.better = Debounce::default());
            return None;
        }
        for at in 0..self.members.len() {
            let is_better = self.advantage(&self.members[at], raft, local).is_some();
            self.members[at].better.update(is_better, time, SUSTAINED_UNITS);
        }
        if self.succession.retry.is_waiting(time.now_ms) || raft.check_change().is_err() {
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
        self.back_off(|it| &mut it.retry);
        if handover.reason != Reason::Priority {
            self.back_off(|it| &mut it.declines);
        }
        Some(handover)
    }

    /// Why `member` would be a better leader than this one right now.
    fn advantage(&self, member: &Member, raft: &Raft, local: &Local) -> Option<Reason> {
        let theirs = member.fresh_vitals(self.time)?;
        let is_fit = theirs.may_lead
            && raft.peer_status(member.id)?.state == ProgressState::Replicate
            && raft.configuration().voters.contains(&member.id)
            && raft.slowness(member.id) <= Slowness::Late
            && !raft.is_ending(member.id);
        let (own, load) = (local.load, theirs.load);
        let has_more_cpu = load.stalled_percent <= own.stalled_percent / 4
            && (load.quota_percent == 0 || load.quota_percent >= 2 * own.running_percent);
        match () {
            () if !is_fit || load.is_starved() => None,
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

    fn back_off(&mut self, which: fn(&mut Succession) -> &mut Backoff) {
        let (now_ms, unit_ms) = (self.time.now_ms, self.time.unit_ms);
        which(&mut self.succession).start(now_ms, RETRY_UNITS.0 * unit_ms, RETRY_UNITS.1 * unit_ms);
    }
}
