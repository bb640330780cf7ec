//! Injects seeded random faults under load, one or two at a time, and undoes each after a while.
//! The only constraint is that at most a minority of nodes is dead, since more would lose the data.

use std::time::Duration;

use super::fleet::{Fleet, Life};
use super::proxy::Passage;
use super::workload::{ANSWER_TIME, Window};
use crate::random::Random;
use crate::wait;

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    Leader,
    Follower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, and a fresh process in the same place.
    Kill(Who),
    /// Kills as many nodes at once as the cluster tolerates.
    KillMinority,
    /// SIGTERM and a fresh process: a planned replacement.
    Swap(Who),
    /// SIGSTOP, and SIGCONT later.
    Pause(Who),
    PauseMajority,
    /// One node is cut off from all others.
    Isolate(Who),
    /// The leader is isolated and slow to notice, as if its clock had nearly stopped. It acts as
    /// leader long after the others have elected a new one.
    Stubborn,
    /// A minority and a majority cannot reach each other.
    Halves,
    /// A node can receive, but not send.
    Mute(Who),
    /// A node can send, but not receive.
    Deaf(Who),
    /// Two groups with only one node that reaches both; or a ring, in which each node reaches two
    /// others, and so each has a different majority.
    Bridge,
    /// A leader that is cut off is told to remove all others.
    Island,
    /// A node dies while another is cut off.
    KillBehindPartition,
    /// A follower is removed, and comes back as a new member.
    Remove,
    Transfer,
    /// Logs are compacted on every node again and again, while one node is cut off and falls
    /// behind.
    Storm,
    /// Wall clocks go back and forth, by seconds up to an hour.
    Clocks,
    /// Every byte is delayed.
    SlowNetwork,
    /// The links of one follower are slow in one direction.
    Lag,
    /// Every node in turn is stopped cleanly and replaced.
    RollingRestart,
    /// Nodes turn read leases off and on while a follower lags. All end with leases on.
    ToggleLeases,
    /// A node is cut off, and a second fault comes on top.
    Compound,
}

/// First faults for [`Fault::Compound`], which cut a node off.
const CUTS: [Fault; 7] = [
    Fault::Stubborn,
    Fault::Isolate(Who::Leader),
    Fault::Isolate(Who::Follower),
    Fault::Halves,
    Fault::Mute(Who::Leader),
    Fault::Deaf(Who::Leader),
    Fault::Bridge,
];

/// Second faults for [`Fault::Compound`]. They kill no more nodes than the cluster tolerates.
const BESIDES: [Fault; 7] = [
    Fault::Kill(Who::Leader),
    Fault::Kill(Who::Follower),
    Fault::Pause(Who::Leader),
    Fault::Pause(Who::Follower),
    Fault::Transfer,
    Fault::Storm,
    Fault::Clocks,
];

/// The server's default.
const ELECTION_MS: u64 = 400;

/// Election timeout for [`Fault::Stubborn`], longer than the fault lasts. It also determines how
/// long the next leader waits for read leases.
const STUBBORN_MS: u64 = 5_000;

/// The faults for clusters with default settings, ordered so that any short stretch has variety.
pub const FAULTS: [Fault; 24] = [
    Fault::Isolate(Who::Leader),
    Fault::Kill(Who::Leader),
    Fault::Pause(Who::Leader),
    Fault::Storm,
    Fault::Transfer,
    Fault::Bridge,
    Fault::Stubborn,
    Fault::KillMinority,
    Fault::Clocks,
    Fault::Mute(Who::Leader),
    Fault::Swap(Who::Leader),
    Fault::Halves,
    Fault::Compound,
    Fault::Kill(Who::Follower),
    Fault::Island,
    Fault::PauseMajority,
    Fault::Deaf(Who::Leader),
    Fault::Compound,
    Fault::KillBehindPartition,
    Fault::SlowNetwork,
    Fault::Remove,
    Fault::Compound,
    Fault::Isolate(Who::Follower),
    Fault::Pause(Who::Follower),
];

