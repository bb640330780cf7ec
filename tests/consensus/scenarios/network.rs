//! A single-threaded network of members with virtual time. Messages are lost, delayed or reordered
//! only if a scenario asks for it, so every scenario is deterministic.
//!
//! A member handles one message per pass. After every pass the network checks the rules that always
//! hold: one leader per term, the same committed entry at an index on all members, and terms and
//! commit indexes that never go back.

use std::collections::{BTreeMap, VecDeque};

use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{Applicant, Entry, EntryBody, Index, MemberId, Payload, Stream, Ticket};
use mayfly::raft::{
    Config, FreshNode, GivenUp, Raft, ReadReady, RoleKind, SnapshotState, TransferError,
};

use crate::fixtures;
pub use crate::fixtures::{at, config};
use crate::messages::{append, message, noop};

/// The election timeout: elections begin after T to 2T of silence.
pub const T: u64 = fixtures::ELECTION_TIMEOUT_MS;
pub const HEARTBEAT: u64 = fixtures::HEARTBEAT_MS;
const STREAM: Stream = 0;
/// Maximum messages per scenario. Exceeding it means that members are responding to each other in a
/// loop.
const MESSAGES_MAX: usize = 100_000;

type Chosen = Box<dyn Fn(&Message) -> bool>;

pub fn payload(text: &str) -> Payload {
    fixtures::payload(text.as_bytes())
}

/// The text of a batch; `None` for every other entry.
pub fn text(entry: &Entry) -> Option<String> {
    match &entry.body {
        EntryBody::Batch { payload, .. } => {
            Some(String::from_utf8(payload.as_slice().to_vec()).unwrap())
        }
        _ => None,
    }
}

pub fn fresh(id: u64) -> FreshNode {
    fixtures::fresh_node(&format!("slot-{id:02}"), u128::from(id))
}

/// Initial member `id` of `count`. Its log holds the committed entries 1 to `count` of term 1.
pub fn founder(id: u64, count: u64, config: Config) -> Raft {
    let founders: Vec<FreshNode> = (1..=count).map(fresh).collect();
    Raft::found(config, 7, MemberId(id), &founders, at(0))
}

pub struct Node {
    pub raft: Raft,
    /// The member's clock is ahead of the network's by this time.
    ahead_ms: i64,
    /// The member is suspended: it receives no messages and does not tick.
    paused: bool,
    /// The entries that it received as committed or through a snapshot, by index.
    pub applied: BTreeMap<u64, Entry>,
    /// Its own batches that were committed.
    pub answered: Vec<Ticket>,
    pub reads: Vec<ReadReady>,
    pub given_up: Vec<GivenUp>,
    /// The result of its last leadership transfer.
    pub transfer: Option<Result<(), TransferError>>,
    seen: (u64, u64),
}

impl Node {
    fn new(raft: Raft) -> Self {
        Self {
            raft,
            ahead_ms: 0,
            paused: false,
            applied: BTreeMap::new(),
            answered: Vec::new(),
            reads: Vec::new(),
            given_up: Vec::new(),
            transfer: None,
            seen: (0, 0),
        }
    }

    pub fn texts(&self) -> Vec<String> {
        self.applied.values().filter_map(text).collect()
    }
}

#[derive(Default)]
pub struct Network {
    pub nodes: BTreeMap<u64, Node>,
    now_ms: u64,
    /// The network latency.
    pub delay_ms: u64,
    /// Messages in flight, with their arrival times.
    transit: VecDeque<(u64, Message)>,
    /// All messages ever sent, in order, whether they arrived or not.
    pub sent: Vec<Message>,
    /// Blocked directions, as sender and receiver.
    cuts: Vec<(u64, u64)>,
    lost: Vec<Chosen>,
    late: Vec<Chosen>,
    /// The messages that were held back.
    pub held: Vec<Message>,
    /// The sender and receiver of each requested snapshot.
    pub snapshots_wanted: Vec<(u64, u64)>,
    pub hold_snapshots: bool,
    last_ticket: u64,
    last_boot: u128,
    leaders: BTreeMap<u64, u64>,
    committed: BTreeMap<u64, Entry>,
}

impl Network {
    /// Voters 1 to `count`, which have bootstrapped a cluster and have no leader yet.
    pub fn of(count: u64) -> Self {
        Self::with_config(count, &config())
    }

