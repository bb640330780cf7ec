//! A cluster of real members as a state machine, with the actions that are possible in each state.
//!
//! The network is the set of all messages ever sent. Any of them may arrive at any time, repeatedly
//! or never, so loss, delay, reordering and duplication need no separate actions. Time advances
//! only when an action moves one member's clock, or the lease clock, which all members share.

use std::fmt;
use std::sync::{Mutex, MutexGuard};

use mayfly::raft::types::{Configuration, MemberId, Term};
use mayfly::raft::{Config, FreshNode, Now, Raft};
use stateright::{Model, Property};

use crate::fixtures;
use crate::table::{Act, Facts, Local, Numbered, Table};
use crate::{CLUSTER, ELECTION_TIMEOUT_MS, FOUNDERS, NEW_BOOT, SEED};

/// Limits on these events within one behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    /// A voter campaigns without a pre-vote despite a live leader, as in a transfer.
    pub campaigns: u8,
    /// A member's election timeout expires. A follower requests pre-votes, and a leader without
    /// responses steps down.
    pub time_outs: u8,
    pub proposals: u8,
    pub crashes: u8,
    /// A new process is admitted under the dead member's name.
    pub admissions: u8,
    pub transfers: u8,
    pub reads: u8,
    /// A member stops asking for a lease.
    pub releases: u8,
    /// The lease clock advances by [`WAIT_MS`].
    pub waits: u8,
}

/// The optional features that all members have turned on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    /// The rear guard and early commit. Clients then use followers too.
    pub early_commit: bool,
    pub leases: bool,
}

/// A lease with its margin, so a lease is valid until the next wait and over after it.
const WAIT_MS: u8 = ELECTION_TIMEOUT_MS as u8 / 2 + 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Seat {
    /// No member yet.
    Free,
    Dead,
    /// A live member, given by the id of its interned state.
    Alive(u32),
}

pub const SEATS: usize = FOUNDERS + 1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub seats: [Seat; SEATS],
    pub network: u32,
    /// The id of the interned history.
    pub past: u32,
    pub left: Budget,
    pub lease_clock_ms: u8,
}

/// The history that the properties need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Past {
    /// The leaders of each term. A term with two of them breaks election safety.
    pub leaders: Vec<(Term, MemberId)>,
    /// For each committed entry, starting at index 1, its interned id and the term in which it was
    /// first seen committed.
    pub committed: Vec<(u32, Term)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Member {
        seat: usize,
        act: Act,
    },
    Crash {
        seat: usize,
    },
    /// The new process learns its id and starts.
    Start,
    Wait,
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member { seat, act } => write!(f, "member {}: {act:?}", seat + 1),
            Self::Crash { seat } => write!(f, "member {} dies", seat + 1),
            Self::Start => write!(f, "the new process starts"),
            Self::Wait => write!(f, "time passes on the lease clock"),
        }
    }
}

/// An action before the start of the exploration.
#[derive(Clone, Copy, Debug)]
pub enum Deed {
    /// The member of this id campaigns.
    Campaign(u64),
    /// All messages arrive, until there are no new ones.
    Settle,
    /// The member of this id dies.
    Crash(u64),
    /// A client of the member of this id submits a batch.
    Propose(u64),
    /// The member of this id starts asking for a lease.
    WantLease(u64),
    Wait,
    /// All messages so far are lost, so that their duplicates do not multiply the states.
    Forget,
}

/// The interned members, messages and entries that states refer to by id.
pub struct World {
    pub table: Table,
    pasts: Numbered<Past>,
}

pub struct Cluster {
    features: Features,
    budget: Budget,
    before: Vec<Deed>,
    world: Mutex<World>,
}

