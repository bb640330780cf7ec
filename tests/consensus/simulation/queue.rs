//! Clients that block on a queue, on members that crash, stall or are partitioned.
//!
//! Every pushed element must be in the queue, delivered to exactly one client, or in delivery when
//! its member died. The last case is checked independently of Raft's own bookkeeping: the dead
//! member must have been sent the commit index, or an earlier leader may have sent it.

use std::collections::{BTreeMap, BTreeSet};

use mayfly::base::random::Random;
use mayfly::engine::Ran;
use mayfly::engine::base::reply::{Protocol, Reply};
use mayfly::engine::command::batch::{ArchivedBatch, Batch, Caller};
use mayfly::engine::command::lookup;
use mayfly::engine::state::blocked::WaitEnd;
use mayfly::level::{Level, RETURNS};
use mayfly::node::roles::apply::StateMachine;
use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{Entry, EntryBody, Index, MemberId, Payload, Ticket};
use mayfly::raft::{Config, FreshNode, Now, Output, Raft};

use crate::bootstrap::fresh_node;
use crate::rng::Rng;

const ELECTION_TIMEOUT_MS: u64 = 100;
const HEARTBEAT_MS: u64 = 10;
const CLIENTS: usize = 4;

struct Member {
    raft: Raft,
    machine: StateMachine,
    /// Its clients' sessions, and whether each is blocked.
    clients: Vec<(u64, bool)>,
    /// Replies that are not settled: session, index and element.
    held: Vec<(u64, u64, String)>,
    ticket: u64,
    is_dead: bool,
    paused_until: u64,
}

#[derive(Default)]
struct Outcome {
    pushed: BTreeSet<String>,
    delivered: BTreeSet<String>,
    /// Elements lost in delivery, which is allowed.
    lost: usize,
    returned: usize,
    /// How often a follower was the first to commit an entry.
    early_commits: usize,
}

struct World {
    rng: Rng,
    now: u64,
    members: Vec<Member>,
    /// Keyed by arrival time, and by a sequence number that breaks ties.
    messages: BTreeMap<(u64, u64), Message>,
    sent: u64,
    /// The member that is cut off, and until when.
    cut_off: Option<(usize, u64)>,
    next_session: u64,
    next_element: u64,
    /// The highest commit index that each member may have received.
    told: Vec<u64>,
    leader: Option<(usize, u64)>,
    /// The highest commit index of any member.
    committed: Index,
    /// The member and index at which each element was last popped.
    taken: BTreeMap<String, (usize, u64, bool)>,
    outcome: Outcome,
}

fn payload(batch: &Batch) -> Payload {
    Payload::new(batch.to_archive())
}

fn element_of(reply: &[u8]) -> String {
    let text = String::from_utf8_lossy(reply);
    text.trim_end().rsplit("\r\n").next().unwrap().to_owned()
}

impl World {
    fn new(count: usize, seed: u64, commits_early: bool) -> Self {
        let founders: Vec<FreshNode> =
            (0..count).map(|at| fresh_node(at, at as u128 + 1)).collect();
        let mut next_session = 0;
        let member = |id: u64| {
            let config = Config {
                election_timeout_ms: ELECTION_TIMEOUT_MS,
                heartbeat_interval_ms: HEARTBEAT_MS,
                append_bytes_max: 1 << 12,
                inflight_messages_max: 8,
                inflight_bytes_max: 1 << 20,
                no_leader_timeout_ms: 1 << 30,
                seed: seed ^ id << 40,
            };
            let clients = (0..CLIENTS).map(|_| {
                next_session += 1;
                (next_session, false)
            });
            let mut raft = Raft::found(config, 1, MemberId(id), &founders, Now::default());
            raft.withhold_commits(true);
            raft.set_rear_guard(commits_early);
            raft.commit_early(commits_early);
            // No choice of awaited members may lose or duplicate an element.
            let awaited = (1..=count as u64).filter(|other| seed >> other & 1 == 1);
            raft.await_receipts(awaited.map(MemberId).collect());
            Member {
                clients: clients.collect(),
                raft,
                machine: StateMachine::default(),
                held: Vec::new(),
                ticket: 0,
                is_dead: false,
                paused_until: 0,
            }
        };
        let members = (1..=count as u64).map(member).collect();
        Self {
            rng: Rng::new(seed),
            now: 0,
            members,
            messages: BTreeMap::new(),
            sent: 0,
            cut_off: None,
            next_session,
            next_element: 0,
            told: vec![0; count],
            leader: None,
            committed: Index::ZERO,
            taken: BTreeMap::new(),
            outcome: Outcome::default(),
        }
    }

