//! Losing a majority at once. With `on-majority-loss recover`, a survivor recovers automatically,
//! but only after new processes answer at the addresses of all lost voters.

use crate::client::{Client, Value};
use crate::cluster::{Node, start_node};
use crate::lifecycle::local::{kill_node, start};
use crate::permit;
use crate::process::{free_ports, is_free};
use crate::wait::{self, LONG};

/// Options for recovery, with a short timeout so that a lost quorum is noticed soon.
const RECOVER: &str = "--on-majority-loss recover --no-leader-timeout 1s";

/// `count` nodes, each with the full peer list.
fn listed(count: u16, options: &str) -> (Vec<Node>, String) {
    let first = free_ports(count);
    let list = (first..first + count).map(|port| format!("127.0.0.1:{port}"));
    let options = format!("--peers {} {options}", list.collect::<Vec<_>>().join(","));
    let start = |port| Node::new(port, start_node(port, &options));
    let nodes: Vec<Node> = (first..first + count).map(start).collect();
    nodes.iter().for_each(Node::wait_ready);
    (nodes, options)
}

fn restart(node: &mut Node, options: &str) {
    wait::until_true("free ports", LONG, || is_free(node.port));
    *node = Node::new(node.port, start_node(node.port, options));
}

fn wait_for_state(node: &Node, state: &str) {
    wait::until_true(state, LONG, || node.info("raft_state").as_deref() == Some(state));
}

#[test]
fn a_cache_under_a_supervisor_outlives_the_loss_of_its_majority() {
    let _permit = permit::light();
    let mut local = start(3, &format!("--respawn {RECOVER}"));
    assert_eq!(Client::connect(local.ports[0]).call("SET k v"), Value::ok());
    let (survivor, victims) = (local.ports[0], [local.ports[1], local.ports[2]]);
    victims.iter().for_each(|victim| kill_node(&local, *victim));
    victims.iter().for_each(|_| local.wait_for_respawn());
    for port in [survivor, victims[0], victims[1]] {
        wait::until_true("the data is served again", LONG, || {
            let Ok(mut client) = Client::try_connect(port) else { return false };
            client.try_call("GET k").is_ok_and(|value| value == Value::bulk("v"))
        });
    }
    let counted = Client::connect(survivor).info("raft_majority_losses_survived");
    assert_eq!(counted.as_deref(), Some("1"));
    local.stop();
}

#[test]
fn a_survivor_waits_while_one_of_the_lost_is_silent() {
    let _permit = permit::light();
    let (mut nodes, options) = listed(3, RECOVER);
    assert_eq!(nodes[0].client().call("SET k v"), Value::ok());
    // One of the lost voters still lives, behind a possible partition.
    nodes[1].pause();
    nodes[2].kill();
    restart(&mut nodes[2], &options);
    wait_for_state(&nodes[0], "quorum_lost");
    wait::until_true("it says why it waits", LONG, || {
        nodes[0].log().contains("no response from the address of member")
    });
    assert_eq!(nodes[0].info("raft_state").as_deref(), Some("quorum_lost"));
    nodes[1].resume();
    for node in &nodes {
        node.wait_ready();
        assert_eq!(node.client().call("GET k"), Value::bulk("v"));
        assert_eq!(node.info("raft_majority_losses_survived").as_deref(), Some("0"));
    }
}

#[test]
fn of_two_survivors_one_goes_on_and_the_other_ends_to_join_it() {
    let _permit = permit::light();
    let (mut nodes, options) = listed(5, RECOVER);
    assert_eq!(nodes[0].client().call("SET k v"), Value::ok());
    nodes[2..].iter_mut().for_each(Node::kill);
    nodes[2..].iter_mut().for_each(|node| restart(node, &options));
    let ended = wait::until("one of the survivors ends", LONG, || {
        (0..2).find(|position| !nodes[*position].is_running())
    });
    assert!(!nodes[ended].wait("it ends").success(), "so that a supervisor starts it again");
    restart(&mut nodes[ended], &options);
    for node in &nodes {
        node.wait_ready();
        assert_eq!(node.client().call("GET k"), Value::bulk("v"));
    }
    let cluster = nodes[0].info("raft_dbid");
    assert!(nodes.iter().all(|node| node.info("raft_dbid") == cluster));
}
