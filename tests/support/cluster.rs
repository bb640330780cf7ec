//! A cluster of processes, usually three, which a test can kill one by one.

use std::process::ExitStatus;

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::permit::{self, Permit};
use crate::process::{Process, binary, free_ports, is_free};
use crate::wait::{self, LONG};

pub const NODES: u16 = 3;

/// A script that runs a program with reduced privileges and resources.
pub const CONFINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../confine");

/// The placement of a node's roles.
#[derive(Clone, Copy, Debug)]
pub enum Layout {
    Folded,
    Split,
}

impl Layout {
    pub fn option(self) -> &'static str {
        match self {
            Layout::Folded => "--layout folded",
            Layout::Split => "--layout split",
        }
    }
}

/// Defines one test per layout for each function `fn name(layout: Layout)`.
#[macro_export]
macro_rules! on_both_layouts {
    ($($name:ident),+ $(,)?) => {
        mod folded {
            $(#[test] fn $name() { super::$name($crate::cluster::Layout::Folded) })+
        }
        mod split {
            $(#[test] fn $name() { super::$name($crate::cluster::Layout::Split) })+
        }
    };
}
pub use on_both_layouts;

/// Like [`on_both_layouts`], for behaviour that does not depend on which threads run the roles.
#[macro_export]
macro_rules! on_one_layout {
    ($($name:ident),+ $(,)?) => {
        mod folded_only {
            $(#[test] fn $name() { super::$name($crate::cluster::Layout::Folded) })+
        }
    };
}
pub use on_one_layout;

pub struct Cluster {
    pub nodes: Vec<Node>,
    /// Options of `tests/confine` for the nodes. If empty, they run unconfined.
    confinement: String,
    _permit: Permit,
}

pub struct Node {
    pub port: u16,
    process: Process,
}

impl Node {
    /// A node whose process the test has started itself.
    pub fn new(port: u16, process: Process) -> Self {
        Self { port, process }
    }

    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    pub fn kill(&mut self) {
        self.process.kill();
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Sends SIGSTOP, and waits until the process has stopped.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let stat = format!("/proc/{}/stat", self.pid());
        let stands = || std::fs::read_to_string(&stat).unwrap().contains(") T ");
        wait::until_true("the process stands still", LONG, stands);
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self, what: &str) -> ExitStatus {
        self.process.wait(what)
    }

    pub fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    /// A field of INFO, or `None` if it is missing or the node does not answer.
    pub fn info(&self, name: &str) -> Option<String> {
        Client::try_connect(self.port).ok()?.info(name)
    }

    /// The node's log so far.
    pub fn log(&self) -> String {
        self.process.complaints()
    }

    pub fn id(&self) -> u64 {
        self.info("raft_node_id").unwrap().parse().unwrap()
    }

    pub fn voters(&self) -> u64 {
        self.info("raft_num_voting_nodes").unwrap().parse().unwrap()
    }

    /// Waits for readiness with RAFT.WAIT_READY, as an operator would.
    pub fn wait_ready(&self) {
        let mut client = wait::until("a node", LONG, || Client::try_connect(self.port).ok());
        assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok(), "node at {}", self.port);
    }

    pub fn term(&self) -> u64 {
        self.info("raft_current_term").unwrap().parse().unwrap()
    }
}

impl Cluster {
    pub fn start(layout: Layout) -> Self {
        Self::start_with(layout, "")
    }

    /// Starts three nodes with extra options, and waits until all are voters and know a leader.
    pub fn start_with(layout: Layout, options: &str) -> Self {
        Self::start_many(NODES, layout, options)
    }

    /// Like [`Cluster::start_with`], for any number of nodes.
    pub fn start_many(count: u16, layout: Layout, options: &str) -> Self {
        Self::start_each(count, |_| format!("{} {options}", layout.option()))
    }

    /// Like [`Cluster::start_many`], with options for each position.
    pub fn start_each(count: u16, options: impl Fn(u16) -> String) -> Self {
        Self::start_confined("", count, options)
    }

    /// Like [`Cluster::start_each`], under the limits of `tests/confine`.
    pub fn start_confined(confinement: &str, count: u16, options: impl Fn(u16) -> String) -> Self {
        let permit = permit::light();
        let first = free_ports(count);
        let nodes = (0..count)
            .map(|position| {
                let port = first + position;
                let role = match position {
                    0 => "--init-now".to_owned(),
                    _ => format!("--join 127.0.0.1:{first}"),
                };
                let options = format!("{role} {}", options(position));
                Node { port, process: start_node_confined(confinement, port, &options) }
            })
            .collect();
        let mut cluster = Self::of(nodes, permit);
        cluster.confinement = confinement.to_owned();
        cluster.wait_until_complete();
        cluster
    }

    /// A cluster of nodes that the test has started while it held `permit`.
    pub fn of(nodes: Vec<Node>, permit: Permit) -> Self {
        Self { nodes, confinement: String::new(), _permit: permit }
    }

    /// Waits until all nodes are voters and know a leader.
    pub fn wait_until_complete(&mut self) {
        wait::until_true("all voters that know a leader", LONG, || self.is_complete());
    }

    /// Starts a new process in place of one that has exited. It joins through all other nodes.
    pub fn restart(&mut self, position: usize, options: &str) {
        let others = (0..self.nodes.len()).filter(|other| *other != position);
        self.restart_through(position, &others.collect::<Vec<_>>(), options);
    }

    /// Like [`Cluster::restart`], joining through the nodes at `through`.
    pub fn restart_through(&mut self, position: usize, through: &[usize], options: &str) {
        let address = |other: &usize| format!("127.0.0.1:{}", self.nodes[*other].port);
        let others: Vec<String> = through.iter().map(address).collect();
        let port = self.nodes[position].port;
        // The kernel closes an io_uring, and the sockets that it holds, shortly after its process
        // exits.
        wait::until_true("free ports", LONG, || is_free(port));
        let options = format!("--join {} {options}", others.join(","));
        let process = start_node_confined(&self.confinement, port, &options);
        self.nodes[position].process = process;
    }

    /// Starts one more node, which joins through the first.
    pub fn add(&mut self, options: &str) {
        let (first, port) = (self.nodes[0].port, free_ports(1));
        let options = format!("--join 127.0.0.1:{first} {options}");
        let process = start_node_confined(&self.confinement, port, &options);
        self.nodes.push(Node { port, process });
    }

    fn is_complete(&mut self) -> bool {
        for node in &mut self.nodes {
            assert!(node.is_running(), "a node ended while the cluster formed");
        }
        let count = self.nodes.len().to_string();
        let complete = self.nodes.iter().all(|node| {
            let voters = node.info("raft_num_voting_nodes").as_ref() == Some(&count);
            let serves = node.info("raft_state").as_deref() == Some("up");
            // The last node already counts as a voter while its promotion is in progress.
            let is_settled = node.info("raft_is_joint").as_deref() == Some("no");
            voters
                && is_settled
                && serves
                && node.info("raft_leader_id").is_some_and(|id| id != "-1" && id != "0")
        });
        complete && self.try_leader().is_some()
    }

    fn try_leader(&self) -> Option<usize> {
        let leads = |node: &Node| node.info("raft_role").as_deref() == Some("leader");
        self.nodes.iter().position(leads)
    }

    /// Waits for a leader and returns its position.
    pub fn leader(&self) -> usize {
        wait::until("a leader", LONG, || self.try_leader())
    }

    /// Positions of the followers.
    pub fn followers(&self) -> Vec<usize> {
        let leader = self.leader();
        (0..self.nodes.len()).filter(|position| *position != leader).collect()
    }

    pub fn client(&self, position: usize) -> Client {
        self.nodes[position].client()
    }

    /// Checks that every node is still running and answers PING.
    pub fn check_alive(&mut self) {
        for node in &mut self.nodes {
            assert!(node.is_running(), "node at {} has ended", node.port);
            assert_eq!(node.client().call("PING").text(), "PONG");
        }
    }
}

/// Starts a node of the server under test.
pub fn start_node(port: u16, options: &str) -> Process {
    start_node_confined("", port, options)
}

fn start_node_confined(confinement: &str, port: u16, options: &str) -> Process {
    let arguments = format!("node --port {port} {}", options.trim());
    match confinement {
        "" => Process::start(&binary(), arguments.trim()),
        _ => Process::start(CONFINE, &format!("{confinement} {} {}", binary(), arguments.trim())),
    }
}

/// The applied index and the digest of the state, as the node reports them.
pub fn digest(cluster: &Cluster, node: usize) -> (i64, Value) {
    match cluster.client(node).call("RAFT.DEBUG DIGEST") {
        Value::Array(words) => match &words[..] {
            [Value::Integer(index), digest @ Value::Bulk(_)] => (*index, digest.clone()),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

/// Checks that the nodes have the same data, including versions and expiry times, once they have
/// applied the same entries.
pub fn check_same_digests(cluster: &Cluster, nodes: &[usize]) {
    let digests = wait::until("the same index on all nodes", LONG, || {
        let digests: Vec<_> = nodes.iter().map(|node| digest(cluster, *node)).collect();
        digests.iter().all(|(index, _)| *index == digests[0].0).then_some(digests)
    });
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}
