//! A cluster of child processes, whose nodes can be killed, paused, replaced and added one by one.

use std::time::Duration;

use mayfly_loadgen::program::cluster::Cluster as Local;
use rustix::process::Signal;

use crate::client::{Client, Info};
use crate::error::{Error, Result};
use crate::process::{
    Guard, PEER_PORT_OFFSET, ProcessError, free_ports, is_free, tethered, wait_for,
};
use crate::server::{Endpoint, START_TIME, mayfly_binary, words};
use crate::tls::Certificates;

/// How long a restarted node may take to be admitted, catch up and replace its predecessor as a
/// voter.
const REPLACEMENT_TIME: Duration = Duration::from_secs(60);

pub struct Cluster {
    binary: String,
    nodes: Vec<Node>,
    /// Added to a node's port to get the one at which others join it.
    join_offset: u16,
    /// If `mayfly local` owns the nodes, `nodes` is empty.
    local: Option<Local>,
}

struct Node {
    port: u16,
    /// Added to its command line.
    options: Vec<String>,
    process: Option<Guard>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Nodes that are stopped one by one would wait for replacements to copy their data.
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            let _gone = process.kill();
        }
    }
}

impl Cluster {
    /// Returns when every node is a voter and knows the leader.
    pub fn start(nodes: u16) -> Result<Self> {
        Self::start_at(free_ports(nodes)?, nodes, 0)
    }

    /// Like [`Cluster::start`], on consecutive ports from `first`. The next `room` ports are
    /// reserved for nodes that [`Cluster::launch`] adds.
    pub fn start_at(first: u16, nodes: u16, room: u16) -> Result<Self> {
        Self::assemble(first, nodes, vec![Vec::new(); usize::from(nodes + room)], 0)
    }

    /// Like [`Cluster::start`], with further options. Also waits until the cluster has reached its
    /// highest level.
    pub fn start_with(nodes: u16, options: &str) -> Result<Self> {
        Self::start_each_with(free_ports(nodes)?, vec![options.to_owned(); nodes.into()])
    }

    /// Like [`Cluster::start_with`], with one node for each item of `options`, on consecutive ports
    /// from `first`.
    pub fn start_each_with(first: u16, options: Vec<String>) -> Result<Self> {
        let cluster = Self::assemble(
            first,
            options.len() as u16,
            options.iter().map(|it| words(it)).collect(),
            0,
        )?;
        await_highest_level(&cluster.ports())?;
        Ok(cluster)
    }

    /// Starts single-threaded nodes, each with a TLS port in addition to the plain one.
    pub fn start_with_tls(
        nodes: u16,
        options: &[String],
        certificates: &Certificates,
        has_tls_links: bool,
    ) -> Result<Self> {
        let first = free_ports(2 * nodes)?;
        let (links, join_offset) = if has_tls_links { ("yes", nodes) } else { ("no", 0) };
        let common = words(&format!("--layout folded --tls-cluster {links}"));
        let line = |port| [&common, &certificates.server_options(port + nodes), options].concat();
        Self::assemble(first, nodes, (first..first + nodes).map(line).collect(), join_offset)
    }

    /// Runs `mayfly local`, which divides the CPUs among its nodes. They cannot be controlled one
    /// by one.
    pub fn local(binary: &str, nodes: u16, options: &[String]) -> Result<Self> {
        let line = words(&format!("local --nodes {nodes} --port {}", free_ports(nodes)?));
        let local = Some(Local::spawn(tethered(binary).args(line).args(options))?);
        Ok(Self { binary: binary.to_owned(), nodes: Vec::new(), join_offset: 0, local })
    }

    /// Starts the first `nodes` nodes.
    fn assemble(
        first: u16,
        nodes: u16,
        options: Vec<Vec<String>>,
        join_offset: u16,
    ) -> Result<Self> {
        let node = |(options, port)| Node { port, options, process: None };
        let all = options.into_iter().zip(first..).map(node).collect();
        let mut cluster = Self { binary: mayfly_binary()?, nodes: all, join_offset, local: None };
        cluster.run(first, "")?;
        let mut client =
            wait_for("start of the node", START_TIME, || match cluster.check_alive() {
                Ok(()) => Client::connect(first).ok().map(Ok),
                Err(ended) => Some(Err(ended)),
            })??;
        client.call(&["RAFT.CLUSTER", "INIT", "NOW"])?;
        for port in first + 1..first + nodes {
            cluster.launch(port)?;
        }
        cluster.wait_until_complete(START_TIME)?;
        Ok(cluster)
    }