    pub fn with_config(count: u64, config: &Config) -> Self {
        let mut net = Self { last_boot: 1000, ..Self::default() };
        for id in 1..=count {
            let raft = founder(id, count, Config { seed: config.seed + id, ..config.clone() });
            net.nodes.insert(id, Node::new(raft));
        }
        net.collect();
        net
    }

    /// Like [`Self::of`], with member 1 as the leader and its first entry committed by all.
    pub fn led(count: u64) -> Self {
        let mut net = Self::of(count);
        net.elect(1);
        net.heartbeat();
        net
    }

    /// The voters 1 to n. The log of each continues with entries of the given terms, as if each
    /// term had had a leader. These entries are not committed.
    pub fn with_logs(logs: &[&[u64]]) -> Self {
        let mut net = Self::of(logs.len() as u64);
        for (id, terms) in (1..).zip(logs) {
            net.feed(id, terms);
        }
        net
    }

    /// Extends the log of `id` after the bootstrap entries with entries of these terms. Each comes
    /// from a leader of that term that then went silent.
    fn feed(&mut self, id: u64, terms: &[u64]) {
        let count = self.nodes.len() as u64;
        let ghost = MemberId(id % count + 1);
        let node = &mut self.get(id).raft;
        let mut previous = (count, 1);
        for (index, &term) in (count + 1..).zip(terms) {
            node.step(message(ghost.0, id, term, append(previous, count, vec![noop(index, term)])));
            previous = (index, term);
        }
        node.peer_unreachable(ghost);
        node.take_output();
    }

    pub fn get(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap_or_else(|| panic!("there is no member {id}"))
    }

    pub fn raft(&self, id: u64) -> &Raft {
        &self.nodes[&id].raft
    }

    fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }
}

/// Faults.
impl Network {
    /// Blocks both directions between two members, without notifying either.
    pub fn cut(&mut self, one: u64, other: u64) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Drops all messages from `from` to `to`.
    pub fn cut_one_way(&mut self, from: u64, to: u64) {
        self.cuts.push((from, to));
    }

    /// Cuts `id` off from all others.
    pub fn isolate(&mut self, id: u64) {
        for other in self.ids() {
            if other != id {
                self.cut(id, other);
            }
        }
    }

    /// Cuts the members of the two groups off from each other.
    pub fn partition(&mut self, one: &[u64], other: &[u64]) {
        for a in one {
            for b in other {
                self.cut(*a, *b);
            }
        }
    }

    /// Drops the chosen messages from now on.
    pub fn lose(&mut self, chosen: impl Fn(&Message) -> bool + 'static) {
        self.lost.push(Box::new(chosen));
    }

    /// Keeps the chosen messages in [`Self::held`] from now on, until [`Self::release`].
    pub fn hold(&mut self, chosen: impl Fn(&Message) -> bool + 'static) {
        self.late.push(Box::new(chosen));
    }

    /// Ends all cuts and losses. Held messages stay held.
    pub fn heal(&mut self) {
        self.cuts.clear();
        self.lost.clear();
        self.late.clear();
    }

    /// Releases the held messages in their current order and stops holding messages.
    pub fn release(&mut self) {
        self.late.clear();
        let due = self.now_ms;
        self.transit.extend(self.held.drain(..).map(|message| (due, message)));
    }

    /// Breaks the connection between two members. In-flight messages are lost, and both members are
    /// notified.
    pub fn break_link(&mut self, one: u64, other: u64) {
        let between =
            |m: &Message| (m.from.0, m.to.0) == (one, other) || (m.from.0, m.to.0) == (other, one);
        self.transit.retain(|(_, message)| !between(message));
        self.held.retain(|message| !between(message));
        for (id, peer) in [(one, other), (other, one)] {
            if let Some(node) = self.nodes.get_mut(&id) {
                node.raft.peer_unreachable(MemberId(peer));
            }
        }
        self.collect();
    }

    /// Gives two members a new connection.
    pub fn connect(&mut self, one: u64, other: u64) {
        self.get(one).raft.peer_connected(MemberId(other));
        self.get(other).raft.peer_connected(MemberId(one));
        self.collect();
    }

    /// Kills `id`. Its state is lost, and all its connections break.
    pub fn kill(&mut self, id: u64) {
        self.nodes.remove(&id);
        self.transit.retain(|(_, message)| message.to.0 != id);
        for other in self.ids() {
            self.break_link(other, id);
        }
    }

    /// Suspends `id`. Messages to it are queued.
    pub fn pause(&mut self, id: u64) {
        self.get(id).paused = true;
    }

