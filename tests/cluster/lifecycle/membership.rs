//! Commands that add and remove members and transfer leadership: their replies, errors and effect
//! on other clients.

use crate::client::Value;
use crate::cluster::{Cluster, Layout, on_both_layouts, on_one_layout};
use crate::faults::failover::count_during;
use crate::permit;
use crate::wait::{self, LONG};

on_both_layouts!(
    a_follower_removed_while_paused_does_not_disrupt_the_cluster,
    a_leader_removes_itself,
    a_cluster_shrinks_to_one_voter_and_grows_again,
);

on_one_layout!(
    refused_removals_are_explained,
    one_change_of_the_voters_at_a_time,
    refused_transfers_are_explained,
);

const REMOVED: &str = "NOCLUSTER No Raft Cluster (this node has been removed)";

fn a_follower_removed_while_paused_does_not_disrupt_the_cluster(layout: Layout) {
    let _permit = permit::heavy();
    // The long timeout prevents elections on a slow machine.
    let mut cluster = Cluster::start_with(layout, "--raft.election-timeout 10000");
    let leader = cluster.leader();
    let term = cluster.nodes[leader].term();
    let followers = cluster.followers();
    let (victim, other) = (followers[0], followers[1]);
    let id = cluster.nodes[victim].id();
    let ports = [cluster.nodes[leader].port, cluster.nodes[other].port];
    let mut waiting = cluster.client(victim);
    waiting.send_command("BLPOP queue 0");
    cluster.nodes[victim].wait_for("blocked_clients", "1");
    count_during(&mut cluster, &ports, |cluster| {
        cluster.nodes[victim].pause();
        let mut admin = cluster.client(leader);
        assert_eq!(admin.call(&format!("RAFT.NODE REMOVE {id}")), Value::ok());
        assert_eq!(cluster.nodes[leader].voters(), 2);
        cluster.nodes[victim].resume();
        cluster.nodes[victim].wait_for("raft_state", "removed");
    });
    assert_eq!(cluster.leader(), leader);
    assert_eq!(cluster.nodes[leader].term(), term, "nobody stood for election");
    assert_eq!(waiting.receive().unwrap(), Value::error(REMOVED));
    let mut removed = cluster.client(victim);
    for command in ["GET counter", "INCR counter"] {
        assert_eq!(removed.call(command), Value::error(REMOVED));
    }
    let down = "MASTERDOWN this node has been removed from its cluster";
    assert_eq!(removed.call("PING"), Value::error(down));
    let not_ready = "TIMEOUT not ready: the node is not a voter";
    assert_eq!(removed.call("RAFT.WAIT_READY 1"), Value::error(not_ready));
    assert_eq!(removed.call("RAFT.CLUSTER INIT"), Value::error("ERR Already cluster member"));
}

fn a_leader_removes_itself(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let leader = cluster.leader();
    let id = cluster.nodes[leader].id();
    let ports: Vec<u16> =
        cluster.followers().iter().map(|position| cluster.nodes[*position].port).collect();
    count_during(&mut cluster, &ports, |cluster| {
        let mut admin = cluster.client(leader);
        assert_eq!(admin.call(&format!("RAFT.NODE REMOVE {id}")), Value::ok());
        cluster.nodes[leader].wait_for("raft_state", "removed");
    });
    let new_leader = cluster.leader();
    assert_ne!(new_leader, leader);
    assert_eq!(cluster.nodes[new_leader].voters(), 2);
    assert_eq!(cluster.client(leader).call("GET counter"), Value::error(REMOVED));
}

fn a_cluster_shrinks_to_one_voter_and_grows_again(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let leader = cluster.leader();
    let followers = cluster.followers();
    let ids = followers.iter().map(|position| cluster.nodes[*position].id()).collect::<Vec<_>>();
    let own_id = cluster.nodes[leader].id();
    let mut admin = cluster.client(leader);
    assert_eq!(admin.call("SET k v"), Value::ok());
    // A dead follower is removed first, then a live one.
    cluster.nodes[followers[0]].kill();
    assert_eq!(admin.call(&format!("RAFT.NODE REMOVE {}", ids[0])), Value::ok());
    let mut remove = || admin.call(&format!("RAFT.NODE REMOVE {}", ids[1]));
    // The previous change is committed, but may not have finished.
    let reply = wait::until("a change", LONG, || {
        let reply = remove();
        (reply != Value::error("ERR one voting change only")).then_some(reply)
    });
    assert_eq!(reply, Value::ok());
    let voters = || cluster.nodes[leader].voters();
    wait::until_true("one voter", LONG, || voters() == 1);
    let last = wait::until("an answer", LONG, || {
        let reply = admin.call(&format!("RAFT.NODE REMOVE {own_id}"));
        (reply != Value::error("ERR one voting change only")).then_some(reply)
    });
    assert_eq!(last, Value::error("ERR the last voter cannot be removed"));
    assert_eq!(admin.call("SET k w"), Value::ok(), "it goes on alone");
    assert_eq!(admin.call("RAFT.WAIT_READY 5000"), Value::ok());
    cluster.nodes[followers[1]].kill();
    for position in followers {
        cluster.restart_through(position, &[leader], layout.option());
    }
    cluster.wait_until_complete();
    for node in &cluster.nodes {
        node.wait_ready();
        assert_eq!(node.client().call("GET k"), Value::bulk("w"));
        assert_eq!(node.info("raft_num_nodes").as_deref(), Some("3"));
    }
}

