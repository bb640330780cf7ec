//! `raft.snapshot-interval`: snapshots that nodes keep in memory.

use std::ops::Range;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, Node, check_same_digests, on_both_layouts};
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};

on_both_layouts!(
    members_join_from_the_kept_snapshot_while_the_log_allows,
    an_automatic_snapshot_costs_the_cluster_nothing,
);

fn set_interval(node: &Node, interval: &str) {
    let command = format!("CONFIG SET raft.snapshot-interval {interval}");
    assert_eq!(node.client().call(&command), Value::ok());
}

/// Writes 64 keys for each megabyte.
fn fill(node: &Node, megabytes: Range<usize>) {
    let (mut client, value) = (node.client(), vec![b'v'; 16_000]);
    for key in megabytes.start * 64..megabytes.end * 64 {
        assert_eq!(client.call_argv(&[b"SET", key.to_string().as_bytes(), &value]), Value::ok());
    }
}

fn await_snapshot(node: &Node, keys: i64) {
    wait::until_true("a snapshot", LONG, || node.number::<i64>("raft_kept_snapshot_keys") == keys);
}

fn members_join_from_the_kept_snapshot_while_the_log_allows(layout: Layout) {
    let options = "--raft.election-timeout 5000";
    let mut cluster = Cluster::start_many(1, layout, options);
    let leader = &cluster.nodes[0];
    fill(leader, 0..6);
    set_interval(leader, "1");
    await_snapshot(leader, 6 * 64);
    set_interval(leader, "1h");
    wait::until_true("a compacted log", LONG, || {
        leader.number::<i64>("raft_cache_memory_size") < 16_000
    });
    // This is more than a log normally keeps.
    fill(leader, 5..9);
    for is_reused in [true, false] {
        cluster.add(options);
        cluster.wait_until_complete();
        let (leader, joined) = (&cluster.nodes[0], cluster.nodes.last().unwrap());
        let kept = leader.number::<i64>("raft_kept_snapshot_index");
        assert_eq!(
            joined.number::<i64>("raft_snapshot_last_idx") == kept,
            is_reused,
            "{}",
            leader.log()
        );
        assert_eq!(leader.log().contains("created snapshot"), !is_reused);
        assert_eq!(leader.client().call("RAFT.DEBUG COMPACT"), Value::ok());
    }
    check_same_digests(&cluster, &[0, 1, 2]);
    set_interval(&cluster.nodes[0], "0");
    await_snapshot(&cluster.nodes[0], -1);
}

fn an_automatic_snapshot_costs_the_cluster_nothing(layout: Layout) {
    let _permit = permit::heavy();
    let options = "--memory-limit 256mb --raft.election-timeout 5000";
    let mut cluster = Cluster::start_many(1, layout, options);
    let leader = &cluster.nodes[0];
    let default = leader.client().call("CONFIG GET raft.snapshot-interval").elements()[1].text();
    fill(leader, 0..6);
    // This saves waiting for the first one.
    set_interval(leader, "1");
    await_snapshot(leader, 6 * 64);
    set_interval(leader, &default);
    cluster.add(options);
    cluster.wait_until_complete();
    let leader = &cluster.nodes[0];
    fill(leader, 6..30);
    wait::until_true("a short log", LONG, || {
        fill(leader, 0..1);
        leader.number::<i64>("raft_cache_memory_size") < 12 << 20
    });
    await_snapshot(leader, 6 * 64);
    fill(leader, 30..150);
    await_snapshot(leader, -1);
    assert!(!leader.log().contains("the periodic snapshot"), "{}", leader.log());
}

#[test]
fn a_snapshot_gives_way_to_the_data_and_is_skipped_if_it_does_not_fit() {
    let _permit = permit::heavy();
    let options = "--memory-limit 256mb --raft.snapshot-interval 1";
    let cluster = Cluster::start_many(1, Layout::Folded, options);
    let node = &cluster.nodes[0];
    // There is room for one snapshot of this size, but not for two.
    fill(node, 0..60);
    await_snapshot(node, 60 * 64);
    fill(node, 60..61);
    await_snapshot(node, 61 * 64);
    fill(node, 61..150);
    await_snapshot(node, -1);
    let skipped = node.number::<i64>("raft_kept_snapshots_skipped");
    wait::until_true("a warning", LONG, || {
        node.number::<i64>("raft_kept_snapshots_skipped") > skipped
            && node.log().contains("skipping the periodic snapshot")
    });
    assert!(peak_anonymous_memory(node.pid()) < 256 << 20);
    assert_eq!(node.client().call("FLUSHALL"), Value::ok());
    await_snapshot(node, 0);
}

#[test]
fn a_node_with_room_for_one_snapshot_replaces_it_at_every_interval() {
    let _permit = permit::heavy();
    let cluster = Cluster::start_many(1, Layout::Folded, "--memory-limit 256mb");
    let node = &cluster.nodes[0];
    fill(node, 0..64);
    set_interval(node, "1");
    for megabytes in 64..68 {
        await_snapshot(node, megabytes as i64 * 64);
        fill(node, megabytes..megabytes + 1);
    }
    assert_eq!(node.number::<i64>("raft_kept_snapshots_skipped"), 0, "{}", node.log());
}
