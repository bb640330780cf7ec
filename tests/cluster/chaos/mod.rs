//! Under load, a random minority of nodes is killed, stopped or paused, and restarted with the same
//! command line. No acknowledged write is lost, nothing runs twice, and clients of live nodes see
//! no errors.
//!
//! `MAYFLY_CHAOS_KILLS=100 cargo test --test cluster chaos -- --nocapture` does 100 kills on three
//! nodes and 50 on five, half in each layout, and prints each one. The default is a fifth of that.
//! `MAYFLY_CHAOS_SEED` selects the faults and their targets; timing depends on the machine.

mod load;
pub mod random;
mod respawn;
pub mod swarm;

use std::time::Duration;

use crate::client::{Client, Value};
use crate::cluster::{Layout, on_both_layouts};
use crate::permit;
use crate::process::variable;
use crate::wait;
use load::{Account, Load};
use random::Random;
use swarm::{Blow, Swarm};

on_both_layouts!(
    three_nodes_lose_nothing_to_random_kills,
    five_nodes_lose_nothing_to_random_kills_two_at_once_among_them,
);

/// A log far smaller than the data, which is compacted every second or two, and enough time for an
/// election on a busy machine.
const OPTIONS: &str = "--raft.log-max-cache-size 1mb --raft.append-req-max-size 256kb \
                       --no-leader-timeout 20s";

fn three_nodes_lose_nothing_to_random_kills(layout: Layout) {
    run(3, layout, variable::<usize>("MAYFLY_CHAOS_KILLS").unwrap_or(20).div_ceil(2));
}

fn five_nodes_lose_nothing_to_random_kills_two_at_once_among_them(layout: Layout) {
    run(5, layout, variable::<usize>("MAYFLY_CHAOS_KILLS").unwrap_or(20).div_ceil(4));
}

fn run(count: u16, layout: Layout, kills: usize) {
    let _permit = permit::heavy();
    let seed = variable::<usize>("MAYFLY_CHAOS_SEED").unwrap_or(1) as u64;
    println!("chaos: MAYFLY_CHAOS_SEED={seed} MAYFLY_CHAOS_KILLS={kills} {count} {layout:?}");
    let mut swarm = Swarm::start(count, layout, OPTIONS);
    prefill(swarm.cluster.ports()[0]);
    let load = Load::new("run", swarm.cluster.ports());
    let accounts = load.run_all(|| {
        let mut chaos =
            Chaos { swarm: &mut swarm, load: &load, random: Random::new(seed), done: 0 };
        chaos.run(kills);
    });
    swarm::settle(&load);
    check(&load, &accounts);
    swarm.stop();
}

/// Checks that every node has the data that the clients' replies imply, and that all nodes have the
/// same.
fn check(load: &Load, accounts: &[Account]) {
    let (counted, keys) = (load::counted(accounts), load::keys(accounts));
    println!("chaos: {counted} increments and {keys} keys are looked for on every node");
    let ports: Vec<u16> = load.hosts.iter().map(|host| host.port).collect();
    for port in &ports {
        load.verify(accounts, *port);
        check_prefill(*port);
    }
    crate::cluster::check_digests(&ports);
}

const PREFILLED: usize = 20_000;

/// Writes many keys that no client touches again: if they are wrong at the end, a snapshot is at
/// fault.
fn prefill(port: u16) {
    let set = |number: usize| format!("SET {} {:.<100}", prefilled(number), number);
    let mut client = Client::connect(port);
    for first in (0..PREFILLED).step_by(1000) {
        let commands: Vec<String> = (first..first + 1000).map(set).collect();
        assert!(client.pipeline(&commands).unwrap().iter().all(|reply| *reply == Value::ok()));
    }
}

fn prefilled(number: usize) -> String {
    format!("prefilled:{number}")
}

fn check_prefill(port: u16) {
    let mut client = Client::connect(port);
    for first in (0..PREFILLED).step_by(1000) {
        let numbers = first..first + 1000;
        let commands: Vec<String> =
            numbers.clone().map(|number| format!("GET {}", prefilled(number))).collect();
        for (number, reply) in numbers.zip(client.pipeline(&commands).unwrap()) {
            assert_eq!(reply, Value::bulk(&format!("{number:.<100}")), "{number} at {port}");
        }
    }
}

struct Chaos<'a> {
    swarm: &'a mut Swarm,
    load: &'a Load,
    random: Random,
    done: usize,
}

