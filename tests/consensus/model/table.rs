//! Interning for members, messages, entries and networks. Each distinct value is stored once, and
//! each member transition is computed once, so a model state is just a few ids.

use std::collections::HashMap;
use std::collections::hash_map::Entry as Slot;
use std::hash::Hash;
use std::sync::Arc;

use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{
    Applicant, Configuration, Entry, EntryBody, Index, MemberId, Millis, Term, Ticket,
};
use mayfly::raft::{Now, Raft};

use crate::fixtures;
use crate::{ELECTION_TIMEOUT_MS, SEED};

/// Interns values and assigns each an id.
pub struct Numbered<T> {
    numbers: HashMap<Arc<T>, u32>,
    values: Vec<Arc<T>>,
}

impl<T: Hash + Eq> Numbered<T> {
    pub fn new() -> Self {
        Self { numbers: HashMap::new(), values: Vec::new() }
    }

    pub fn number(&mut self, value: T) -> u32 {
        let value = Arc::new(value);
        match self.numbers.entry(Arc::clone(&value)) {
            Slot::Occupied(known) => *known.get(),
            Slot::Vacant(new) => {
                let number = u32::try_from(self.values.len()).expect("bounded by the states");
                self.values.push(value);
                *new.insert(number)
            }
        }
    }

    pub fn get(&self, number: u32) -> &T {
        &self.values[number as usize]
    }

    pub fn len(&self) -> usize {
        self.values.len()
    }
}

/// A member, and what its caller knows that the member does not expose.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Local {
    pub raft: Raft,
    clock_ms: u64,
    /// The last entry that it has reported as applied.
    applied: Index,
    /// Whether its last read, if any, covered everything that was committed when it was submitted.
    was_read_fresh: Option<bool>,
}

impl Local {
    pub fn new(raft: Raft) -> Self {
        Self { raft, clock_ms: 0, applied: Index::ZERO, was_read_fresh: None }
    }

    fn pass_time(&mut self, ms: u64) {
        self.clock_ms += ms;
        self.raft.set_now(Now { monotonic_ms: self.clock_ms, unix_ms: 0 });
    }
}

/// The facts of a member that the properties need.
#[derive(Clone)]
pub struct Facts {
    pub id: MemberId,
    pub term: Term,
    pub is_leader: bool,
    pub commit_index: usize,
    pub applied_index: usize,
    pub was_read_fresh: Option<bool>,
    pub wants_lease: bool,
    /// The interned id and the term of each log entry, starting at index 1.
    pub log: Vec<(u32, Term)>,
}

/// An event at one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Act {
    /// The first pass, without any input.
    Wake,
    Deliver(u32),
    Campaign,
    TimeOut,
    Propose(u8),
    Admit,
    Transfer,
    /// Finishes applying the committed entries.
    Apply,
    /// Submits a read when this many entries are committed.
    Read(u8),
    WantLease(bool),
    /// Reads this time from the lease clock.
    AdvanceLeases(u8),
}

/// The result of an event: the member's new state and the ids of the messages it sent.
#[derive(Clone)]
pub struct Step {
    pub local: u32,
    pub sent: Vec<u32>,
}

pub struct Table {
    pub locals: Numbered<Local>,
    pub facts: Vec<Facts>,
    pub messages: Numbered<Message>,
    /// Entries with their seeds and timestamps cleared.
    pub entries: Numbered<Entry>,
    /// All messages ever sent, sorted.
    pub networks: Numbered<Vec<u32>>,
    steps: HashMap<(u32, Act), Step>,
    leases: HashMap<(u32, u8), Option<usize>>,
    /// The process that is to replace the dead member.
    pub applicant: Applicant,
}

impl Table {
    pub fn new(applicant: Applicant) -> Self {
        Self {
            locals: Numbered::new(),
            facts: Vec::new(),
            messages: Numbered::new(),
            entries: Numbered::new(),
            networks: Numbered::new(),
            steps: HashMap::new(),
            leases: HashMap::new(),
            applicant,
        }
    }

    pub fn add(&mut self, mut local: Local) -> u32 {
        local.raft.reseed(SEED);
        let facts = self.facts_of(&local);
        let number = self.locals.number(local);
        if number as usize == self.facts.len() {
            self.facts.push(facts);
        }
        number
    }