impl Cluster {
    /// The actions in `before` produce the initial state and do not count against `budget`.
    pub fn new(features: Features, budget: Budget, before: &[Deed]) -> Self {
        let applicant = fixtures::applicant(&slot(FOUNDERS), NEW_BOOT);
        let world = World { table: Table::new(applicant), pasts: Numbered::new() };
        Self { features, budget, before: before.to_vec(), world: Mutex::new(world) }
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().expect("no other thread panicked")
    }

    fn equip(&self, mut raft: Raft) -> Local {
        let Features { early_commit, leases } = self.features;
        raft.set_rear_guard(early_commit);
        raft.commit_early(early_commit);
        raft.count_readers(early_commit || leases);
        if leases {
            raft.allow_leases(0);
        }
        Local::new(raft)
    }

    /// The work that a member's caller does at any time, without a budget.
    fn chores(&self, state: &State) -> impl Iterator<Item = Act> + use<> {
        let advance = Act::AdvanceLeases(state.lease_clock_ms);
        let Features { early_commit, leases } = self.features;
        early_commit.then_some(Act::Apply).into_iter().chain(leases.then_some(advance))
    }

    fn found(&self, world: &mut World) -> State {
        let node = |number: usize| fixtures::fresh_node(&slot(number), number as u128);
        let founders: Vec<FreshNode> = (1..=FOUNDERS).map(node).collect();
        let mut state = State {
            seats: [Seat::Free; SEATS],
            network: world.table.networks.number(Vec::new()),
            past: world.pasts.number(Past::default()),
            left: self.budget,
            lease_clock_ms: 0,
        };
        for seat in 0..FOUNDERS {
            let id = MemberId(seat as u64 + 1);
            let raft = Raft::found(config(), CLUSTER, id, &founders, Now::default());
            let local = world.table.add(self.equip(raft));
            state.seats[seat] = Seat::Alive(local);
            state = world.after(&state, seat, Act::Wake);
        }
        state
    }

    /// A human-readable description of an action and the message it delivers.
    pub fn tell(&self, action: Action) -> String {
        match action {
            Action::Member { seat, act: Act::Deliver(message) } => {
                format!("member {}: {:?}", seat + 1, self.world().table.messages.get(message))
            }
            _ => format!("{action:?}"),
        }
    }

    fn leaders_before(&self) -> usize {
        self.before.iter().filter(|deed| matches!(deed, Deed::Campaign(_))).count()
    }

    fn proposals(&self) -> usize {
        let before = self.before.iter().filter(|deed| matches!(deed, Deed::Propose(_)));
        before.count() + usize::from(self.budget.proposals)
    }

    fn prepare(&self, world: &mut World) -> State {
        let mut state = self.found(world);
        for deed in &self.before {
            match deed {
                Deed::Campaign(id) => state = world.after(&state, *id as usize - 1, Act::Campaign),
                Deed::Crash(id) => state.seats[*id as usize - 1] = Seat::Dead,
                Deed::Settle => {
                    state = world.settle(&self.chores(&state).collect::<Vec<_>>(), state)
                }
                Deed::WantLease(id) => {
                    state = world.after(&state, *id as usize - 1, Act::WantLease(true));
                }
                Deed::Propose(id) => {
                    state = world.after(&state, *id as usize - 1, Act::Propose(u8::MAX));
                }
                Deed::Wait => state.lease_clock_ms += WAIT_MS,
                Deed::Forget => state.network = world.table.networks.number(Vec::new()),
            }
        }
        state
    }
}

impl World {
    /// The state after `act` on the member in `seat`.
    fn after(&mut self, state: &State, seat: usize, act: Act) -> State {
        let Seat::Alive(local) = state.seats[seat] else { return state.clone() };
        let step = self.table.step(local, act);
        let mut next = state.clone();
        next.seats[seat] = Seat::Alive(step.local);
        next.network = self.table.send(next.network, &step.sent);
        next.past = self.remember(next.past, step.local);
        next
    }

