//! Slow members: detects them, so that the cluster neither waits for them nor is led by them.
//!
//! Members exchange [`Vitals`] outside of consensus. From these, each member's [`Monitor`] derives
//! how far all members lag (`lag`), whether that is only because of load (`busy`), and how late
//! their messages are (`path`). The leader's also measures what each follower costs the others
//! (`drag`), and decides when to hand over (`handover`, `trial`). Every judgment compares members
//! with each other, so a cluster that is busy, or slow everywhere, has no slow member. Safety
//! depends on none of this.
//!
//! All thresholds are multiples of one unit of time, normally the election timeout.

mod busy;
mod drag;
mod handover;
mod lag;
mod path;
mod timers;
mod trial;
mod vitals;

pub(crate) use self::handover::{Handover, Reason};
pub(crate) use self::timers::Backoff;
pub use self::vitals::{Load, Vitals};

use self::busy::{Occupation, Workload};
use self::drag::Drag;
use self::lag::History;
use self::path::Path;
use self::timers::{Debounce, Time};
use super::quorum::{is_quorum, reached_by_quorum};
use super::types::{Index, MemberId, Millis};
use super::{Allowance, Raft};

/// A member is behind once it lags by this many units, and until it lags by less than one.
const BEHIND_UNITS: Millis = 2;

/// A condition that has held for this many units is not a hiccup.
const SUSTAINED_UNITS: Millis = 5;

/// What consensus does about a member. Each degree includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Slowness {
    None,
    /// It gets no read lease, and others are preferred for read rounds and as successors.
    Late,
    /// Flow control does not wait for it.
    Unawaited,
    /// It does not count when another voter asks to exit.
    Behind,
}

/// What a slow member most likely lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    Cpu,
    Network,
}

impl Resource {
    pub fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Network => "network",
        }
    }
}

/// What the caller knows about its own member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Local {
    pub unit_ms: Millis,
    pub applied: Index,
    pub load: Load,
    pub priority: u64,
    /// Whether it serves clients and is not about to stop.
    pub is_up: bool,
    pub hands_over_if_slow: bool,
    pub is_sending_snapshot: bool,
}

/// The monitor's conclusions about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assessment {
    pub id: MemberId,
    pub applied: Index,
    /// For how long a majority has had entries applied that this member has not.
    pub(crate) lag_ms: Millis,
    pub is_behind: bool,
    /// Set if the member is slow, as opposed to healthy or silent.
    pub lacks: Option<Resource>,
}

#[derive(Debug, Default)]
pub struct Monitor {
    time: Time,
    /// All members of the configuration, including this one.
    members: Vec<Member>,
    history: History,
    own: Vitals,
    /// The applied index in the last vitals that were sent, and when.
    sent: (Index, Millis),
    sent_allowance: Option<Allowance>,
    is_too_stale: bool,
    workload: Workload,
    succession: handover::Succession,
}

#[derive(Debug, Default)]
struct Member {
    id: MemberId,
    /// `None` without a direct link, and for versions that send no vitals.
    vitals: Option<Vitals>,
    /// Kept while the link is down.
    last_vitals: Option<Vitals>,
    heard_ms: Millis,
    lag_ms: Millis,
    is_behind: bool,
    occupation: Occupation,
    /// It is starved of CPU, while a majority is not and may use much more.
    is_deprived: bool,
    /// That has lasted.
    starved: Debounce,
    /// It would be a better leader than this member.
    better: Debounce,
    /// It has lost the leadership, or has failed to take it, so it is no candidate for a while.
    ineligible: Backoff,
    path: Path,
    drag: Drag,
}

impl Member {
    fn fresh_vitals(&self, time: Time) -> Option<&Vitals> {
        self.vitals.as_ref().filter(|_| time.now_ms < self.heard_ms + time.unit_ms * 3 / 2)
    }

    fn is_starved(&self) -> bool {
        self.vitals.is_some_and(|it| it.load.is_starved())
    }
}

impl Monitor {
    /// `arrived_ms` is on the monotonic clock. `received_bytes` counts everything that has come
    /// from this member so far.
    pub fn on_vitals(
        &mut self,
        from: MemberId,
        vitals: Vitals,
        arrived_ms: Millis,
        received_bytes: u64,
    ) {
        let Some(member) = self.members.iter_mut().find(|it| it.id == from) else { return };
        member.path.on_vitals(&vitals, arrived_ms, received_bytes, self.time);
        (member.vitals, member.last_vitals) = (Some(vitals), Some(vitals));
        member.heard_ms = self.time.now_ms;
        if vitals.is_occupied {
            member.occupation.extend(self.time);
        }
    }

