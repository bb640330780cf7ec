//! A slot has one owner, whatever the command lines say.

use support::client::Value;
use support::cluster::Node;
use support::process::{addresses, binary, free_ports, run_tool};
use support::shards::Shards;
use support::wait::{self, LONG};

fn cluster_id(node: &Node) -> String {
    wait::until("a cluster id", LONG, || node.info("shard_cluster_id").filter(|it| !it.is_empty()))
}

pub(super) fn wait_for_critical(node: &Node, text: &str) {
    wait::until_true(text, LONG, || {
        let (_, status) = run_tool(&binary(), &format!("status 127.0.0.1:{}", node.port));
        let words = status.split_whitespace().collect::<Vec<_>>().join(" ");
        words.contains("CRITICAL") && words.contains(text)
    });
}

/// Starts a shard of one node.
fn start(port: u16, name: &str, initial: &str, seeds: &[u16]) -> Node {
    let options = format!(
        "--layout folded --peers 127.0.0.1:{port} --shard {name} --initial-shards {initial} \
         --shard-seeds {}",
        addresses(seeds)
    );
    Node::launch(port, &options)
}

/// Moves a key of the first shard to an added one, and kills both initial shards. Returns the
/// command that reads the key.
fn lose_initial_shards(added_nodes: u16) -> (Shards, String) {
    let mut shards = Shards::start(2, 1);
    let (key, added) = (shards.key_in(0), shards.add(added_nodes));
    let get = format!("GET {key}");
    let [mut source, mut target] = [0, added].map(|shard| shards.shards[shard].client(0));
    assert_eq!(source.call(&format!("SET {key} v")), Value::ok());
    shards.migrate(&key, 0, added);
    target.wait_for_reply(&get, &Value::bulk("v"));
    assert_eq!(cluster_id(&shards.shards[0].nodes[0]), cluster_id(&shards.shards[added].nodes[0]));
    (0..2).for_each(|shard| shards.kill_shard(shard));
    (shards, get)
}

#[test]
fn restarted_shards_are_found_by_a_survivor_that_no_option_names() {
    let (mut shards, get) = lose_initial_shards(1);
    shards.restart_shard(0);
    shards.shards[0].nodes[0].wait_for_log("enrolled as shard");
    shards.restart_shard(1);
    shards.wait_until_ready();
    assert!(shards.shards[0].client(0).call(&get).text().starts_with("MOVED"));
    assert_eq!(shards.client().call(&get), Value::bulk("v"));
}

#[test]
fn restarted_shards_wait_for_a_seed_that_has_lost_its_majority() {
    let (mut shards, get) = lose_initial_shards(2);
    shards.shards[2].nodes[1].kill();
    let (port, survivor) = (free_ports(2), &shards.shards[2].nodes[0]);
    let first = start(port, "1", "1,2", &[port + 1]);
    let second = start(port + 1, "2", "1,2", &[port, survivor.port]);
    first.wait_for_log("enrolled as shard");
    second.wait_for_log("waiting for a node of another shard");
    wait::until_true("a recovery", LONG, || {
        let field = |name| survivor.info(name).unwrap_or_default();
        let (cluster, last) = (field("raft_dbid"), field("raft_last_log_id"));
        let recover = format!("RAFT.CLUSTER FORCE-RECOVER {cluster} {last} ACCEPT-DATA-LOSS");
        survivor.client().call(&recover).text().starts_with("OK")
    });
    for node in [&first, survivor] {
        node.wait_ready();
    }
    assert!(first.client().call(&get).text().starts_with("MOVED"));
    assert_eq!(survivor.client().call(&get), Value::bulk("v"));
}

#[test]
fn restarted_shards_wait_for_a_seed_that_is_cut_off() {
    let (shards, get) = lose_initial_shards(1);
    let (port, survivor) = (free_ports(2), &shards.shards[2].nodes[0]);
    survivor.pause();
    let seeds = [port, port + 1, survivor.port];
    let nodes = [start(port, "1", "1,2", &seeds), start(port + 1, "2", "1,2", &seeds)];
    nodes.iter().for_each(|node| node.wait_for_log("a seed that may own slots"));
    assert_eq!(nodes[0].client().call("CONFIG SET shard-seed-timeout 3"), Value::ok());
    nodes[0].wait_for_log("enrolled as shard");
    survivor.resume();
    nodes[0].wait_ready();
    wait::until_true("MOVED", LONG, || nodes[0].client().call(&get).text().starts_with("MOVED"));
    assert_eq!(cluster_id(&nodes[0]), cluster_id(survivor));
}

