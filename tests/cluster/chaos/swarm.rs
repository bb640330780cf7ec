//! A cluster under chaos: reads its state from INFO, and injects faults.

use std::collections::HashMap;
use std::time::Duration;

use rustix::process::Signal;

use super::load::Load;
use crate::client::Client;
use crate::cluster::{Cluster, Layout};
use crate::wait;

/// Polling interval. Each poll costs CPU time, which is scarce under load.
const LOOK: Duration = Duration::from_millis(10);

/// Timeout for a node to die, restart, load a snapshot and replace its predecessor, on a slow
/// machine under load.
const TIMEOUT: Duration = Duration::from_secs(90);

/// How long a node is paused: too short to break its connections, but long enough for an election.
const STANDSTILL: Duration = Duration::from_secs(3);

/// A fault to inject into a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blow {
    Kill,
    Terminate,
    StandStill,
}

pub struct Swarm {
    pub cluster: Cluster,
    options: String,
}

/// The fields of INFO raft.
pub struct Info(HashMap<String, String>);

impl Info {
    pub fn of(port: u16, timeout: Duration) -> Option<Self> {
        let mut client = Client::try_connect(port).ok()?;
        client.set_timeout(timeout).ok()?;
        let text = client.try_call("INFO raft").ok()?.text();
        let fields = text.lines().filter_map(|line| line.trim_end().split_once(':'));
        Some(Self(fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()))
    }

    pub fn get(&self, name: &str) -> &str {
        self.0.get(&format!("raft_{name}")).map_or("", String::as_str)
    }

    pub fn leads(&self) -> bool {
        self.get("role") == "leader"
    }

    /// Whether the node is a voter that knows a leader, in a cluster of `count` settled members.
    pub fn is_settled(&self, count: usize) -> bool {
        self.is_settled_with_observers(count, 0)
    }

    /// Like [`Info::is_settled`], where some of the `count` members are observers.
    pub fn is_settled_with_observers(&self, count: usize, observers: usize) -> bool {
        self.get("state") == "up"
            && (self.get("is_voting") == "yes" || self.get("is_observer") == "yes")
            && self.get("is_joint") == "no"
            && self.get("num_nodes") == count.to_string()
            && self.get("num_voting_nodes") == (count - observers).to_string()
            && self.get("leader_id").parse::<u64>().is_ok_and(|id| id > 0)
    }

    /// Whether all followers have nearly caught up with this leader.
    pub fn is_followed(&self, count: usize) -> bool {
        let lines = self.0.iter().filter(|(name, _)| {
            name.strip_prefix("raft_node").is_some_and(|rest| rest.parse::<u32>().is_ok())
        });
        lines.filter(|(_, line)| line.contains(",progress=replicate,")).count() + 1 == count
    }
}

/// Waits for `condition`, and fails at once if a client has failed.
fn wait(load: &Load, what: &str, mut condition: impl FnMut() -> bool) {
    wait::until_true(what, TIMEOUT, || {
        load.check();
        let holds = condition();
        if !holds {
            wait::rest(LOOK);
        }
        holds
    });
}

/// Waits until every node is a voter that has caught up, and no member is joining or leaving. From
/// then on clients accept no errors of any node.
pub fn settle(load: &Load) {
    let count = load.hosts.len();
    wait(load, "a settled cluster", || {
        let infos: Vec<_> = load.hosts.iter().map(|host| Info::of(host.port, wait::LONG)).collect();
        infos.iter().all(|info| info.as_ref().is_some_and(|info| info.is_settled(count)))
            && infos.iter().flatten().any(|info| info.leads() && info.is_followed(count))
    });
    load.hosts.iter().for_each(|host| host.settle());
}

impl Swarm {
    pub fn start(count: u16, layout: Layout, options: &str) -> Self {
        let cluster = Cluster::start_many(count, layout, options);
        let options = format!("{} {options}", layout.option());
        Self { cluster, options }
    }

    pub fn strike(&mut self, load: &Load, victim: usize, blow: Blow) {
        println!("chaos: {blow:?} node {victim} at {}", self.cluster.nodes[victim].port);
        match blow {
            Blow::Kill | Blow::Terminate => load.hosts[victim].disturb(),
            Blow::StandStill => load.hosts[victim].strain(),
        }
        let node = &mut self.cluster.nodes[victim];
        match blow {
            Blow::Kill => node.kill(),
            Blow::Terminate => {
                node.stop();
            }
            Blow::StandStill => {
                node.signal(Signal::STOP);
                wait::rest(STANDSTILL);
                node.signal(Signal::CONT);
            }
        }
    }

    /// Starts the node again with the same command line.
    pub fn restart(&mut self, position: usize) {
        println!("chaos: start node {position}");
        self.cluster.restart(position, &self.options.clone());
    }

    /// Waits until a restarted node is a member, alongside its predecessor or in its place.
    pub fn wait_until_admitted(&self, load: &Load, position: usize) {
        let port = self.cluster.nodes[position].port;
        wait(load, "a restarted node is admitted", || {
            let id = Info::of(port, wait::LONG).map(|info| info.get("node_id").to_owned());
            id.is_some_and(|id| id.parse::<u64>().is_ok_and(|id| id > 0))
        });
    }

    /// Transfers leadership. Concurrent faults may make this fail.
    pub fn move_leadership(&mut self, leader: usize) {
        let reply = self.cluster.client(leader).call("RAFT.TRANSFER_LEADER").text();
        println!("chaos: node {leader} is asked to hand leadership on: {reply}");
    }

    /// Stops every node, and checks that each exits successfully.
    pub fn stop(mut self) {
        for node in &mut self.cluster.nodes {
            node.signal(Signal::INT);
        }
        for node in &mut self.cluster.nodes {
            let status = node.wait("the end of a node");
            assert!(status.success(), "a node that was asked to stop ended with {status}");
        }
    }
}