    fn facts_of(&mut self, local: &Local) -> Facts {
        let raft = &local.raft;
        let status = raft.status();
        assert_eq!(status.first_index.0, 1, "nothing is compacted here");
        let mut log = Vec::new();
        for index in 1..=status.last_index.0 {
            let entry = raft.entry(Index(index)).expect("within the log");
            let number = self.entries.number(Entry { at_ms: 0, seed: 0, ..entry.clone() });
            log.push((number, entry.term));
        }
        Facts {
            id: status.id,
            term: status.term,
            is_leader: raft.is_leader(),
            commit_index: status.commit_index.0 as usize,
            applied_index: local.applied.0 as usize,
            was_read_fresh: local.was_read_fresh,
            wants_lease: raft.wants_lease(),
            log,
        }
    }

    /// The reaction of `local` to this event.
    pub fn step(&mut self, local: u32, act: Act) -> Step {
        if let Some(known) = self.steps.get(&(local, act)) {
            return known.clone();
        }
        let mut next = Local::clone(self.locals.get(local));
        self.act(&mut next, act);
        let mut sent = Vec::new();
        while next.raft.has_output() {
            let output = next.raft.take_output();
            for read in output.reads {
                let is_fresh = read.index.0 >= read.ticket.0;
                next.was_read_fresh = Some(is_fresh && next.was_read_fresh != Some(false));
            }
            for message in output.messages {
                sent.push(self.messages.number(without_randomness(message)));
            }
        }
        let step = Step { local: self.add(next), sent };
        self.steps.insert((local, act), step.clone());
        step
    }

    fn act(&self, local: &mut Local, act: Act) {
        match act {
            Act::Wake => {}
            Act::Deliver(message) => local.raft.step(Message::clone(self.messages.get(message))),
            Act::Campaign => {
                // Leaders and non-voters refuse.
                let _refused = local.raft.campaign_now();
            }
            Act::TimeOut => {
                local.pass_time(2 * ELECTION_TIMEOUT_MS);
                local.raft.tick();
            }
            Act::Propose(number) => {
                local.raft.submit(0, Ticket(u64::from(number)), fixtures::payload(&[number]));
            }
            Act::Admit => {
                // Long enough that unresponsive members count as dead.
                local.pass_time(4 * ELECTION_TIMEOUT_MS + 1);
                let _refused = local.raft.admit(self.applicant.clone());
            }
            Act::Transfer => {
                let _refused = local.raft.transfer_leadership(None);
            }
            Act::Apply => {
                local.applied = local.raft.commit_index();
                local.raft.set_applied(local.applied);
            }
            Act::Read(committed) => local.raft.submit_read(1, Ticket(u64::from(committed))),
            Act::WantLease(is_wanted) => local.raft.want_lease(is_wanted),
            Act::AdvanceLeases(now_ms) => {
                local.raft.advance_leases(Millis::from(now_ms));
            }
        }
    }

    /// The index of the lease that `local` would have for a read at this time.
    pub fn lease(&mut self, local: u32, now_ms: u8) -> Option<usize> {
        *self.leases.entry((local, now_ms)).or_insert_with(|| {
            let lease = self.locals.get(local).raft.clone().advance_leases(Millis::from(now_ms));
            lease.map(|lease| lease.through.0 as usize)
        })
    }

    /// Adds the sent messages to `network`.
    pub fn send(&mut self, network: u32, sent: &[u32]) -> u32 {
        let known = self.networks.get(network);
        if sent.iter().all(|message| known.binary_search(message).is_ok()) {
            return network;
        }
        let mut all = known.clone();
        all.extend_from_slice(sent);
        all.sort_unstable();
        all.dedup();
        self.networks.number(all)
    }

    pub fn configuration(&self, entry: u32) -> Option<&Configuration> {
        match &self.entries.get(entry).body {
            EntryBody::Configuration(configuration) => Some(configuration),
            _ => None,
        }
    }

    pub fn is_proposal(&self, entry: u32) -> bool {
        matches!(self.entries.get(entry).body, EntryBody::Batch { origin, .. } if !origin.is_none())
    }

    pub fn sizes(&self) -> String {
        format!(
            "{} states of a member, {} messages, {} networks",
            self.locals.len(),
            self.messages.len(),
            self.networks.len()
        )
    }
}

/// The random seeds in entries have no effect on consensus.
fn without_randomness(mut message: Message) -> Message {
    if let Body::AppendRequest { entries, .. } = &mut message.body {
        entries.iter_mut().for_each(|entry| entry.seed = 0);
    }
    message
}
