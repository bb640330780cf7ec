//! Fatal entries: batches that crash every process shortly after it starts to apply them.
//!
//! Entries are applied concurrently with Raft, as on a separate core. So a doomed member keeps
//! voting and leading while leadership moves, members stall and new processes ask to join. A voter
//! must survive, and recovery must keep every acknowledged batch. Followers commit their own
//! batches early, so the first victim need not be a leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{Applicant, Entry, EntryBody, Index, MemberId, Payload, Ticket};
use mayfly::raft::{Committed, Config, FreshNode, Now, Raft};

use crate::bootstrap::fresh_node;
use crate::fixtures::{self, ELECTION_TIMEOUT_MS, HEARTBEAT_MS};
use crate::invariants::ensure;
use crate::rng::Rng;

/// The batch number that marks a fatal batch. Other batches count up from 1.
const FATAL: u64 = 0;

/// When the first fatal batch is sent, and by when the cluster must have halted.
const FATAL_FROM_MS: u64 = 1_500;
const END_MS: u64 = 15_000;

const LAG_MS: u64 = 30;

struct Member {
    raft: Raft,
    unapplied: VecDeque<Committed>,
    /// The numbers of the batches that it has applied.
    state: BTreeSet<u64>,
    /// When the fatal entry that it is applying will crash it.
    crashes_ms: Option<u64>,
    stalls_until_ms: u64,
}

struct World {
    rng: Rng,
    now: u64,
    /// The live members.
    members: Vec<Member>,
    /// Keyed by arrival time and sequence number.
    messages: BTreeMap<(u64, u64), Message>,
    counter: u64,
    acknowledged: BTreeSet<u64>,
    /// The longest time that a fatal entry takes to crash a process.
    crash_delay_ms: u64,
    /// The node names of crashed members, under which new processes ask to join.
    vacant: Vec<String>,
    /// The term in which a fatal entry was first committed.
    fatal_term: Option<u64>,
    /// Whether a follower was the first to commit it.
    was_committed_early: bool,
    /// A member submits a batch once in this many passes. Early commits need a quiet log.
    submit_pause: u64,
    /// The member whose messages take `LAG_MS` longer, if any.
    laggard: Option<MemberId>,
}

struct Outcome {
    acknowledged: usize,
    was_committed_early: bool,
}

fn payload(number: u64) -> Payload {
    fixtures::payload(&number.to_le_bytes())
}

fn number_of(entry: &Entry) -> Option<u64> {
    let EntryBody::Batch { payload, .. } = &entry.body else { return None };
    Some(u64::from_le_bytes(payload.as_slice().try_into().ok()?))
}

impl World {
    fn new(voters: usize, seed: u64) -> Self {
        let founders: Vec<FreshNode> =
            (0..voters).map(|at| fresh_node(at, at as u128 + 1)).collect();
        let member = |id: u64| {
            let config = Config {
                election_timeout_ms: ELECTION_TIMEOUT_MS,
                heartbeat_interval_ms: HEARTBEAT_MS,
                append_bytes_max: 600,
                inflight_messages_max: 4,
                inflight_bytes_max: 2_000,
                no_leader_timeout_ms: 700,
                seed: seed ^ id << 40,
            };
            let mut raft = Raft::found(config, 1, MemberId(id), &founders, Now::default());
            raft.set_rear_guard(true);
            raft.commit_early(true);
            raft.withhold_commits(seed.is_multiple_of(2));
            let (unapplied, state) = Default::default();
            Member { raft, unapplied, state, crashes_ms: None, stalls_until_ms: 0 }
        };
        let mut rng = Rng::new(seed);
        Self {
            crash_delay_ms: *rng.pick(&[1, 50, 1_500]).unwrap(),
            submit_pause: *rng.pick(&[10, 30]).unwrap(),
            laggard: rng.once_in(3).then_some(MemberId(3)),
            was_committed_early: false,
            rng,
            now: 0,
            members: (1..=voters as u64).map(member).collect(),
            messages: BTreeMap::new(),
            counter: 0,
            acknowledged: BTreeSet::new(),
            vacant: Vec::new(),
            fatal_term: None,
        }
    }

    fn send(&mut self, message: Message) {
        if !self.rng.once_in(50) {
            self.counter += 1;
            let lag_ms = if self.laggard == Some(message.to) { LAG_MS } else { 0 };
            let due_ms = self.now + 1 + self.rng.below(4) + lag_ms;
            self.messages.insert((due_ms, self.counter), message);
        }
    }

    fn crash(&mut self, at: usize) {
        let raft = self.members.remove(at).raft;
        self.vacant.extend(raft.configuration().member(raft.id()).map(|it| it.slot.clone()));
        for other in &mut self.members {
            other.raft.peer_unreachable(raft.id());
        }
    }

