//! The operations, as an operator would type them. Those that the manual calls safe at any time run
//! back to back; before the others, the operator waits as the manual says.

use std::time::Duration;

use super::crashes::CRASHES;
use super::fleet::{End, Fleet, rest, say};
use super::settled::Watch;
use super::{Style, options};
use crate::client::{Client, Value};
use crate::process::PEER_PORT_OFFSET;
use crate::random::Random;
use crate::wait::{self, LONG};

/// The bounds between which a cluster grows and shrinks.
const NODES_MIN: usize = 3;
pub const NODES_MAX: usize = 5;

pub struct Operator<'a, 'b> {
    pub fleet: &'a mut Fleet,
    style: Style,
    pub random: &'a mut Random,
    pub watch: &'a mut Watch<'b>,
    /// Whether the cluster has settled since the last operation.
    is_settled: bool,
}

/// The operations to choose from. The frequent ones are listed several times.
const OPERATIONS: [Operation; 22] = [
    Operation::Restart,
    Operation::Restart,
    Operation::Restart,
    Operation::Restart,
    Operation::Restart,
    Operation::Restart,
    Operation::StopTwo,
    Operation::KillMinority,
    Operation::Crash,
    Operation::Crash,
    Operation::Scale,
    Operation::Scale,
    Operation::Scale,
    Operation::Clock,
    Operation::Clock,
    Operation::Pause,
    Operation::Pause,
    Operation::RestartDuringPause,
    Operation::Transfer,
    Operation::RemoveLiving,
    Operation::FoundAgain,
    Operation::WrongPort,
];

#[derive(Clone, Copy, Debug)]
enum Operation {
    Restart,
    /// Two nodes stop, one after the other, and come back in any order.
    StopTwo,
    KillMinority,
    Crash,
    /// The cluster grows from three nodes to five or shrinks back, by one or two at a time.
    Scale,
    Clock,
    /// Any number of machines are suspended at once.
    Pause,
    RestartDuringPause,
    Transfer,
    RemoveLiving,
    /// A node is told to bootstrap again, and a second process tries to bootstrap on its port.
    FoundAgain,
    WrongPort,
}

/// The command line that a node restarts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Return {
    SameLine,
    Elsewhere,
    /// Operator mistakes: restarting with the bootstrap command line, or (`Bare`) with no cluster
    /// options.
    Founding,
    Bare,
}

impl<'a, 'b> Operator<'a, 'b> {
    pub fn new(
        fleet: &'a mut Fleet,
        style: Style,
        random: &'a mut Random,
        watch: &'a mut Watch<'b>,
    ) -> Self {
        Self { fleet, style, random, watch, is_settled: false }
    }

    pub fn settle(&mut self) {
        if !self.is_settled {
            self.watch.settle(self.fleet);
            self.is_settled = true;
        }
    }

    pub fn operate(&mut self, number: usize) {
        let operation = self.random.pick(&OPERATIONS);
        say(&format!("# {number}: {operation:?}"));
        match operation {
            Operation::Restart => self.restart(),
            Operation::StopTwo => self.stop_two(),
            Operation::KillMinority => self.kill_minority(),
            Operation::Crash => {
                let crash = self.random.pick(&CRASHES);
                self.crash([crash]);
            }
            Operation::Scale => self.scale(),
            Operation::Clock => self.set_clocks(),
            Operation::Pause => self.pause(),
            Operation::RestartDuringPause => self.restart_during_pause(),
            Operation::Transfer => self.transfer(),
            Operation::RemoveLiving => self.remove_living(),
            Operation::FoundAgain => self.found_again(),
            Operation::WrongPort => self.join_wrong_port(),
        }
        self.is_settled = false;
        if self.random.below(3) > 0 {
            self.settle();
        }
    }

    pub fn any(&mut self) -> usize {
        self.random.below(self.fleet.len())
    }

    pub fn other_than(&mut self, position: usize) -> usize {
        (position + 1 + self.random.below(self.fleet.len() - 1)) % self.fleet.len()
    }

    fn any_end(&mut self) -> End {
        self.random.pick(&[
            End::Terminate,
            End::Terminate,
            End::Terminate,
            End::Shutdown,
            End::Interrupt,
            End::ShutdownNow,
            End::Kill,
            End::Kill,
        ])
    }