#[test]
fn a_second_owner_stops_serving_when_the_survivor_returns() {
    let (mut shards, get) = lose_initial_shards(1);
    let survivors = shards.shards.pop().unwrap();
    let survivor = &survivors.nodes[0];
    survivor.pause();
    (0..2).for_each(|shard| shards.restart_shard(shard));
    shards.wait_until_ready();
    let (rival, key) = (&shards.shards[0].nodes[0], shards.key_in(0));
    assert_eq!(rival.client().call(&format!("SET {key} other")), Value::ok());
    survivor.resume();
    wait_for_critical(rival, "which this shard has stopped serving");
    wait_for_critical(survivor, "which that shard has stopped serving");
    assert_ne!(cluster_id(rival), cluster_id(survivor));
    assert!(rival.client().call(&get).text().starts_with("CLUSTERDOWN"));
    assert_eq!(rival.client().call("SET b 1"), Value::ok());
    assert_eq!(rival.client().call("DBSIZE"), Value::Integer(2));
    assert_eq!(survivor.client().call(&get), Value::bulk("v"));

    (0..2).for_each(|shard| shards.kill_shard(shard));
    let again =
        |shard| start(shards.ports(shard)[0], &Shards::name(shard), "1,2", &[survivor.port]);
    let nodes = [0, 1].map(again);
    nodes[0].wait_ready();
    assert_eq!(survivor.info("shard_dispute1"), None);
    wait::until_true("MOVED", LONG, || nodes[0].client().call(&get).text().starts_with("MOVED"));
}

#[test]
fn a_new_cluster_that_reuses_an_address_stays_separate() {
    let mut old = Shards::start(3, 1);
    let keys = [0, 2].map(|shard| old.key_in(shard));
    for key in &keys {
        assert_eq!(old.client().call(&format!("SET {key} old")), Value::ok());
    }
    old.kill_shard(1);
    let ports = [free_ports(1), old.ports(1)[0], free_ports(1)];
    let start = |shard: usize| start(ports[shard], &Shards::name(shard), "1,2,3", &ports[..2]);
    let mut new = vec![start(0), start(1)];
    old.shards[2].nodes[0].wait_for_log("a shard named '1' is already running");
    new.push(start(2));
    old.shards[2].nodes[0].wait_for_log("belongs to another cluster");
    for (shard, key) in [0, 2].into_iter().zip(keys) {
        new[shard].wait_ready();
        assert_eq!(new[shard].client().call(&format!("GET {key}")), Value::Null);
        assert_eq!(old.shards[shard].client(0).call(&format!("GET {key}")), Value::bulk("old"));
    }
}

#[test]
fn a_shard_that_shares_only_one_address_with_lost_ones_waits_for_the_operator() {
    let (old, get) = lose_initial_shards(1);
    let (ports, survivor) = ([old.ports(0)[0], free_ports(1)], &old.shards[2].nodes[0]);
    let first = start(ports[0], "1", "1,2", &ports);
    first.wait_for_log("has lost shards with these names");
    let mut second = start(ports[1], "2", "1,2", &ports);
    second.wait_for_log("enrolled as shard");
    assert!(!first.log().contains("enrolled as shard"));

    second.kill();
    let _second = start(ports[1], "2", "1,2", &[ports[0], survivor.port]);
    first.wait_ready();
    assert_eq!(cluster_id(&first), cluster_id(survivor));
    assert_eq!(survivor.client().call(&get), Value::bulk("v"));
}

#[test]
fn a_refused_login_neither_revives_a_lost_shard_nor_loses_a_running_one() {
    let mut shards = Shards::start(3, 1);
    let [lost, running] = [1, 2].map(|shard| format!("GET {}", shards.key_in(shard)));
    let mut client = shards.shards[0].client(0);
    let mut gets = |command: &str, code| client.call(command).text().starts_with(code);
    shards.kill_shard(1);
    wait::until_true("the outage", LONG, || gets(&lost, "CLUSTERDOWN"));

    let unrelated = Node::launch(shards.ports(1)[0], "--layout folded --init --requirepass other");
    unrelated.wait_for_log("elected leader");
    let survivor = &shards.shards[0].nodes[0];
    let mut operator = shards.shards[2].client(0);
    assert_eq!(operator.call("CONFIG SET requirepass new"), Value::ok());
    operator.call("CLIENT KILL TYPE normal");
    survivor.wait_for_log("cannot exchange the slot map with shard '3'");
    assert!(gets(&running, "MOVED"));

    shards.shards[2].nodes[0].pause();
    wait::until_true("the second outage", LONG, || gets(&running, "CLUSTERDOWN"));
    shards.shards[2].nodes[0].resume();
    wait::until_true("its end", LONG, || gets(&running, "MOVED"));
    assert!(gets(&lost, "CLUSTERDOWN"));
}
