//! Nodes started the way operators and supervisors start them: each with its own command line,
//! which is run again after the process exits.

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::start_node;
use crate::permit::{self, Permit};
use crate::process::{Process, free_ports, is_free};
use crate::wait::{self, LONG};

pub struct ManualNodes {
    pub ports: Vec<u16>,
    /// The options of each node after `mayfly node --port P`.
    pub lines: Vec<String>,
    processes: Vec<Option<Process>>,
    _permit: Permit,
}

impl ManualNodes {
    /// `count` nodes, none of them started yet. `line` gives the options for a position, and gets
    /// the ports of all.
    pub fn new(count: u16, line: impl Fn(usize, &[u16]) -> String) -> Self {
        let permit = permit::light();
        let first = free_ports(count);
        let ports: Vec<u16> = (first..first + count).collect();
        let lines = (0..ports.len()).map(|position| line(position, &ports)).collect();
        let processes = ports.iter().map(|_| None).collect();
        Self { ports, lines, processes, _permit: permit }
    }

    /// The manual's command lines: the first node bootstraps, and the others join through it.
    pub fn manual(options: &str) -> Self {
        Self::new(3, |position, ports| match position {
            0 => format!("--init {options}"),
            _ => format!("--join 127.0.0.1:{} {options}", ports[0]),
        })
    }

    /// Each node gets the full peer list.
    pub fn listed(count: u16, options: &str) -> Self {
        Self::new(count, |_, ports| {
            let list: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
            format!("--peers {} {options}", list.join(","))
        })
    }

    pub fn start(&mut self, position: usize) {
        let port = self.ports[position];
        wait::until_true("free ports", LONG, || is_free(port));
        self.processes[position] = Some(start_node(port, &self.lines[position]));
        wait::until("a node", LONG, || Client::try_connect(port).ok());
    }

    pub fn start_all(&mut self) {
        (0..self.ports.len()).for_each(|position| self.start(position));
        self.wait_until_complete();
    }

    pub fn process(&mut self, position: usize) -> &mut Process {
        self.processes[position].as_mut().expect("it was started")
    }

    pub fn signal(&self, position: usize, signal: Signal) {
        self.processes[position].as_ref().expect("it was started").signal(signal);
    }

    pub fn kill(&mut self, position: usize) {
        self.process(position).kill();
    }

    /// Sends SIGTERM and waits for the node to exit.
    pub fn stop(&mut self, position: usize) {
        self.signal(position, Signal::TERM);
        assert!(self.process(position).wait("the node ends").success());
    }

    pub fn client(&self, position: usize) -> Client {
        Client::connect(self.ports[position])
    }

    /// Writes `thousands` thousand keys and compacts the log, so that a joining node needs a
    /// snapshot. It writes a thousand at a time, to allow for slow builds and machines.
    pub fn fill(&self, thousands: usize) {
        let mut client = self.client(0);
        for part in 0..thousands {
            assert_eq!(client.call(&format!("DEBUG POPULATE 1000 part{part} 40")), Value::ok());
        }
        (0..self.ports.len()).for_each(|position| self.wait_ready(position));
        for position in 0..self.ports.len() {
            assert_eq!(self.client(position).call("RAFT.DEBUG COMPACT"), Value::ok());
        }
    }

    /// A field of INFO. `None` also while the node does not answer.
    pub fn info(&self, position: usize, name: &str) -> Option<String> {
        Client::try_connect(self.ports[position]).ok()?.info(name)
    }

    pub fn wait_for(&self, position: usize, name: &str, expected: &str) {
        let what = format!("{name} of {expected} at {}", self.ports[position]);
        wait::until_true(&what, LONG, || self.info(position, name).as_deref() == Some(expected));
    }

    /// Waits until all are voters of one cluster and ready.
    pub fn wait_until_complete(&self) {
        for position in 0..self.ports.len() {
            self.wait_for(position, "raft_num_voting_nodes", &self.ports.len().to_string());
            self.wait_ready(position);
        }
        let ids: Vec<_> = (0..self.ports.len()).map(|it| self.cluster_id(it)).collect();
        assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    }

    pub fn wait_ready(&self, position: usize) {
        assert_eq!(self.client(position).call("RAFT.WAIT_READY 25000"), Value::ok(), "{position}");
    }

    pub fn cluster_id(&self, position: usize) -> String {
        self.info(position, "raft_dbid").expect("a node that answers")
    }

    pub fn log(&self, position: usize) -> String {
        self.processes[position].as_ref().expect("it was started").complaints()
    }
}