    fn submit(&mut self, at: usize, batch: &Batch) {
        let member = &mut self.members[at];
        member.ticket += 1;
        member.raft.submit(0, Ticket(member.ticket), payload(batch));
    }

    /// Clients connect, block, disconnect and push.
    fn use_queue(&mut self, at: usize) {
        for client in 0..CLIENTS {
            let (session, waits) = self.members[at].clients[client];
            let caller = Caller { session, protocol: Protocol::Resp2 };
            let mut batch = Batch::default();
            if waits && self.rng.once_in(400) {
                // The client disconnects, which the other members learn later.
                self.next_session += 1;
                self.members[at].clients[client] = (self.next_session, false);
                batch.push_for(caller, lookup(b"reset").unwrap(), 0, &[]);
                self.submit(at, &batch);
            } else if !waits && self.rng.once_in(20) {
                self.members[at].clients[client].1 = true;
                batch.push_for(caller, lookup(b"blpop").unwrap(), 0, &[b"q", b"0"]);
                self.submit(at, &batch);
            }
        }
        if self.rng.once_in(12) {
            self.next_element += 1;
            let element = format!("e{}", self.next_element);
            let mut batch = Batch::default();
            batch.push(lookup(b"rpush").unwrap(), 0, &[b"q", element.as_bytes()]);
            self.submit(at, &batch);
        }
    }

    fn send(&mut self, from: usize, messages: Vec<Message>) {
        for message in messages {
            let to = message.to.0 as usize - 1;
            if let Body::AppendRequest { commit_index, .. } = message.body {
                self.told[to] = self.told[to].max(commit_index.0);
            }
            if self.members[to].is_dead {
                continue;
            }
            let mut due = self.now + self.rng.below(3);
            if let Some((_, until)) = self.cut_off.filter(|(at, _)| *at == from || *at == to) {
                // The message is lost, or stays buffered until the link heals.
                if self.rng.once_in(2) {
                    continue;
                }
                due = until + self.rng.below(3);
            }
            self.sent += 1;
            self.messages.insert((due, self.sent), message);
        }
    }

    fn deliver(&mut self, at: usize, session: u64, index: u64, element: String) {
        let client = self.members[at].clients.iter_mut().find(|(id, _)| *id == session);
        let Some((_, waits)) = client else {
            let mut batch = Batch::default();
            let (session, index) = (session.to_string(), index.to_string());
            let words = [&b"CLIENTS"[..], session.as_bytes(), index.as_bytes()];
            batch.push(lookup(b"raft.return").unwrap(), 0, &words);
            return self.submit(at, &batch);
        };
        *waits = false;
        let is_new = self.outcome.delivered.insert(element.clone());
        assert!(is_new, "{element} is delivered twice, at last by member {}", at + 1);
    }

