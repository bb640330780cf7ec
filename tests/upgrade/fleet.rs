//! A cluster whose nodes run the released binary, the current one, or a mix.

use rustix::process::Signal;

use crate::cluster::{Cluster, Node};
use crate::guests::Guests;
use crate::permit;
use crate::process::binary;
use crate::writers::Nodes;

pub struct Fleet {
    pub cluster: Cluster,
    /// The options of each node, for either binary.
    options: String,
}

impl Fleet {
    /// Starts nodes with the same peer list and binary.
    pub fn start(program: &str, count: u16) -> Self {
        let fleet = Self::start_with(program, count, "");
        fleet.cluster.iter().for_each(Node::wait_for_level);
        fleet
    }

    /// Like [`Fleet::start`], without waiting for a level. Replacements do not get `extra`.
    pub fn start_with(program: &str, count: u16, extra: &str) -> Self {
        // A release is unoptimised. If it lags too, it stops before it has answered all commands.
        let _permit = permit::whole_machine();
        let mut cluster = Cluster::listed(count, "--layout folded");
        let options = cluster[0].options.clone();
        for node in cluster.iter_mut() {
            node.program = program.to_owned();
            format!("{options} {extra}").trim_end().clone_into(&mut node.options);
        }
        let mut cluster = cluster.spawned();
        cluster.wait_until_complete();
        Self { cluster, options }
    }

    /// Stops a node and starts `program` with the same arguments. Checks that writes through the
    /// new node reach the other nodes' blocked, watching and subscribed clients.
    pub fn replace(&mut self, position: usize, signal: Signal, program: &str, nodes: &Nodes) {
        let others = self.cluster.others(&[position]).into_iter();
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
        let (program, extra) = program.split_once(' ').unwrap_or((program, ""));
        let node = &mut self.cluster[position];
        (node.program, node.options) = (program.to_owned(), format!("{} {extra}", self.options));
        node.spawn();
    }

    /// Restarts all nodes with `program`, one at a time and without clients.
    pub fn roll(&mut self, program: &str) {
        for position in self.cluster.all() {
            self.end_and_start(position, Signal::TERM, program);
            self.cluster[position].wait_ready();
        }
    }

    /// Restarts a node with the current binary.
    pub fn upgrade(&mut self, position: usize, signal: Signal, nodes: &Nodes) {
        self.replace(position, signal, &binary(), nodes);
    }
}
