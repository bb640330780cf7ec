//! Bootstrapping from a peer list, and recovering from the loss of a majority or all nodes: what
//! nodes do automatically, what they leave to an operator, and what they refuse.

use rustix::process::Signal;
use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_one_layout};
use crate::permit;
use crate::process::{PEER_PORT_OFFSET, addresses, free_ports};
use crate::wait::{self, LONG};

on_one_layout!(
    listed_nodes_form_one_cluster_whatever_the_order,
    a_fresh_majority_waits_for_its_survivor_until_an_operator_decides,
);

/// Plans three nodes, each of which lists the peers in a different order.
fn plan(options: &str) -> Cluster {
    Cluster::plan(3, |position, ports| {
        let rotated = [0, 1, 2].map(|offset| ports[(position + offset) % 3]);
        format!("--peers {} {options}", addresses(&rotated))
    })
}

fn start(options: &str) -> Cluster {
    let mut listed = plan(options);
    [2, 0, 1].into_iter().for_each(|position| listed[position].start());
    wait_for_quorum(&listed);
    listed
}

fn wait_for_quorum(listed: &Cluster) {
    for node in &listed.nodes {
        node.wait_for("raft_num_voting_nodes", "3");
        node.wait_for("raft_num_nodes", "3");
        node.wait_for("raft_quorum_ok", "yes");
    }
}

/// A short timeout, so that a lost quorum is noticed soon.
const QUICK: &str = "--no-leader-timeout 1s";

fn listed_nodes_form_one_cluster_whatever_the_order(layout: Layout) {
    let mut listed = start(layout.option());
    let cluster = listed[0].cluster_id();
    assert_eq!(cluster.len(), 32);
    assert_eq!(listed.client(1).call("SET k v"), Value::ok());
    for position in 0..3 {
        assert_eq!(listed[position].cluster_id(), cluster);
        assert_eq!(listed.client(position).call("GET k"), Value::bulk("v"));
        assert_eq!(listed[position].info("raft_waiting_for"), None);
    }
    // Restarted with the same command line, the node finds the cluster and replaces its
    // predecessor.
    listed[1].kill();
    listed[1].start();
    wait_for_quorum(&listed);
    assert_eq!(listed[1].cluster_id(), cluster);
    assert_eq!(listed.client(1).call("GET k"), Value::bulk("v"));
    let id: u64 = listed[1].number("raft_node_id");
    assert!(id > 3, "a new member, not the founder {id}");
}

#[test]
fn while_a_listed_node_is_silent_nobody_serves_and_it_is_named() {
    let mut listed = plan("");
    listed[0].start();
    listed[2].start();
    let silent = format!("no answer from 127.0.0.1:{}", listed[1].port);
    for position in [0, 2] {
        listed[position].wait_for("raft_waiting_for", &silent);
        assert_eq!(listed[position].info("raft_state").as_deref(), Some("joining"));
        assert_eq!(listed[position].cluster_id(), "");
        let refused = listed.client(position).call("SET k v");
        assert_eq!(refused, Value::error("LOADING No Raft Cluster (joining now)"));
    }
    // An operator can override this: the others join the cluster that RAFT.CLUSTER INIT creates.
    let created = listed.client(2).call("RAFT.CLUSTER INIT").text();
    assert!(created.starts_with("OK "), "{created}");
    listed[1].start();
    wait_for_quorum(&listed);
    for position in 0..3 {
        assert_eq!(format!("OK {}", listed[position].cluster_id()), created);
    }
}

#[test]
fn listed_nodes_that_leave_a_total_loss_to_the_operator_found_nothing() {
    let mut listed = plan("--on-total-loss manual");
    (0..3).for_each(|position| listed[position].start());
    let waiting = "all listed nodes are fresh: RAFT.CLUSTER INIT decides";
    (0..3).for_each(|position| listed[position].wait_for("raft_waiting_for", waiting));
    assert!(listed.client(1).call("RAFT.CLUSTER INIT").text().starts_with("OK "));
    wait_for_quorum(&listed);
}

#[test]
fn listed_nodes_find_each_other_behind_their_password() {
    let mut listed = plan("--requirepass secret");
    (0..3).for_each(|position| listed[position].start());
    let voters = |port: u16| {
        let mut client = Client::try_connect(port).ok()?;
        assert_eq!(client.call("AUTH secret"), Value::ok());
        client.info("raft_num_voting_nodes")
    };
    for port in listed.ports() {
        wait::until_true("three voters", LONG, || voters(port).as_deref() == Some("3"));
        let asked = Client::connect(port).call("RAFT.CLUSTER STATE").text();
        assert!(asked.starts_with("NOAUTH "), "{asked}");
    }
}

