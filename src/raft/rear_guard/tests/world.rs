//! A seeded simulation of members that apply entries concurrently with Raft, as on a separate core.
//!
//! A *fatal* batch crashes every process shortly after it starts to apply it. A *stalled* member
//! applies nothing for lack of memory. Both keep voting and leading meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use support::rng::Rng;

use crate::raft::message::{Body, Message};
use crate::raft::slow::{Local, Monitor};
use crate::raft::testing::{T, applicant, config, payload};
use crate::raft::types::{Applicant, Entry, EntryBody, MemberId, Ticket};
use crate::raft::{Committed, Config, FreshNode, Now, Raft};

/// The batch number that marks a fatal batch. Other batches count up from 1.
pub(super) const FATAL: u64 = 0;

const LAG_MS: u64 = 30;

pub(super) struct Member {
    pub(crate) raft: Raft,
    monitor: Monitor,
    pub(crate) unapplied: VecDeque<Committed>,
    /// The numbers of the batches that it has applied.
    pub(crate) state: BTreeSet<u64>,
    /// When the fatal entry that it is applying will crash it.
    pub(crate) crashes_ms: Option<u64>,
    paused_until_ms: u64,
}

pub(super) struct World {
    seed: u64,
    pub(crate) rng: Rng,
    pub(crate) now: u64,
    /// The live members.
    pub(crate) members: Vec<Member>,
    /// Whether some of the batches are fatal.
    pub(crate) sends_fatal: bool,
    /// Whether crashed members are restarted, and stalled leaders hand over.
    pub(crate) heals: bool,
    /// The number of restarted processes that have been admitted.
    pub(crate) joins: usize,
    /// Keyed by arrival time and sequence number.
    messages: BTreeMap<(u64, u64), Message>,
    counter: u64,
    pub(crate) acknowledged: BTreeSet<u64>,
    /// The longest time that a fatal entry takes to crash a process.
    crash_delay_ms: u64,
    /// The new processes that ask to take the place of crashed members.
    applicants: Vec<Applicant>,
    /// The term in which a fatal entry was first committed.
    pub(crate) fatal_term: Option<u64>,
    /// Whether a follower was the first to commit it.
    pub(crate) was_committed_early: bool,
    /// A member submits a batch once in this many passes. Early commits need a quiet log.
    submit_pause: u64,
    /// The member whose messages take `LAG_MS` longer, if any.
    laggard: Option<MemberId>,
}

pub(super) fn number_of(entry: &Entry) -> Option<u64> {
    let EntryBody::Batch { payload, .. } = &entry.body else { return None };
    Some(u64::from_le_bytes(payload.as_slice().try_into().ok()?))
}

impl Member {
    fn new(id: MemberId, seed: u64, start: impl FnOnce(Config) -> Raft) -> Self {
        let mut raft = start(Config {
            append_bytes_max: 600,
            inflight_messages_max: 4,
            inflight_bytes_max: 2_000,
            no_leader_timeout_ms: 700,
            seed: seed ^ id.0 << 40,
            ..config()
        });
        raft.set_rear_guard(true);
        raft.commit_early(true);
        raft.withhold_commits(seed.is_multiple_of(2));
        let (monitor, unapplied, state) = Default::default();
        Self { raft, monitor, unapplied, state, crashes_ms: None, paused_until_ms: 0 }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.raft.rear_guard.is_holding_back
    }
}