/// One chaos step, after which the cluster settles again.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A fault on a random node.
    Any,
    Leader(Blow),
    Follower(Blow),
    /// Simultaneous faults on as many nodes as the cluster tolerates.
    Minority,
    /// A node dies again soon after starting, while it loads or replaces its predecessor.
    Twice,
    /// A node is paused while it rejoins.
    Stall,
    /// The leader fails while another node rejoins.
    LeaderDuringSwap,
}

/// These steps run first, so that even a short run covers them. Later steps are random.
const FIRST: [Step; 9] = [
    Step::Leader(Blow::Kill),
    Step::Twice,
    Step::Minority,
    Step::LeaderDuringSwap,
    Step::Leader(Blow::StandStill),
    Step::Leader(Blow::Terminate),
    Step::Stall,
    Step::Follower(Blow::Terminate),
    Step::Follower(Blow::Kill),
];

const LATER: [Step; 7] = [
    Step::Any,
    Step::Any,
    Step::Leader(Blow::Kill),
    Step::Minority,
    Step::Twice,
    Step::Stall,
    Step::LeaderDuringSwap,
];

impl Chaos<'_> {
    fn run(&mut self, kills: usize) {
        swarm::settle(self.load);
        let all: Vec<usize> = (0..self.swarm.cluster.len()).collect();
        let mut first = FIRST.into_iter();
        while self.done < kills {
            let step = first.next().unwrap_or_else(|| self.random.pick(&LATER));
            println!("chaos: {} of {kills} done, next: {step:?}", self.done);
            self.step(step);
            swarm::settle(self.load);
            self.load.wait_for_answers(&all, 5);
        }
    }

    fn step(&mut self, step: Step) {
        let leader = self.swarm.cluster.leader();
        match step {
            Step::Any => {
                let victim = self.random.below(self.swarm.cluster.len());
                let blow = self.any_blow();
                self.strike_and_restart(victim, blow);
            }
            Step::Leader(blow) => self.strike_and_restart(leader, blow),
            Step::Follower(blow) => {
                let victim = self.other_than(leader);
                self.strike_and_restart(victim, blow);
            }
            Step::Minority => self.strike_minority(),
            Step::Twice => self.strike_twice(Blow::Kill),
            Step::Stall => self.strike_twice(Blow::StandStill),
            Step::LeaderDuringSwap => self.strike_leader_during_swap(leader),
        }
    }

    fn any_blow(&mut self) -> Blow {
        self.random.pick(&[Blow::Kill, Blow::Kill, Blow::Kill, Blow::Terminate, Blow::StandStill])
    }

    fn other_than(&mut self, node: usize) -> usize {
        (node + 1 + self.random.below(self.swarm.cluster.len() - 1)) % self.swarm.cluster.len()
    }

    fn strike(&mut self, victim: usize, blow: Blow) {
        self.swarm.strike(self.load, victim, blow);
        self.done += 1;
    }

    fn strike_and_restart(&mut self, victim: usize, blow: Blow) {
        self.strike(victim, blow);
        if blow != Blow::StandStill {
            self.swarm.restart(victim);
        }
    }

    fn strike_minority(&mut self) {
        let minority = (self.swarm.cluster.len() - 1) / 2;
        let first = self.random.below(self.swarm.cluster.len());
        let victims: Vec<usize> =
            (first..first + minority).map(|victim| victim % self.swarm.cluster.len()).collect();
        for victim in &victims {
            self.strike(*victim, Blow::Kill);
        }
        victims.into_iter().for_each(|victim| self.swarm.restart(victim));
    }

    fn strike_twice(&mut self, again: Blow) {
        let victim = self.random.below(self.swarm.cluster.len());
        self.strike_and_restart(victim, Blow::Kill);
        // The next fault hits before the node is admitted, during its snapshot, or during its
        // promotion.
        if self.random.below(3) > 0 {
            self.swarm.wait_until_admitted(self.load, victim);
        }
        wait::rest(Duration::from_millis(self.random.below(60) as u64));
        self.strike_and_restart(victim, again);
    }

    /// This takes two nodes down at once, so in a three-node cluster the leader only transfers
    /// leadership.
    fn strike_leader_during_swap(&mut self, leader: usize) {
        let victim = self.other_than(leader);
        self.strike_and_restart(victim, Blow::Kill);
        self.swarm.wait_until_admitted(self.load, victim);
        wait::rest(Duration::from_millis(self.random.below(30) as u64));
        let leader = self.swarm.cluster.leader();
        if self.swarm.cluster.len() < 5 || leader == victim {
            self.swarm.move_leadership(leader);
        } else {
            self.strike_and_restart(leader, Blow::Kill);
        }
    }
}
