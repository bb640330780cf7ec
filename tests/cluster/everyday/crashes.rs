//! Faults in a minority of the nodes, also while one is being replaced. They happen under a
//! [`Load`], so the clients of the other nodes must see no error.

use std::time::Duration;

use super::fleet::{End, rest, say};
use super::load::Load;
use super::operations::Operator;
use crate::process::unique_name;
use crate::wait::{self, LONG};

/// Too short to break a node's connections, but long enough for an election.
const PAUSE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Restart(End),
    Pause,
}

const KILL: Fault = Fault::Restart(End::Kill);

#[derive(Clone, Copy, Debug)]
pub enum Crash {
    Leader(Fault),
    Follower(Fault),
    /// As many nodes as the cluster tolerates are killed at once.
    Minority,
    /// A node fails again before it is admitted, during its snapshot, or during its promotion.
    Twice(Fault),
    /// The leader is killed while another node rejoins. Where that would end the majority, it only
    /// transfers leadership.
    LeaderDuringJoin,
}

pub const CRASHES: [Crash; 10] = [
    Crash::Leader(KILL),
    Crash::Twice(KILL),
    Crash::Minority,
    Crash::LeaderDuringJoin,
    Crash::Twice(Fault::Pause),
    Crash::Leader(Fault::Pause),
    Crash::Leader(Fault::Restart(End::Terminate)),
    Crash::Follower(Fault::Restart(End::Terminate)),
    Crash::Follower(Fault::Pause),
    Crash::Follower(KILL),
];

impl Operator<'_, '_> {
    /// Lets the cluster settle after each of the crashes.
    pub fn crash(&mut self, crashes: impl IntoIterator<Item = Crash>) {
        self.settle();
        let load = Load::new(&unique_name("load"), self.fleet.ports());
        let accounts = load.run_all(|| {
            load.wait_for_answers();
            for crash in crashes {
                say(&format!("# {crash:?}"));
                self.inject_crash(&load, crash);
                self.watch.settle(self.fleet);
                load.settle();
                load.wait_for_answers();
            }
        });
        load.verify(&accounts);
    }

    fn inject_crash(&mut self, load: &Load, crash: Crash) {
        let (count, leader) = (self.fleet.len(), load.leader());
        let (follower, any) = (self.other_than(leader), self.any());
        match crash {
            Crash::Leader(fault) => self.inject(load, &[leader], fault),
            Crash::Follower(fault) => self.inject(load, &[follower], fault),
            Crash::Minority => self.inject(load, &self.fleet.minority_from(any), KILL),
            Crash::Twice(again) => {
                self.inject(load, &[any], KILL);
                if self.random.below(3) > 0 {
                    self.wait_until_admitted(any);
                }
                rest(Duration::from_millis(self.random.below(60) as u64));
                self.inject(load, &[any], again);
            }
            Crash::LeaderDuringJoin => {
                self.inject(load, &[follower], KILL);
                self.wait_until_admitted(follower);
                rest(Duration::from_millis(self.random.below(30) as u64));
                let leader = load.leader();
                if count < 5 || leader == follower {
                    // The join may make this fail.
                    self.fleet.machines[leader].ask("RAFT.TRANSFER_LEADER");
                } else {
                    self.inject(load, &[leader], KILL);
                }
            }
        }
    }

    fn inject(&mut self, load: &Load, victims: &[usize], fault: Fault) {
        let (machines, victims) = (&mut self.fleet.machines, || victims.iter().copied());
        match fault {
            Fault::Restart(end) => {
                victims().for_each(|it| load.hosts[it].disturb());
                victims().for_each(|it| machines[it].ask_to_end(end));
                victims().for_each(|it| machines[it].wait_for_end(end));
                victims().for_each(|it| self.rejoin(it));
            }
            Fault::Pause => {
                victims().for_each(|it| load.hosts[it].strain());
                victims().for_each(|it| machines[it].pause());
                rest(PAUSE);
                victims().for_each(|it| machines[it].resume());
            }
        }
    }

    /// Starts a node that joins through all others, and keeps its usual command line for later.
    fn rejoin(&mut self, position: usize) {
        let line = self.join_line(position);
        let machine = &mut self.fleet.machines[position];
        let usual = std::mem::replace(&mut machine.node.options, line);
        machine.start();
        machine.node.options = usual;
    }

    fn wait_until_admitted(&self, position: usize) {
        wait::until_true("a restarted node is admitted", LONG, || {
            let info = self.fleet.machines[position].info();
            info.is_some_and(|it| it.get("node_id").parse::<u64>().is_ok_and(|id| id > 0))
        });
    }
}