    fn settle(&mut self, chores: &[Act], mut state: State) -> State {
        loop {
            let before = state.clone();
            for message in self.table.networks.get(state.network).clone() {
                if let Some(seat) = self.addressee(&state, message) {
                    state = self.after(&state, seat, Act::Deliver(message));
                }
            }
            for seat in 0..SEATS {
                chores.iter().for_each(|act| state = self.after(&state, seat, *act));
            }
            if state == before {
                return state;
            }
        }
    }

    /// The seat of a message's addressee.
    fn addressee(&self, state: &State, message: u32) -> Option<usize> {
        let to = self.table.messages.get(message).to;
        (0..SEATS).find(|seat| self.facts(state.seats[*seat]).is_some_and(|facts| facts.id == to))
    }

    fn facts(&self, seat: Seat) -> Option<&Facts> {
        match seat {
            Seat::Alive(local) => Some(&self.table.facts[local as usize]),
            Seat::Free | Seat::Dead => None,
        }
    }

    pub fn alive<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Facts> {
        state.seats.iter().filter_map(|seat| self.facts(*seat))
    }

    pub fn past(&self, state: &State) -> &Past {
        self.pasts.get(state.past)
    }

    /// Extends the history with a member's new state.
    fn remember(&mut self, past: u32, local: u32) -> u32 {
        let facts = &self.table.facts[local as usize];
        let known = self.pasts.get(past);
        let leads = (facts.term, facts.id);
        let is_news = facts.is_leader && !known.leaders.contains(&leads);
        if !is_news && facts.commit_index <= known.committed.len() {
            return past;
        }
        let mut past = known.clone();
        if is_news {
            past.leaders.push(leads);
            past.leaders.sort_unstable();
        }
        for (entry, _) in facts.log.iter().take(facts.commit_index).skip(past.committed.len()) {
            past.committed.push((*entry, facts.term));
        }
        self.pasts.number(past)
    }

    /// The newest committed configuration.
    pub fn configuration(&self, state: &State) -> &Configuration {
        let mut committed = self.past(state).committed.iter().rev();
        let newest = committed.find_map(|(entry, _)| self.table.configuration(*entry));
        newest.expect("that of the founders")
    }