impl World {
    pub(crate) fn new(voters: usize, seed: u64) -> Self {
        let fresh = |boot| {
            let (client_address, peer_address) = Default::default();
            FreshNode { slot: format!("node-{boot}"), boot, client_address, peer_address }
        };
        let nodes: Vec<FreshNode> = (1..=voters as u128).map(fresh).collect();
        let member =
            |id| Member::new(id, seed, |it| Raft::found(it, 1, id, &nodes, Now::default()));
        let mut rng = Rng::new(seed);
        Self {
            crash_delay_ms: *rng.pick(&[1, 50, 1_500]).unwrap(),
            submit_pause: *rng.pick(&[10, 30]).unwrap(),
            laggard: rng.once_in(3).then_some(MemberId(3)),
            was_committed_early: false,
            rng,
            now: 0,
            members: (1..=voters as u64).map(MemberId).map(member).collect(),
            seed,
            sends_fatal: false,
            heals: false,
            joins: 0,
            messages: BTreeMap::new(),
            counter: 0,
            acknowledged: BTreeSet::new(),
            applicants: Vec::new(),
            fatal_term: None,
        }
    }

    fn send(&mut self, message: Message) {
        if !self.rng.once_in(50) && self.position(message.to).is_some() {
            self.counter += 1;
            let lag_ms = if self.laggard == Some(message.to) { LAG_MS } else { 0 };
            let due_ms = self.now + 1 + self.rng.below(4) + lag_ms;
            self.messages.insert((due_ms, self.counter), message);
        }
    }

    pub(crate) fn crash(&mut self, at: usize) {
        let raft = self.members.remove(at).raft;
        self.counter += 1;
        let own = raft.configuration().member(raft.id());
        self.applicants.extend(own.map(|it| applicant(&it.slot, self.counter.into())));
        for other in &mut self.members {
            other.raft.peer_unreachable(raft.id());
        }
    }

    /// Applies some entries. A client is answered by its own member, once that has applied its
    /// batch.
    fn apply(&mut self, at: usize) {
        let member = &mut self.members[at];
        while member.crashes_ms.is_none() && !member.is_stalled() && !self.rng.once_in(4) {
            let Some(Committed { entry, ticket }) = member.unapplied.pop_front() else { return };
            let number = number_of(&entry);
            if number == Some(FATAL) {
                member.crashes_ms = Some(self.now + self.rng.below(self.crash_delay_ms));
                return;
            }
            member.state.extend(number);
            self.acknowledged.extend(ticket.and(number));
            member.raft.set_applied(entry.index);
        }
    }

    /// Submits client writes and requests to join.
    fn use_member(&mut self, at: usize) {
        let is_stalled = self.members[at].is_stalled();
        let raft = &mut self.members[at].raft;
        if !is_stalled && self.rng.once_in(self.submit_pause) {
            self.counter += 1;
            let is_fatal = self.sends_fatal && self.rng.once_in(20);
            let number = if is_fatal { FATAL } else { self.counter };
            raft.submit(0, Ticket(self.counter), payload(&number.to_le_bytes()));
        }
        let inherits_fatal = self.fatal_term.is_some_and(|term| term < raft.term().0);
        if let Some(applicant) = self.applicants.last().filter(|_| self.heals || inherits_fatal) {
            let before = raft.last_log_id();
            // The process asks again if it is refused.
            let _ = raft.admit(applicant.clone());
            let is_doomed = inherits_fatal && !is_stalled;
            assert!(!is_doomed || raft.last_log_id() == before, "a doomed leader admits a member");
        }
    }

    /// Starts the process that a committed entry admits, if any.
    fn start_admitted(&mut self, entry: &Entry) {
        let EntryBody::Configuration(configuration) = &entry.body else { return };
        let id = MemberId(entry.index.0);
        let boot = configuration.member(id).map(|it| it.boot);
        let Some(at) = self.applicants.iter().position(|it| Some(it.boot) == boot) else { return };
        self.applicants.remove(at);
        self.joins += 1;
        self.members.iter_mut().for_each(|it| it.raft.peer_connected(id));
        let now = Now { monotonic_ms: self.now, unix_ms: self.now };
        self.members.push(Member::new(id, self.seed, |it| Raft::join(it, id, now)));
    }

