//! The launcher of all suites: a cluster of [`Node`]s, usually three.
//!
//! [`Cluster::start`] gives a complete cluster. For other command lines, binaries or orders of
//! starting, [plan](Cluster::plan) the nodes first.

use std::ops::{Deref, DerefMut};

use crate::client::{Client, Value};
pub use crate::node::{Node, bootstrap};
use crate::permit::{self, Permit};
use crate::process::{Process, addresses, binary, free_ports, ports};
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

/// Dereferences to its nodes.
pub struct Cluster {
    pub nodes: Vec<Node>,

    _permit: Permit,
}

impl Deref for Cluster {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.nodes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut [Node] {
        &mut self.nodes
    }
}

impl Cluster {
    /// Nodes that have not been started yet. `options` gets a position and the ports of all nodes.
    pub fn plan(count: u16, options: impl Fn(usize, &[u16]) -> String) -> Self {
        let _permit = permit::light();
        Self::plan_at(&ports(count), options)
    }

    pub fn plan_at(ports: &[u16], options: impl Fn(usize, &[u16]) -> String) -> Self {
        let nodes = ports.iter().enumerate().map(|(at, it)| Node::plan(*it, &options(at, ports)));
        Self { nodes: nodes.collect(), _permit: permit::light() }
    }

    /// Plans the manual's three nodes: the first bootstraps, and the others join through it.
    pub fn manual(options: &str) -> Self {
        Self::joining(NODES, |_| options.to_owned())
    }

    /// Like [`Cluster::manual`], with options for each position. The first node gets RAFT.CLUSTER
    /// INIT at its first start only.
    pub fn joining(count: u16, options: impl Fn(u16) -> String) -> Self {
        let mut cluster = Self::plan(count, |position, ports| match position {
            0 => options(0),
            _ => format!("--join 127.0.0.1:{} {}", ports[0], options(position as u16)),
        });
        cluster[0].bootstraps = true;
        cluster
    }

    /// Plans nodes that each get the full peer list.
    pub fn listed(count: u16, options: &str) -> Self {
        Self::plan(count, |_, ports| format!("--peers {} {options}", addresses(ports)))
    }

    /// Starts the planned nodes, without waiting for them.
    #[must_use]
    pub fn spawned(mut self) -> Self {
        self.iter_mut().for_each(Node::spawn);
        self
    }

    /// Starts the planned nodes one by one, and waits until they are ready.
    #[must_use]
    pub fn started(mut self) -> Self {
        self.start_all();
        self
    }

