//! Losing a majority at once. With `on-majority-loss recover`, a survivor recovers automatically,
//! but only after new processes answer at the addresses of all lost voters.

use crate::client::{Client, Value, try_call};
use crate::cluster::{Cluster, Node};
use crate::lifecycle::local::{kill_node, start};
use crate::permit;
use crate::wait::{self, LONG};

/// Options for recovery, with a short timeout so that a lost quorum is noticed soon.
const RECOVER: &str = "--on-majority-loss recover --no-leader-timeout 1s";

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
            try_call(port, "GET k") == Some(Value::bulk("v"))
        });
    }
    let counted = Client::connect(survivor).info("raft_majority_losses_survived");
    assert_eq!(counted.as_deref(), Some("1"));
    local.stop();
}

#[test]
fn a_survivor_waits_while_one_of_the_lost_is_silent() {
    let mut nodes = Cluster::listed(3, RECOVER).started();
    assert_eq!(nodes[0].client().call("SET k v"), Value::ok());
    // One of the lost voters still lives, behind a possible partition.
    nodes[1].pause();
    nodes[2].kill();
    nodes[2].spawn();
    nodes[0].wait_for("raft_state", "quorum_lost");
    nodes[0].wait_for_log("no response from the address of member");
    assert_eq!(nodes[0].info("raft_state").as_deref(), Some("quorum_lost"));
    nodes[1].resume();
    for node in nodes.iter() {
        node.wait_ready();
        assert_eq!(node.client().call("GET k"), Value::bulk("v"));
        assert_eq!(node.info("raft_majority_losses_survived").as_deref(), Some("0"));
    }
}

#[test]
fn of_two_survivors_one_goes_on_and_the_other_ends_to_join_it() {
    let mut nodes = Cluster::listed(5, RECOVER).started();
    assert_eq!(nodes[0].client().call("SET k v"), Value::ok());
    nodes[2..].iter_mut().for_each(Node::kill);
    nodes[2..].iter_mut().for_each(Node::spawn);
    let ended = wait::until("one of the survivors ends", LONG, || {
        (0..2).find(|position| !nodes[*position].is_running())
    });
    assert!(!nodes[ended].wait("it ends").success(), "so that a supervisor starts it again");
    nodes[ended].spawn();
    for node in nodes.iter() {
        node.wait_ready();
        assert_eq!(node.client().call("GET k"), Value::bulk("v"));
    }
    let cluster = nodes[0].info("raft_dbid");
    assert!(nodes.iter().all(|node| node.info("raft_dbid") == cluster));
}