    fn pass(&mut self, at: usize) {
        let Member { raft, crashes_ms, .. } = &mut self.members[at];
        raft.set_now(Now { monotonic_ms: self.now, unix_ms: self.now });
        let id = raft.id();
        let due = self.messages.range(..=(self.now, u64::MAX)).filter(|(_, it)| it.to == id);
        for key in due.map(|(key, _)| *key).collect::<Vec<_>>() {
            raft.step(self.messages.remove(&key).unwrap());
        }
        raft.tick();
        let mut messages = Vec::new();
        if crashes_ms.is_some() && self.now.is_multiple_of(raft.config.heartbeat_interval_ms) {
            let body = Body::Busy { leads: raft.is_leader(), commit_index: raft.commit_index() };
            let busy = |to| Message { from: id, to, term: raft.term(), body: body.clone() };
            messages.extend(raft.configuration().voters.iter().copied().map(busy));
        }
        self.use_member(at);
        if self.heals && self.now.is_multiple_of(T / 10) {
            self.watch(at);
        }
        let member = &mut self.members[at];
        let output = member.raft.take_output();
        if output.committed.iter().any(|it| number_of(&it.entry) == Some(FATAL)) {
            self.was_committed_early |= self.fatal_term.is_none() && !member.raft.is_leader();
            self.fatal_term.get_or_insert(member.raft.term().0);
        }
        output.committed.iter().for_each(|it| self.start_admitted(&it.entry));
        self.members[at].unapplied.extend(output.committed);
        messages.into_iter().chain(output.messages).for_each(|message| self.send(message));
        self.apply(at);
    }

    /// Lets the monitor start a handover, and delivers its vitals.
    fn watch(&mut self, at: usize) {
        let Member { raft, monitor, .. } = &mut self.members[at];
        let applied = raft.rear_guard.applied_index;
        let is_up = !raft.rear_guard.is_holding_back && applied.0 >= raft.id.0;
        monitor.tick(raft, &Local { unit_ms: T, applied, is_up, ..Local::default() });
        let (from, sent) = (raft.id, monitor.take_vitals(raft).collect::<Vec<_>>());
        for (to, vitals) in sent {
            if let Some(at) = self.position(to) {
                self.members[at].monitor.on_vitals(from, vitals, self.now, 0);
            }
        }
    }

    /// Simulates one millisecond.
    pub(crate) fn step(&mut self) {
        self.now += 1;
        for at in (0..self.members.len()).rev() {
            let member = &self.members[at];
            if member.crashes_ms.is_some_and(|ms| ms <= self.now) {
                self.crash(at);
            } else if member.paused_until_ms <= self.now {
                self.pass(at);
            }
        }
        let is_safe = |member: &Member| member.crashes_ms.is_none();
        assert!(self.members.iter().any(is_safe), "all voters apply a fatal entry");
    }

    /// Now and then pauses a member, or transfers the leadership.
    pub(crate) fn disturb(&mut self) {
        let victim = self.pick();
        if self.rng.once_in(400) {
            self.members[victim].paused_until_ms = self.now + self.rng.below(300);
        }
        if let Some(leader) = self.leader().filter(|_| self.rng.once_in(300)) {
            // There may be no target, or a transfer already.
            let _ = self.members[leader].raft.transfer_leadership(None);
        }
    }

    pub(crate) fn pick(&mut self) -> usize {
        self.rng.below(self.members.len() as u64) as usize
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        self.members.iter().position(|it| it.raft.is_leader())
    }

    pub(crate) fn position(&self, id: MemberId) -> Option<usize> {
        self.members.iter().position(|it| it.raft.id == id)
    }
}

/// Runs `MAYFLY_SIM_SEED`, or `MAYFLY_SIM_SEEDS` seeds, or else `count` of them.
pub(super) fn for_seeds<R>(count: u64, run: fn(u64) -> R) -> Vec<R> {
    let run = |seed| {
        let result = std::panic::catch_unwind(|| run(seed));
        result.unwrap_or_else(|_| panic!("repeat with MAYFLY_SIM_SEED={seed}"))
    };
    support::rng::simulation_seeds(1..1 + count).map(run).collect()
}