    /// The ports without a process.
    pub fn spare_ports(&self) -> Vec<u16> {
        let spare = self.nodes.iter().filter(|node| node.process.is_none());
        spare.map(|node| node.port).collect()
    }

    /// The nodes that have a process.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        let endpoint =
            |node: &Node| Some(Endpoint { port: node.port, pid: node.process.as_ref()?.pid() });
        let local = self.local.iter().flat_map(Local::nodes);
        let local = local.map(|node| Endpoint { port: node.address.port(), pid: node.pid });
        self.nodes.iter().filter_map(endpoint).chain(local).collect()
    }

    pub fn ports(&self) -> Vec<u16> {
        self.endpoints().iter().map(|node| node.port).collect()
    }

    /// Forgets the processes that have exited, and returns their ports.
    pub fn reap(&mut self) -> Vec<u16> {
        let reap = |node: &mut Node| node.process.take_if(|it| !it.is_running()).map(|_| node.port);
        self.nodes.iter_mut().filter_map(reap).collect()
    }

    /// Starts a fresh process at `port`, which asks all other nodes to admit it. Does not wait for
    /// the admission.
    pub fn launch(&mut self, port: u16) -> Result<()> {
        let others = self.nodes.iter().map(|node| node.port).filter(|other| *other != port);
        let addresses: Vec<String> =
            others.map(|port| format!("127.0.0.1:{}", port + self.join_offset)).collect();
        self.run(port, &format!("--join {}", addresses.join(",")))
    }

    fn run(&mut self, port: u16, role: &str) -> Result<()> {
        // The kernel closes an io_uring, and the sockets that it holds, shortly after its process
        // ends.
        wait_for("free ports", START_TIME, || is_free(port).then_some(()))?;
        let mut arguments =
            words(format!("node --port {port} --loglevel warning {role}").trim_end());
        arguments.extend_from_slice(&self.node(port).options);
        let process = Guard::start(&self.binary, &arguments)?;
        self.node(port).process = Some(process);
        Ok(())
    }

    /// Waits until every running node is a voter, there are no other voters, and all know a leader.
    pub fn wait_until_complete(&mut self, limit: Duration) -> Result<()> {
        let ports = self.ports();
        wait_for("promotion of all nodes to voters", limit, || {
            if let Err(ended) = self.check_alive() {
                return Some(Err(ended));
            }
            ports.iter().all(|port| is_complete(*port, ports.len())).then_some(Ok(()))
        })?
    }

    /// Fails if a node has exited unexpectedly.
    pub fn check_alive(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            if node.process.as_mut().is_some_and(|process| !process.is_running()) {
                return Err(Error::Ended(node.port));
            }
        }
        Ok(())
    }

    /// Starts a fresh process to replace one that has exited, and waits until it is a voter.
    pub fn replace(&mut self, port: u16) -> Result<()> {
        self.launch(port)?;
        self.wait_until_complete(REPLACEMENT_TIME)
    }

    /// The leader, and the ports of the other running nodes.
    ///
    /// Precondition: no node is paused.
    pub fn roles(&self) -> Result<(Endpoint, Vec<u16>)> {
        for node in self.endpoints() {
            if Client::connect(node.port)?.info("raft")?.field("raft_role") == Some("leader") {
                return Ok((
                    node,
                    self.ports().into_iter().filter(|it| *it != node.port).collect(),
                ));
            }
        }
        Err(Error::NoLeader)
    }

    /// Kills the node with SIGKILL and forgets its process.
    pub fn kill(&mut self, port: u16) -> Result<()> {
        let mut process = self.node(port).process.take().expect("invariant: it runs");
        process.kill().map_err(|source| Error::Signal { signal: Signal::KILL, port, source })
    }

    /// Sends `signal` without reaping the process. After SIGTERM, [`Cluster::await_end`] waits for
    /// the exit.
    pub fn signal(&mut self, port: u16, signal: Signal) -> Result<()> {
        let process = self.node(port).process.as_ref().expect("invariant: it runs");
        process.signal(signal).map_err(|source| Error::Signal { signal, port, source })
    }

    /// Waits for a node to exit after SIGTERM.
    pub fn await_end(&mut self, port: u16) -> Result<()> {
        let node = self.node(port);
        let process = node.process.as_mut().expect("invariant: it runs");
        wait_for("exit of a node", START_TIME, || (!process.is_running()).then_some(()))?;
        node.process = None;
        Ok(())
    }

    /// Removes the node at `port` from the cluster, if it is a member, and stops its process.
    pub fn remove(&mut self, port: u16) -> Result<()> {
        wait_for("removal of a node", START_TIME, || self.try_remove(port).ok())?;
        let mut process = self.node(port).process.take().expect("invariant: it runs");
        process.stop();
        self.wait_until_complete(START_TIME)
    }

    /// Fails while another membership change is in progress.
    fn try_remove(&self, port: u16) -> Result<()> {
        let mut leader = Client::connect(self.roles()?.0.port)?;
        match member_at(&leader.info("raft")?, port) {
            Some(id) => Ok(leader.call(&["RAFT.NODE", "REMOVE", &id]).map(drop)?),
            None => Ok(()),
        }
    }

    fn node(&mut self, port: u16) -> &mut Node {
        let node = self.nodes.iter_mut().find(|node| node.port == port);
        node.expect("invariant: one of our nodes")
    }
}