    /// Resumes the process. It notices the lost time when it next reads the clock.
    pub fn resume(&mut self, id: u64) {
        self.get(id).paused = false;
    }

    /// Like [`Self::resume`], but the member's clock was also stopped for the `ms` milliseconds.
    pub fn resume_unaware(&mut self, id: u64, ms: u64) {
        self.get(id).paused = false;
        self.get(id).ahead_ms -= ms as i64;
    }

    /// Starts the process that was admitted as `id`, with connections to all members.
    pub fn start(&mut self, id: u64, config: Config) {
        let mut node = Node::new(Raft::join(config, MemberId(id), at(self.now_ms)));
        node.raft.set_now(at(self.now_ms));
        self.nodes.insert(id, node);
        for other in self.ids() {
            if other != id {
                self.connect(other, id);
            }
        }
    }

    /// A new process retries joining through `leader` as `slot` until its admission is committed.
    /// Returns its id.
    pub fn join(&mut self, leader: u64, slot: &str, observer: bool) -> u64 {
        self.last_boot += 1;
        let applicant = Applicant { observer, ..fixtures::applicant(slot, self.last_boot) };
        for _ in 0..10 * T {
            if let Ok(index) = self.get(leader).raft.admit(applicant.clone()) {
                self.deliver_all();
                if self.raft(leader).commit_index() >= index {
                    self.start(index.0, Config { seed: index.0, ..config() });
                    return index.0;
                }
            }
            self.run(1);
        }
        panic!("member {leader} does not admit a process of {slot}");
    }
}

/// Time and messages.
impl Network {
    /// Collects new messages of the members, without delivering any.
    pub fn collect(&mut self) {
        for id in self.ids() {
            let node = self.get(id);
            if node.paused || !node.raft.has_output() {
                continue;
            }
            let output = node.raft.take_output();
            for committed in output.committed {
                node.applied.insert(committed.entry.index.0, committed.entry);
                node.answered.extend(committed.ticket);
            }
            node.reads.extend(output.reads);
            node.given_up.extend(output.given_up);
            node.transfer = output.transfer.or(node.transfer);
            let due = self.now_ms + self.delay_ms;
            self.sent.extend(output.messages.iter().cloned());
            self.transit.extend(output.messages.into_iter().map(|message| (due, message)));
            let wanted = output.snapshots_wanted.into_iter().map(|to| (id, to.0));
            self.snapshots_wanted.extend(wanted);
            self.check(id);
        }
    }

    fn check(&mut self, id: u64) {
        let node = &self.nodes[&id];
        let now = (node.raft.term().0, node.raft.commit_index().0);
        assert!(now.0 >= node.seen.0 && now.1 >= node.seen.1, "{id}: {:?}, {now:?}", node.seen);
        if node.raft.is_leader() {
            let leader = *self.leaders.entry(now.0).or_insert(id);
            assert_eq!(leader, id, "two leaders in term {}", now.0);
        }
        for (index, entry) in node.applied.range(node.seen.1..) {
            let known = self.committed.entry(*index).or_insert_with(|| entry.clone());
            assert_eq!(known, entry, "committed on {id}, and something else elsewhere");
        }
        self.get(id).seen = now;
    }

    /// Delivers all due messages and the answers to them, until there are none left.
    pub fn deliver_all(&mut self) {
        self.deliver_where(|_| true);
    }

    /// Like [`Self::deliver_all`], but only for the chosen messages. The others stay in flight.
    pub fn deliver_where(&mut self, chosen: impl Fn(&Message) -> bool) {
        for _ in 0..MESSAGES_MAX {
            self.collect();
            let paused = |id: MemberId| self.nodes.get(&id.0).is_some_and(|node| node.paused);
            let is_due = |(due, message): &(u64, Message)| {
                *due <= self.now_ms && chosen(message) && !paused(message.to)
            };
            let next = self.transit.iter().position(is_due);
            if let Some(position) = next {
                let (_, message) = self.transit.remove(position).unwrap();
                self.deliver(message);
            } else if !self.deliver_snapshot() {
                return;
            }
        }
        panic!("they do not stop talking");
    }

    fn deliver(&mut self, message: Message) {
        let (from, to) = (message.from.0, message.to.0);
        if self.cuts.contains(&(from, to)) || self.lost.iter().any(|lost| lost(&message)) {
            return;
        }
        if self.late.iter().any(|late| late(&message)) {
            self.held.push(message);
        } else if let Some(node) = self.nodes.get_mut(&to) {
            node.raft.step(message);
        }
    }

