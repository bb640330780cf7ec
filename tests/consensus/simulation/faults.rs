//! Fault injection: the kinds of faults, their rates and their effects.

use mayfly::raft::types::{Index, MemberId, Millis};

use crate::cluster::{Cluster, ELECTION_TIMEOUT_MS, Process};
use crate::consensus::{Consensus, Supports};
use crate::machine::Machine;
use crate::network::{Event, Pid};

/// Except for durations, a value n means a chance of 1 in n: per message for network faults, and
/// per millisecond otherwise. 0 disables the fault.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    pub loss: u64,
    pub duplicate: u64,
    /// The maximum message latency. A straggler takes up to ten times as long.
    pub delay_ms: Millis,
    /// The maximum delay of a duplicate.
    pub replay_ms: Millis,
    pub partition: u64,
    /// Messages to an unreachable member are relayed through another member.
    pub relays: bool,
    /// One link becomes slower by up to a fifth of a second.
    pub slow_link: u64,
    pub crash: u64,
    /// Kills the leader, a new member, another member or a joining process during a membership
    /// change.
    pub crash_in_change: u64,
    /// A second process asks to join under the same node name.
    pub rival: u64,
    pub transfer: u64,
    pub compact: u64,
    pub campaign: u64,
    /// A voter or learner is removed permanently, which frees its node name.
    pub remove: u64,
    /// A process is paused for up to a second.
    pub pause: u64,
    /// A process is busy for longer than the election timeout, and sends keepalives.
    pub busy: u64,
    /// A process is paused in the middle of a pass. The chance is per reading of its lease clock.
    pub suspend: u64,
    /// Members start or stop asking for leases, or one changes its election timeout.
    pub reconfigure: u64,
    /// The wall clock of one process jumps by up to ten seconds, forwards or back.
    pub clock_jump: u64,
    /// The maximum drift of a monotonic clock.
    pub drift_permille: u64,
    /// The time to write one snapshot chunk.
    pub chunk_ms: Millis,
}

impl Faults {
    /// No faults, only message latency.
    pub fn none() -> Self {
        Self { delay_ms: 3, ..Self::default() }
    }

    /// The same faults without those that an implementation does not support.
    pub fn limited(mut self, supports: Supports) -> Self {
        if !supports.membership {
            (self.crash, self.crash_in_change, self.rival, self.remove) = (0, 0, 0, 0);
        }
        if !supports.transfer {
            self.transfer = 0;
        }
        if !supports.snapshots {
            self.compact = 0;
        }
        self
    }
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    pub fn strike(&mut self) {
        if self.is_calm {
            return self.repair();
        }
        let faults = self.faults;
        self.strike_network(&faults);
        self.strike_clocks(&faults);
        if self.rng.once_in(faults.crash)
            && let Some(victim) = self.rng.pick(&self.alive).copied()
        {
            self.kill_if_quorum_stays(victim);
        }
        if faults.crash_in_change > 0
            && self.is_changing()
            && self.rng.once_in(faults.crash_in_change)
        {
            self.crash_in_change();
        }
        // Falsely announces that a process is about to exit.
        if self.rng.once_in(4 * faults.crash)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
        {
            self.announce_end(pid);
        }
        if self.rng.once_in(faults.rival) {
            let node_index = self.rng.below(self.size.node_count() as u64) as usize;
            self.start_process(node_index);
        }
        if self.rng.once_in(faults.remove) {
            self.remove_one();
        }
        self.strike_leadership(&faults);
        if self.rng.once_in(faults.reconfigure) {
            self.reconfigure();
        }
        if self.rng.once_in(faults.compact)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
        {
            let raft = &mut self.processes[pid].raft;
            let through = raft.view().handed_out_index;
            raft.compact(Index(through.0.saturating_sub(self.rng.below(20))));
        }
        if self.rng.once_in(20)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
            && !self.processes[pid].is_busy
        {
            self.processes[pid].raft.tick_entry();
        }
    }