/// Waits until the nodes at `ports` run at the highest level that they support.
pub fn await_highest_level(ports: &[u16]) -> Result<(), ProcessError> {
    let is_upgraded = |port: &u16| {
        raft_info(*port).is_some_and(|it| it.count("raft_level") == it.count("raft_level_max"))
    };
    wait_for("rise to the highest level", START_TIME, || {
        ports.iter().all(is_upgraded).then_some(())
    })
}

/// Whether the node at `port` is one of exactly `voters` voters, knows a leader, and has no
/// membership change in progress.
pub fn is_complete(port: u16, voters: usize) -> bool {
    raft_info(port).is_some_and(|info| is_settled(&info, voters))
}

/// The id of the member with the client port `port`. Early versions report the peer port instead.
fn member_at(leader: &Info, port: u16) -> Option<String> {
    let numbers = [port, port + PEER_PORT_OFFSET].map(|port| format!("port={port}"));
    let is_there = |line: &&str| line.split(',').any(|it| numbers.iter().any(|port| port == it));
    let line = leader.lines_naming("raft_node").find(is_there);
    let (_, value) = line?.split_once(":id=")?;
    Some(value.split(',').next()?.to_owned())
}

/// `None` while the node does not answer.
pub fn raft_info(port: u16) -> Option<Info> {
    Client::connect(port).ok()?.info("raft").ok()
}

fn is_settled(info: &Info, voters: usize) -> bool {
    let number = |name: &str| info.field(name).and_then(|value| value.parse::<i64>().ok());
    info.field("raft_is_voting") == Some("yes")
        && info.field("raft_is_joint") == Some("no")
        && number("raft_num_voting_nodes") == i64::try_from(voters).ok()
        && number("raft_leader_id").is_some_and(|id| id > 0)
}

#[test]
fn a_node_is_settled_as_one_of_so_many_voters_with_a_leader() {
    let settled = "raft_is_voting:yes\r\nraft_leader_id:1\r\nraft_num_voting_nodes:3\r\n\
                   raft_is_joint:no\r\n";
    let is_settled_as = |text: &str, voters| is_settled(&Info::from(text), voters);
    assert!(is_settled_as(settled, 3));
    assert!(!is_settled_as(settled, 2));
    for (from, to) in [
        ("voting:yes", "voting:no"),
        ("leader_id:1", "leader_id:-1"),
        ("joint:no", "joint:yes"),
        ("raft_is_joint:no", ""),
    ] {
        assert!(!is_settled_as(&settled.replace(from, to), 3), "{to}");
    }
}

#[test]
fn a_member_is_found_by_either_port() {
    let info = Info::from(
        "raft_node_id:1\r\nraft_num_nodes:3\r\n\
         raft_node1:id=4,state=connected,voting=yes,addr=127.0.0.1,port=5002,conn_oks=1\r\n\
         raft_node2:id=17,state=connected,voting=no,addr=127.0.0.1,port=15003\r\n",
    );
    assert_eq!(member_at(&info, 5002), Some("4".to_owned()));
    assert_eq!(member_at(&info, 5003), Some("17".to_owned()));
    assert_eq!(member_at(&info, 500), None);
}