    /// Until new vitals arrive, the member is assumed to have made no progress.
    pub fn on_connected(&mut self, id: MemberId, raft: &Raft) {
        if let Some(member) = self.members.iter_mut().find(|it| it.id == id) {
            member.vitals = member.last_vitals;
            self.measure_lag(raft);
        }
    }

    pub fn on_disconnected(&mut self, id: MemberId) {
        if let Some(member) = self.members.iter_mut().find(|it| it.id == id) {
            (member.vitals, member.occupation) = (None, Occupation::default());
        }
    }

    /// Updates all judgments and passes them to `raft`. Returns the leadership transfer that it has
    /// started, if any. Call it many times per unit.
    pub fn tick(&mut self, raft: &mut Raft, local: &Local) -> Option<Handover> {
        self.time.advance(raft.now.monotonic_ms, local.unit_ms);
        self.follow_configuration(raft);
        self.follow_leadership(raft, local);
        self.update_own(raft, local);
        self.measure_lag(raft);
        let time = self.time;
        for at in 0..self.members.len() {
            let is_deprived = self.is_deprived(&self.members[at], raft);
            let member = &mut self.members[at];
            member.is_deprived = is_deprived;
            member.starved.update(is_deprived, time, SUSTAINED_UNITS);
            member.path.tick(member.vitals.as_ref(), local.load, time);
        }
        self.find_busy_members(raft);
        raft.request_clock.is_stopped = self.is_cluster_working(raft);
        drag::measure(&mut self.members, raft, time);
        let degrees = self.members.iter().map(|it| (it.id, self.slowness(it, raft)));
        raft.set_slow_members(degrees.filter(|it| it.1 > Slowness::None).collect());
        self.consider_handover(raft, local)
    }

    /// Whether vitals should be sent now. Send them at least twice per unit in any case.
    pub fn has_news(&self) -> bool {
        (self.own.applied != self.sent.0 || self.own.is_occupied)
            && self.time.now_ms >= self.sent.1 + self.time.unit_ms / 4
            || self.own.allowance != self.sent_allowance
    }

    /// Publishes the limit on writes that this member needs, and returns the one that the leader
    /// applies. That is the strictest of all members that keep up.
    pub(crate) fn share_allowance(
        &mut self,
        raft: &Raft,
        own: Option<Allowance>,
    ) -> Option<Allowance> {
        let time = self.time;
        let allowance_of = |member: &Member| member.fresh_vitals(time)?.allowance;
        if !raft.is_leader() {
            self.own.allowance = own;
            return allowance_of(self.member(raft.leader_id()?)?);
        }
        let others = self.members.iter().filter(|it| it.id != raft.id && !it.is_behind);
        self.own.allowance = others.filter_map(allowance_of).chain(own).reduce(Allowance::min);
        self.own.allowance
    }

    /// The vitals to send to each other member.
    pub fn take_vitals(&mut self, raft: &Raft) -> impl Iterator<Item = (MemberId, Vitals)> {
        self.sent = (self.own.applied, self.time.now_ms);
        self.sent_allowance = self.own.allowance;
        let (probe_bytes, trial_bytes, own) =
            (self.take_probe(raft), self.take_trial_probe(raft), self.own);
        self.members.iter().filter(|it| it.id != raft.id).map(move |Member { id, path, .. }| {
            let probe_bytes = match raft.configuration().is_voter(*id) {
                _ if raft.leader_id() == Some(*id) => trial_bytes,
                true => probe_bytes,
                false => 0,
            };
            let vitals = Vitals {
                transit_micros: path.transit_micros,
                received_per_second: path.received_per_second,
                probe_bytes,
                passed_probe_bytes: path.passed_probe_bytes,
                ..own
            };
            (*id, vitals)
        })
    }

    /// The members whose vitals are known, including this one.
    pub fn assessments(&self) -> impl Iterator<Item = Assessment> {
        self.members.iter().filter_map(|it| {
            let Member { id, lag_ms, is_behind, .. } = *it;
            let is_slow =
                is_behind && !it.occupation.is_busy || it.starved.is_on() || it.drag.is_too_slow();
            let resource = |vitals: &Vitals| match vitals.load.is_busy() || it.starved.is_on() {
                true => Resource::Cpu,
                false => Resource::Network,
            };
            let lacks = it.fresh_vitals(self.time).filter(|_| is_slow).map(resource);
            Some(Assessment { id, applied: it.vitals?.applied, lag_ms, is_behind, lacks })
        })
    }

