//! The cluster's feature level, and divergence detection between nodes.

use crate::client::Value;
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts};
use crate::wait::{self, LONG};

on_both_layouts!(a_node_that_holds_other_data_begins_anew);

#[test]
fn the_level_is_held_as_long_as_the_leader_is_told_so() {
    let cluster = Cluster::start_with(Layout::Folded, "--raft.upgrade hold");
    let field = |node: usize, name: &str| cluster.nodes[node].info(name).unwrap();
    for node in 0..3 {
        assert_eq!(field(node, "raft_level"), "1");
    }
    let leader = cluster.leader();
    assert_eq!(field(leader, "raft_level_held_by"), "raft.upgrade is hold");
    assert_eq!(cluster.client(leader).call("CONFIG SET raft.upgrade auto"), Value::ok());
    wait::until_true("the highest level", LONG, || {
        (0..3).all(|node| field(node, "raft_level") == field(node, "raft_level_max"))
    });
    assert_eq!(field(leader, "raft_level_held_by"), "");
}

/// First a follower diverges, then the leader. Clients keep writing, and the other nodes identify
/// the diverged one.
fn a_node_that_holds_other_data_begins_anew(layout: Layout) {
    let cluster = Cluster::start_with(layout, "--enable-debug-command yes");
    let mut client = cluster.client(cluster.leader());
    for number in 0..1000 {
        assert_eq!(client.call(&format!("SET key:{number} {number}")), Value::ok());
    }
    for node in [cluster.followers()[0], cluster.leader()] {
        let former = cluster.nodes[node].id();
        let diverged = cluster.client(node).call("RAFT.DEBUG DIVERGE SET key:500 wrong");
        assert_eq!(diverged, Value::ok());
        let other = cluster.followers().into_iter().find(|other| *other != node).unwrap();
        let mut client = cluster.client(other);
        wait::until_true("another process in its place", LONG, || {
            assert!(matches!(client.call("INCR written"), Value::Integer(_)));
            cluster.nodes[node]
                .info("raft_node_id")
                .is_some_and(|id| id != "0" && id != former.to_string())
        });
        cluster.nodes[node].wait_ready();
        let text = format!("the data of member {former} differs from the majority's");
        assert!(cluster.nodes[other].log().contains(&text));
        assert_eq!(cluster.client(node).call("GET key:500"), Value::bulk("500"));
        check_same_digests(&cluster, &[0, 1, 2]);
    }
}