    pub fn start_all(&mut self) {
        self.iter_mut().for_each(Node::start);
        self.wait_until_ready();
    }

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
        let mut cluster = Self::joining(count, options);
        for node in &mut cluster.nodes {
            if !confinement.is_empty() {
                node.program = format!("{CONFINE} {confinement} {}", node.program);
            }
            node.spawn();
        }
        cluster.wait_until_complete();
        cluster
    }

    /// Waits until all nodes are voters and know a leader.
    pub fn wait_until_complete(&mut self) {
        wait::until_true("all voters that know a leader", LONG, || self.is_complete());
    }

    /// Waits until all nodes are voters of one cluster, and pass RAFT.WAIT_READY.
    pub fn wait_until_ready(&self) {
        for node in &self.nodes {
            node.wait_for("raft_num_voting_nodes", &self.len().to_string());
            node.wait_ready();
        }
        let ids: Vec<_> = self.iter().map(Node::cluster_id).collect();
        assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    }

    /// Starts a new process in place of one that has exited. It joins through all other nodes.
    pub fn restart(&mut self, position: usize, options: &str) {
        self.restart_through(position, &self.others(&[position]), options);
    }

    /// Like [`Cluster::restart`], joining through the nodes at `through`.
    pub fn restart_through(&mut self, position: usize, through: &[usize], options: &str) {
        let ports: Vec<u16> = through.iter().map(|other| self[*other].port).collect();
        self[position].options = format!("--join {} {options}", addresses(&ports));
        self[position].spawn();
    }

    /// Starts one more node, which joins through the first.
    pub fn add(&mut self, options: &str) {
        let options = format!("--join 127.0.0.1:{} {options}", self[0].port);
        self.nodes.push(Node::launch(free_ports(1), &options));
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
        self.others(&[self.leader()])
    }

    pub fn all(&self) -> Vec<usize> {
        self.others(&[])
    }

    pub fn others(&self, than: &[usize]) -> Vec<usize> {
        (0..self.len()).filter(|position| !than.contains(position)).collect()
    }

    pub fn ports(&self) -> Vec<u16> {
        self.iter().map(|node| node.port).collect()
    }

    /// Transfers leadership to a node.
    pub fn make_leader(&self, position: usize) {
        let id = self.nodes[position].id();
        wait::until_true("the chosen leader", LONG, || {
            // Refused while another transfer is in progress, or while the node lags.
            let leader = self.leader();
            leader == position || {
                self.client(leader).call(&format!("RAFT.TRANSFER_LEADER {id}"));
                false
            }
        });
    }

    /// Writes `thousands` thousand keys and compacts the log, so that a joining node needs a
    /// snapshot. It writes a thousand at a time, to allow for slow builds and machines.
    pub fn fill(&self, thousands: usize) {
        let mut client = self.client(0);
        for part in 0..thousands {
            assert_eq!(client.call(&format!("DEBUG POPULATE 1000 part{part} 40")), Value::ok());
        }
        self.iter().for_each(Node::wait_ready);
        for node in &self.nodes {
            assert_eq!(node.client().call("RAFT.DEBUG COMPACT"), Value::ok());
        }
    }

    pub fn client(&self, position: usize) -> Client {
        self.nodes[position].client()
    }

    /// Checks that every node is still running and answers PING.
    pub fn check_alive(&mut self) {
        for node in &mut self.nodes {
            assert!(node.is_running(), "node at {} has ended", node.port);
            assert_eq!(call_when_caught_up(&mut node.client(), "PING").text(), "PONG");
        }
    }
}

/// Returns once these nodes have applied every acknowledged write. Call it before checking what a
/// node reports locally, such as INFO.
pub fn wait_until_applied<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    for node in nodes {
        // A linearizable read waits for them.
        let reply = call_when_caught_up(&mut node.client(), "DBSIZE");
        assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
    }
}

/// Repeats a command while its node refuses it for lagging, or is still running a slow command.
pub fn call_when_caught_up(client: &mut Client, command: &str) -> Value {
    wait::until("the node has caught up", LONG, || match client.call(command) {
        Value::Error(text) if text.contains("too far behind") || text.starts_with("BUSY ") => None,
        reply => Some(reply),
    })
}

/// Starts a node of the server under test.
pub fn start_node(port: u16, options: &str) -> Process {
    Process::start(&binary(), format!("node --port {port} {}", options.trim()).trim())
}

/// Like [`start_node`], for the first node of a cluster that others can join.
pub fn start_first(port: u16, options: &str) -> Node {
    let mut node = Node::launch(port, options);
    node.bootstrap();
    node
}

/// The applied index and the digest of the state, as the node reports them.
pub fn digest(client: &mut Client) -> (i64, Value) {
    match client.call("RAFT.DEBUG DIGEST").elements() {
        [Value::Integer(index), digest @ Value::Bulk(_)] => (*index, digest.clone()),
        other => panic!("{other:?}"),
    }
}

/// Checks that the nodes have the same data, including versions and expiry times, once they have
/// applied the same entries.
pub fn check_same_digests(cluster: &Cluster, nodes: &[usize]) {
    check_digests(&nodes.iter().map(|node| cluster[*node].port).collect::<Vec<_>>());
}

/// Like [`check_same_digests`], for the nodes at `ports`.
pub fn check_digests(ports: &[u16]) {
    let mut clients: Vec<Client> = ports.iter().copied().map(Client::connect).collect();
    // Key expiry keeps advancing the index for a while.
    let digests = wait::until("the same index on all nodes", 3 * LONG, || {
        let digests: Vec<_> = clients.iter_mut().map(digest).collect();
        digests.iter().all(|(index, _)| *index == digests[0].0).then_some(digests)
    });
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}
