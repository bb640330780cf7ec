//! Simulated machines, each with one node. Every step acts on the real process, and is printed as
//! the equivalent bash command.

use std::collections::VecDeque;
use std::os::unix::process::ExitStatusExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::clock::WallClock;
use crate::cluster::{Node, start_node};
use crate::permit::{self, Permit};
use crate::process::{Process, addresses, binary, free_ports, is_free};
use crate::raft_info::Info;
use crate::wait::{self, LONG};

/// Timeout for a node-local reply on a busy machine.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Enough ports for all machines, plus spares for address changes.
const PORTS: u16 = 12;

pub struct Fleet {
    pub machines: Vec<Machine>,
    /// Unused ports, least recently used first.
    spare: VecDeque<u16>,
    /// The ports at which clients look for a node.
    pub served: Arc<Mutex<Vec<u16>>>,
    /// The options that every node gets, whatever its command line.
    common: String,
    _permit: Permit,
}

pub struct Machine {
    /// The number of the machine in the printed lines.
    pub name: usize,
    pub node: Node,
    common: String,
    clock: WallClock,
    pub is_up: bool,
}

/// Ways to stop a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Terminate,
    Shutdown,
    Leave,
    /// This and the following variants do not wait until the cluster can spare the node.
    Interrupt,
    ShutdownNow,
    Kill,
}

impl End {
    /// Whether the node waits until the cluster can spare it.
    pub fn is_careful(self) -> bool {
        matches!(self, End::Terminate | End::Shutdown | End::Leave)
    }
}

pub fn say(line: &str) {
    println!("{line}");
}

pub fn rest(time: Duration) {
    if !time.is_zero() {
        say(&format!("sleep {}", time.as_secs_f32()));
        wait::rest(time);
    }
}

impl Machine {
    fn new(name: usize, port: u16, common: String) -> Self {
        let (mut node, clock) = (Node::plan(port, ""), WallClock::new(0));
        node.program = format!("env {} {}", clock.own_environment(), binary());
        Self { name, node, common, clock, is_up: false }
    }

    pub fn start(&mut self) {
        let (name, port, line) = (self.name, self.node.port, self.node.options.clone());
        say(&format!("start {name} --port {port} {line}; p{name}=$!"));
        self.node.options = format!("{line} {}", self.common);
        self.node.spawn_now();
        self.node.options = line;
        self.is_up = true;
    }

    /// Asks the node to exit, without waiting for it.
    pub fn ask_to_end(&mut self, end: End) {
        let (name, port) = (self.name, self.node.port);
        let signal = match end {
            End::Terminate => Signal::TERM,
            End::Interrupt => Signal::INT,
            End::Kill => Signal::KILL,
            End::Shutdown | End::Leave | End::ShutdownNow => {
                let command = match end {
                    End::Leave => "SHUTDOWN LEAVE",
                    End::ShutdownNow => "SHUTDOWN NOW",
                    _ => "SHUTDOWN",
                };
                say(&format!("redis-cli -p {port} {command} &"));
                // The node may have been started just now.
                return Client::wait_for_port(port).send_command(command);
            }
        };
        let word = match end {
            End::Terminate => "TERM",
            End::Interrupt => "INT",
            _ => "KILL",
        };
        say(&format!("kill -{word} $p{name}"));
        self.node.signal(signal);
    }

    pub fn wait_for_end(&mut self, end: End) {
        say(&format!("wait $p{}", self.name));
        let status = self.node.wait("the node ends");
        // A node that just started has no signal handlers yet, so the signal kills it.
        let signal = status.signal();
        let is_early = [Signal::TERM, Signal::INT].iter().any(|it| signal == Some(it.as_raw()));
        assert_eq!(status.success() || is_early, end != End::Kill, "{status} after {end:?}");
        self.is_up = false;
    }

    pub fn pause(&mut self) {
        say(&format!("kill -STOP $p{}", self.name));
        self.node.signal(Signal::STOP);
    }

    pub fn resume(&mut self) {
        say(&format!("kill -CONT $p{}", self.name));
        self.node.signal(Signal::CONT);
    }

    pub fn set_clock(&self, seconds_ahead: i64) {
        say(&format!("echo {seconds_ahead:+}s > clock{}", self.name));
        self.clock.set(seconds_ahead);
    }

    /// The fields of INFO; `None` while the node does not answer.
    pub fn info(&self) -> Option<Info> {
        Info::of(self.node.port, ANSWER_TIME)
    }

    pub fn ask(&self, command: &str) -> Value {
        say(&format!("redis-cli -p {} {command}", self.node.port));
        Client::connect(self.node.port).call(command)
    }
}

impl Fleet {
    pub fn new(common: String) -> Self {
        let permit = permit::heavy();
        let first = free_ports(PORTS);
        let spare = (first..first + PORTS).collect();
        Self { machines: Vec::new(), spare, served: Arc::default(), common, _permit: permit }
    }

    /// Prints the shell function that the later lines call.
    pub fn introduce(&self) {
        let (environment, common) = (WallClock::environment("clock$name"), &self.common);
        say("start() { name=$1; shift; [ -e clock$name ] || echo +0s > clock$name");
        say(&format!("  env {environment} mayfly node {common} \"$@\" 2>> log$name & }}"));
    }

    /// Adds a machine, without a command line yet.
    pub fn add(&mut self) {
        let name = (1..).find(|name| self.machines.iter().all(|it| it.name != *name)).unwrap();
        let port = self.spare.pop_front().unwrap();
        self.machines.push(Machine::new(name, port, self.common.clone()));
        self.publish();
    }

    /// Removes a machine whose node has exited.
    pub fn abandon(&mut self, position: usize) {
        let machine = self.machines.remove(position);
        assert!(!machine.is_up);
        self.spare.push_back(machine.node.port);
        self.publish();
    }

    /// Starts a node outside the cluster. Dropping the returned process stops it.
    pub fn visitor(&self, port: u16, line: &str) -> Process {
        say(&format!("start 0 --port {port} {line}; p0=$!"));
        start_node(port, line)
    }

    /// Gives a machine another address for its next start.
    pub fn move_away(&mut self, position: usize) {
        let port = self.spare.pop_front().unwrap();
        let previous = std::mem::replace(&mut self.machines[position].node.port, port);
        self.spare.push_back(previous);
        self.publish();
    }

    /// A port that no machine has. A machine may get it later.
    pub fn unused_port(&self) -> u16 {
        *self.spare.back().unwrap()
    }

    fn publish(&mut self) {
        *self.served.lock().unwrap() = self.ports();
    }

    pub fn len(&self) -> usize {
        self.machines.len()
    }

    pub fn ports(&self) -> Vec<u16> {
        self.machines.iter().map(|machine| machine.node.port).collect()
    }

    /// As many consecutive positions as may fail at once.
    pub fn minority_from(&self, first: usize) -> Vec<usize> {
        (0..(self.len() - 1) / 2).map(|next| (first + next) % self.len()).collect()
    }

    /// The addresses of all other machines.
    pub fn others_of(&self, position: usize) -> String {
        let mut ports = self.ports();
        ports.remove(position);
        addresses(&ports)
    }

    /// Stops all nodes at once, losing the data.
    pub fn end_all(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.ask_to_end(End::Interrupt));
        self.machines.iter_mut().for_each(|machine| machine.wait_for_end(End::Interrupt));
        for port in self.ports() {
            wait::until_true("free ports", LONG, || is_free(port));
        }
    }
}