    /// Sends one of the requested snapshots. Returns false if there is none.
    fn deliver_snapshot(&mut self) -> bool {
        if self.hold_snapshots || self.snapshots_wanted.is_empty() {
            return false;
        }
        let (from, to) = self.snapshots_wanted.remove(0);
        match self.take_snapshot(from) {
            Some(state) if !self.cuts.contains(&(from, to)) && self.nodes.contains_key(&to) => {
                self.install(from, to, state);
            }
            _ => self.get(from).raft.snapshot_failed(MemberId(to)),
        }
        true
    }

    /// A snapshot of the state that `id` has applied. `None` if the process has ended.
    pub fn take_snapshot(&self, id: u64) -> Option<SnapshotState> {
        let raft = &self.nodes.get(&id)?.raft;
        raft.snapshot_state(raft.status().handed_out_index)
    }

    /// Gives member `to` a snapshot that `from` took. Returns whether it accepts it.
    pub fn install(&mut self, from: u64, to: u64, state: SnapshotState) -> bool {
        let last_index = state.last_index.0;
        if !self.get(to).raft.install_snapshot(state) {
            return false;
        }
        let entries = self.nodes[&from].applied.range(..=last_index);
        let entries: Vec<(u64, Entry)> = entries.map(|(at, e)| (*at, e.clone())).collect();
        self.get(to).applied.extend(entries);
        true
    }

    /// Injects a message, and delivers it and all resulting messages.
    pub fn tell(&mut self, message: Message) {
        self.get(message.to.0).raft.step(message);
        self.deliver_all();
    }

    /// Drops the applied entries of `id` from its log.
    pub fn compact(&mut self, id: u64) {
        let raft = &mut self.get(id).raft;
        raft.compact(raft.status().handed_out_index);
    }

    /// Lets time pass for all members.
    pub fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now_ms += 1;
            let now_ms = self.now_ms;
            for node in self.nodes.values_mut().filter(|node| !node.paused) {
                node.raft.set_now(at(now_ms.saturating_add_signed(node.ahead_ms)));
                node.raft.tick();
            }
            self.deliver_all();
        }
    }

    /// Advances time until `so` holds, for at most ten elections.
    pub fn run_until(&mut self, what: &str, so: impl Fn(&mut Self) -> bool) {
        for _ in 0..20 * T {
            if so(self) {
                return;
            }
            self.run(1);
        }
        panic!("not in time: {what}");
    }

    /// Lets time pass until all members have heard a heartbeat and the leader's reaction to the
    /// answers.
    pub fn heartbeat(&mut self) {
        self.run(2 * HEARTBEAT);
    }

    /// Moves only the clock of `id` ahead. The member does not notice before it reads the clock.
    pub fn skip(&mut self, id: u64, ms: u64) {
        let now_ms = self.now_ms;
        let node = self.get(id);
        node.ahead_ms += ms as i64;
        node.raft.set_now(at(now_ms.saturating_add_signed(node.ahead_ms)));
    }

    /// Lets time pass for `id` alone until it campaigns, or should have. Delivers nothing. Returns
    /// whether it campaigns.
    pub fn time_out(&mut self, id: u64) -> bool {
        let before = self.sent.len();
        for _ in 0..=2 * T {
            self.skip(id, 1);
            self.get(id).raft.tick();
            self.collect();
            let asks = |m: &Message| {
                let is_request =
                    matches!(m.body, Body::PreVoteRequest { .. } | Body::VoteRequest { .. });
                m.from.0 == id && is_request
            };
            if self.raft(id).is_leader() || self.sent[before..].iter().any(asks) {
                return true;
            }
        }
        false
    }

    /// Makes member `id` campaign without a pre-vote. Delivers nothing.
    pub fn campaign_now(&mut self, id: u64) {
        self.get(id).raft.campaign_now().unwrap();
        self.collect();
    }

    /// Simulates an election timeout of silence on all members except one: they have no leader but
    /// have not campaigned yet.
    pub fn lapse(&mut self, except: u64) {
        for id in self.ids() {
            if id != except && !self.nodes[&id].paused {
                self.skip(id, T);
                if self.raft(id).is_leader() {
                    self.get(id).raft.tick();
                }
            }
        }
        self.collect();
    }

    /// After an election timeout without a leader, `id` is the first to campaign. Delivers all
    /// messages that follow.
    pub fn campaign(&mut self, id: u64) {
        self.lapse(id);
        assert!(self.time_out(id), "member {id} does not campaign");
        self.deliver_all();
    }

    /// Like [`Self::campaign`], until it succeeds: the member may first have to learn of a higher
    /// term.
    pub fn elect(&mut self, id: u64) {
        self.campaign(id);
        if !self.raft(id).is_leader() {
            self.campaign(id);
        }
        self.assert_leader(id);
    }
}

