//! Checks after each operation that all nodes serve again, have all acknowledged keys, and expire
//! keys. Until then, a node that is not serving must report what it is waiting for.

use std::time::{Duration, Instant};

use super::clients::Clients;
use super::fleet::{Fleet, Machine, say};
use super::operations::NODES_MAX;
use crate::client::{Client, Value};
use crate::cluster::check_digests;
use crate::raft_info::Info;
use crate::wait;

/// Polling interval; each poll costs CPU time.
const LOOK: Duration = Duration::from_millis(50);

/// Timeout for the cluster to settle. It may have to remove a dead voter, start a node or send a
/// snapshot.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A node that is unavailable for longer than this must report why.
const SILENCE: Duration = Duration::from_secs(8);

pub struct Watch<'a> {
    clients: &'a Clients,
    /// How many keys of each client have been checked already.
    checked: Vec<usize>,
}

/// Whether a node serves, or says why not.
fn explains(info: &Info) -> bool {
    let is_told = |field| !info.get(field).is_empty();
    info.get("serves") == "yes"
        || is_told("waiting_for")
        || is_told("join_refusal")
        || ["uninitialized", "quorum_lost", "removed"].contains(&info.get("state"))
}

/// Whether this node is a voter in a complete cluster of `count` nodes. A fifth voter that has
/// exited may remain a member, since removing it would not improve fault tolerance.
fn is_well(info: &Info, count: usize) -> bool {
    let members = info.get("num_nodes").parse().unwrap_or(0);
    let is_complete = members == count || members == NODES_MAX && members == count + 1;
    is_complete && info.is_settled(members) && info.get("is_ready") == "yes"
}

fn describe(machine: &Machine) -> String {
    let reported =
        Client::try_connect(machine.node.port).and_then(|mut it| it.try_call("INFO raft"));
    let reported = reported.map_or_else(|error| error.to_string(), |text| text.text());
    let log = machine.node.log();
    let lines: Vec<_> = log.lines().collect();
    let last = lines[lines.len().saturating_sub(30)..].join("\n");
    format!("node {} at {}\n{reported}\n{last}\n", machine.name, machine.node.port)
}

impl<'a> Watch<'a> {
    pub fn new(clients: &'a Clients) -> Self {
        Self { clients, checked: clients.progress() }
    }

    /// Waits until every node is a caught-up voter, and none is joining or leaving.
    pub fn settle(&mut self, fleet: &Fleet) {
        let ports = fleet.ports().iter().map(u16::to_string).collect::<Vec<_>>().join(" ");
        say(&format!("for p in {ports}; do redis-cli -p $p RAFT.WAIT_READY 60000; done"));
        let count = fleet.len();
        let (began, mut riddle) = (Instant::now(), None);
        loop {
            self.clients.check();
            let infos: Vec<_> = fleet.machines.iter().map(Machine::info).collect();
            let is_settled =
                |info: &Option<Info>| info.as_ref().is_some_and(|info| is_well(info, count));
            if infos.iter().all(is_settled)
                && infos.iter().flatten().any(|info| info.leads() && info.is_followed(count))
            {
                break;
            }
            if infos.iter().all(|info| info.as_ref().is_some_and(explains)) {
                riddle = None;
            }
            let since = *riddle.get_or_insert_with(Instant::now);
            if since.elapsed() > SILENCE || began.elapsed() > TIMEOUT {
                let told: Vec<_> = fleet.machines.iter().map(describe).collect();
                let what = if since.elapsed() > SILENCE { "says nothing" } else { "stays so" };
                panic!("a node does not serve, and {what}:\n{}", told.join("\n"));
            }
            wait::rest(LOOK);
        }
        self.check_new(fleet);
        check_time(fleet);
    }

    /// Checks that each node has the keys that were acknowledged since the last call.
    fn check_new(&mut self, fleet: &Fleet) {
        let progress = self.clients.progress();
        for port in fleet.ports() {
            self.clients.verify(port, &self.checked);
        }
        self.checked = progress;
    }

    /// Checks that each node has all acknowledged keys, and that all nodes have the same data.
    ///
    /// Precondition: the clients have stopped.
    pub fn check_all(&self, fleet: &Fleet) {
        let none = vec![0; self.checked.len()];
        for port in fleet.ports() {
            self.clients.verify(port, &none);
        }
        check_digests(&fleet.ports());
        let keys: usize = self.clients.progress().iter().sum();
        say(&format!("# {keys} acknowledged keys are on every node"));
    }
}

/// Checks that a key expires in time, whatever the clocks of the machines do.
fn check_time(fleet: &Fleet) {
    let mut clients: Vec<_> = fleet.ports().into_iter().map(Client::connect).collect();
    assert_eq!(clients[0].call("SET brief v PX 300"), Value::ok());
    for client in &mut clients {
        wait::until_true("a key ends in time", Duration::from_secs(5), || {
            wait::rest(LOOK);
            client.call("GET brief") == Value::Null
        });
    }
}