    /// Whether this member lags so far that its clients are better off with an error.
    pub fn is_too_stale(&self) -> bool {
        self.is_too_stale
    }

    /// Whether the leader says that it applies no entries for lack of memory.
    pub(crate) fn is_leader_holding_back(&self, raft: &Raft) -> bool {
        let leader = raft.leader_id().and_then(|id| self.member(id));
        leader.and_then(|it| it.fresh_vitals(self.time)).is_some_and(|it| it.is_holding_back)
    }

    /// On the leader, whether a member fell behind while it was running and connected.
    pub(crate) fn is_too_slow(&self, id: MemberId) -> bool {
        self.member(id).is_some_and(|it| it.drag.is_too_slow())
    }

    pub(crate) fn why_too_slow(&self, id: MemberId) -> Option<&'static str> {
        self.member(id)?.drag.verdict
    }

    pub(crate) fn is_starved(&self, id: MemberId) -> bool {
        self.member(id).is_some_and(|it| it.starved.is_on())
    }

    fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.iter().find(|it| it.id == id)
    }

    fn is_deprived(&self, member: &Member, raft: &Raft) -> bool {
        let Some(Vitals { load, .. }) = member.vitals.filter(|_| member.is_starved()) else {
            return false;
        };
        let has_more = |it: Vitals| !it.load.is_starved() && it.load.may_outrun(load);
        is_quorum(raft.configuration(), |id| {
            self.member(id).and_then(|it| it.vitals).is_some_and(has_more)
        })
    }

    fn follow_configuration(&mut self, raft: &Raft) {
        let configuration = raft.configuration();
        self.members.retain(|it| configuration.member(it.id).is_some());
        for id in configuration.members.iter().map(|it| it.id) {
            if self.member(id).is_none() {
                self.members.push(Member { id, ..Member::default() });
            }
        }
    }

    fn update_own(&mut self, raft: &Raft, local: &Local) {
        let Local { applied, load, priority, .. } = *local;
        let is_occupied = self.workload.update(raft, local, self.time);
        let applied_by = |id| match self.member(id).and_then(|it| it.vitals) {
            _ if id == raft.id => applied.0,
            vitals => vitals.map_or(0, |it| it.applied.0),
        };
        self.own = Vitals {
            sent_ms: raft.now.monotonic_ms,
            applied,
            majority_applied: Index(reached_by_quorum(raft.configuration(), applied_by)),
            load,
            is_occupied,
            is_holding_back: raft.rear_guard.is_holding_back,
            work_ms: self.own.work_ms,
            allowance: self.own.allowance,
            priority: if self.succession.trial.is_some() { 0 } else { priority },
            may_lead: local.is_up && self.could_lead(raft),
            has_faster_links: self.is_quorum_with(raft, |it| it.path.is_proven(self.time)),
            ..Vitals::default()
        };
        if let Some(own) = self.members.iter_mut().find(|it| it.id == raft.id) {
            (own.vitals, own.heard_ms) = (Some(self.own), self.time.now_ms);
            if is_occupied {
                own.occupation.extend(self.time);
            }
        }
    }

    /// Whether this member and those that satisfy `counts` form a quorum.
    fn is_quorum_with(&self, raft: &Raft, counts: impl Fn(&Member) -> bool) -> bool {
        is_quorum(raft.configuration(), |id| id == raft.id || self.member(id).is_some_and(&counts))
    }

    fn slowness(&self, member: &Member, raft: &Raft) -> Slowness {
        let is_delayed = match member.id == raft.id {
            true => self.has_slow_links(raft),
            false => member.path.is_delayed && raft.leader_id() == Some(member.id),
        };
        match () {
            () if member.is_behind => Slowness::Behind,
            () if member.drag.is_too_slow() => Slowness::Unawaited,
            () if member.is_starved() || is_delayed || member.drag.is_late(self.time) => {
                Slowness::Late
            }
            () => Slowness::None,
        }
    }
}

impl Raft {
    pub(crate) fn slowness(&self, id: MemberId) -> Slowness {
        self.slow_members.iter().find(|it| it.0 == id).map_or(Slowness::None, |it| it.1)
    }

    pub(super) fn set_slow_members(&mut self, members: Vec<(MemberId, Slowness)>) {
        self.dirty |= members != self.slow_members;
        self.slow_members = members;
    }
}