    fn strike_network(&mut self, faults: &Faults) {
        if self.rng.once_in(faults.partition) {
            self.stats.partitions += 1;
            match self.rng.below(4) {
                0 => self.bridge(),
                1 if faults.relays => self.separate(),
                _ => self.partition(),
            }
        }
        if self.rng.once_in(faults.partition / 2) {
            self.heal();
        }
        if self.rng.once_in(faults.slow_link) {
            self.network.end_slowness();
            let (from, to) = (self.rng.pick(&self.alive), self.rng.pick(&self.alive));
            if let (Some(from), Some(to)) = (from.copied(), to.copied()) {
                let by_ms = self.rng.below(2 * ELECTION_TIMEOUT_MS);
                self.network.slow_down(from, to, by_ms);
                if self.rng.once_in(2) {
                    self.network.slow_down(to, from, by_ms);
                }
            }
        }
    }

    fn strike_clocks(&mut self, faults: &Faults) {
        if self.rng.once_in(faults.pause)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
        {
            self.stats.pauses += 1;
            let longest = [30, 150, 1_000][self.rng.below(3) as usize];
            self.processes[pid].paused_until_ms = self.now + 10 + self.rng.below(longest);
            self.processes[pid].is_busy = false;
        }
        if self.rng.once_in(faults.busy)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
        {
            let for_ms = 10 + self.rng.below(6 * ELECTION_TIMEOUT_MS);
            if self.processes[pid].paused_until_ms <= self.now {
                self.occupy(pid, for_ms);
            }
        }
        if self.rng.once_in(faults.clock_jump)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
        {
            self.stats.clock_jumps += 1;
            let jump_ms = self.rng.below(20_000) as i64 - 10_000;
            self.processes[pid].clock.skew_ms += jump_ms;
        }
    }

    /// Keeps a process busy with a long command.
    pub fn occupy(&mut self, pid: Pid, for_ms: Millis) {
        self.stats.occupied += 1;
        self.processes[pid].paused_until_ms = self.now + for_ms;
        self.processes[pid].is_busy = true;
    }

    fn strike_leadership(&mut self, faults: &Faults) {
        if self.rng.once_in(faults.transfer) {
            for pid in self.alive.clone() {
                let target = self.rng.pick(&self.alive).map(|pid| self.processes[*pid].id);
                let target = target.filter(|_| self.rng.once_in(2));
                if !self.processes[pid].is_busy && self.processes[pid].raft.transfer(target) {
                    self.stats.transfers += 1;
                }
            }
        }
        if self.rng.once_in(faults.campaign)
            && let Some(pid) = self.rng.pick(&self.alive).copied()
            && !self.processes[pid].is_busy
        {
            self.processes[pid].raft.campaign();
        }
    }

    /// Cuts some members off from the others, in both directions or in one.
    fn partition(&mut self) {
        let one_way = self.rng.once_in(3);
        let reported = self.rng.once_in(2);
        let side: Vec<bool> = self.alive.iter().map(|_| self.rng.once_in(2)).collect();
        self.cut_where(reported && !one_way, |a, b| side[a] != side[b] && (!one_way || side[a]));
    }

    /// Cuts two sides off from each other, except for one member that reaches all others.
    fn bridge(&mut self) {
        let bridge = self.rng.below(self.alive.len() as u64) as usize;
        let side: Vec<bool> = self.alive.iter().map(|_| self.rng.once_in(2)).collect();
        self.cut_where(false, |a, b| a != bridge && b != bridge && side[a] != side[b]);
    }

    /// Cuts only two members off from each other.
    fn separate(&mut self) {
        let (one, other) = (self.rng.pick(&self.alive), self.rng.pick(&self.alive));
        if let (Some(one), Some(other)) = (one.copied(), other.copied()) {
            self.separate_these(one, other);
        }
    }

    pub fn separate_these(&mut self, one: Pid, other: Pid) {
        let is_one = |pid| pid == one || pid == other;
        let alive = self.alive.clone();
        self.cut_where(true, |a, b| is_one(alive[a]) && is_one(alive[b]));
    }

    /// A process that can relay a frame to `to`, if there is one.
    pub fn relay(&mut self, from: Pid, to: Pid) -> Option<Pid> {
        let reaches = |a, b| !self.network.is_cut(a, b) && !self.network.is_cut(b, a);
        let is_relay = |pid: &Pid| {
            let process = &self.processes[*pid];
            ![from, to].contains(pid)
                && process.lineage == self.processes[from].lineage
                && process.paused_until_ms <= self.now
                && reaches(from, *pid)
                && reaches(*pid, to)
        };
        let relays: Vec<Pid> = self.alive.iter().copied().filter(is_relay).collect();
        self.rng.pick(&relays).copied()
    }