    fn hesitate(&mut self) {
        rest(Duration::from_millis(self.random.pick(&[0, 0, 0, 0, 200, 200, 1000, 6000])));
    }

    /// Stops a node. Before an ungraceful stop, waits until the manual allows it.
    fn end(&mut self, position: usize, end: End) {
        if !end.is_careful() {
            self.settle();
        }
        self.fleet.machines[position].ask_to_end(end);
        self.fleet.machines[position].wait_for_end(end);
    }

    fn restart(&mut self) {
        let (victim, end) = (self.any(), self.any_end());
        self.end(victim, end);
        self.hesitate();
        self.come_back(victim);
    }

    fn stop_two(&mut self) {
        let first = self.any();
        let second = self.other_than(first);
        self.end(first, End::Terminate);
        self.hesitate();
        self.end(second, End::Terminate);
        self.hesitate();
        let mut back = [first, second];
        if self.random.below(2) == 0 {
            back.reverse();
        }
        for position in back {
            self.start_again(position);
        }
    }

    fn kill_minority(&mut self) {
        self.settle();
        let first = self.any();
        let victims = self.fleet.minority_from(first);
        for victim in &victims {
            self.fleet.machines[*victim].ask_to_end(End::Kill);
        }
        for victim in &victims {
            self.fleet.machines[*victim].wait_for_end(End::Kill);
        }
        self.hesitate();
        victims.into_iter().for_each(|victim| self.come_back(victim));
    }

    fn come_back(&mut self, position: usize) {
        let back = match self.style {
            Style::Pods => Return::Elsewhere,
            Style::Named => self.random.pick(&[Return::SameLine, Return::Elsewhere]),
            _ => self.random.pick(&[
                Return::SameLine,
                Return::SameLine,
                Return::SameLine,
                Return::Elsewhere,
                Return::Founding,
                Return::Bare,
            ]),
        };
        let usual = self.join_line(position);
        match back {
            Return::SameLine => {}
            Return::Elsewhere => {
                self.fleet.move_away(position);
                self.fleet.machines[position].node.options = usual;
            }
            Return::Founding => {
                self.fleet.machines[position].node.options = "--init".to_owned();
            }
            Return::Bare => self.fleet.machines[position].node.options.clear(),
        }
        self.start_again(position);
    }

    /// Restarts a node with its last command line, unless that would not find the cluster.
    fn start_again(&mut self, position: usize) {
        let others = self.fleet.others_of(position);
        let line = &self.fleet.machines[position].node.options;
        let leads_somewhere = others.split(',').any(|other| line.contains(other));
        let is_out_of_date = line.contains("127.0.0.1:") && !leads_somewhere;
        // Without `--join`, a named node cannot tell which node on its host is connecting to it.
        if is_out_of_date || self.style == Style::Named && !line.contains("--join") {
            self.fleet.machines[position].node.options = self.join_line(position);
        }
        self.fleet.machines[position].start();
    }

    pub fn join_line(&self, position: usize) -> String {
        let options = options(self.style, self.fleet.machines[position].name);
        format!("--join {} {options}", self.fleet.others_of(position))
    }

    fn scale(&mut self) {
        let (count, spare) = (1 + self.random.below(2), self.fleet.len() - NODES_MIN);
        let grows = spare == 0 || self.fleet.len() < NODES_MAX && self.random.below(2) == 0;
        if !grows {
            // A node may still be joining through the one that leaves.
            self.settle();
            for _ in 0..count.min(spare) {
                let (victim, end) = (self.any(), self.random.pick(&[End::Leave, End::Terminate]));
                self.end(victim, end);
                self.fleet.abandon(victim);
            }
            return;
        }
        self.grow(count);
    }

    /// Adds up to `count` nodes.
    pub fn grow(&mut self, count: usize) {
        self.is_settled = false;
        for _ in 0..count.min(NODES_MAX - self.fleet.len()) {
            self.fleet.add();
            let newest = self.fleet.len() - 1;
            self.fleet.machines[newest].node.options = self.join_line(newest);
            self.fleet.machines[newest].start();
        }
    }

