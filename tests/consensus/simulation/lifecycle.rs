//! The process lifecycle: a new process asks to join, a dead one is replaced by a new incarnation,
//! and a removed one is shut down.

use std::collections::BTreeSet;

use mayfly::raft::types::{Applicant, Boot, Configuration, MemberId, Millis};

use crate::bootstrap::Search;
use crate::cluster::{Cluster, Process, Size};
use crate::consensus::{Consensus, Joining};
use crate::fixtures;
use crate::machine::Machine;
use crate::network::{Event, Pid};

/// How long after a process's death its messages can still arrive: the slowest straggler,
/// duplicated.
pub const STRAGGLER_MS: Millis = 1_000;

/// Pause between two requests of a newcomer.
const ASK_EVERY_MS: Millis = 10;

/// A process without a cluster.
pub struct Newcomer {
    pub node_index: usize,
    pub boot: Boot,
    /// Its discovery state, if it has a peer list.
    pub search: Option<Search>,
    /// Whether it asks for admission.
    pub asks: bool,
}

pub fn node_name(node_index: usize) -> String {
    format!("slot-{node_index}")
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    pub fn start_process(&mut self, node_index: usize) {
        self.last_boot += 1;
        let boot = self.last_boot;
        let is_listed = self.is_listed && node_index < self.size.voters;
        let search = is_listed.then(|| Search::new(self.now));
        let asks = search.is_none();
        self.newcomers.push(Newcomer { node_index, boot, search, asks });
    }

    fn applicant(&self, node_index: usize, boot: Boot) -> Applicant {
        Applicant {
            observer: node_index >= self.size.voters,
            ..fixtures::applicant(&node_name(node_index), boot)
        }
    }

    /// Starts a single-node cluster, which the other nodes join.
    pub fn start_alone(&mut self) {
        self.last_boot += 1;
        let boot = self.last_boot;
        let member = self.applicant(0, boot).admitted(MemberId(1));
        let cluster = u128::from(self.rng.next());
        let lineage = self.add_lineage(cluster);
        let (config, clock) = (self.config(), self.new_clock());
        let raft = C::start(config, Joining::Alone(member), clock.read(self.now));
        self.enter(0, boot, lineage, raft, clock);
        (1..self.size.node_count()).for_each(|node_index| self.start_process(node_index));
    }

    /// Starts the members that were admitted, and shuts down those that were removed.
    pub fn bring_up(&mut self) {
        self.stop_removed();
        if self.newcomers.is_empty() {
            return;
        }
        if self.is_listed {
            self.advance_searches();
        }
        self.ask_for_admission();
        // A newcomer learns its id only from committed entries.
        for lineage in 0..self.lineages.len() {
            let configuration = self.lineages[lineage].checker.configuration().clone();
            let mut newcomers = std::mem::take(&mut self.newcomers);
            newcomers.retain(|newcomer| {
                if !newcomer.asks {
                    return true;
                }
                let mut members = configuration.members.iter();
                let Some(member) = members.find(|member| member.boot == newcomer.boot) else {
                    return true;
                };
                self.join(newcomer, lineage, member.id, &configuration);
                false
            });
            self.newcomers = newcomers;
        }
    }

    /// New processes ask the leader repeatedly.
    fn ask_for_admission(&mut self) {
        if !self.now.is_multiple_of(ASK_EVERY_MS) {
            return;
        }
        for at in 0..self.newcomers.len() {
            let Newcomer { node_index, boot, asks, .. } = &self.newcomers[at];
            if !asks {
                continue;
            }
            let applicant = self.applicant(*node_index, *boot);
            for pid in &self.alive {
                let process = &mut self.processes[*pid];
                // A refusal is normal; the process asks again.
                if process.paused_until_ms <= self.now
                    && process.raft.admit(applicant.clone()).is_some()
                {
                    break;
                }
            }
        }
    }

    fn join(
        &mut self,
        newcomer: &Newcomer,
        lineage: usize,
        id: MemberId,
        configuration: &Configuration,
    ) {
        let (config, clock) = (self.config(), self.new_clock());
        let raft = C::start(config, Joining::Learner(id), clock.read(self.now));
        self.enter(newcomer.node_index, newcomer.boot, lineage, raft, clock);
        for peer in configuration.members.iter().filter(|peer| peer.id != id) {
            if let Some(at) = self.living_pid(lineage, peer.id) {
                let at_ms = self.now + self.rng.below(20);
                self.network.schedule(at_ms, Event::Connected { at, peer: id });
            }
        }
    }

    /// Whether every relevant configuration keeps a majority without `victim`. This includes one
    /// that a leader is about to propose for dead learners whose last messages are still in flight.
    pub fn can_lose(&self, victim: Pid) -> bool {
        let lineage = self.processes[victim].lineage;
        let victim = self.processes[victim].id;
        let dead = |id: &MemberId| *id == victim || self.living_pid(lineage, *id).is_none();
        let survives = |voters: &[MemberId]| {
            voters.iter().filter(|id| dead(id)).count() * 2 < voters.len() || voters.is_empty()
        };
        let own = self.living().filter(|process| process.lineage == lineage);
        let active = own.map(|process| process.raft.configuration());
        active.chain([self.lineages[lineage].checker.configuration()]).all(|c| {
            let is_last_heard = |id: &&MemberId| {
                let pid = self.lineages[lineage].pids.get(id);
                let dead = pid.map(|pid| &self.processes[*pid]).filter(|it| !it.alive);
                **id == victim || dead.is_some_and(|it| self.now < it.died_ms + STRAGGLER_MS)
            };
            let learners = c.learners.iter().filter(|id| !c.is_observer(**id));
            let learners = learners.filter(is_last_heard);
            let promoted: Vec<_> = c.voters.iter().chain(learners).copied().collect();
            survives(&c.voters) && survives(&promoted) && survives(&c.voters_outgoing)
        })
    }

    /// Stops a process permanently.
    fn end(&mut self, pid: Pid) {
        let process = &mut self.processes[pid];
        process.alive = false;
        process.died_ms = self.now;
        process.outgoing = Default::default();
        process.incoming = None;
        process.machine = M::new();
        for number in process.clients.end_all() {
            self.batches.unknown(number);
        }
        self.alive.retain(|alive| *alive != pid);
    }

    /// Kills a member even if that loses the quorum. A new process later takes its node name.
    pub fn kill(&mut self, victim: Pid) {
        self.stats.crashes += 1;
        if self.rng.once_in(2) {
            self.announce_end(victim);
        }
        self.end(victim);
        let (node_index, peer) = (self.processes[victim].node_index, self.processes[victim].id);
        for at in self.alive.clone() {
            if self.processes[at].lineage == self.processes[victim].lineage {
                let at_ms = self.now + 1 + self.rng.below(10);
                self.network.schedule(at_ms, Event::Unreachable { at, peer });
            }
        }
        self.start_process(node_index);
    }

    /// Tells some of the others that a process is about to exit.
    pub fn announce_end(&mut self, pid: Pid) {
        let Process { lineage, id, .. } = self.processes[pid];
        for other in self.alive.clone() {
            if self.processes[other].lineage == lineage && other != pid && !self.rng.once_in(4) {
                self.processes[other].raft.note_ending(id);
            }
        }
    }

    pub fn kill_if_quorum_stays(&mut self, victim: Pid) {
        if self.can_lose(victim) {
            self.kill(victim);
        }
    }

    /// Shuts down members that were removed by a command or replaced by a successor.
    fn stop_removed(&mut self) {
        for at in (0..self.alive.len()).rev() {
            let pid = self.alive[at];
            let process = &self.processes[pid];
            let configuration = self.lineages[process.lineage].checker.configuration();
            if configuration.members.is_empty() || configuration.member(process.id).is_some() {
                continue;
            }
            let node_index = process.node_index;
            self.end(pid);
            let is_new = self.newcomers.iter().any(|newcomer| newcomer.node_index == node_index);
            if !is_new && self.occupant(node_index).is_none() {
                self.start_process(node_index);
            }
        }
    }

    /// Removes a member permanently. A new incarnation asks to join under its node name.
    pub fn remove_one(&mut self) {
        let lineage = self.main_lineage();
        let configuration = self.lineages[lineage].checker.configuration().clone();
        let Some(member) = self.rng.pick(&configuration.members) else { return };
        // The leader may not have noticed other deaths yet.
        let others = configuration.voters.iter().filter(|id| **id != member.id);
        let living = others.filter(|id| self.living_pid(lineage, **id).is_some()).count();
        let is_safe = configuration.voters.len() > 3 && living > configuration.voters.len() / 2;
        if is_safe || configuration.is_learner(member.id) {
            self.ask_to_remove(lineage, member.id);
        }
    }

    fn ask_to_remove(&mut self, lineage: usize, id: MemberId) {
        for pid in &self.alive {
            let process = &mut self.processes[*pid];
            // Only the leader accepts this, and only if no other change is under way.
            if process.lineage == lineage && process.raft.remove(id) {
                self.stats.removals += 1;
            }
        }
    }

    /// A learner may die after the voter that it was meant to replace turned out to be alive. No
    /// successor replaces such a learner, so an operator has to remove it.
    pub fn remove_dead_rivals(&mut self) {
        let lineage = self.main_lineage();
        let configuration = self.lineages[lineage].checker.configuration().clone();
        for id in &configuration.learners {
            let member = configuration.member(*id).expect("every learner is a member");
            let is_filled =
                self.living().any(|process| node_name(process.node_index) == member.slot);
            if is_filled && self.living_pid(lineage, *id).is_none() {
                self.ask_to_remove(lineage, *id);
            }
        }
    }

    /// Stops processes that ask for a node name that is in use, leaving one process per name.
    pub fn dismiss_rivals(&mut self) {
        let mut taken: BTreeSet<usize> = self.living().map(|process| process.node_index).collect();
        self.newcomers.retain(|newcomer| taken.insert(newcomer.node_index));
    }

    /// Whether the cluster has converged: every node runs in its intended role, all requests are
    /// answered, and all members have all entries.
    pub fn is_settled(&self) -> bool {
        if !self.newcomers.is_empty() {
            return false;
        }
        let main = self.main_lineage();
        let configuration = self.lineages[main].checker.configuration();
        let committed = self.committed();
        let Size { voters, .. } = self.size;
        let node_count = self.size.node_count();
        let names = |ids: &[MemberId]| {
            let name = |id: &MemberId| configuration.member(*id).expect("a member").slot.clone();
            ids.iter().map(name).collect::<BTreeSet<_>>()
        };
        self.alive.len() == node_count
            && self.living().all(|it| {
                it.lineage == main && !it.clients.wait() && it.watched.applied == committed
            })
            && self.living().filter(|process| process.raft.view().is_leader).count() == 1
            && !configuration.is_joint()
            && configuration.members.len() == node_count
            && names(&configuration.voters) == (0..voters).map(node_name).collect()
            && names(&configuration.learners) == (voters..node_count).map(node_name).collect()
    }
}