    fn cut_where(&mut self, reported: bool, is_cut: impl Fn(usize, usize) -> bool) {
        for a in 0..self.alive.len() {
            for b in 0..self.alive.len() {
                if a == b || !is_cut(a, b) {
                    continue;
                }
                let (from, to) = (self.alive[a], self.alive[b]);
                self.network.cut(from, to);
                if reported {
                    let at_ms = self.now + self.rng.below(5);
                    let peer = self.processes[to].id;
                    self.network.schedule(at_ms, Event::Unreachable { at: from, peer });
                }
            }
        }
    }

    /// Cuts these processes off from all others in both directions, without notifying anyone.
    pub fn isolate(&mut self, minority: &[Pid]) {
        for a in self.alive.clone() {
            for b in self.alive.clone() {
                if minority.contains(&a) != minority.contains(&b) {
                    self.network.cut(a, b);
                }
            }
        }
    }

    pub fn heal(&mut self) {
        for (from, to) in self.network.heal() {
            if self.rng.once_in(2) {
                let at_ms = self.now + self.rng.below(5);
                self.connect(at_ms, from, to);
                self.connect(at_ms, to, from);
            }
        }
    }

    fn connect(&mut self, at_ms: Millis, at: Pid, to: Pid) {
        let (here, there) = (&self.processes[at], &self.processes[to]);
        if here.lineage == there.lineage {
            let peer = there.id;
            self.network.schedule(at_ms, Event::Connected { at, peer });
        }
    }

    /// Whether a leader knows of a member that is joining.
    fn is_changing(&self) -> bool {
        let mut leaders = self.living().filter(|process| process.raft.view().is_leader);
        !self.newcomers.is_empty() || leaders.any(|process| process.raft.is_changing())
    }

    /// Kills one of the processes that matter most to a membership change.
    fn crash_in_change(&mut self) {
        let newest = |process: &&Process<C, M>| process.id;
        let victim: Option<MemberId> = match self.rng.below(4) {
            0 => {
                let leaders = self.living().filter(|process| process.raft.view().is_leader);
                leaders.last().map(|process| process.id)
            }
            1 => self.living().max_by_key(newest).map(|process| process.id),
            2 => self.rng.pick(&self.alive).map(|pid| self.processes[*pid].id),
            _ => {
                // It may have been admitted without knowing it yet.
                let at = self.rng.below(self.newcomers.len() as u64) as usize;
                if let Some(newcomer) = self.newcomers.get(at) {
                    let node_index = newcomer.node_index;
                    self.newcomers.remove(at);
                    self.start_process(node_index);
                }
                None
            }
        };
        let is_victim = |pid: &&Pid| Some(self.processes[**pid].id) == victim;
        if let Some(pid) = self.alive.iter().find(is_victim).copied() {
            self.kill_if_quorum_stays(pid);
        }
    }

    /// Stops all faults: heals the network, resumes paused processes, and stops those that ask for
    /// a node name that is in use.
    pub fn calm(&mut self) {
        self.faults = Faults { delay_ms: 2, chunk_ms: 2, ..Faults::default() };
        self.is_calm = true;
        self.network.heal();
        self.network.end_slowness();
        for pid in &self.alive {
            self.processes[*pid].paused_until_ms = self.now;
        }
        self.dismiss_rivals();
        for a in self.alive.clone() {
            for b in self.alive.clone() {
                if a != b {
                    self.connect(self.now + 1, a, b);
                }
            }
        }
    }

    /// What an operator does after the faults have stopped.
    fn repair(&mut self) {
        if !self.now.is_multiple_of(10) {
            return;
        }
        self.remove_dead_rivals();
        if self.lineages.len() > 1 || self.is_listed {
            if C::SUPPORTS.recovery && !self.living().any(|it| it.raft.view().is_leader) {
                self.recover();
                self.restart_unrecoverable();
            }
            if self.living().any(|it| it.raft.view().is_leader) {
                self.restart_the_others();
            }
        }
    }
}