    fn set_clocks(&mut self) {
        let seconds = self.random.pick(&[-3600, -60, -2, 0, 2, 60, 3600]);
        let first = self.any();
        let count = if self.random.below(2) == 0 { 1 } else { self.fleet.len() };
        for next in 0..count {
            self.fleet.machines[(first + next) % self.fleet.len()].set_clock(seconds);
        }
    }

    /// Pauses end well before a silent voter is declared dead, which would require a restart.
    fn pause(&mut self) {
        let (first, count) = (self.any(), 1 + self.any());
        let paused: Vec<_> = (0..count).map(|next| (first + next) % self.fleet.len()).collect();
        for position in &paused {
            self.fleet.machines[*position].pause();
        }
        rest(Duration::from_millis(self.random.pick(&[100, 100, 700, 700, 2000, 3000])));
        for position in paused {
            self.fleet.machines[position].resume();
        }
    }

    /// A node that is asked to stop meanwhile waits for the paused one.
    fn restart_during_pause(&mut self) {
        let paused = self.any();
        let victim = self.other_than(paused);
        self.fleet.machines[paused].pause();
        rest(Duration::from_millis(self.random.pick(&[0, 500, 1000])));
        self.fleet.machines[victim].ask_to_end(End::Terminate);
        rest(Duration::from_millis(self.random.pick(&[200, 1000, 2000])));
        self.fleet.machines[paused].resume();
        self.fleet.machines[victim].wait_for_end(End::Terminate);
        self.come_back(victim);
    }

    fn transfer(&mut self) {
        self.settle();
        let asked = self.any();
        let command = self.random.pick(&["RAFT.TRANSFER_LEADER", "FAILOVER"]);
        let answer = self.fleet.machines[asked].ask(command).text();
        say(&format!("# {answer}"));
    }

    /// Removes a live member. It reports that it is not a member, and rejoins after a restart.
    fn remove_living(&mut self) {
        self.settle();
        let victim = self.any();
        let asked = self.other_than(victim);
        let id = self.fleet.machines[victim].info().unwrap().get("node_id").to_owned();
        let removed = self.fleet.machines[asked].ask(&format!("RAFT.NODE REMOVE {id}"));
        assert_eq!(removed, Value::ok());
        wait::until_true("a removed node says so", LONG, || {
            self.fleet.machines[victim].info().is_some_and(|it| it.get("state") == "removed")
        });
        self.end(victim, End::Terminate);
        self.fleet.machines[victim].node.options = self.join_line(victim);
        self.fleet.machines[victim].start();
    }

    fn found_again(&mut self) {
        self.settle();
        let position = self.any();
        let founded = self.fleet.machines[position].ask("RAFT.CLUSTER INIT").text();
        assert!(founded.starts_with("ERR "), "{founded}");
        if self.random.below(3) > 0 {
            return;
        }
        let port = self.fleet.machines[position].node.port;
        let mut second = self.fleet.visitor(port, "--init");
        say("wait $p0");
        let status = second.wait("it gives up");
        assert!(!status.success() && second.complaints().contains(&port.to_string()), "{status}");
    }

    /// Starts a node that joins through a wrong port. It keeps reporting the problem.
    fn join_wrong_port(&mut self) {
        let (port, node) = (self.fleet.unused_port(), self.any());
        let nobody = port - 1;
        let wrong = match self.random.below(3) {
            0 => self.fleet.machines[node].node.port + PEER_PORT_OFFSET,
            1 => port,
            _ if self.fleet.ports().contains(&nobody) => port,
            _ => nobody,
        };
        let mut visitor = self.fleet.visitor(port, &format!("--join 127.0.0.1:{wrong}"));
        wait::until_true("it says why nobody admits it", LONG, || {
            // A node that knows only its own address gives up.
            if !visitor.is_running() {
                return visitor.complaints().contains("--join lists only this node");
            }
            let Ok(mut client) = Client::try_connect(port) else { return false };
            client.info("raft_join_refusal").is_some_and(|reason| !reason.is_empty())
        });
        say("kill $p0; wait $p0");
        drop(visitor);
    }
}
