//! Reads on any node reach the LRU/LFU data of all nodes, also of those that join later, and each
//! hit is counted once.

use crate::client::Value;
use crate::cluster::{Cluster, Layout, on_both_layouts, on_one_layout};
use crate::data::snapshot::check_same_digests;
use crate::wait::{self, LONG};

on_both_layouts!(reads_are_known_on_all_nodes_and_counted_on_one,);

on_one_layout!(keys_that_are_read_at_a_follower_survive_restarts_and_eviction,);

/// Every access increments the counter, and it never decays.
const OPTIONS: &str =
    "--maxmemory 2mb --maxmemory-policy allkeys-lfu --lfu-log-factor 0 --lfu-decay-time 0";

/// The counter of a new key.
const NEW: i64 = 5;

fn await_counter(cluster: &Cluster, key: &str, expected: i64) {
    for node in 0..cluster.nodes.len() {
        let mut client = cluster.client(node);
        client.wait_for_reply(&format!("OBJECT FREQ {key}"), &Value::Integer(expected));
    }
}

/// Writes the keys, and waits until all nodes have them and are linked, so that no report is lost.
fn create(cluster: &Cluster, keys: &[String]) {
    for node in 0..cluster.nodes.len() {
        let mut client = cluster.client(node);
        wait::until_true("links to both other nodes", LONG, || {
            client.call("INFO raft").text().matches("state=connected").count() == 2
        });
    }
    let lines: Vec<_> = keys.iter().map(|key| format!("SET {key} v")).collect();
    cluster.client(0).pipeline(&lines).unwrap();
    await_counter(cluster, &keys[keys.len() - 1], NEW);
}

fn reads_are_known_on_all_nodes_and_counted_on_one(layout: Layout) {
    let cluster = Cluster::start_with(layout, OPTIONS);
    create(&cluster, &["k".to_owned()]);
    for node in 0..3 {
        cluster.client(node).pipeline(&vec!["GET k".to_owned(); 10]).unwrap();
        await_counter(&cluster, "k", NEW + 10 * (node as i64 + 1));
    }
    let here = cluster.followers()[0];
    let script = "EVAL redis.call('get','k') 0";
    let lines =
        ["GETEX k EX 1000", "SET k v GET", script, "MULTI", "GET k", "GETDEL missing", "EXEC"];
    cluster.client(here).pipeline(&lines.map(str::to_owned)).unwrap();
    check_same_digests(&cluster, &[0, 1, 2]);
    for node in 0..3 {
        let mut client = cluster.client(node);
        let fields = ["keyspace_hits", "keyspace_misses", "raft_usage_reports_received"];
        let expected = if node == here { [14, 1, 20] } else { [10, 0, 20] };
        assert_eq!(fields.map(|field| client.number::<u64>(field)), expected);
    }
}

fn keys_that_are_read_at_a_follower_survive_restarts_and_eviction(layout: Layout) {
    let mut cluster = Cluster::start_with(layout, OPTIONS);
    let hot: Vec<_> = (0..100).map(|key| format!("hot:{key}")).collect();
    create(&cluster, &hot);
    let touch = format!("TOUCH {}", hot.join(" "));
    cluster.client(cluster.followers()[0]).pipeline(&vec![touch; 10]).unwrap();
    await_counter(&cluster, "hot:99", NEW + 10);
    for node in 0..3 {
        cluster.nodes[node].kill();
        let others: Vec<_> = (0..3).filter(|other| *other != node).collect();
        cluster.restart_through(node, &others, &format!("{} {OPTIONS}", layout.option()));
        cluster.wait_until_complete();
    }
    await_counter(&cluster, "hot:0", NEW + 10);
    let (mut client, value) = (cluster.client(0), "v".repeat(1000));
    for from in (0..6000).step_by(500) {
        let lines: Vec<_> = (from..from + 500).map(|key| format!("SET {key} {value}")).collect();
        client.pipeline(&lines).unwrap();
    }
    wait::until_true("evictions", LONG, || client.number::<u64>("evicted_keys") > 3000);
    assert_eq!(client.call(&format!("EXISTS {}", hot.join(" "))), Value::Integer(100));
}
