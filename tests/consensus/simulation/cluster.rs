//! The simulated cluster: processes with Raft, a state machine and clients, and the scheduling of
//! their events on virtual time.
//!
//! A step is one delivered event or one completed pass of a process. The checker runs after each.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::mem;

use mayfly::raft::types::{Boot, ClusterId, EntryBody, Index, MemberId, Millis};
use mayfly::raft::{Config, GiveUpReason, LogClock, Now};

use crate::checker::{Checker, Peers, Watched};
use crate::clients::Clients;
use crate::consensus::{Consensus, Effects};
use crate::faults::Faults;
use crate::features::Features;
use crate::invariants::ensure;
use crate::leases::{LeaseClock, Suspension};
use crate::lifecycle::Newcomer;
use crate::machine::Machine;
use crate::network::{Event, Network, Pid, delay};
use crate::oracle::{Batches, Oracle};
use crate::pace::Pace;
use crate::rng::Rng;
use crate::snapshot_transfer::{Incoming, Outgoing};
use crate::stats::Stats;

pub const ELECTION_TIMEOUT_MS: Millis = 100;
const HEARTBEAT_MS: Millis = 20;
const NO_LEADER_TIMEOUT_MS: Millis = 700;

/// Whole states are compared at every index that is a multiple of this.
const DIGEST_EVERY: u64 = 8;

/// The number of nodes in a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub voters: usize,
    /// Numbered after the voters.
    pub observers: usize,
}

impl Size {
    pub fn node_count(self) -> usize {
        self.voters + self.observers
    }
}

/// A process as a member of a cluster.
pub struct Process<C: Consensus, M: Machine> {
    pub node_index: usize,
    pub id: MemberId,
    /// The cluster that it belongs to.
    pub lineage: usize,
    pub raft: C,
    pub machine: M,
    pub watched: Watched,
    pub clients: Clients,
    pub outgoing: Outgoing<M>,
    pub incoming: Option<Incoming<M>>,
    pub alive: bool,
    pub died_ms: Millis,
    /// The process does not run before this time, and its events wait.
    pub paused_until_ms: Millis,
    /// The pause is a long command, during which keepalives are sent.
    pub is_busy: bool,
    /// When it last ran, by its monotonic clock.
    ran_ms: Millis,
    inbox: Vec<Event<C::Message, M::Chunk>>,
    pub clock: Clock,
    pub lease_clock: LeaseClock,
    /// The pass in which it was paused.
    pub suspension: Option<Suspension>,
    log_clock: LogClock,
    /// The time of its last entry at the last check.
    last_at_ms: Millis,
}

/// The Unix time at which a run starts: a realistic date in 2027.
const EPOCH_MS: i64 = 1_800_000_000_000;

/// A process's clocks. The monotonic clock drifts, and the wall clock has an offset.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    pub drift_permille: i64,
    pub skew_ms: i64,
    /// The time that the monotonic clock has missed while its machine was suspended.
    pub stopped_ms: Millis,
}

impl Clock {
    pub fn read(self, now: Millis) -> Now {
        let counted = (now - self.stopped_ms) as i64;
        let monotonic = counted + counted * self.drift_permille / 1000;
        let unix = EPOCH_MS + now as i64 + self.skew_ms;
        Now { monotonic_ms: monotonic as Millis, unix_ms: unix as Millis }
    }
}

/// One cluster. The clusters of a run share only their node names.
pub struct Lineage {
    pub cluster: ClusterId,
    /// The cluster from which it was force-recovered.
    pub parent: Option<usize>,
    pub checker: Checker,
    pub oracle: Oracle,
    pub pace: Pace,
    /// The process behind every id that was ever admitted.
    pub pids: BTreeMap<MemberId, Pid>,
    /// The processes that bootstrapped it.
    pub founders: Vec<Boot>,
}