fn a_fresh_majority_waits_for_its_survivor_until_an_operator_decides(layout: Layout) {
    let mut listed = start(&format!("{QUICK} {}", layout.option()));
    let previous = listed[0].cluster_id();
    assert_eq!(listed.client(1).call("SET k v"), Value::ok());
    assert_eq!(listed.client(0).call("INCR n"), Value::Integer(1));
    let recover = |cluster: &str, last: &str| {
        format!("RAFT.CLUSTER FORCE-RECOVER {cluster} {last} ACCEPT-DATA-LOSS")
    };
    let healthy = listed.client(0).call(&recover(&previous, "2:5"));
    assert_eq!(healthy, Value::error("ERR the quorum is not lost"));
    let known = listed[2].info("raft_node_id").unwrap();
    [1, 2].into_iter().for_each(|position| listed[position].kill());
    [1, 2].into_iter().for_each(|position| listed[position].start());
    listed[0].wait_for("raft_state", "quorum_lost");
    assert_eq!(listed.client(0).call("GET k"), Value::error("CLUSTERDOWN No raft leader"));
    // The survivor reports its known members, and the processes that ask to replace them.
    for position in [1, 2] {
        let slot = format!("slot=127.0.0.1:{},", listed[position].port);
        wait::until_true("the fresh node is seen to ask", LONG, || {
            let lines = (1..=3).filter_map(|n| listed[0].info(&format!("raft_slot{n}")));
            let line = lines.into_iter().find(|line| line.starts_with(&slot));
            line.is_some_and(|line| !line.ends_with("asking_boot=-") && line.contains("heard=no"))
        });
        // A fresh majority does not form a cluster: the two find the survivor and wait for it.
        let waiting = listed[position].info("raft_waiting_for").unwrap();
        assert!(waiting.contains("CLUSTERDOWN No raft leader"), "{waiting}");
        assert_eq!(listed[position].cluster_id(), "");
        let refused = listed.client(position).call("SET k w");
        assert_eq!(refused, Value::error("LOADING No Raft Cluster (joining now)"));
    }
    let last = listed[0].info("raft_last_log_id").unwrap();
    let other = "0".repeat(32);
    for (command, refusal) in [
        (recover(&other, &last), format!("ERR this node belongs to cluster {previous}")),
        (recover(&previous, "1:1"), format!("ERR the log of this node ends with {last}")),
    ] {
        assert_eq!(listed.client(0).call(&command), Value::error(&refusal));
    }
    let fresh = listed.client(1).call(&recover(&previous, &last));
    assert_eq!(fresh, Value::error("LOADING No Raft Cluster (joining now)"));
    let created = listed.client(1).call("RAFT.CLUSTER INIT");
    assert_eq!(created, Value::error("ERR a listed node is in a cluster"));
    assert_eq!(listed[0].info("raft_state").as_deref(), Some("quorum_lost"));
    let recovered = listed.client(0).call(&recover(&previous, &last)).text();
    let cluster = recovered.strip_prefix("OK ").unwrap_or_else(|| panic!("{recovered}"));
    assert_ne!(cluster, previous);
    // The survivor's data is served again, and the fresh nodes have joined under new ids.
    wait_for_quorum(&listed);
    for position in 0..3 {
        assert_eq!(listed[position].cluster_id(), cluster);
        assert_eq!(listed.client(position).call("GET k"), Value::bulk("v"));
    }
    assert_eq!(listed.client(2).call("INCR n"), Value::Integer(2));
    let id: u64 = listed[2].number("raft_node_id");
    assert!(id > known.parse().unwrap());
    assert_eq!(listed[0].info("raft_state").as_deref(), Some("up"));
    assert_eq!(listed[0].info("raft_last_log_id"), None);
}

#[test]
fn a_majority_that_was_only_silent_never_mixes_with_what_was_recovered() {
    let listed = start(QUICK);
    let previous = listed[0].cluster_id();
    assert_eq!(listed.client(0).call("SET k both"), Value::ok());
    [1, 2].into_iter().for_each(|position| listed[position].signal(Signal::STOP));
    listed[0].wait_for("raft_state", "quorum_lost");
    let last = listed[0].info("raft_last_log_id").unwrap();
    let recover = format!("RAFT.CLUSTER FORCE-RECOVER {previous} {last} ACCEPT-DATA-LOSS");
    let recovered = listed.client(0).call(&recover).text();
    assert!(recovered.starts_with("OK "), "{recovered}");
    assert_eq!(listed.client(0).call("SET k survivor"), Value::ok());
    [1, 2].into_iter().for_each(|position| listed[position].signal(Signal::CONT));
    // The two are a majority of the old cluster, and continue it without the third.
    wait::until_true("the former cluster serves", LONG, || {
        listed.client(1).call("SET k majority") == Value::ok()
    });
    let refusals = || listed[1].info("raft_node1").unwrap().contains("state=connected");
    wait::until_true("they have no link to the survivor", LONG, || !refusals());
    for (position, value) in [(0, "survivor"), (1, "majority"), (2, "majority")] {
        assert_eq!(listed.client(position).call("GET k"), Value::bulk(value));
    }
    assert_eq!(listed[1].cluster_id(), previous);
    assert_eq!(listed[2].cluster_id(), previous);
    assert_eq!(recovered, format!("OK {}", listed[0].cluster_id()));
    assert_eq!(listed[0].info("raft_num_nodes").as_deref(), Some("1"));
}