    /// The id of the new process, once its admission is committed.
    fn admitted(&self, state: &State) -> Option<MemberId> {
        let members = &self.configuration(state).members;
        members.iter().find(|member| member.boot == NEW_BOOT).map(|member| member.id)
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.prepare(&mut self.world())]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let world = self.world();
        for message in world.table.networks.get(state.network) {
            if let Some(seat) = world.addressee(state, *message) {
                actions.push(Action::Member { seat, act: Act::Deliver(*message) });
            }
        }
        let Budget { campaigns, time_outs, proposals, crashes, admissions, .. } = state.left;
        let Budget { transfers, reads, releases, waits, .. } = state.left;
        for seat in 0..SEATS {
            let Some(facts) = world.facts(state.seats[seat]) else { continue };
            let mut push = |is_left: bool, act: Act| {
                if is_left {
                    actions.push(Action::Member { seat, act });
                }
            };
            push(campaigns > 0 && !facts.is_leader, Act::Campaign);
            push(time_outs > 0, Act::TimeOut);
            let proposal = self.budget.proposals - proposals;
            let has_clients = facts.is_leader || self.features.early_commit;
            push(proposals > 0 && has_clients, Act::Propose(proposal));
            push(transfers > 0 && facts.is_leader, Act::Transfer);
            push(reads > 0, Act::Read(world.past(state).committed.len() as u8));
            push(releases > 0 && facts.wants_lease, Act::WantLease(false));
            self.chores(state).for_each(|act| push(true, act));
            push(admissions > 0 && facts.is_leader, Act::Admit);
            if crashes > 0 {
                actions.push(Action::Crash { seat });
            }
        }
        if waits > 0 {
            actions.push(Action::Wait);
        }
        let has_place = state.seats[FOUNDERS] == Seat::Free;
        if has_place && world.admitted(state).is_some() {
            actions.push(Action::Start);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut world = self.world();
        let next = match action {
            Action::Member { seat, act } => {
                let mut next = world.after(state, seat, act);
                // An action without an effect does not count against the budget.
                if next != *state {
                    charge(&mut next.left, act);
                }
                next
            }
            Action::Crash { seat } => {
                let mut next = state.clone();
                next.seats[seat] = Seat::Dead;
                next.left.crashes -= 1;
                next
            }
            Action::Wait => {
                let mut next = state.clone();
                next.lease_clock_ms += WAIT_MS;
                next.left.waits -= 1;
                next
            }
            Action::Start => {
                let mut next = state.clone();
                let id = world.admitted(state).expect("offered only then");
                let raft = Raft::join(config(), id, Now::default());
                next.seats[FOUNDERS] = Seat::Alive(world.table.add(self.equip(raft)));
                next
            }
        };
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let always = Property::<Self>::always;
        let mut properties = vec![
            always("election safety", |model, state| model.world().is_one_leader_per_term(state)),
            always("log matching", |model, state| model.world().do_logs_match(state)),
            always("leader completeness", |model, state| model.world().are_leaders_complete(state)),
            always("state machine safety", |model, state| model.world().is_commit_same(state)),
            always("committed is never lost", |model, state| model.world().is_nothing_lost(state)),
        ];
        let Features { early_commit, leases } = self.features;
        if early_commit {
            properties.extend([
                always("a voter is spared", |model, state| model.world().is_a_voter_spared(state)),
                always("reads are fresh", |model, state| !model.world().has_read(state, false)),
            ]);
        }
        if leases {
            properties.push(always("leases cover all commits", |model, state| {
                model.world().do_leases_cover_commits(state)
            }));
        }
        let mut sometimes = |wanted: bool, name, condition| {
            if wanted {
                properties.push(Property::sometimes(name, condition));
            }
        };
        let Budget { campaigns, time_outs, admissions, .. } = self.budget;
        let elects = campaigns > 0 || time_outs > 1 || self.budget.transfers > 0;
        sometimes(elects, "a leader is elected", |model, state| {
            model.world().leaders(state) > model.leaders_before()
        });
        sometimes(self.proposals() > 0, "all proposals are committed", |model, state| {
            model.world().proposals(state) == model.proposals()
        });
        sometimes(admissions > 0, "the swap is completed", |model, state| {
            model.world().is_swapped(state)
        });
        sometimes(early_commit, "a follower commits early", |model, state| {
            model.world().is_a_follower_ahead(state)
        });
        sometimes(self.budget.reads > 0, "a read completes", |model, state| {
            model.world().has_read(state, true)
        });
        sometimes(leases, "a lease is valid", |model, state| {
            !model.world().leases(state).is_empty()
        });
        properties
    }
}

fn slot(number: usize) -> String {
    format!("slot-{number}")
}

fn config() -> Config {
    Config {
        election_timeout_ms: ELECTION_TIMEOUT_MS,
        heartbeat_interval_ms: 1,
        append_bytes_max: 1 << 20,
        inflight_messages_max: 8,
        inflight_bytes_max: 1 << 20,
        // Requests never time out.
        no_leader_timeout_ms: 1 << 40,
        seed: SEED,
    }
}

fn charge(left: &mut Budget, act: Act) {
    match act {
        Act::Campaign => left.campaigns -= 1,
        Act::TimeOut => left.time_outs -= 1,
        Act::Propose(_) => left.proposals -= 1,
        Act::Admit => left.admissions -= 1,
        Act::Transfer => left.transfers -= 1,
        Act::Read(_) => left.reads -= 1,
        Act::WantLease(_) => left.releases -= 1,
        Act::Deliver(_) | Act::Wake | Act::Apply | Act::AdvanceLeases(_) => {}
    }
}
