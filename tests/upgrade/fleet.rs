//! A cluster whose nodes run the released binary, the current one, or a mix.

use rustix::process::Signal;

use crate::cluster::{Cluster, Node};
use crate::guests::Guests;
use crate::permit;
use crate::process::{Process, binary, free_ports, is_free};
use crate::wait::{self, LONG};
use crate::writers::Nodes;

pub struct Fleet {
    pub cluster: Cluster,
    /// The options of each node, for either binary.
    options: String,
    /// The level of the binary that the nodes started with.
    pub first_level: String,
}

impl Fleet {
    /// Starts nodes with the same peer list and binary.
    pub fn start(program: &str, count: u16) -> Self {
        let permit = permit::exclusive();
        let first = free_ports(count);
        let peers: Vec<String> =
            (first..first + count).map(|port| format!("127.0.0.1:{port}")).collect();
        let options = format!("--layout folded --peers {}", peers.join(","));
        let node = |port| start(program, port, &options);
        let nodes = (first..first + count).map(node).collect();
        let mut cluster = Cluster::of(nodes, permit);
        cluster.wait_until_complete();
        let highest = cluster.nodes[0].info("raft_level_max");
        wait::until_true("the level of the release", LONG, || {
            cluster.nodes.iter().all(|node| node.info("raft_level") == highest)
        });
        Self { cluster, options, first_level: highest.unwrap_or_else(|| "1".to_owned()) }
    }

    /// Stops a node and starts `program` with the same arguments. Checks that writes through the
    /// new node reach the other nodes' blocked, watching and subscribed clients.
    pub fn replace(&mut self, position: usize, signal: Signal, program: &str, nodes: &Nodes) {
        let is_other = |other: &usize| *other != position;
        let others = (0..self.cluster.nodes.len()).filter(is_other);
        let guests: Vec<Guests> =
            others.map(|other| Guests::arrive(&self.cluster.nodes[other])).collect();
        nodes.wait_for_work(&self.cluster);
        nodes.end(&mut self.cluster, position, signal);
        self.start_in_place(position, program);
        self.cluster.nodes[position].wait_ready();
        for guests in guests {
            guests.are_served(&self.cluster.nodes[position]);
        }
        self.cluster.wait_until_complete();
    }

    /// Stops a node and starts `program` in its place, without clients and without waiting for it.
    /// `program` may include extra options.
    pub fn end_and_start(&mut self, position: usize, signal: Signal, program: &str) {
        self.cluster.nodes[position].signal(signal);
        self.cluster.nodes[position].wait("the node ends");
        self.start_in_place(position, program);
    }

    fn start_in_place(&mut self, position: usize, program: &str) {
        let port = self.cluster.nodes[position].port;
        wait::until_true("free ports", LONG, || is_free(port));
        self.cluster.nodes[position] = start(program, port, &self.options);
    }

    /// Restarts a node with the current binary.
    pub fn upgrade(&mut self, position: usize, signal: Signal, nodes: &Nodes) {
        self.replace(position, signal, &binary(), nodes);
    }

    /// Transfers leadership to a node.
    pub fn let_lead(&self, position: usize) {
        let id = self.cluster.nodes[position].id();
        wait::until_true("the chosen leader", LONG, || {
            // Refused while another transfer is in progress, or while the node lags.
            let leader = self.cluster.leader();
            leader == position || {
                self.cluster.client(leader).call(&format!("RAFT.TRANSFER_LEADER {id}"));
                false
            }
        });
    }

    pub fn ports(&self) -> Vec<u16> {
        self.cluster.nodes.iter().map(|node| node.port).collect()
    }

    pub fn all(&self) -> Vec<usize> {
        (0..self.cluster.nodes.len()).collect()
    }
}

fn start(program: &str, port: u16, options: &str) -> Node {
    let (program, own) = program.split_once(' ').unwrap_or((program, ""));
    let options = format!("{options} {own}");
    Node::new(port, Process::start(program, &format!("node --port {port} {}", options.trim())))
}