/// The faults that a history goes through, in a cycle.
pub struct Plan<'a> {
    pub faults: &'a [Fault],
    /// Position of the next fault. It keeps counting when the cycle repeats.
    pub next: usize,
}

pub struct Nemesis<'a> {
    pub fleet: &'a mut Fleet,
    pub window: &'a Window<'a>,
    pub random: Random,
}

impl Nemesis<'_> {
    /// Runs the next fault, from its start until the cluster has settled.
    pub fn strike(&mut self, plan: &mut Plan<'_>) {
        let fault = plan.faults[plan.next % plan.faults.len()];
        plan.next += 1;
        println!("history: {fault:?}");
        let leader = self.fleet.leader();
        if self.random.below(2) == 0 {
            self.quieten(leader);
        }
        self.begin(fault, leader);
        self.hold();
        // Sometimes request a leadership transfer during the fault.
        if self.random.below(4) == 0 {
            self.transfer();
        }
        // Sometimes heal only the network for a while.
        self.fleet.network.heal();
        if self.random.below(3) == 0 {
            self.hold();
        }
        self.reset_election_timeouts();
        self.fleet.settle();
        // Again for the nodes that were paused and missed it.
        self.reset_election_timeouts();
        for node in self.fleet.all() {
            self.fleet.set_clock(node, 0);
            self.window.set_quiet(node, false);
        }
    }

    fn reset_election_timeouts(&self) {
        for node in self.fleet.all() {
            self.set_election_timeout(node, ELECTION_MS);
        }
    }

    /// Makes the clients of `node` read-only. All other writers pause until it has applied their
    /// writes, because an unapplied entry can keep it from using its read lease.
    fn quieten(&mut self, node: usize) {
        let mut writing = self.fleet.all();
        writing.retain(|other| !self.window.set_quiet(*other, true) && *other != node);
        wait::rest(ANSWER_TIME);
        for other in writing {
            self.window.set_quiet(other, false);
        }
    }

    fn begin(&mut self, fault: Fault, leader: usize) {
        let rest = self.fleet.others(&[leader]);
        match fault {
            Fault::Kill(who) => {
                let victim = self.victim(who, leader);
                self.fleet.kill(victim);
                self.hold();
                self.fleet.restart(victim);
            }
            Fault::KillMinority => self.kill_minority(),
            Fault::Swap(who) => {
                let victim = self.victim(who, leader);
                self.fleet.terminate(victim);
                self.fleet.restart(victim);
            }
            Fault::Pause(who) => {
                let victim = self.reading_victim(who, leader);
                self.fleet.pause(victim);
            }
            Fault::PauseMajority => self.pause_majority(leader),
            Fault::Isolate(_)
            | Fault::Stubborn
            | Fault::Halves
            | Fault::Mute(_)
            | Fault::Deaf(_)
            | Fault::Bridge => self.cut_off(fault, leader),
            Fault::Island => self.island(leader, &rest),
            Fault::KillBehindPartition => self.kill_behind_partition(leader),
            Fault::Remove => self.remove(leader, &rest),
            Fault::Transfer => self.transfer(),
            Fault::Storm => self.storm(leader),
            Fault::Clocks => self.move_clocks(),
            Fault::Compound => {
                let cut = self.random.pick(&CUTS);
                self.begin(cut, leader);
                self.hold();
                let beside = self.random.pick(&BESIDES);
                println!("history: {beside:?} beside {cut:?}");
                // The leader may have changed, or there may be none.
                let leader = self.fleet.try_leader().unwrap_or(leader);
                self.begin(beside, leader);
            }
            Fault::SlowNetwork => {
                let slow = Passage::Slow(Duration::from_millis(5 + self.random.below(40) as u64));
                let all = self.fleet.all();
                self.fleet.network.set(&all, &all, slow);
            }
            Fault::Lag => self.lag(leader),
            Fault::RollingRestart => self.rolling_restart(),
            Fault::ToggleLeases => self.toggle_leases(leader),
        }
    }

    fn cut_off(&mut self, fault: Fault, leader: usize) {
        let rest = self.fleet.others(&[leader]);
        match fault {
            Fault::Isolate(who) => {
                let victim = self.reading_victim(who, leader);
                self.cut(&[victim], &self.fleet.others(&[victim]));
            }
            Fault::Stubborn => {
                self.set_election_timeout(leader, STUBBORN_MS);
                self.quieten(leader);
                self.cut(&[leader], &rest);
                // Leave time for an election, and for clients to make progress.
                self.hold();
            }
            Fault::Halves => {
                let minority = self.some((self.fleet.len() - 1) / 2);
                self.cut(&minority, &self.fleet.others(&minority));
            }
            Fault::Mute(who) => {
                let (victim, way) = (self.reading_victim(who, leader), self.one_way());
                self.fleet.network.set(&[victim], &self.fleet.all(), way);
            }
            Fault::Deaf(who) => {
                let (victim, way) = (self.reading_victim(who, leader), self.one_way());
                self.fleet.network.set(&self.fleet.all(), &[victim], way);
            }
            Fault::Bridge if self.fleet.len() > 3 && self.random.below(2) == 0 => self.ring(),
            Fault::Bridge => {
                let bridge = self.random.below(self.fleet.len());
                let around = self.fleet.others(&[bridge]);
                let (some, others) = around.split_at(around.len() / 2);
                self.cut(some, others);
            }
            other => unreachable!("{other:?} cuts nobody off"),
        }
    }

    fn set_election_timeout(&self, node: usize, ms: u64) {
        if self.fleet.lives[node] == Life::Running {
            self.fleet.ask(node, &format!("CONFIG SET raft.election-timeout {ms}"));
        }
    }

    /// Waits long enough for most elections.
    fn hold(&mut self) {
        wait::rest(Duration::from_millis(200 + self.random.below(1400) as u64));
    }

    fn victim(&mut self, who: Who, leader: usize) -> usize {
        match who {
            Who::Leader => leader,
            Who::Follower => {
                let others = self.fleet.others(&[leader]);
                self.random.pick(&others)
            }
        }
    }

    /// A victim whose clients often only read, since a read that queues behind a write cannot be
    /// stale. [`Nemesis::strike`] has already made that choice for the leader.
    fn reading_victim(&mut self, who: Who, leader: usize) -> usize {
        let victim = self.victim(who, leader);
        if who == Who::Follower && self.random.below(4) > 0 {
            self.quieten(victim);
        }
        victim
    }

    /// `count` neighbouring nodes.
    fn some(&mut self, count: usize) -> Vec<usize> {
        let first = self.random.below(self.fleet.len());
        (first..first + count).map(|node| node % self.fleet.len()).collect()
    }

    fn cut(&mut self, some: &[usize], others: &[usize]) {
        let way = self.random.pick(&[Passage::Stalled, Passage::Lost, Passage::Refused]);
        println!("history: {some:?} and {others:?} are apart, {way:?}");
        self.fleet.network.set_between(some, others, way);
    }

    fn ring(&mut self) {
        let count = self.fleet.len();
        for node in 0..count {
            let (next, previous) = ((node + 1) % count, (node + count - 1) % count);
            self.cut(&[node], &self.fleet.others(&[node, next, previous]));
        }
    }

    /// A [`Passage`] that can block one direction only. `Refused` cannot, since it closes the
    /// connection.
    fn one_way(&mut self) -> Passage {
        self.random.pick(&[Passage::Stalled, Passage::Lost])
    }

    fn lag(&mut self, leader: usize) {
        let victim = self.reading_victim(Who::Follower, leader);
        let slow = Passage::Slow(Duration::from_millis(10 + self.random.below(50) as u64));
        let (network, all) = (&self.fleet.network, self.fleet.all());
        match self.random.below(4) {
            0 => network.set(&[victim], &all, slow),
            _ => network.set(&all, &[victim], slow),
        }
    }

    fn rolling_restart(&mut self) {
        for node in self.fleet.all() {
            self.fleet.terminate(node);
            self.fleet.settle();
        }
    }

    fn toggle_leases(&mut self, leader: usize) {
        self.lag(leader);
        for _ in 0..20 {
            let node = self.random.below(self.fleet.len());
            let mode = self.random.pick(&["yes", "no", "auto"]);
            self.fleet.configure(node, "raft.read-leases", mode);
            wait::rest(Duration::from_millis(self.random.below(150) as u64));
        }
        for node in self.fleet.all() {
            self.fleet.configure(node, "raft.read-leases", "yes");
        }
    }

    fn kill_minority(&mut self) {
        let victims = self.some((self.fleet.len() - 1) / 2);
        victims.iter().for_each(|victim| self.fleet.kill(*victim));
        self.hold();
        victims.iter().for_each(|victim| self.fleet.restart(*victim));
    }

    fn pause_majority(&mut self, leader: usize) {
        let mut victims = self.fleet.others(&[leader]);
        victims.truncate(self.fleet.len() / 2);
        victims.push(leader);
        victims.iter().for_each(|victim| self.fleet.pause(*victim));
        self.hold();
        // They resume one after the other, the former leader last.
        for victim in victims {
            self.fleet.resume(victim);
            wait::rest(Duration::from_millis(self.random.below(300) as u64));
        }
    }

    /// None of the removals may take effect, since the other nodes have not agreed to them.
    fn island(&mut self, leader: usize, rest: &[usize]) {
        let ids: Vec<String> = rest
            .iter()
            .filter_map(|node| Some(self.fleet.info(*node)?.get("node_id").to_owned()))
            .collect();
        self.cut(&[leader], rest);
        for id in ids {
            let reply = self.fleet.ask(leader, &format!("RAFT.NODE REMOVE {id}"));
            println!("history: the removal of {id} was answered {reply:?}");
        }
    }

    fn kill_behind_partition(&mut self, leader: usize) {
        let victim = self.victim(Who::Follower, leader);
        let apart = match self.random.below(2) {
            0 => leader,
            _ => self.fleet.others(&[leader, victim])[0],
        };
        self.cut(&[apart], &self.fleet.others(&[apart]));
        self.hold();
        self.fleet.kill(victim);
        self.hold();
        self.fleet.restart(victim);
    }

    fn remove(&mut self, leader: usize, rest: &[usize]) {
        let victim = self.random.pick(rest);
        let Some(info) = self.fleet.info(victim) else { return };
        let command = format!("RAFT.NODE REMOVE {}", info.get("node_id"));
        let reply = self.fleet.ask(leader, &command);
        println!("history: the removal of node {victim} was answered {reply:?}");
        self.hold();
        self.fleet.kill(victim);
        self.fleet.restart(victim);
    }

    /// Asks the leader to transfer leadership. Other faults may make this fail.
    fn transfer(&mut self) {
        let Some(leader) = self.fleet.try_leader() else { return };
        let reply = self.fleet.ask(leader, "RAFT.TRANSFER_LEADER");
        println!("history: the transfer of leadership was answered {reply:?}");
    }

    fn storm(&mut self, leader: usize) {
        let behind = self.victim(Who::Follower, leader);
        self.cut(&[behind], &self.fleet.others(&[behind]));
        for _ in 0..8 {
            for node in self.fleet.others(&[behind]) {
                self.fleet.ask(node, "RAFT.DEBUG COMPACT");
            }
            wait::rest(Duration::from_millis(100));
        }
        // The node needs a snapshot now, and the logs are still compacted while it receives it.
        self.fleet.network.heal();
        for _ in 0..8 {
            for node in self.fleet.all() {
                self.fleet.ask(node, "RAFT.DEBUG COMPACT");
            }
            wait::rest(Duration::from_millis(30));
        }
    }

    fn move_clocks(&mut self) {
        for _ in 0..6 {
            for node in self.fleet.all() {
                let seconds = self.random.pick(&[-3600, -60, -5, -1, 0, 1, 5, 60, 3600]);
                if self.fleet.lives[node] == Life::Running {
                    self.fleet.set_clock(node, seconds);
                }
            }
            wait::rest(Duration::from_millis(150));
        }
        self.transfer();
    }
}
