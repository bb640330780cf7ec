//! The cluster's feature level, and divergence detection between nodes.

use mayfly::base::random::Random;
use mayfly::engine::keyspace::Keyspace;
use mayfly::level::Level;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts};
use crate::wait::{self, LONG};

on_both_layouts!(a_diverged_node_restarts);

#[test]
fn the_level_is_held_while_the_leader_is_configured_to() {
    let cluster = Cluster::start_with(Layout::Folded, "--raft.upgrade hold");
    let field = |node: usize, name: &str| cluster.nodes[node].info(name).unwrap();
    for node in 0..3 {
        assert_eq!(field(node, "raft_level"), Level::LOWEST.to_string());
    }
    let leader = cluster.leader();
    assert_eq!(field(leader, "raft_level_held_by"), "raft.upgrade is hold");
    assert_eq!(cluster.client(leader).call("CONFIG SET raft.upgrade auto"), Value::ok());
    wait::until_true("the highest level", LONG, || {
        (0..3).all(|node| field(node, "raft_level") == field(node, "raft_level_max"))
    });
    assert_eq!(field(leader, "raft_level_held_by"), "");
}

#[test]
fn a_new_cluster_gets_a_secret_hash_seed_and_a_creation_time() {
    let nodes = Cluster::listed(3, "--raft.upgrade hold").started();
    let mut client = nodes.client(0);
    let mut keys: Vec<String> = (0..50).map(|key| key.to_string()).collect();
    client.call(&format!("MSET {} v", keys.join(" v ")));
    let id = u128::from_str_radix(&nodes[0].cluster_id(), 16).unwrap();
    let public = Keyspace::new(Random::new((id >> 64) as u64 ^ id as u64).next());
    keys.sort_by_key(|key| public.hash(key.as_bytes()));
    let page = Value::Array(keys.iter().map(|key| Value::bulk(key)).collect());
    let predicted = Value::Array(vec![Value::bulk("0"), page]);
    let scan = |node| nodes.client(node).call("SCAN 0 COUNT 100");
    let order = scan(0);
    assert_ne!(order, predicted);
    let created = nodes[0].info("health_cluster_created_time").unwrap();
    assert!(created.parse::<i64>().unwrap() > 0, "{created}");

    for node in 0..3 {
        nodes.client(node).call("CONFIG SET raft.upgrade auto");
    }
    for node in 0..3 {
        nodes[node].wait_for_level();
        assert_eq!(scan(node), order);
        assert_eq!(nodes[node].info("health_cluster_created_time").unwrap(), created);
    }
}

/// First a follower diverges, then the leader. Clients keep writing, and the other nodes identify
/// the diverged one.
fn a_diverged_node_restarts(layout: Layout) {
    let cluster = Cluster::start_with(layout, "--enable-debug-command yes");
    let mut client = cluster.client(cluster.leader());
    for number in 0..1000 {
        assert_eq!(client.call(&format!("SET key:{number} {number}")), Value::ok());
    }
    for node in [cluster.followers()[0], cluster.leader()] {
        let previous = cluster.nodes[node].id();
        let diverged = cluster.client(node).call("RAFT.DEBUG DIVERGE SET key:500 wrong");
        assert_eq!(diverged, Value::ok());
        let other = cluster.followers().into_iter().find(|other| *other != node).unwrap();
        let mut client = cluster.client(other);
        wait::until_true("another process in its place", LONG, || {
            assert!(matches!(client.call("INCR written"), Value::Integer(_)));
            cluster.nodes[node]
                .info("raft_node_id")
                .is_some_and(|id| id != "0" && id != previous.to_string())
        });
        cluster.nodes[node].wait_ready();
        let text = format!("the data of member {previous} differs from the majority's");
        assert!(cluster.nodes[other].log().contains(&text));
        assert_eq!(cluster.client(node).call("GET key:500"), Value::bulk("500"));
        check_same_digests(&cluster, &[0, 1, 2]);
    }
}