/// Clients.
impl Network {
    /// Submits a write by a client of `id`. Delivers nothing.
    pub fn submit(&mut self, id: u64, text: &str) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.get(id).raft.submit(STREAM, ticket, payload(text));
        self.collect();
        ticket
    }

    /// Submits a write by a client of `id`, and delivers all messages that follow.
    pub fn write(&mut self, id: u64, text: &str) -> Ticket {
        let ticket = self.submit(id, text);
        self.deliver_all();
        ticket
    }

    /// Asks for a read index for a client of `id`. Delivers nothing.
    pub fn ask_read(&mut self, id: u64) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.get(id).raft.submit_read(STREAM, ticket);
        self.collect();
        ticket
    }

    /// The read index for this read on `id`. `None` if the read is pending or was aborted.
    pub fn read_index(&self, id: u64, ticket: Ticket) -> Option<u64> {
        let ready = self.nodes[&id].reads.iter().find(|ready| ready.ticket == ticket);
        ready.map(|ready| ready.index.0)
    }

    /// Whether the client's batch was committed.
    pub fn is_answered(&self, id: u64, ticket: Ticket) -> bool {
        self.nodes[&id].answered.contains(&ticket)
    }
}

/// Observations.
impl Network {
    pub fn role(&self, id: u64) -> RoleKind {
        self.raft(id).status().role
    }

    pub fn term(&self, id: u64) -> u64 {
        self.raft(id).term().0
    }

    pub fn commit(&self, id: u64) -> u64 {
        self.raft(id).commit_index().0
    }

    pub fn last(&self, id: u64) -> u64 {
        self.raft(id).status().last_index.0
    }

    /// The leader of the latest term that has one.
    pub fn leader(&self) -> Option<u64> {
        let leads = |id: &u64| self.raft(*id).is_leader();
        self.nodes.keys().copied().filter(leads).max_by_key(|id| self.term(*id))
    }

    /// The terms in the log of `id` after the bootstrap entries.
    pub fn log_terms(&self, id: u64) -> Vec<u64> {
        let raft = self.raft(id);
        let entries = (1..=self.last(id)).filter_map(|index| raft.entry(Index(index)));
        let is_bootstrapping = |entry: &&Entry| entry.at_ms > 0;
        entries.filter(is_bootstrapping).map(|entry| entry.term.0).collect()
    }

    /// Whether a chosen message is in flight.
    pub fn is_in_flight(&self, chosen: impl Fn(&Message) -> bool) -> bool {
        self.transit.iter().any(|(_, message)| chosen(message))
    }

    /// The messages from `from` to `to` since `position` in [`Self::sent`].
    pub fn said(&self, position: usize, from: u64, to: u64) -> Vec<&Body> {
        let between = |m: &&Message| (m.from.0, m.to.0) == (from, to);
        self.sent[position..].iter().filter(between).map(|message| &message.body).collect()
    }

    /// Asserts that member `id` leads, and that no member leads a later term.
    #[track_caller]
    pub fn assert_leader(&self, id: u64) {
        assert!(self.raft(id).is_leader(), "{:?}", self.raft(id).status());
        assert_eq!(self.leader(), Some(id));
    }

    #[track_caller]
    pub fn assert_roles(&self, roles: &[(u64, RoleKind)]) {
        for (id, role) in roles {
            assert_eq!(self.role(*id), *role, "member {id}: {:?}", self.raft(*id).status());
        }
    }

    #[track_caller]
    pub fn assert_terms(&self, terms: &[u64]) {
        let found: Vec<u64> = self.nodes.keys().map(|id| self.term(*id)).collect();
        assert_eq!(found, terms);
    }

    /// Asserts that `id` has applied exactly these batches.
    #[track_caller]
    pub fn assert_applied(&self, id: u64, texts: &[&str]) {
        assert_eq!(self.nodes[&id].texts(), texts, "member {id}");
    }
}