pub struct Cluster<C: Consensus, M: Machine> {
    pub rng: Rng,
    pub faults: Faults,
    pub features: Features,
    pub size: Size,
    pub now: Millis,
    pub processes: Vec<Process<C, M>>,
    /// The live processes.
    pub alive: Vec<Pid>,
    pub lineages: Vec<Lineage>,
    /// Average pause between two requests of a member's clients.
    pub clients_pause_ms: Millis,
    pub batches: Batches,
    pub newcomers: Vec<Newcomer>,
    /// Whether the voters have a peer list, and bootstrap a cluster automatically.
    pub is_listed: bool,
    /// Fault injection has stopped, and a simulated operator repairs the damage.
    pub is_calm: bool,
    pub network: Network<C::Message, M::Chunk>,
    pub last_boot: Boot,
    pub stats: Stats,
    pub effects: Effects<C::Message>,
    replies: Vec<u8>,
}

/// The members of one lineage, for the checker.
struct Roster<'a, C: Consensus, M: Machine> {
    processes: &'a [Process<C, M>],
    pids: &'a BTreeMap<MemberId, Pid>,
}

impl<C: Consensus, M: Machine> Peers<C> for Roster<'_, C, M> {
    fn peer(&self, id: MemberId) -> Option<&C> {
        self.pids.get(&id).map(|pid| &self.processes[*pid].raft)
    }
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    /// A cluster without any process yet.
    pub fn empty(seed: u64, size: Size, faults: Faults) -> Self {
        Self {
            rng: Rng::new(seed),
            faults: faults.limited(C::SUPPORTS),
            features: Features::default(),
            size,
            now: 1_000,
            processes: Vec::new(),
            alive: Vec::new(),
            lineages: Vec::new(),
            clients_pause_ms: 4,
            batches: Batches::default(),
            newcomers: Vec::new(),
            is_listed: false,
            is_calm: false,
            network: Network::new(),
            last_boot: 0,
            stats: Stats { runs: 1, ..Stats::default() },
            effects: Effects::default(),
            replies: Vec::new(),
        }
    }

    pub fn config(&mut self) -> Config {
        Config {
            election_timeout_ms: self.features.pick_timeout_ms(&mut self.rng),
            heartbeat_interval_ms: HEARTBEAT_MS,
            append_bytes_max: 600,
            inflight_messages_max: 4,
            inflight_bytes_max: 2_000,
            no_leader_timeout_ms: NO_LEADER_TIMEOUT_MS,
            seed: self.rng.next(),
        }
    }

    pub fn add_lineage(&mut self, cluster: ClusterId) -> usize {
        self.lineages.push(Lineage {
            cluster,
            parent: None,
            checker: Checker::new(C::SUPPORTS.exactly_once, self.features.longest_timeout_ms()),
            oracle: Oracle::default(),
            pace: Pace::default(),
            pids: BTreeMap::new(),
            founders: Vec::new(),
        });
        self.lineages.len() - 1
    }

    pub fn new_clock(&mut self) -> Clock {
        let drift = self.faults.drift_permille as i64;
        let drift_permille = self.rng.below(2 * drift as u64 + 1) as i64 - drift;
        Clock { drift_permille, skew_ms: self.rng.below(1_000) as i64 - 500, stopped_ms: 0 }
    }

    /// Adds a process to a cluster.
    pub fn enter(
        &mut self,
        node_index: usize,
        boot: Boot,
        lineage: usize,
        mut raft: C,
        clock: Clock,
    ) -> Pid {
        let (pid, id) = (self.processes.len(), raft.view().id);
        self.features.enable(&mut raft);
        let lease_clock = LeaseClock::new(self.features.leases, &mut self.rng);
        let known = &mut self.lineages[lineage];
        known.checker.on_admitted(id, boot);
        known.pids.insert(id, pid);
        self.processes.push(Process {
            node_index,
            id,
            lineage,
            raft,
            machine: M::new(),
            watched: Watched::default(),
            clients: Clients::default(),
            outgoing: Outgoing::default(),
            incoming: None,
            alive: true,
            died_ms: 0,
            paused_until_ms: 0,
            is_busy: false,
            ran_ms: clock.read(self.now).monotonic_ms,
            inbox: Vec::new(),
            clock,
            lease_clock,
            suspension: None,
            log_clock: LogClock::default(),
            last_at_ms: 0,
        });
        self.alive.push(pid);
        pid
    }

    pub fn living(&self) -> impl Iterator<Item = &Process<C, M>> {
        self.alive.iter().map(|pid| &self.processes[*pid])
    }

    /// The live process with that id.
    pub fn living_pid(&self, lineage: usize, id: MemberId) -> Option<Pid> {
        let pid = self.lineages[lineage].pids.get(&id).copied();
        pid.filter(|pid| self.processes[*pid].alive)
    }

    pub fn occupant(&self, node_index: usize) -> Option<Pid> {
        self.alive.iter().copied().find(|pid| self.processes[*pid].node_index == node_index)
    }

    /// The main cluster: the newest one with a leader, else the newest one with a process.
    pub fn main_lineage(&self) -> usize {
        let leaders = self.living().filter(|process| process.raft.view().is_leader);
        let newest = leaders.map(|process| process.lineage).max();
        newest.or_else(|| self.living().map(|process| process.lineage).max()).unwrap_or(0)
    }

    /// Simulates one millisecond: delivers messages, injects faults, and runs a pass of every
    /// member.
    pub fn step(&mut self) {
        self.now += 1;
        self.strike();
        self.bring_up();
        for at in 0..self.alive.len() {
            self.wake(self.alive[at]);
        }
        self.send_keepalives();
        while let Some(events) = self.network.take_due(self.now) {
            for event in events {
                self.deliver(event);
            }
        }
        for at in 0..self.alive.len() {
            let pid = self.alive[at];
            if !self.is_paused(pid) {
                self.processes[pid].raft.tick();
                self.stream(pid);
                self.report_applied(pid);
                self.pass(pid);
            }
        }
    }

    /// Sends keepalives for the members that are busy.
    fn send_keepalives(&mut self) {
        if !self.now.is_multiple_of(HEARTBEAT_MS) {
            return;
        }
        for pid in self.alive.clone() {
            let process = &self.processes[pid];
            if !process.is_busy {
                continue;
            }
            let (lineage, members) = (process.lineage, &process.raft.configuration().members);
            let others = members.iter().map(|member| member.id).filter(|id| *id != process.id);
            let words: Vec<_> = others.filter_map(|id| process.raft.busy(id)).collect();
            words.into_iter().for_each(|word| self.transmit(pid, lineage, word));
        }
    }

    pub fn is_paused(&self, pid: Pid) -> bool {
        self.processes[pid].paused_until_ms > self.now
    }

    /// Updates a process's clock and, after a pause, delivers the events that have queued up.
    fn wake(&mut self, pid: Pid) {
        if !self.is_paused(pid) && self.processes[pid].suspension.is_some() {
            self.pass(pid);
        }
        if self.is_paused(pid) {
            return;
        }
        let process = &mut self.processes[pid];
        let (now, last_at_ms) = (process.clock.read(self.now), process.raft.last_at_ms());
        let unix_ms = match process.raft.view().is_leader {
            true => process.log_clock.lead(now, last_at_ms),
            false => process.log_clock.follow(now, last_at_ms),
        };
        process.raft.set_now(Now { unix_ms, ..now });
        // An entry from the start of a long pause says nothing about the clock now.
        if now.monotonic_ms - process.ran_ms > ELECTION_TIMEOUT_MS {
            process.last_at_ms = last_at_ms;
        }
        process.raft.resume(now.monotonic_ms - process.ran_ms);
        (process.ran_ms, process.is_busy) = (now.monotonic_ms, false);
        for event in mem::take(&mut process.inbox) {
            match self.is_paused(pid) {
                true => self.processes[pid].inbox.push(event),
                false => self.arrive(pid, event),
            }
        }
    }

    /// Gives an event to its process.
    fn deliver(&mut self, event: Event<C::Message, M::Chunk>) {
        let pid = match &event {
            Event::Frame { from, relay, lineage, message } => {
                let pid = self.addressee(*from, *lineage, C::receiver(message));
                let sender = relay.unwrap_or(*from);
                match pid {
                    Some(pid) if self.network.is_cut(sender, pid) => {
                        return self.forward(event, pid);
                    }
                    pid => pid,
                }
            }
            Event::Unreachable { at, .. } | Event::Connected { at, .. } => Some(*at),
            Event::Chunk { to, .. }
            | Event::ChunkRead { to, .. }
            | Event::SnapshotRefused { to, .. } => Some(*to),
            Event::Ask { .. } | Event::Told { .. } => return self.search(event),
        };
        let Some(pid) = pid else { return };
        if !self.processes[pid].alive {
            self.bounce(event);
        } else if self.is_paused(pid) {
            self.processes[pid].inbox.push(event);
        } else {
            self.arrive(pid, event);
        }
    }

    /// Relays a frame that cannot reach `to` directly, unless it was relayed already.
    fn forward(&mut self, event: Event<C::Message, M::Chunk>, to: Pid) {
        let Event::Frame { from, relay: None, lineage, message } = event else { return };
        if !self.faults.relays {
            return;
        }
        if let Some(relay) = self.relay(from, to) {
            self.stats.relayed += 1;
            let at_ms = self.now + delay(&mut self.rng, self.faults.delay_ms);
            let relay = Some(relay);
            self.network.schedule(at_ms, Event::Frame { from, relay, lineage, message });
        }
    }

    /// The process that receives a frame for member `to`: that member or, if it is dead, the
    /// process that has taken its node name and must not answer in its place. There are no links
    /// between clusters.
    fn addressee(&mut self, from: Pid, lineage: usize, to: MemberId) -> Option<Pid> {
        let pid = *self.lineages[lineage].pids.get(&to)?;
        let sender = &self.processes[from];
        // The last messages of a dead process may still arrive.
        if !sender.alive && sender.died_ms + crate::lifecycle::STRAGGLER_MS < self.now {
            return None;
        }
        let process = &self.processes[pid];
        let pid = if process.alive { pid } else { self.occupant(process.node_index)? };
        if self.processes[pid].lineage != lineage {
            self.stats.foreign += 1;
            return None;
        }
        self.stats.misdirected += u64::from(self.processes[pid].id != to);
        Some(pid)
    }

    /// Delivers an event to a running process.
    fn arrive(&mut self, pid: Pid, event: Event<C::Message, M::Chunk>) {
        self.stats.trace.add(self.now ^ (pid as u64) << 48);
        match event {
            Event::Frame { lineage, message, .. } => {
                // The process may have moved to another cluster while the event waited.
                if self.processes[pid].lineage != lineage {
                    self.stats.foreign += 1;
                    return;
                }
                self.stats.messages += 1;
                self.stats.trace.add(C::fingerprint(&message));
                self.processes[pid].raft.step(message);
            }
            Event::Unreachable { peer, .. } => self.processes[pid].raft.peer_unreachable(peer),
            Event::Connected { peer, .. } => self.processes[pid].raft.peer_connected(peer),
            Event::Chunk { from, last_index, sequence, chunk, .. } => {
                self.on_chunk(pid, from, last_index, sequence, &chunk);
            }
            Event::ChunkRead { from, last_index, count, .. } => {
                self.on_chunk_read(pid, from, last_index, count);
            }
            Event::SnapshotRefused { from, last_index, .. } => {
                self.on_snapshot_refused(pid, from, last_index);
            }
            Event::Ask { .. } | Event::Told { .. } => unreachable!("no member searches"),
        }
        self.check(pid);
        // Sometimes each event gets its own pass. Otherwise simultaneous events share one.
        if self.rng.once_in(2) {
            self.pass(pid);
        }
    }

    /// Runs passes until there is nothing left to do.
    pub fn pass(&mut self, pid: Pid) {
        if self.use_lease(pid).is_break() {
            return;
        }
        let mut effects = mem::take(&mut self.effects);
        while self.processes[pid].raft.take_effects(&mut effects) {
            self.check(pid);
            self.carry_out(pid, &mut effects);
            self.report_applied(pid);
        }
        self.effects = effects;
    }

    /// Checks the invariants after a step of a process.
    pub fn check(&mut self, pid: Pid) {
        self.stats.steps += 1;
        let mut watched = mem::take(&mut self.processes[pid].watched);
        let process = &self.processes[pid];
        let local_ms = process.clock.read(self.now).monotonic_ms;
        let Lineage { checker, pids, pace, .. } = &mut self.lineages[process.lineage];
        let roster = Roster { processes: &self.processes, pids };
        checker.check(&process.raft, &mut watched, local_ms, &roster);
        let news = checker.take_news();
        let last_at_ms = process.raft.last_at_ms();
        let is_leader = process.raft.view().is_leader;
        // The log clock stops with the leader's monotonic clock.
        if is_leader && last_at_ms != process.last_at_ms && self.stats.suspensions == 0 {
            pace.look(self.now, last_at_ms);
        }
        let lineage = process.lineage;
        self.processes[pid].watched = watched;
        self.processes[pid].last_at_ms = last_at_ms;
        self.stats.committed += news.committed;
        self.stats.early_commits += if is_leader { 0 } else { news.committed };
        self.stats.configurations += news.configurations;
        self.stats.promotions += news.promotions;
        if news.elected {
            self.stats.elections += 1;
            self.check_separation(lineage);
        }
    }

    /// Checks that no two independently bootstrapped clusters can both commit.
    fn check_separation(&self, elected: usize) {
        for (other, lineage) in self.lineages.iter().enumerate() {
            let by_force =
                lineage.parent.is_some() || self.lineages.iter().any(|l| l.parent == Some(other));
            if other == elected || by_force || self.lineages[elected].parent.is_some() {
                continue;
            }
            let voters = &lineage.checker.configuration().voters;
            let alive = voters.iter().filter(|id| self.living_pid(other, **id).is_some()).count();
            ensure!(
                alive * 2 <= voters.len(),
                LineageSeparation,
                "cluster {elected} has a leader, and cluster {other} {alive} of {voters:?}"
            );
        }
    }

    fn carry_out(&mut self, pid: Pid, effects: &mut Effects<C::Message>) {
        let lineage = self.processes[pid].lineage;
        for committed in &effects.committed {
            self.apply(pid, &committed.entry);
            let ticket = committed.ticket;
            let Process { clients, id, .. } = &mut self.processes[pid];
            let EntryBody::Batch { origin, stream, .. } = &committed.entry.body else {
                assert_eq!(ticket, None);
                continue;
            };
            let Some(ticket) = ticket else { continue };
            ensure!(origin == id, EveryCommandEnds, "{id} answers for {origin}");
            let (number, floor) = clients.end_batch(*stream, ticket);
            let oracle = &mut self.lineages[lineage].oracle;
            oracle.on_answered(&mut self.batches, number, committed.entry.index, floor);
            self.stats.answered_batches += 1;
        }
        for read in &effects.reads {
            self.processes[pid].clients.on_ready(read);
        }
        self.run_reads(pid);
        for given_up in &effects.given_up {
            let clients = &mut self.processes[pid].clients;
            let Some(number) = clients.abort(given_up.stream, given_up.ticket) else {
                assert_eq!(given_up.reason, GiveUpReason::NeverSent, "reads change nothing");
                continue;
            };
            match given_up.reason {
                GiveUpReason::NeverSent => {
                    self.stats.never_sent += 1;
                    self.lineages[lineage].oracle.on_never_sent(&mut self.batches, number);
                }
                GiveUpReason::OutcomeUnknown => {
                    self.stats.outcomes_unknown += 1;
                    self.batches.unknown(number);
                }
            }
        }
        for to in effects.snapshots_wanted.drain(..) {
            self.processes[pid].outgoing.want(to);
        }
        for message in effects.messages.drain(..) {
            self.transmit(pid, lineage, message);
        }
    }

    /// Applies an entry on a member. Compares the replies and, at some entries, the whole state.
    fn apply(&mut self, pid: Pid, entry: &mayfly::raft::types::Entry) {
        let Process { machine, watched, lineage, .. } = &mut self.processes[pid];
        let Lineage { checker, oracle, .. } = &mut self.lineages[*lineage];
        if checker.on_handed_out(watched, entry) {
            let payload = match &entry.body {
                EntryBody::Batch { payload, .. } if !payload.is_empty() => Some(payload),
                _ => None,
            };
            let checksum = payload.map(|payload| payload.checksum());
            oracle.commit(entry.index, payload.map(M::number_of), &self.batches, checksum);
        }
        self.replies.clear();
        machine.apply(entry, &mut self.replies);
        oracle.on_applied(entry.index, &self.replies);
        if entry.index.0.is_multiple_of(DIGEST_EVERY) {
            checker.on_digest(watched, machine.digest());
        }
    }

    /// Runs the reads whose index has been applied.
    fn run_reads(&mut self, pid: Pid) {
        if !self.processes[pid].raft.has_state() {
            return;
        }
        let Process { machine, watched, clients, lineage, .. } = &mut self.processes[pid];
        let oracle = &mut self.lineages[*lineage].oracle;
        while let Some((ready, read)) = clients.next_read(watched.applied) {
            self.replies.clear();
            machine.read(&read.ops, ready.at_ms, &mut self.replies);
            oracle.on_read(&read.ops, ready.index, watched.applied, read.floor, &self.replies);
            self.stats.answered_reads += 1;
        }
    }

    fn transmit(&mut self, from: Pid, lineage: usize, message: C::Message) {
        let copies = match () {
            () if self.rng.once_in(self.faults.loss) => 0,
            () if self.rng.once_in(self.faults.duplicate) => 2,
            () => 1,
        };
        let to = self.lineages[lineage].pids.get(&C::receiver(&message)).copied();
        let slow_ms = to.map_or(0, |to| self.network.carry(from, to, C::bytes(&message), self.now));
        for copy in 0..copies {
            let delay_ms = delay(&mut self.rng, self.faults.delay_ms) + slow_ms;
            // A duplicate may arrive very late.
            let again_ms = if copy > 0 { self.rng.below(self.faults.replay_ms) } else { 0 };
            let message = message.clone();
            let event = Event::Frame { from, relay: None, lineage, message };
            self.network.schedule(self.now + delay_ms + again_ms, event);
        }
    }

    /// Checks that every command has completed, and that the counters match the results.
    pub fn conclude(&mut self) {
        let main = self.main_lineage();
        let lost = self.lineages.len() > 1;
        self.lineages[main].oracle.conclude(&self.batches, lost);
        for at in 0..self.alive.len() {
            let Process { machine, watched, lineage, .. } = &self.processes[self.alive[at]];
            let digest = machine.digest();
            self.lineages[*lineage].checker.on_digest(watched, digest);
            self.stats.trace.write(&digest.to_le_bytes());
        }
    }

    /// The highest index that the main cluster has applied.
    pub fn committed(&self) -> Index {
        self.lineages[self.main_lineage()].checker.handed_out()
    }
}