    /// Applies some entries. A client is answered by its own member, once that has applied its
    /// batch.
    fn apply(&mut self, at: usize) {
        let member = &mut self.members[at];
        while member.crashes_ms.is_none() && !self.rng.once_in(4) {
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

    /// Submits client writes and leadership transfers.
    fn use_member(&mut self, at: usize) {
        let raft = &mut self.members[at].raft;
        if self.rng.once_in(self.submit_pause) {
            self.counter += 1;
            let is_fatal = self.now > FATAL_FROM_MS && self.rng.once_in(20);
            let number = if is_fatal { FATAL } else { self.counter };
            raft.submit(0, Ticket(self.counter), payload(number));
        }
        if raft.is_leader() && self.rng.once_in(300) {
            // There may be no target, or a transfer already.
            let _ = raft.transfer_leadership(None);
        }
        let inherits_fatal = self.fatal_term.is_some_and(|term| term < raft.term().0);
        if let Some(slot) = self.vacant.last().filter(|_| inherits_fatal) {
            let FreshNode { boot, client_address, peer_address, .. } = fresh_node(0, 99);
            let slot = slot.clone();
            let fresh = Applicant { slot, boot, client_address, peer_address, observer: false };
            let admitted = raft.admit(fresh);
            ensure!(admitted.is_err(), RearGuard, "a doomed leader admits member {admitted:?}");
        }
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
        if crashes_ms.is_some() && self.now.is_multiple_of(HEARTBEAT_MS) {
            let body = Body::Busy { leads: raft.is_leader(), commit_index: raft.commit_index() };
            let busy = |to| Message { from: id, to, term: raft.term(), body: body.clone() };
            messages.extend(raft.configuration().voters.iter().copied().map(busy));
        }
        self.use_member(at);
        let member = &mut self.members[at];
        let output = member.raft.take_output();
        if output.committed.iter().any(|it| number_of(&it.entry) == Some(FATAL)) {
            self.was_committed_early |= self.fatal_term.is_none() && !member.raft.is_leader();
            self.fatal_term.get_or_insert(member.raft.term().0);
        }
        member.unapplied.extend(output.committed);
        messages.into_iter().chain(output.messages).for_each(|message| self.send(message));
        self.apply(at);
    }

    fn run(mut self, loses_a_voter: bool) -> Outcome {
        while !self.members.iter().all(|it| it.raft.is_quorum_lost()) {
            self.now += 1;
            ensure!(self.now < END_MS, EveryCommandEnds, "the cluster neither serves nor halts");
            let victim = self.rng.below(self.members.len() as u64) as usize;
            if loses_a_voter && self.now == FATAL_FROM_MS / 2 {
                self.crash(victim);
            } else if self.rng.once_in(400) {
                self.members[victim].stalls_until_ms = self.now + self.rng.below(300);
            }
            for at in (0..self.members.len()).rev() {
                let member = &self.members[at];
                if member.crashes_ms.is_some_and(|ms| ms <= self.now) {
                    self.crash(at);
                } else if member.stalls_until_ms <= self.now {
                    self.pass(at);
                }
            }
            let is_safe = |member: &Member| member.crashes_ms.is_none();
            ensure!(self.members.iter().any(is_safe), RearGuard, "all voters apply a fatal entry");
        }
        Outcome { was_committed_early: self.was_committed_early, acknowledged: self.recover() }
    }

    /// Force-recovers the survivor with the longest log. Returns the number of acknowledged
    /// batches.
    fn recover(mut self) -> usize {
        self.members
            .retain(|it| !it.unapplied.iter().any(|it| number_of(&it.entry) == Some(FATAL)));
        let survivors = self.members.into_iter().filter(|member| member.crashes_ms.is_none());
        let survivor = survivors.max_by_key(|member| member.raft.last_log_id());
        ensure!(survivor.is_some(), RearGuard, "all voters were handed a fatal entry");
        let Member { mut raft, unapplied, mut state, .. } = survivor.unwrap();
        let last = raft.last_log_id();
        // Models the dry run.
        let mut tail = (raft.commit_index().0 + 1..=last.index.0).map(Index);
        match tail.find(|index| number_of(raft.entry(*index).unwrap()) == Some(FATAL)) {
            Some(fatal) => raft.force_recover_skipping(last, fatal, (0, Payload::empty())).unwrap(),
            // The quorum was lost through stalls alone.
            None if self.fatal_term.is_none() => return 0,
            None => panic!("RearGuard: no survivor has the fatal entry"),
        };
        let rest = unapplied.into_iter().chain(raft.take_output().committed);
        state.extend(rest.filter_map(|committed| number_of(&committed.entry)));
        ensure!(!state.contains(&FATAL), RearGuard, "the survivor applies a fatal entry");
        let lost: Vec<_> = self.acknowledged.difference(&state).collect();
        ensure!(lost.is_empty(), RearGuard, "acknowledged batches are lost: {lost:?}");
        self.acknowledged.len()
    }
}

#[test]
fn a_fatal_entry_costs_no_acknowledged_write() {
    let seeds = match crate::number("MAYFLY_SIM_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=crate::number("MAYFLY_SIM_SEEDS").unwrap_or(40),
    };
    let (mut acknowledged, mut early) = (0, 0);
    for seed in seeds.clone() {
        let voters = [3, 2, 3, 5, 4][seed as usize % 5];
        let run = || World::new(voters, seed).run(voters > 2 && seed.is_multiple_of(3));
        let outcome = std::panic::catch_unwind(run);
        let outcome = outcome.unwrap_or_else(|_| panic!("repeat with MAYFLY_SIM_SEED={seed}"));
        acknowledged += outcome.acknowledged;
        early += usize::from(outcome.was_committed_early);
    }
    println!("fatal entries: {early} of {} were committed early", seeds.clone().count());
    assert!(early >= seeds.clone().count() / 10, "only {early} were committed early");
    assert!(acknowledged > 50 * seeds.count(), "only {acknowledged} batches were acknowledged");
}