    fn apply(&mut self, at: usize, entry: &Entry, is_own: bool) {
        let member = &mut self.members[at];
        let (mut reply, mut ran) = (Reply::default(), None);
        member.machine.apply(entry, |engine, mut commands| {
            let mut random = Random::new(entry.seed);
            ran = engine.run_next(&mut commands, &mut reply, entry.at_ms, &mut random);
        });
        if entry.index == Index(1) {
            member.machine.engine.set_level(Level::HIGHEST);
        }
        let EntryBody::Batch { origin, payload, .. } = &entry.body else { return };
        let first = ArchivedBatch::commands(payload.as_slice()).next().unwrap();
        let mut direct = None;
        if first.id == lookup(b"blpop").unwrap() && ran == Some(Ran::Replied) {
            let element = element_of(&reply.buffer);
            let place = (origin.0 as usize - 1, entry.index.0, true);
            self.taken.insert(element.clone(), place);
            direct = Some((first.caller.unwrap().session, element)).filter(|_| is_own);
        }
        if first.id == lookup(b"rpush").unwrap() {
            let element = String::from_utf8(first.arguments[1].to_vec()).unwrap();
            self.outcome.pushed.insert(element);
        }
        if first.id == lookup(b"raft.return").unwrap() && reply.buffer != b":0\r\n" {
            self.outcome.returned += 1;
        }
        for served in self.members[at].machine.engine.take_served() {
            let (owner, session) = (served.session.member.0 as usize - 1, served.session.number);
            match served.end {
                WaitEnd::Elements { reply, index } => {
                    let element = element_of(&reply);
                    self.taken.insert(element.clone(), (owner, index, false));
                    if owner == at {
                        self.members[at].held.push((session, index, element));
                    }
                }
                WaitEnd::Again(_) if owner == at => {
                    let Member { held, clients, .. } = &mut self.members[at];
                    held.retain(|(id, ..)| *id != session);
                    clients.iter_mut().filter(|(id, _)| *id == session).for_each(|it| it.1 = false);
                }
                // The client belongs to another member, or has disconnected.
                WaitEnd::Again(_) | WaitEnd::Reply(_) | WaitEnd::Denied { .. } => {}
            }
        }
        if let Some((session, element)) = direct
            && self.members[at].clients.iter().any(|(id, _)| *id == session)
        {
            self.deliver(at, session, entry.index.0, element);
        }
    }

    /// The leader looks for silent members whose clients are blocked or were just unblocked.
    fn skip_silent_members(&mut self, at: usize) {
        let Member { raft, machine, .. } = &mut self.members[at];
        if !raft.is_leader() || !self.now.is_multiple_of(50) {
            return;
        }
        for peer in raft.status().peers {
            let alive_ms = raft.last_alive_ms(peer.id).unwrap_or(0);
            let Some(known) = raft.known_to(peer.id) else { continue };
            let waiting = machine.engine.waiting();
            let concerns = waiting.has_member(peer.id)
                || waiting.handovers.of_member_behind(peer.id, known.0).next().is_some();
            if concerns && self.now >= alive_ms + 2 * ELECTION_TIMEOUT_MS {
                raft.revoke(peer.id, RETURNS, |known| {
                    let (id, known) = (peer.id.to_string(), known.to_string());
                    let mut batch = Batch::default();
                    let words = [&b"MEMBER"[..], id.as_bytes(), known.as_bytes()];
                    batch.push(lookup(b"raft.return").unwrap(), 0, &words);
                    payload(&batch)
                });
            }
        }
    }

    fn note_leader(&mut self, at: usize) {
        let raft = &self.members[at].raft;
        let leads = (at, raft.term().0);
        if raft.is_leader() && self.leader.is_none_or(|(_, term)| term < leads.1) {
            self.leader = Some(leads);
            // The previous leader may have announced any of the earlier entries as committed.
            let end = raft.last_log_id().index.0;
            self.told.iter_mut().for_each(|told| *told = end.max(*told));
        }
    }

    fn pass(&mut self, at: usize, clients_act: bool) {
        if self.members[at].is_dead || self.members[at].paused_until > self.now {
            return;
        }
        let now = Now { monotonic_ms: self.now, unix_ms: self.now };
        self.members[at].raft.set_now(now);
        let due: Vec<(u64, u64)> = self
            .messages
            .range(..=(self.now, u64::MAX))
            .filter(|(_, message)| message.to.0 as usize == at + 1)
            .map(|(place, _)| *place)
            .collect();
        for place in due {
            let message = self.messages.remove(&place).unwrap();
            self.members[at].raft.step(message);
        }
        self.members[at].raft.tick();
        self.note_leader(at);
        if clients_act {
            self.use_queue(at);
        }
        self.skip_silent_members(at);
        while self.members[at].raft.has_output() {
            let Output { messages, committed, .. } = self.members[at].raft.take_output();
            self.note_leader(at);
            self.send(at, messages);
            for committed in committed {
                let index = committed.entry.index;
                let is_first = self.committed < index;
                self.committed = self.committed.max(index);
                let is_follower = !self.members[at].raft.is_leader() && committed.ticket.is_some();
                self.outcome.early_commits += usize::from(is_first && is_follower);
                self.apply(at, &committed.entry, committed.ticket.is_some());
                self.members[at].raft.set_applied(index);
            }
            let settled = self.members[at].raft.settled_index().0;
            let held = std::mem::take(&mut self.members[at].held);
            for (session, index, element) in held {
                match index <= settled {
                    true => self.deliver(at, session, index, element),
                    false => self.members[at].held.push((session, index, element)),
                }
            }
        }
    }