#[test]
fn a_majority_that_comes_back_ends_the_halt_of_the_survivor() {
    let listed = start(QUICK);
    let cluster = listed[2].cluster_id();
    assert_eq!(listed.client(2).call("SET k v"), Value::ok());
    [0, 1].into_iter().for_each(|position| listed[position].signal(Signal::STOP));
    listed[2].wait_for("raft_state", "quorum_lost");
    let last = listed[2].info("raft_last_log_id").unwrap();
    [0, 1].into_iter().for_each(|position| listed[position].signal(Signal::CONT));
    listed[2].wait_for("raft_quorum_ok", "yes");
    listed[2].wait_for("raft_state", "up");
    let recover = format!("RAFT.CLUSTER FORCE-RECOVER {cluster} {last} ACCEPT-DATA-LOSS");
    assert_eq!(listed.client(2).call(&recover), Value::error("ERR the quorum is not lost"));
    assert_eq!(listed.client(2).call("GET k"), Value::bulk("v"));
    assert_eq!(listed[2].cluster_id(), cluster);
}

#[test]
fn when_all_are_lost_the_nodes_of_a_file_found_a_new_empty_cluster() {
    let mut listed = plan("");
    let line = |port: &u16| format!("node-{port} 127.0.0.1:{}\n", port + PEER_PORT_OFFSET);
    let text: String = listed.ports().iter().map(line).collect();
    let file = Scratch::file("nodes.conf", format!("# cluster ports\n{text}"));
    listed.iter_mut().for_each(|node| node.options = format!("--cluster-config-file {file}"));
    (0..3).for_each(|position| listed[position].start());
    wait_for_quorum(&listed);
    let previous = listed[0].cluster_id();
    assert_eq!(listed.client(0).call("SET k v"), Value::ok());
    (0..3).for_each(|position| listed[position].kill());
    (0..3).for_each(|position| listed[position].start());
    wait_for_quorum(&listed);
    let cluster = listed[0].cluster_id();
    assert_ne!(cluster, previous, "clients can tell that their data is gone");
    assert_eq!(listed.client(2).call("GET k"), Value::Null);
    assert_eq!(listed.client(1).call("SET k w"), Value::ok());
    assert_eq!(listed.client(0).call("GET k"), Value::bulk("w"));
}

/// Starts a node that must refuse to start, and returns its one-line error.
fn refusal(arguments: &str) -> String {
    let complaint = crate::process::refusal(arguments);
    assert_eq!(complaint.trim_end().lines().count(), 1, "{complaint}");
    complaint
}

#[test]
fn a_list_that_makes_no_sense_is_refused_in_one_line() {
    let _permit = permit::light();
    let port = free_ports(1);
    let (own, other) = (format!("127.0.0.1:{port}"), "127.0.0.1:1");
    for (options, expected) in [
        (format!("--peers {other},127.0.0.1:2"), format!("this node, {own}, is not in the list")),
        (format!("--peers {own},{other},{other}"), format!("{other} is listed twice")),
        (format!("--peers {own},nowhere"), "must be in the form of".to_owned()),
        (format!("--peers {own},{other} --init"), "exclude each other".to_owned()),
        (format!("--peers {own},{other} --join {other}"), "exclude each other".to_owned()),
        (
            "--cluster-config-file /nonexistent".to_owned(),
            "/nonexistent: cannot be read".to_owned(),
        ),
    ] {
        let complaint = refusal(&format!("node --port {port} {options}"));
        assert!(complaint.contains(&expected), "{complaint}");
    }
    for (text, expected) in [
        (format!("a {own}\nb\n"), "line 2: 'b' is not of the form 'name host:port'"),
        (format!("a {own}\na {other}\n"), "a is listed twice"),
        (format!("a {other}\n"), "is not in the list"),
    ] {
        let file = Scratch::file("bad.conf", &text);
        let complaint = refusal(&format!("node --port {port} --cluster-config-file {file}"));
        assert!(complaint.contains(expected), "{complaint}");
    }
}
