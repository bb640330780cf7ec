//! Slow members on real nodes. The simulator checks the timing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, Node, on_both_layouts};
use crate::faults::partitions::Net;
use crate::process::{binary, run_tool};
use crate::wait::{self, LONG};
use crate::writers::SetOnDrop;

on_both_layouts!(a_starved_leader_hands_over_and_returns_by_its_priority,);

/// Lets a node run for a tenth of the time, as a CPU quota would.
fn while_starved(node: &Node, event: impl FnOnce()) {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                for (signal, ms) in [(Signal::STOP, 135), (Signal::CONT, 15)] {
                    node.signal(signal);
                    wait::rest(Duration::from_millis(ms));
                }
            }
        });
        let _end = SetOnDrop(&is_done);
        event();
    });
}

fn wait_for_status(node: &Node, text: &str) {
    let status = || run_tool(&binary(), &format!("status 127.0.0.1:{}", node.port)).1;
    wait::until_true(text, LONG, || status().contains(text));
}

fn a_starved_leader_hands_over_and_returns_by_its_priority(layout: Layout) {
    let cluster = Cluster::start(layout);
    let preferred = cluster.followers()[0];
    assert_eq!(cluster.client(preferred).call("CONFIG SET leader-priority 1"), Value::ok());
    wait::until_true("the preferred leader", LONG, || cluster.leader() == preferred);
    let (mut client, mut count) = (cluster.client(cluster.followers()[0]), 0);
    let mut leads = || {
        count += 1;
        assert_eq!(client.call("INCR n"), Value::Integer(count));
        cluster.leader() == preferred
    };
    while_starved(&cluster.nodes[preferred], || wait::until_true("a handover", LONG, || !leads()));
    wait::until_true("the return", LONG, leads);
}

#[test]
fn an_operator_can_move_the_leadership_from_a_starved_node_which_then_gets_no_lease() {
    let options = "--raft.slow-leader-handover no --raft.read-leases yes \
                   --raft.election-timeout 800";
    let cluster = Cluster::start_with(Layout::Folded, options);
    let (slow, target) = (&cluster.nodes[cluster.leader()], &cluster.nodes[cluster.followers()[0]]);
    let holders = |count| target.info("raft_lease_holders").unwrap() == count;
    while_starved(slow, || {
        wait_for_status(target, "is slow, probably because of its CPU");
        let failover = format!("FAILOVER TO 127.0.0.1 {}", target.port);
        assert_eq!(target.client().call(&failover), Value::ok());
        wait::until_true("two leases", LONG, || holders("2"));
    });
    wait::until_true("three leases", LONG, || holders("3"));
}

#[test]
fn a_follower_on_a_narrow_link_is_left_behind_and_blocks_restarts() {
    let Some(net) = Net::start(3) else { return };
    let leader = net.leader();
    let (healthy, slow) = ((leader + 1) % 3, (leader + 2) % 3);
    let (id, mut client) = (net.info(slow, "raft_node_id"), net.client(healthy));
    assert_eq!(net.client(leader).call("CONFIG SET raft.log-max-cache-size 4mb"), Value::ok());
    net.places.limit_inbound(slow, "1mbit");
    // The link would need minutes for this.
    for key in 0..2000 {
        assert_eq!(client.call(&format!("SET {key} {}", "v".repeat(10_000))), Value::ok());
    }
    for node in [leader, healthy] {
        let reply = net.client(node).call("RAFT.WAIT_READY 1000").text();
        assert!(reply.starts_with("TIMEOUT not ready"), "{reply}");
        let blocks = || net.info(node, "health_may_restart").contains("too far behind");
        wait::until_true("the restart to be refused", LONG, blocks);
    }
    let is_named = || net.info(leader, "health_slow_members") == format!("{id}=network");
    wait::until_true("the diagnosis", LONG, is_named);
    for command in ["PING", "GET 1"] {
        let refuses = || net.client(slow).call(command).text().starts_with("LOADING this node");
        wait::until_true("a refusal", LONG, refuses);
    }
    net.places.limit_inbound(slow, "1gbit");
    for node in [slow, leader] {
        wait::until_true("readiness", LONG, || {
            net.client(node).call("RAFT.WAIT_READY 1000") == Value::ok()
        });
    }
    assert_eq!(net.client(slow).call("DBSIZE"), Value::Integer(2000));
}