fn refused_removals_are_explained(layout: Layout) {
    let cluster = Cluster::start(layout);
    let leader = cluster.leader();
    // A follower forwards the request to the leader.
    for position in [leader, cluster.followers()[0]] {
        let refused = cluster.client(position).call("RAFT.NODE REMOVE 4711");
        assert_eq!(refused, Value::error("ERR node id does not exist"));
    }
    assert_eq!(cluster.nodes[leader].voters(), 3);
}

/// A long election timeout, so that a leader with paused followers does not step down during a
/// test.
const PATIENT: &str = "--raft.election-timeout 3000";

fn one_change_of_the_voters_at_a_time(layout: Layout) {
    let cluster = Cluster::start_with(layout, PATIENT);
    let leader = cluster.leader();
    let followers = cluster.followers();
    let ids = followers.iter().map(|position| cluster.nodes[*position].id()).collect::<Vec<_>>();
    let (mut first, mut second) = (cluster.client(leader), cluster.client(leader));
    for follower in &followers {
        cluster.nodes[*follower].pause();
    }
    first.send_command(&format!("RAFT.NODE REMOVE {}", ids[0]));
    cluster.nodes[leader].wait_for("raft_is_joint", "yes");
    for command in [format!("RAFT.NODE REMOVE {}", ids[1]), "RAFT.NODE REMOVE 4711".to_owned()] {
        assert_eq!(second.call(&command), Value::error("ERR one voting change only"));
    }
    let not_ready = "TIMEOUT not ready: a configuration change is in progress";
    assert_eq!(second.call("RAFT.WAIT_READY 1"), Value::error(not_ready));
    assert_eq!(first.receive().unwrap(), Value::error("TIMEOUT not committed yet"));
    for follower in &followers {
        cluster.nodes[*follower].resume();
    }
    // The change has ended, with or without success.
    cluster.nodes[followers[1]].wait_for("raft_is_ready", "yes");
    assert_eq!(cluster.client(followers[1]).call("SET k v"), Value::ok());
}

fn refused_transfers_are_explained(layout: Layout) {
    let cluster = Cluster::start_with(layout, PATIENT);
    let leader = cluster.leader();
    let followers = cluster.followers();
    let own_id = cluster.nodes[leader].id();
    let id = cluster.nodes[followers[0]].id();
    let mut admin = cluster.client(leader);
    // A follower forwards the request to the leader.
    for client in [&mut admin, &mut cluster.client(followers[0])] {
        for target in [own_id, 4711] {
            let reply = client.call(&format!("RAFT.TRANSFER_LEADER {target}"));
            assert_eq!(reply, Value::error("ERR invalid node id"), "{target}");
        }
    }
    // A transfer to a node that does not answer, and a second one to another node meanwhile.
    cluster.nodes[followers[0]].pause();
    admin.send_command(&format!("RAFT.TRANSFER_LEADER {id}"));
    let mut other = cluster.client(leader);
    other.wait_for("raft_transfer_target", &id.to_string());
    let busy = Value::error("ERR leader transfer is in progress");
    assert_eq!(other.call("RAFT.TRANSFER_LEADER"), busy);
    assert_eq!(other.call(&format!("RAFT.NODE REMOVE {id}")), busy);
    assert_eq!(admin.receive().unwrap(), Value::error("ERR transfer timed out"));
    assert_eq!(other.call("SET k v"), Value::ok(), "it leads on");
    // Without a target, the node that is up to date takes over.
    assert_eq!(admin.call("RAFT.TRANSFER_LEADER"), Value::ok());
    assert_eq!(cluster.leader(), followers[1]);
    cluster.nodes[followers[0]].resume();
}