    fn fail(&mut self, deaths_left: &mut usize) {
        let at = self.rng.below(self.members.len() as u64) as usize;
        let until = self.now + self.rng.below(6 * ELECTION_TIMEOUT_MS);
        match self.rng.below(5) {
            0 if *deaths_left > 0 && !self.members[at].is_dead => {
                *deaths_left -= 1;
                self.members[at].is_dead = true;
                if self.members[at].raft.is_leader() {
                    self.told[at] = self.told[at].max(self.members[at].raft.commit_index().0);
                }
                for (other, member) in self.members.iter_mut().enumerate() {
                    if other != at && self.rng.once_in(2) {
                        member.raft.peer_unreachable(MemberId(at as u64 + 1));
                    }
                }
            }
            0..=2 => self.members[at].paused_until = until,
            _ => self.cut_off = Some((at, until)),
        }
    }

    fn run(mut self) -> Outcome {
        let mut deaths_left = (self.members.len() - 1) / 2;
        for now in 1..6_000 {
            self.now = now;
            let is_calm = now > 4_500;
            if self.cut_off.is_some_and(|(_, until)| until <= now) {
                self.cut_off = None;
            }
            if !is_calm && self.rng.once_in(300) {
                self.fail(&mut deaths_left);
            }
            for at in 0..self.members.len() {
                self.pass(at, !is_calm);
            }
        }
        self.conclude()
    }

    fn conclude(mut self) -> Outcome {
        let living = self.members.iter().position(|it| !it.is_dead && it.raft.is_leader());
        let engine = &mut self.members[living.expect("a leader")].machine.engine;
        let (mut reply, mut batch) = (Reply::default(), Batch::default());
        batch.push(lookup(b"lrange").unwrap(), 0, &[b"q", b"0", b"-1"]);
        engine.run(&batch.commands().next().unwrap(), &mut reply, 0, &mut Random::new(1));
        let text = String::from_utf8(reply.buffer).unwrap();
        let left: BTreeSet<&str> = text.split("\r\n").filter(|it| it.starts_with('e')).collect();
        for element in &self.outcome.pushed {
            let is_delivered = self.outcome.delivered.contains(element);
            assert!(!(is_delivered && left.contains(element.as_str())), "{element} is there twice");
            if is_delivered || left.contains(element.as_str()) {
                continue;
            }
            let (at, index, is_direct) = self.taken[element];
            // A BLPOP that did not block has the same guarantee as LPOP.
            let knew_commit = self.members[at].is_dead && index <= self.told[at];
            assert!(
                is_direct || knew_commit,
                "{element} was taken by member {} at {index}",
                at + 1
            );
            self.outcome.lost += 1;
        }
        self.outcome
    }
}

#[test]
fn every_element_is_in_the_queue_or_with_one_client() {
    let (mut pushed, mut lost, mut returned, mut early_commits) = (0, 0, 0, 0);
    for seed in crate::rng::simulation_seeds(1..6) {
        let outcome = World::new(if seed % 3 == 0 { 5 } else { 3 }, seed, seed > 2).run();
        early_commits += outcome.early_commits;
        pushed += outcome.pushed.len();
        lost += outcome.lost;
        returned += outcome.returned;
    }
    println!("{pushed} elements pushed, {returned} returned, {lost} lost in delivery");
    let is_covered = returned > 20 && pushed > 3_000 && early_commits > 100;
    assert!(is_covered || crate::number("MAYFLY_SIM_SEED").is_some());
}
