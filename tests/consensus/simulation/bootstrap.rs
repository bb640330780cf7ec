//! Bootstrap and forced recovery. Processes with a peer list poll each other, and bootstrap a
//! cluster if none of them is in one. A survivor of a lost quorum can form a cluster alone.

use mayfly::raft::types::{Boot, MemberId, Millis};
use mayfly::raft::{Answer, Decision, FreshNode, OnTotalLoss, decide, seen};

use crate::cluster::{Cluster, Lineage, Process};
use crate::consensus::{Consensus, Joining};
use crate::fixtures;
use crate::invariants::ensure;
use crate::lifecycle::{Newcomer, node_name};
use crate::machine::Machine;
use crate::network::{Event, Pid};
use crate::pace::Pace;

/// Time to wait for answers before a decision.
const ROUND_MS: Millis = 30;

/// The state of a process that polls all of its listed peers in rounds.
pub struct Search {
    round: u64,
    ends_ms: Millis,
    answers: Vec<(usize, Answer)>,
    /// The fresh processes that answered in the last round.
    seen: Vec<FreshNode>,
}

impl Search {
    pub fn new(now: Millis) -> Self {
        Self { round: 0, ends_ms: now, answers: Vec::new(), seen: Vec::new() }
    }
}

pub fn fresh_node(node_index: usize, boot: Boot) -> FreshNode {
    fixtures::fresh_node(&node_name(node_index), boot)
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    /// Starts every voter with a peer list and without a cluster.
    pub fn start_listed(&mut self) {
        self.is_listed = true;
        (0..self.size.node_count()).for_each(|node_index| self.start_process(node_index));
    }

    /// Bootstraps a cluster of all voters at once, skipping discovery.
    pub fn start_bootstrapped(&mut self) {
        let first = self.last_boot + 1;
        let nodes = (0..self.size.voters)
            .map(|node_index| fresh_node(node_index, first + node_index as u128));
        let founders: Vec<FreshNode> = nodes.collect();
        self.last_boot += founders.len() as u128;
        let cluster = u128::from(self.rng.next());
        for node_index in 0..self.size.voters {
            self.found(node_index, first + node_index as u128, cluster, &founders);
        }
    }

    pub fn advance_searches(&mut self) {
        for at in 0..self.newcomers.len() {
            let Newcomer { node_index, boot, search: Some(search), .. } = &mut self.newcomers[at]
            else {
                continue;
            };
            if self.now < search.ends_ms {
                continue;
            }
            let (node_index, boot) = (*node_index, *boot);
            let decision = (search.round > 0)
                .then(|| conclude_round(node_index, boot, search, self.size.voters));
            search.round += 1;
            search.ends_ms = self.now + ROUND_MS + self.rng.below(10);
            search.answers.clear();
            let round = search.round;
            for asked in (0..self.size.voters).filter(|asked| *asked != node_index) {
                if !self.rng.once_in(self.faults.loss) {
                    let at_ms = self.now + 1 + self.rng.below(self.faults.delay_ms);
                    self.network.schedule(at_ms, Event::Ask { boot, round, node_index: asked });
                }
            }
            self.newcomers[at].asks = decision == Some(Decision::Join);
            match decision {
                Some(Decision::Found(founders)) => {
                    self.stats.founded += 1;
                    let cluster = u128::from(self.rng.next());
                    self.found(node_index, boot, cluster, &founders);
                }
                Some(Decision::Follow { cluster, founders }) => {
                    self.found(node_index, boot, cluster, &founders);
                }
                Some(Decision::Join | Decision::Wait(_)) | None => {}
            }
        }
        // A newcomer that has decided to bootstrap becomes a member of that cluster.
        let lineages = &self.lineages;
        let enters = |boot: Boot| lineages.iter().any(|lineage| lineage.founders.contains(&boot));
        self.newcomers.retain(|newcomer| !enters(newcomer.boot));
    }

    /// Adds a process to a cluster as an initial voter.
    fn found(&mut self, node_index: usize, boot: Boot, cluster: u128, founders: &[FreshNode]) {
        let known = self.lineages.iter().position(|lineage| lineage.cluster == cluster);
        let lineage = known.unwrap_or_else(|| self.add_lineage(cluster));
        let position = founders.iter().position(|it| it.boot == boot);
        let id = MemberId(position.expect("a founder") as u64 + 1);
        let (config, clock) = (self.config(), self.new_clock());
        let joining = Joining::Founder { cluster, id, founders };
        let raft = C::start(config, joining, clock.read(self.now));
        let pid = self.enter(node_index, boot, lineage, raft, clock);
        let Lineage { checker, founders: entered, .. } = &mut self.lineages[lineage];
        entered.push(boot);
        checker.on_bootstrapped(&self.processes[pid].raft);
    }

    /// Handles a discovery request or its response.
    pub fn search(&mut self, event: Event<C::Message, M::Chunk>) {
        match event {
            Event::Ask { boot, round, node_index } => {
                let Some(answer) = self.answer_of(node_index) else { return };
                if !self.rng.once_in(self.faults.loss) {
                    let at_ms = self.now + 1 + self.rng.below(self.faults.delay_ms);
                    self.network.schedule(at_ms, Event::Told { boot, round, node_index, answer });
                }
            }
            Event::Told { boot, round, node_index, answer } => {
                let mut newcomers = self.newcomers.iter_mut();
                let Some(newcomer) = newcomers.find(|newcomer| newcomer.boot == boot) else {
                    return;
                };
                if let Some(search) = newcomer.search.as_mut().filter(|it| it.round == round) {
                    search.answers.push((node_index, answer));
                }
            }
            _ => unreachable!("members do not search"),
        }
        self.stats.steps += 1;
    }

    /// The response of the process with this node name. `None` if there is none or it is silent.
    fn answer_of(&self, node_index: usize) -> Option<Answer> {
        if let Some(pid) = self.occupant(node_index) {
            let process = &self.processes[pid];
            return (process.paused_until_ms <= self.now).then(|| Answer::Member {
                cluster: self.lineages[process.lineage].cluster,
                founders: process.raft.founders(),
            });
        }
        let newcomer = self.newcomers.iter().find(|newcomer| newcomer.node_index == node_index)?;
        let seen = newcomer.search.as_ref().map_or_else(Vec::new, |search| search.seen.clone());
        Some(Answer::Fresh { node: fresh_node(node_index, newcomer.boot), seen })
    }

    /// Tries recoveries that must be refused: while a quorum may still exist, and with the wrong
    /// last log id.
    pub fn try_to_recover_wrongly(&mut self) {
        for pid in self.alive.clone() {
            let Process { raft, .. } = &mut self.processes[pid];
            let mut last = raft.last_log_id();
            let is_lost = raft.is_quorum_lost();
            if is_lost {
                last.index = last.index.next();
            }
            let recovered = raft.force_recover(last);
            ensure!(recovered.is_none(), LineageSeparation, "{last} recovered, lost: {is_lost}");
        }
    }

    /// If the quorum is lost, force-recovers the survivor with the longest log. Observers are
    /// excluded, since recovery would turn them into voters.
    pub fn recover(&mut self) -> bool {
        let lost = self.alive.iter().copied().filter(|pid| {
            let process = &self.processes[*pid];
            let runs = process.paused_until_ms <= self.now;
            runs && process.node_index < self.size.voters && process.raft.is_quorum_lost()
        });
        let Some(pid) = lost.max_by_key(|pid| self.processes[*pid].raft.last_log_id()) else {
            return false;
        };
        self.recover_at(pid)
    }

    fn recover_at(&mut self, pid: Pid) -> bool {
        let cluster = u128::from(self.rng.next());
        let Process { raft, watched, id, lineage, clients, outgoing, incoming, .. } =
            &mut self.processes[pid];
        let Some(recovered) = raft.force_recover(raft.last_log_id()) else { return false };
        let parent = *lineage;
        let previous = &self.lineages[parent];
        let checker = previous.checker.fork(raft, watched, recovered);
        let oracle = previous.oracle.fork(watched.applied, &self.batches);
        let founders = Vec::new();
        let pids = [(*id, pid)].into();
        *lineage = self.lineages.len();
        let pace = Pace::default();
        let made = Lineage { cluster, parent: Some(parent), checker, oracle, pace, pids, founders };
        clients.accept_loss(watched.applied, recovered);
        // It is now disconnected from its old peers.
        (*outgoing, *incoming) = (Default::default(), None);
        let peer = *id;
        self.processes[pid].suspension = None;
        self.lineages.push(made);
        self.stats.recovered += 1;
        for at in self.alive.clone() {
            if self.processes[at].lineage == parent {
                let at_ms = self.now + 1 + self.rng.below(10);
                self.network.schedule(at_ms, Event::Unreachable { at, peer });
            }
        }
        self.check(pid);
        self.pass(pid);
        true
    }

    /// Restarts the learners of a cluster without a live voter, which cannot be recovered.
    pub fn restart_unrecoverable(&mut self) {
        for pid in self.alive.clone() {
            let lineage = self.processes[pid].lineage;
            let configuration = self.lineages[lineage].checker.configuration();
            let mut members = configuration.members.iter().map(|member| member.id);
            let is_voter = |id| configuration.is_voter(id);
            if !members.any(|id| is_voter(id) && self.living_pid(lineage, id).is_some()) {
                self.kill(pid);
            }
        }
    }

    /// Restarts the processes outside the main cluster, as an operator would after choosing it.
    pub fn restart_the_others(&mut self) {
        let main = self.main_lineage();
        for pid in self.alive.clone() {
            if self.processes[pid].lineage != main {
                self.kill(pid);
            }
        }
    }
}

fn conclude_round(node_index: usize, boot: Boot, search: &mut Search, voters: usize) -> Decision {
    let own = fresh_node(node_index, boot);
    let others: Vec<(String, Answer)> = (0..voters)
        .filter(|other| *other != node_index)
        .map(|other| {
            let reported = search.answers.iter().find(|(from, _)| *from == other);
            let answer = reported.map_or(Answer::Silent, |(_, answer)| answer.clone());
            (node_name(other), answer)
        })
        .collect();
    search.seen = seen(&own, &others);
    decide(&own, &others, OnTotalLoss::Unanimous)
}
